package consensus

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/internal/tick"
)

// Raft uses one timer, CommitTimeout, for three purposes: to tell followers about commits, to send further entries to a
// follower that is behind, and to poll when nothing has happened. A short timeout keeps an idle cluster busy, and a
// long timeout delays every change. Lockstep keeps the timeout short and compensates in the pipelines, which announce
// commits immediately and delay Raft's next call while there is nothing to send. Heartbeats are handled separately, in
// pulse.go.

const maxIdleDelay = time.Second // longest time that an idle pipeline delays a request

// pipelineSignals tells the leader's replication pipelines about new entries and commits, so that they need not poll.
type pipelineSignals struct {
	commitIndexIn   func(term uint64) uint64 // the commit index if this node leads in term, else 0
	lastStoredIndex atomic.Uint64            // index of the last entry passed to the log store

	commits signal
	// wakeups fires on any event that ends a pipeline's idle wait: a new entry, a missed heartbeat, a change of role or
	// membership, or shutdown.
	wakeups signal
}

// signal is a broadcast notification: fire wakes all goroutines that are waiting on a channel from next. The zero value
// is ready to use.
type signal struct {
	mu sync.Mutex
	c  chan struct{} // guarded by mu; nil if nobody is waiting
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

// committedIn implements pipelineSignals.commitIndexIn. It reads the term last, because a commit index from a later
// term may refer to different entries.
func (n *Node) committedIn(term uint64) uint64 {
	<-n.running
	if index := n.CommitIndex(); n.State() == raft.Leader && n.CurrentTerm() == term {
		return index
	}
	return 0
}

// pacedPipeline is a pipeline that announces commits immediately and delays requests while idle.
type pacedPipeline struct {
	*pipeline
	signals *pipelineSignals
	onSend  func(*raft.AppendEntriesRequest)

	sendLock    chan struct{}             // capacity 1; lock held while sending, which may block on the network
	lastRequest raft.AppendEntriesRequest // guarded by sendLock: an empty request that follows all entries sent so far
	sent        uint64                    // guarded by sendLock: number of requests sent
	dropped     bool                      // guarded by sendLock: the last request was not sent
}

func newPacedPipeline(p *pipeline, pace *pipelineSignals, onSend func(*raft.AppendEntriesRequest)) *pacedPipeline {
	w := &pacedPipeline{pipeline: p, signals: pace, onSend: onSend, sendLock: make(chan struct{}, 1)}
	go w.announceCommits()
	return w
}

// AppendEntries implements raft.AppendPipeline.
func (p *pacedPipeline) AppendEntries(q *raft.AppendEntriesRequest, a *raft.AppendEntriesResponse) (
	raft.AppendFuture, error) {
	if stirred := p.signals.wakeups.next(); len(q.Entries) == 0 && p.isIdle() {
		limit := time.NewTimer(tick.Until(maxIdleDelay))
		defer limit.Stop()
		select {
		case <-stirred:
		case <-limit.C:
		}
	}
	p.sendLock <- struct{}{}
	defer func() { <-p.sendLock }()
	if p.isOvertaken(q) {
		if p.dropped { // The entry is still being written, or came from a later leader.
			time.Sleep(emptyRoundPause)
		}
		p.dropped = true
		return nil, nil // Raft reads responses from Consumer, and ignores this future.
	}
	return p.send(q, a)
}

// isOvertaken reports whether q tells the follower nothing new, while Raft is about to send it an entry. That is so for
// the request that an idle pipeline has delayed until the next change. The caller must hold sendLock.
func (p *pacedPipeline) isOvertaken(q *raft.AppendEntriesRequest) bool {
	last := &p.lastRequest
	return len(q.Entries) == 0 && p.sent > 0 && q.PrevLogEntry == last.PrevLogEntry &&
		q.LeaderCommitIndex <= last.LeaderCommitIndex && p.signals.lastStoredIndex.Load() > q.PrevLogEntry
}

// isIdle reports whether the follower has accepted every request, has every entry, and knows that all entries are
// committed.
func (p *pacedPipeline) isIdle() bool {
	p.sendLock <- struct{}{}
	defer func() { <-p.sendLock }()
	told := p.lastRequest.LeaderCommitIndex
	return told != 0 && p.accepted.Load() == p.sent && told == p.signals.lastStoredIndex.Load() &&
		told == p.signals.commitIndexIn(p.lastRequest.Term)
}

// send sends a request. The caller must hold sendLock.
func (p *pacedPipeline) send(q *raft.AppendEntriesRequest, a *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	capEntries(q)
	q.LeaderCommitIndex = max(q.LeaderCommitIndex, p.signals.commitIndexIn(q.Term))
	capCommitIndex(q)
	p.lastRequest = *q
	if n := len(q.Entries); n > 0 {
		p.lastRequest.PrevLogEntry, p.lastRequest.PrevLogTerm, p.lastRequest.Entries = q.Entries[n-1].Index,
			q.Entries[n-1].Term, nil
	}
	p.sent++
	p.dropped = false
	p.onSend(q)
	return p.pipeline.AppendEntries(q, a)
}

// announceCommits sends an empty request whenever the commit index advances over entries that were already sent.
func (p *pacedPipeline) announceCommits() {
	for {
		next := p.signals.commits.next()
		p.sendLock <- struct{}{}
		if q := p.lastRequest; min(p.signals.commitIndexIn(q.Term), q.PrevLogEntry) > q.LeaderCommitIndex {
			_, _ = p.send(&q, new(raft.AppendEntriesResponse)) // If this fails, Raft's next call fails too.
		}
		<-p.sendLock
		select {
		case <-next:
		case <-p.closed:
			return
		}
	}
}
