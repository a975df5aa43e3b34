package integration

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server"
	"github.com/lockstep-kms/lockstep/server/config"
	"github.com/lockstep-kms/lockstep/storage"
	"github.com/lockstep-kms/lockstep/transport"
)

// These archives in testdata hold every node of a cluster, as the binaries of old releases left them.
const (
	// Three nodes were killed while clients created keys. None has a snapshot.
	killedAtRelease1 = "release1/killed.tar.gz"
	// Site b, a replica, took over from site a, which alone has the last key and does not know of the failover.
	failoverAtRelease4 = "release4/failover.tar.gz"
	// The last node took over, and the others rejoined with their lostChanges, under release 9 but still at level 4.
	rejoinedAtLevel4 = "release4/rejoined.tar.gz"
)

// keptCluster is a stopped cluster of this release that has the files of such an archive.
type keptCluster struct {
	*rekeying
	Time            time.Time         `json:"time"` // when the nodes were stopped
	Shares          []string          `json:"shares"`
	AccessKeyID     string            `json:"access_key_id"`
	SecretAccessKey string            `json:"secret_access_key"`
	Ciphertexts     map[string][]byte `json:"ciphertexts"` // by acknowledged key; nil if the encryption failed
	Facts           map[string]string `json:"facts"`
}

// unpackCluster gives the archive's files to the nodes of the same names. Nodes in the test's process get the clock of
// that time.
func unpackCluster(t *testing.T, archive string, o testcluster.Options) *keptCluster {
	t.Helper()
	dir, k := t.TempDir(), &keptCluster{}
	check(t, unpack(filepath.Join("testdata", archive), dir))
	raw, err := os.ReadFile(filepath.Join(dir, "known.json"))
	check(t, err)
	check(t, json.Unmarshal(raw, k))

	clock := &pastClock{then: k.Time, start: time.Now()}
	if !o.Processes {
		o.Hooks = func(_ int, s *server.TestHooks) { s.Clock = clock }
	}
	o.Stopped = true
	c := testcluster.Start(t, o)
	c.Shares, c.AccessKeyID, c.SecretAccessKey = k.Shares, k.AccessKeyID, k.SecretAccessKey
	k.rekeying = &rekeying{t: t, c: c}

	copyFile(t, filepath.Join(dir, "ca.pem"), c.Nodes[0].Config.PeerTLS.CAFile)
	for _, n := range c.Nodes {
		own := filepath.Join(dir, n.Name)
		if _, err := os.Stat(own); err != nil {
			continue // a spare node
		}
		check(t, os.CopyFS(n.DataDir(), os.DirFS(filepath.Join(own, "data"))))
		copyFile(t, filepath.Join(own, "audit.jsonl"), filepath.Join(n.Dir, "audit.jsonl"))
		copyFile(t, filepath.Join(own, "node.pem"), n.Config.PeerTLS.CertFile)
		copyFile(t, filepath.Join(own, "node-key.pem"), n.Config.PeerTLS.KeyFile)
	}
	return k
}

func startAndUnseal(nodes ...*testcluster.Node) {
	for _, n := range nodes {
		n.Start()
	}
	for _, n := range nodes {
		n.Unseal()
	}
	for _, n := range nodes {
		n.WaitServing()
	}
}

// wantEveryKey checks that the nodes have each acknowledged key, and accept a change of the floor's level.
func (k *keptCluster) wantEveryKey(nodes ...*testcluster.Node) {
	t := k.t
	t.Helper()
	for _, n := range nodes {
		c := n.Client()
		for key, ciphertext := range k.Ciphertexts {
			if ciphertext == nil {
				check(t, roundTrip(background(t), key, c, c))
				continue
			}
			d, err := c.Decrypt(background(t), &kms.DecryptRequest{CiphertextBlob: ciphertext})
			if err != nil || string(d.Plaintext) != "before" {
				t.Fatalf("%s: the key %s: %v", n.Name, key, err)
			}
		}

		_, err := c.PutSecret(background(t), &kms.PutSecretRequest{Name: "kv/" + n.Name, Value: []byte("{}")})
		check(t, err)
		if s, err := c.GetLevel(background(t)); err != nil || s.Taken != level.Floor {
			t.Errorf("%s: got %+v, %v, want level %d", n.Name, s, err, level.Floor)
		}
	}
}

func TestKilledNodesOfRelease1(t *testing.T) {
	t.Parallel()
	t.Run("all start", func(t *testing.T) {
		t.Parallel()
		k := unpackCluster(t, killedAtRelease1, testcluster.Options{})
		startAndUnseal(k.c.Nodes...)
		k.wantEveryKey(k.c.Nodes...)
		for _, n := range k.c.Nodes {
			verifyTrail(t, k.c, n)
		}
		sameState(t, k.c)
	})

	t.Run("two start", func(t *testing.T) {
		t.Parallel()
		k := unpackCluster(t, killedAtRelease1, testcluster.Options{})
		startAndUnseal(k.c.Nodes[1:]...)
		k.wantEveryKey(k.c.Nodes[1:]...)
		k.wantText(false, "operator level take", "node-0 runs release 1")
		startAndUnseal(k.c.Nodes[0])
		k.wantEveryKey(k.c.Nodes[0])
	})

	t.Run("one is recovered", func(t *testing.T) {
		t.Parallel()
		k := unpackCluster(t, killedAtRelease1, testcluster.Options{Processes: true})
		n := k.c.Nodes[0]
		var seen struct{ Recovered bool }
		runForJSON(t, &seen, "operator", "recover", "--data-dir", n.DataDir())
		if !seen.Recovered {
			t.Fatal("nothing was recovered")
		}
		startAndUnseal(n)
		k.wantEveryKey(n)
	})
}

