package consensus

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/storage"
)

// Recovery is what Recover found, and did when it was told to.
type Recovery struct {
	Name   string   // of the node
	Epoch  uint64   // in which the log began
	Latest uint64   // the latest epoch that the node has heard of: above Epoch when it was left behind
	Term   uint64   // of the last entry: in one epoch the directory with the highest one is furthest, of several that with the highest last index
	Heard  uint64   // the highest index that any member is remembered to have applied; 0 in a directory of release 1
	Others []string // voters that the cluster had beside it
}

// Recover makes the data directory of a stopped node a cluster of one, with everything that is in its log and snapshots;
// without do it only says what it would do. It is for when a majority of the voters has lost its data for good: what only
// they had is lost, and what was on its way when the node stopped counts as written.
//
// A crash leaves the old cluster, the new one, or a directory that does not start before Recover has run again. The new one begins an epoch, so
// that the nodes of the old one are left behind, and one that was recovered from another directory, too. Its terms are
// far above those of the old one: no entry of the two is taken for the same, should a directory of release 1 come back after all.
func Recover(dir *storage.Dir, do bool) (Recovery, error) {
	log, err := storage.OpenLog(dir.RaftDir(), storage.LogOptions{})
	if err != nil {
		return Recovery{}, err
	}
	r, err := recoverLog(dir, log, do)
	return r, errors.Join(err, log.Close())
}

func recoverLog(dir *storage.Dir, log *storage.LogStore, do bool) (_ Recovery, err error) {
	defer panicAsError(&err)
	snapshots, err := storage.OpenSnapshots(dir.RaftDir(), keptSnapshots, nil)
	if err == nil {
		err = storage.CheckStart(log, snapshots)
	}
	if err != nil {
		return Recovery{}, err
	}
	var failed error
	state := func() *fsm.FSM { return fsm.New(fsm.Options{Fatal: func(err error) { failed = err }}) }
	config := raft.DefaultConfig()
	config.LocalID = raft.ServerID(dir.NodeID())
	config.Logger = hclog.New(&hclog.LoggerOptions{Output: io.Discard})
	_, nowhere := raft.NewInmemTransport("")
	defer nowhere.Close()

	known, err := raft.GetConfiguration(config, state(), log, log, snapshots, nowhere)
	if err != nil {
		return Recovery{}, fmt.Errorf("the data directory has no cluster to recover: %w", err)
	}
	var r Recovery
	for _, s := range known.Servers {
		switch {
		case s.ID == config.LocalID:
			r.Name = string(s.Address)
		case s.Suffrage == raft.Voter:
			r.Others = append(r.Others, string(s.Address))
		}
	}
	slices.Sort(r.Others)
	if r.Name == "" {
		return Recovery{}, errors.New("this node had not been taken into a cluster, so its data directory has nothing to recover")
	}
	r.Epoch, r.Latest = dir.Epochs()
	r.Epoch = max(fsm.FirstEpoch, r.Epoch)
	if r.Heard, err = heard(log); err != nil {
		return Recovery{}, err
	}
	kept, err := snapshots.List()
	if err != nil {
		return Recovery{}, err
	}
	end, err := lastEntry(log, kept)
	if r.Term = end.Term; err != nil || !do {
		return r, err
	}
	term, err := log.GetUint64(currentTerm)
	if err != nil {
		return Recovery{}, err
	}
	alone := raft.Configuration{Servers: []raft.Server{{ID: config.LocalID, Address: raft.ServerAddress(r.Name)}}}
	all := &beginning{FSM: state(), latest: r.Latest}
	for _, step := range []func() error{
		func() error { return noteRecovery(log, kept) },
		func() error { return cutAfter(log, end.Index) },
		func() error { return raft.RecoverCluster(config, all, log, log, snapshots, nowhere, alone) },
		func() error { return failed },
		// Only now: were the old cluster started after a recovery that failed, all its nodes would go on in the terms of the new one.
		func() error { return log.SetUint64(currentTerm, term+termsApart) },
		func() error { return forgive(log) },
		func() error { return dir.SetEpochs(all.View().Began(), 0) },
		func() error { return dir.SetRecovered(true) },
		func() error { return log.Note(recoveryKey, nil) },
	} {
		if err := step(); err != nil {
			return Recovery{}, err
		}
	}
	r.Epoch, r.Latest = all.View().Began(), all.View().Began()
	return r, nil
}

