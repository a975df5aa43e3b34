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

// Recovery describes the data directory that Recover examined or recovered.
type Recovery struct {
	Name        string // the node's name
	Epoch       uint64 // number of the Raft log; a recovery or a restore into empty nodes begins a higher one
	LatestEpoch uint64 // latest epoch that the node has heard of; higher if the cluster went on without it
	// Term is the term of the last entry. Within one epoch, the most advanced directory has the highest term and, among
	// equal terms, the highest last index.
	Term           uint64
	HighestApplied uint64   // highest index that any member is recorded to have applied; 0 for a release 1 directory
	OtherVoters    []string // the cluster's other voters
}

// Amend returns writes for the state v, which the node with the given name continues alone.
type Amend func(v *fsm.View, name string) []fsm.Write

// Recover turns the data directory of a stopped node into a single-node cluster that holds everything in its log and
// snapshots. If the parameter do is false, Recover only reports its findings. A recovery is for a cluster in which a
// majority of the voters has permanently lost its data. Entries that only those voters had are lost. Entries that were
// uncommitted when the node stopped count as committed.
//
// A crash during recovery leaves the old cluster, the new cluster, or a directory that refuses to start until Recover
// is run again. The new cluster begins a new epoch, which shuts out the nodes of the old cluster and any cluster
// recovered from another directory. Its terms are far above the old terms, so entries of the two clusters are never
// confused, even if a release 1 directory comes back.
//
// The function amend, which may be nil, returns the changes of node records with which the new cluster begins.
func Recover(dir *storage.Dir, do bool, amend Amend) (Recovery, error) {
	snapshots, err := storage.OpenSnapshots(dir.RaftDir(), keptSnapshots, nil)
	if err != nil {
		return Recovery{}, err
	}
	log, err := storage.OpenLogToRecover(dir.RaftDir(), snapshots)
	if err != nil {
		return Recovery{}, err
	}
	r, err := recoverLog(dir, log, do, amend)
	return r, errors.Join(err, log.Close())
}

func recoverLog(dir *storage.Dir, log *storage.LogStore, do bool, amend Amend) (_ Recovery, err error) {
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
			r.OtherVoters = append(r.OtherVoters, string(s.Address))
		}
	}
	slices.Sort(r.OtherVoters)
	if r.Name == "" {
		return Recovery{}, errors.New("this node never joined a cluster, so its data directory has nothing to recover")
	}
	r.Epoch, r.LatestEpoch = dir.Epochs()
	r.Epoch = max(fsm.FirstEpoch, r.Epoch)
	if r.HighestApplied, err = highestApplied(log); err != nil {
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
	term, err := log.GetUint64([]byte(currentTermKey))
	if err != nil {
		return Recovery{}, err
	}
	term = max(term, end.Term) // A lost log has no term.
	alone := raft.Configuration{Servers: []raft.Server{{ID: config.LocalID, Address: raft.ServerAddress(r.Name)}}}
	all := &recoveredFSM{FSM: state(), latest: r.LatestEpoch, name: r.Name, amend: amend}
	for _, step := range []func() error{
		func() error { return noteRecovery(log, kept) },
		func() error { return truncateAfter(log, end.Index) },
		func() error { return raft.RecoverCluster(config, all, log, log, snapshots, nowhere, alone) },
		func() error { return failed },
		// Raise the term only after the steps above have succeeded. If the recovery failed and the old cluster were
		// restarted, a raised term would spread to it, and its entries could be confused with a recovered cluster's.
		func() error { return log.SetUint64([]byte(currentTermKey), term+recoveryTermGap) },
		func() error { return resetProgress(log) },
		func() error { return dir.SetEpochs(all.View().Began(), 0) },
		func() error { return dir.SetRecovered(true) },
		func() error { return log.SetNote(recoveryKey, nil) },
	} {
		if err := step(); err != nil {
			return Recovery{}, err
		}
	}
	r.Epoch, r.LatestEpoch = all.View().Began(), all.View().Began()
	return r, nil
}

