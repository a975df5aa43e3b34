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

// Held records what operators have sealed deliberately. A node that an operator has sealed does not unseal
// automatically; it needs key shares.
type Held struct {
	Node bool `json:"node"` // this node was sealed
	// Cluster means that an operator sealed all nodes. Unsealing any one node with key shares clears it. The other
	// nodes can then unseal automatically, unless their Node field is set.
	Cluster bool `json:"cluster"`
	// At is the log time, in ms, at which Cluster was last changed. If two nodes disagree about Cluster, the value with
	// the later time wins.
	At int64 `json:"at"`
}

// Held reports whether an operator has sealed this node or the whole cluster.
func (d *Dir) Held() Held { return *d.held.Load() }

// Hold updates the value that Held returns, using the function change. The new value takes effect immediately. It
// survives a restart only after the caller has called the returned write function successfully.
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

// checksummedHeld is the content of heldFile. It has a checksum because nodes adopt the value with the latest Held.At.
// A corrupted time could otherwise spread to the whole cluster.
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
