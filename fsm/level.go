package fsm

import (
	"encoding/binary"
	"fmt"
	"slices"
)

// A state's format level determines what the state may contain: the kinds of records and commands, their fields, and
// any other data that nodes write for each other. Package level has the table of levels.
//
// A state begins at FirstLevel. The cluster moves to a higher level by writing a KindLevel record whose id is the
// level's number and whose body is ignored. Such a record is never deleted, so the level never decreases. A node whose
// release does not know the level stops when it reads that record, in the log or in a snapshot. It thus never sees any
// data of that level. A node of the first release stops too, because it does not know KindLevel.
const (
	FirstLevel  = 1
	NewestLevel = 10 // the highest level that this release supports
)

// LevelID returns the id of the record that marks a format level as reached.
func LevelID(level uint32) ID { return ID(binary.BigEndian.AppendUint32(nil, level)) }

// levelOf is the inverse of LevelID.
func levelOf(id ID) uint32 { return binary.BigEndian.Uint32([]byte(id)) }

// TakesLevel reports whether the transaction moves the cluster to a new format level.
func (t *Txn) TakesLevel() bool {
	return slices.ContainsFunc(t.Writes, func(w Write) bool { return w.Kind == KindLevel })
}

// checkLevel refuses a level that this release does not know.
func checkLevel(id ID) error {
	if len(id) != 4 || levelOf(id) <= FirstLevel {
		return fmt.Errorf("the ID of a cluster level record must be a 4-byte number greater than %d", FirstLevel)
	}
	if n := levelOf(id); n > NewestLevel {
		return fmt.Errorf("the cluster's data format was upgraded to level %d, but this release only "+
			"knows levels up to %d: install the release that ran here before, or a later one", n, NewestLevel)
	}
	return nil
}

// Level returns the format level of the state. Data that needs a higher level must not be written yet. Level is cheap
// because it looks up no record.
func (v *View) Level() uint32 { return max(FirstLevel, v.t.level) }
