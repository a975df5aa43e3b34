//go:build long && linux

package integration

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
)

// failOver stops two nodes, of which the first lags, and lets the third take over. It returns the two.
func (w *limitedCluster) failOver() (old []*testcluster.Node, at string) {
	old = w.c.Nodes[:2]
	survivor := w.c.Nodes[2]
	check(w.t, old[0].Stop())
	w.c.Eventually(time.Minute, "a key is created", func(ctx context.Context) error {
		return errOnly(survivor.Client().CreateKey(ctx, &kms.CreateKeyRequest{}))
	})
	old[1].Kill()

	at = " --addr " + survivor.APIAddr
	w.operate("failover", "failover --yes"+at)
	return old, at
}

func (w *limitedCluster) bringBack(old []*testcluster.Node) {
	for _, n := range old {
		n.Start()
	}
	w.c.Eventually(time.Minute, "the nodes are left behind", func(context.Context) error {
		for _, n := range old {
			if said, _ := w.run("lockstep status --addr "+n.APIAddr, nil); !strings.Contains(said, "quarantined") {
				return fmt.Errorf("got this status:\n%s", said)
			}
		}
		return nil
	})
}

func (w *limitedCluster) wantThreeVotersAndEverySecret() {
	w.t.Helper()
	w.c.Eventually(2*time.Minute, "three nodes vote", func(ctx context.Context) error {
		all, err := w.c.Client().Members(ctx)
		if err != nil {
			return err
		}
		for _, m := range all.Members {
			if !m.Voter || !m.Healthy || len(all.Members) != 3 {
				return fmt.Errorf("got %+v", all.Members)
			}
		}
		return nil
	})
	w.c.Unseal()
	w.wantEverySecret()
}

// Every procedure that reads a whole state fits into the memory that the checklist asks for.
func TestRecoveryOfEveryKindIn512MiB(t *testing.T) {
	w := startLimited(t, 120, 512)
	w.succeed("restore --drill")
	w.succeed("merge --yes")
	w.catchUp()

	old, at := w.failOver()
	w.bringBack(old)
	w.operate("rejoin", "rejoin --unseal --yes"+at)
	w.wantThreeVotersAndEverySecret()
	w.operate("repeated rejoin", "rejoin --unseal --yes"+at)
	w.wantThreeVotersAndEverySecret()

	saved, err := filepath.Glob(filepath.Join(old[0].DataDir(), "left-behind-*"))
	check(t, err)
	w.operate("merge of a directory", "snapshot merge --yes "+saved[0])
	w.operate("merge of a saved state", "snapshot merge --yes /elsewhere/"+filepath.Base(saved[0]))

	w.succeed("restore --yes --unseal")
	w.operate("rejoin after a rollback", "rejoin --unseal --yes"+at)
	w.wantThreeVotersAndEverySecret()
	w.mustRun("lockstep operator snapshot release --yes", nil)

	w.survive("discard", w.rekeyAndDiscard)
	w.recoverFirstNode()
	w.wantThreeVotersAndEverySecret()
}

func (w *limitedCluster) rekeyAndDiscard() {
	said := w.mustRun("lockstep operator rekey --shares 3 --threshold 2", w.c.Shares)
	w.c.Shares = regexp.MustCompile(`lockstep1\w{80,}`).FindAllString(said, -1)
	w.mustRun("lockstep operator rekey prove", w.c.Shares)
	w.mustRun("lockstep operator rekey finish --discard-old-keyring --yes", w.c.Shares)

	discarded := regexp.MustCompile(`\bdiscarded\b`)
	pace := time.NewTicker(time.Second)
	w.c.Eventually(5*time.Minute, "the old keyring is discarded", func(context.Context) error {
		<-pace.C
		if said, _ := w.run("lockstep operator rekey status", nil); !discarded.MatchString(said) {
			return fmt.Errorf("got this status:\n%s", said)
		}
		return nil
	})
}

// recoverFirstNode runs the command within the node's limit, and rebuilds the cluster from that node.
func (w *limitedCluster) recoverFirstNode() {
	w.c.Kill()
	w.c.EndInvariants()
	first := w.c.Nodes[0]
	w.survive("recover", func() {
		cmd := exec.Command(first.Binary, "operator", "recover", "--yes", "--data-dir", first.DataDir())
		if said, err := cmd.CombinedOutput(); err != nil {
			w.t.Fatalf("recover: %v: %s", err, said)
		}
	})

	w.survive("start after recover", func() {
		first.Start()
		first.Unseal()
		for _, n := range w.c.Nodes[1:] {
			n.Wipe()
			n.Start()
		}
		w.wantThreeVotersAndEverySecret()
	})
}

// The survivor lacks 60 MB that the other two have.
func TestRecoveryOfALongerLogIn128MiB(t *testing.T) {
	w := startLimited(t, 5, 512)
	survivor := w.c.Nodes[2]
	check(t, survivor.Stop())
	for ; w.secrets < 260; w.secrets++ {
		w.put(w.secrets)
	}
	w.c.Kill()
	w.groups[2].setLimit(128)
	survivor.Start()
	w.c.Eventually(time.Minute, "the node responds", func(ctx context.Context) error {
		return errOnly(survivor.Client().Health(ctx))
	})
	at := " --addr " + survivor.APIAddr
	w.operate("failover", "failover --yes --unseal"+at)
	w.bringBack(w.c.Nodes[:2])

	w.survive("rejoin, refused", func() {
		said, _ := w.run("lockstep operator rejoin --unseal --yes"+at, w.c.Shares)
		w.groups[2].setLimit(w.namedLimit(said))
	})
	w.operate("rejoin", "rejoin --unseal --yes"+at)
	w.wantThreeVotersAndEverySecret()
}

// An unsealed node holds each policy twice.
func TestRecoveryOfPoliciesIn128MiB(t *testing.T) {
	group := newMemoryGroup(t, 128)
	source := &rekeying{t: t, c: testcluster.Start(t, testcluster.Options{Nodes: 1, Processes: true})}
	policy := kms.PolicyDocument(fmt.Sprintf(`{"Version":"2012-10-17","Statement":{"Sid":"%01560d","Effect":"Allow",`+
		`"Principal":{"AWS":"arn:aws:iam::000000000000:root"},"Action":"kms:*","Resource":"*"}}`, 0))
	var creating sync.WaitGroup
	for range 20 {
		creating.Go(func() {
			c := source.c.Client()
			for i := 0; i < 1000 && !t.Failed(); i++ {
				if _, err := c.CreateKey(t.Context(), &kms.CreateKeyRequest{Policy: policy}); err != nil {
					t.Error(err)
				}
			}
		})
	}
	creating.Wait()
	backup := filepath.Join(t.TempDir(), "backup")
	source.mustRun("lockstep operator snapshot save "+backup, nil)
	source.c.Stop()

	c := testcluster.Start(t, testcluster.Options{Nodes: 1, Processes: true, Stopped: true, Uninitialized: true})
	w := &limitedCluster{rekeying: &rekeying{t: t, c: c}, groups: []*memoryGroup{group}, backup: backup}
	c.Shares = source.c.Shares
	c.Nodes[0].Binary = w.groups[0].wrap(testcluster.Binary(t))
	c.Nodes[0].Start()
	c.Leader()

	w.setLimits(w.refuse("restore"))
	w.succeed("restore --unseal")
	c.Nodes[0].WaitServing()
}
