package integration

import (
	"strings"
	"testing"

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
