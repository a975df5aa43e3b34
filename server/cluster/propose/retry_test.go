package propose

import (
	"context"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
)

func TestOnlyOwnTransactionsAreRetried(t *testing.T) {
	pr := New(t.Context(), Config{})
	for _, remote := range []bool{false, true} {
		p := newPending(nil, nil)
		p.remote = remote
		p.state.Store(inFlight)
		if again := pr.handleFailure(p, rpc.Errorf(rpc.KindNotLeader, "deposed"), false); again == remote {
			t.Errorf("forwarded: %t, retried: %t", remote, again)
		}
	}
}

// Raft names a node as the leader before that node is ready to lead.
func TestNewLeaderDoesNotForwardToItself(t *testing.T) {
	pr := New(t.Context(), Config{Name: "a", Leader: func() string { return "a" },
		LeaderClock: func() func() int64 { return nil }})
	if err := pr.queue.push(false, newPending(nil, nil)); err != nil {
		t.Fatal(err)
	}
	if pr.send() || !pr.queue.hasItems() {
		t.Error("the transaction has left the queue")
	}
}

// The first attempt is lost on its way back, and the second one is refused.
func TestOnlyAStateThatWouldRememberDeniesAnAttempt(t *testing.T) {
	for name, c := range map[string]struct {
		lost, newEpoch bool
		status         fsm.Status
		based          int64
		unknown        bool
	}{
		"after an election":             {lost: true, status: fsm.Conflict},
		"after a restore":               {lost: true, newEpoch: true, status: fsm.Conflict, unknown: true},
		"out of its window":             {lost: true, status: fsm.Stale, based: 1 << 40, unknown: true},
		"a revision that is too low":    {lost: true, status: fsm.Stale},
		"remembered":                    {lost: true, newEpoch: true, status: fsm.Repeated},
		"sent once, to a restored node": {newEpoch: true, status: fsm.Conflict},
	} {
		state := fsm.New(fsm.Options{})
		pr := New(t.Context(), Config{Name: "a", FSM: state, Timeout: time.Minute,
			Boot: func() time.Duration { return time.Hour }, CheckCanPropose: func() error { return nil },
			Leader: func() string { return "b" }, LeaderClock: func() func() int64 { return nil },
			Forward: func(context.Context, string, [][]byte) ([]Result, error) {
				if c.lost {
					c.lost = false
					return []Result{{Kind: rpc.KindOutcomeUnknown}}, nil
				}
				if c.newEpoch {
					state.BeginEpoch(fsm.NextEpoch(1<<40, 0, fsm.FirstEpoch))
				}
				return []Result{{Status: c.status}}, nil
			}})
		go pr.Run()

		write := fsm.Write{Kind: fsm.KindSetting, ID: "s", Revision: 1, Term: 1, Body: []byte{0}}
		txn := &fsm.Txn{ID: fsm.TxnID{1}, Event: "test", Based: c.based, Writes: []fsm.Write{write}}
		o, err := pr.Propose(t.Context(), txn, false)
		if (rpc.KindOf(err) == rpc.KindOutcomeUnknown) != c.unknown || (!c.unknown && o.Status != c.status) {
			t.Errorf("%s: got %+v, %v; want an unknown outcome: %t", name, o, err, c.unknown)
		}
	}
}
