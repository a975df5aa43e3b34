package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockstep-kms/lockstep/internal/phrase"
	"github.com/lockstep-kms/lockstep/internal/platform"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
)

const (
	logFile = "raft.db"

	defaultLowWater  = 64 << 20               // bytes of free disk space
	defaultTick      = 100 * time.Millisecond // interval of the watchdog
	defaultHangTicks = 30                     // 3 s
	probeTicks       = 10                     // free space is checked every second
	deleteChunkSize  = 4096                   // entries deleted in one bolt transaction
)

// Store is the underlying store that a LogStore protects with its checks. Tests wrap it to inject faults.
type Store interface {
	raft.LogStore
	raft.StableStore
}

// LogOptions configures OpenLog. Apart from the callbacks, a node uses the zero value.
type LogOptions struct {
	// LowWater is the free space in bytes below which commands are refused. The default is 64 MiB. Commands are
	// accepted again once the free space is 25% above this mark.
	LowWater uint64
	// Free returns the free bytes of the file system that holds path. The default uses statfs(2).
	Free func(path string) (uint64, error)
	// Ticks drives the hang watchdog. By default it ticks every 100 ms during writes. A paused process gets only one
	// tick for the whole pause, so a pause is not mistaken for a hang.
	Ticks <-chan time.Time
	// HangTicks is the number of ticks after which a write counts as hung. The default is 30.
	HangTicks int
	// Wrap, if set, wraps the bolt store. The wrapper sits below all of the LogStore's checks.
	Wrap func(Store) Store
	// OnTrouble is called with ErrDiskHung when a write hangs, ErrDiskFull when it waits for space, and ErrDiskLow when
	// commands are refused for lack of space. It is called with ErrFailed when a write fails or corruption is found.
	// For corruption, the error also wraps a *CorruptError. OnTrouble is called again when one problem replaces
	// another. OnRecovered is called when no problem remains, which never happens after ErrFailed. Both are called in
	// order, one at a time, from a dedicated goroutine, and may block.
	OnTrouble   func(error)
	OnRecovered func()
	// OnAppend is called with the time that it took to store a batch durably, and the number of entries. It must not
	// block.
	OnAppend func(took time.Duration, entries int)
	Logger   *slog.Logger // nil discards the log

	covered      raft.SnapshotMeta // see OpenLogToRecover
	noSync       bool              // skips fsync, for tests that restart many stores
	onShrinkStep func(what string) // test hook, called before each step of shrinking that writes to disk
}

// These are the errors of the log store. Each is returned wrapped with details.
var (
	ErrDiskLow  = errors.New(phrase.DiskLow)
	ErrDiskFull = errors.New(phrase.DiskFull + "; the node resumes automatically when space is freed")
	ErrDiskHung = errors.New("a disk write is stalled")
	ErrFailed   = errors.New("the log store has failed and accepts no writes until the node is restarted")
	ErrClosed   = errors.New("the log store is closed")
)

// CorruptError reports that a read found damage in the stored data.
type CorruptError struct {
	Index  uint64 // Raft index of the entry; 0 if the damage is not in an entry
	Detail string
}

// Error implements error.
func (e *CorruptError) Error() string {
	if e.Index == 0 {
		return "the raft log is corrupt: " + e.Detail
	}
	return fmt.Sprintf("raft log entry %d is corrupt: %s", e.Index, e.Detail)
}

