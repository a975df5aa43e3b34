package propose

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/transport"
)

func TestQueue(t *testing.T) {
	q := newQueue()
	var all []*pendingTxn
	for range 10 {
		p := &pendingTxn{encoded: make([]byte, 10), done: make(chan struct{})}
		all = append(all, p)
	}
	if err := q.push(false, all...); err != nil {
		t.Fatal(err)
	}
	any := func(*pendingTxn) bool { return true }
	all[0].state.Store(abandoned)
	if got := q.take(35, 100, any); len(got) != 3 || got[0] != all[1] {
		t.Fatalf("took %d by bytes", len(got))
	}
	if got := q.take(1000, 2, any); len(got) != 2 || got[0] != all[4] {
		t.Fatalf("took %d by number", len(got))
	}
	if got := q.take(1, 100, any); len(got) != 1 {
		t.Fatalf("took %d of which one does not fit", len(got))
	}
	all[7].remote = true
	if got := q.take(1000, 100, func(p *pendingTxn) bool { return p.remote }); len(got) != 1 || got[0] != all[7] {
		t.Fatal("took what was not wanted")
	}
	if got := q.take(1000, 100, any); len(got) != 2 || q.hasItems() {
		t.Fatalf("took %d at last", len(got))
	}
	for range 2 {
		if err := q.push(false, make([]*pendingTxn, maxQueued+1)...); rpc.KindOf(err) != rpc.KindThrottled {
			t.Errorf("more than it holds: %v", err)
		}
	}
	if err := q.push(false, make([]*pendingTxn, maxQueued)...); err != nil {
		t.Error(err)
	}
	if waiting, refused := q.depth(); waiting != maxQueued || refused != 2*(maxQueued+1) {
		t.Errorf("%d wait, %d were refused", waiting, refused)
	}
	q.close()
	if err := q.push(true, all[0]); rpc.KindOf(err) != rpc.KindClosed {
		t.Errorf("after it was closed: %v", err)
	}
}

// A proposal that its caller abandons while it is in flight must not be proposed again.
func TestRetries(t *testing.T) {
	pr := New(t.Context(), Config{Boot: func() time.Duration { return time.Second }})
	for _, tt := range []struct {
		name           string
		remote, logged bool
		state          int32
		err            error
		again          bool
		kind           rpc.Kind // the error kind, if the proposal is finished
		unknown        bool
	}{
		{"not logged", false, false, inFlight, rpc.Errorf(rpc.KindNotLeader, "x"), true, "", false},
		{"logged", false, true, inFlight, errors.New("x"), true, "", true},
		{"abandoned", false, true, abandoned, errors.New("x"), false, "", true},
		{"final", false, false, inFlight, rpc.Errorf(rpc.KindSplit, "x"), false, rpc.KindSplit, false},
		{"remote, not logged", true, false, inFlight, errors.New("x"), false, rpc.KindNotLeader, false},
		{"remote, logged", true, true, inFlight, errors.New("x"), false, rpc.KindOutcomeUnknown, true},
		{"remote, final", true, false, inFlight, rpc.Errorf(rpc.KindSplit, "x"), false, rpc.KindSplit, false},
	} {
		p := &pendingTxn{remote: tt.remote, done: make(chan struct{})}
		p.state.Store(tt.state)
		if got := pr.handleFailure(p, tt.err, tt.logged); got != tt.again {
			t.Errorf("%s: again %v", tt.name, got)
		}
		if rpc.KindOf(p.err) != tt.kind || p.maybeLogged.Load() != tt.unknown {
			t.Errorf("%s: error %v, unknown %v", tt.name, p.err, p.maybeLogged.Load())
		}
	}
}

// A definite failure differs from an unknown outcome: only the listed errors prove that a proposal is in no log.
func TestNeverLogged(t *testing.T) {
	for err, want := range map[error]bool{
		raft.ErrNotLeader: true, raft.ErrEnqueueTimeout: true, raft.ErrLeadershipTransferInProgress: true,
		raft.ErrLeadershipLost: false, raft.ErrRaftShutdown: false, raft.ErrAbortedByRestore: false, errors.New("disk"): false,
	} {
		if neverLogged(err) != want {
			t.Errorf("%v: never logged %v", err, !want)
		}
	}
	for err, want := range map[error]bool{
		&transport.RemoteError{Code: string(rpc.KindNotLeader)}:      true,
		&transport.RemoteError{Code: string(rpc.KindThrottled)}:      true,
		&transport.RemoteError{Code: transport.CodeDeadline}:         false,
		&transport.RemoteError{Code: transport.CodeFailed}:           false,
		&transport.RemoteError{Code: string(rpc.KindOutcomeUnknown)}: false,
		&transport.CallError{Sent: true, Err: errors.New("reset")}:   false,
	} {
		if isBatchRefusal(err) != want {
			t.Errorf("%v: refused whole %v", err, !want)
		}
	}
}

