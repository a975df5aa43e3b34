package consensus

import (
	"context"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/storage"
)

// Probe lets a test watch one run of a node from inside, and delay or lose what it receives. Package rafttest has the
// implementation.
type Probe interface {
	// Opened is called before Raft starts, and returns the store through which Raft writes. The context ends when the
	// node closes.
	Opened(ctx context.Context, id string, store storage.Store) storage.Store
	// Started is called before Raft gets its first request.
	Started(*raft.Raft)
	// Receive is called with each request of another node's Raft, and passes it to deliver.
	Receive(asked raft.RPC, deliver func(raft.RPC))
	// Applying is called before an entry is applied.
	Applying(*raft.Log)
	// Reading is called when a read or a poll begins. The returned function is called with the index of this node's
	// state if the node concludes that the state is up to date.
	Reading() (confirmed func(index uint64))
}

// NoProbe is the Probe of a real node.
type NoProbe struct{}

// Opened implements Probe.
func (NoProbe) Opened(_ context.Context, _ string, store storage.Store) storage.Store {
	return store
}

// Started implements Probe.
func (NoProbe) Started(*raft.Raft) {}

// Receive implements Probe.
func (NoProbe) Receive(asked raft.RPC, deliver func(raft.RPC)) { deliver(asked) }

// Applying implements Probe.
func (NoProbe) Applying(*raft.Log) {}

// Reading implements Probe.
func (NoProbe) Reading() func(uint64) { return func(uint64) {} }
