package storage

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/lockstep-kms/lockstep/internal/platform"
)

// A node can set its identity and its log aside, and start as a new node. They move into a subdirectory, which is a
// whole data directory: it can be checked, merged and recovered like any other. The move takes several renames, so the
// node first writes asideOrderFile. Open finishes the move before it reads anything, and last renames that file to the
// subdirectory's asideFile.
const (
	asidePrefix    = "left-behind-"
	asideFile      = "left-behind.json"
	asideOrderFile = "set-aside.json"
	removingDir    = "left-behind-removed"
)

// Aside describes a state that was set aside.
type Aside struct {
	NodeID string          `json:"node_id"`
	Note   json.RawMessage `json:"note"` // what the caller of SetAside wanted to keep with it
	Path   string          `json:"-"`
}

// AsideID returns the node id in the name of a directory that was set aside. ok is false for any other name.
func AsideID(name string) (id string, ok bool) {
	id, ok = strings.CutPrefix(name, asidePrefix)
	return id, ok && len(id) == 32 && validHex(id)
}

// AsidePath returns where the state of the node with the given id is once it has been set aside.
func (d *Dir) AsidePath(id string) string { return filepath.Join(d.path, asidePrefix+id) }

// SetAside durably decides that the next Open sets the present state aside. The note must be JSON of at most 2 KiB.
func (d *Dir) SetAside(note []byte) error {
	if len(note) > maxNodeFileSize/2 {
		return errors.New("the metadata for the node's saved data is too long")
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	to := d.AsidePath(d.node.NodeID)
	if _, err := os.Stat(to); err == nil { // The node was recovered from a copy of it.
		return fmt.Errorf("%s already exists: move it out of the data directory, and keep it", to)
	}
	return saveFile(filepath.Join(d.path, asideOrderFile), Aside{NodeID: d.node.NodeID, Note: note})
}

func loadAside(dir, file string) (Aside, error) {
	path := filepath.Join(dir, file)
	b, err := readSmall(path)
	if err != nil {
		return Aside{}, err
	}
	a := Aside{Path: dir}
	if err := json.Unmarshal(b, &a); err != nil {
		return Aside{}, fmt.Errorf("%s is damaged: %w", path, err)
	}
	if _, ok := AsideID(asidePrefix + a.NodeID); !ok {
		return Aside{}, fmt.Errorf("%s is damaged: it has no node ID", path)
	}
	return a, nil
}

// finishSetAside carries out a decision of SetAside, or the rest of it after a crash.
func finishSetAside(dir string) error {
	if err := os.RemoveAll(filepath.Join(dir, removingDir)); err != nil {
		return err
	}
	a, err := loadAside(dir, asideOrderFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	to := filepath.Join(dir, asidePrefix+a.NodeID)
	if err := makePrivate(to); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(to, lockFile), nil, 0o600); err != nil { // Fsck creates none.
		return err
	}
	for _, name := range [][2]string{
		{raftDir, raftDir}, {epochFile, epochFile}, {nodeFile, nodeFile}, {asideOrderFile, asideFile},
	} {
		err := os.Rename(filepath.Join(dir, name[0]), filepath.Join(to, name[1]))
		if err == nil || errors.Is(err, fs.ErrNotExist) {
			err = errors.Join(platform.SyncDir(to), platform.SyncDir(dir))
		}
		if err != nil {
			return fmt.Errorf("setting the state in %s aside: %w", dir, err)
		}
	}
	return nil
}

// Asides lists the states that were set aside. Beside an error it returns those that it could read.
func (d *Dir) Asides() (all []Aside, err error) {
	entries, err := os.ReadDir(d.path)
	for _, entry := range entries {
		if _, ok := AsideID(entry.Name()); !ok {
			continue
		}
		a, failed := loadAside(filepath.Join(d.path, entry.Name()), asideFile)
		if err = errors.Join(err, failed); failed == nil {
			all = append(all, a)
		}
	}
	return all, err
}

// RemoveAside removes a state that was set aside. It renames the directory first, so that a crash leaves nothing that
// looks like a whole state. Open removes such a rest.
func (d *Dir) RemoveAside(a Aside) error {
	rest := filepath.Join(d.path, removingDir)
	if err := os.RemoveAll(rest); err != nil {
		return err
	}
	if err := os.Rename(a.Path, rest); err != nil {
		return err
	}
	if err := platform.SyncDir(d.path); err != nil {
		return err
	}
	return os.RemoveAll(rest)
}
