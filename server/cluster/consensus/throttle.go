package consensus

import (
	"context"
	"sync"
	"time"
)

// TCP fills the queue in front of a slow link, and every other message then waits behind a follower's entries or
// snapshot. Polls time out, so even nodes that are up to date lose their leases. The leader therefore limits the rate
// at which it writes to each follower. Heartbeats pass the same queue, and their delay shows how long it is.

const (
	minRate        = 8 << 10  // bytes a second that every link is expected to carry to each follower
	maxInitialRate = 8 << 20  // bytes a second
	initialWindow  = 16 << 10 // bytes in the first round trip, about as in TCP
	floodBytes     = 64 << 10 // bytes between two heartbeats that may have delayed the second, whatever the rate

	// A heartbeat is late if it takes maxQueueDelay longer than the quickest.
	maxQueueDelay = 100 * time.Millisecond
	// rateStep is the most that a burst, or one rise of the rate, adds to the queue. Once a heartbeat was late, the
	// rate rises beyond what the link has proven only by fineStep.
	rateStep, fineStep = 100 * time.Millisecond, 20 * time.Millisecond

	rateBackoff = 0.8  // share of the link's measured rate that is used after a late heartbeat
	idleRise    = 1.05 // factor by which a low rate recovers with each heartbeat, while it is not used up

	minChunk, maxChunk = 4 << 10, 256 << 10    // bytes that are written at once
	chunkTime          = 10 * time.Millisecond // the time that a chunk should take

	timeoutMemory = time.Hour // see timeFor
)

// throttle paces the large writes to one follower.
type throttle struct {
	heartbeatEnded signal

	mu       sync.Mutex    // guards all fields below
	rate     float64       // bytes a second
	proven   float64       // the highest rate that the link has carried in time since it was last idle
	overshot bool          // a heartbeat was late since then
	next     time.Time     // when the next chunk is due
	written  int           // bytes since the last heartbeat was sent
	limited  bool          // the rate has held a chunk back since then
	quickest time.Duration // the round trip without a queue
	sent     time.Time     // when the heartbeat in flight was sent; zero if there is none
	answered time.Time     // when a heartbeat last got a response; zero before the first
	timedOut time.Time     // when a large call last timed out
}

func newThrottle() *throttle { return &throttle{rate: maxInitialRate} }

// heartbeat runs call, which sends a heartbeat, and adjusts the rate to the time that it took.
func (t *throttle) heartbeat(call func() error) error {
	begun := time.Now()
	t.mu.Lock()
	ahead, limited := t.written, t.limited
	t.written, t.limited = 0, false
	t.sent = begun
	t.mu.Unlock()

	err := call()

	defer t.heartbeatEnded.fire()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.sent = time.Time{}
	if err == nil {
		t.adjust(time.Since(begun), ahead, limited)
		t.answered = time.Now()
	} else if time.Since(begun) > t.quickest+time.Second { // The queue may be too long for any heartbeat.
		t.rate = minRate
	}
	return err
}

// adjust sets the rate after a heartbeat that took roundTrip. The given bytes were written between the previous
// heartbeat and this one, and limited says whether the rate held them back. The caller holds mu.
func (t *throttle) adjust(roundTrip time.Duration, bytes int, limited bool) {
	round := max(time.Since(t.answered), rateStep).Seconds()
	delivered := float64(bytes) / round
	late := !t.answered.IsZero() && roundTrip > t.quickest+maxQueueDelay
	switch {
	case late && t.rate > minRate && (limited || bytes >= floodBytes):
		t.overshot = true
		t.proven = rateBackoff * min(t.proven, t.rate)
		t.rate = rateBackoff * min(t.rate, delivered)
	case limited && !late:
		t.quickest = min(t.quickest, roundTrip)
		t.proven = max(t.proven, delivered)
		quick, fine := t.rate*(1+rateStep.Seconds()/round), t.rate*(1+fineStep.Seconds()/round)
		if t.overshot {
			quick = min(quick, t.proven)
		}
		t.rate = max(fine, quick)
	default:
		if late || t.answered.IsZero() || roundTrip < t.quickest { // Sending less would not shorten this round trip.
			t.quickest = roundTrip
		}
		// The link may have changed while it was hardly used, so the rate returns to that of an unknown link.
		initial := min(initialWindow/roundTrip.Seconds(), maxInitialRate)
		t.rate = min(t.rate*idleRise, max(initial, 2*delivered))
		if bytes == 0 && !late {
			t.proven, t.overshot = 0, false
		}
	}
	t.rate = max(t.rate, minRate)
}

// timeFor returns the time that the given bytes may need to arrive. That is judged by the rate, so that a dead
// connection on a fast link ends soon. But heartbeats do not show the speed of a link that queues each connection by
// itself, so after a timeout the link is taken for the slowest.
func (t *throttle) timeFor(bytes int) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	rate := max(t.rate/4, minRate)
	if time.Since(t.timedOut) < timeoutMemory {
		rate = minRate
	}
	return time.Duration(float64(bytes) / rate * float64(time.Second))
}

func (t *throttle) noteTimeout() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.timedOut = time.Now()
}

// take waits until a part of a write of the given size is due, and returns the size of that part. It waits for as long
// as a heartbeat is late.
func (t *throttle) take(ctx context.Context, size int) (int, error) {
	for {
		ended := t.heartbeatEnded.next()
		chunk, wait := t.reserve(size)
		if chunk > 0 {
			return chunk, nil
		}
		select {
		case <-ended:
		case <-time.After(wait):
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
}

// reserve returns either the number of bytes that may be written now, or the time to wait.
func (t *throttle) reserve(size int) (chunk int, wait time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	if !t.sent.IsZero() && !t.answered.IsZero() && now.Sub(t.sent) > t.quickest+maxQueueDelay {
		return 0, rpcTimeout
	}
	if now.Before(t.next) {
		t.limited = true
		return 0, t.next.Sub(now)
	}
	if earliest := now.Add(-rateStep); t.next.Before(earliest) {
		t.next = earliest
	}
	chunk = min(size, max(minChunk, int(min(t.rate*chunkTime.Seconds(), maxChunk))))
	t.next = t.next.Add(time.Duration(float64(chunk) / t.rate * float64(time.Second)))
	t.written += chunk
	return chunk, 0
}
