package cluster

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/semaphore"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/tick"
	"github.com/lockstep-kms/lockstep/server/cluster/lease"
	"github.com/lockstep-kms/lockstep/server/cluster/logtime"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/transport"
)

const maxConcurrentJoins = 1 << 10

// leadership holds the state that a node has only while it leads. It is created when Raft elects this node and
// discarded when another node leads, so none of it outlives the term.
type leadership struct {
	ctx       context.Context // canceled when the leadership ends
	cancel    context.CancelFunc
	term      uint64
	electedAt time.Duration // Clock.Boot when this node noticed its election

	runningJobs  atomic.Bool // scheduled work is running
	reconciling  atomic.Bool // membership is being reconciled
	raisingLevel atomic.Bool // a move to the next format level is in progress
	fencing      atomic.Bool // fenceFormerMembers is running
	notingTime   atomic.Bool // watchTime is checking or recording the time

	reachedAt sync.Map // by node id: Clock.Boot of the last response to probeMembers
	pending   pending

	// clockStart is the time, in Unix ms, from which the cluster counts waiting periods if it has no fsm.Clock record
	// yet. Once Node.leadership points to this struct, notingTime guards the field.
	clockStart int64
	measured   *measurement // guarded by notingTime; nil while the leader is sealed

	// joinSem admits up to maxConcurrentJoins joins at a time, or a single change of format level. This keeps a node
	// that does not support the new level from joining during the change.
	joinSem *semaphore.Weighted
	// newcomerLock admits one new name at a time, so that two nodes cannot both take the last free slot.
	newcomerLock *semaphore.Weighted
	// shrinkLock allows one removal or demotion at a time.
	shrinkLock *semaphore.Weighted

	mu               sync.Mutex
	announced        bool                // whether EventElected was emitted; guarded by mu
	members          map[string]*contact // by node id; guarded by mu
	clocks           logtime.Clocks      // guarded by mu
	digests          digests             // guarded by mu
	lastCheckpoint   time.Duration       // boot time of the last checkpoint proposal; guarded by mu
	lastScheduledRun time.Duration       // boot time of the last check for scheduled work; guarded by mu
}

// contact holds the leader's information about one member, taken from the member's periodic status reports (polls). Its
// times are readings of Clock.Boot.
type contact struct {
	firstPollAt time.Duration // time of the first poll since the member was last out of contact
	lastPollAt  time.Duration // time of the last poll
	lease       lease.Promise
	currentAt   time.Duration // last time at which the member is known to have had every change
	report      pollRequest
}

// leaderLoop tracks Raft's leadership. When this node is elected, it creates the leader's state with newLeadership, and
// calls runLeaderTasks every Timing.LeaderTick.
func (n *Node) leaderLoop() {
	changes := n.raft.LeaderCh()
	var g *leadership // the current term's leadership, which may not be ready yet
	end := func() {
		if g != nil {
			n.endLeadership(g)
			g = nil
		}
	}
	defer end()
	for {
		var duty <-chan time.Time // The channel stays nil on a follower, which has no periodic work.
		if g != nil {
			duty = tick.Next(n.timing.LeaderTick)
		}
		select {
		case <-n.ctx.Done():
			return
		case leads := <-changes:
			end()
			if leads {
				g = n.newLeadership()
			}
		case <-duty:
			// LeaderCh keeps only the latest change, so losing and regaining leadership between two reads shows up only
			// as a new term.
			if g.term != n.raft.CurrentTerm() && n.raft.State() == raft.Leader {
				end()
				g = n.newLeadership()
			}
			n.runLeaderTasks(g)
		}
	}
}

// endLeadership cancels g and clears n.leadership. It may race with becomeReady, which sets n.leadership. The order of
// the steps makes that safe: endLeadership cancels first and clears second, while becomeReady sets first and checks for
// cancellation second. At least one of the two therefore clears n.leadership.
func (n *Node) endLeadership(g *leadership) {
	g.cancel()
	n.leadership.Store(nil)
	n.stalled.Store(false)
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.announced {
		n.emit(Event{Name: EventDeposed, Term: g.term})
	}
}

