// Package fairqueue lets jobs take turns, so that a caller with many jobs cannot hold up a caller with few.
package fairqueue

import (
	"container/list"
	"context"
	"math"
	"sync"
)

// Unlimited is a limit that is never reached.
const Unlimited = math.MaxInt

// overtakesPerLoss is how many jobs may overtake older ones after a turn was wasted. Under lasting overload, starting
// jobs in order thus wastes only one turn in 16.
const overtakesPerLoss = 15

// Set is a set of named queues, such as one for each account. The queues take turns, and so do the callers within a
// queue. More callers therefore gain a queue nothing. The jobs of one caller start in the order of their arrival,
// except after Turn.Abandon. A Set is safe for concurrent use.
type Set struct {
	perQueue int

	mu     sync.Mutex // guards all nodes
	root   node
	groups map[address]*node
}

// node is the whole Set, a queue, a caller in a queue, or a job. It exists for as long as it has a job.
type node struct {
	address
	limit, running, waiting int

	served    bool // it has had a turn
	overtakes int  // how many of its next turns go to the newest member that has had none
	overtook  bool // only for a job; it was chosen in that way

	members list.List     // in the order of their next turns
	place   *list.Element // in parent.members
	started chan struct{} // only for a job; closed when it may run
}

type address struct {
	parent *node
	name   string
}

// New returns a Set that runs at most total jobs at a time, and at most perQueue of one queue.
func New(total, perQueue int) *Set {
	return &Set{perQueue: perQueue, root: node{limit: total}, groups: map[address]*node{}}
}

// Turn is the place of one job in a Set.
type Turn struct {
	set    *Set
	job    node
	queued bool // it did not start at once
}

// Join adds a job. It returns nil if the caller has most jobs in the queue already.
func (s *Set) Join(queue, caller string, most int) *Turn {
	s.mu.Lock()
	defer s.mu.Unlock()

	own := s.group(s.group(&s.root, queue, s.perQueue), caller, Unlimited)
	if own.members.Len() >= max(1, most) {
		return nil
	}

	t := &Turn{set: s, job: node{address: address{parent: own}, limit: 1, started: make(chan struct{})}}
	t.job.place = own.members.PushBack(&t.job)
	for n := &t.job; n != nil; n = n.parent {
		n.waiting++
	}

	s.startNext()
	t.queued = !t.job.served
	return t
}

// Busy reports whether the queue has a job.
func (s *Set) Busy(queue string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	return s.groups[address{&s.root, queue}] != nil
}

func (s *Set) group(parent *node, name string, limit int) *node {
	at := address{parent, name}
	n := s.groups[at]
	if n == nil {
		n = &node{address: at, limit: limit}
		n.place = parent.members.PushBack(n)
		s.groups[at] = n
	}

	return n
}

// startNext starts one job if the limits allow it. That is enough, because jobs join and leave one at a time.
func (s *Set) startNext() {
	job := s.root.next()
	if job == nil {
		return
	}

	for n := job; n != nil; n = n.parent {
		n.waiting--
		n.running++
		n.served = true
		n.goLast()
		if n.overtakes > 0 {
			n.overtakes--
			job.overtook = true
		}
	}

	close(job.started)
}

// next returns the job within n whose turn it is, or nil if none may start.
func (n *node) next() *node {
	if n.waiting == 0 || n.running >= n.limit {
		return nil
	}
	if n.started != nil {
		return n
	}

	for e := n.members.Back(); e != nil && n.overtakes > 0; e = e.Prev() {
		if newest := e.Value.(*node); !newest.served {
			return newest.next()
		}
	}

	for e := n.members.Front(); e != nil; e = e.Next() {
		if job := e.Value.(*node).next(); job != nil {
			return job
		}
	}

	return nil
}

func (n *node) goLast() {
	if n.parent != nil {
		n.parent.members.MoveToBack(n.place)
	}
}

// Queued reports whether the job had to wait.
func (t *Turn) Queued() bool { return t.queued }

// Started reports whether the job may run.
func (t *Turn) Started() bool {
	select {
	case <-t.job.started:
		return true
	default:
		return false
	}
}

// Ready returns a channel that is closed when the job may run.
func (t *Turn) Ready() <-chan struct{} { return t.job.started }

// Leave ends the job, whether or not it has started. Each job ends with exactly one call of Leave, Abandon or End.
func (t *Turn) Leave() { t.end(0) }

// Abandon ends a job whose caller gave up before the job was done. If the job had started, it waited too long, and so
// have those behind it. The next few turns then go to the newest jobs, whose callers still have time.
func (t *Turn) Abandon() { t.end(overtakesPerLoss) }

// End calls Abandon if the job had to wait and the caller's context has ended, and otherwise Leave.
func (t *Turn) End(caller context.Context) {
	if t.queued && caller.Err() != nil {
		t.Abandon()
	} else {
		t.Leave()
	}
}

func (t *Turn) end(overtakes int) {
	s := t.set
	s.mu.Lock()
	defer s.mu.Unlock()

	ran := t.job.running > 0
	if caller := t.job.parent; !caller.served { // Among many callers, each has too few turns to waste one.
		caller.overtakes = max(caller.overtakes, overtakes)
	}
	if !ran || t.job.overtook { // Older jobs must get some turns, whatever the callers do.
		overtakes = 0
	}

	for n := &t.job; n != nil; n = n.parent {
		if ran {
			n.running--
			n.goLast() // Whoever has arrived in the meantime is next.
		} else {
			n.waiting--
		}

		if n.waiting > 0 { // A caller with more jobs reorders only its own.
			n.overtakes += overtakes
			overtakes = 0
		}
		if n.parent != nil && n.running+n.waiting == 0 {
			n.parent.members.Remove(n.place)
			delete(s.groups, n.address)
		}
	}

	s.startNext()
}
