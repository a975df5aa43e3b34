package door

import (
	"bytes"
	"sync"

	"github.com/lockstep-kms/lockstep/kms"
)

const (
	// placesPerSlot is the size of the waiting room, as a multiple of Config.Concurrency.
	placesPerSlot = 4
	// A large request takes several places, which bounds the bodies even on a node without a memory limit.
	bytesPerPlace = 32 << 10
	// minWaitingMemory lets a few requests wait even on a node whose state fills its memory.
	minWaitingMemory = 4 << 20
	// A request that has waited goes on with a smaller reservation, for its body and the decoded message. A batch of
	// small items holds more than that for each item and its result.
	waitingMemoryPerByte = 8
	waitingMemoryPerItem = 1 << 10
)

func errNoMemoryToWait() error {
	return kms.Busy("The waiting requests have used up their share of the node's memory. Send fewer at a time, or " +
		"use another node.")
}

// waitingRoom counts the requests that have given up their slots because they wait for something slow. Each belongs to
// shares, such as an account and a caller. A request gets a place while its shares together hold less than twice of
// what is still free. So a lone burst can use much of the room, and yet no share can fill it.
type waitingRoom struct {
	places int

	mu      sync.Mutex
	total   holding
	byShare map[string]holding // holds no zero values
}

type holding struct {
	places, bytes int64
	unreserved    int64 // the bytes of requests that found no spare memory
}

func (h holding) plus(o holding) holding {
	return holding{h.places + o.places, h.bytes + o.bytes, h.unreserved + o.unreserved}
}

// place is a request's Slot in the waiting room.
type place struct {
	room   *waitingRoom
	shares []string
	holding
}

// MoveToWaitingRoom exchanges the request's slot for a place in the waiting room, or returns why it may not go on
// waiting. Another goroutine may call it while the request's own is blocked.
func (a *Admission) MoveToWaitingRoom(shares ...string) error {
	w, m := &a.door.waiting, a.door.memory
	w.mu.Lock()
	defer w.mu.Unlock()

	if a.limiter == nil {
		return nil
	}
	if a.limiter != a.door.Serving { // It needs its slot afterwards, as with wait=all, so it leaves half to others.
		if 2*(a.limiter.InUse()-1) >= a.limiter.Limit() {
			return errBusy()
		}
		return nil
	}

	var held holding
	for _, share := range shares {
		held = held.plus(w.byShare[share])
	}
	if held.places/2 >= int64(w.places)-w.total.places {
		return errBusy()
	}
	if m.spare != nil && held.bytes/2 >= max(m.spare()-m.reserved.Load(), minWaitingMemory-w.total.unreserved) {
		return errNoMemoryToWait()
	}

	if m.spare != nil && a.memory.lane == nil && a.size() > maxUsualRequest {
		unused := a.unusedMemory()
		a.memory.bytes -= unused
		m.reserved.Add(-unused)
	}

	p := &place{room: w, shares: shares, holding: holding{places: 1, bytes: a.memory.bytes}}
	p.places += int64(a.size() / bytesPerPlace)
	if a.memory.lane != nil && a.size()+a.memory.stored <= maxUsualRequest {
		release(&a.memory.lane)
		p.unreserved = int64(memoryPerRequest + memoryPerByte*a.size())
		p.bytes += p.unreserved
	}

	w.add(shares, p.holding)
	release(&a.slot)
	release(&a.largeBodySlot)
	a.slot, a.limiter = p, nil
	return nil
}

// unusedMemory returns the part of its reservation that a waiting request does not need.
func (a *Admission) unusedMemory() int64 {
	items := bytes.Count(a.Body, []byte("{")) // an upper bound
	needed := max(waitingMemoryPerByte*a.size(), waitingMemoryPerItem*items)
	return int64(max(0, memoryPerByte*a.size()-needed))
}

// add changes what the shares hold. The caller holds mu.
func (w *waitingRoom) add(shares []string, h holding) {
	w.total = w.total.plus(h)
	for _, share := range shares {
		w.byShare[share] = w.byShare[share].plus(h)
		if w.byShare[share].places == 0 {
			delete(w.byShare, share)
		}
	}
}

// Release implements Slot.
func (p *place) Release() {
	p.room.mu.Lock()
	defer p.room.mu.Unlock()

	p.room.add(p.shares, holding{-p.places, -p.bytes, -p.unreserved})
}
