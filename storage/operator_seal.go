package storage

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path/filepath"
	"time"
)

// operatorSealFile is the name of the file that records deliberate sealing by operators.
const operatorSealFile = "held.json"

// OperatorSeal records what operators have sealed deliberately. A node that an operator has sealed does not unseal
// automatically; it needs key shares.
type OperatorSeal struct {
	Node bool `json:"node"` // this node was sealed
	// Cluster means that an operator sealed all nodes. Unsealing any one node with key shares clears it. The other
	// nodes can then unseal automatically, unless their Node field is set.
	Cluster bool `json:"cluster"`
	// At is the log time, in ms, at which Cluster was last changed. If two nodes disagree about Cluster, the value with
	// the later time wins.
	At int64 `json:"at"`

	// Damaged means that Node is set only because the file could not be read. The checksum does not cover it.
	Damaged bool `json:"damaged,omitempty"`
}

// OperatorSeal reports whether an operator has sealed this node or the whole cluster.
func (d *Dir) OperatorSeal() OperatorSeal { return *d.operatorSeal.Load() }

// UpdateOperatorSeal updates the value that OperatorSeal returns, using the function change. The new value takes effect
// immediately. It survives a restart only after the caller has called the returned write function successfully. If
// that fails for lack of space, the write is repeated in the background.
func (d *Dir) UpdateOperatorSeal(change func(OperatorSeal) OperatorSeal) (write func() error) {
	for {
		was := d.operatorSeal.Load()
		now := change(*was)
		if d.operatorSeal.CompareAndSwap(was, &now) {
			return d.writeOperatorSeal
		}
	}
}

func (d *Dir) writeOperatorSeal() error {
	d.operatorSealFileMu.Lock()
	defer d.operatorSealFileMu.Unlock()
	err := saveFile(filepath.Join(d.path, operatorSealFile), d.OperatorSeal().withChecksum())
	if lacksSpace(err) && !d.operatorSealRetry.Swap(true) {
		time.AfterFunc(spaceRetry, func() {
			if d.operatorSealRetry.Store(false); !d.closed.Load() {
				_ = d.writeOperatorSeal() // The first failure was reported.
			}
		})
	}
	return err
}

// checksummedOperatorSeal is the content of operatorSealFile. It has a checksum because nodes adopt the value with the
// latest OperatorSeal.At. A corrupted time could otherwise spread to the whole cluster.
type checksummedOperatorSeal struct {
	OperatorSeal
	Sum uint32 `json:"sum"` // CRC-32C of the other fields
}

func (h OperatorSeal) withChecksum() checksummedOperatorSeal {
	return checksummedOperatorSeal{h, crc32.Checksum(fmt.Appendln(nil, h.Node, h.Cluster, h.At), castagnoli)}
}

// CheckOperatorSeal verifies operatorSealFile in a data directory. The error includes the remedy.
func CheckOperatorSeal(dir string) error {
	if !loadOperatorSeal(dir).Damaged {
		return nil
	}
	return fmt.Errorf("%s is damaged, so the node does not unseal automatically. Unsealing it with key shares "+
		"replaces the file", filepath.Join(dir, operatorSealFile))
}

// loadOperatorSeal reads operatorSealFile. An unreadable file is taken to mean that the node was sealed.
func loadOperatorSeal(dir string) OperatorSeal {
	b, err := readSmall(filepath.Join(dir, operatorSealFile))
	if errors.Is(err, fs.ErrNotExist) {
		return OperatorSeal{}
	}
	var h checksummedOperatorSeal
	if err != nil || json.Unmarshal(b, &h) != nil || h.Sum != 0 && h != h.withChecksum() {
		return OperatorSeal{Node: true, Damaged: true}
	}
	return h.OperatorSeal
}
