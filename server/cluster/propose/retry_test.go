package propose

import (
	"testing"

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
