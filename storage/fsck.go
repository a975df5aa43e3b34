package storage

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
)

// Advice tells the operator how to handle a damaged data directory. Following it destroys no data, whatever the state
// of the other members.
const Advice = "move the data directory away and keep it, then start the node with an empty one: it joins as a new " +
	"member and copies the state from the other members; if no other member has the state, restore a backup"

// LostLogAdvice is Advice for a directory that has lost its log.
const LostLogAdvice = "put raft/raft.db back if it still exists. Otherwise start the node, and the other members " +
	"bring it up to date. If no other member has the state, 'lockstep operator recover' continues from the snapshot; " +
	"then merge any later backup"

// ErrLogLost is the damage that LogLost finds.
var ErrLogLost = errors.New("the Raft log (raft/raft.db) is missing or was emptied, so this node has lost " +
	"every change that no snapshot has, including new keys and revocations")

// CurrentTermKey is the key under which Raft keeps its term in the stable store.
const CurrentTermKey = "CurrentTerm"

// LogLost reports whether the log's file has been deleted or emptied since a snapshot was stored. Raft stores a term
// before it takes or receives a snapshot. An empty log alone proves nothing, since a snapshot may replace all entries.
func LogLost(l *LogStore, s *SnapshotStore) (bool, error) {
	term, err := l.GetUint64([]byte(CurrentTermKey))
	if term > 0 || (err != nil && !errors.Is(err, raftboltdb.ErrKeyNotFound)) {
		return false, err
	}
	last, err := l.LastIndex()
	if last > 0 || err != nil {
		return false, err
	}

	ids, err := snapshotIDs(s.dir)
	return len(ids) > 0, err
}

func withAdvice(err error) error {
	return fmt.Errorf("%w; %s. Before a restore, check with 'lockstep operator fsck' whether the state can still be "+
		"read", err, Advice)
}

// CheckStart checks that the log and the snapshots together hold every entry that is needed to start. Call it before
// raft.NewRaft, which panics on a missing entry and starts with an empty state if every snapshot is damaged.
func CheckStart(l *LogStore, s *SnapshotStore) error {
	l.mu.Lock()
	tail := l.tail
	l.mu.Unlock()
	if err := checkStart(tail, s); err != nil {
		return withAdvice(err)
	}
	return nil
}

func checkStart(tail span, s *SnapshotStore) error {
	metas, err := s.List()
	if err != nil {
		return err
	}
	ids, err := snapshotIDs(s.dir)
	if err != nil {
		return err
	}
	var from uint64 // index of the newest intact snapshot
	var chosen string
	var damaged error
	s.verifiedID.Store(nil)
	for _, meta := range metas {
		_, r, err := s.Open(meta.ID)
		if err == nil {
			r.Close()
			s.verifiedID.Store(&meta.ID)
			from, chosen = meta.Index, meta.ID
			break
		}
		damaged = errors.Join(damaged, err)
	}
	switch {
	case from == 0 && len(ids) > 0:
		return errors.Join(fmt.Errorf("none of the snapshots in %s is intact", s.dir), damaged)
	case tail.from > from+1:
		return errors.Join(fmt.Errorf("the raft entries %d to %d are neither in the log nor in an intact snapshot", from+1, tail.from-1), damaged)
	}
	// If a newer snapshot is unusable, Raft falls back to an older one. The log must then have all the entries that the
	// newer snapshot covers. It may lack them if that snapshot came from a leader or from a recovery.
	for _, id := range ids {
		if later := parseSnapshotID(id); slices.Compare(later[:2], parseSnapshotID(chosen)[:2]) > 0 &&
			later[1] > tail.to {
			return errors.Join(fmt.Errorf("the snapshot %s cannot be used, and the raft log does not reach its "+
				"last entry", s.path(id)), damaged)
		}
	}
	return nil
}

// FsckOptions supplies the checks that Fsck cannot perform itself. A nil function skips its check.
type FsckOptions struct {
	Snapshot func(r io.Reader) error               // verifies the state in each snapshot, the newest first
	Command  func(index uint64, data []byte) error // decodes the data of a command entry
	LogLost  func(*LogStore) bool                  // reports whether the node has recorded that loss
}

// Report holds the findings of Fsck. Problems is empty if the directory is intact.
type Report struct {
	NodeID, ClusterID string
	LeftBehind        bool   // the node has learned that the cluster continued without this directory
	First, Last       uint64 // first and last index in the log; 0 if it is empty
	LastTerm          uint64 // term of the last intact entry
	Entries           int    // number of intact entries in the log
	Commands          int    // entries that are commands
	Gaps              []Gap  // runs of missing indexes between First and Last
	Snapshots         []SnapshotReport
	Problems          []string
	// Fatal holds the problems that prevent reading the state. The others concern parts that it does not need.
	Fatal   []string
	LogLost bool   // see LogLost; the state is then that of the snapshot
	Covered uint64 // index of the newest intact snapshot
}

// Gap is a range of indexes that is missing from the log. A gap is harmless if a snapshot covers it.
type Gap struct{ From, To uint64 }

