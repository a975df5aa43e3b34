package consensus

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/internal/tick"
	"github.com/lockstep-kms/lockstep/transport"
)

// HeartbeatGap is the time between two heartbeats to a follower that waits for timeout: 100 ms of 350. With longer timeouts it is no
// longer than Raft's own, since a follower may still have the shorter one.
func HeartbeatGap(timeout time.Duration) time.Duration {
	return max(min(timeout*2/7, 100*time.Millisecond), timeout/5)
}

// pulse has the heartbeats to all followers leave together. Raft sends five to ten in each timeout, to each follower at moments of its own.
// A heartbeat is only ever held before it is sent, so neither side believes in a contact that did not take place.
type pulse struct {
	gap time.Duration
	due sync.Map // raft.ServerID -> time.Time: the beat after the last heartbeat, if that was answered
}

// send makes a heartbeat's call when it is due. The first one goes at once, and so does one after a failure or a slow answer.
func (p *pulse) send(ctx context.Context, id raft.ServerID, call func() error) error {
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

// isHeartbeat tells heartbeats from other requests as Raft's transport does.
func isHeartbeat(q *raft.AppendEntriesRequest) bool {
	return q.PrevLogEntry == 0 && q.PrevLogTerm == 0 && len(q.Entries) == 0 && q.LeaderCommitIndex == 0
}
