package server

import (
	"encoding/hex"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/api/sys"
	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/server/cluster"
	"github.com/lockstep-kms/lockstep/server/config"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/storage"
	"github.com/lockstep-kms/lockstep/transport"
)

func TestDirectoryIsBoundWithoutComplaint(t *testing.T) {
	c, _, barrier, err := seal.Initialize(seal.Params{Shares: 3, Threshold: 2, AllowUnlocked: true})
	if err != nil {
		t.Fatal(err)
	}
	barrier.Wipe()
	body, err := c.Encode()
	if err != nil {
		t.Fatal(err)
	}
	command, err := fsm.EncodeBatch(1, []fsm.Txn{{ID: fsm.TxnID{1}, Event: "cluster.initialized",
		Writes: []fsm.Write{{Kind: fsm.KindSealConfig, ID: catalog.SealConfigID, Revision: 1, Body: body}}}})
	if err != nil {
		t.Fatal(err)
	}
	dir, err := storage.Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	var logged strings.Builder
	n := &node{fsm: fsm.New(fsm.Options{}), dir: dir, transport: new(transport.Transport),
		log: slog.New(slog.NewTextHandler(&logged, nil))}
	n.fsm.Apply(&raft.Log{Index: 1, Type: raft.LogCommand, Data: command})
	n.bindDirectory(t.Context())
	if dir.ClusterID() != hex.EncodeToString(c.ClusterID[:]) || logged.Len() > 0 {
		t.Errorf("the directory is bound to %q, and the log says %q", dir.ClusterID(), &logged)
	}
}

func TestMalformedFailoverIsRefusedAndAudited(t *testing.T) {
	sink := &flaky{}
	log, err := audit.New(audit.Options{Sinks: []audit.Sink{sink}, Node: "n"})
	if err != nil {
		t.Fatal(err)
	}
	n := &node{fsm: fsm.New(fsm.Options{}), audit: log, log: slog.New(slog.DiscardHandler), cfg: config.Default()}
	requests := map[string]*ceremony.FailoverRequest{
		"no site":            {},
		"too many shares":    {Site: "b", KeyShares: make([]kms.SensitiveString, seal.MaxShares+1)},
		"too many survivors": {Site: "b", Survivors: slices.Repeat([]string{"a"}, cluster.MaxMembers+1)},
		"no node's name":     {Site: "b", Survivors: []string{"a", "A"}},
	}
	for what, q := range requests {
		if _, err := n.Failover(t.Context(), sys.Caller{}, q); kms.CodeOf(err) != kms.CodeValidation {
			t.Errorf("%s: %v", what, err)
		}
	}
	if err := log.Close(); err != nil || strings.Count(string(sink.lines), eventFailover) != len(requests) {
		t.Errorf("%v, and the trail has:\n%s", err, sink.lines)
	}
}
