package check

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// FolderCall is a call about a folder. A folder is one object with three parts that constrain each other: an outer
// mount, which needs no creation, an inner mount, and a secret whose name lies inside both.
type FolderCall struct {
	Action FolderAction
	// Version is the version that the call names. For PutSecret it is the version in the response.
	Version int
	Next    int // one more than the version that a PutSecret with check-and-set expects, or 0
	Settings
}

// Settings are those of a mount or a secret.
type Settings struct {
	MaxVersions int
	CASRequired bool
	Transit     bool // whether a mount is for keys, and so takes no secret
	Version1    bool // whether a mount is KV version 1, and so cannot require check-and-set
}

// FolderAction is what a FolderCall does.
type FolderAction string

// The actions of the verb Edit.
const (
	PutSecret      FolderAction = "put" // writes Op.Value, which no other call writes
	TuneSecret     FolderAction = "tune-secret"
	DestroyVersion FolderAction = "destroy-version"
	DestroySecret  FolderAction = "destroy-secret"
	TuneOuter      FolderAction = "tune-outer"
	MountInner     FolderAction = "mount"
	TuneInner      FolderAction = "tune-inner"
	UnmountInner   FolderAction = "unmount"
	// ImportFirst and HideFirst follow a source that has only version 1, and that deletes and undeletes it.
	ImportFirst FolderAction = "import" // brings Op.Value, which is the same in every call
	HideFirst   FolderAction = "import-deletion"
	// UndeleteFirst undeletes version 1 by hand, after which no import hides it.
	UndeleteFirst FolderAction = "undelete"
)

// The actions of the verb Read. A read of something that does not exist is Refused.
const (
	DescribeSecret FolderAction = "describe-secret" // observes Settings, and in Op.Value the versions that have a value
	GetVersion     FolderAction = "get"             // observes Op.Value
	DescribeOuter  FolderAction = "describe-outer"  // observes Settings
	DescribeInner  FolderAction = "describe-inner"  // observes Settings
)

// folder is the sequential model of a folder. Its JSON is the value of its object, so backups and restores treat it
// like any other.
type folder struct {
	Outer         Settings
	Inner, Secret *Settings // nil while they do not exist
	Values        []string  // oldest first; "" once destroyed
	Numbers       []int     // the version of each value
	Guessed       bool      // whether the last number is that of a write without a response, which may have left a gap
	Written       bool      // whether the secret has a version that was not imported
	Hidden        bool      // whether an import has hidden version 1
	Undeleted     bool      // whether somebody has undone that
}

// minGap is the least by which a version number jumps after a restore, a recovery or a failover.
const minGap = 10_000

// next returns the number of the next version, unless that leaves a gap.
func (f *folder) next() int {
	if len(f.Numbers) == 0 {
		return 1
	}
	return f.Numbers[len(f.Numbers)-1] + 1
}

// isBeyondGap reports whether a call names or observes a version that is a gap away from the folder's.
func (f *folder) isBeyondGap(o Op) bool {
	highest := max(o.Folder.Version, o.Folder.Next)
	if o.Folder.Action == DescribeSecret {
		for number := range strings.FieldsSeq(strings.Trim(o.Value, "[]")) {
			highest, _ = strconv.Atoi(number)
		}
	}
	return f.Secret != nil && highest >= f.next()+minGap
}

// stepFolder is step for an operation on a folder.
func (s object) stepFolder(o Op) (bool, object) {
	if s.merged { // A merge renumbers versions at an unknown time, so only the rules in secrets.go still apply.
		return true, s
	}
	var f folder
	_ = json.Unmarshal([]byte(s.value), &f) // The initial value "" leaves the folder empty.
	if f.Guessed && f.isBeyondGap(o) {      // The numbers are unknown from here on, as they are after a merge.
		s.merged = true
		return true, s
	}
	if o.Verb == Read {
		return f.shows(o), s
	}
	if o.Folder.Action == UnmountInner && f.isEmptiedVersion1() { // An entry without history may still block it.
		s.merged = o.Outcome != Refused // The model has no undo values, so only the rules in secrets.go still apply.
		return true, s
	}
	if !f.accepts(o.Folder) && (o.Outcome == Refused || !f.mayTakeBack(o.Folder)) {
		return o.Outcome != Done, s
	}
	f.apply(o)
	if o.Outcome == Refused || o.Outcome == Done && o.Folder.Action == PutSecret && o.Folder.Version != f.next()-1 {
		return false, s
	}
	text, _ := json.Marshal(f) // Every folder can be encoded.
	s.value = string(text)
	s.added++
	return true, s
}

