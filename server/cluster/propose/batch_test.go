package propose

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/fsm"
)

func TestLeaderLetsOnlyItsOwnCrowdWait(t *testing.T) {
	for name, c := range map[string]struct {
		callers, waiting int
		forwarded        bool
		delay            time.Duration
	}{
		"one caller":      {1, 1, false, 0},
		"one of many":     {16, 1, false, idleBatchDelay},
		"half of many":    {16, 8, false, 0},
		"a forwarded one": {16, 1, true, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			submitted := make(chan time.Time, 1)
			allowed := func() error { return nil }
			pr := New(t.Context(), Config{FSM: fsm.New(fsm.Options{}), Boot: func() time.Duration { return 1 },
				CheckCanPropose: allowed, CheckDigestSplit: allowed,
				LeaderClock: func() func() int64 { return time.Now().UnixMilli },
				Submit:      func([]byte) raft.ApplyFuture { submitted <- time.Now(); return nil }})
			pr.peakCallers = c.callers
			for range c.waiting {
				p := newPending(&fsm.Txn{ID: fsm.TxnID{1}, Event: "test"}, nil)
				p.remote = c.forwarded
				if err := pr.queue.push(false, p); err != nil {
					t.Fatal(err)
				}
			}
			began := time.Now()
			go pr.dispatch()
			if delay := (<-submitted).Sub(began); delay != c.delay {
				t.Errorf("%s: submitted after %v, want %v", name, delay, c.delay)
			}
		})
	}
}
