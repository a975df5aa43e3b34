package consensus

import (
	"context"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/transport"
)

// A quarantined node may have the only copy of an acknowledged change.
func TestQuarantinedNodeInstallsNoSnapshot(t *testing.T) {
	t.Parallel()
	for _, why := range []string{"", "a majority has lost data"} {
		a := openAlone(t, t.TempDir(), nil, func(c *Config) { c.Quarantined = func() string { return why } })
		err := a.mayInstall(0, logEnd{Term: 2, Index: 10})
		if why == "" && err != nil || why != "" && rpc.KindOf(err) != rpc.KindQuarantined {
			t.Errorf("with the quarantine %q: %v", why, err)
		}
	}
}

// wantIDChecked checks that ask succeeds only if the peer responds with its expected id. A node that has lost its data
// has a new id, and release 1 reports none.
func wantIDChecked(t *testing.T, ask func(a *singleNode, peer raft.Server) error) {
	t.Helper()
	for id, accepted := range map[string]bool{"expected": true, "new": false, "": false} {
		a := openAlone(t, t.TempDir(), func(context.Context, string, string, []byte, transport.Send) ([]byte, error) {
			return rpc.Encode(progressAnswer{NodeID: id}), nil
		})
		<-a.firstReportsDone
		if err := ask(a, raft.Server{ID: "expected", Address: "node2"}); (err == nil) != accepted {
			t.Errorf("the peer responds with the id %q: %v", id, err)
		}
	}
}

func TestEmptyNodeVotesOnlyForACandidateThatConfirmsItsID(t *testing.T) {
	t.Parallel()
	wantIDChecked(t, func(a *singleNode, peer raft.Server) error {
		return a.mayVote(peer, candidacy{term: 3, log: logEnd{Term: 2, Index: formationEntry + 1}})
	})
}

func TestReplacedVoterCannotVouchForALog(t *testing.T) {
	t.Parallel()
	wantIDChecked(t, func(a *singleNode, peer raft.Server) error {
		voters := []raft.Server{{ID: raft.ServerID(a.id), Address: "node1"}, peer}
		if err := a.BootstrapCluster(raft.Configuration{Servers: voters}).Error(); err != nil {
			t.Fatal(err)
		}
		_, err := a.askVoters(t.Context())
		if err != nil && a.voterSurvey.Load() != nil {
			t.Error("the failed survey was cached")
		}
		return err
	})
}