// isEmptiedVersion1 reports whether the secret is a deleted entry of a KV version 1 mount.
func (f *folder) isEmptiedVersion1() bool {
	n := len(f.Values)
	return f.mount().Version1 && n > 0 && (f.Values[n-1] == "" || n == 1 && f.Hidden)
}

// mayTakeBack reports whether c enables a mount over a deleted or undeleted secret. That succeeds if the cluster
// remembers an earlier mount at the path.
func (f *folder) mayTakeBack(c FolderCall) bool {
	n := len(f.Values)
	return c.Action == MountInner && f.Inner == nil && !c.Transit && !c.Version1 && n > 0 &&
		(f.Values[n-1] == "" || n == 1 && !f.Written)
}

// mount returns the settings of the mount that the secret is in.
func (f *folder) mount() Settings {
	if f.Inner != nil {
		return *f.Inner
	}
	return f.Outer
}

func (f *folder) accepts(c FolderCall) bool {
	switch c.Action {
	case PutSecret:
		needsCAS := f.mount().CASRequired || f.Secret != nil && f.Secret.CASRequired
		return !f.mount().Transit && (c.Next == f.next() || c.Next == 0 && !needsCAS)
	case TuneSecret:
		return !f.mount().Transit
	case DestroyVersion:
		return slices.Contains(f.Numbers, c.Version)
	case DestroySecret:
		return f.Secret != nil
	case MountInner:
		return f.Inner == nil && f.Secret == nil && !(c.Version1 && c.CASRequired)
	case ImportFirst:
		return !f.mount().Transit && !f.Written
	case HideFirst:
		return !f.Written && len(f.Numbers) > 0 && (!f.Undeleted || f.Values[0] == "")
	case UndeleteFirst:
		return slices.Contains(f.Numbers, 1) && f.Values[0] != ""
	case TuneInner:
		return f.Inner != nil && (!f.Inner.Transit || c.Settings == Settings{}) &&
			!(f.Inner.Version1 && c.CASRequired)
	case UnmountInner:
		return f.Inner == nil || f.Secret == nil
	}
	return true
}

func (f *folder) apply(o Op) {
	switch c := o.Folder; c.Action {
	case PutSecret:
		number := f.next()
		if f.isBeyondGap(o) {
			number = c.Version
		}
		f.Numbers = append(f.Numbers, number)
		f.Guessed = o.Outcome != Done
		f.Written = true
		if f.Secret == nil {
			f.Secret = &Settings{}
		}
		f.Values = append(f.Values, o.Value)
		if keep := max(f.Secret.MaxVersions, f.mount().MaxVersions); keep > 0 {
			clear(f.Values[:max(0, len(f.Values)-keep)])
		}
	case TuneSecret:
		f.Secret = &c.Settings
	case DestroyVersion:
		f.Values[slices.Index(f.Numbers, c.Version)] = ""
	case DestroySecret:
		f.Secret = nil
		f.Values = nil
		f.Numbers = nil
		f.Guessed = false
		f.Written = false
		f.Undeleted = false
		f.Hidden = false
	case ImportFirst:
		if f.Secret == nil {
			f.Secret = &Settings{}
		}
		if len(f.Numbers) == 0 {
			f.Numbers = []int{1}
			f.Values = []string{o.Value}
		}
		f.Hidden = false
	case HideFirst:
		f.Hidden = true
	case UndeleteFirst:
		f.Undeleted = f.Undeleted || f.Hidden
		f.Hidden = false
	case TuneOuter:
		f.Outer = c.Settings
	case MountInner:
		f.Inner = &c.Settings
	case TuneInner:
		c.Transit = f.Inner.Transit
		c.Version1 = f.Inner.Version1
		f.Inner = &c.Settings
	case UnmountInner:
		f.Inner = nil
	}
}

// shows reports whether a read agrees with the folder.
func (f *folder) shows(o Op) bool {
	var live []int
	for i, value := range f.Values {
		if value != "" && (i > 0 || !f.Hidden) {
			live = append(live, f.Numbers[i])
		}
	}
	switch c := o.Folder; {
	case c.Action == DescribeOuter:
		return o.Outcome == Done && c.Settings == f.Outer
	case c.Action == DescribeInner && f.Inner != nil:
		return o.Outcome == Done && c.Settings == *f.Inner
	case c.Action == DescribeSecret && f.Secret != nil:
		return c.Settings == *f.Secret && o.Value == fmt.Sprint(live)
	case c.Action == GetVersion && slices.Contains(live, c.Version):
		return o.Value == f.Values[slices.Index(f.Numbers, c.Version)]
	}
	return o.Outcome == Refused
}
