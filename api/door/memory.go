package door

import (
	"sync/atomic"

	"github.com/lockstep-kms/lockstep/kms"
)

// A request reserves memoryPerRequest bytes, and memoryPerByte more for each byte of its URL and body. This estimates
// what it holds at one time, which is less than all that it allocates.
const (
	memoryPerRequest = 64 << 10
	memoryPerByte    = 32
)

// maxUsualRequest is the size of the URL and body up to which a request counts as usual. It covers the encryption of
// 4,096 bytes.
const maxUsualRequest = 8 << 10

// errShortOfMemory is the refusal of a request for which the node has no memory. It is never modified.
var errShortOfMemory error = kms.Busy(
	"The node is short of memory and is limiting concurrent requests. Try again later, or use another node.")

// memoryBudget shares the node's spare memory among the requests in progress.
type memoryBudget struct {
	spare    func() int64 // Config.SpareMemory
	reserved atomic.Int64
	shed     atomic.Uint64 // requests that were refused
	// Requests that find no memory to reserve use these lanes. A node whose state fills its memory therefore still
	// serves a few requests at a time, and other requests cannot crowd out the essential ones.
	ordinary, essential lanes
}

// lanes holds the slots for requests that have reserved no memory.
type lanes struct{ usual, large *Limiter }

func newMemoryBudget(spare func() int64) *memoryBudget {
	return &memoryBudget{spare: spare,
		ordinary:  lanes{usual: NewLimiter(16), large: NewLimiter(1)},
		essential: lanes{usual: NewLimiter(32), large: NewLimiter(2)}}
}

// reservation is what one request holds of the memoryBudget.
type reservation struct {
	bytes  int64
	lane   Slot
	stored int // the most that Reserve has granted
}

// reserveMemory reserves cost more bytes for a request of the given size, or else a slot in the ordinary lanes. It
// reports whether it got either.
func (a *Admission) reserveMemory(size, cost int) bool {
	m := a.door.memory
	if m.spare == nil || a.memory.lane != nil {
		return true
	}
	if spare := m.spare(); m.reserved.Add(int64(cost)) <= spare {
		a.memory.bytes += int64(cost)
		return true
	}
	m.reserved.Add(-int64(cost))
	return a.takeLane(&m.ordinary, size)
}

// Reserve raises the memory that the request holds for stored data to the given number of bytes.
func (a *Admission) Reserve(bytes int) error {
	if bytes <= a.memory.stored {
		return nil
	}
	if a.size()+a.memory.stored <= maxUsualRequest { // The request no longer counts as usual.
		release(&a.memory.lane)
	}
	if !a.reserveMemory(bytes, bytes-a.memory.stored) {
		a.refusal = errShortOfMemory
		return a.refusal
	}
	a.memory.stored = bytes
	return nil
}

// takeLane takes a slot in l for a request of the given size, and reports whether one was free.
func (a *Admission) takeLane(l *lanes, size int) bool {
	g := l.usual
	if size > maxUsualRequest {
		g = l.large
	}
	a.memory.lane = a.door.acquireWithin(0, g, a.request) // Waiting would hold memory that the node lacks.
	return a.memory.lane != nil
}

func (a *Admission) releaseMemory() {
	m := a.door.memory
	if a.memory.bytes != 0 {
		m.reserved.Add(-a.memory.bytes)
		a.memory.bytes = 0
	}
	release(&a.memory.lane)
}

// Shed returns the number of requests that were refused because the node was short of memory.
func (d *Door) Shed() uint64 { return d.memory.shed.Load() }
