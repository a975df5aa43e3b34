package integration

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/seal/provider"
	"github.com/lockstep-kms/lockstep/server/config"
)

// replaceShares rekeys the cluster, and returns the result of 'rekey finish' with the given flags.
func (r *rekeying) replaceShares(flags string) (string, error) {
	r.t.Helper()
	var made struct{ Shares []string }
	check(r.t, json.Unmarshal([]byte(r.mustRun("lockstep operator rekey -o json", r.c.Shares)), &made))
	r.c.Shares = made.Shares
	return r.run("lockstep operator rekey finish "+flags, made.Shares)
}

func TestRekeyKeepsAutoUnseal(t *testing.T) {
	t.Parallel()
	shared, own := filepath.Join(t.TempDir(), "shared.key"), filepath.Join(t.TempDir(), "own.key")
	check(t, provider.WriteFile(shared))
	check(t, provider.WriteFile(own))
	r := rekeyingOf(t, testcluster.Options{Processes: true, Config: func(i int, c *config.Node) {
		c.AutoUnseal = "file:" + []string{shared, shared, own}[i]
	}})
	addOwn := "lockstep operator auto-unseal add --addr " + r.c.Nodes[2].APIAddr
	r.mustRun("lockstep operator auto-unseal add", r.c.Shares)
	r.mustRun(addOwn, r.c.Shares)
	survivesPowerCut := func() {
		t.Helper()
		r.powerCut()
		for _, n := range r.c.Nodes {
			waitUnsealState(r.c, n, ceremony.AutoUnsealReady)
			n.WaitServing()
		}
	}

	said, err := r.replaceShares("")
	t.Log(said)
	check(t, err)
	survivesPowerCut()

	check(t, os.Rename(own, own+".away"))
	said, err = r.replaceShares("-o json")
	t.Log(said)
	if err == nil || !strings.Contains(said, "the new shares are active") || !strings.Contains(said, addOwn+"\n") {
		t.Fatalf("got %v, want a failure that advises %q", err, addOwn)
	}
	check(t, os.Rename(own+".away", own))
	r.mustRun(addOwn, r.c.Shares)
	survivesPowerCut()

	said, err = r.replaceShares("--discard-old-keyring")
	if err != nil || !strings.Contains(r.mustRun("lockstep operator auto-unseal", nil), "is off") {
		t.Errorf("got %v: %s, want a success that turns auto-unseal off", err, said)
	}
}
