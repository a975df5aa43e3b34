package storage

import (
	"bytes"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/lockstep-kms/lockstep/internal/platform"
)

// The package documentation lists the files of a data directory.
const (
	lockFile = "lock"
	nodeFile = "node.json"
	raftDir  = "raft"

	maxNodeFileSize = 4 << 10 // bytes
)

// ErrLocked is wrapped by Open when another process holds the data directory.
var ErrLocked = errors.New("the data directory is in use")

// nodeIdentity is the content of node.json. The file is always replaced as a whole, atomically and durably.
type nodeIdentity struct {
	Format    int    `json:"format"`               // always 1
	NodeID    string `json:"node_id"`              // 32 random hex digits, generated once
	ClusterID string `json:"cluster_id,omitempty"` // hex, once known
}

// Dir is an open, locked data directory. It is safe for concurrent use.
type Dir struct {
	path string   // immutable after Open
	lock *dirLock // immutable after Open

	mu     sync.Mutex
	node   nodeIdentity // guarded by mu
	epochs epochs       // guarded by mu

	operatorSeal       atomic.Pointer[OperatorSeal] // what operators have sealed; the content of held.json
	operatorSealFileMu sync.Mutex                   // locked while held.json is written
	operatorSealRetry  atomic.Bool                  // another attempt to write held.json is scheduled
	closed             atomic.Bool
}

// Open opens the data directory dir and locks it against other processes. It creates a missing directory with mode
// 0700, and removes group and other permissions from an existing directory. A new directory gets a random node ID,
// which never changes. A node that starts again with an empty directory therefore has a new ID.
func Open(dir string) (*Dir, error) {
	path, err := filepath.Abs(dir)
	if err != nil {
		return nil, fmt.Errorf("data directory %s: %w", dir, err)
	}
	if err := makePrivate(path); err != nil {
		return nil, err
	}
	lock, err := lockDir(path, os.O_RDWR|os.O_CREATE)
	if err != nil {
		return nil, err
	}
	if err := finishSetAside(path); err != nil {
		lock.Close()
		return nil, err
	}
	d := &Dir{path: path, lock: lock}
	hold := loadOperatorSeal(path)
	d.operatorSeal.Store(&hold)
	if d.node, err = loadNode(path); errors.Is(err, fs.ErrNotExist) {
		err = d.createNode()
	}
	if err == nil {
		d.epochs, err = loadEpochs(path, d.node)
	}
	if err == nil {
		err = makePrivate(d.RaftDir())
	}
	if err != nil {
		lock.Close()
		return nil, err
	}
	return d, nil
}

// Path returns the absolute path of the directory.
func (d *Dir) Path() string { return d.path }

// RaftDir returns the directory for OpenLog and OpenSnapshots.
func (d *Dir) RaftDir() string { return filepath.Join(d.path, raftDir) }

// NodeID returns the random ID that was generated when the directory was created, as 32 hex digits.
func (d *Dir) NodeID() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.node.NodeID
}

// ClusterID returns the cluster id in lower-case hex, or "" before SetClusterID.
func (d *Dir) ClusterID() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.node.ClusterID
}

// SetClusterID durably binds the directory to the cluster with the given ID, which is at most 64 hex digits. Setting
// the same ID again has no effect, and a different ID is rejected.
func (d *Dir) SetClusterID(id string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if id == "" || !validHex(id) {
		return fmt.Errorf("cluster ID %q is not hex", id)
	}
	switch d.node.ClusterID {
	case id:
		return nil
	case "":
		next := d.node
		next.ClusterID = id
		if err := saveFile(filepath.Join(d.path, nodeFile), next); err != nil {
			return err
		}
		d.node = next
		return d.saveEpochs(d.epochs)
	default:
		return fmt.Errorf("data directory %s belongs to cluster %s, not %s", d.path, d.node.ClusterID, id)
	}
}

// Close releases the lock. The stores in the directory must be closed first.
func (d *Dir) Close() error {
	d.closed.Store(true)
	return d.lock.Close()
}

// createNode generates the identity of a new directory. It rejects a directory that has Raft state but has lost its
// identity. A new identity would attribute the old log and votes to a node that never made them.
func (d *Dir) createNode() error {
	_, noLog := os.Stat(d.RaftDir())
	if _, noEpoch := os.Stat(filepath.Join(d.path, epochFile)); noLog == nil || noEpoch == nil {
		return fmt.Errorf("data directory %s holds Raft state but no %s: restore that file, or move the directory "+
			"away and keep it, so that the node joins as a new member", d.path, nodeFile)
	}
	var id [16]byte
	rand.Read(id[:])
	n := nodeIdentity{Format: 1, NodeID: hex.EncodeToString(id[:])}
	if err := saveFile(filepath.Join(d.path, nodeFile), n); err != nil {
		return err
	}
	d.node = n
	return nil
}

