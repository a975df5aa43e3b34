//go:build long

package integration

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/internal/testutil/freeport"
	"github.com/lockstep-kms/lockstep/internal/testutil/released"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/config"
)

// TestRollingUpgrade upgrades a cluster of the last release node by node under load, retires a key version, rolls every
// node back and upgrades it again. No crypto call to a running node fails, no acknowledged key is lost, and the nodes'
// states stay equal. The new level is then taken, after which the old release can neither join nor return. The commands
// are from docs/deploy/upgrades.md, which does not advise upgrading the leader first.
func TestRollingUpgrade(t *testing.T) {
	t.Parallel()
	t.Run("leader last", func(t *testing.T) { rollingUpgrade(t, false) })
	t.Run("leader first", func(t *testing.T) { rollingUpgrade(t, true) })
}

// TestLastReleaseSavesThisOne checks that the last release's command saves a backup that this release can restore.
func TestLastReleaseSavesThisOne(t *testing.T) {
	t.Parallel()
	c := startNewestWorld(t).c
	file := filepath.Join(t.TempDir(), "backup")
	for _, verb := range []string{"save", "verify", "inspect"} {
		cmd := exec.CommandContext(t.Context(), testcluster.LastRelease(t), "operator", "snapshot", verb, file)
		cmd.Env = append(environment(c), "LOCKSTEP_CACERT="+c.CACert())
		if said, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", verb, err, said)
		}
	}
	operator{t: t, c: c}.must(nil, "operator", "snapshot", "restore", file, "--drill")
}

func rollingUpgrade(t *testing.T, leaderFirst bool) {
	before, now := testcluster.LastRelease(t), testcluster.Binary(t)
	backups := t.TempDir()
	c := testcluster.Start(t, testcluster.Options{Processes: true, Binary: before,
		Config: func(_ int, cfg *config.Node) {
			cfg.VaultListen = freeport.Addr(t)
			cfg.Backup.Schedule, cfg.Backup.To = 24*time.Hour, backups
			// The nodes compare digests at each checkpoint.
			cfg.Raft.CheckpointInterval = 200 * time.Millisecond
			// Each node then starts from a snapshot.
			cfg.Raft.SnapshotThreshold, cfg.Raft.SnapshotInterval = 50, 100*time.Millisecond
		}})
	u := &upgrade{t: t, c: c, key: createKey(t, c.Client(), "under load"), loads: map[*testcluster.Node]*load{}}
	ofFirstVersion := u.rotate()
	apps := u.newApplications()
	apps.setUp(c.Nodes[0])

	order := append(c.Followers(), c.Leader())
	if leaderFirst {
		slices.Reverse(order)
	}
	for _, n := range order {
		u.begin(n)
	}
	u.startCreatingKeys(c.Client())
	for i, n := range order {
		u.swapBinary(n, now)
		if i == 0 {
			u.checkMixed(n)
		}
		apps.work("with " + n.Name + " upgraded")
		apps.replaceIdentities(n)
		apps.work("replaced at " + n.Name)
		if i == 0 && leaderFirst {
			u.lead(n) // The restart has cost it the leadership, and the old nodes are to follow a new one.
		}
	}
	c.Eventually(30*time.Second, "the node has saved its backup marks", func(context.Context) error {
		_, err := os.Stat(filepath.Join(order[0].DataDir(), "backup-marks"))
		return err
	})
	u.checkFolderReport(order[0], 1)
	u.swapBinary(order[0], before)
	u.checkFolderReport(order[0], 2)
	u.swapBinary(order[0], now)
	u.checkFolderReport(order[0], 3)
	u.rollBackAfterRetirement(order, before, ofFirstVersion)
	apps.work("after a rollback")
	for _, n := range order {
		u.swapBinary(n, now)
	}
	apps.wantNamedByDoctor()
	// A restarted node serves before the leader has recorded its release.
	awaitLevel := func(due bool) {
		c.Eventually(30*time.Second, "every node is known to run this release", func(ctx context.Context) error {
			if s, err := c.Client().GetLevel(ctx); err != nil || len(s.WaitingFor) > 0 || due && s.Due == nil {
				return notYet("%+v, %v", s, err)
			}
			return nil
		})
	}
	awaitLevel(false)
	if said := u.follow("Rolling back", 0); strings.Count(said, "postponed finalization") != 1 {
		t.Errorf("holding the level: %s", said)
	}
	awaitLevel(true)
	back := fmt.Sprintf("every node can return to release %d until level %d is finalized", released.Last, level.Newest)
	if said := u.follow("Upgrading", 0); !strings.Contains(said, back) || !strings.Contains(said, "TAKEN FROM") {
		t.Errorf("before the level is taken: %s", said)
	}
	refused := fmt.Sprintf("release %d and earlier are refused", level.Newest-1)
	if said := u.follow("Upgrading", 1); !strings.Contains(said, refused) {
		t.Errorf("taking the level: %s", said)
	}
	u.progress("at the new level")
	apps.work("at the new level")
	if apps.tokenIsAccessKey(c.Nodes[0]) {
		t.Error("at the new level, the token of an AppRole login is still the access key")
	}
	u.leftBehind(order[0], before, now, false)
	u.leftBehind(order[1], before, now, true)
	u.end()
}