// LogStore is the Raft log and stable store of one node. It wraps raft-boltdb with the checks that the package
// documentation lists. It implements raft.LogStore and raft.StableStore. It is not a raft.MonotonicLogStore, because it
// allows a gap between an installed snapshot and older entries.
type LogStore struct {
	path    string     // path of the bolt file
	options LogOptions // with defaults filled in

	// swapMu is read-locked during each read of the store. shrink locks it while replacing the bolt file. Writes do not
	// need it, because shrink also holds writeLock.
	swapMu sync.RWMutex
	store  Store                 // the bolt store, or its wrapper from LogOptions.Wrap; replaced under swapMu
	bolt   *raftboltdb.BoltStore // replaced under swapMu

	files fileWatch

	blockOnError atomic.Bool
	released     chan struct{} // closed by Release
	wake         chan struct{} // has capacity 1; signals that Trouble may have changed
	done         chan struct{} // closed by Close

	writeLock chanLock // held by the write in progress; acquired before mu

	mu           sync.Mutex
	inflight     []*pendingWrite // guarded by mu; writes that are running or waiting for writeLock
	failedErr    error           // guarded by mu; the first failure or corruption, never cleared
	lowSpaceErr  error           // guarded by mu; set while commands are refused for lack of space
	fullErr      error           // guarded by mu; set while a write waits for space
	hungErr      error           // guarded by mu; set while a write hangs
	probing      bool            // guarded by mu; a check of the free space is running
	ticks        int             // guarded by mu
	timer        *time.Timer     // the watchdog's timer; reset under mu
	watchdogIdle bool            // guarded by mu; the watchdog is skipping ticks because nothing is being written
	// tail is the contiguous range of indexes that ends at the log's last entry. It is guarded by mu.
	tail          span
	truncated     bool   // guarded by mu; the end of the log was truncated and is about to be rewritten
	lowestWritten uint64 // guarded by mu; lowest index written since a running logCopy last checked
	closed        bool   // guarded by mu
	isReleased    bool   // guarded by mu
}

// OpenLog opens or creates the store in dir (Dir.RaftDir). It verifies every entry, so that a damaged log is reported
// here and not later inside Raft.
func OpenLog(dir string, o LogOptions) (*LogStore, error) {
	setDefaults(&o)
	if err := makePrivate(dir); err != nil {
		return nil, err
	}
	path := filepath.Join(dir, logFile)
	failed := func(err error) error {
		if errors.As(err, new(*CorruptError)) {
			err = withAdvice(err)
		}
		return fmt.Errorf("raft log %s: %w", path, err)
	}
	verify := entryVerifier()
	found, err := scan(path, func(index uint64, e element) error {
		if index <= o.covered.Index {
			return nil
		}
		return verify(index, e)
	})
	if err != nil {
		return nil, failed(err)
	}
	if err := removeCopies(path); err != nil {
		return nil, failed(err)
	}
	store, bolt, err := openStore(path, o)
	if err != nil {
		return nil, failed(err)
	}
	l := &LogStore{
		store: store, bolt: bolt, path: path, options: o, timer: time.NewTimer(defaultTick),
		writeLock: make(chanLock, 1), released: make(chan struct{}), wake: make(chan struct{}, 1),
		done: make(chan struct{}),
	}
	if n := len(found); n > 0 {
		l.tail = found[n-1]
	}
	l.files.remember(path)
	go l.watch()
	go l.notify()
	return l, nil
}

// openStore opens or creates a bolt file.
func openStore(path string, o LogOptions) (store Store, bolt *raftboltdb.BoltStore, err error) {
	err = recoverBolt(func() (err error) {
		bolt, err = raftboltdb.New(raftboltdb.Options{Path: path, NoSync: o.noSync, BoltOptions: &bbolt.Options{
			NoGrowSync:     o.noSync,
			Timeout:        time.Second,
			NoFreelistSync: true,
			FreelistType:   bbolt.FreelistMapType,
		}})
		return err
	})
	if err != nil {
		return nil, nil, err
	}
	if o.Wrap != nil {
		return o.Wrap(bolt), bolt, nil
	}
	return bolt, bolt, nil
}

// chanLock is a lock for operations that may take long. While a goroutine waits for it, time in a testing/synctest
// bubble keeps advancing. A sync.Mutex would stop that time.
type chanLock chan struct{}

func (t chanLock) Lock()   { t <- struct{}{} }
func (t chanLock) Unlock() { <-t }

