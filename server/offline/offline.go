// Package offline inspects the data directories of stopped nodes: it checks their integrity, reads their state and
// compares them. Only Recover changes a directory, by turning it into a single-node cluster.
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
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/storage"
)

// State is the state in a data directory. It includes everything in the snapshots and the log, whether committed or
// not.
type State struct {
	NodeID string
	Last   uint64 // index of the last entry
	// Damage lists the problems that did not prevent reading the state. If LogLost is set, changes may be missing.
	Damage  []string
	LogLost bool
	view    *fsm.View
}

// View returns the records.
func (k State) View() *fsm.View { return k.view }

// Keys returns the number of keys.
func (k State) Keys() int { return k.view.Count(fsm.KindKey) }

// AtOtherSites returns the names of the nodes that have another site than the named node.
func (k State) AtOtherSites(name string) []string {
	return membership.AtOtherSites(membership.All(k.view), name)
}

// FailedOver reports whether a failover began the epoch of the log.
func (k State) FailedOver() bool { return k.view.FailedOver() }

// ReadState reads the state of a stopped node. It changes nothing, and fails if a part that it needs is damaged.
func ReadState(dir string) (State, error) { return ReadStateBeside(dir, fsm.Loading{}) }

// ReadOther is like ReadState, and shares the memory of the records that k has too.
func (k State) ReadOther(dir string) (State, error) {
	return ReadStateBeside(dir, fsm.Loading{Shared: []*fsm.View{k.view}})
}

// ReadStateBeside is like ReadState, in a process that holds other states. It may return fsm.ErrNoRoom.
func ReadStateBeside(dir string, how fsm.Loading) (State, error) {
	var failed, noRoom error
	options := fsm.Options{Fatal: func(err error) { failed = err }}
	state := fsm.New(options)
	loaded := false
	loadNewest := func(r io.Reader) error {
		if loaded {
			_, err := fsm.VerifySnapshot(r)
			return err
		}

		next := fsm.New(options)
		err := next.Load(r, how)
		if errors.Is(err, fsm.ErrNoRoom) {
			noRoom, loaded = err, true // That is no damage.
			return nil
		} else if err == nil {
			state, loaded = next, true
		}
		return err
	}
	report, err := storage.Fsck(dir, storage.FsckOptions{Snapshot: loadNewest, LogLost: consensus.RecordsLostLog})
	if noRoom != nil {
		return State{}, noRoom
	}
	damage, logLost := report.Problems, report.LogLost
	superseded := func(s storage.SnapshotReport) bool { return s.Problem == "" && s.Term > report.LastTerm }
	if slices.ContainsFunc(report.Snapshots, superseded) {
		report.Last = 0 // The log entries after that snapshot were never committed.
	}
	if err == nil && len(report.Fatal) == 0 && report.Last > 0 {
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
		return State{}, err
	case len(report.Fatal) > 0:
		return State{}, fmt.Errorf("the data directory %s is damaged: %s; %s", dir, strings.Join(report.Fatal, "; "),
			DamageAdvice)
	}
	return State{NodeID: report.NodeID, Last: max(report.Last, report.Covered, state.View().Index()), Damage: damage,
		LogLost: logLost, view: state.View()}, nil
}

// Changed returns the time of the last change in the state, by the cluster's clocks.
func (k State) Changed() time.Time { return time.UnixMilli(k.view.ChangedAt()).UTC() }

// Difference counts the records of one kind that differ between two directories.
type Difference struct {
	Kind         string
	Here, There  int // live records only in the first, and only in the second directory
	Newer, Older int // records in both that are newer, or older, in the first directory
	// Contradicting counts records with the same revision but different content, which means that one copy is wrong.
	Contradicting int
}

// Compare lists the kinds of records in which two directories differ. In each Difference, "first" means the first
// argument.
func Compare(a, b State) []Difference {
	var all []Difference
	for _, kind := range fsm.Kinds() {
		if kind == fsm.KindAncestor { // These are only copies of earlier versions.
			continue
		}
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

// Recovery is the result of Recover.
type Recovery = consensus.Recovery

// EpochTime returns the time of the restore or recovery that produced the given epoch number.
func EpochTime(epoch uint64) time.Time { return time.Unix(fsm.EpochTime(epoch), 0).UTC() }

// Recover turns a stopped node's data directory into a single-node cluster. If the parameter do is false, this is a dry
// run. Only a dry run returns the State, which would otherwise stay in memory beside the recovered one.
func Recover(path string, do bool) (State, Recovery, error) {
	kept, err := ReadState(path)
	if err != nil {
		return State{}, Recovery{}, err
	}
	if do {
		kept = State{}
	}

	dir, err := storage.Open(path)
	if err != nil {
		return State{}, Recovery{}, err
	}
	r, err := consensus.Recover(dir, do, membership.AfterRecovery)
	if asides, _ := dir.Asides(); err != nil && len(asides) > 0 {
		err = fmt.Errorf("%w; the node's state from before it rejoined is in the data directory %s",
			err, asides[0].Path)
	}
	return kept, r, errors.Join(err, dir.Close())
}