func truncateAfter(log raft.LogStore, index uint64) error {
	last, err := log.LastIndex()
	if err != nil || last <= index {
		return err
	}
	return log.DeleteRange(index+1, last)
}

// recoveryKey is a key in Raft's stable store. While a recovery is in progress, its value is the id of the snapshot
// that was the newest when the recovery began. The value is empty at all other times.
const recoveryKey = "lockstep.recovery"

func newestSnapshotID(kept []*raft.SnapshotMeta) string {
	if len(kept) == 0 {
		return "none"
	}
	return kept[0].ID
}

// noteRecovery records that a recovery has started. It keeps the existing record if an earlier recovery was
// interrupted.
func noteRecovery(log *storage.LogStore, kept []*raft.SnapshotMeta) error {
	if noted, err := log.GetNote(recoveryKey); err != nil || len(noted) > 0 {
		return err
	}
	return log.SetNote(recoveryKey, []byte(newestSnapshotID(kept)))
}

// checkRecovery rejects a directory whose recovery was interrupted after it wrote its snapshot. If the recovery was
// interrupted earlier, the directory still belongs to the old cluster.
func checkRecovery(dir *storage.Dir, log *storage.LogStore, snapshots raft.SnapshotStore) error {
	noted, err := log.GetNote(recoveryKey)
	if err != nil || len(noted) == 0 {
		return err
	}
	kept, err := snapshots.List()
	if err != nil {
		return err
	}
	// A changed newest snapshot does not prove that the recovery wrote it: a snapshot may have been damaged, or release
	// 1 may have run here since. So also check for the mark of a recovery, a one-member configuration at index 1.
	if string(noted) != newestSnapshotID(kept) && len(kept) > 0 && kept[0].ConfigurationIndex == 1 &&
		len(kept[0].Configuration.Servers) == 1 {
		return fmt.Errorf("the recovery of this data directory was interrupted, but no data was lost: finish it with "+
			"'lockstep operator recover --data-dir %s'", dir.Path())
	}
	return log.SetNote(recoveryKey, nil)
}

// recoveredFSM is the state machine of a recovered cluster. Its snapshot starts a new epoch.
type recoveredFSM struct {
	*fsm.FSM
	latest uint64 // latest epoch that the node has heard of
	name   string
	amend  Amend
}

// Snapshot implements raft.FSM.
func (b *recoveredFSM) Snapshot() (raft.FSMSnapshot, error) {
	var writes []fsm.Write
	if b.amend != nil {
		writes = b.amend(b.View(), b.name)
	}
	b.BeginEpoch(fsm.NextEpoch(time.Now().UnixMilli(), uint32(randomMark()), b.View().Epoch(), b.latest), writes...)
	return b.FSM.Snapshot()
}

const recoveryTermGap = 1 << 20

// isRecovered reports whether Recover ran between two Raft terms. Recover raises the term by recoveryTermGap, far more
// than elections do.
func isRecovered(before, now uint64) bool { return now >= before+recoveryTermGap/2 }

// highestApplied returns the highest index that any member is recorded to have applied. Members report their progress
// only periodically, so the cluster may have gone further.
func highestApplied(log *storage.LogStore) (uint64, error) {
	body, err := log.GetNote(progressKey)
	if err != nil || body == nil {
		return 0, err
	}
	m, err := decodeProgress(body)
	if err != nil {
		return 0, err
	}
	return max(m.Applied, m.heard()), nil
}

// resetProgress erases the node's suspicion that it has lost data, and its records of the other nodes' progress. By
// running Recover, an operator has decided that this node's data is authoritative.
func resetProgress(log *storage.LogStore) error {
	body, err := log.GetNote(progressKey)
	if err != nil || body == nil {
		return err
	}
	m, err := decodeProgress(body)
	if err != nil {
		return err
	}
	m.Doubt, m.Others, m.LogLost = NoDoubt, nil, false
	return log.SetNote(progressKey, rpc.Encode(m))
}