// rotate gives the key under load a second version, and returns a ciphertext of the first.
func (u *upgrade) rotate() []byte {
	u.t.Helper()
	first, err := u.c.Client().Encrypt(background(u.t), &kms.EncryptRequest{KeyID: u.key, Plaintext: []byte("old")})
	check(u.t, err)
	_, err = u.c.Client().RotateKeyOnDemand(background(u.t), &kms.KeyRequest{KeyID: u.key})
	check(u.t, err)
	return first.CiphertextBlob
}

// rollBackAfterRetirement retires the first version of the key under load, and returns each node to an earlier binary.
// That must refuse the version's ciphertext until one node is upgraded briefly to undo the retirement.
func (u *upgrade) rollBackAfterRetirement(order []*testcluster.Node, binary string, ciphertext []byte) {
	u.t.Helper()
	decrypt := func(n *testcluster.Node) error {
		_, err := n.Client().Decrypt(background(u.t), &kms.DecryptRequest{CiphertextBlob: ciphertext})
		return err
	}
	retire := func(before int) {
		request := &kms.RetireKeyVersionsRequest{KeyID: u.key, Before: &before}
		_, err := order[0].Client().RetireKeyVersions(background(u.t), request)
		check(u.t, err)
	}

	retire(2)
	for _, n := range order {
		u.swapBinary(n, binary)
		if err := decrypt(n); kms.CodeOf(err) != kms.CodeKeyDisabled {
			u.t.Errorf("%s, after its rollback: got %v, want the retired version to be refused", n.Name, err)
		}
	}

	u.swapBinary(order[0], testcluster.Binary(u.t))
	retire(1)
	u.swapBinary(order[0], binary)
	for _, n := range order {
		u.c.Eventually(30*time.Second, n.Name+" decrypts again", func(context.Context) error { return decrypt(n) })
	}
}

// checkFolderReport reads one more secret on a node, and expects its folder's audit report to count all such reads.
// The index's folder filters wait for no level, so they must survive a release that does not maintain them.
func (u *upgrade) checkFolderReport(n *testcluster.Node, reads int) {
	u.t.Helper()
	name := fmt.Sprint("kv/shop/", reads)
	c := n.Client()
	_, err := c.PutSecret(background(u.t), &kms.PutSecretRequest{Name: name, Value: []byte("{}")})
	check(u.t, err)
	_, err = c.GetSecret(background(u.t), &kms.GetSecretRequest{Name: name})
	check(u.t, err)
	u.c.Eventually(30*time.Second, fmt.Sprint("the report counts ", reads, " reads"), func(context.Context) error {
		var report struct {
			Principals []struct {
				Reads int `json:"value_reads"`
			}
		}
		said, err := operator{t: u.t, c: u.c}.run(&report, "audit", "report", "kv/shop/")
		if err != nil || len(report.Principals) != 1 || report.Principals[0].Reads != reads {
			return notYet("%+v, %v: %s", report, err, said)
		}
		return nil
	})
}

