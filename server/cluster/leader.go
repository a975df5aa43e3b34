package cluster

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/semaphore"

	"github.com/lockstep-kms/lockstep/internal/tick"
	"github.com/lockstep-kms/lockstep/server/cluster/logtime"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/transport"
)

const everyEntry = 1 << 10

// leadership is what a leader knows only while it leads. It is made when Raft elects this node and dropped when another leads:
// nothing of it outlives the term.
type leadership struct {
	ctx    context.Context // ends with the leadership
	cancel context.CancelFunc
	term   uint64
	since  time.Duration // boot time of the election as noticed here

	roster membership.Cache // for the duties, which look several times a second

	working atomic.Bool // scheduled work is under way
	tending atomic.Bool // the membership is being brought in order
	raising atomic.Bool // the next level is being taken
	noting  atomic.Bool // the time is being looked at or noted

	found    int64        // guarded by noting once g is public: the time, in ms, that a first Clock begins at
	measured *measurement // guarded by noting; nil while the leader is sealed

	// entry lets everyEntry nodes join at a time, or a level be taken: nobody comes in meanwhile who does not know it.
	entry *semaphore.Weighted
	// newcomer is held by one new name at a time, so that two do not take the last place.
	newcomer *semaphore.Weighted
	// shrinking is held by one removal or demotion at a time.
	shrinking *semaphore.Weighted

	mu      sync.Mutex
	told    bool                // guarded by mu: that this node leads
	members map[string]*contact // guarded by mu; by node id
	clocks  logtime.Clocks      // guarded by mu
	digests digests             // guarded by mu
	checked time.Duration       // guarded by mu: boot time of the last checkpoint proposal
	worked  time.Duration       // guarded by mu: boot time of the last look for scheduled work
}

// contact is what a leader heard from a member.
type contact struct {
	since  time.Duration // boot time of the first poll in an unbroken row
	last   time.Duration // boot time of the last poll
	until  time.Duration // boot time at which the last lease that a poll may have given is over
	report pollRequest
}

// lead follows Raft's leadership: it begins a leadership when elected, makes it public once ready, and
// does the leader's duties.
func (n *Node) lead() {
	n.registerLevels()
	changes := n.raft.LeaderCh()
	var g *leadership // this term's, ready or not
	end := func() {
		if g != nil {
			n.endLeadership(g)
			g = nil
		}
	}
	defer end()
	for {
		var duty <-chan time.Time // a follower has no duties
		if g != nil {
			duty = tick.Next(n.timing.Duty)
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
			// LeaderCh keeps only the newest change: a loss and a win between two looks show as a new term.
			if g.term != n.raft.CurrentTerm() && n.raft.State() == raft.Leader {
				end()
				g = n.newLeadership()
			}
			n.duties(g)
		}
	}
}

// endLeadership ends g, ready or not. It is cancelled first: becomeReady makes it public and then looks whether it was
// cancelled, so one of the two takes it back.
func (n *Node) endLeadership(g *leadership) {
	g.cancel()
	n.leadership.Store(nil)
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.told {
		n.tell(Event{Name: EventDeposed, Term: g.term})
	}
}

// announce tells that this node leads. If the leadership is over already, neither its beginning nor its end is told.
func (n *Node) announce(g *leadership) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.ctx.Err() == nil {
		g.told = true
		n.tell(Event{Name: EventElected, Term: g.term})
	}
}

// newLeadership begins the leadership of the current term. It becomes ready in a goroutine of its own.
func (n *Node) newLeadership() *leadership {
	g := &leadership{term: n.raft.CurrentTerm(), since: n.clock.Boot(), members: map[string]*contact{}, digests: digests{},
		entry: semaphore.NewWeighted(everyEntry), newcomer: semaphore.NewWeighted(1),
		shrinking: semaphore.NewWeighted(1)}
	g.ctx, g.cancel = context.WithCancel(n.ctx)
	g.clocks = logtime.New(n.fsm.View().LogTime(), g.since)
	g.checked, g.worked = g.since, g.since
	n.tasks.Go(func() { n.becomeReady(g) })
	return g
}

// becomeReady makes g public once an entry of its term is committed and applied, and a majority of the
// voters told their clocks.
func (n *Node) becomeReady(g *leadership) {
	for g.ctx.Err() == nil {
		if err := await(g.ctx, n.raft.Barrier(n.timing.Propose)); err == nil {
			err = n.verify(g)
			if err == nil && n.stillLeads(g) {
				n.log.Info("this node leads", "term", g.term)
				g.found = cmp.Or(n.LogNow(), n.median(g)) // a new cluster has no time yet
				n.leadership.Store(g)
				if !n.stillLeads(g) || g.ctx.Err() != nil {
					n.leadership.CompareAndSwap(g, nil)
				}
				n.announce(g)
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

// duties is the leader's work, done at every tick. What takes long runs in goroutines of its own,
// one of each kind at a time.
func (n *Node) duties(g *leadership) {
	if why := n.shouldStepDown(); why != "" {
		n.handOver(why)
	}
	if n.leadership.Load() != g {
		return
	}
	n.noteOwnClock(g)
	n.judge(g)
	n.reconcile(g)
	n.raise(g)
	n.checkpoint(g)
	n.watchTime(g)
	n.work(g)
}

// await waits for a future of Raft or for the end of ctx. Raft forgets some futures when it shuts
// down, and answers none while its thread hangs in a write.
func await(ctx context.Context, f raft.Future) error { return rpc.Within(ctx, f.Error) }

// note keeps what a poll told. It is called before the poll is answered.
func (g *leadership) note(id string, q pollRequest, now, contactTime time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	c := g.members[id]
	if c == nil {
		c = &contact{since: now}
		g.members[id] = c
	}
	if now-c.last > contactTime {
		c.since = now
	}
	until := now + leaseOf(q) + drift(leaseOf(q))
	if q.Sent <= c.report.Sent { // overtaken by a newer report, whose lease may be the longer one
		until = max(until, c.until)
	}
	q.Sent = max(q.Sent, c.report.Sent)
	c.last, c.report, c.until = now, q, until
}
