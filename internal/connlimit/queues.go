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
	opened        time.Time
	authenticated bool
	excess        int           // its memory beyond MinCost
	removed       chan struct{} // closed when the entry leaves the Pool

	state        state
	source       *[states]queue // the queues of its address, unless it is unlisted
	older, newer *entry         // its neighbors in its queue
	lastMove     uint64         // queues.moves when it entered its state

	// These fields are valid in the state arriving.
	arrival      *list.Element // in Pool.arrivals
	arrivalBegan time.Time
}

// queue holds the entries of one source in one state. Every request moves an entry twice, and a list.List would
// allocate each time.
type queue struct {
	oldest, newest *entry
	length         int
	rank           int // index in the state's ranking, unless the queue is empty
}

func (q *queue) push(e *entry) {
	e.older = q.newest
	if e.older == nil {
		q.oldest = e
	} else {
		e.older.newer = e
	}
	q.newest = e
	q.length++
}

func (q *queue) remove(e *entry) {
	if e.older == nil {
		q.oldest = e.newer
	} else {
		e.older.newer = e.newer
	}

	if e.newer == nil {
		q.newest = e.older
	} else {
		e.newer.older = e.older
	}

	e.older, e.newer = nil, nil
	q.length--
}

// queues finds the connection to evict without a scan, because a flood asks for one with every new connection.
type queues struct {
	bySource map[netip.Prefix]*[states]queue
	longest  [states]ranking
	total    [states]int
	moves    uint64 // orders entries by age, which is cheaper than reading the clock
}

// victim returns the entry to evict for a new connection from a source, or nil if that connection is to be refused.
// There must be at least one entry.
func (q *queues) victim(newcomer netip.Prefix) *entry {
	if r := q.longest[anonymous]; len(r) > 0 {
		return r[0].oldest
	}
	// The least harmful state goes first, unless one source has taken most of the pool in a more harmful one.
	var heaviest *[states]queue
	threshold := 0
	for s := idle; s <= busy; s++ {
		if r := q.longest[s]; len(r) > 0 && r[0].length > threshold {
			heaviest = q.bySource[r[0].oldest.from]
		}
		threshold = 2 * (threshold + q.total[s])
	}
	for s := idle; s < busy; s++ {
		if heaviest[s].length > 0 {
			return heaviest[s].oldest
		}
	}
	if heaviest[busy].length > 2*q.heldBy(newcomer)+1 {
		return heaviest[busy].oldest
	}
	if own := q.bySource[newcomer]; own != nil && own[idle].length > 0 {
		return own[idle].oldest
	}
	return nil
}

func (q *queues) heldBy(from netip.Prefix) (n int) {
	if source := q.bySource[from]; source != nil {
		for s := range source {
			n += source[s].length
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

	q.moves++
	e.state = to
	e.lastMove = q.moves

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
	q.push(e)
	if q.length == 1 {
		heap.Push(r, q)
	} else {
		heap.Fix(r, q.rank)
	}
}

func (r *ranking) remove(q *queue, e *entry) {
	q.remove(e)
	if q.length == 0 {
		heap.Remove(r, q.rank)
	} else {
		heap.Fix(r, q.rank)
	}
}

func (r ranking) Len() int { return len(r) }

func (r ranking) Less(i, j int) bool {
	if r[i].length != r[j].length {
		return r[i].length > r[j].length
	}
	return r[i].oldest.lastMove < r[j].oldest.lastMove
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