func cutAfter(log raft.LogStore, index uint64) error {
	last, err := log.LastIndex()
	if err != nil || last <= index {
		return err
	}
	return log.DeleteRange(index+1, last)
}

// recoveryKey is where a recovery that is under way has noted the newest snapshot from before it. Otherwise the note is empty.
const recoveryKey = "lockstep.recovery"

func newestOf(kept []*raft.SnapshotMeta) string {
	if len(kept) == 0 {
		return "none"
	}
	return kept[0].ID
}

// noteRecovery keeps the note of an earlier recovery that was interrupted.
func noteRecovery(log *storage.LogStore, kept []*raft.SnapshotMeta) error {
	if noted, err := log.Noted(recoveryKey); err != nil || len(noted) > 0 {
		return err
	}
	return log.Note(recoveryKey, []byte(newestOf(kept)))
}

// checkRecovery refuses a directory whose recovery was interrupted after it had written its snapshot. Before that it is of the old cluster.
func checkRecovery(dir *storage.Dir, log *storage.LogStore, snapshots raft.SnapshotStore) error {
	noted, err := log.Noted(recoveryKey)
	if err != nil || len(noted) == 0 {
		return err
	}
	kept, err := snapshots.List()
	if err != nil {
		return err
	}
	// Another snapshot can be the newest for other reasons: one was damaged, or release 1 has run here since. A recovery's has one member, from index 1.
	if string(noted) != newestOf(kept) && len(kept) > 0 && kept[0].ConfigurationIndex == 1 && len(kept[0].Configuration.Servers) == 1 {
		return fmt.Errorf("the recovery of this data directory was interrupted, and nothing is lost by that: finish it with 'lockstep operator recover --data-dir %s'", dir.Path())
	}
	return log.Note(recoveryKey, nil)
}

// beginning is the state of a recovered cluster: its snapshot is the first one of an epoch.
type beginning struct {
	*fsm.FSM
	latest uint64 // epoch that the node has heard of
}

// Snapshot implements raft.FSM.
func (b *beginning) Snapshot() (raft.FSMSnapshot, error) {
	b.BeginEpoch(fsm.NextEpoch(time.Now().UnixMilli(), uint32(randomMark()), b.View().Epoch(), b.latest))
	return b.FSM.Snapshot()
}

// currentTerm is where Raft keeps the latest term that it has seen.
var currentTerm = []byte("CurrentTerm")

const termsApart = 1 << 20

// isRecovered reports whether the cluster was recovered between two terms.
func isRecovered(before, now uint64) bool { return now >= before+termsApart/2 }

// whole returns the state that a node's snapshots and log hold, whether or not it was committed.
func whole(log raft.LogStore, snapshots raft.SnapshotStore) (*fsm.View, error) {
	state := fsm.New(fsm.Options{Fatal: func(error) {}}) // Apply returns it
	kept, err := snapshots.List()
	if err != nil {
		return nil, err
	}
	from, err := log.FirstIndex()
	if err == nil && len(kept) > 0 {
		var body io.ReadCloser
		if _, body, err = snapshots.Open(kept[0].ID); err == nil {
			err = state.Restore(body)
		}
		from = max(from, kept[0].Index+1)
	} else if err == nil && from > 1 {
		err = errors.New("no snapshot leads to the log")
	}
	if err != nil {
		return nil, err
	}
	end, err := lastEntry(log, kept)
	for index := max(from, 1); err == nil && index <= end.Index; index++ {
		var entry raft.Log
		if err = log.GetLog(index, &entry); err == nil && entry.Type == raft.LogCommand {
			err, _ = state.Apply(&entry).(error)
		}
	}
	return state.View(), err
}

// heard returns the highest index that this node remembers any member to have applied. Members report it only now and then, so the cluster
// may have gone further.
func heard(log *storage.LogStore) (uint64, error) {
	body, err := log.Noted(memoryKey)
	if err != nil || body == nil {
		return 0, err
	}
	m, err := decodeMemory(body)
	if err != nil {
		return 0, err
	}
	index := m.Applied
	for _, other := range m.Others {
		index = max(index, other.Applied)
	}
	return index, nil
}

// forgive ends a doubt about the node's own memory: a person has decided that its data is what counts.
func forgive(log *storage.LogStore) error {
	body, err := log.Noted(memoryKey)
	if err != nil || body == nil {
		return err
	}
	m, err := decodeMemory(body)
	if err != nil {
		return err
	}
	m.Doubt, m.Others = Sure, nil
	return log.Note(memoryKey, rpc.Encode(m))
}
