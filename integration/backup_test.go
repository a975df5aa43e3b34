package integration

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/server"
	"github.com/lockstep-kms/lockstep/server/config"
)

// operator runs lockstep commands as a cluster's operator would, with the key shares on standard input.
type operator struct {
	t   *testing.T
	c   *testcluster.Cluster
	dir string   // working directory of the commands
	env []string // in addition to the variables that point to the cluster
}

func (o operator) run(into any, args ...string) (problem string, err error) {
	o.t.Helper()
	var addrs []string
	for _, n := range o.c.Nodes {
		addrs = append(addrs, n.APIAddr)
	}
	cmd := exec.CommandContext(o.t.Context(), testcluster.Binary(o.t), append(args, "--output", "json")...)
	cmd.Env = append(append(os.Environ(), o.env...), "LOCKSTEP_ADDR="+strings.Join(addrs, ","), "LOCKSTEP_CACERT="+o.c.CACert(),
		"LOCKSTEP_ACCESS_KEY_ID="+o.c.AccessKeyID, "LOCKSTEP_SECRET_ACCESS_KEY="+o.c.SecretAccessKey)
	cmd.Dir = o.dir
	cmd.Stdin = strings.NewReader(strings.Join(o.c.Shares, "\n"))
	var out, errors bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errors
	if err = cmd.Run(); err == nil && into != nil {
		err = json.Unmarshal(out.Bytes(), into)
	}
	return errors.String(), err
}

func (o operator) must(into any, args ...string) {
	o.t.Helper()
	if problem, err := o.run(into, args...); err != nil {
		o.t.Fatalf("lockstep %s: %v: %s", strings.Join(args, " "), err, problem)
	}
}

// restoreByThePage restores into empty nodes once they have formed a cluster. Each command must work the first time.
func (o operator) restoreByThePage() {
	o.t.Helper()
	waitUntilFormed(o.c)
	for _, command := range commandArgs(o.t, "operations/recovery.md", "When all disks are lost") {
		o.must(nil, command...)
	}
}

func waitUntilFormed(c *testcluster.Cluster) {
	c.TB.Helper()
	for _, n := range c.Nodes {
		c.Eventually(30*time.Second, n.Name+" knows the leader", func(ctx context.Context) error {
			if h, err := n.Client().Health(ctx); err != nil || h.LeaderName == "" {
				return notYet("%+v, %v", h, err)
			}
			return nil
		})
	}
}

// withoutSessions omits the requests made with session tokens, because a restored cluster does not know those tokens.
func (s *transcript) withoutSessions() *transcript {
	kept := &transcript{Callers: s.Callers}
	for _, q := range s.Questions {
		if !strings.HasPrefix(s.Callers[q.As].Authorization, "Bearer ") {
			kept.Questions = append(kept.Questions, q)
		}
	}
	return kept
}

// TestRestoreNeedsInitToken restores into a fresh cluster through a reverse proxy, whose callers count as remote. Both
// staging and the switch need the init_token, and a node without an init_token refuses everyone.
func TestRestoreNeedsInitToken(t *testing.T) {
	t.Parallel()
	old := rekeyingOf(t, testcluster.Options{Nodes: 1})
	file := filepath.Join(t.TempDir(), "backup")
	old.mustRun("lockstep operator snapshot save "+file, nil)
	old.c.Stop()

	for _, token := range []string{"", "the-token-of-the-configuration"} {
		c := testcluster.Start(t, testcluster.Options{Nodes: 1, Uninitialized: true,
			Config: func(_ int, c *config.Node) {
				c.InitToken = token
			}})
		node, err := url.Parse(c.Leader().APIAddr)
		check(t, err)
		proxy := httptest.NewServer(httputil.NewSingleHostReverseProxy(node)) // it adds X-Forwarded-For
		t.Cleanup(proxy.Close)
		remote, err := client.New(client.Config{Addrs: []string{proxy.URL}})
		check(t, err)
		stage := strings.Repeat("0", 32)
		for _, wrong := range []kms.SensitiveString{"", "another-token-entirely"} {
			mustCode(t, remote.StageSnapshot(background(t), &ceremony.StageSnapshotRequest{Stage: stage, Data: []byte{0}, InitToken: wrong}), kms.CodeAccessDenied)
			_, err := remote.RestoreSnapshot(background(t), &ceremony.RestoreSnapshotRequest{Stage: stage, Parts: 1, Proof: []byte{0}, KeyShares: secrets(old.c.Shares), InitToken: wrong})
			mustCode(t, err, kms.CodeAccessDenied)
		}
		r, restore := &rekeying{t, c, old.ciphertext}, "lockstep operator snapshot restore "+file+" --addr "+proxy.URL
		if said, err := r.run(restore, old.c.Shares); err == nil || !strings.Contains(said, "init_token") {
			t.Fatalf("without the token: %v: %s", err, said)
		}
		if token != "" {
			r.mustRun(restore+" --init-token "+token, old.c.Shares)
			c.Shares, c.AccessKeyID, c.SecretAccessKey = old.c.Shares, old.c.AccessKeyID, old.c.SecretAccessKey
			c.Unseal()
			r.decrypts()
		}
	}
}

