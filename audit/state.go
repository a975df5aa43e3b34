package audit

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockstep-kms/lockstep/audit/chain"
	"github.com/lockstep-kms/lockstep/internal/platform"
)

// The state file has this format, with big-endian numbers. Anything after the checksum is ignored.
//
//	"LSA1" | node 8 | seq 8 | hash 32 | clean 1 | count 2 | boot 8 | began 8 | count * sink | CRC-32 4
//	sink:    name 8 | accepted seq 8 | accepted hash 32 | confirmed seq 8
//
// It is overwritten in place, which needs no free space. Up to seven sinks fit into one disk sector.
const (
	stateMagic     = "LSA1"
	stateHeaderLen = 71
	stateSinkLen   = 56
	maxStateLen    = 1 << 20
)

var (
	errStateDamaged = errors.New("the file is damaged")
	errStateHung    = errors.New("the disk of the data directory does not respond")
)

// nameID stands for a name in the state file, because the data directory must not reveal paths or addresses.
type nameID [8]byte

func idOf(name string) nameID {
	sum := sha256.Sum256([]byte(name))
	return nameID(sum[:])
}

// state is what a Log remembers across restarts.
type state struct {
	node  nameID
	end   Found  // the last record that was offered to any sink
	boot  nameID // the kernel whose page cache held the run's records; zero if each write was synced
	began int64  // when the chain began, in Unix ms; 0 if it is older than the state file
	sinks []sinkState
}

// sinkState is the progress of one sink. It has missed the records after accepted.
type sinkState struct {
	name      nameID
	accepted  chainPos
	confirmed uint64 // records up to here can no longer be lost in a page cache or socket buffer
}

// sink returns the state of the named sink, which is empty for a new sink.
func (s *state) sink(name string) sinkState {
	id := idOf(name)
	if i := slices.IndexFunc(s.sinks, func(k sinkState) bool { return k.name == id }); i >= 0 {
		return s.sinks[i]
	}
	return sinkState{name: id}
}

func (s *state) encode(buf []byte) []byte {
	b := append(append(buf[:0], stateMagic...), s.node[:]...)
	b = append(binary.BigEndian.AppendUint64(b, s.end.Seq), s.end.Hash[:]...)
	clean := byte(0)
	if s.end.Clean {
		clean = 1
	}
	b = binary.BigEndian.AppendUint16(append(b, clean), uint16(len(s.sinks)))
	b = binary.BigEndian.AppendUint64(append(b, s.boot[:]...), uint64(s.began))
	for _, k := range s.sinks {
		b = binary.BigEndian.AppendUint64(append(b, k.name[:]...), k.accepted.seq)
		b = binary.BigEndian.AppendUint64(append(b, k.accepted.hash[:]...), k.confirmed)
	}
	return binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b))
}

func decodeState(b []byte) (state, error) {
	if len(b) < stateHeaderLen {
		return state{}, errStateDamaged
	}
	number := binary.BigEndian.Uint64
	s := state{node: nameID(b[4:]), end: Found{Seq: number(b[12:]), Hash: chain.Hash(b[20:]), Clean: b[52] == 1}}
	s.boot, s.began = nameID(b[55:]), int64(number(b[63:]))
	size := stateHeaderLen + stateSinkLen*int(binary.BigEndian.Uint16(b[53:]))
	if len(b) < size || s.end.Seq >= 1<<62 {
		return state{}, errStateDamaged
	}
	for entry := range slices.Chunk(b[stateHeaderLen:size], stateSinkLen) {
		k := sinkState{nameID(entry), chainPos{number(entry[8:]), chain.Hash(entry[16:])}, number(entry[48:])}
		if k.confirmed > k.accepted.seq || k.accepted.seq > s.end.Seq {
			return state{}, errStateDamaged
		}
		s.sinks = append(s.sinks, k)
	}
	if !bytes.HasPrefix(b, s.encode(nil)) { // This checks the magic and the checksum.
		return state{}, errStateDamaged
	}
	return s, nil
}

func readState(path string) (state, error) {
	f, err := os.Open(path)
	if err != nil {
		return state{}, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxStateLen))
	if err != nil || len(b) == 0 { // The file stays empty if it was created on a full disk.
		return state{}, err
	}
	return decodeState(b)
}

// stateFile keeps a state on disk. A failure refuses no record: a stale state only makes the next start's notices less
// exact. With an empty path, it does nothing.
type stateFile struct {
	path     string
	bootID   string
	logger   *slog.Logger
	previous state // immutable: what the previous run left; zero if that is unknown
	err      atomic.Pointer[error]
	began    atomic.Int64  // current.began, for callers that must not wait for a write
	synced   atomic.Bool   // the file and its name have been synced in this run
	patience time.Duration // immutable: how long a sink waits for the file
	overdue  atomic.Int32  // operations that have exceeded patience and still run

	mu      sync.Mutex // not held during a sync
	current state      // guarded by mu; its sinks are in the order of Options.Sinks
	out     *os.File   // guarded by mu; nil until the file could be opened
	buf     []byte     // guarded by mu
	closed  bool       // guarded by mu
}

