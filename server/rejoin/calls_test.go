package rejoin

import (
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/testutil/wait"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/server/cluster"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/server/memory"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/servicetest"
	"github.com/lockstep-kms/lockstep/storage"
	"github.com/lockstep-kms/lockstep/transport"
)

// startNode runs the node a1 on the data directory at path. It also expects the absent peers, which it cannot resolve.
func startNode(t *testing.T, path string, absent ...cluster.Peer) (n *Node, stop func()) {
	t.Helper()
	ca, err := transport.NewCA("test", transport.Validity{})
	check(t, err)
	pair, err := ca.IssueNode("a1", nil, transport.Validity{})
	check(t, err)
	cert, err := pair.TLS()
	check(t, err)
	dir, err := storage.Open(path)
	check(t, err)
	n = &Node{Name: "a1", Dir: dir, FSM: fsm.New(fsm.Options{}), Logger: slog.New(slog.DiscardHandler),
		Record: func(_, _, _ string) {}, Restart: func() { t.Error("the node set its state aside") }}
	id := cluster.NewIdentity(cluster.IdentityConfig{Name: n.Name, Dir: dir, FSM: n.FSM,
		Peers: append(absent, cluster.Peer{Name: n.Name})})
	n.Transport, err = transport.New(transport.Config{Listen: "127.0.0.1:0", Cert: cert, CA: ca.Pool(), Name: n.Name,
		Local: id.Hello})
	check(t, err)
	n.Cluster, err = cluster.Open(cluster.Config{Identity: id, Transport: n.Transport,
		Opened: catalog.New(n.FSM, "aws", n.Logger)})
	check(t, err)
	stop = sync.OnceFunc(func() { check(t, errors.Join(n.Cluster.Close(), n.Transport.Close(), dir.Close())) })
	t.Cleanup(stop)
	return n, stop
}

// leftBehindDir returns the data directory of a stopped, initialized node that knows of a later epoch.
func leftBehindDir(t *testing.T, more ...fsm.Write) string {
	t.Helper()
	n, stop := startNode(t, t.TempDir())
	wait.Until(t, "a leader", func() bool { return n.Cluster.Status().CanWrite })
	keys, _ := servicetest.New(t).State().Get(fsm.KindSealConfig, seal.RecordID)
	for _, w := range append([]fsm.Write{{Kind: fsm.KindSealConfig, ID: seal.RecordID, Revision: 1, Body: keys.Body}},
		more...) {
		_, err := n.Cluster.Propose(t.Context(), &fsm.Txn{ID: servicetest.NewTxnID(), Event: "test.init",
			Based: n.Cluster.LogNow(), Writes: []fsm.Write{w}})
		check(t, err)
	}
	check(t, n.Dir.SetEpochs(fsm.FirstEpoch, fsm.FirstEpoch+1))
	stop()
	return n.Dir.Path()
}

// leftBehind returns an initialized node that knows of a later epoch, and the reach of its state.
func leftBehind(t *testing.T, more ...fsm.Write) (*Node, membership.Reach) {
	t.Helper()
	n, _ := startNode(t, leftBehindDir(t, more...)) // After the restart, it logs no more commands.
	_, reach, err := n.Cluster.LeftBehindState(t.Context())
	check(t, err)
	return n, reach
}

func wantRefusal(t *testing.T, err error, message string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), message) {
		t.Errorf("got %v, want %q", err, message)
	}
}

func setAside(t *testing.T, n *Node, id string, reach membership.Reach) error {
	_, err := n.serveSetAside(t.Context(), transport.Peer{}, setAsideRequest{ID: id, Reach: reach, Now: start})
	return err
}

func TestOnlyTheStateThatWasReadIsSetAside(t *testing.T) {
	t.Parallel()
	n, r := leftBehind(t)
	for _, other := range []membership.Reach{
		{Epoch: r.Epoch + 1, Term: r.Term, Index: r.Index},
		{Epoch: r.Epoch, Term: r.Term - 1, Index: r.Index},
		{Epoch: r.Epoch, Term: r.Term, Index: r.Index - 1},
	} {
		wantRefusal(t, setAside(t, n, n.Dir.NodeID(), other), "changed since the rejoin")
	}
	check(t, setAside(t, n, "an earlier id", r)) // A late retry has no effect.

	restarted := false
	n.Restart = func() { restarted = true }
	check(t, setAside(t, n, n.Dir.NodeID(), r))
	if !restarted {
		t.Error("the node kept the state that was read")
	}
}