// TestDirectoriesOfBeforeARestore restores a cluster into empty nodes, and then starts two of the three nodes with
// their old data directories. Those two would be a majority of the old cluster.
func TestDirectoriesOfBeforeARestore(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{})
	o := operator{t, c, t.TempDir(), nil}
	createKey(t, c.Client(), "in the backup")
	o.must(nil, "operator", "snapshot", "save", "lockstep.backup")
	swap := func(n *testcluster.Node, away, back string) {
		t.Helper()
		check(t, n.Stop())
		check(t, os.Rename(n.DataDir(), n.DataDir()+away))
		if back != "" {
			check(t, os.Rename(n.DataDir()+back, n.DataDir()))
		}
	}
	for _, n := range c.Nodes {
		swap(n, ".before", "")
	}
	for _, n := range c.Nodes {
		n.Start()
	}
	o.restoreByThePage()
	for _, n := range c.Nodes {
		n.WaitServing()
	}
	key := createKey(t, c.Client(), "made since")

	old := c.Nodes[1:]
	for _, n := range old {
		swap(n, ".since", ".before")
	}
	for _, n := range old {
		n.Start()
	}
	leftBehind := func() {
		t.Helper()
		for _, n := range old {
			c.Eventually(20*time.Second, n.Name+" says that it was left behind", func(ctx context.Context) error {
				h, err := n.Client().Health(ctx)
				if err != nil || h.Reason != "quarantined" || h.LeaderName != "" || !strings.Contains(h.Warning, "is from before the cluster was restored") {
					return notYet("%+v, %v", h, err)
				}
				return nil
			})
		}
	}
	leftBehind()
	check(t, c.Nodes[0].Stop())
	for _, n := range old { // No node is left to tell them about the restore.
		check(t, n.Stop())
		n.Start()
	}
	leftBehind()

	for _, n := range old {
		swap(n, ".before", ".since")
	}
	for _, n := range c.Nodes {
		n.Start()
	}
	c.Unseal()
	oneCluster(t, c)
	if err := roundTrip(background(t), key, c.Nodes[1].Client(), c.Nodes[2].Client()); err != nil {
		t.Error(err)
	}
}

