//go:build long

package integration

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/server"
)

// TestRollingUpgrade exchanges the program of a cluster of each release, one node after the other, goes back with one
// node, and forward again, all under load: no crypto call on the nodes that are up fails, no acknowledged key is lost,
// and the nodes' states are equal all the while. Then the level is taken, and that release has no way in or back. The
// commands are those of docs/deploy/upgrades.md.
func TestRollingUpgrade(t *testing.T) {
	t.Parallel()
	for release := range testcluster.Commits {
		t.Run(fmt.Sprint("release", release), func(t *testing.T) { rollingUpgrade(t, release) })
	}
}

func rollingUpgrade(t *testing.T, release int) {
	t.Parallel()
	before, now := testcluster.Release(t, testcluster.Commits[release]), testcluster.Binary(t)
	c := testcluster.Start(t, testcluster.Options{Processes: true, Binary: before, Config: func(_ int, cfg *server.Config) {
		cfg.Raft.CheckpointInterval = 200 * time.Millisecond                             // the nodes compare digests at each
		cfg.Raft.SnapshotThreshold, cfg.Raft.SnapshotInterval = 50, 100*time.Millisecond // each start begins with a snapshot
	}})
	u := &upgrade{t: t, c: c, key: createKey(t, c.Client(), "under load"), loads: map[*testcluster.Node]*load{}}
	order := append(c.Followers(), c.Leader()) // the leader last, as operators do it
	for _, n := range order {
		u.begin(n)
	}
	u.creations(c.Client())
	u.role()
	for i, n := range order {
		u.exchange(n, now)
		if i == 0 && release < level.Newest {
			u.between(n, release)
		}
	}
	u.exchange(order[0], before)
	u.exchange(order[0], now)
	if release == level.Newest { // There is no level to take.
		u.end()
		return
	}
	if said := u.follow("Going back", 0); strings.Count(said, "an operator holds it") != 1 {
		t.Errorf("holding the level: %s", said)
	}
	c.Eventually(30*time.Second, "every node is known to run this release", func(ctx context.Context) error {
		if s, err := c.Client().GetLevel(ctx); err != nil || s.Due == nil {
			return notYet("%+v, %v", s, err)
		}
		return nil
	})
	back := fmt.Sprintf("every node can return to release %d, until level %d is taken", release, release+1)
	if said := u.follow("Upgrading", 0); !strings.Contains(said, back) || !strings.Contains(said, "TAKEN FROM") {
		t.Errorf("before the level is taken: %s", said)
	}
	refused := fmt.Sprintf("release %d and earlier are refused", level.Newest-1)
	if said := u.follow("Upgrading", 1); !strings.Contains(said, refused) {
		t.Errorf("taking the level: %s", said)
	}
	u.progress("at the new level")
	for _, n := range c.Nodes {
		s, err := u.tagged(n)
		if err != nil {
			t.Fatalf("%s: a session with a field that release 1 does not know: %v", n.Name, err)
		}
		for _, other := range c.Nodes {
			if _, err := other.ClientWith(client.Config{SessionToken: string(s.SessionToken)}).GetCallerIdentity(background(t)); err != nil {
				t.Errorf("%s: a session with a field that release 1 does not know: %v", other.Name, err)
			}
		}
	}
	u.leftBehind(order[0], before, now, false)
	u.leftBehind(order[1], before, now, true)
	u.end()
}

// role makes a role, and a user who may ask for it.
func (u *upgrade) role() {
	u.t.Helper()
	root := u.c.Client()
	u.user = (&realm{c: u.c}).newUser(u.t, root, "ann", "")
	role, err := root.CreateRole(background(u.t), &kms.CreateRoleRequest{Name: "clerk",
		AssumeRolePolicyDocument: trusting("sts:*", `{"AWS":"arn:aws:iam::`+u.c.Nodes[0].Config.OperatorAccountID+`:user/ann"}`)})
	check(u.t, err)
	u.clerk = role.Role.ARN
}