func setDefaults(o *LogOptions) {
	if o.LowWater == 0 {
		o.LowWater = defaultLowWater
	}
	if o.Free == nil {
		o.Free = freeSpace
	}
	if o.HangTicks == 0 {
		o.HangTicks = defaultHangTicks
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
}

func freeSpace(path string) (uint64, error) {
	free, _, err := Space(path)
	return free, err
}

// Space returns the bytes available to this process on the file system that holds path, and the total size of that file
// system.
func Space(path string) (free, size uint64, err error) {
	if free, size, err = platform.Space(path); err != nil {
		return 0, 0, fmt.Errorf("statfs %s: %w", path, err)
	}
	return free, size, nil
}

// LogSize returns the size of the Raft log's file in a data directory. It calls the file system, which may hang.
func LogSize(dir string) (int64, error) {
	info, err := os.Stat(filepath.Join(dir, raftDir, logFile))
	if err != nil {
		return 0, fmt.Errorf("raft log: %w", err)
	}
	return info.Size(), nil
}

// LogStats holds bolt's statistics for the log's file.
type LogStats = bbolt.Stats

// Stats returns bolt's statistics for the log's file. It reads only from memory.
func (l *LogStore) Stats() LogStats {
	l.swapMu.RLock()
	defer l.swapMu.RUnlock()
	return l.bolt.Stats()
}

// withStore runs f, which reads from the store. It converts bbolt's panics on a damaged file into errors.
func (l *LogStore) withStore(f func(Store) error) error {
	l.swapMu.RLock()
	defer l.swapMu.RUnlock()
	return recoverBolt(func() error { return f(l.store) })
}

// read reads and verifies one entry. It returns raft.ErrLogNotFound, a *CorruptError, or nil.
func (l *LogStore) read(index uint64, log *raft.Log) error {
	err := l.withStore(func(s Store) error { return s.GetLog(index, log) })
	if err == nil {
		return verifyEntry(index, log)
	}
	if errors.Is(err, raft.ErrLogNotFound) {
		return err
	}
	return &CorruptError{Index: index, Detail: err.Error()}
}

// FirstIndex implements raft.LogStore.
func (l *LogStore) FirstIndex() (uint64, error) { return l.readBoundIndex(Store.FirstIndex) }

// LastIndex implements raft.LogStore.
func (l *LogStore) LastIndex() (uint64, error) { return l.readBoundIndex(Store.LastIndex) }

func (l *LogStore) readBoundIndex(get func(Store) (uint64, error)) (index uint64, err error) {
	err = l.withStore(func(s Store) (err error) {
		index, err = get(s)
		return err
	})
	return index, l.noteReadError(err)
}

// GetLog implements raft.LogStore. An entry that is corrupt, or is missing from the middle of the log, gives a
// *CorruptError and stops all further writes.
func (l *LogStore) GetLog(index uint64, log *raft.Log) error {
	err := l.Peek(index, log)
	if errors.Is(err, raft.ErrLogNotFound) {
		return err
	}
	return l.parkOnError(err)
}

// Peek is like GetLog, for goroutines other than Raft's. It returns its error even after Arm.
func (l *LogStore) Peek(index uint64, log *raft.Log) error {
	err := l.read(index, log)
	if covered := &l.options.covered; index <= covered.Index && errors.As(err, new(*CorruptError)) {
		*log = raft.Log{Index: index, Term: covered.Term, Type: raft.LogNoop}
		return nil
	}
	if errors.Is(err, raft.ErrLogNotFound) {
		err = l.confirmMissing(index, log, err)
		if errors.Is(err, raft.ErrLogNotFound) {
			return err
		}
	}
	return l.noteReadError(err)
}

// confirmMissing is called when an entry was not found. It returns a *CorruptError if the log should contain the entry.
// A concurrent write can make an entry seem lost, so it repeats the read while holding the write lock.
func (l *LogStore) confirmMissing(index uint64, log *raft.Log, notFound error) error {
	if !l.shouldContain(index) {
		return notFound
	}
	l.writeLock.Lock()
	defer l.writeLock.Unlock()
	err := l.read(index, log)
	if errors.Is(err, raft.ErrLogNotFound) && l.shouldContain(index) {
		return &CorruptError{Index: index, Detail: "it is missing"}
	}
	return err
}

func (l *LogStore) shouldContain(index uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.tail.contains(index)
}

// StoreLog implements raft.LogStore.
func (l *LogStore) StoreLog(log *raft.Log) error { return l.StoreLogs([]*raft.Log{log}) }

// StoreLogs implements raft.LogStore. It returns nil once all logs are durable. While disk space is low, it refuses a
// batch that contains a command, before writing anything. It still accepts the entries that elections write, so that a
// leader can be elected and the nodes can renew their leases.
func (l *LogStore) StoreLogs(logs []*raft.Log) error {
	if len(logs) == 0 {
		return nil
	}
	sealed := checksumEntries(logs)
	return l.write("storing entries", func() error {
		if err := l.checkSpace(logs); err != nil {
			return err
		}
		begun := time.Now()
		if err := l.awaitSpace(func() error { return l.store.StoreLogs(sealed) }); err != nil {
			return err
		}
		if l.options.OnAppend != nil {
			l.options.OnAppend(time.Since(begun), len(logs))
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		for _, log := range logs {
			l.tail.noteStored(log.Index)
			l.lowestWritten = min(l.lowestWritten, log.Index)
		}
		l.truncated = false
		return nil
	})
}

// DeleteRange implements raft.LogStore. It deletes in chunks, so that appends can run in between. A prefix of the log
// is deleted from the front, and a suffix from the back. The remaining log therefore has no gap if the process dies
// midway.
func (l *LogStore) DeleteRange(from, to uint64) error {
	first, err := l.FirstIndex()
	if err != nil {
		return err
	}
	last, err := l.LastIndex()
	if err != nil {
		return err
	}
	// suffix reports whether the end of the log is being deleted. Deleting the whole log counts too, because the log
	// may hold only the entries after a snapshot.
	suffix := from >= first && to >= last
	from, to = max(from, first), min(to, last)
	for err == nil && from <= to && to != 0 {
		lo, hi := from, to
		if suffix {
			lo = max(from, to-min(to, deleteChunkSize-1))
			to = lo - 1
		} else {
			hi = min(to, from+deleteChunkSize-1)
			from = hi + 1
		}
		err = l.write("deleting entries", func() error { return l.deleteChunk(lo, hi, suffix) })
	}
	return err
}

func (l *LogStore) deleteChunk(from, to uint64, suffix bool) error {
	l.mu.Lock()
	l.tail.noteDeleted(from, to)
	l.truncated = l.truncated || suffix
	l.mu.Unlock()
	return l.awaitSpace(func() error { return l.store.DeleteRange(from, to) })
}

// Set implements raft.StableStore.
func (l *LogStore) Set(key, value []byte) error {
	return l.parkOnError(l.write("storing "+string(key), func() error {
		return l.awaitSpace(func() error { return l.store.Set(key, checksumValue(key, value)) })
	}))
}

// Get implements raft.StableStore. The error for a key that was never set reads "not found".
func (l *LogStore) Get(key []byte) (value []byte, err error) {
	err = l.withStore(func(s Store) (err error) {
		value, err = s.Get(key)
		return err
	})
	if errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return nil, err
	}
	if err == nil {
		value, err = verifyValue(key, value)
	}
	return value, l.noteReadError(err)
}

// SetUint64 implements raft.StableStore.
func (l *LogStore) SetUint64(key []byte, value uint64) error {
	return l.Set(key, binary.BigEndian.AppendUint64(nil, value))
}

// GetUint64 implements raft.StableStore.
func (l *LogStore) GetUint64(key []byte) (uint64, error) {
	value, err := l.Get(key)
	if err != nil {
		return 0, err
	}
	if len(value) != 8 {
		return 0, &CorruptError{Detail: "the stable value " + string(key) + " is not a number"}
	}
	return binary.BigEndian.Uint64(value), nil
}
