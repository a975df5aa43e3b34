package storage

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path/filepath"
)

// heldFile has what operators have sealed on purpose.
const heldFile = "held.json"

// Held is what operators have sealed on purpose: it opens with key shares alone.
type Held struct {
	Node    bool  `json:"node"`    // this node
	Cluster bool  `json:"cluster"` // every node; key shares that unseal one of them end that for those that were not sealed themselves
	At      int64 `json:"at"`      // log time, ms, since which Cluster is so: of what two nodes know the later counts
}

// Held returns what is sealed on purpose.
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
	d.holding.Lock()
	defer d.holding.Unlock()
	return saveFile(filepath.Join(d.path, heldFile), d.Held().summed())
}

// summedHeld is the content of the file. A wrong date would spread, since the later one counts.
type summedHeld struct {
	Held
	Sum uint32 `json:"sum"` // CRC-32C of the other values
}

func (h Held) summed() summedHeld {
	return summedHeld{h, crc32.Checksum(fmt.Appendln(nil, h.Node, h.Cluster, h.At), castagnoli)}
}

// loadHeld returns what the file says. One that cannot be read says that the node was sealed.
func loadHeld(dir string) Held {
	b, err := readSmall(filepath.Join(dir, heldFile))
	if errors.Is(err, fs.ErrNotExist) {
		return Held{}
	}
	var h summedHeld
	if err != nil || json.Unmarshal(b, &h) != nil || h.Sum != 0 && h != h.summed() {
		return Held{Node: true}
	}
	return h.Held
}
