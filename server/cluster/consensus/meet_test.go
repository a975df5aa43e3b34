package consensus

import (
	"errors"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/internal/platform"
)

func TestMeetAtSnapshot(t *testing.T) {
	for name, c := range map[string]struct {
		snapshot logEnd
		prev     uint64
		entries  int
	}{
		"it follows the snapshot":     {logEnd{Term: 2, Index: 10}, 0, 2},
		"it has the snapshot's end":   {logEnd{Term: 3, Index: 11}, 0, 1},
		"it ends with it":             {logEnd{Term: 4, Index: 12}, 0, 0},
		"it ends before":              {logEnd{Term: 4, Index: 13}, 10, 2},
		"it begins later":             {logEnd{Term: 2, Index: 9}, 10, 2},
		"it follows another history":  {logEnd{Term: 1, Index: 10}, 10, 2},
		"it has another entry as end": {logEnd{Term: 2, Index: 11}, 10, 2},
	} {
		q := &raft.AppendEntriesRequest{PrevLogEntry: 10, PrevLogTerm: 2, Entries: []*raft.Log{{Index: 11, Term: 3}, {Index: 12, Term: 4}}}
		rebaseOnSnapshot(q, c.snapshot)
		if q.PrevLogEntry != c.prev || len(q.Entries) != c.entries || c.entries > 0 && q.Entries[c.entries-1].Index != 12 {
			t.Errorf("%s: %d entries after %d", name, len(q.Entries), q.PrevLogEntry)
		}
	}
}

// Raft backs up to earlier entries after a refusal, but not after an error.
func TestOnlyAMismatchSendsTheLeaderBack(t *testing.T) {
	for name, c := range map[string]struct {
		answer raft.AppendEntriesResponse
		want   error
	}{
		"stored":       {raft.AppendEntriesResponse{Term: 2, Success: true}, nil},
		"mismatch":     {raft.AppendEntriesResponse{Term: 2, NoRetryBackoff: true}, nil},
		"a later term": {raft.AppendEntriesResponse{Term: 3}, nil},
		"no room":      {raft.AppendEntriesResponse{Term: 2}, errNotStored},
	} {
		t.Run(name, func(t *testing.T) {
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			loop := raft.NewNetworkTransport(oneTarget{l, l.Addr()}, 1, time.Minute, io.Discard)
			defer loop.Close()
			go func() {
				asked := <-loop.Consumer()
				asked.Respond(&c.answer, nil)
			}()
			// The node is not running, so it handles no calls.
			cfg := Config{Raft: raft.DefaultConfig(), Boot: platform.BootClock}
			leader := newRaftTransport(&Node{cfg: cfg, ctx: t.Context()}, loop, nil)
			q := &raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 7, Entries: []*raft.Log{{Index: 8, Term: 2}}}
			if err := leader.AppendEntries("id", "follower", q, new(raft.AppendEntriesResponse)); !errors.Is(err, c.want) {
				t.Errorf("got %v, want %v", err, c.want)
			}
		})
	}
}

// A snapshot is skipped only if the follower's last entry matches the leader's log and is not older than the snapshot.
func TestNoSnapshotForAFollowerThatIsPastIt(t *testing.T) {
	t.Parallel()
	leader := startAlone(t, t.TempDir())
	before, snapshot, after, term := leader.write(), leader.write(), leader.write(), leader.CurrentTerm()
	for name, c := range map[string]struct {
		end  logEnd
		sent bool
	}{
		"it is past it":          {logEnd{term, after}, false},
		"it ends there":          {logEnd{term, snapshot}, false},
		"it is behind":           {logEnd{term, before}, true},
		"it has other entries":   {logEnd{term - 1, after}, true},
		"it has unknown entries": {logEnd{term, after + 100}, true},
	} {
		t.Run(name, func(t *testing.T) {
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			loop := raft.NewNetworkTransport(oneTarget{l, l.Addr()}, 1, time.Minute, io.Discard)
			defer loop.Close()
			var sent atomic.Bool
			go func() {
				for {
					select {
					case asked := <-loop.Consumer():
						if q, ok := asked.Command.(*raft.AppendEntriesRequest); ok {
							matches := q.PrevLogEntry == 0 || c.end == logEnd{q.PrevLogTerm, q.PrevLogEntry}
							asked.Respond(&raft.AppendEntriesResponse{Term: term, LastLog: c.end.Index, Success: matches}, nil)
							continue
						}
						sent.Store(true)
						asked.Respond(&raft.InstallSnapshotResponse{Term: term, Success: true}, nil)
					case <-t.Context().Done():
						return
					}
				}
			}()
			w := raftTransport{network: loop, n: leader.Node,
				followers: newFollowerWaiter(t.Context(), leader.leadsFollower)}
			q, a := &raft.InstallSnapshotRequest{Term: term, LastLogIndex: snapshot, LastLogTerm: term}, new(raft.InstallSnapshotResponse)
			if err := w.InstallSnapshot("id", "follower", q, a, strings.NewReader("")); err != nil || !a.Success || sent.Load() != c.sent {
				t.Errorf("sent: %v, success: %v, error: %v", sent.Load(), a.Success, err)
			}
		})
	}
}
