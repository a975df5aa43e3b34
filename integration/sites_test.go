package integration

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server"
	"github.com/lockstep-kms/lockstep/server/cluster"
	"github.com/lockstep-kms/lockstep/server/config"
)

// startSites starts a node for each letter, at the site of that name. A capital letter makes it a replica.
func startSites(t *testing.T, sites string, o testcluster.Options) *rekeying {
	o.Nodes = len(sites)
	o.Config = func(i int, c *config.Node) {
		c.Site = strings.ToLower(sites[i : i+1])
		c.Replica = c.Site != sites[i:i+1]
	}
	return &rekeying{t: t, c: testcluster.Start(t, o)}
}

// says runs a command with all key shares on its input, and checks its success and its words.
func (r *rekeying) says(line string, succeeds bool, want ...string) string {
	r.t.Helper()
	said, err := r.run("lockstep "+line, r.c.Shares)
	r.t.Logf("$ lockstep %s\n%s", line, said)
	if (err == nil) != succeeds {
		r.t.Errorf("%s: ended with %v", line, err)
	}
	for _, words := range want {
		if !strings.Contains(strings.Join(strings.Fields(said), " "), words) {
			r.t.Errorf("%s: does not say %q", line, words)
		}
	}
	return said
}

func TestOldSiteRunsBeforeTheLinkIsBack(t *testing.T) {
	t.Parallel()
	r := startSites(t, "aBB", testcluster.Options{})
	old, b := r.c.Nodes[0], r.c.Nodes[1:]
	r.says("operator site bound b 3d", true)
	key := createKey(t, r.c.Client(), "both have it")
	r.says("key enable "+key+" --wait all", true)
	for _, n := range b {
		r.c.Net.Cut(old, n)
	}
	r.says("key disable "+key, true, "site b may miss this change until")
	r.says("key disable -o json "+key, true, `"awaiting_sites"`)
	check(t, old.Stop())
	for _, n := range b {
		r.c.Eventually(time.Minute, "it has no leader", func(ctx context.Context) error {
			if h, err := n.Client().Health(ctx); err != nil || h.LeaderName != "" {
				return fmt.Errorf("%+v, %v", h, err)
			}
			return nil
		})
	}
	const collect = "lockstep operator site failover b --yes --collect --addr "
	r.mustRun(collect+b[0].APIAddr, r.c.Shares[:1])
	if said, err := r.run(collect+b[1].APIAddr, r.c.Shares[1:2]); err == nil || !strings.Contains(said, b[0].APIAddr) {
		t.Errorf("a second collection was begun: %s", said)
	}
	r.says("operator site failover b --yes", true, "acknowledge_sites", "site rejoin", "with 2 voters")
	r.says("operator site failover b --yes", false, "Changes after 20", "acknowledge_sites")
	r.says("operator reset-key-policy "+key, true) // The first address is dead.
	r.says("operator rekey --shares 2 --threshold 2 --shares-only", true)

	old.Start()
	old.Unseal()
	old.WaitServing()
	r.says("key disable "+key, true, "by a failover: "+old.APIAddr, "left behind at site a")
	_, err := b[0].Client().Encrypt(background(t), &kms.EncryptRequest{KeyID: key, Plaintext: []byte("x")})
	if kms.CodeOf(err) != kms.CodeKeyDisabled {
		t.Errorf("the key is not disabled at the site that took over: %v", err)
	}
	r.says("operator site status", true, old.Name+" was left behind", "b leads", "site rejoin")
	r.says("doctor", false, old.Name+" was left behind", "b leads")
}

