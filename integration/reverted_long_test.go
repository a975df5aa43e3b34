//go:build long

package integration

import (
	"context"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/config"
)

func TestRevertedMajorityByTheAdvice(t *testing.T) {
	t.Parallel()
	const never = 1 << 30 // a snapshot threshold
	for name, meanwhile := range map[string]func(*reverted){
		"the majority compacts": func(r *reverted) { r.compactPast(r.lastLost) },
		"a quarantined node restarts": func(r *reverted) {
			r.restartOthers(never)
			r.addKeys(r.others[0], 40)
			r.keeper.Start()
			r.awaitReason("quarantined", r.keeper)
			r.keeper.Kill()

			r.compactPast(r.lastLost)
		},
		"the snapshot ends inside the lost entries": func(r *reverted) {
			r.compactPast(r.firstLost)
			r.restartOthers(never)
			r.addKeys(r.others[0], 40)

			if end := slices.Max(r.snapshots(r.c.Leader())); end >= r.lastLost {
				r.t.Fatalf("got a snapshot up to entry %d, want one before %d", end, r.lastLost)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := startReverted(t, testcluster.Options{Processes: true})
			meanwhile(r)

			r.keeper.Start()
			r.mergeKeeper()
			r.wantEveryKey()
		})
	}
}

// The keeper remembers more of the others than they have, so they lose their votes while one of them leads.
func TestRevertedMajorityWithAShorterLog(t *testing.T) {
	t.Parallel()
	r := startReverted(t, testcluster.Options{Processes: true})
	r.compactPast(r.firstLost)
	r.keeper.Start()
	r.awaitDoctor("node-0, node-1: this node's data directory lacks writes")
	r.wantAdvice("restart them with their directories, and run 'lockstep operator failover --unseal'")

	for _, n := range r.others {
		check(t, n.Stop())
		n.Start()
	}
	r.awaitReason("sealed", r.others...)
	r.wantText(true, "operator failover --unseal --yes")

	r.wantAdvice("a failover left node-2 behind", "'lockstep operator rejoin --unseal'")
	r.wantText(true, "operator rejoin --unseal --yes")
	r.wantEveryKey()
}

// The others lose their votes before they elect a leader, so only the failover shows the keeper the conflict.
func TestRevertedMajorityWithoutALeader(t *testing.T) {
	t.Parallel()
	r := startReverted(t, testcluster.Options{Processes: true})
	r.compactPast(r.firstLost)
	r.halt(r.others...)

	r.keeper.Start()
	for _, n := range r.others {
		n.Start()
	}
	r.awaitDoctor("node-0, node-1 were emptied or may be old copies")
	r.wantText(false, "doctor", "'lockstep operator failover")
	r.wantText(true, "operator failover --unseal --yes")

	r.mergeKeeper()
	r.wantEveryKey()
}

func TestRevertedSoleVoterByTheAdvice(t *testing.T) {
	t.Parallel()
	r := playFailoverAfterRevert(t, true)
	r.mergeKeeper()
	r.wantEveryKey()
}

// The reverted voter and the keeper meet before they learn that a failover has left them behind.
func TestRevertedSoleVoterIsLeftBehind(t *testing.T) {
	t.Parallel()
	r := startReverted(t, testcluster.Options{Processes: true, Config: func(i int, c *config.Node) {
		c.Site = []string{"a", "b", "a"}[i]
		c.Replica = i > 0
	}})
	voter, survivor := r.others[0], r.others[1]
	r.compactPast(r.lastLost)
	voter.Kill()
	r.wantText(true, "operator site failover b --yes --addr "+survivor.APIAddr)
	survivor.Kill()

	voter.Start()
	r.keeper.Start()
	r.awaitReason("quarantined", r.keeper)

	survivor.Start()
	survivor.Unseal()
	survivor.WaitServing()
	r.awaitReason("quarantined", voter)
	r.wantAdvice(rejoinA)
	r.wantText(true, "operator site rejoin a --unseal --yes --addr "+survivor.APIAddr)
	r.wantEveryKey()
}

// awaitDoctor waits until doctor prints a text.
func (r *reverted) awaitDoctor(text string) {
	r.c.Eventually(time.Minute, "doctor says "+text, func(context.Context) error {
		said, _ := r.run("lockstep doctor", nil) // It fails whenever it has a finding.
		if !strings.Contains(said, text) {
			return notYet("%s", said)
		}

		r.t.Log(said)
		return nil
	})
}

// wantAdvice checks that doctor reports the keeper, and does not give it up for lost.
func (r *reverted) wantAdvice(texts ...string) {
	r.t.Helper()
	r.awaitReason("quarantined", r.keeper)

	said := r.wantText(false, "doctor")
	for _, text := range texts {
		if !strings.Contains(said, text) {
			r.t.Errorf("got the advice above, want %q in it", text)
		}
	}

	if strings.Contains(said, r.keeper.APIAddr) || strings.Contains(said, "If its machine is lost") {
		r.t.Error("got the advice to replace a node, want only advice that keeps its directory")
	}
}

// mergeKeeper follows doctor's advice for a quarantined member.
func (r *reverted) mergeKeeper() {
	r.wantAdvice("took part in the failover, or there was none, follow the node's message",
		"stop the node, move the directory away and keep it", "Start it with an empty one",
		"'lockstep operator snapshot merge DIR'")

	kept := r.keeper.DataDir() + ".kept"
	check(r.t, r.keeper.Stop())
	check(r.t, os.Rename(r.keeper.DataDir(), kept))
	r.keeper.Start()
	r.keeper.Unseal()
	r.keeper.WaitServing()

	r.wantText(true, "operator snapshot merge --yes "+kept)
}

// wantEveryKey enables the keys, since a merge recovers them disabled, and decrypts with each at the keeper.
func (r *reverted) wantEveryKey() {
	r.keeper.WaitServing()
	c := r.c.ClientOf(r.keeper)
	for i, a := range r.ciphertexts {
		q := &kms.DecryptRequest{CiphertextBlob: a.CiphertextBlob}
		_, err := c.EnableKey(background(r.t), &kms.KeyRequest{KeyID: a.KeyID})
		if err == nil {
			_, err = c.Decrypt(background(r.t), q)
		}
		if err != nil {
			r.t.Fatalf("got %v for key %d of %d, want every key", err, i+1, len(r.ciphertexts))
		}
	}
}
