package consensus

import (
	"io"
	"net"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/internal/platform"
)

// TestConfine sends a follower a request from a new leader. The follower's last entries exist on no other node, and the
// request ends before them.
func TestConfine(t *testing.T) {
	follower := func(t *testing.T, q *raft.AppendEntriesRequest) (applied uint64) {
		t.Helper()
		c := raft.DefaultConfig()
		c.LocalID, c.Logger = "follower", hclog.New(&hclog.LoggerOptions{Output: io.Discard})
		store, snapshots := raft.NewInmemStore(), raft.NewInmemSnapshotStore()
		address, transport := raft.NewInmemTransport("")
		_, leader := raft.NewInmemTransport("")
		leader.Connect(address, transport)
		members := raft.Configuration{Servers: []raft.Server{{ID: "follower", Address: address}, {ID: "leader", Address: leader.LocalAddr()}}}
		if err := raft.BootstrapCluster(c, store, store, snapshots, transport, members); err != nil {
			t.Fatal(err)
		}
		for index := uint64(2); index <= 5; index++ {
			if err := store.StoreLog(&raft.Log{Index: index, Term: 1, Type: raft.LogNoop}); err != nil {
				t.Fatal(err)
			}
		}
		r, err := raft.NewRaft(c, nil, store, store, snapshots, transport)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = r.Shutdown().Error() }()
		var a raft.AppendEntriesResponse
		if err := leader.AppendEntries("follower", address, q, &a); err != nil || !a.Success {
			t.Fatal(a, err)
		}
		return r.CommitIndex()
	}
	request := func() *raft.AppendEntriesRequest {
		return &raft.AppendEntriesRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("leader"), Addr: []byte("leader")},
			Term: 2, PrevLogEntry: 2, PrevLogTerm: 1, Entries: []*raft.Log{{Index: 3, Term: 1, Type: raft.LogNoop}}, LeaderCommitIndex: 9}
	}
	if got := follower(t, request()); got != 5 {
		t.Logf("Raft has learned it: the follower commits up to %d by itself", got)
	}
	confined := request()
	capCommitIndex(confined)
	if got := follower(t, confined); got != 3 {
		t.Errorf("the follower commits up to %d, and has 3 entries in common with the leader", got)
	}
	empty := &raft.AppendEntriesRequest{PrevLogEntry: 7, LeaderCommitIndex: 9}
	if capCommitIndex(empty); empty.LeaderCommitIndex != 7 {
		t.Errorf("without entries %d are committed", empty.LeaderCommitIndex)
	}
}

// oneTarget is a stream layer whose connections all lead to one listener.
type oneTarget struct {
	net.Listener
	to net.Addr
}

func (s oneTarget) Dial(raft.ServerAddress, time.Duration) (net.Conn, error) {
	return net.Dial("tcp", s.to.String())
}

// A request is confined on every path, even if the node at the other end does not confine it.
func TestEveryWayIsConfined(t *testing.T) {
	for name, way := range map[string]struct{ sender, pipelined bool }{"sent": {true, false}, "pipelined": {true, true}, "received": {}} {
		t.Run(name, func(t *testing.T) {
			var target net.Addr
			end := func(confines bool) raft.Transport {
				l, err := net.Listen("tcp", "127.0.0.1:0")
				if err != nil {
					t.Fatal(err)
				}
				if target == nil {
					target = l.Addr()
				}
				plain := raft.NewNetworkTransport(oneTarget{l, target}, 1, time.Minute, io.Discard)
				t.Cleanup(func() { _ = plain.Close() })
				if !confines {
					return plain
				}
				n := &Node{Raft: new(raft.Raft), cfg: Config{Raft: raft.DefaultConfig(), Probe: NoProbe{}},
					ctx: t.Context(), running: make(chan struct{})}
				n.signals.commitIndexIn = func(uint64) uint64 { return 0 }
				n.cfg.Boot, n.incoming = platform.BootClock, make(chan raft.RPC)
				n.progress = &progressStore{}
				n.checkedBy.Store(raft.ServerAddress(""), true) // The request names no leader.
				n.firstReportsDone = n.running
				close(n.running)
				return newRaftTransport(n, plain, nil)
			}
			follower, leader := end(!way.sender), end(way.sender)
			committed := make(chan uint64, 1)
			go func() {
				asked := <-follower.Consumer()
				committed <- asked.Command.(*raft.AppendEntriesRequest).LeaderCommitIndex
				asked.Respond(&raft.AppendEntriesResponse{Success: true}, nil)
			}()
			q, a := &raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 7, LeaderCommitIndex: 9}, new(raft.AppendEntriesResponse)
			if way.pipelined {
				p, err := leader.AppendEntriesPipeline("id", "follower")
				if err != nil {
					t.Fatal(err)
				}
				defer p.Close()
				if _, err := p.AppendEntries(q, a); err != nil {
					t.Fatal(err)
				}
			} else if err := leader.AppendEntries("id", "follower", q, a); err != nil {
				t.Fatal(err)
			}
			if got := <-committed; got != 7 {
				t.Errorf("the follower is to commit up to %d, and has 7 entries in common with the leader", got)
			}
		})
	}
}
