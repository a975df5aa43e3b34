// Package offline looks at the data directories of stopped nodes: whether they are complete, what is in them, how two of them differ. Only
// Recover changes anything: it makes one of them a cluster of its own.
package offline

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/consensus"
	"github.com/lockstep-kms/lockstep/storage"
)

// Kept is the state in a data directory: everything that its snapshots and its log hold, whether it was committed or not.
type Kept struct {
	NodeID string
	Last   uint64 // index of the last entry
	view   *fsm.View
}

// Keys counts the keys.
func (k Kept) Keys() int { return k.view.Count(fsm.KindKey) }

// ReadState reads the state of a stopped node. It changes nothing, and refuses a damaged directory.
func ReadState(dir string) (Kept, error) {
	var failed error
	options := fsm.Options{Fatal: func(err error) { failed = err }}
	state := fsm.New(options)
	report, err := storage.Fsck(dir, storage.FsckOptions{Snapshot: func(r io.Reader) error {
		next := fsm.New(options)
		if err := next.Restore(io.NopCloser(r)); err != nil {
			return err
		}
		if next.View().Index() >= state.View().Index() {
			state = next
		}
		return nil
	}})
	if slices.ContainsFunc(report.Snapshots, func(s storage.SnapshotReport) bool { return s.Term > report.LastTerm }) {
		report.Last = 0 // whatever follows that snapshot in the log was never committed
	}
	if err == nil && len(report.Problems) == 0 && report.Last > 0 {
		from := state.View().Index()
		report, err = storage.Fsck(dir, storage.FsckOptions{Command: func(index uint64, data []byte) error {
			if index > from {
				state.Apply(&raft.Log{Index: index, Type: raft.LogCommand, Data: data})
			}
			return failed
		}})
	}
	switch {
	case err != nil:
		return Kept{}, err
	case len(report.Problems) > 0:
		return Kept{}, fmt.Errorf("the data directory %s is damaged: %s; %s", dir, strings.Join(report.Problems, "; "), DamageAdvice)
	}
	k := Kept{NodeID: report.NodeID, Last: max(report.Last, state.View().Index()), view: state.View()}
	for _, s := range report.Snapshots {
		k.Last = max(k.Last, s.Index)
	}
	return k, nil
}

// Changed returns when the last change was made that is in the state, by the clocks of the cluster.
func (k Kept) Changed() time.Time { return time.UnixMilli(k.view.ChangedAt()).UTC() }

// Difference is how the records of one kind differ between two directories.
type Difference struct {
	Kind          string
	Here, There   int // live records that the other has not
	Newer, Older  int // records of both, of which this one is newer or older
	Contradicting int // of one revision and different content: one of the two is wrong
}

// Compare lists the kinds of records in which two directories differ, from the view of a.
func Compare(a, b Kept) []Difference {
	var all []Difference
	for _, kind := range fsm.Kinds() {
		d := Difference{Kind: kind.String()}
		a.view.Ascend(kind, "", func(id fsm.ID, one fsm.Record) bool {
			other, live := b.view.Get(kind, id)
			switch {
			case !live:
				d.Here++
			case one.Revision > other.Revision:
				d.Newer++
			case one.Revision < other.Revision:
				d.Older++
			case string(one.Body) != string(other.Body):
				d.Contradicting++
			}
			return true
		})
		b.view.Ascend(kind, "", func(id fsm.ID, _ fsm.Record) bool {
			if _, live := a.view.Get(kind, id); !live {
				d.There++
			}
			return true
		})
		if d != (Difference{Kind: d.Kind}) {
			all = append(all, d)
		}
	}
	return all
}

// Recovery is what Recover found.
type Recovery = consensus.Recovery

// EpochTime returns when an epoch was begun by a restore or a recovery.
func EpochTime(epoch uint64) time.Time { return time.Unix(fsm.EpochTime(epoch), 0).UTC() }

// Recover turns a stopped node's data directory into a cluster of one. If do is false, it is a dry run.
func Recover(path string, do bool) (Kept, Recovery, error) {
	kept, err := ReadState(path)
	if err != nil {
		return Kept{}, Recovery{}, err
	}
	dir, err := storage.Open(path)
	if err != nil {
		return Kept{}, Recovery{}, err
	}
	r, err := consensus.Recover(dir, do)
	return kept, r, errors.Join(err, dir.Close())
}
