// Package level records what releases add to the data that a cluster stores and that its nodes exchange, and
// whether an addition may be used yet.
//
// A node stops at a record of an unknown kind, and refuses a record or token with an unknown field. Nodes of two
// releases can therefore form one cluster only while every node writes data that the older release understands. Every
// addition has a format level in this package's table. The cluster takes a level once all its members support it (see
// server/cluster/DESIGN.md). No change is accepted below Floor, so only code that writes a later format must call
// Require first:
//
//	if err := level.Require(state, level.Bindings); err != nil {
//	    return err // says which nodes block the level, and what to do
//	}
//
// The level never decreases, so a feature that was allowed once stays allowed.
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

const (
	// Floor is the lowest level at which a cluster accepts changes. A leader raises older data to it.
	Floor = 6
	// Newest is the highest level that this release knows.
	Newest = fsm.NewestLevel
)

// Next returns the level that follows a taken one. Releases 7 to 9 added no level.
func Next(taken uint32) uint32 {
	switch {
	case taken < Floor:
		return Floor
	case taken < 10:
		return 10
	}
	return taken + 1
}

// Feature is something that a release adds. Its lists name the feature's data and calls, which are unknown to nodes of
// an earlier level. List entries are named as in the source code: package, type and field.
type Feature struct {
	Name  string // starts a sentence and takes a plural verb, such as "Refusals of session tags"
	Level uint32

	Fields []string // fields of records, the seal configuration and tokens, such as "kms.Identity.Tags"
	// field values that an older node cannot use or honor, such as "key spec RSA_2048" or "setting revocation_bound"
	Values  []string
	Schemas []string // new versions of existing schemas, such as "kms.Key 2"
}

// State is a node's view of the replicated state: an fsm.View or an equivalent.
type State interface {
	Level() uint32
	Ascend(kind fsm.Kind, from fsm.ID, visit func(fsm.ID, fsm.Record) bool)
}

// Taken reports whether f may be written and sent. It takes no lock and is very cheap.
func Taken(s State, f *Feature) bool { return s.Level() >= f.Level }

// Require returns nil if f may be written and sent. Otherwise it returns a CodeLevelNotTaken error that says what
// blocks the level. Call it before a request writes anything.
func Require(s State, f *Feature) error {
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
	return kms.Errorf(kms.CodeLevelNotTaken, "%s need level %d, but the upgrade is not finalized yet, so that nodes "+
		"can still be rolled back. 'lockstep operator level' shows when it will be finalized; 'lockstep operator "+
		"level take' finalizes it now.", f.Name, f.Level)
}

// Node holds the fields of a node record that concern levels.
type Node struct {
	Name    string `cbor:"1,keyasint"`
	Version string `cbor:"6,keyasint"`
	Level   uint32 `cbor:"7,keyasint"`
	Removed bool   `cbor:"8,keyasint"`

	LeftBehind bool `cbor:"17,keyasint"`
}

// String says which release the node runs.
func (n Node) String() string { return fmt.Sprintf("%s runs %s", n.Name, Release(n.Version, n.Level)) }

// Behind returns the nodes whose last known release does not support the level, sorted by name. It skips nodes that
// were removed or left behind, because only members delay a level.
func Behind(s State, level uint32) (behind []Node) {
	s.Ascend(fsm.KindNode, "", func(id fsm.ID, r fsm.Record) bool {
		var n Node
		err := cbor.Unmarshal(r.Body, &n)
		if err == nil && string(id) == n.Name && !n.Removed && !n.LeftBehind && n.Level != 0 && n.Level < level {
			behind = append(behind, n)
		}
		return true
	})
	slices.SortFunc(behind, func(a, b Node) int { return cmp.Compare(a.Name, b.Name) })
	return behind
}

// GoingBack describes the release to which nodes can be rolled back, or why no rollback is possible. The argument is
// the level that the cluster has taken.
func GoingBack(taken uint32) string {
	if taken < Newest {
		return fmt.Sprintf("every node can return to release %d until level %d is finalized", OldestPeer, Newest)
	}
	var lacks []string
	for _, f := range Table {
		if f.Level == taken {
			lacks = append(lacks, f.Name)
		}
	}
	return fmt.Sprintf("every node can return to release %d; release %d and earlier are refused; they lack: %s",
		taken, taken-1, strings.Join(lacks, ", "))
}
