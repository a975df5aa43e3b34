package consensus

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/internal/tick"
)

// Raft has one timer, CommitTimeout, for three things: telling followers of commits, sending the next entries to one that is behind, and
// asking again when nothing happened. Short, it keeps an idle cluster busy; long, every change waits for it. So it stays short, and the
// pipelines do the rest: they tell of a commit at once, and hold Raft's next call back while there is nothing to say. Heartbeats go their own way (pulse.go).

const restLimit = time.Second // a pipeline that rests sends after so long anyway

// pace tells pipelines what happens on this node.
type pace struct {
	committed func(term uint64) uint64 // the commit index if this node leads in term, else 0
	stored    atomic.Uint64            // index of the entry that was last given to the log

	commits signal
	stirs   signal // whatever ends a rest: a new entry, a missed heartbeat, a change of role or members, the node's end
}

// signal wakes everybody who waits for the next time. The zero value is ready.
type signal struct {
	mu sync.Mutex
	c  chan struct{} // guarded by mu; nil: nobody waits
}

func (s *signal) next() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.c == nil {
		s.c = make(chan struct{})
	}
	return s.c
}

func (s *signal) fire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.c != nil {
		close(s.c)
		s.c = nil
	}
}

// committedIn implements pace.committed. The term is read last: a commit index of a later term is about other entries.
func (n *Node) committedIn(term uint64) uint64 {
	<-n.running
	if index := n.CommitIndex(); n.State() == raft.Leader && n.CurrentTerm() == term {
		return index
	}
	return 0
}

// paced is a pipeline that tells of commits and rests.
type paced struct {
	*pipeline
	pace *pace

	turn chan struct{}             // capacity 1: held while sending, which may wait for the network
	said raft.AppendEntriesRequest // guarded by turn: a request without entries that follows on everything sent
	sent uint64                    // guarded by turn: counts requests
}

func newPaced(p *pipeline, pace *pace) *paced {
	w := &paced{pipeline: p, pace: pace, turn: make(chan struct{}, 1)}
	go w.tellCommits()
	return w
}

// AppendEntries implements raft.AppendPipeline.
func (p *paced) AppendEntries(q *raft.AppendEntriesRequest, a *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	if stirred := p.pace.stirs.next(); len(q.Entries) == 0 && p.settled() {
		limit := time.NewTimer(tick.Until(restLimit))
		defer limit.Stop()
		select {
		case <-stirred:
		case <-limit.C:
		}
	}
	p.turn <- struct{}{}
	defer func() { <-p.turn }()
	return p.send(q, a)
}

// settled reports whether the follower has answered everything, has every entry, and knows that they are committed.
func (p *paced) settled() bool {
	p.turn <- struct{}{}
	defer func() { <-p.turn }()
	told := p.said.LeaderCommitIndex
	return told != 0 && p.accepted.Load() == p.sent && told == p.pace.stored.Load() && told == p.pace.committed(p.said.Term)
}

// send sends a request; the turn is held.
func (p *paced) send(q *raft.AppendEntriesRequest, a *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	q.LeaderCommitIndex = max(q.LeaderCommitIndex, p.pace.committed(q.Term))
	confine(q)
	p.said = *q
	if n := len(q.Entries); n > 0 {
		p.said.PrevLogEntry, p.said.PrevLogTerm, p.said.Entries = q.Entries[n-1].Index, q.Entries[n-1].Term, nil
	}
	p.sent++
	return p.pipeline.AppendEntries(q, a)
}

// tellCommits sends a request without entries whenever more of what was sent is committed.
func (p *paced) tellCommits() {
	for {
		next := p.pace.commits.next()
		p.turn <- struct{}{}
		if q := p.said; min(p.pace.committed(q.Term), q.PrevLogEntry) > q.LeaderCommitIndex {
			_, _ = p.send(&q, new(raft.AppendEntriesResponse)) // Raft's next call fails, too
		}
		<-p.turn
		select {
		case <-next:
		case <-p.closed:
			return
		}
	}
}
