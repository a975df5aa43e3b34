package connlimit

import (
	"container/heap"
	"container/list"
	"net"
	"net/netip"
	"time"
)

// state says what a connection is doing. From anonymous on, evicting one does more and more harm.
type state int

const (
	unlisted  state = iota // pinned or closed
	anonymous              // unauthenticated, and idle or slower than Grace
	idle                   // authenticated, and between two requests
	arriving               // unauthenticated, and still within Grace
	busy                   // has a request in progress
	states
)

// entry is one connection of a Pool.
type entry struct {
	conn          net.Conn
	from          netip.Prefix
	authenticated bool
	excess        int           // its memory beyond MinCost
	removed       chan struct{} // closed when the entry leaves the Pool

	state          state
	source         *[states]queue // the queues of its address, unless it is unlisted
	since          time.Time      // of the state
	place, arrival *list.Element  // in its queue, and in Pool.arrivals
}

func oldest(l *list.List) *entry { return l.Front().Value.(*entry) }

// queue holds the entries of one source in one state, oldest first.
type queue struct {
	list.List
	rank int // index in the state's ranking, unless the queue is empty
}

// queues finds the connection to evict without a scan, because a flood asks for one with every new connection.
type queues struct {
	bySource map[netip.Prefix]*[states]queue
	longest  [states]ranking
	total    [states]int
}

// victim returns the entry to evict for a new connection from a source, or nil if that connection is to be refused.
// There must be at least one entry.
func (q *queues) victim(newcomer netip.Prefix) *entry {
	if r := q.longest[anonymous]; len(r) > 0 {
		return oldest(&r[0].List)
	}
	// The least harmful state goes first, unless one source has taken most of the pool in a more harmful one.
	var heaviest *[states]queue
	threshold := 0
	for s := idle; s <= busy; s++ {
		if r := q.longest[s]; len(r) > 0 && r[0].Len() > threshold {
			heaviest = q.bySource[oldest(&r[0].List).from]
		}
		threshold = 2 * (threshold + q.total[s])
	}
	for s := idle; s < busy; s++ {
		if heaviest[s].Len() > 0 {
			return oldest(&heaviest[s].List)
		}
	}
	if heaviest[busy].Len() > 2*q.heldBy(newcomer)+1 {
		return oldest(&heaviest[busy].List)
	}
	if own := q.bySource[newcomer]; own != nil && own[idle].Len() > 0 {
		return oldest(&own[idle].List)
	}
	return nil
}

func (q *queues) heldBy(from netip.Prefix) (n int) {
	if source := q.bySource[from]; source != nil {
		for s := range source {
			n += source[s].Len()
		}
	}
	return n
}

func (q *queues) move(e *entry, to state) {
	if e.state != unlisted {
		q.longest[e.state].remove(&e.source[e.state], e)
		q.total[e.state]--
	} else if e.source = q.bySource[e.from]; e.source == nil {
		e.source = new([states]queue)
		q.bySource[e.from] = e.source
	}
	e.state = to
	e.since = time.Now()
	if to != unlisted {
		q.longest[to].add(&e.source[to], e)
		q.total[to]++
	} else if q.heldBy(e.from) == 0 {
		delete(q.bySource, e.from)
	}
}

// ranking is a heap of queues that are not empty. The longest is first, and among equals that with the oldest entry.
type ranking []*queue

func (r *ranking) add(q *queue, e *entry) {
	e.place = q.PushBack(e)
	if q.Len() == 1 {
		heap.Push(r, q)
	} else {
		heap.Fix(r, q.rank)
	}
}

func (r *ranking) remove(q *queue, e *entry) {
	q.Remove(e.place)
	if q.Len() == 0 {
		heap.Remove(r, q.rank)
	} else {
		heap.Fix(r, q.rank)
	}
}

func (r ranking) Len() int { return len(r) }

func (r ranking) Less(i, j int) bool {
	if r[i].Len() != r[j].Len() {
		return r[i].Len() > r[j].Len()
	}
	return oldest(&r[i].List).since.Before(oldest(&r[j].List).since)
}

func (r ranking) Swap(i, j int) {
	r[i], r[j] = r[j], r[i]
	r[i].rank, r[j].rank = i, j
}

func (r *ranking) Push(q any) {
	q.(*queue).rank = len(*r)
	*r = append(*r, q.(*queue))
}

func (r *ranking) Pop() any {
	last := (*r)[len(*r)-1]
	*r = (*r)[:len(*r)-1]
	return last
}
