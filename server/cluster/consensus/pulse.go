package consensus

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/internal/tick"
	"github.com/lockstep-kms/lockstep/transport"
)

// HeartbeatGap returns the interval between heartbeats for a given heartbeat timeout, for example 100 ms for a timeout
// of 350 ms. For longer timeouts, the interval is 100 ms or a fifth of the timeout, whichever is longer. A fifth is
// Raft's own longest interval. The interval grows no faster, because a follower may still be configured with a shorter
// timeout.
func HeartbeatGap(timeout time.Duration) time.Duration {
	return max(min(timeout*2/7, 100*time.Millisecond), timeout/5)
}

// heartbeatScheduler aligns the heartbeats to all followers so that they are sent together. Raft itself sends five to
// ten per timeout, on a separate schedule for each follower. The scheduler only delays heartbeats before they are sent.
// It never fakes or holds back a response, so the times of last contact stay correct on both sides.
type heartbeatScheduler struct {
	gap time.Duration
	due sync.Map // raft.ServerID -> time.Time of the next heartbeat, if the last one succeeded
}

// send waits until the follower's next heartbeat is due and then runs call. The first heartbeat is sent immediately, as
// is a heartbeat after a failure or a slow response.
func (p *heartbeatScheduler) send(ctx context.Context, id raft.ServerID, call func() error) error {
	if due, ok := p.due.LoadAndDelete(id); ok {
		transport.Pause(ctx, time.Until(due.(time.Time)))
	}
	next := time.Now().Add(tick.Until(p.gap))
	err := call()
	if err == nil {
		p.due.Store(id, next)
	}
	return err
}

// isHeartbeat reports whether q is a heartbeat, using the same test as Raft's transport.
func isHeartbeat(q *raft.AppendEntriesRequest) bool {
	return q.PrevLogEntry == 0 && q.PrevLogTerm == 0 && len(q.Entries) == 0 && q.LeaderCommitIndex == 0
}
