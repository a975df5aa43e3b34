package integration

import (
	"bytes"
	"context"
	"encoding/json"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// runForJSON runs a lockstep command and decodes its JSON output.
func runForJSON(t *testing.T, into any, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), testcluster.Binary(t), append(args, "--output", "json")...)
	var problem bytes.Buffer
	cmd.Stderr = &problem
	out, err := cmd.Output()
	if err == nil {
		err = json.Unmarshal(out, into)
	}
	if err != nil {
		t.Fatalf("lockstep %s: %v: %s", strings.Join(args, " "), err, problem.Bytes())
	}
}

// waitForVoters waits until exactly these nodes are members and all of them vote.
func waitForVoters(t *testing.T, c *testcluster.Cluster, nodes ...*testcluster.Node) {
	t.Helper()
	var want []string
	for _, n := range nodes {
		want = append(want, n.Name)
	}
	c.Eventually(90*time.Second, "votes of "+strings.Join(want, ", "), func(ctx context.Context) error {
		answer, err := c.Client().Members(ctx)
		if err != nil {
			return err
		}
		var have []string
		for _, m := range answer.Members {
			if m.Voter && m.Healthy {
				have = append(have, m.Name)
			}
		}
		if len(answer.Members) != len(want) || !slices.Equal(have, want) {
			return notYet("%+v", answer.Members)
		}
		return nil
	})
}
