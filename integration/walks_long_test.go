//go:build long

package integration

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/seal/provider"
	"github.com/lockstep-kms/lockstep/server/config"
)

// TestRestoreKilled kills every node at each step of a restore: with one part staged, with all parts staged, and around
// the switch and the release. Afterwards either all nodes have the old state or all have the restored state, and the
// ceremony can be finished.
func TestRestoreKilled(t *testing.T) {
	t.Parallel()
	t.Run("same cluster", func(t *testing.T) {
		t.Parallel()
		p := newPowerCuts(t, newRekeying(t))
		var later string
		p.walkRestore(func() { later = createKey(t, p.c.Client(), "made after the backup") }, func() bool {
			p.reopen()
			return p.agreed("the later key is gone", func(ctx context.Context, n *testcluster.Node) (bool, error) {
				_, err := n.Client().DescribeKey(ctx, &kms.DescribeKeyRequest{KeyID: later})
				return refusedWith(kms.CodeNotFound, err)
			})
		})
	})
	t.Run("fresh cluster", func(t *testing.T) {
		t.Parallel()
		p := newPowerCuts(t, newRekeying(t))
		p.walkRestore(func() {
			p.c.Kill()
			for _, n := range p.c.Nodes {
				n.Wipe()
				n.Start()
			}
		}, func() bool {
			restored := p.agreed("they are initialized", initializedAfterReplay)
			if restored {
				p.reopen()
			}
			return restored
		})
	})
}

// initializedAfterReplay reports whether a node has keys. Any node looks empty until it has replayed its log, so "no" counts only after a write.
func initializedAfterReplay(ctx context.Context, n *testcluster.Node) (bool, error) {
	written := n.Client().StageSnapshot(ctx, &ceremony.StageSnapshotRequest{Stage: strings.Repeat("0", 32), Part: 1, Data: []byte{0}})
	h, err := n.Client().Health(ctx)
	if err != nil {
		return false, err
	}
	if h.Initialized {
		return true, nil
	}
	return false, written
}

// walkRestore saves a backup of several parts and steps through its restore. diverge changes the cluster so that it
// differs from the backup.
func (p *powerCuts) walkRestore(diverge func(), restored func() bool) {
	for range 100 {
		createKey(p.t, p.c.Client(), strings.Repeat("x", 8000))
	}
	file := filepath.Join(p.t.TempDir(), "backup")
	p.retry("lockstep operator snapshot save " + file)
	info, err := os.Stat(file)
	check(p.t, err)
	if info.Size() < ceremony.StagedBytes*11/10 {
		p.t.Fatalf("a backup of %d bytes may fit into one part", info.Size())
	}
	restore := "lockstep operator snapshot restore --yes " + file
	diverge()
	for _, at := range []moment{duringIt, afterIt} {
		p.interrupt(at, "staging one part", restore, "/stage")
		if restored() {
			p.t.Fatal("part of a backup replaced the state")
		}
	}
	p.walk(persistentStep{name: "the switch, with all parts staged", command: fixed(restore, "/restore"),
		applied: restored, reset: diverge})
	p.walk(persistentStep{name: "the release", command: fixed("lockstep operator snapshot release", "/release"),
		applied: func() bool {
			if !restored() {
				p.t.Fatal("the restore was undone")
			}
			return p.agreed("the state is released", func(ctx context.Context, n *testcluster.Node) (bool, error) {
				h, err := n.Client().Health(ctx)
				return err == nil && !strings.Contains(h.Warning, "snapshot release"), err
			})
		},
		reset: func() {
			p.interrupt(afterIt, "the switch, with all parts staged", restore, "/restore")
			p.reopen()
		}})
	oneCluster(p.t, p.c)
}

// TestRootAccessKeyKilled kills every node around the creation of a root access key. Either the old key or the new key
// works. If the response with the new key was lost, the shares can create another.
func TestRootAccessKeyKilled(t *testing.T) {
	t.Parallel()
	p := newPowerCuts(t, newRekeying(t))
	const line = "lockstep operator root-access-key -o json"
	p.walk(persistentStep{name: "the new access key", command: fixed(line, "/root-access-key"), applied: func() bool {
		p.c.Unseal()
		replaced := p.agreed("the old key is refused", func(ctx context.Context, n *testcluster.Node) (bool, error) {
			_, err := n.Client().GetCallerIdentity(ctx)
			return refusedWith(kms.CodeUnauthenticated, err)
		})
		if replaced {
			answer := p.answer
			if answer == nil {
				answer = []byte(p.retry(line))
			}
			var made client.RootAccessKeyAnswer
			check(t, json.Unmarshal(answer, &made))
			p.c.AccessKeyID, p.c.SecretAccessKey = made.AccessKeyID, string(made.SecretAccessKey)
		}
		p.reopen()
		return replaced
	}})
}

