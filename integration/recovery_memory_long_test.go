//go:build long && linux

package integration

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/internal/phrase"
	"github.com/lockstep-kms/lockstep/kms"
)

const largeSecret = 250_000

// limitedCluster is three processes with real memory limits, their secrets, and a backup of them.
type limitedCluster struct {
	*rekeying
	groups  []*memoryGroup
	secrets int
	backup  string
}

func startLimited(t *testing.T, megabytes, limitMiB int) *limitedCluster {
	w := &limitedCluster{secrets: megabytes * 1e6 / largeSecret, backup: filepath.Join(t.TempDir(), "backup")}
	for range 3 {
		w.groups = append(w.groups, newMemoryGroup(t, limitMiB))
	}

	c := testcluster.Start(t, testcluster.Options{Processes: true, Stopped: true, Uninitialized: true})
	w.rekeying = &rekeying{t: t, c: c}
	for i, n := range c.Nodes {
		n.Binary = w.groups[i].wrap(testcluster.Binary(t))
		n.Start()
	}
	c.Init()
	c.Unseal()

	for i := range w.secrets {
		w.put(i)
	}
	w.mustRun("lockstep operator snapshot save "+w.backup, nil)
	return w
}

func largeSecretOf(i int) (name string, value []byte) {
	return fmt.Sprint("kv/", i), fmt.Appendf(nil, `{"v":"%*d"}`, largeSecret, i)
}

func (w *limitedCluster) put(i int) {
	w.c.Eventually(time.Minute, "the secret is written", func(ctx context.Context) error {
		name, value := largeSecretOf(i)
		_, err := w.c.Leader().Client().PutSecret(ctx, &kms.PutSecretRequest{Name: name, Value: value})
		return err
	})
}

// wantEverySecret reads the secrets from the nodes in turn, which also needs their key.
func (w *limitedCluster) wantEverySecret() {
	w.t.Helper()
	for i := range w.secrets {
		name, want := largeSecretOf(i)
		n := w.c.Nodes[i%len(w.c.Nodes)]
		n.WaitServing()
		got, err := n.Client().GetSecret(background(w.t), &kms.GetSecretRequest{Name: name})
		if err != nil || !bytes.Equal(got.Value, want) {
			w.t.Fatalf("%s at %s: got another value or the error %v, want the original", name, n.Name, err)
		}
	}
}

// survive runs a step, logs the peak memory of each node, and fails if one was killed.
func (w *limitedCluster) survive(what string, step func()) {
	w.t.Helper()
	running := slices.DeleteFunc(slices.Clone(w.c.Nodes), func(n *testcluster.Node) bool { return !n.Running() })
	stop := make(chan struct{})
	peaks := make([]int, len(w.groups))
	go func() {
		for {
			for i, g := range w.groups {
				peaks[i] = max(peaks[i], g.used())
			}
			select {
			case <-stop:
				return
			case <-time.After(10 * time.Millisecond):
			}
		}
	}()

	defer func() {
		stop <- struct{}{}
		w.t.Logf("%s: peaks of %v MiB", what, peaks)
		for _, n := range running {
			if !n.Running() {
				w.t.Fatalf("%s: %s ended with %v, want it to keep running", what, n.Name, n.Err())
			}
		}
	}()
	step()
}

func (w *limitedCluster) succeed(arguments string) {
	w.t.Helper()
	w.operate(arguments, "snapshot "+arguments+" "+w.backup)
}

// operate runs an operator's command with the key shares. It must succeed, and kill no node.
func (w *limitedCluster) operate(what, arguments string) {
	w.t.Helper()
	w.survive(what, func() { w.mustRun("lockstep operator "+arguments, w.c.Shares) })
}

// refuse returns the memory limit that the refusal names.
func (w *limitedCluster) refuse(arguments string) (mib int) {
	w.t.Helper()
	w.survive(arguments+", refused", func() {
		said, err := w.run("lockstep operator snapshot "+arguments+" "+w.backup, w.c.Shares)
		if err == nil {
			w.t.Fatalf("%s succeeded, want a refusal", arguments)
		}
		mib = w.namedLimit(said)
	})
	return mib
}