// tagged asks a node for a session whose token has a field of level 2.
func (u *upgrade) tagged(n *testcluster.Node) (*kms.SessionAnswer, error) {
	return u.c.NewClient(u.user.AccessKey.AccessKeyID, string(u.user.SecretAccessKey), n).AssumeRole(background(u.t),
		&kms.AssumeRoleRequest{RoleARN: u.clerk, RoleSessionName: "tagged", Tags: map[string]string{"team": "blue"}, TransitiveTagKeys: []string{"team"}})
}

// between asks a node of this release, beside nodes and a leader of an earlier one, for what needs all of them, and
// for what does not.
func (u *upgrade) between(n *testcluster.Node, release int) {
	u.t.Helper()
	ctx := background(u.t)
	runs := fmt.Sprintf("runs release %d (%s)", release, testcluster.Commits[release][:12])
	if _, err := n.Client().TakeLevel(ctx); kms.CodeOf(err) != kms.CodeConflict ||
		!strings.Contains(err.Error(), runs) {
		u.t.Errorf("taking the level beside nodes of release %d: %v", release, err)
	}
	if s, err := n.Client().HoldLevel(ctx, &kms.HoldLevelRequest{}); err != nil || !s.Held || len(s.WaitingFor) != 2 {
		u.t.Errorf("holding the level beside nodes of release %d: %+v, %v", release, s, err)
	}
	if release > 1 {
		return
	}
	if _, err := u.tagged(n); kms.CodeOf(err) != kms.CodeLevelNotTaken || !strings.Contains(err.Error(), runs) {
		u.t.Errorf("a session with a field that release 1 does not know: %v", err)
	}
	if s, err := n.Client().DestructionStatus(ctx, &ceremony.DestructionStatusRequest{}); err != nil || strings.Count(fmt.Sprint(s.Nodes), "its release cannot tell") != 2 {
		u.t.Errorf("what is left of keys on nodes of release 1: %+v, %v", s, err)
	}
}

// follow does what a section of docs/deploy/upgrades.md says, in its block of that number, and returns what the commands say.
func (u *upgrade) follow(section string, block int) string {
	u.t.Helper()
	return follow(u.t, u.c, "deploy/upgrades.md", section, block)
}

// leftBehind starts a node with a release that the cluster has left behind, with its data or as a new one: it has no part in anything,
// the others do not mind, and with the newer release it goes on.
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

// upgrade is a cluster under load while its program is exchanged.
type upgrade struct {
	t     *testing.T
	c     *testcluster.Cluster
	key   string
	loads map[*testcluster.Node]*load // crypto load, of the nodes that are up
	user  *kms.AccessKeyAnswer        // who may ask for a session of clerk
	clerk string

	stop func() // ends the creation of keys

	mu   sync.Mutex
	made map[string][]byte // guarded by mu; acknowledged keys, with a ciphertext each
}

// begin puts load on a node that serves.
func (u *upgrade) begin(n *testcluster.Node) {
	u.t.Helper()
	if err := roundTrip(background(u.t), u.key, n.Client(), n.Client()); err != nil { // by now it must know the key
		u.t.Fatalf("%s: %v", n.Name, err)
	}
	u.loads[n] = cryptoLoad(u.key, n)
}

// exchange stops a node, which callers have left, and starts it with another program. Meanwhile and afterwards keys are made.
func (u *upgrade) exchange(n *testcluster.Node, binary string) {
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

// creations makes keys one after the other until stop is called. What is refused while there is no leader was not acknowledged.
func (u *upgrade) creations(c *client.Client) {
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

// progress waits until more keys were made.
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

// end ends the load, and looks for every acknowledged key on every node.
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
			if ciphertext == nil { // it could not encrypt when it was made, which is also how a lost key looks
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
	sameState(u.t, u.c)
}