// TestUpgradeAfterFailover checks that nodes which release 4 left behind do not block the next level, and can rejoin.
func TestUpgradeAfterFailover(t *testing.T) {
	t.Parallel()
	k := unpackCluster(t, failoverAtRelease4, testcluster.Options{Nodes: 2, Config: func(i int, c *config.Node) {
		c.Site = []string{"a", "b"}[i]
		c.Replica = i == 1
	}})
	k.c.EndInvariants() // The monitor takes all kept directories for one history.
	a, b := k.c.Nodes[0], k.c.Nodes[1]
	startAndUnseal(b)
	k.takeLevel()

	a.Start()
	k.awaitReason("quarantined", a)
	k.c.Eventually(30*time.Second, "the rejoin", func(context.Context) error {
		// The node's record has the address of that time, which every other call tries.
		if said, err := k.run("lockstep operator site rejoin a --yes", k.Shares[:3]); err != nil {
			return notYet("%s", said)
		}
		return nil
	})
	k.c.Unseal()
	for key := range k.Ciphertexts {
		check(t, roundTrip(background(t), key, a.Client(), b.Client()))
	}
}

func TestRejoinBelowLevel5IsRepeated(t *testing.T) {
	t.Parallel()
	k := unpackCluster(t, rejoinedAtLevel4, testcluster.Options{})
	startAndUnseal(k.c.Nodes...)
	k.wantText(true, "status", "may have omitted changes: run 'lockstep operator rejoin --unseal'")
	k.wantText(true, "operator rejoin --yes", "open-item accept")

	credential := func(name string) client.Config {
		return client.Config{AccessKeyID: k.Facts[name+"_id"], SecretAccessKey: k.Facts[name+"_secret"]}
	}
	changes := &lostChanges{k.rekeying, k.Facts["key"], k.Facts["doomed"], credential("old"), credential("rotated")}
	changes.review(k.c.Nodes[2])
}

func (r *rekeying) takeLevel() {
	r.c.Eventually(30*time.Second, "the level is taken", func(ctx context.Context) error {
		_, err := r.c.Client().TakeLevel(ctx)
		return err
	})
}

// playRelease1 greets at a node's peer address as that node did under release 1. It serves no calls.
func playRelease1(t *testing.T, n *testcluster.Node) (stop func() error) {
	t.Helper()
	label, err := storage.ReadLabel(n.DataDir())
	check(t, err)
	files := n.Config.PeerTLS
	cert, err := tls.LoadX509KeyPair(files.CertFile, files.KeyFile)
	check(t, err)
	ca, err := os.ReadFile(files.CAFile)
	check(t, err)
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(ca)

	hello := transport.Hello{FeatureLevel: 1, ClusterID: label.ClusterID, NodeID: label.NodeID, Version: "dev"}
	old, err := transport.New(transport.Config{Listen: n.Config.PeerListen, Cert: cert, CA: pool, Name: n.Name,
		Local: func() transport.Hello { return hello }})
	check(t, err)
	t.Cleanup(func() { _ = old.Close() })
	return old.Close
}

// filesIn returns the content of each file below a directory.
func filesIn(t *testing.T, dir string) map[string]string {
	all := map[string]string{}
	check(t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		content, err := os.ReadFile(path)
		all[path] = string(content)
		return err
	}))
	return all
}

func TestOldVoterStopsOnlyTheFirstStart(t *testing.T) {
	t.Parallel()
	k := unpackCluster(t, killedAtRelease1, testcluster.Options{Processes: true})
	first, old := k.c.Nodes[0], k.c.Nodes[2]
	stop := playRelease1(t, old)

	before := filesIn(t, first.Dir)
	start := "server --config " + filepath.Join(first.Dir, "config.yaml")
	k.wantText(false, start+" --check", "node-2 runs release 1", "stop all nodes")
	k.wantText(false, start, "node-2 runs release 1", "Nothing was changed")
	if !maps.Equal(before, filesIn(t, first.Dir)) {
		t.Error("the refused start has changed the node's files")
	}

	check(t, stop())
	startAndUnseal(k.c.Nodes[:2]...)
	playRelease1(t, old)
	check(t, first.Stop())
	startAndUnseal(first)
	k.wantEveryKey(k.c.Nodes[:2]...)
	k.c.Eventually(30*time.Second, "doctor names the old node", func(context.Context) error {
		said, _ := k.run("lockstep doctor", nil)
		if !strings.Contains(said, "Next step:\n! node node-2 runs release 1") {
			return notYet("%s", said)
		}
		return nil
	})
}