// An operator who asks only a node that was left behind is sent to the site that took over.
func TestAdviceAtTheOldSite(t *testing.T) {
	t.Parallel()
	r := startSites(t, "aaB", testcluster.Options{})
	o := &outage{rekeying: r}
	old, b := r.c.Nodes[:2], r.c.Nodes[2]
	r.wantText(true, "key enable "+createKey(t, b.Client(), "both have it")+" --wait all")
	r.c.Stop()
	b.Start()
	o.awaitReason("sealed", b)
	r.wantText(true, "operator site failover b --yes")
	b.Unseal()
	b.WaitServing()
	old[0].Start()
	o.awaitReason("quarantined", old[0])

	const rejoin = "operator site rejoin a --addr "
	if said := r.wantText(false, "doctor --addr "+old[0].APIAddr, rejoin+"URL"); strings.Contains(said, rejoin+"http") {
		t.Error("doctor sends the rejoin to the node that was left behind")
	}
	_, err := old[0].Client().Unseal(background(t), client.UnsealRequest{Share: kms.SensitiveString(r.c.Shares[0])})
	if kms.CodeOf(err) != kms.CodeUnavailable || !strings.Contains(err.Error(), rejoin+"URL") {
		t.Errorf("unsealing does not advise a rejoin: %v", err)
	}
	reminds := func() bool {
		check(t, old[0].Stop())
		said, _ := r.run("lockstep doctor -o json --data-dir "+old[0].DataDir(), nil) // It fails on a nearly full disk.
		if !strings.Contains(said, `"findings"`) {
			t.Fatalf("doctor did not check the directory: %s", said)
		}
		return strings.Contains(said, "directory_left_behind")
	}
	if !reminds() {
		t.Error("doctor does not report that the data directory was left behind")
	}

	for _, n := range old {
		n.Start()
	}
	o.awaitReason("quarantined", old...)
	r.wantText(true, rejoin+b.APIAddr+" --yes")
	if reminds() {
		t.Error("doctor reports the data directory of a node that has rejoined")
	}
}

func TestNewClusterKnowsItsSites(t *testing.T) {
	t.Parallel()
	r := startSites(t, "ab", testcluster.Options{Hooks: func(_ int, h *server.TestHooks) {
		h.Timing = func(t *cluster.Timing) { t.Join = time.Second }
	}})
	if seen, err := r.c.Client().ListSites(background(t)); err != nil || len(seen.Sites) != 2 {
		t.Errorf("%+v, %v", seen, err)
	}
}

func TestFewerThanThreeVoters(t *testing.T) {
	t.Parallel()
	r := startSites(t, "abc", testcluster.Options{})
	r.says("operator site switchover b", false, "--yes", "single disk")
	if said := r.says("status", true); strings.Contains(said, "voter") {
		t.Error("three voters are warned of, or the votes have moved")
	}
	r.says("operator site switchover b --yes", true)
	r.says("operator site switchover b", true) // It takes no further vote away.
	r.says("status", true, "with 1 voter")
	r.says("operator site status", true, "with 1 voter")
	r.says("operator seal --addr "+r.c.Nodes[2].APIAddr, true)
	r.c.Eventually(10*time.Second, "site c is called sealed", func(context.Context) error {
		if said := r.mustRun("lockstep operator site status", nil); !strings.Contains(said, "sealed") {
			return fmt.Errorf("%s", said)
		}
		return nil
	})
}

func TestRestoreIntoNewNodesKeepsTheBounds(t *testing.T) {
	t.Parallel()
	r := startSites(t, "aaab", testcluster.Options{})
	file := filepath.Join(t.TempDir(), "backup")
	r.says("operator site bound b 3d", true)
	r.says("operator demote "+r.c.Nodes[3].Name, true)
	r.says("operator remove "+r.c.Nodes[2].Name, true, "Warning: with 2 voters")
	r.says("status", true, "with 2 voters")
	r.says("operator snapshot save "+file, true)
	r.c.Stop()

	next := startSites(t, "aB", testcluster.Options{Uninitialized: true})
	next.c.Shares = r.c.Shares
	next.c.AccessKeyID = r.c.AccessKeyID
	next.c.SecretAccessKey = r.c.SecretAccessKey
	next.c.Leader()
	next.says("operator snapshot restore "+file, true, "restored to 72h", "demotion of", "removed node")
	next.c.Unseal()
	next.says("operator site status", true, " 3d ")
}