// TestGoingBack restores a cluster to an earlier state while it is in use. Anything revoked since then comes back only
// if the operator agrees, and no node continues with the state from before the restore.
func TestGoingBack(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{})
	o := operator{t, c, t.TempDir(), nil}
	leaked, used := createKey(t, c.Client(), "leaked"), createKey(t, c.Client(), "used")
	file := filepath.Join(t.TempDir(), "backup")
	o.must(nil, "operator", "snapshot", "save", file)
	_, err := c.Client().DisableKey(background(t), &kms.KeyRequest{KeyID: leaked})
	check(t, err)

	if problem, err := o.run(nil, "operator", "snapshot", "restore", file); err == nil || !strings.Contains(problem, "key "+leaked+" is enabled again") {
		t.Fatalf("a disabled key comes back in silence: %s", problem)
	}
	var drill ceremony.RestoreSnapshotAnswer
	o.must(&drill, "operator", "snapshot", "restore", file, "--drill")
	if drill.Restored || len(drill.Revived) != 1 {
		t.Errorf("a drill: %+v", drill)
	}
	if _, err := c.Client().Encrypt(background(t), &kms.EncryptRequest{KeyID: leaked, Plaintext: []byte("x")}); kms.CodeOf(err) != kms.CodeKeyDisabled {
		t.Fatalf("before the restore the key is disabled: %v", err)
	}

	// Keys are created meanwhile, and none may outlast the restore. The last calls are not canceled, because a node
	// may read an abandoned request only after it is unsealed again, and then rightly creates the key.
	var creating sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	for _, n := range c.Nodes {
		creating.Go(func() {
			for ctx.Err() == nil {
				_, _ = n.Client().CreateKey(t.Context(), &kms.CreateKeyRequest{})
			}
		})
	}
	var restored ceremony.RestoreSnapshotAnswer
	o.must(&restored, "operator", "snapshot", "restore", file, "--yes")
	stop()
	creating.Wait()
	if !restored.Restored {
		t.Fatalf("%+v", restored)
	}
	for _, n := range c.Nodes {
		c.Eventually(10*time.Second, n.Name+" is sealed", func(ctx context.Context) error {
			if h, err := n.Client().Health(ctx); err != nil || !h.Sealed {
				return notYet("%+v, %v", h, err)
			}
			return nil
		})
	}
	c.Unseal()
	all, err := c.Client().ListKeys(background(t), &kms.ListRequest{Limit: 100})
	if err != nil || len(all.Keys) != 2 {
		t.Errorf("after the restore there are %d keys, %v", len(all.Keys), err)
	}
	if err := roundTrip(background(t), used, c.Nodes[1].Client(), c.Nodes[2].Client()); err != nil {
		t.Error(err)
	}
	for _, n := range c.Nodes { // Records encrypted for the state before the restore would be unreadable.
		text, err := os.ReadFile(scrape(t, n))
		if err != nil || !strings.Contains(string(text), "lockstep_unreadable_records 0\n") {
			t.Errorf("%s has records that do not open", n.Name)
		}
	}
	oneCluster(t, c)
}

// TestBackupOfRelease1 opens a data directory of release 1 with this release, saves a backup, and restores it into a
// new cluster.
func TestBackupOfRelease1(t *testing.T) {
	t.Parallel()
	clock := &pastClock{start: time.Now()}
	hooks := func(_ int, s *server.TestHooks) { s.Clock = clock }
	old, n := oldNode(t, testcluster.Options{Hooks: hooks})
	k := unpackKept(t, filepath.Join("testdata", "release1", "snapshot.tar.gz"), n.Dir)
	clock.then = k.Time
	old.Shares, old.AccessKeyID, old.SecretAccessKey = k.Shares, k.AccessKeyID, k.SecretAccessKey
	n.Start()
	n.Unseal()
	n.WaitServing()
	o := operator{t, old, t.TempDir(), nil}
	o.must(nil, "operator", "level", "take")
	file := filepath.Join(t.TempDir(), "backup")
	o.must(nil, "operator", "snapshot", "save", file)
	old.Stop()

	c := testcluster.Start(t, testcluster.Options{TLS: true, Config: configureForWorld, Uninitialized: true,
		Hooks: hooks})
	c.Shares, c.AccessKeyID, c.SecretAccessKey = k.Shares, k.AccessKeyID, k.SecretAccessKey
	c.Eventually(30*time.Second, "the new cluster takes the backup", func(context.Context) error {
		if problem, err := (operator{t, c, t.TempDir(), nil}).run(nil, "operator", "snapshot", "restore", file); err != nil {
			return notYet("%s", problem)
		}
		return nil
	})
	c.Unseal()
	k.withoutSessions().askAgain(t, c, c.Nodes[2])
}
