package integration

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/config"
)

// startForked returns a cluster whose site b has taken over, and ciphertexts of keys that only the replica of site a
// has. The sole voter has returned from an old disk, elected itself, and made the given number of writes.
func startForked(t *testing.T, writes int) (w *takenOver, lost []*kms.EncryptAnswer) {
	c := testcluster.Start(t, testcluster.Options{Nodes: 3, Config: func(i int, c *config.Node) {
		c.Site, c.Replica = []string{"a", "a", "b"}[i], i > 0
	}})
	w = &takenOver{rekeying: &rekeying{t: t, c: c}, a: c.Nodes[:2], b: c.Nodes[2]}
	voter, replica := w.a[0], w.a[1]
	waitSites(c, w.b, func(a, b kms.Site) bool { return a.Up == 2 && b.Up == 1 })
	w.revoked = createKey(t, c.ClientOf(w.b), "both have it")
	waitAnchored(c, w.b, c.Nodes...)
	c.Net.Isolate(w.b)
	disk := t.TempDir()
	check(t, os.CopyFS(disk, os.DirFS(voter.DataDir())))
	old := c.ClientOf(replica)
	for range 10 {
		a, err := old.Encrypt(background(t), &kms.EncryptRequest{KeyID: createKey(t, old, ""), Plaintext: []byte("x")})
		check(t, err)
		lost = append(lost, a)
	}
	w.mustRun("lockstep secret put kv/late a=acknowledged --addr "+replica.APIAddr, nil)
	w.mustRun("lockstep key disable "+w.revoked+" --wait none --addr "+replica.APIAddr, nil)
	check(t, replica.Stop())
	check(t, voter.Stop())
	check(t, os.RemoveAll(voter.DataDir()))
	check(t, os.Rename(disk, voter.DataDir()))
	c.Fork(voter)
	voter.Start()
	w.mustRun("lockstep operator unseal --addr "+voter.APIAddr, c.Shares[:3])
	voter.WaitServing()
	for i := range writes {
		createKey(t, c.ClientOf(voter), fmt.Sprint(i))
	}
	check(t, voter.Stop())
	w.mustRun("lockstep operator site failover b --yes", c.Shares)
	c.Net.Heal()
	return w, lost
}

func TestRejoinAfterAVoterReturnedFromAnOldDisk(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		writes        int
		state, revoke string // of the recovered keys, and of the key that only the replica knows to be disabled
		voterFirst    bool
	}{
		"shorter log":           {0, "Enabled", "Disabled", false},
		"longer log":            {30, "Disabled", "Enabled", false},
		"longer log, then gone": {30, "Disabled", "Enabled", true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w, lost := startForked(t, c.writes)
			at, shares := " --addr "+w.b.APIAddr, w.c.Shares
			if w.a[0].Start(); c.voterFirst {
				w.mustRefuse(rejoinA+" --yes"+at, shares, "does not respond")
				check(t, w.a[0].Stop())
			}
			if w.a[1].Start(); c.voterFirst { // Only the voter's state can show that it did not destroy the secret.
				w.mustRefuse(rejoinA+" --yes"+at, shares, "missing from newer data")
				w.wantUnmerged(w.a[1])
				w.says("lockstep operator open-item list"+at, nil, "saved state")
				w.a[0].Start()
			}
			w.says(rejoinA+" --yes"+at, shares)
			w.wantUnmerged()
			w.says("lockstep key describe "+lost[0].KeyID+at, nil, c.state)
			for _, w.late = range lost {
				_, err := w.b.Client().EnableKey(background(t), &kms.KeyRequest{KeyID: w.late.KeyID})
				check(t, err)
				check(t, w.decryptLate(w.b))
			}
			w.says("lockstep secret get kv/late"+at, nil, "acknowledged")
			if w.says("lockstep key describe "+w.revoked+at, nil, c.revoke); c.revoke == "Enabled" {
				w.says("lockstep operator open-item list"+at, nil, "has 1 open item", w.revoked)
			}
		})
	}
}

func TestRejoinKeepsALaggingStateThatItCannotRead(t *testing.T) {
	t.Parallel()
	w := startTakenOver(t)
	var next struct{ Shares []string }
	at, lagging := " --addr "+w.b.APIAddr, w.a[0]
	w.a[1].Start()
	w.a[2].Start()
	w.mustRefuse(rejoinA+" --yes --unseal"+at, w.c.Shares, "does not respond")
	made := w.mustRun("lockstep operator rekey --shares 2 --threshold 2 -o json"+at, w.c.Shares)
	check(t, json.Unmarshal([]byte(made), &next))
	w.mustRun("lockstep operator rekey finish"+at, next.Shares)
	lagging.Start()
	w.says(rejoinA+" --yes"+at, next.Shares, "NOT MERGED", "saved state")
	w.says(rejoinA+at, next.Shares, "NOT MERGED")
	w.wantUnmerged(lagging)
	w.says("lockstep operator open-item list"+at, nil, "saved state")

	w.says(rejoinA+" --yes"+at, w.c.Shares)
	w.wantUnmerged()
	w.mustRefuse("lockstep secret get kv/leaked"+at, nil, "not_found")
	if said := w.says("lockstep operator open-item list"+at, nil); strings.Contains(said, "saved state") {
		t.Error("the item is still open")
	}
}
