package consensus

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// returning has a follower that was away get entries as soon as it answers again.
//
// After each failed call that carries entries or a snapshot Raft waits, twice as long every time, up to 10 s, and nothing cuts that
// short. Its heartbeats go on meanwhile. So after a failed call the next one waits here until a heartbeat is answered: Raft counts
// one failure each time that a follower goes, and not one for each try.
type returning struct {
	ctx     context.Context                                // ends with the node
	matters func(follower raft.ServerID, term uint64) bool // this node leads in term and has the follower

	mu   sync.Mutex
	away map[raft.ServerID]chan struct{} // guarded by mu: who failed to answer; closed when a heartbeat is answered
}

const awayCheck = 100 * time.Millisecond // between looks whether an awaited follower still matters

func newReturning(ctx context.Context, matters func(raft.ServerID, uint64) bool) *returning {
	return &returning{ctx: ctx, matters: matters, away: map[raft.ServerID]chan struct{}{}}
}

// append makes a call of Raft's AppendEntries.
func (t *returning) append(id raft.ServerID, q *raft.AppendEntriesRequest, call func() error) error {
	if !isHeartbeat(q) {
		return t.carry(id, q.Term, call)
	}
	err := call()
	if err == nil {
		t.back(id)
	}
	return err
}

// carry makes a call that carries entries or a snapshot, once the follower answers.
func (t *returning) carry(id raft.ServerID, term uint64, call func() error) error {
	t.await(id, term)
	err := call()
	if err != nil {
		t.mu.Lock()
		defer t.mu.Unlock()
		if t.away[id] == nil {
			t.away[id] = make(chan struct{})
		}
	}
	return err
}

func (t *returning) await(id raft.ServerID, term uint64) {
	t.mu.Lock()
	back := t.away[id]
	t.mu.Unlock()
	if back == nil {
		return
	}
	ticker := time.NewTicker(awayCheck)
	defer ticker.Stop()
	for t.matters(id, term) {
		select {
		case <-back:
			return
		case <-ticker.C:
		case <-t.ctx.Done():
			return
		}
	}
}

func (t *returning) back(id raft.ServerID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if back := t.away[id]; back != nil {
		close(back)
		delete(t.away, id)
	}
}

// leadsFollower reports whether this node leads in term and has the follower in its configuration.
func (n *Node) leadsFollower(id raft.ServerID, term uint64) bool {
	return n.State() == raft.Leader && n.CurrentTerm() == term && n.Has(string(id))
}