// logged is the future of an entry that Raft has applied.
type logged struct{ outcomes any }

func (l logged) Error() error  { return nil }
func (l logged) Index() uint64 { return 1 }
func (l logged) Response() any { return l.outcomes }

// A node can act as leader even while all its forwarding slots are in use.
func TestForwardsDoNotHoldUpALeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		state := fsm.New(fsm.Options{})
		var leads atomic.Bool
		pr := New(t.Context(), Config{
			Name: "a", FSM: state, Boot: func() time.Duration { return time.Second }, Timeout: time.Hour,
			CheckCanPropose: func() error { return nil }, CheckDigestSplit: func() error { return nil },
			LeaderClock: func() func() int64 {
				if leads.Load() {
					return func() int64 { return 1 }
				}
				return nil
			},
			Submit: func(entry []byte) raft.ApplyFuture {
				return logged{state.Apply(&raft.Log{Index: 1, Type: raft.LogCommand, Data: entry})}
			},
			Leader: func() string { return "b" },
			Forward: func(ctx context.Context, _ string, _ [][]byte) ([]Result, error) {
				<-ctx.Done() // The leader hangs.
				return nil, ctx.Err()
			},
		})
		go pr.Run()
		done := make(chan error, maxForwards+1)
		for i := range byte(maxForwards + 1) {
			txn := &fsm.Txn{
				ID: fsm.TxnID{i + 1}, Event: "test.written",
				Writes: []fsm.Write{{Kind: fsm.KindSetting, ID: "x", Term: 1, Revision: uint64(i + 1), Body: []byte("x")}},
			}
			go func() {
				out, err := pr.Propose(t.Context(), txn, false)
				if err == nil && out.Status != fsm.Applied {
					err = fmt.Errorf("%+v", out)
				}
				done <- err
			}()
			synctest.Wait()
		}
		if len(pr.forwardSlots) != maxForwards || !pr.queue.hasItems() {
			t.Fatalf("%d batches are on their way: %v", len(pr.forwardSlots), <-done)
		}
		leads.Store(true)
		select {
		case err := <-done:
			if err != nil {
				t.Error(err)
			}
		case <-time.After(time.Minute):
			t.Error("it waits for the leader that hangs")
		}
	})
}

func TestBatchWaitsForHalfOfTheCallers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		begun, sent, answer := time.Now(), make(chan int, 100), make(chan struct{})
		pr := New(t.Context(), Config{
			Name: "a", Boot: func() time.Duration { return time.Since(begun) }, Timeout: time.Hour,
			LeaderClock: func() func() int64 { return nil }, Leader: func() string { return "b" },
			Forward: func(_ context.Context, _ string, txns [][]byte) ([]Result, error) {
				sent <- len(txns)
				<-answer
				return make([]Result, len(txns)), nil
			},
		})
		go pr.Run()
		defer close(answer)
		come := func(n int, want ...int) {
			t.Helper()
			batch := make([]*pendingTxn, n)
			for i := range batch {
				batch[i] = newPending(nil, nil)
			}
			if err := pr.queue.push(false, batch...); err != nil {
				t.Fatal(err)
			}
			var got []int
			for synctest.Wait(); len(sent) > 0; {
				got = append(got, <-sent)
			}
			if !slices.Equal(got, want) {
				t.Fatalf("batches of %v left, want %v", got, want)
			}
		}
		come(16, 16)
		come(15)
		come(1, 16) // Half of the callers have arrived.
		come(1)
		<-time.After(maxBatchDelay - 1)
		come(0)
		<-time.After(1)
		come(0, 1) // The leader is slow, and no other caller arrives.
		for range 3 {
			answer <- struct{}{}
		}
		come(0)
		come(1)       // The other callers just got their responses, and may come back.
		for range 3 { // They arrive one at a time, as on a busy machine.
			<-time.After(idleBatchDelay - 1)
			come(1)
		}
		<-time.After(idleBatchDelay)
		come(0, 4)
		for range 12 { // The remaining callers do not come back.
			answer <- struct{}{}
			if err := pr.queue.push(false, newPending(nil, nil)); err != nil {
				t.Fatal(err)
			}
			<-sent
		}
		come(1, 1)
	})
}
