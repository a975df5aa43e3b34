package simulated

import (
	"bytes"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/lockstep-kms/lockstep/integration/chaos"
	"github.com/lockstep-kms/lockstep/internal/platform"
	"github.com/lockstep-kms/lockstep/storage"
)

// logFile is the bbolt file that holds a node's Raft log. A node works on real files. The simulated disk intercepts
// each transaction on logFile, and each fsync of any other file or directory.

const logFile = chaos.DataDir + "/raft/raft.db"

// processes maps a machine's directory to its process, so that a file can be traced to its owner.
var processes sync.Map

// processOf returns the running process that owns a file, or nil.
func processOf(f *os.File) *process {
	for dir := f.Name(); dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if p, ok := processes.Load(dir); ok {
			return p.(*process)
		}
	}
	return nil
}

func init() {
	platform.Write = writeAudit
	platform.Sync = func(f *os.File) error {
		if p := processOf(f); p != nil {
			return p.sync(f)
		}
		return f.Sync()
	}
}

func (p *process) sync(f *os.File) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if strings.Contains(f.Name(), "/raft/snapshots") {
		p.stall(oftenStalls)
	}
	if p.countDownToDeath(chaos.TornWrite) {
		p.die(chaos.PowerCut)
	}
	if err := p.writeError(); err != nil {
		if p.filesAtDeath == nil && f.Name() == filepath.Join(p.dir, auditStateFile) {
			p.auditTruth.StateDamaged = true
		}
		return &os.PathError{Op: "sync", Path: f.Name(), Err: err}
	}
	p.cache.sync(f)
	return nil
}

// writeError returns the error with which a write fails now, or nil. The caller must hold mu.
func (p *process) writeError() error {
	switch {
	case p.filesAtDeath != nil, p.disk == chaos.DiskFailing:
		return syscall.EIO
	case p.disk == chaos.DiskFull:
		return syscall.ENOSPC
	}
	return nil
}

func (p *process) freeBytes(string) (uint64, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.disk == chaos.DiskLow || p.disk == chaos.DiskFull {
		return 0, nil
	}
	return 1 << 40, nil
}

// store wraps the Raft log store of a process.
type store struct {
	*raftboltdb.BoltStore
	p *process
}

func (p *process) wrap(s storage.Store) storage.Store {
	p.mu.Lock()
	defer p.mu.Unlock()
	bolt := s.(*raftboltdb.BoltStore)
	// bbolt makes its own system calls. Assume that it syncs each transaction, unless NoSync is set.
	if reflect.ValueOf(bolt).Elem().FieldByName("conn").Elem().FieldByName("NoSync").Bool() {
		p.cache.staleLog = p.readLog()
	}
	p.stores = append(p.stores, &store{bolt, p})
	return p.stores[len(p.stores)-1]
}

func (p *process) readLog() []byte {
	content, err := os.ReadFile(filepath.Join(p.dir, logFile))
	must(err)
	return content
}

func (s *store) StoreLogs(logs []*raft.Log) error {
	return s.p.commit(false, func() error { return s.BoltStore.StoreLogs(logs) })
}

func (s *store) DeleteRange(from, to uint64) error {
	return s.p.commit(true, func() error { return s.BoltStore.DeleteRange(from, to) })
}

func (s *store) Set(key, value []byte) error {
	isRafts := !bytes.HasPrefix(key, []byte("lockstep."))
	return s.p.commit(isRafts, func() error { return s.BoltStore.Set(key, value) })
}

// These are the percentages of events at which a disk in the state DiskStalls stalls.
const (
	seldomStalls = 2
	oftenStalls  = 30
)

// stall waits for up to 2.5 s with the given percentage, if the disk stalls. The caller holds mu.
func (p *process) stall(percent int) {
	if p.disk == chaos.DiskStalls && p.filesAtDeath == nil && p.rng.IntN(100) < percent {
		took := time.Duration(1+p.rng.IntN([]int{100, 500, 2500}[p.rng.IntN(3)])) * time.Millisecond
		p.world.tracef("the disk of %s stalls for %v", p.host, took)
		p.await(time.After(took))
	}
}

func (p *process) stallApply(*raft.Log) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stall(seldomStalls)
}

// commit runs a log transaction after the simulated disk's delay, and applies the disk's faults to it. Terms, votes and
// deletions are rare, and so that faults still meet them, they get more than their share.
func (p *process) commit(rare bool, transaction func() error) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !rare {
		p.stall(seldomStalls)
	} else if p.countDownToDeath(chaos.KillAtVote) {
		p.die(chaos.Kill)
	} else {
		p.stall(oftenStalls)
	}
	longest := 2 * time.Millisecond
	if p.disk == chaos.DiskSlow {
		longest = 250 * time.Millisecond
	}
	p.await(time.After(p.writeTime + time.Duration(p.rng.Int64N(int64(longest)))))
	for p.filesAtDeath == nil && (p.frozen || p.disk == chaos.DiskHangs) {
		p.await(nil)
	}
	if err := p.writeError(); err != nil {
		// Every second machine learns of a full disk at the write, which is repeated. The others learn at the sync.
		if platform.DiskFull(err) && p.host[len(p.host)-1]%2 == 0 {
			return &os.PathError{Op: "write", Path: logFile, Err: err}
		}
		if p.filesAtDeath == nil && p.rng.IntN(2) == 0 {
			_ = transaction() // The data is written, and only the final fsync fails.
		}
		return err
	}
	if !p.countDownToDeath(chaos.TornWrite) {
		return transaction()
	}
	p.die(chaos.PowerCut)
	if before, ok := p.filesAtDeath[logFile]; ok && p.cache.staleLog == nil && transaction() == nil {
		p.filesAtDeath[logFile] = tear(before, p.readLog(), p.rng)
	}
	return syscall.EIO
}

// await releases mu until the given timer fires or the machine's state changes.
func (p *process) await(due <-chan time.Time) {
	changed := p.changed
	p.mu.Unlock()
	defer p.mu.Lock()
	select {
	case <-due:
	case <-changed:
	}
}

// tear returns the log file as it could be in the middle of a transaction. bbolt writes the data pages, syncs, writes
// one of the two meta pages, and syncs again. Between two syncs, sectors can reach the disk in any order.
func tear(before, after []byte, rng *rand.Rand) []byte {
	const sector = 512
	torn, metas, late := make([]byte, len(after)), 2*os.Getpagesize(), rng.IntN(2) == 0
	copy(torn, before)
	for at := 0; at+sector <= len(after); at += sector {
		old, written := torn[at:at+sector], after[at:at+sector]
		if underWay := late == (at < metas); !bytes.Equal(old, written) && (underWay && rng.IntN(2) == 0 || !underWay && late) {
			copy(old, written)
		}
	}
	return torn
}