// makePrivate durably creates a directory with mode 0700. If the directory exists, makePrivate removes its group and
// other permissions.
func makePrivate(path string) error {
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) || err == nil && info.IsDir() {
		err = platform.MakeDirs(path)
	}
	switch {
	case err != nil:
		return fmt.Errorf("data directory: %w", err)
	case info == nil: // The directory was just created.
		return nil
	case !info.IsDir():
		return fmt.Errorf("data directory %s is not a directory", path)
	case !platform.PrivateModes || info.Mode().Perm()&0o077 == 0:
		return nil
	}
	if err := os.Chmod(path, 0o700); err != nil {
		return fmt.Errorf("data directory %s is accessible to other users and its mode cannot be changed to 0700 "+
			"(specify a subdirectory, which will be created): %w", path, err)
	}
	return nil
}

// dirLock is the lock on a data directory.
type dirLock struct{ *os.File }

// Close unlocks explicitly. A child process that is being started holds a copy of every descriptor until it calls exec,
// and would keep the lock until then.
func (l *dirLock) Close() error {
	unlocked := platform.UnlockFile(l.File)
	return errors.Join(unlocked, l.File.Close())
}

// lockDir locks the data directory at path without waiting. The flag is passed to os.OpenFile.
func lockDir(path string, flag int) (*dirLock, error) {
	f, err := os.OpenFile(filepath.Join(path, lockFile), flag, 0o600)
	if err != nil {
		return nil, fmt.Errorf("data directory lock: %w", err)
	}
	if err := platform.LockFile(f); err != nil {
		defer f.Close()
		if !errors.Is(err, platform.ErrHeld) {
			return nil, fmt.Errorf("data directory lock %s: %w", f.Name(), err)
		}
		var holder [64]byte
		n, _ := io.ReadFull(f, holder[:])
		return nil, fmt.Errorf("%w: %s is held by %s", ErrLocked, path, strings.TrimSpace(string(holder[:n])))
	}
	if flag&os.O_RDWR != 0 {
		text := fmt.Appendf(nil, "process %d\n", os.Getpid())
		if err := errors.Join(f.Truncate(0), writeAt(f, text)); err != nil {
			f.Close()
			return nil, fmt.Errorf("data directory lock: %w", err)
		}
	}
	return &dirLock{f}, nil
}

func writeAt(f *os.File, b []byte) error {
	_, err := f.WriteAt(b, 0)
	return err
}

func loadNode(dir string) (nodeIdentity, error) {
	path := filepath.Join(dir, nodeFile)
	b, err := readSmall(path)
	if err != nil {
		return nodeIdentity{}, err
	}
	n, err := parseNode(b)
	if err != nil {
		return nodeIdentity{}, damagedFile(path, err)
	}
	return n, nil
}

// readSmall reads a file that should be at most maxNodeFileSize bytes long. It stops one byte past that limit.
func readSmall(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, maxNodeFileSize+1))
}

func parseNode(b []byte) (nodeIdentity, error) {
	var n nodeIdentity
	dec := json.NewDecoder(bytes.NewReader(b))
	dec.DisallowUnknownFields()
	if len(b) > maxNodeFileSize {
		return nodeIdentity{}, errors.New("too large")
	}
	if err := dec.Decode(&n); err != nil {
		return nodeIdentity{}, err
	}
	if _, err := dec.Token(); err != io.EOF {
		return nodeIdentity{}, errors.New("trailing data")
	}
	if n.Format != 1 {
		return nodeIdentity{}, fmt.Errorf("format %d is not known", n.Format)
	}
	if len(n.NodeID) != 32 || !validHex(n.NodeID) || !validHex(n.ClusterID) {
		return nodeIdentity{}, errors.New("the node ID or cluster ID is damaged")
	}
	return n, nil
}

func validHex(s string) bool {
	_, err := hex.DecodeString(s)
	return err == nil && len(s) <= 64 && s == strings.ToLower(s)
}

// saveFile atomically replaces a file with the JSON encoding of v. After a crash, the file has either its complete old
// content or its complete new content.
func saveFile(path string, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	if err := platform.ReplaceFile(path, append(b, '\n')); err != nil {
		return fmt.Errorf("cannot write %s: %w", path, err)
	}
	return nil
}
