package consensus

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// followerWaiter ensures that a follower that was unreachable gets entries as soon as it responds again.
//
// After each failed call with entries or a snapshot, Raft backs off exponentially, up to 10 s, and the wait cannot be
// interrupted. Heartbeats continue in the meantime. After a failed call, the next call therefore waits here until a
// heartbeat succeeds. Raft then counts one failure per outage rather than one per attempt.
type followerWaiter struct {
	ctx context.Context // cancelled when the node closes
	// reports whether this node leads in term and follower is a member
	isNeeded func(follower raft.ServerID, term uint64) bool

	mu sync.Mutex
	// guarded by mu: unreachable followers; a channel is closed when a heartbeat succeeds
	unreachable map[raft.ServerID]chan struct{}
}

const followerCheckInterval = 100 * time.Millisecond // interval between checks that an awaited follower is still needed

func newFollowerWaiter(ctx context.Context, matters func(raft.ServerID, uint64) bool) *followerWaiter {
	return &followerWaiter{ctx: ctx, isNeeded: matters, unreachable: map[raft.ServerID]chan struct{}{}}
}

// append runs call, which sends the AppendEntries request q. A successful heartbeat marks the follower as reachable.
func (t *followerWaiter) append(id raft.ServerID, q *raft.AppendEntriesRequest, call func() error) error {
	if !isHeartbeat(q) {
		return t.sendWhenReachable(id, q.Term, call)
	}
	err := call()
	if err == nil {
		t.markReachable(id)
	}
	return err
}

// sendWhenReachable waits until the follower is reachable and then runs call, which sends entries or a snapshot.
func (t *followerWaiter) sendWhenReachable(id raft.ServerID, term uint64, call func() error) error {
	t.await(id, term)
	err := call()
	if t.ctx.Err() != nil { // During shutdown, calls fail immediately and Raft skips its backoff.
		time.Sleep(emptyRoundPause)
	}
	if err != nil {
		t.mu.Lock()
		defer t.mu.Unlock()
		if t.unreachable[id] == nil {
			t.unreachable[id] = make(chan struct{})
		}
	}
	return err
}

func (t *followerWaiter) await(id raft.ServerID, term uint64) {
	t.mu.Lock()
	back := t.unreachable[id]
	t.mu.Unlock()
	if back == nil {
		return
	}
	ticker := time.NewTicker(followerCheckInterval)
	defer ticker.Stop()
	for t.isNeeded(id, term) {
		select {
		case <-back:
			return
		case <-ticker.C:
		case <-t.ctx.Done():
			return
		}
	}
}

func (t *followerWaiter) markReachable(id raft.ServerID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if back := t.unreachable[id]; back != nil {
		close(back)
		delete(t.unreachable, id)
	}
}

// leadsFollower reports whether this node leads in term and has the follower in its configuration.
func (n *Node) leadsFollower(id raft.ServerID, term uint64) bool {
	return n.State() == raft.Leader && n.CurrentTerm() == term && n.HasServer(string(id))
}