// SnapshotReport describes one snapshot file.
type SnapshotReport struct {
	ID          string
	Index, Term uint64
	Size        int64  // size of the state, in bytes
	Problem     string // "" if the snapshot is intact
}

func (r *Report) addProblem(err error) { r.add(err, true) }

func (r *Report) add(err error, fatal bool) {
	if err == nil {
		return
	}
	r.Problems = append(r.Problems, err.Error())
	if fatal {
		r.Fatal = append(r.Fatal, err.Error())
	}
}

// Fsck verifies a data directory that no node is using: its identity, every page and entry of the log, and every
// snapshot. It modifies nothing. An error means that the check could not be run; damage is listed in the Report.
func Fsck(dir string, o FsckOptions) (Report, error) {
	lock, err := lockDir(dir, os.O_RDONLY)
	if err != nil {
		return Report{}, err
	}
	defer lock.Close()

	var r Report
	n, err := loadNode(dir)
	if err == nil {
		var e epochs
		e, err = loadEpochs(dir, n)
		r.LeftBehind = e.Newest > e.Began
	}
	r.addProblem(err)
	r.NodeID, r.ClusterID = n.NodeID, n.ClusterID

	s := &SnapshotStore{dir: filepath.Join(dir, raftDir, snapshotsDir), retain: 1 << 30,
		logger: slog.New(slog.DiscardHandler)}
	if err := r.checkSnapshots(s, o); err != nil {
		return Report{}, err
	}

	path := filepath.Join(dir, raftDir, logFile)
	found, err := scan(path, nil)
	if err == nil {
		err = r.checkLog(path, found, s, o)
	}
	if err != nil {
		r.addProblem(fmt.Errorf("raft log: %w", err))
		return r, nil
	}
	// A node learns the ID of its cluster from the log.
	if r.LogLost || (n.ClusterID != "" && len(found) == 0 && len(r.Snapshots) == 0) {
		r.add(ErrLogLost, r.Covered == 0)
	}

	var tail span
	if len(found) > 0 {
		tail = found[len(found)-1]
	}
	r.addProblem(checkStart(tail, s))
	return r, nil
}

// checkLog verifies the log entries in the given spans.
func (r *Report) checkLog(path string, found []span, s *SnapshotStore, o FsckOptions) (err error) {
	if len(found) > 0 {
		r.First, r.Last = found[0].from, found[len(found)-1].to
	} else if info, err := os.Stat(path); err != nil || info.Size() == 0 || len(r.Snapshots) == 0 {
		r.LogLost = len(r.Snapshots) > 0
		return nil
	}
	for i := 1; i < len(found); i++ {
		r.Gaps = append(r.Gaps, Gap{From: found[i-1].to + 1, To: found[i].from - 1})
	}
	var bolt *raftboltdb.BoltStore
	if err := recoverBolt(func() (err error) {
		bolt, err = raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: &bbolt.Options{ReadOnly: true, Timeout: time.Second}})
		return err
	}); err != nil {
		return err
	}
	defer bolt.Close()
	l := &LogStore{store: bolt}
	for _, s := range found {
		for i := s.from; i <= s.to; i++ {
			r.checkEntry(l, i, o)
		}
	}
	r.LogLost, err = LogLost(l, s)
	r.LogLost = r.LogLost || (o.LogLost != nil && o.LogLost(l))
	return err
}

func (r *Report) checkEntry(l *LogStore, index uint64, o FsckOptions) {
	var log raft.Log
	if err := l.read(index, &log); err != nil {
		r.add(err, index > r.Covered)
		return
	}
	r.Entries++
	r.LastTerm = log.Term
	if log.Type != raft.LogCommand {
		return
	}
	r.Commands++
	if o.Command != nil {
		if err := o.Command(index, log.Data); err != nil {
			r.add(fmt.Errorf("raft log entry %d: %w", index, err), index > r.Covered)
		}
	}
}

func (r *Report) checkSnapshots(s *SnapshotStore, o FsckOptions) error {
	ids, err := snapshotIDs(s.dir)
	if err != nil {
		return err
	}

	slices.SortFunc(ids, func(a, b string) int { return slices.Compare(parseSnapshotID(b), parseSnapshotID(a)) })
	newest := "" // that can be opened
	for _, id := range ids {
		report := SnapshotReport{ID: id}
		meta, state, err := s.Open(id)
		if err == nil {
			newest = cmp.Or(newest, id)
			report.Index, report.Term, report.Size = meta.Index, meta.Term, meta.Size
			if o.Snapshot != nil {
				if err = o.Snapshot(state); err != nil {
					err = fmt.Errorf("snapshot %s: %w", id, err)
				}
			}
			state.Close()
		}
		if err != nil {
			report.Problem = err.Error()
			// checkStart judges a file that cannot be opened. A start would not pass over one whose state is wrong.
			r.add(err, id == newest)
		} else {
			r.Covered = max(r.Covered, meta.Index)
		}
		r.Snapshots = append(r.Snapshots, report)
	}
	return nil
}
