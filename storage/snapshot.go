package storage

import (
	"bufio"
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockstep-kms/lockstep/internal/platform"

	"github.com/hashicorp/raft"
)

// A snapshot is one file, snapshots/TERM-INDEX-MILLISECONDS.snap:
//
//	magic "lockstep snap 1\n" 16 | len(meta) 4 | meta, JSON | CRC-32C of all before 4 |
//	state | len(state) 8 | SHA-256 of all before 32
//
// Integers are big endian. Checksums cover the whole file, whereas raft.FileSnapshotStore covers only the state and not
// its metadata. The CRC lets List trust the metadata without reading the state. Open verifies the SHA-256 of the whole
// file before it returns the first byte. The state machine's own codec also verifies its sections and the state digest.
const (
	snapshotMagic      = "lockstep snap 1\n"
	snapshotsDir       = "snapshots"
	snapshotSuffix     = ".snap"
	maxSnapshotMeta    = 1 << 20
	snapshotFooterSize = 8 + sha256.Size
	spaceCheckInterval = 4 << 20 // bytes written between two checks of the free space
)

// SnapshotStore keeps Raft snapshots as files. It implements raft.SnapshotStore.
type SnapshotStore struct {
	dir       string
	retain    int
	logger    *slog.Logger
	lowWater  uint64
	freeSpace func(path string) (uint64, error)

	// verifiedID is the id of the snapshot that CheckStart has verified. Raft opens that snapshot at startup, and Open
	// then skips a second verification. The next Open clears the id.
	verifiedID atomic.Pointer[string]
	damaged    sync.Map // ids of snapshots found to be damaged, which List omits
}