func (w *limitedCluster) namedLimit(said string) int {
	w.t.Helper()
	w.t.Log(said)
	found := regexp.MustCompile(`limit\s+of\D+(\d+)\s+MiB`).FindStringSubmatch(said)
	if found == nil {
		w.t.Fatal("got the output above, want a memory limit")
	}
	mib, _ := strconv.Atoi(found[1])
	return mib
}

func (w *limitedCluster) setLimits(mib int) {
	for _, g := range w.groups {
		g.setLimit(mib)
	}
}

// awaitReminder returns the output of doctor once it has or lacks the reminder. A reminder must not fail the command.
func (w *limitedCluster) awaitReminder(want bool) (said string) {
	w.t.Helper()
	for _, n := range w.c.Nodes {
		n.Renew() // The node repeats its periodic checks.
	}
	w.c.Eventually(time.Minute, "doctor is up to date", func(context.Context) (err error) {
		said, err = w.run("lockstep doctor", nil)
		if err != nil || strings.Contains(said, phrase.RecoveryMemory) != want {
			return fmt.Errorf("got %v and this output, want success and a reminder = %t:\n%s", err, want, said)
		}
		return nil
	})
	return said
}

func (w *limitedCluster) loseDisks(limitMiB int) {
	w.c.Kill()
	w.setLimits(limitMiB)
	for _, n := range w.c.Nodes {
		n.Wipe()
		n.Start()
	}
	w.c.Leader()
}

// catchUp restarts a follower after the leader has compacted more log than it keeps.
func (w *limitedCluster) catchUp() {
	away := w.c.Followers()[0]
	check(w.t, away.Stop())
	for i := range 320 {
		name, _ := largeSecretOf(i % 80)
		check(w.t, w.c.Leader().Client().DestroySecret(background(w.t), &kms.SecretRequest{Name: name}))
		w.put(i % 80)
	}

	w.survive("snapshot transfer", func() {
		away.Start()
		away.Unseal()
		w.wantEverySecret()
	})
	log, err := os.ReadFile(filepath.Join(away.Dir, "server.log"))
	if !bytes.Contains(bytes.ToLower(log), []byte("installed remote snapshot")) {
		w.t.Fatalf("got this log (%v), want a snapshot from the leader:\n%s", err, log)
	}
}

func TestRecoveryOf250MBIn512MiB(t *testing.T) {
	w := startLimited(t, 250, 512)
	w.loseDisks(256)
	w.refuse("restore")

	w.loseDisks(512)
	w.succeed("restore --unseal")
	w.survive("restart", func() {
		w.c.Kill()
		for _, n := range w.c.Nodes {
			n.Start()
		}
		w.c.Unseal()
	})
	w.mustRun("lockstep operator snapshot release --yes", nil)

	w.refuse("restore --drill")
	w.setLimits(w.namedLimit(w.awaitReminder(true)))
	w.awaitReminder(false)
	w.succeed("restore --drill")
	w.wantEverySecret()
}

func TestRecoveryOf120MBIn256MiB(t *testing.T) {
	w := startLimited(t, 120, 256)
	w.catchUp()

	forDrill := w.refuse("restore --drill")
	w.refuse("merge --yes")
	w.setLimits(w.refuse("restore --yes"))
	w.succeed("merge --yes")
	w.succeed("restore --yes --unseal")

	w.setLimits(forDrill)
	w.succeed("restore --drill")
	w.wantEverySecret()
}

func TestRecoveryOf55MBIn256MiB(t *testing.T) {
	w := startLimited(t, 55, 256)
	w.succeed("restore --drill")
	w.awaitReminder(false)

	small := w.c.Nodes[2]
	check(t, small.Stop())
	w.groups[2].setLimit(128)
	small.Start()
	small.Unseal()
	small.WaitServing()
	w.mustRefuse("lockstep operator snapshot restore --drill "+w.backup+" --addr "+w.c.Nodes[0].APIAddr, w.c.Shares,
		small.Name+".")
	w.wantEverySecret()
}