func TestSoleVoterElectsItselfDuringRejoin(t *testing.T) {
	t.Parallel()
	n, r := leftBehind(t)
	wait.Until(t, "the node has elected itself", func() bool { return n.Cluster.Status().Lag >= 0 })
	if s := n.Cluster.Status(); s.Leader || s.LeaderName != "" {
		t.Errorf("a node that was left behind reports a leader: %+v", s)
	}
	n.Restart = func() {}
	check(t, setAside(t, n, n.Dir.NodeID(), r))
}

func TestCurrentStateIsNeitherSentNorSetAside(t *testing.T) {
	t.Parallel()
	n, _ := startNode(t, t.TempDir())
	_, err := n.fetch(t.Context(), n.Name, n.Dir.NodeID())
	wantRefusal(t, err, "no saved data")
	wantRefusal(t, setAside(t, n, n.Dir.NodeID(), membership.Reach{}), "changed since the rejoin")
}

func TestOnlyTheStateThatWasOfferedIsRead(t *testing.T) {
	t.Parallel()
	n, reach := leftBehind(t)
	open := func(epoch, index uint64) error {
		r := run{Node: n, loaded: map[string]*loaded{}}
		o := offer{ID: n.Dir.NodeID(), Reach: membership.Reach{Epoch: epoch, Term: reach.Term, Index: index}}
		_, err := r.load(t.Context(), &state{node: n.Name, offer: &o})
		return err
	}
	check(t, open(reach.Epoch, reach.Index))
	wantRefusal(t, open(reach.Epoch+1, reach.Index), "changed during the operation")
	wantRefusal(t, open(reach.Epoch, reach.Index+1), "changed during the operation")
	for _, offset := range []int{-1, partSize} {
		_, err := n.serveRead(t.Context(), transport.Peer{}, readRequest{ID: n.Dir.NodeID(), Offset: offset})
		wantRefusal(t, err, "offset is outside")
	}
}

// A state that is missing from the list looks lost, and the operator is then told how to give it up.
func TestStateThatDoesNotFitIsRefusedRatherThanLeftOut(t *testing.T) {
	t.Parallel()
	old, stop := startNode(t, leftBehindDir(t))
	_, reach, err := old.Cluster.LeftBehindState(t.Context())
	check(t, err)
	id := old.Dir.NodeID()
	old.Restart = stop
	check(t, setAside(t, old, id, reach))
	n, _ := startNode(t, old.Dir.Path())

	// A test cannot lower its own memory limit, so the node is given the refusal of an earlier attempt.
	noRoom := rpc.Errorf(rpc.KindRefused, "reading it %s", needsLimit(n.Name, 64<<20))
	n.refusals = map[string]refusal{id: {noRoom, memory.Expect(fsm.Size{}).Hard, time.Now().Add(time.Hour)}}
	_, err = n.serveList(t.Context(), transport.Peer{}, listRequest{})
	wantRefusal(t, err, "needs a memory limit of 64 MiB on node a1")

	n.refusals[id] = refusal{noRoom, 1 << 20, time.Now().Add(time.Hour)} // The limit has been raised since.
	offers, err := n.serveList(t.Context(), transport.Peer{}, listRequest{})
	if err != nil || len(offers) != 1 || offers[0].ID != id {
		t.Errorf("got %d offers and %v, want only the state %s", len(offers), err, id)
	}
}

func TestJoiningNodeAnswersOnlyKnownNodes(t *testing.T) {
	t.Parallel()
	n, _ := startNode(t, t.TempDir(), cluster.Peer{Name: "b1"})
	var caller transport.Peer
	caller.Name = "b1"
	check(t, n.onlyRejoiners(t.Context(), caller))
	caller.Name = "outsider"
	wantRefusal(t, n.onlyRejoiners(t.Context(), caller), "does not know node outsider")
}
