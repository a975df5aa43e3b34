package integration

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// TestRestoreByMistakeIsUndone restores a running cluster without --drill, and recovers the lost key as the manual
// describes. It recovers from the saved state under another machine's path, and from a stopped node's directory.
func TestRestoreByMistakeIsUndone(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{})
	o, ctx := operator{t, c, t.TempDir(), nil}, background(t)
	o.must(nil, "operator", "snapshot", "save", "old.backup")
	var keys []string
	var ciphertexts [][]byte
	for _, alias := range []string{"alias/payroll", "alias/other", "alias/last"} {
		k, err := c.Client().CreateKey(ctx, &kms.CreateKeyRequest{AliasName: alias})
		check(t, err)
		e, err := c.Client().Encrypt(ctx, &kms.EncryptRequest{KeyID: alias, Plaintext: []byte("kept")})
		check(t, err)
		keys, ciphertexts = append(keys, k.Key.KeyID), append(ciphertexts, e.CiphertextBlob)
	}
	o.must(nil, "operator", "snapshot", "save", "yesterday.backup")
	copied, n := filepath.Join(o.dir, "copied"), c.Followers()[0]
	_, err := n.Client().DescribeKey(ctx, &kms.DescribeKeyRequest{KeyID: keys[1]}) // The node has applied the key.
	check(t, err)
	check(t, n.Stop())
	check(t, os.CopyFS(copied, os.DirFS(n.DataDir())))
	n.Start()
	n.Unseal()
	n.WaitServing()

	problem, err := o.run(nil, "operator", "snapshot", "restore", "old.backup")
	if err == nil || !strings.Contains(problem, "would be lost") || !strings.Contains(problem, keys[0]) {
		t.Fatalf("a restore that loses keys does not ask: %s", problem)
	}
	var restored ceremony.RestoreSnapshotAnswer
	o.must(&restored, "operator", "snapshot", "restore", "old.backup", "--yes")
	for _, n := range c.Nodes {
		c.Eventually(10*time.Second, n.Name+" is sealed", func(ctx context.Context) error {
			if h, err := n.Client().Health(ctx); err != nil || !h.Sealed {
				return notYet("%+v, %v", h, err)
			}
			return nil
		})
	}
	c.Unseal()
	c.Eventually(10*time.Second, "destruction status lists the saved state", func(ctx context.Context) error {
		s, err := c.Client().DestructionStatus(ctx, &ceremony.DestructionStatusRequest{})
		for i := 0; err == nil && i < len(s.Nodes); i++ {
			if p := s.Nodes[i].PreviousStates; len(p) == 1 && p[0].File == restored.PreviousState {
				return nil
			}
		}
		return notYet("%+v, %v", s, err)
	})

	merges := func(added int, args ...string) {
		t.Helper()
		var answer ceremony.MergeSnapshotAnswer
		o.must(&answer, append([]string{"operator", "snapshot", "merge"}, args...)...)
		if len(answer.Added) != added {
			t.Fatalf("merge %v: %+v", args, answer)
		}
	}
	elsewhere := filepath.Join("/on/another/machine", filepath.Base(restored.PreviousState))
	if _, err := o.run(nil, "operator", "snapshot", "merge", elsewhere); err == nil {
		t.Fatal("merged without a yes")
	}
	merges(6, elsewhere, "--dry-run")
	merges(2, copied, "--key", keys[1], "--yes")
	for i, section := range []string{"Recovering a deleted key or secret", "Merging"} {
		for _, command := range commandArgs(t, "operations/recovery.md", section) {
			o.must(nil, command...)
		}
		merges(2-2*i, elsewhere, "--dry-run") // Each section recovers one key and its alias.
	}
	merges(0, restored.PreviousState)
	for i, key := range keys {
		o.must(nil, "key", "enable", key, "--wait", "all")
		for _, n := range c.Nodes {
			if _, err := n.Client().Decrypt(background(t),
				&kms.DecryptRequest{CiphertextBlob: ciphertexts[i]}); err != nil {
				t.Errorf("%s: %v", n.Name, err)
			}
		}
	}
	oneCluster(t, c)
}
