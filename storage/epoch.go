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

// epochs is the content of epoch.json. An epoch numbers one history of the cluster, and a restore or a recovery begins
// a new epoch. The values are not in node.json, because release 1 rejects unknown fields there.
type epochs struct {
	Began  uint64 `json:"began"`            // the epoch in which this directory's log began; 0 if unknown
	Newest uint64 `json:"newest,omitempty"` // the latest epoch heard of, if it is later than Began

	// Recovered is set when an operator recovers this directory, and cleared when the node starts in the new epoch.
	Recovered bool `json:"recovered,omitempty"`

	Pledged pledges `json:"pledged,omitzero"` // written only from level 3

	// NodeID and ClusterID repeat the IDs in node.json. That file has no checksum, and the copies reveal damage to it.
	// The epochs need the checksum too: one flipped bit could make all other nodes look outdated.
	NodeID    string `json:"node_id,omitempty"`
	ClusterID string `json:"cluster_id,omitempty"`
	Sum       uint32 `json:"sum,omitempty"` // CRC-32C of the other values
}

func (e epochs) sum() uint32 {
	values := fmt.Appendln(nil, e.Began, e.Newest, e.Recovered, e.NodeID, e.ClusterID)
	if e.Pledged != (pledges{}) {
		values = fmt.Appendln(values, e.Pledged)
	}
	return crc32.Checksum(values, castagnoli)
}

// Epochs returns the epoch in which this directory's log began (0 if unknown). It also returns the latest epoch that
// was passed to SetEpochs.
func (d *Dir) Epochs() (began, newest uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.epochs.Began, max(d.epochs.Began, d.epochs.Newest)
}

// SetEpochs durably records the epoch in which this directory's log began and an epoch that the node has heard of.
// Neither value ever decreases.
func (d *Dir) SetEpochs(began, heard uint64) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	next := d.epochs
	if next.Began != 0 && began > next.Began {
		next.Pledged = pledges{} // They were given for another history.
	}
	next.Began, next.Newest = max(began, next.Began), max(heard, next.Newest)
	return d.saveEpochs(next)
}

// Recovered returns the value last passed to SetRecovered.
func (d *Dir) Recovered() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.epochs.Recovered
}

// SetRecovered durably sets or clears the recovered flag. The flag means that an operator has made this directory the
// only member of a new cluster history (epoch), and that the node has not yet started in that epoch.
func (d *Dir) SetRecovered(recovered bool) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	next := d.epochs
	next.Recovered = recovered
	return d.saveEpochs(next)
}

// saveEpochs replaces epoch.json. The caller must hold d.mu.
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

// loadEpochs reads epoch.json and checks its IDs against the node's identity. The file is missing if the directory is
// from release 1 or its node was never a member.
func loadEpochs(dir string, n nodeIdentity) (epochs, error) {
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
		return epochs{}, damagedFile(path, errors.New("its checksum does not match"))
	case e.NodeID != "" && e.NodeID != n.NodeID, e.ClusterID != "" && e.ClusterID != n.ClusterID:
		return epochs{}, damagedFile(filepath.Join(dir, nodeFile), errors.New("its IDs do not match those in "+
			epochFile))
	}
	return e, nil
}

func damagedFile(path string, err error) error {
	return fmt.Errorf("%s is damaged: %w; restore that file, or move the directory away and keep it, so that the "+
		"node joins as a new member", path, err)
}
