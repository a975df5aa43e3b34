package cluster

import (
	"bytes"
	"hash/crc32"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/storage"
)

// faults injects errors and hangs below a log store's own checks.
type faults struct {
	mu   sync.Mutex
	hang chan struct{} // guarded by mu: if not nil, writes block until it is closed
	fail error         // guarded by mu
	held int           // guarded by mu: number of blocked writes
	note []byte        // guarded by mu: the last memory record that the node wrote

	writeTime, deletionTime atomic.Int64 // added to every write, and to every deletion
	voteWritesLeft          atomic.Int64 // the write of a part of a vote that makes this 0 fails
}

// noted returns the memory record on the node's disk.
func (f *faults) noted() noted {
	f.mu.Lock()
	defer f.mu.Unlock()
	n, _ := rpc.Decode[noted](f.note)
	return n
}

func (f *faults) set(hang chan struct{}, fail error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.hang, f.fail = hang, fail
}

func (f *faults) wait() error {
	f.mu.Lock()
	hang, fail := f.hang, f.fail
	if hang != nil {
		f.held++
	}
	f.mu.Unlock()
	if hang != nil {
		<-hang
	}
	return fail
}

func (f *faults) holds() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.held
}

type faultyStore struct {
	storage.Store
	f *faults
}

func (s faultyStore) StoreLogs(logs []*raft.Log) error {
	time.Sleep(time.Duration(s.f.writeTime.Load()))
	if err := s.f.wait(); err != nil {
		return err
	}
	return s.Store.StoreLogs(logs)
}

func (s faultyStore) DeleteRange(from, to uint64) error {
	time.Sleep(time.Duration(s.f.writeTime.Load() + s.f.deletionTime.Load()))
	return s.Store.DeleteRange(from, to)
}

func (s faultyStore) Set(key, value []byte) error {
	time.Sleep(time.Duration(s.f.writeTime.Load()))
	if bytes.HasPrefix(key, []byte("LastVote")) && s.f.voteWritesLeft.Add(-1) == 0 {
		return syscall.EIO
	}
	err := s.Store.Set(key, value)
	if err == nil && string(key) == "lockstep.memory" {
		s.f.mu.Lock()
		defer s.f.mu.Unlock()
		s.f.note = slices.Clone(value[:len(value)-crc32.Size]) // Strip the checksum that the store added.
	}
	return err
}

func (s faultyStore) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// noted is a node's stored record of its own starts and of the other nodes' progress, in the format of package
// consensus.
type noted struct {
	Starts uint64 `cbor:"1,keyasint"`
	Others []struct {
		ID      string `cbor:"1,keyasint"`
		Starts  uint64 `cbor:"2,keyasint"`
		Applied uint64 `cbor:"4,keyasint"`
	} `cbor:"7,keyasint"`
}

func (m noted) has(id string, starts, applied uint64) bool {
	for _, o := range m.Others {
		if o.ID == id {
			return o.Starts == starts && o.Applied >= applied
		}
	}
	return false
}
