package storage

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path/filepath"
)

const epochFile = "epoch.json"

// epochs is the content of epoch.json. It is a file of its own since release 1 refuses a node.json with more in it.
type epochs struct {
	Began  uint64 `json:"began"`            // the epoch in which the log in this directory began; 0: not known
	Newest uint64 `json:"newest,omitempty"` // the latest that was heard of, when that is a later one

	Recovered bool `json:"recovered,omitempty"` // a person has begun the epoch here, and the node has not started in it yet

	// One wrong bit in an epoch would leave all other nodes behind. node.json can have no checksum, so this file vouches for it.
	NodeID    string `json:"node_id,omitempty"`
	ClusterID string `json:"cluster_id,omitempty"`
	Sum       uint32 `json:"sum,omitempty"` // CRC-32C of the other values
}

func (e epochs) sum() uint32 {
	return crc32.Checksum(fmt.Appendln(nil, e.Began, e.Newest, e.Recovered, e.NodeID, e.ClusterID), castagnoli)
}

// Epochs returns the epoch in which the log in this directory began, 0 while that is not known, and the latest that SetEpochs was told of.
func (d *Dir) Epochs() (began, newest uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.epochs.Began, max(d.epochs.Began, d.epochs.Newest)
}

// SetEpochs notes durably in which epoch the log in this directory began, and an epoch that was heard of. Neither goes back.
func (d *Dir) SetEpochs(began, heard uint64) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.saveEpochs(epochs{Began: max(began, d.epochs.Began), Newest: max(heard, d.epochs.Newest), Recovered: d.epochs.Recovered})
}

// Recovered reports whether SetRecovered was told so.
func (d *Dir) Recovered() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.epochs.Recovered
}

// SetRecovered notes durably whether the epoch in which the log began is still to be started by this node: a person has made the directory a
// cluster of its own.
func (d *Dir) SetRecovered(open bool) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	next := d.epochs
	next.Recovered = open
	return d.saveEpochs(next)
}

// saveEpochs replaces epoch.json. d.mu is held.
func (d *Dir) saveEpochs(next epochs) error {
	if next.Newest <= next.Began {
		next.Newest = 0
	}
	next.NodeID, next.ClusterID = d.node.NodeID, d.node.ClusterID
	if next.Sum = next.sum(); next == d.epochs {
		return nil
	}
	if err := saveFile(filepath.Join(d.path, epochFile), next); err != nil {
		return err
	}
	d.epochs = next
	return nil
}

// loadEpochs reads epoch.json and holds the identity against it. A directory that has none is of release 1, or was never a member.
func loadEpochs(dir string, n node) (epochs, error) {
	path := filepath.Join(dir, epochFile)
	b, err := readSmall(path)
	if errors.Is(err, fs.ErrNotExist) {
		return epochs{}, nil
	}
	if err != nil {
		return epochs{}, err
	}
	var e epochs
	switch err := json.Unmarshal(b, &e); {
	case err != nil:
		return epochs{}, damagedFile(path, err)
	case e.Sum != 0 && e.Sum != e.sum():
		return epochs{}, damagedFile(path, errors.New("its checksum does not fit"))
	case e.NodeID != "" && e.NodeID != n.NodeID, e.ClusterID != "" && e.ClusterID != n.ClusterID:
		return epochs{}, damagedFile(filepath.Join(dir, nodeFile), errors.New("its ids are not those in "+epochFile))
	}
	return e, nil
}

func damagedFile(path string, err error) error {
	return fmt.Errorf("%s is damaged: %w; restore that file, or move the directory away and keep it, then the node joins as new", path, err)
}
