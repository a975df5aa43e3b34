package fsm

import (
	"cmp"
	"math"
	"slices"
)

// lineageID is the id of the KindNode record that holds the last write of each earlier epoch. Records show that only
// until they are written again, which a rekey does to all of them. The record is encoded as
//
//	[[revision, stamp, id], ...]
const lineageID ID = "*lineage"

// LineageLevel is the format level from which the beginning of an epoch stores the lineage.
const LineageLevel = 4

const (
	maxLineage         = 256     // epochs that the record holds; the oldest are forgotten
	firstEpochRevision = 1 << 40 // above every revision of FirstEpoch, and below every later epoch
)

// Lineage says how far a state has followed each epoch. It tells whether a record of another history of the cluster was
// written before the two parted. Only encrypted records count, because only their revisions show their epoch.
type Lineage struct {
	last  []lastWrite // one for each epoch, in ascending order
	limit uint64      // the revision above which the two histories have nothing in common
}

type lastWrite struct {
	revision uint64
	stamp    int64
	id       ID
}

// epochOf returns the EpochTime of the epoch in which a revision was written.
func epochOf(revision uint64) int64 {
	if revision < firstEpochRevision {
		return 0
	}
	return EpochTime(revision)
}

// Lineage returns v's lineage, for a comparison with the other state. It reads every record.
func (v *View) Lineage(other *View) Lineage {
	if v.t.epoch == other.t.epoch {
		return v.t.lineage(math.MaxUint64)
	}
	return v.t.lineage(max(v.t.epoch, other.t.epoch))
}

func (t *tables) lineage(limit uint64) Lineage {
	l := Lineage{limit: limit}
	if e, ok := t.records[KindNode].Get(lineageID); ok {
		r := reader{data: []byte(e.body())}
		for range r.array(maxLineage) {
			r.tuple(3)
			l.add(lastWrite{r.uint(math.MaxUint64), int64(r.uint(math.MaxInt64)), ID(r.bytes(1, MaxID))})
		}
	}
	for kind := Kind(1); kind.valid(); kind++ {
		if !kind.Clear() {
			t.records[kind].All(func(id ID, e *entry) bool {
				l.add(lastWrite{e.revision, e.stamp, id})
				return true
			})
		}
	}
	return l
}

// find returns the place in l.last of the epoch in which a revision was written.
func (l *Lineage) find(revision uint64) (int, bool) {
	return slices.BinarySearchFunc(l.last, epochOf(revision), func(w lastWrite, epoch int64) int {
		return cmp.Compare(epochOf(w.revision), epoch)
	})
}

func (l *Lineage) add(w lastWrite) {
	switch i, found := l.find(w.revision); {
	case w.revision > l.limit:
	case !found:
		l.last = slices.Insert(l.last, i, w)
	case w.stamp > l.last[i].stamp || w.stamp == l.last[i].stamp && w.revision > l.last[i].revision:
		l.last[i] = w
	}
}

// Includes reports whether the write of a record of the other state is part of this history too. In doubt it is not.
func (l *Lineage) Includes(id ID, r Record) bool {
	i, followed := l.find(r.Revision)
	if !followed || r.Revision > l.limit {
		return false
	}
	last := l.last[i]
	if r.Stamp != last.stamp {
		return r.Stamp < last.stamp
	}
	// Only in the first epoch do revisions order the writes of different records.
	return r.Revision <= last.revision && (r.Revision < firstEpochRevision || id == last.id)
}

// Parted returns the log time, in ms, of the last write that both histories are known to have.
func (l *Lineage) Parted(other Lineage) (at int64) {
	for _, w := range l.last {
		if i, found := other.find(w.revision); found {
			at = max(at, min(w.stamp, other.last[i].stamp))
		}
	}
	return at
}

// keepLineage stores the lineage of the state from which a new epoch continues.
func (s *state) keepLineage(l Lineage) {
	if s.level < LineageLevel {
		return
	}
	kept := l.last[max(0, len(l.last)-maxLineage):]
	body := appendArray(nil, len(kept))
	for _, w := range kept {
		body = appendUint(appendArray(body, 3), w.revision)
		body = appendBytes(appendUint(body, uint64(w.stamp)), w.id)
	}
	s.write(&Write{Kind: KindNode, ID: lineageID, Revision: s.snapshot().NextRevision(KindNode, lineageID), Body: body})
}