// emitElected emits EventElected. If the leadership has already ended, neither its start nor its end is reported.
func (n *Node) emitElected(g *leadership) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.ctx.Err() == nil {
		g.announced = true
		n.emit(Event{Name: EventElected, Term: g.term})
	}
}

// newLeadership creates the leadership for the current term and starts a goroutine that makes it ready.
func (n *Node) newLeadership() *leadership {
	g := &leadership{term: n.raft.CurrentTerm(), electedAt: n.clock.Boot(), members: map[string]*contact{},
		digests: digests{},
		joinSem: semaphore.NewWeighted(maxConcurrentJoins), newcomerLock: semaphore.NewWeighted(1),
		shrinkLock: semaphore.NewWeighted(1)}
	g.ctx, g.cancel = context.WithCancel(n.ctx)
	g.clocks = logtime.New(n.fsm.View().LogTime(), g.electedAt)
	g.lastCheckpoint, g.lastScheduledRun = g.electedAt, g.electedAt
	n.tasks.Go(func() { n.becomeReady(g) })
	return g
}

// becomeReady stores g in n.leadership once an entry of its term has been committed and applied, and a majority of the
// voters have reported their clocks.
func (n *Node) becomeReady(g *leadership) {
	for g.ctx.Err() == nil {
		if err := await(g.ctx, n.raft.Barrier(n.timing.Propose)); err == nil {
			err = n.verifyLeadership(g)
			if err == nil && n.stillLeads(g) {
				n.log.Info("this node is now the leader", "term", g.term)
				g.clockStart = cmp.Or(n.LogNow(), n.votersMedianTime(g)) // A new cluster has no log time yet.
				if n.fsm.View().Level() < fsm.ClockLevel {
					// An idle cluster of that level wrote nothing, so the time since its last entry is no outage.
					g.clockStart = n.votersMedianTime(g)
				}
				n.leadership.Store(g)
				if !n.stillLeads(g) || g.ctx.Err() != nil {
					n.leadership.CompareAndSwap(g, nil)
				}
				n.emitElected(g)
				n.maybeRaiseLevel(g) // Below the floor, every change waits for this.
				return
			}
		}
		if !transport.Pause(g.ctx, rpc.RetryGap) {
			return
		}
	}
}

func (n *Node) stillLeads(g *leadership) bool {
	return n.raft.State() == raft.Leader && n.raft.CurrentTerm() == g.term
}

// runLeaderTasks performs the leader's periodic work at every tick. Slow tasks run in their own goroutines, at most one
// of each kind at a time.
func (n *Node) runLeaderTasks(g *leadership) {
	if why := n.stepDownReason(); why != "" {
		n.handOver(why)
	}
	n.watchPending(g)
	if n.leadership.Load() != g {
		return
	}
	n.noteOwnClock(g)
	n.compareDigests(g)
	n.reconcile(g)
	n.fenceFormerMembers(g)
	n.probeMembers(g)
	n.maybeRaiseLevel(g)
	n.maybeCheckpoint(g)
	n.watchTime(g)
	n.runJobs(g)
}

// await waits for a Raft future or until ctx ends. The context is needed because Raft never completes some futures when
// it shuts down, and completes none while its goroutine is stuck in a write.
func await(ctx context.Context, f raft.Future) error { return rpc.Within(ctx, f.Error) }

// recordPoll records the status report q of a member, and how long the member's lease may last. It must be called
// before the leader sends the response that grants the lease.
func (g *leadership) recordPoll(id string, q pollRequest, now, contactTime time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	c := g.members[id]
	if c == nil {
		c = &contact{firstPollAt: now, currentAt: g.electedAt}
		g.members[id] = c
	}
	if now-c.lastPollAt > contactTime {
		c.firstPollAt = now
	}
	c.lease.Note(lease.Period{Start: time.Duration(q.Sent), Bound: leaseOf(q)}, now)
	if q.Lag > 0 {
		c.currentAt = max(c.currentAt, now-q.Lag)
	}
	c.lastPollAt = now
	c.report = q
}
