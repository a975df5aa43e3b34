//go:build long

package integration

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/internal/tick"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/config"
)

const sitesPage = "operations/sites.md"

// startTwoSites starts three voters at site a and three replicas at site b, which can unseal themselves.
func startTwoSites(t *testing.T, processes bool) (r *rekeying, a, b []*testcluster.Node) {
	file := filepath.Join(t.TempDir(), "unseal.key")
	r = &rekeying{t: t, c: testcluster.Start(t, testcluster.Options{Nodes: 6, Processes: processes,
		Config: func(i int, c *config.Node) {
			c.Raft.ElectionTimeout = time.Second // This default of sites is chosen before the site is set here.
			if c.Site, c.AutoUnseal = "a", "file:"+file; i >= 3 {
				c.Site, c.Replica = "b", true
			}
		}})}
	r.mustRun("lockstep operator auto-unseal key-file "+file, nil)
	r.mustRun("lockstep operator auto-unseal add", r.c.Shares)
	waitSites(r.c, r.c.Nodes[0], func(a, b kms.Site) bool { return a.Up == 3 && b.Up == 3 })
	return r, r.c.Nodes[:3], r.c.Nodes[3:]
}

// keepCalling repeats a call until the returned function is called. No call may fail.
func keepCalling(t *testing.T, call func() error) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		for ok := true; ok; ok = tick.Wait(ctx, 20*time.Millisecond) {
			if err := call(); err != nil {
				t.Error(err)
				return
			}
		}
	})
	stop = func() { cancel(); wg.Wait() }
	t.Cleanup(stop)
	return stop
}

// TestSitesByThePage runs the commands of docs/operations/sites.md. The link fails before the first site does, so
// that it has a key that the second lacks.
func TestSitesByThePage(t *testing.T) { followSitesPage(t, false) }

// Merging a directory leaves the rejoin nothing to merge, so that section needs a run of its own.
func TestUnreachableNodeByTheSitesPage(t *testing.T) { followSitesPage(t, true) }

