package integration

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
)

func TestChangesOutsideTheGateHaveIntents(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{Nodes: 1})
	n := c.Nodes[0]
	var q client.RootAccessKeyRequest
	for i, share := range c.Shares[:3] {
		q.KeyShares = append(q.KeyShares, kms.SensitiveString(share))
		if _, err := n.Client().CreateRootAccessKey(background(t), q); (err == nil) != (i == 2) {
			t.Fatalf("with %d shares: %v", i+1, err)
		}
	}
	intents := strings.Join(auditLines(t, n, "AuditIntent"), "\n")
	for _, want := range []string{"MemberJoined", "LevelTaken", "cluster.initialized", "seal.activated"} {
		if !strings.Contains(intents, want) {
			t.Errorf("no intent for %s", want)
		}
	}
	if got := strings.Count(intents, `"operation":"CreateRootAccessKey"`); got != 1 {
		t.Errorf("%d intents, but only one caller had enough shares", got)
	}
}

// A leader that is cut off keeps a change in its log, which a failover to that node applies.
func TestFailoverRecordsTheChangesThatItAdopts(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{})
	leader := c.Leader()
	put := func(ctx context.Context, name string) error {
		return errOnly(leader.Client().PutSecret(ctx, &kms.PutSecretRequest{Name: name, Value: []byte("{}")}))
	}
	check(t, put(background(t), "kv/committed"))

	followers := c.Followers()
	c.Net.Isolate(leader)
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if put(ctx, "kv/uncommitted") == nil {
		t.Fatal("a leader without followers has acknowledged a change")
	}
	for _, n := range followers {
		check(t, n.Stop())
	}
	(&rekeying{t: t, c: c}).mustRun("lockstep operator failover --yes --addr "+leader.APIAddr, c.Shares)

	log, err := os.ReadFile(filepath.Join(leader.Dir, "audit.jsonl"))
	check(t, err)
	adopted := regexp.MustCompile(`FailoverAdopted.*"transactions":\[.*?\]`).Find(log)
	intents := regexp.MustCompile(`"AuditIntent".*kv/(\w+).*"transaction":"(\w+)"`)
	listed := map[string]bool{}
	for _, m := range intents.FindAllSubmatch(log, -1) {
		listed[string(m[1])] = bytes.Contains(adopted, m[2])
	}

	_, err = leader.Client().GetSecret(background(t), &kms.GetSecretRequest{Name: "kv/uncommitted"})
	if applied := err == nil; len(listed) == 0 || listed["committed"] || listed["uncommitted"] != applied {
		t.Errorf("got %v in %s, want only a change that was applied without a commit (%v)", listed, adopted, err)
	}
}