// OpenSnapshots opens or creates the snapshot store in dir (Dir.RaftDir). The parameter retain says how many of the
// newest snapshots the store keeps. Files left by interrupted writes are removed.
func OpenSnapshots(dir string, retain int, logger *slog.Logger) (*SnapshotStore, error) {
	if retain < 1 {
		return nil, errors.New("at least one snapshot must be kept")
	}
	if logger == nil {
		logger = slog.New(slog.DiscardHandler)
	}
	s := &SnapshotStore{dir: filepath.Join(dir, snapshotsDir), retain: retain, logger: logger,
		lowWater: defaultLowWater, freeSpace: freeSpace}
	if err := makePrivate(s.dir); err != nil {
		return nil, err
	}
	left, err := filepath.Glob(filepath.Join(s.dir, "*.tmp"))
	if err != nil {
		return nil, err
	}
	for _, path := range left {
		if err := os.Remove(path); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// LeaveRoomFor reserves disk space for the log. The store then stops writing a snapshot before the free space falls
// below the log's LogOptions.LowWater. Call LeaveRoomFor before the store is used.
func (s *SnapshotStore) LeaveRoomFor(l *LogStore) {
	s.lowWater, s.freeSpace = l.options.LowWater, l.options.Free
}

// Create implements raft.SnapshotStore. The sink fails with ErrDiskLow instead of using disk space that the log needs.
func (s *SnapshotStore) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration,
	configurationIndex uint64, _ raft.Transport) (raft.SnapshotSink, error) {
	if version != 1 {
		return nil, fmt.Errorf("snapshot version %d is not supported", version)
	}
	meta := raft.SnapshotMeta{
		Version: version, Index: index, Term: term, Configuration: configuration, ConfigurationIndex: configurationIndex,
		ID: fmt.Sprintf("%d-%d-%d", term, index, time.Now().UnixMilli()),
	}
	head, err := encodeSnapshotHead(&meta)
	if err != nil {
		return nil, err
	}
	f, err := os.OpenFile(s.path(meta.ID)+".tmp", os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	sink := &snapshotSink{store: s, id: meta.ID, file: f, sum: sha256.New()}
	sink.out = bufio.NewWriterSize(io.MultiWriter(f, sink.sum), 64<<10)
	if _, err := sink.out.Write(head); err != nil {
		return nil, errors.Join(err, sink.Cancel())
	}
	return sink, nil
}

// List implements raft.SnapshotStore. It returns at most s.retain snapshots, newest first, and omits those that are
// known to be damaged. A damaged file is logged, and is kept until a later snapshot is written.
func (s *SnapshotStore) List() ([]*raft.SnapshotMeta, error) {
	metas, err := s.list()
	if err != nil {
		return nil, err
	}
	return metas[:min(len(metas), s.retain)], nil
}

func (s *SnapshotStore) list() ([]*raft.SnapshotMeta, error) {
	ids, err := snapshotIDs(s.dir)
	if err != nil {
		return nil, err
	}
	var metas []*raft.SnapshotMeta
	for _, id := range ids {
		if _, known := s.damaged.Load(id); known {
			continue
		}
		meta, f, err := s.open(id)
		if err != nil {
			s.noteUnusable(id, err)
			continue
		}
		f.Close()
		metas = append(metas, meta)
	}
	slices.SortFunc(metas, func(a, b *raft.SnapshotMeta) int {
		return cmp.Or(cmp.Compare(b.Term, a.Term), cmp.Compare(b.Index, a.Index), cmp.Compare(b.ID, a.ID))
	})
	return metas, nil
}

func (s *SnapshotStore) noteUnusable(id string, why error) {
	s.logger.Error("a snapshot cannot be used", "snapshot", id, "error", why)
	if errors.As(why, new(errDamagedSnapshot)) { // Other errors may be temporary.
		s.damaged.Store(id, true)
	}
}

// parseSnapshotID returns the term, index and time from a snapshot's name, so it works even if the content is damaged.
// It returns zeros for a malformed name.
func parseSnapshotID(id string) []uint64 {
	place := make([]uint64, 3)
	if _, err := fmt.Sscanf(id, "%d-%d-%d", &place[0], &place[1], &place[2]); err != nil {
		clear(place)
	}
	return place
}

func snapshotIDs(dir string) (ids []string, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, e := range entries {
		if id, ok := strings.CutSuffix(e.Name(), snapshotSuffix); ok {
			ids = append(ids, id)
		}
	}
	return ids, nil
}

// Open implements raft.SnapshotStore. It verifies the whole file before it returns a reader of the state.
func (s *SnapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, f, err := s.open(id)
	if err != nil {
		return nil, nil, err
	}
	state := io.LimitReader(f, meta.Size)
	if checked := s.verifiedID.Swap(nil); checked == nil || *checked != id {
		state, err = verifySnapshot(f, meta.Size)
	}
	if err != nil {
		s.noteUnusable(id, err)
		f.Close()
		return nil, nil, fmt.Errorf("snapshot %s: %w", id, err)
	}
	return meta, struct {
		io.Reader
		io.Closer
	}{bufio.NewReaderSize(state, 64<<10), f}, nil
}

// open opens a snapshot file and verifies its metadata.
func (s *SnapshotStore) open(id string) (*raft.SnapshotMeta, *os.File, error) {
	if id != filepath.Base(id) {
		return nil, nil, fmt.Errorf("snapshot %q: %w", id, fs.ErrNotExist)
	}
	f, err := os.Open(s.path(id))
	if err != nil {
		return nil, nil, err
	}
	var meta *raft.SnapshotMeta
	info, err := f.Stat()
	if err == nil {
		meta, err = readSnapshotHead(f, info.Size())
	}
	if err == nil && meta.ID != id {
		err = errDamagedSnapshot("its name does not match its metadata")
	}
	if err != nil {
		f.Close()
		return nil, nil, fmt.Errorf("snapshot %s: %w", id, err)
	}
	return meta, f, nil
}

// Peek calls visit with the unverified state of each snapshot file. A file that cannot be opened is an error, because
// its contents are unknown.
func (s *SnapshotStore) Peek(visit func(state io.Reader) error) error {
	ids, err := snapshotIDs(s.dir)
	if err != nil {
		return err
	}
	for _, id := range ids {
		meta, f, err := s.open(id)
		if errors.Is(err, fs.ErrNotExist) { // The file was removed after a newer snapshot was written.
			continue
		}
		if err != nil {
			return err
		}
		err = visit(io.LimitReader(f, meta.Size))
		f.Close()
		if err != nil {
			return fmt.Errorf("snapshot %s: %w", id, err)
		}
	}
	return nil
}

// OldestIndex returns the lowest log index among the snapshot files, damaged ones included, or 0 if there is none.
func (s *SnapshotStore) OldestIndex() (oldest uint64, err error) {
	ids, err := snapshotIDs(s.dir)
	for _, id := range ids {
		if index := parseSnapshotID(id)[1]; index > 0 && (oldest == 0 || index < oldest) {
			oldest = index
		}
	}
	return oldest, err
}

func (s *SnapshotStore) path(id string) string { return filepath.Join(s.dir, id+snapshotSuffix) }

// reap keeps the newest snapshots, up to s.retain, and removes the rest. It also removes the damaged snapshots that the
// newly written snapshot supersedes.
func (s *SnapshotStore) reap(written string) error {
	metas, err := s.list()
	if err != nil {
		return err
	}
	for _, meta := range metas[min(len(metas), s.retain):] {
		if err := os.Remove(s.path(meta.ID)); err != nil {
			return err
		}
	}
	for id := range s.damaged.Range {
		if index := parseSnapshotID(id.(string))[1]; index > 0 && index <= parseSnapshotID(written)[1] &&
			id != written {
			s.damaged.Delete(id)
			err = errors.Join(err, os.Remove(s.path(id.(string))))
		}
	}
	return err
}

// snapshotSink writes one snapshot. It is used by one goroutine.
type snapshotSink struct {
	store           *SnapshotStore
	id              string
	file            *os.File
	sum             hash.Hash
	out             *bufio.Writer // writes to file and sum
	size            uint64        // bytes of state written
	sizeAtLastCheck uint64        // value of size at the last check of the free space
	closed          bool
}

// ID implements raft.SnapshotSink.
func (k *snapshotSink) ID() string { return k.id }

// Write implements io.Writer.
func (k *snapshotSink) Write(b []byte) (int, error) {
	if k.sizeAtLastCheck == 0 || k.size-k.sizeAtLastCheck >= spaceCheckInterval {
		free, err := k.store.freeSpace(k.file.Name())
		if err == nil && free < k.store.lowWater+spaceCheckInterval {
			return 0, fmt.Errorf("%w for a snapshot: only %d bytes are free", ErrDiskLow, free)
		}
		k.sizeAtLastCheck = max(k.size, 1)
	}
	n, err := k.out.Write(b)
	k.size += uint64(n)
	return n, err
}

// Close makes the snapshot durable and visible. If that fails, it removes the partial file.
func (k *snapshotSink) Close() error {
	if k.closed {
		return nil
	}
	if err := k.finish(); err != nil {
		return errors.Join(fmt.Errorf("snapshot %s: %w", k.id, err), k.Cancel())
	}
	k.closed = true
	if err := k.store.reap(k.id); err != nil {
		k.store.logger.Warn("an old snapshot cannot be removed", "error", err)
	}
	return nil
}

func (k *snapshotSink) finish() error {
	if err := binary.Write(k.out, binary.BigEndian, k.size); err != nil {
		return err
	}
	if err := k.out.Flush(); err != nil {
		return err
	}
	if _, err := k.file.Write(k.sum.Sum(nil)); err != nil {
		return err
	}
	if err := platform.Sync(k.file); err != nil {
		return err
	}
	if err := os.Rename(k.file.Name(), k.store.path(k.id)); err != nil {
		return err
	}
	return errors.Join(platform.SyncDir(k.store.dir), k.file.Close())
}

// Cancel discards the snapshot and removes its file.
func (k *snapshotSink) Cancel() error {
	if k.closed {
		return nil
	}
	k.closed = true
	k.file.Close()
	if err := os.Remove(k.file.Name()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

type errDamagedSnapshot string

// Error implements error.
func (e errDamagedSnapshot) Error() string { return "the file is damaged: " + string(e) }

func encodeSnapshotHead(meta *raft.SnapshotMeta) ([]byte, error) {
	body, err := json.Marshal(meta)
	if err != nil {
		return nil, err
	}
	if len(body) > maxSnapshotMeta {
		return nil, errors.New("snapshot metadata is too large")
	}
	head := binary.BigEndian.AppendUint32([]byte(snapshotMagic), uint32(len(body)))
	head = append(head, body...)
	return binary.BigEndian.AppendUint32(head, crc32.Checksum(head, castagnoli)), nil
}

// readSnapshotHead reads and verifies the header of a snapshot file of fileSize bytes. It sets the size of the state in
// the returned metadata.
func readSnapshotHead(r io.Reader, fileSize int64) (*raft.SnapshotMeta, error) {
	start := make([]byte, len(snapshotMagic)+4)
	if _, err := io.ReadFull(r, start); err != nil || string(start[:len(snapshotMagic)]) != snapshotMagic {
		return nil, errDamagedSnapshot("its beginning")
	}
	n := binary.BigEndian.Uint32(start[len(snapshotMagic):])
	if n > maxSnapshotMeta {
		return nil, errDamagedSnapshot("its metadata")
	}
	body := make([]byte, n+4)
	if _, err := io.ReadFull(r, body); err != nil {
		return nil, errDamagedSnapshot("its metadata")
	}
	sum := crc32.Update(crc32.Checksum(start, castagnoli), castagnoli, body[:n])
	if sum != binary.BigEndian.Uint32(body[n:]) {
		return nil, errDamagedSnapshot("its metadata")
	}
	meta := new(raft.SnapshotMeta)
	if err := json.Unmarshal(body[:n], meta); err != nil || meta.Version != 1 {
		return nil, errDamagedSnapshot("its metadata")
	}
	if meta.Size = fileSize - int64(len(start)+len(body)+snapshotFooterSize); meta.Size < 0 {
		return nil, errDamagedSnapshot("it is truncated")
	}
	return meta, nil
}

// verifySnapshot verifies the SHA-256 of the whole file, whose state has stateSize bytes, and returns a reader of the
// state.
func verifySnapshot(r io.ReaderAt, stateSize int64) (io.Reader, error) {
	const fixed = int64(len(snapshotMagic) + 4)
	var n [4]byte
	if _, err := r.ReadAt(n[:], fixed-4); err != nil {
		return nil, err
	}
	start := fixed + int64(binary.BigEndian.Uint32(n[:])) + 4
	sum := sha256.New()
	if _, err := io.Copy(sum, io.NewSectionReader(r, 0, start+stateSize+8)); err != nil {
		return nil, err
	}
	footer := make([]byte, snapshotFooterSize)
	if _, err := r.ReadAt(footer, start+stateSize); err != nil && err != io.EOF {
		return nil, err
	}
	if binary.BigEndian.Uint64(footer) != uint64(stateSize) || !bytes.Equal(footer[8:], sum.Sum(nil)) {
		return nil, errDamagedSnapshot("its SHA-256 does not match")
	}
	return io.NewSectionReader(r, start, stateSize), nil
}
