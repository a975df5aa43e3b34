//go:build long

package integration

import (
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/auth/oidc/oidctest"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
)

// TestAllDisksAreLost kills every node under load, destroys the data directories, and restores the cluster from its
// last backup: everything that was made before is there, and every ciphertext decrypts.
func TestAllDisksAreLost(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{Processes: true, TLS: true, Config: configureForWorld})
	o := operator{t, c, t.TempDir(), nil}
	w := newWorld(t, c, oidctest.New(t))
	key := createKey(t, c.Client(), "under load")
	early, err := c.Client().Encrypt(background(t), &kms.EncryptRequest{KeyID: key, Plaintext: []byte("early")})
	check(t, err)

	l := cryptoLoad(key, c.Nodes...)
	for _, command := range commandArgs(t, "operations/backups.md", "Taking a backup") {
		o.must(nil, command...)
	}
	l.end(t)
	late := createKey(t, c.Client(), "made after the backup")

	l = cryptoLoad(key, c.Nodes...) // its requests fail once the nodes are dead
	t.Cleanup(l.halt)
	l.progress(c, "before the nodes are killed")
	c.Kill()
	began := time.Now()
	l.halt()
	for _, n := range c.Nodes {
		n.Wipe()
		n.Start()
	}
	o.restoreByThePage()
	for _, n := range c.Nodes {
		n.WaitServing()
	}
	t.Logf("all nodes serve again %v after they were killed", time.Since(began).Round(time.Millisecond))
	for _, n := range c.Nodes {
		w.withoutSessions().askAgain(t, c, n)
		d, err := n.Client().Decrypt(background(t), &kms.DecryptRequest{CiphertextBlob: early.CiphertextBlob})
		if err != nil || string(d.Plaintext) != "early" {
			t.Errorf("%s: a ciphertext of before: %v", n.Name, err)
		}
		if err := roundTrip(background(t), key, n.Client(), c.Client()); err != nil {
			t.Errorf("%s: %v", n.Name, err)
		}
	}
	if _, err := c.Client().DescribeKey(background(t),
		&kms.DescribeKeyRequest{KeyID: late}); kms.CodeOf(err) != kms.CodeNotFound {
		t.Errorf("a key that was made after the backup: %v", err)
	}
	for as, who := range w.Callers {
		if token, is := strings.CutPrefix(who.Authorization, "Bearer "); is {
			if _, err := c.Nodes[0].ClientWith(client.Config{SessionToken: token}).GetCallerIdentity(
				background(t)); kms.CodeOf(err) != kms.CodeUnauthenticated {
				t.Errorf("the session of %s goes on: %v", as, err)
			}
		}
	}
	createKey(t, c.Client(), "the cluster goes on")
	oneCluster(t, c)
}
