package fsm

import (
	"encoding/binary"
	"fmt"
	"slices"
)

// The level of a state says what may be in it: the kinds of records and commands, their fields, whatever nodes
// write for each other. Package level has the table. A state begins at FirstLevel; taking a higher one is a record of
// kind level whose id is its number, and whose body says nothing that is read. Such a record is never deleted, so a
// level never falls. A release that does not know the level stops at that record, in a log and in a snapshot, before
// it meets anything that the level allows; the first release does since it does not know the kind.
const (
	FirstLevel  = 1
	NewestLevel = 3 // the highest that this release knows
)

// LevelID is the id of the record that says that a level was taken.
func LevelID(level uint32) ID { return ID(binary.BigEndian.AppendUint32(nil, level)) }

// levelOf is the inverse of LevelID.
func levelOf(id ID) uint32 { return binary.BigEndian.Uint32([]byte(id)) }

// TakesLevel reports whether the transaction takes a level.
func (t *Txn) TakesLevel() bool {
	return slices.ContainsFunc(t.Writes, func(w Write) bool { return w.Kind == KindLevel })
}

// checkLevel refuses a level that this release does not know.
func checkLevel(id ID) error {
	if len(id) != 4 || levelOf(id) <= FirstLevel {
		return fmt.Errorf("the id of a level is its number, of 4 bytes and above %d", FirstLevel)
	}
	if n := levelOf(id); n > NewestLevel {
		return fmt.Errorf("the cluster has taken level %d, this release knows levels up to %d: install the release that ran here before, or a later one", n, NewestLevel)
	}
	return nil
}

// Level returns the level of the state: what a higher one adds must not be written yet. It costs no look-up.
func (v *View) Level() uint32 { return max(FirstLevel, v.t.level) }
