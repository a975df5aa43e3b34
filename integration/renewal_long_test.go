//go:build long

package integration

import (
	"context"
	"crypto/tls"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/transport"
)

// TestRenewedPeerCertificates renews the peer certificates with new keys, on all running nodes at once and under load.
// No call fails, no node is sealed, and in the end each node presents its new key.
func TestRenewedPeerCertificates(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct{ away, newCA bool }{
		"all up":    {},
		"one away":  {away: true},
		"of new CA": {newCA: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := testcluster.Start(t, testcluster.Options{Processes: true, Config: longRaftTimeouts})
			key := createKey(t, c.Client(), "under load")
			up := append(c.Followers(), c.Leader())
			var away *testcluster.Node
			if test.away {
				away, up = up[0], up[1:]
				if err := away.Stop(); err != nil {
					t.Fatal(err)
				}
			}
			for _, n := range up { // By now each node must know the key.
				if err := roundTrip(background(t), key, n.Client(), n.Client()); err != nil {
					t.Fatal(err)
				}
			}
			crypto, changes := cryptoLoad(key, up...), changeLoad(t, up...)
			ca := c.CA
			if test.newCA {
				ca = replaceCA(t, up[0])
			}
			renewPeers(t, c, ca, up...)
			if away != nil {
				away.Start()
				away.Unseal()
				away.WaitServing()
				renewPeers(t, c, ca, away)
			}
			crypto.end(t)
			changes()
			oneCluster(t, c)
			c.Eventually(time.Minute, "nothing is left to say", func(ctx context.Context) error {
				for _, n := range c.Nodes {
					if h, err := n.Client().Health(ctx); err != nil || h.Sealed || h.Warning != "" {
						return notYet("%s: %+v, %v", n.Name, h, err)
					}
				}
				return nil
			})
		})
	}
}

// TestRenewedBetweenStarts restarts nodes with new keys. A node whose files were renewed before it stopped is
// recognized when it returns. Nodes whose files were renewed while the whole cluster was down must be allowed by an
// operator.
func TestRenewedBetweenStarts(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{Processes: true})
	one := c.Followers()[0]
	issuePeers(t, c.CA, one)
	if err := one.Stop(); err != nil {
		t.Fatal(err)
	}
	one.Start()
	c.Unseal()
	oneCluster(t, c)

	c.Stop()
	issuePeers(t, c.CA, c.Nodes...)
	for _, n := range c.Nodes {
		n.Start()
	}
	c.Eventually(30*time.Second, "a node says what lets it in", func(ctx context.Context) error {
		if h, err := one.Client().Health(ctx); err != nil || !strings.Contains(h.Warning, "'lockstep operator allow ") {
			return notYet("%+v, %v", h, err)
		}
		return nil
	})
	for _, n := range c.Nodes {
		n.Unseal()
	}
	for _, n := range c.Nodes {
		c.Eventually(time.Minute, "allowing "+n.Name, func(ctx context.Context) error {
			return c.Client().AllowMember(ctx, &kms.AllowMemberRequest{Name: n.Name})
		})
	}
	oneCluster(t, c)
}

// changeLoad creates keys on each of the nodes, without retries. The returned function stops the load and fails the
// test if any creation failed.
func changeLoad(t *testing.T, nodes ...*testcluster.Node) (end func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	var made atomic.Int64
	for _, n := range nodes {
		client := n.Client()
		wg.Go(func() {
			for ctx.Err() == nil {
				if _, err := client.CreateKey(ctx, &kms.CreateKeyRequest{}); err != nil && ctx.Err() == nil {
					t.Errorf("a key was not made on %s: %v", n.Name, err)
					return
				}
				made.Add(1)
				<-time.After(2 * pause())
			}
		})
	}
	end = sync.OnceFunc(func() {
		cancel()
		wg.Wait()
		t.Logf("%d keys were made", made.Load())
	})
	t.Cleanup(end)
	return end
}

// TestNewCAByItsPage replaces the CA of a running cluster with the commands in docs/operations/README.md. The
// certificates keep their keys.
func TestNewCAByItsPage(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{Processes: true})
	const page, section = "operations/README.md", "Rotating the CA"
	dir := t.TempDir()
	check(t, c.CA.Save(filepath.Join(dir, "ca")))
	check(t, os.Mkdir(filepath.Join(dir, "certs"), 0o700))
	certificate := func(i int) string { return filepath.Join(dir, "certs", fmt.Sprintf("kms%d.pem", i+1)) }
	install := func(from string, to func(*testcluster.Node) string) {
		t.Helper()
		for i, n := range c.Nodes {
			if from == "" {
				copyFile(t, certificate(i), to(n))
			} else {
				copyFile(t, filepath.Join(dir, from), to(n))
			}
			n.Renew()
		}
	}
	keys := map[string][32]byte{}
	for i, n := range c.Nodes {
		copyFile(t, n.Config.PeerTLS.CertFile, certificate(i))
		key, err := presentedKey(n)
		check(t, err)
		keys[n.Name] = key
	}
	caFile := func(n *testcluster.Node) string { return n.Config.PeerTLS.CAFile }

	followIn(t, c, dir, page, section, 0)
	install("new/both.pem", caFile)
	followIn(t, c, dir, page, section, 1)
	install("", func(n *testcluster.Node) string { return n.Config.PeerTLS.CertFile })
	install("new/ca.pem", caFile)
	next, err := transport.LoadPool(filepath.Join(dir, "new", "ca.pem"))
	check(t, err)
	c.Eventually(time.Minute, "every node shows a certificate of the new CA, and the old one is forgotten",
		func(ctx context.Context) error {
			for _, n := range c.Nodes {
				n.Renew()
				conn, err := tls.Dial("tcp", n.PeerAddr(), &tls.Config{RootCAs: next, ServerName: "127.0.0.1",
					NextProtos: []string{string(transport.ChannelRPC)}})
				if err != nil {
					return notYet("%s: %v", n.Name, err)
				}
				conn.Close()
				if h, err := n.Client().Health(ctx); err != nil || h.Warning != "" {
					return notYet("%s: %+v, %v", n.Name, h, err)
				}
			}
			return nil
		})
	for _, n := range c.Nodes {
		if key, err := presentedKey(n); err != nil || key != keys[n.Name] {
			t.Errorf("%s has another key, %v", n.Name, err)
		}
	}
	oneCluster(t, c)
}