// lead makes a node the leader, and waits until it has committed changes.
func (u *upgrade) lead(n *testcluster.Node) {
	u.t.Helper()
	u.c.Eventually(30*time.Second, n.Name+" leads", func(ctx context.Context) error {
		if h, err := n.Client().Health(ctx); err == nil && h.Leader {
			return nil
		}
		_, err := n.Client().TransferLeadership(ctx, &kms.TransferLeadershipRequest{Name: n.Name})
		return notYet("%v", err)
	})
	u.progress("led by " + n.Name)
}

// checkMixed tests a node of this release while the leader and other nodes run an earlier release. It tries both
// features that need all nodes to be upgraded and features that do not.
func (u *upgrade) checkMixed(n *testcluster.Node) {
	u.t.Helper()
	ctx := background(u.t)
	// The test's builds have their commit as their version, so only their level names them.
	runs := fmt.Sprintf("runs release %d (%s)", level.Floor, testcluster.LastCommit[:12])
	if _, err := n.Client().TakeLevel(ctx); kms.CodeOf(err) != kms.CodeConflict ||
		!strings.Contains(err.Error(), runs) {
		u.t.Errorf("taking the level beside old nodes: %v", err)
	}
	for _, asked := range u.c.Nodes {
		said, err := operator{t: u.t, c: u.c}.run(nil, "operator", "level", "take", "--addr", asked.APIAddr)
		if err == nil || !strings.Contains(said, runs) {
			u.t.Errorf("'level take' at %s, beside old nodes: %v: %s", asked.Name, err, said)
		}
	}
	if s, err := n.Client().HoldLevel(ctx, &kms.HoldLevelRequest{}); err != nil || !s.Held || len(s.WaitingFor) != 2 {
		u.t.Errorf("holding the level beside old nodes: %+v, %v", s, err)
	}
}

// follow runs the numbered code block of a section of docs/deploy/upgrades.md and returns the commands' output.
func (u *upgrade) follow(section string, block int) string {
	u.t.Helper()
	return follow(u.t, u.c, "deploy/upgrades.md", section, block)
}

// leftBehind starts a node, with its data or empty, on a release that is too old for the cluster. The node takes no
// part, the others are unaffected, and the node continues once it runs the newer release.
func (u *upgrade) leftBehind(n *testcluster.Node, before, now string, anew bool) {
	u.t.Helper()
	u.loads[n].end(u.t)
	delete(u.loads, n)
	check(u.t, n.Stop())
	if anew {
		n.Wipe()
	}
	file := filepath.Join(n.Dir, "server.log")
	earlier, err := os.ReadFile(file)
	check(u.t, err)
	n.Binary = before
	n.Start()
	u.c.Eventually(30*time.Second, n.Name+" is told to install the newer release, or cannot read its own data", func(context.Context) error {
		log, err := os.ReadFile(file)
		said := string(log[min(len(earlier), len(log)):])
		unreadable := strings.Contains(said, "is not known to this release") ||
			strings.Contains(said, "knows levels up to")
		if strings.Contains(said, fmt.Sprintf("install release %d or later there", level.Newest)) ||
			!anew && unreadable {
			return nil
		}
		return notYet("it says neither: %v", err)
	})
	u.progress("while " + n.Name + " is refused")
	if err := n.Stop(); err != nil && anew {
		u.t.Errorf("%s, which is refused, ended with %v", n.Name, err)
	}
	n.Binary = now
	n.Start()
	n.Unseal()
	n.WaitServing()
	u.begin(n)
}

