package storage

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path/filepath"
)

// heldFile is the name of the file that records deliberate sealing by operators.
const heldFile = "held.json"

// Held records what operators have sealed deliberately. Such a node can be unsealed only with key shares.
type Held struct {
	Node bool `json:"node"` // this node was sealed
	// All nodes were sealed. Unsealing one node with key shares lifts this for the nodes that were not also sealed
	// individually.
	Cluster bool `json:"cluster"`
	// Log time in ms at which Cluster got its value. If two nodes disagree, the later value wins.
	At int64 `json:"at"`
}

// Held returns the record of deliberate sealing.
func (d *Dir) Held() Held { return *d.held.Load() }

// Hold updates the record of deliberate sealing. The change applies immediately, and survives a restart once write has succeeded.
func (d *Dir) Hold(change func(Held) Held) (write func() error) {
	for {
		was := d.held.Load()
		now := change(*was)
		if d.held.CompareAndSwap(was, &now) {
			return d.writeHeld
		}
	}
}

func (d *Dir) writeHeld() error {
	d.heldFileMu.Lock()
	defer d.heldFileMu.Unlock()
	return saveFile(filepath.Join(d.path, heldFile), d.Held().withChecksum())
}

// checksummedHeld is the content of heldFile. It has a checksum because a corrupt timestamp could spread to other
// nodes, since the later timestamp wins.
type checksummedHeld struct {
	Held
	Sum uint32 `json:"sum"` // CRC-32C of the other fields
}

func (h Held) withChecksum() checksummedHeld {
	return checksummedHeld{h, crc32.Checksum(fmt.Appendln(nil, h.Node, h.Cluster, h.At), castagnoli)}
}

// loadHeld reads heldFile. An unreadable file is taken to mean that the node was sealed.
func loadHeld(dir string) Held {
	b, err := readSmall(filepath.Join(dir, heldFile))
	if errors.Is(err, fs.ErrNotExist) {
		return Held{}
	}
	var h checksummedHeld
	if err != nil || json.Unmarshal(b, &h) != nil || h.Sum != 0 && h != h.withChecksum() {
		return Held{Node: true}
	}
	return h.Held
}
