package check

import (
	"encoding/json"
	"fmt"
	"slices"
)

// FolderCall is a call about a folder. A folder is one object with three parts that constrain each other: an outer
// mount, which needs no creation, an inner mount, and a secret whose name lies inside both.
type FolderCall struct {
	Action FolderAction
	// Version is the version that the call names. For PutSecret it is the version in the response.
	Version int
	Next    int // the version that a PutSecret with check-and-set must get, or 0
	Settings
}

// Settings are those of a mount or a secret.
type Settings struct {
	MaxVersions int
	CASRequired bool
	Transit     bool // whether a mount is for keys, and so takes no secret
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
	Values        []string  // by version, from 1 on; "" once destroyed
}

// stepFolder is step for an operation on a folder.
func (s object) stepFolder(o Op) (bool, object) {
	if s.merged { // A merge renumbers versions at an unknown time, so only the rules in secrets.go still apply.
		return true, s
	}
	var f folder
	_ = json.Unmarshal([]byte(s.value), &f) // The initial value "" leaves the folder empty.
	if o.Verb == Read {
		return f.shows(o), s
	}
	if !f.accepts(o.Folder) {
		return o.Outcome != Done, s
	}
	f.apply(o)
	if o.Outcome == Refused || o.Outcome == Done && o.Folder.Action == PutSecret && o.Folder.Version != len(f.Values) {
		return false, s
	}
	text, _ := json.Marshal(f) // Every folder can be encoded.
	s.value = string(text)
	s.added++
	return true, s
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
		return !f.mount().Transit && (c.Next == len(f.Values)+1 || c.Next == 0 && !needsCAS)
	case TuneSecret:
		return !f.mount().Transit
	case DestroyVersion:
		return c.Version <= len(f.Values)
	case DestroySecret:
		return f.Secret != nil
	case MountInner:
		return f.Inner == nil && f.Secret == nil
	case TuneInner:
		return f.Inner != nil && (!f.Inner.Transit || c.Settings == Settings{})
	case UnmountInner:
		return f.Inner == nil || f.Secret == nil
	}
	return true
}

func (f *folder) apply(o Op) {
	switch c := o.Folder; c.Action {
	case PutSecret:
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
		f.Values[c.Version-1] = ""
	case DestroySecret:
		f.Secret = nil
		f.Values = nil
	case TuneOuter:
		f.Outer = c.Settings
	case MountInner:
		f.Inner = &c.Settings
	case TuneInner:
		c.Transit = f.Inner.Transit
		f.Inner = &c.Settings
	case UnmountInner:
		f.Inner = nil
	}
}

// shows reports whether a read agrees with the folder.
func (f *folder) shows(o Op) bool {
	var live []int
	for i, value := range f.Values {
		if value != "" {
			live = append(live, i+1)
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
		return o.Value == f.Values[c.Version-1]
	}
	return o.Outcome == Refused
}