// upgrade is a cluster under load whose binary is being replaced.
type upgrade struct {
	t     *testing.T
	c     *testcluster.Cluster
	key   string
	loads map[*testcluster.Node]*load // crypto load on each running node

	stop func() // ends the creation of keys

	mu   sync.Mutex
	made map[string][]byte // guarded by mu; acknowledged keys, each with a ciphertext
}

// begin puts load on a serving node.
func (u *upgrade) begin(n *testcluster.Node) {
	u.t.Helper()
	// By now the node must know the key.
	if err := roundTrip(background(u.t), u.key, n.Client(), n.Client()); err != nil {
		u.t.Fatalf("%s: %v", n.Name, err)
	}
	u.loads[n] = cryptoLoad(u.key, n)
}

// swapBinary takes the load off a node, stops it and starts it with another binary. Keys are created during and after
// the swap.
func (u *upgrade) swapBinary(n *testcluster.Node, binary string) {
	u.t.Helper()
	u.loads[n].end(u.t)
	delete(u.loads, n)
	if err := n.Stop(); err != nil {
		u.t.Errorf("%s ended with %v", n.Name, err)
	}
	u.progress("without " + n.Name)
	n.Binary = binary
	n.Start()
	n.Unseal()
	n.WaitServing()
	u.begin(n)
	u.progress("with " + n.Name + " back")
	for _, n := range u.c.Nodes {
		h, err := n.Client().Health(background(u.t))
		if err != nil || !h.CanServeCrypto {
			u.t.Fatalf("%s: %+v, %v", n.Name, h, err)
		}
	}
}

// startCreatingKeys creates keys one after another until stop is called. A request that is refused for lack of a leader
// does not count as acknowledged.
func (u *upgrade) startCreatingKeys(c *client.Client) {
	u.made = map[string][]byte{}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			k, err := c.CreateKey(ctx, &kms.CreateKeyRequest{Description: fmt.Sprint("key ", i)})
			if err != nil {
				continue
			}
			e, err := c.Encrypt(ctx, &kms.EncryptRequest{KeyID: k.Key.KeyID, Plaintext: []byte("kept")})
			if err != nil {
				e = &kms.EncryptAnswer{}
			}
			u.mu.Lock()
			u.made[k.Key.KeyID] = e.CiphertextBlob
			u.mu.Unlock()
		}
	})
	u.stop = sync.OnceFunc(func() { cancel(); wg.Wait() })
	u.t.Cleanup(u.stop)
}

// progress waits until more keys have been created.
func (u *upgrade) progress(when string) {
	u.t.Helper()
	count := func() int {
		u.mu.Lock()
		defer u.mu.Unlock()
		return len(u.made)
	}
	enough := count() + 10
	u.c.Eventually(30*time.Second, "new keys "+when, func(context.Context) error {
		if n := count(); n < enough {
			return notYet("%d of %d keys", n, enough)
		}
		return nil
	})
}

// end stops the load and checks that every node has every acknowledged key.
func (u *upgrade) end() {
	u.t.Helper()
	u.stop()
	for _, l := range u.loads {
		l.end(u.t)
	}
	ctx := background(u.t)
	for _, n := range u.c.Nodes {
		c := n.Client()
		for key, ciphertext := range u.made {
			if ciphertext == nil { // Encryption failed when the key was created. A lost key would look the same.
				if err := roundTrip(ctx, key, c, c); err != nil {
					u.t.Fatalf("%s: the key %s, which was acknowledged: %v", n.Name, key, err)
				}
				continue
			}
			d, err := c.Decrypt(ctx, &kms.DecryptRequest{CiphertextBlob: ciphertext})
			if err != nil || string(d.Plaintext) != "kept" {
				u.t.Fatalf("%s: the key %s, which was acknowledged: %v", n.Name, key, err)
			}
		}
	}
	for _, n := range u.c.Nodes {
		verifyTrail(u.t, u.c, n)
	}
	sameState(u.t, u.c)
}
