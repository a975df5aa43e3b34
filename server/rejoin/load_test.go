package rejoin

import (
	"bytes"
	"context"
	"errors"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/server/memory"
	"github.com/lockstep-kms/lockstep/server/offline"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// forkOf returns a state that has the epoch, the index and the seal configuration of v, but no other record.
func forkOf(t *testing.T, v *fsm.View) *fsm.View {
	t.Helper()
	config, _ := v.Get(fsm.KindSealConfig, seal.RecordID)
	write := fsm.Write{Kind: fsm.KindSealConfig, ID: seal.RecordID, Revision: 1, Body: config.Body}
	data, err := fsm.EncodeBatch(v.LogTime(),
		[]fsm.Txn{{ID: servicetest.NewTxnID(), Event: "test.init", Based: v.LogTime(), Writes: []fsm.Write{write}}})
	check(t, err)

	fork := fsm.New(fsm.Options{})
	fork.Apply(&raft.Log{Index: v.Index(), Type: raft.LogCommand, Data: data})
	if got := fork.View(); got.Epoch() != v.Epoch() || got.Index() != v.Index() {
		t.Fatalf("got epoch %d and index %d, want %d and %d", got.Epoch(), got.Index(), v.Epoch(), v.Index())
	}
	return fork.View()
}

// fetched returns v as a rejoin holds it after fetching it from the node "sibling".
func fetched(t *testing.T, v *fsm.View) *loaded {
	t.Helper()
	var backup bytes.Buffer
	check(t, offline.WriteUnsigned(&backup, v, "sibling"))
	state, m, err := archive.LoadStream(&backup, fsm.Loading{})
	check(t, err)
	return &loaded{state, m}
}

// A sole voter that returns from an old disk can reach the index of a sibling with other records.
func TestOnlyAnEqualSiblingStandsForAState(t *testing.T) {
	t.Parallel()
	n, reach := leftBehind(t, fsm.Write{Kind: fsm.KindKey, ID: "late", Revision: 1, Term: 1, Body: []byte("sealed")})
	own, _, err := n.Cluster.LeftBehindState(t.Context())
	check(t, err)

	for name, tt := range map[string]struct {
		sibling *loaded
		shared  bool
	}{
		"equal":  {fetched(t, own), true},
		"forked": {fetched(t, forkOf(t, own)), false},
	} {
		r := run{Node: n, loaded: map[string]*loaded{"sibling": tt.sibling}}
		l, err := r.load(t.Context(), &state{node: n.Name, offer: &offer{ID: n.Dir.NodeID(), Reach: reach}})
		check(t, err)

		if got, want := l.state.View().Digest(), own.Digest(); got != want {
			t.Errorf("%s: got a state with the digest %x, want %x", name, got, want)
		}
		if got := l == tt.sibling; got != tt.shared {
			t.Errorf("%s: got the sibling's state: %t, want %t", name, got, tt.shared)
		}
	}
}

func TestMembersNeedRoomForTheRecordsThatTheClusterLacks(t *testing.T) {
	t.Parallel()
	const mib = 1 << 20
	n, backup := largeFormer(t, 90) // These records exceed memory.SmallBackup.
	_, reach, err := n.Cluster.LeftBehindState(t.Context())
	check(t, err)
	n.budget = &memory.Budget{Hard: 500 * mib}
	n.Budgets = func(context.Context) (map[string]memory.Budget, bool) {
		return map[string]memory.Budget{"b1": {Used: 50 * mib, Hard: 52 * mib}}, true
	}
	read := func() error {
		r := run{Node: n, loaded: map[string]*loaded{}}
		_, err := r.load(t.Context(), &state{node: n.Name, offer: &offer{ID: n.Dir.NodeID(), Reach: reach}})
		return err
	}

	n.FSM = fsm.New(fsm.Options{})
	err = read()
	wantRefusal(t, err, "needs a memory limit of 128 MiB on node b1")
	if !errors.Is(err, fsm.ErrNoRoom) {
		t.Errorf("got %v, want ErrNoRoom", err)
	}

	n.FSM, _, err = archive.LoadStream(bytes.NewReader(backup), fsm.Loading{})
	check(t, err)
	check(t, read())
}
