package cluster

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/storage"
	"github.com/lockstep-kms/lockstep/transport"
)

// stateWith returns a state that has one node record.
func stateWith(t *testing.T, n membership.Node) *fsm.View {
	n.Schema, n.Name = 1, "old"
	state := fsm.New(fsm.Options{})
	data, err := fsm.EncodeBatch(1, []fsm.Txn{*membership.Replace(state.View(), n, 0, "node.joined", 1)})
	if err != nil {
		t.Fatal(err)
	}
	state.Apply(&raft.Log{Index: 1, Type: raft.LogCommand, Data: data})
	return state.View()
}

func TestOnlyACurrentVoterBlocksTheUpgrade(t *testing.T) {
	const first, later = fsm.FirstEpoch, fsm.FirstEpoch + 7
	old := func(epoch uint64, leader string) greeting {
		return greeting{transport.Hello{Name: "old", NodeID: "1", FeatureLevel: 5, Epoch: epoch},
			statusAnswer{Leader: leader}}
	}
	release9 := func(epoch uint64, leader string) greeting {
		return greeting{transport.Hello{Name: "new", FeatureLevel: 6, Version: "1.9.0", Epoch: epoch},
			statusAnswer{Leader: leader}}
	}
	replica := old(first, "a")
	replica.status.Replica = true
	voter := stateWith(t, membership.Node{NodeID: "1"})
	demoted := stateWith(t, membership.Node{NodeID: "1", Demoted: true})
	removed := stateWith(t, membership.Node{NodeID: "1", Removed: true})
	leftBehind := stateWith(t, membership.Node{NodeID: "1", LeftBehind: true})
	replaced := stateWith(t, membership.Node{NodeID: "2"})

	for name, c := range map[string]struct {
		peers  []greeting
		epoch  uint64    // of this node's directory
		stored *fsm.View // nil while the directory is in use
		blocks bool
	}{
		"a voter":             {[]greeting{old(first, "a")}, first, voter, true},
		"without a leader":    {[]greeting{old(first, "")}, first, voter, true},
		"release 1":           {[]greeting{old(0, "a")}, first, voter, true},
		"this node runs":      {[]greeting{old(first, "a")}, first, nil, true},
		"this node is behind": {[]greeting{old(later, "a")}, first, stateWith(t, membership.Node{}), true},

		"release 9":           {[]greeting{release9(first, "a")}, first, nil, false},
		"a replica":           {[]greeting{replica}, first, nil, false},
		"demoted":             {[]greeting{old(first, "a")}, first, demoted, false},
		"removed":             {[]greeting{old(first, "")}, first, removed, false},
		"replaced":            {[]greeting{old(first, "")}, first, replaced, false},
		"removed meanwhile":   {[]greeting{old(first, ""), release9(first, "new")}, first, voter, false},
		"left behind":         {[]greeting{old(first, "old")}, later, nil, false},
		"left behind as well": {[]greeting{old(first, "old"), release9(later, "")}, first, voter, false},
		"quarantined":         {[]greeting{old(later, "")}, later, leftBehind, false},
		"quarantined, in use": {[]greeting{old(later, "")}, later, nil, false},
	} {
		own := storage.Label{Began: c.epoch, Newest: c.epoch}
		found := oldVoters(c.peers, own, func() *fsm.View { return c.stored })
		if (found != nil) != c.blocks {
			t.Errorf("%s: got %q", name, found)
		}
	}
}