func openState(o Options) *stateFile {
	f := &stateFile{path: o.StateFile, logger: o.Logger, patience: o.Timeout / 4,
		bootID: cmp.Or(o.BootID, platform.BootID())}
	if f.path == "" {
		return f
	}
	previous, err := readState(f.path)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		f.logger.Error("the audit state cannot be read; the log continues from the audit files",
			"file", f.path, "error", err)
	}
	if previous.node == idOf(o.Node) {
		f.previous = previous
	}
	f.current = state{node: idOf(o.Node), end: f.previous.end}
	f.began.Store(f.previous.began)
	if own, ok := o.Sinks[0].(*FileSink); !ok || !own.syncsEachWrite() {
		f.current.boot = idOf(f.bootID)
	}
	for _, s := range o.Sinks {
		f.current.sinks = append(f.current.sinks, f.previous.sink(s.Name()))
	}
	f.report(f.write()) // Allocate the file before records can fill the disk.
	return f
}

// cacheWasLost reports whether the previous run left records to the page cache of a kernel that has since stopped.
func (f *stateFile) cacheWasLost() bool {
	return f.previous.boot != nameID{} && (f.bootID == "" || f.previous.boot != idOf(f.bootID))
}

// advance saves the end of the chain and the progress of sink i. It moves no value backwards.
func (f *stateFile) advance(end Found, i int, accepted chainPos, confirmed uint64) {
	f.unlessHung(func() { f.save(end, i, accepted, confirmed) })
}

// rewind saves that file i has lost its unconfirmed records after pos. It must precede the notice of that gap: if the
// write is torn, the next start repeats the notice from the saved position.
func (f *stateFile) rewind(end Found, i int, pos chainPos) {
	f.unlessHung(func() {
		f.mu.Lock()
		k := &f.current.sinks[i]
		lost := !f.closed && k.confirmed <= pos.seq && pos.seq < k.accepted.seq
		if lost {
			k.accepted = pos
			f.report(f.write())
		}
		f.mu.Unlock()
		if lost {
			f.save(end, i, pos, 0) // This sync may be the only one for the run's first batch.
			f.syncFile()
		}
	})
}

// unlessHung runs an operation on the file, but does not let a hung data disk block the sinks. Unlike a
// hung.Guard, it never tries again beside a stuck operation: that one would later overwrite the newer state.
func (f *stateFile) unlessHung(operation func()) {
	if f.path == "" || f.overdue.Load() > 0 {
		return
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		operation()
	}()
	select {
	case <-done:
	case <-time.After(f.patience):
		f.overdue.Add(1)
		f.report(errStateHung)
		go func() {
			<-done
			f.overdue.Add(-1)
		}()
	}
}

func (f *stateFile) save(end Found, i int, accepted chainPos, confirmed uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	k := &f.current.sinks[i]
	if f.closed || end.Seq <= f.current.end.Seq && accepted.seq <= k.accepted.seq && confirmed <= k.confirmed {
		return
	}
	if end.Seq > f.current.end.Seq {
		f.current.end = end
	}
	if accepted.seq > k.accepted.seq {
		k.accepted = accepted
	}
	k.confirmed = max(k.confirmed, confirmed)
	f.report(f.write())
}

// confirm saves that sink i can no longer lose the records up to pos.
func (f *stateFile) confirm(i int, pos chainPos) {
	f.advance(Found{Seq: pos.seq, Hash: pos.hash}, i, pos, pos.seq)
}

func (f *stateFile) write() (err error) {
	if f.out == nil {
		if f.out, err = os.OpenFile(f.path, os.O_RDWR|os.O_CREATE, 0o600); err != nil {
			return err
		}
	}
	f.current.began = f.began.Load()
	f.buf = f.current.encode(f.buf)
	_, err = f.out.WriteAt(f.buf, 0)
	return err
}

func (f *stateFile) sync() { f.unlessHung(f.syncFile) }

func (f *stateFile) syncFile() {
	f.mu.Lock()
	out := f.out
	f.mu.Unlock()
	if out == nil {
		return
	}
	err := platform.Sync(out)
	if err == nil && !f.synced.Load() {
		err = platform.SyncDir(filepath.Dir(f.path))
	}
	f.synced.Store(true) // Even after a failure, or else every batch would try again.
	if err != nil {
		f.report(err)
	}
}

func (f *stateFile) report(err error) {
	if err == nil {
		f.err.Store(nil)
	} else if failure := err; f.err.Swap(&failure) == nil {
		f.logger.Error("the audit state cannot be saved", "error", err)
	}
}

func (f *stateFile) close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.closed = true
	if f.out != nil {
		f.out.Close()
		f.out = nil
	}
}