// TestAutoUnsealKilled kills every node around adding and removing a key file. The nodes unseal themselves exactly when the key is listed,
// and the shares unseal them otherwise.
func TestAutoUnsealKilled(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "unseal.key")
	check(t, provider.WriteFile(file))
	p := newPowerCuts(t, rekeyingOf(t, testcluster.Options{Processes: true, Config: func(_ int, c *config.Node) {
		c.AutoUnseal = "file:" + file
	}}))
	var name string
	added := func() bool {
		unsealed := p.agreed("they unseal themselves", func(ctx context.Context, n *testcluster.Node) (bool, error) {
			h, err := n.Client().Health(ctx)
			if err != nil || !h.CanServeCrypto && h.AutoUnseal != ceremony.AutoUnsealMissing {
				return false, notYet("%+v, %v", h, err)
			}
			return h.CanServeCrypto, nil
		})
		p.reopen()
		listed, err := p.c.Client().GetAutoUnseal(background(t))
		check(t, err)
		if unsealed != (len(listed.Keys) == 1) {
			t.Fatalf("the nodes unsealed themselves: %v, with the keys %+v", unsealed, listed.Keys)
		}
		if unsealed {
			name = listed.Keys[0].Name
		}
		return unsealed
	}
	const add, remove = "lockstep operator auto-unseal add", "lockstep operator auto-unseal remove "
	p.walk(persistentStep{name: "add", command: fixed(add, ""), applied: added, reset: func() {
		p.retry(remove + name)
	}})
	p.walk(persistentStep{name: "remove", command: fixed(remove+name, ""), applied: func() bool { return !added() },
		reset: func() { p.retry(add) }})
}

// TestAllowKilled kills every node around allowing a new name. The new node joins: at once if the command was acknowledged, and otherwise
// after it was repeated.
func TestAllowKilled(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{Nodes: 4, Processes: true, Stopped: true,
		Config: func(i int, c *config.Node) { c.Peers = c.Peers[:i+1] }})
	all := c.Nodes
	c.Nodes = all[:1]
	all[0].Start()
	c.Init()
	c.Unseal()
	e, err := c.Client().Encrypt(background(t), &kms.EncryptRequest{KeyID: createKey(t, c.Client(), "before"), Plaintext: []byte("before")})
	check(t, err)
	p := newPowerCuts(t, &rekeying{t, c, e.CiphertextBlob})
	for i, at := range []moment{beforeIt, duringIt, afterIt} {
		line := "lockstep operator allow " + all[i+1].Name
		p.interrupt(at, "allow", line, "/allow")
		p.reopen()
		if at != afterIt {
			p.retry(line)
		}
		c.Nodes = all[:i+2]
		all[i+1].Start()
		p.reopen()
	}
	waitForVoters(t, c, all...)
}

// TestRemoveKilled kills every node around the removal of a node. Afterwards that node is either a working voter or not
// a member.
func TestRemoveKilled(t *testing.T) {
	t.Parallel()
	p := newPowerCuts(t, rekeyingOf(t, testcluster.Options{Nodes: 4, Processes: true}))
	var leaving *testcluster.Node
	p.walk(persistentStep{name: "remove",
		command: func() (string, string) {
			n := p.c.Followers()[0]
			t.Cleanup(func() { _ = n.Stop() }) // The node may have left the cluster's list by then.
			leaving = n
			return "lockstep operator remove " + n.Name, "/" + n.Name
		},
		applied: func() bool {
			all := p.c.Nodes
			p.c.Nodes = slices.DeleteFunc(slices.Clone(all), func(n *testcluster.Node) bool { return n == leaving })
			p.reopen()
			removed := p.agreed(leaving.Name+" is removed", func(ctx context.Context, n *testcluster.Node) (
				bool, error) {
				m, err := memberSeenBy(ctx, n, leaving.Name)
				if err != nil || m == nil {
					return true, err
				}
				// A removed node stays listed until the leader has changed Raft's configuration. A promote request
				// distinguishes it from a member and changes nothing.
				return false, n.Client().PromoteMember(ctx, &kms.MemberRequest{Name: leaving.Name})
			})
			if !removed {
				p.c.Nodes = all
				p.reopen()
			}
			waitForVoters(t, p.c, p.c.Nodes...)
			return removed
		}})
}

// TestVoteChangesKilled kills every node around demoting and promoting a node. Afterwards that node has a vote exactly
// when it is not marked as demoted.
func TestVoteChangesKilled(t *testing.T) {
	t.Parallel()
	p := newPowerCuts(t, newRekeying(t))
	var name string
	demoted := func() bool {
		p.reopen()
		return p.agreed(name+" is demoted", func(ctx context.Context, n *testcluster.Node) (bool, error) {
			m, err := memberSeenBy(ctx, n, name)
			if err != nil || m == nil || m.Voter == m.Demoted {
				return false, notYet("%+v, %v", m, err)
			}
			return m.Demoted, nil
		})
	}
	const demote, promote = "lockstep operator demote ", "lockstep operator promote "
	p.walk(persistentStep{name: "demote", applied: demoted,
		command: func() (string, string) {
			name = p.c.Followers()[0].Name
			return demote + name, "/demote"
		},
		reset: func() {
			p.retry(promote + name)
			waitForVoters(t, p.c, p.c.Nodes...)
		}})
	p.walk(persistentStep{name: "promote", command: fixed(promote+name, "/promote"), applied: func() bool {
		return !demoted()
	}, reset: func() { p.retry(demote + name) }})
}

// memberSeenBy returns a node's entry for a member, or nil.
func memberSeenBy(ctx context.Context, n *testcluster.Node, name string) (*kms.Member, error) {
	answer, err := n.Client().Members(ctx)
	if err != nil {
		return nil, err
	}
	for _, m := range answer.Members {
		if m.Name == name {
			return &m, nil
		}
	}
	return nil, nil
}
