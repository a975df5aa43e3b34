// Package level says what each release adds to what a cluster stores and its nodes send each other, and whether it may be
// used yet.
//
// A node stops at a record of a kind that it does not know, and refuses a record or token with a field that it does not
// know. So the nodes of two releases can be one cluster only while nobody writes what the older one lacks. Every addition
// has a level, in the table of this package. The cluster takes a level once all its members know it; see
// server/cluster/DESIGN.md. Whoever writes something new asks Allow first, before anything is written:
//
//	if err := level.Allow(state, level.SessionTags); err != nil {
//		return err // says which nodes are in the way, and what to do
//	}
//
// What was allowed once is allowed for ever: a level never falls.
package level

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/fxamacker/cbor/v2"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
)

// Newest is the highest level that this release knows.
const Newest = fsm.NewestLevel

// Feature is an addition as its users know it, and what of it nodes of an earlier level do not know. A member of a list
// is named as in the source: package, type and field.
type Feature struct {
	Name  string // begins a sentence and takes a plural verb: "Session tags"
	Level uint32

	Records  []fsm.Kind        // kinds of records
	Commands []fsm.CommandKind // kinds of commands
	Fields   []string          // of records, the seal configuration and tokens: "kms.Identity.Tags"
	Values   []string          // of these, that an older node cannot use or heed: "key spec RSA_2048", "setting revocation_bound"
	Schemas  []string          // versions of what had one: "kms.Key 2"
	Calls    []string          // between nodes: "replica.level"
	Digest   []string          // elements of the digest of the state
}

// State is the replicated state as a node has it: an fsm.View, or what stands for one.
type State interface {
	Level() uint32
	Ascend(kind fsm.Kind, from fsm.ID, visit func(fsm.ID, fsm.Record) bool)
}

// Taken reports whether f may be written and sent. It takes no lock and costs next to nothing.
func Taken(s State, f *Feature) bool { return s.Level() >= f.Level }

// Allow returns nil when f may be written and sent, and else a CodeLevelNotTaken that says what is in the way. Ask before
// anything of a request is written.
func Allow(s State, f *Feature) error {
	if Taken(s, f) {
		return nil
	}
	if behind := Behind(s, f.Level); len(behind) > 0 {
		names := make([]string, len(behind))
		for i, n := range behind {
			names[i] = n.String()
		}
		return kms.Errorf(kms.CodeLevelNotTaken, "%s need every node on release %d or later; %s. Install that release there, or remove the node.",
			f.Name, f.Level, strings.Join(names, ", "))
	}
	return kms.Errorf(kms.CodeLevelNotTaken, "%s need level %d, which the cluster has not taken yet: until then every node can return to the release before. "+
		"'lockstep operator level' says when it will be taken; 'lockstep operator level take' takes it now.", f.Name, f.Level)
}

// AllowWrites is Allow for the kinds of records that a transaction writes. Proposals pass it, so that a kind that its
// writer forgot to ask for stops no older node.
func AllowWrites(s State, t *fsm.Txn) error {
	for i := range t.Writes {
		if f := byKind[t.Writes[i].Kind]; f != nil && !Taken(s, f) {
			return Allow(s, f)
		}
	}
	return nil
}

// byKind is the features by the kinds of records that they add; nil for the kinds of the first release.
var byKind = func() (all [256]*Feature) {
	for _, f := range Table {
		for _, kind := range f.Records {
			all[kind] = f
		}
	}
	return all
}()

// Node is a node as its record tells of it.
type Node struct {
	Name    string `cbor:"1,keyasint"`
	Version string `cbor:"6,keyasint"`
	Level   uint32 `cbor:"7,keyasint"`
	Removed bool   `cbor:"8,keyasint"`
}

// String says which release the node runs.
func (n Node) String() string { return fmt.Sprintf("%s runs %s", n.Name, Release(n.Version, n.Level)) }

// Release names a release by its version and the level that it knows: releases are counted as levels are.
func Release(version string, level uint32) string {
	if version == "" {
		return fmt.Sprintf("release %d", max(level, fsm.FirstLevel))
	}
	return fmt.Sprintf("release %d (%s)", max(level, fsm.FirstLevel), version)
}

// Behind returns the nodes that last ran a release that does not know the level, by name. Removed ones do not count.
func Behind(s State, level uint32) (behind []Node) {
	s.Ascend(fsm.KindNode, "", func(id fsm.ID, r fsm.Record) bool {
		var n Node
		if err := cbor.Unmarshal(r.Body, &n); err == nil && string(id) == n.Name && !n.Removed && n.Level != 0 && n.Level < level {
			behind = append(behind, n)
		}
		return true
	})
	slices.SortFunc(behind, func(a, b Node) int { return cmp.Compare(a.Name, b.Name) })
	return behind
}

// GoingBack says to which release a node may return when the cluster has taken a level, or why to none.
func GoingBack(taken uint32) string {
	if taken < Newest {
		return fmt.Sprintf("every node can return to release %d, until level %d is taken", taken, taken+1)
	}
	var lacks []string
	for _, f := range Table {
		if f.Level == taken {
			lacks = append(lacks, f.Name)
		}
	}
	return fmt.Sprintf("release %d and earlier are refused; they lack: %s", taken-1, strings.Join(lacks, ", "))
}
