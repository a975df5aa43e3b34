//go:build long

package integration

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/config"
)

// TestCompressedRecordsAreFound checks that records that exist only in compressed files are found through every node.
// The trail stays intact even if the node is killed during compression.
func TestCompressedRecordsAreFound(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{Processes: true, Config: func(_ int, cfg *config.Node) {
		cfg.Audit.MaxSize = 1 << 20
	}})
	node, other := c.Followers()[0], c.Leader()
	key := createKey(t, node.Client(), "compressed")
	long := map[string]string{"context": strings.Repeat("x", 1000), "more": strings.Repeat("y", 1000),
		"most": strings.Repeat("z", 1000)}
	files := func(pattern string) []string {
		all, err := filepath.Glob(filepath.Join(node.Dir, pattern))
		if err != nil {
			t.Fatal(err)
		}
		return all
	}
	fill := func(compressed int) {
		t.Helper()
		for calls := 0; len(files("audit-*.jsonl.gz")) < compressed; calls++ {
			if _, err := node.Client().Encrypt(t.Context(),
				&kms.EncryptRequest{KeyID: key, Plaintext: []byte("x"), EncryptionContext: long}); err != nil {
				t.Fatal(err)
			}
			if calls > 5000 {
				t.Fatalf("the files are %q", files("*"))
			}
		}
	}
	fill(1)
	node.Kill()
	node.Start()
	node.Unseal()
	node.WaitServing()
	fill(3)
	for _, n := range []*testcluster.Node{node, other} {
		if all, _, silent := lookUp(t, n, kms.LookupEventsRequest{EventName: "CreateKey"}); len(all) != 1 ||
			all[0].Additional.Node != node.Name || silent != 0 {
			t.Errorf("through %s: %+v, %d silent", n.Name, all, silent)
		}
	}
	if out, err := exec.Command(testcluster.Binary(t), "audit", "verify", node.Dir).CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}