func followSitesPage(t *testing.T, mergeDirectory bool) {
	t.Parallel()
	r, a, b := startTwoSites(t, false)
	c, ctx := r.c, context.WithoutCancel(t.Context())
	run := func(lines ...string) {
		t.Helper()
		for _, line := range lines {
			t.Logf("$ %s\n%s", line, r.mustRun(line, c.Shares[:3]))
		}
	}
	run(commandLines(t, sitesPage, "Setting it up", 1)...)
	key := createKey(t, c.Client(), "both have it")
	changes := prepareLostChanges(r)
	session, err := c.Client().GetSessionToken(ctx, &kms.GetSessionTokenRequest{})
	check(t, err)
	for _, n := range b[:2] {
		app := n.ClientWith(client.Config{SessionToken: string(session.SessionToken), Attempts: 1})
		defer keepCalling(t, func() error { return roundTrip(ctx, key, app, app) })()
	}

	back := commandLines(t, sitesPage, "Failback", 0)
	stop := keepCalling(t, func() error {
		_, err := a[0].Client().CreateKey(ctx, &kms.CreateKeyRequest{})
		return err
	})
	run(commandLines(t, sitesPage, "Planned switchover", 0)[0], back[1])
	stop()

	takeOver := commandLines(t, sitesPage, "Failover", 0)
	r.mustRefuse(takeOver[0]+" --yes", c.Shares, "needs no failover")
	for _, near := range a {
		for _, far := range b {
			c.Net.Cut(near, far)
		}
	}
	r.mustRefuse(takeOver[0]+" --yes --addr "+b[0].APIAddr, c.Shares, "only cut off")
	var next struct{ Shares []string }
	rekey := "lockstep operator rekey --shares 2 --threshold 2 --shares-only -o json"
	check(t, json.Unmarshal([]byte(r.mustRun(rekey, c.Shares)), &next))
	waitSites(c, a[0], func(_, b kms.Site) bool { return b.Away })
	r.mustRefuse("lockstep operator rekey finish", next.Shares, "Site b is unreachable")
	run("lockstep operator rekey cancel")
	check(t, a[2].Stop())
	a[2].Start()
	a[2].WaitServing() // It unseals itself, although half of the members are away.
	changes.makeAt(a[0])
	late := createKey(t, c.ClientOf(a[0]), "only site a has it")
	lost, err := a[0].Client().Encrypt(ctx, &kms.EncryptRequest{KeyID: late, Plaintext: []byte("late")})
	check(t, err)
	for _, n := range a {
		check(t, n.Stop())
	}
	r.mustRefuse("lockstep operator recover --data-dir "+a[0].DataDir(), nil, "site failover")
	r.mustRefuse(takeOver[0]+" --yes", c.Shares[:2], "2 of the 3")
	r.mustRefuse(takeOver[0], c.Shares, "add --yes")
	run(takeOver[0] + " --yes")
	waitSites(c, b[0], func(_, b kms.Site) bool { return b.Voters == 3 && b.Up == 3 })
	createKey(t, c.ClientOf(b[0]), "changes are possible")
	if h, err := b[0].Client().Health(ctx); err != nil || !strings.Contains(h.Warning, "held (1)") {
		t.Errorf("the deletion is not held: %+v, %v", h, err)
	}
	r.mustRefuse(takeOver[0]+" --yes", c.Shares, "already taken over")
	run(takeOver[1:]...)
	check(t, b[2].Stop())
	b[2].Start()
	b[2].WaitServing()

	run("lockstep operator snapshot merge --dry-run " + a[0].DataDir()) // It does not wait for the lost site.

	c.Net.Heal()
	for _, n := range a {
		n.Start()
	}
	waitSites(c, b[0], func(a, _ kms.Site) bool { return len(a.LeftBehind) == 3 && len(a.Unfenced) == 0 })
	for _, n := range a {
		if h, err := n.Client().Health(ctx); err != nil || h.CanServeCrypto || h.Reason != "quarantined" {
			t.Errorf("%s says %+v, %v", n.Name, h, err)
		}
	}
	if mergeDirectory {
		kept := a[0].DataDir() + ".kept"
		check(t, errors.Join(a[0].Stop(), os.Rename(a[0].DataDir(), kept)))
		byHand := commandLines(t, sitesPage, "A node that cannot be reached", 0)[0]
		run(strings.Replace(byHand, "/kept/a1", kept, 1) + " --yes")
		a[0].Start()
	}
	run(back[0]+" --yes", back[1], "lockstep key enable "+key+" --wait all --timeout 20s")
	for _, n := range c.Nodes {
		_, err := n.Client().Decrypt(ctx, &kms.DecryptRequest{CiphertextBlob: lost.CiphertextBlob})
		check(t, err)
	}
	changes.review(a[0])
}

// The power fails at both sites, and returns only at the second. Each holder submits one share.
func TestFailoverOfSealedProcesses(t *testing.T) {
	t.Parallel()
	r, _, b := startTwoSites(t, true)
	key := createKey(t, r.c.Client(), "both have it")
	r.mustRun("lockstep key enable "+key+" --wait all", nil)
	r.c.Kill()
	for _, n := range b {
		n.Start()
		r.c.Eventually(time.Minute, "it is up", func(ctx context.Context) error {
			_, err := n.Client().Health(ctx)
			return err
		})
	}
	for i, want := range []string{"1 of 3", "2 of 3", "has taken over"} {
		said := r.mustRun("lockstep operator site failover b --collect --yes", r.c.Shares[i:i+1])
		if !strings.Contains(said, want) {
			t.Fatal(said)
		}
	}
	for _, n := range b {
		n.WaitServing()
		check(t, roundTrip(background(t), key, n.Client(), n.Client()))
	}
}

func TestPeersWithoutTheOtherSiteAreReported(t *testing.T) {
	t.Parallel()
	_, a, _ := startTwoSites(t, false)
	check(t, a[0].Stop())
	a[0].Config.Peers = a[0].Config.Peers[:3]
	a[0].Start()
	a[0].WaitServing()
	for i, n := range a {
		h, err := n.Client().Health(background(t))
		if err != nil || strings.Contains(h.Warning, "'peers' setting") != (i == 0) {
			t.Errorf("%s says %+v, %v", n.Name, h, err)
		}
	}
}
