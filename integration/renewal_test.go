package integration

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/transport"
)

// TestNewCAOfOneNode gives one node certificates of a new CA before the others. The node stays connected, even after
// redialing, and presents no certificate that the others would reject.
func TestNewCAOfOneNode(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{})
	first, rest := c.Followers()[0], []*testcluster.Node{}
	for _, n := range c.Nodes {
		if n != first {
			rest = append(rest, n)
		}
	}
	ca := replaceCA(t, first) // The others keep using the old CA, because it issued their certificates.
	issuePeers(t, ca, first)
	first.Renew()
	c.Eventually(30*time.Second, "the new certificate is refused", func(ctx context.Context) error {
		first.Renew()
		if h, err := first.Client().Health(ctx); err != nil || !strings.Contains(h.Warning, "still trusted") ||
			!strings.Contains(h.Warning, "stays in use") {
			return notYet("%+v, %v", h, err)
		}
		return nil
	})
	c.Net.Isolate(first)
	c.Net.Heal()
	c.Eventually(20*time.Second, "a key is made through the leader", func(ctx context.Context) error {
		_, err := first.Client().CreateKey(ctx, &kms.CreateKeyRequest{})
		return err
	})
	renewPeers(t, c, ca, rest...)
	c.Eventually(30*time.Second, "the old CA is forgotten", func(ctx context.Context) error {
		for _, n := range c.Nodes {
			n.Renew()
			if h, err := n.Client().Health(ctx); err != nil || h.Warning != "" {
				return notYet("%s: %+v, %v", n.Name, h, err)
			}
		}
		return nil
	})
	oneCluster(t, c)
}

// renewPeers gives running nodes certificates with new keys, and waits until the nodes present them.
func renewPeers(t *testing.T, c *testcluster.Cluster, ca *transport.CA, nodes ...*testcluster.Node) {
	t.Helper()
	want := issuePeers(t, ca, nodes...)
	for _, n := range nodes {
		n.Renew()
	}
	c.Eventually(time.Minute, "the new keys", func(ctx context.Context) error {
		for _, n := range nodes {
			if got, err := presentedKey(n); err != nil || got != want[n.Name] {
				return notYet("%s shows its old key, %v", n.Name, err)
			}
		}
		return nil
	})
}

// issuePeers replaces the nodes' certificates with certificates for new keys, and returns the keys by node name.
func issuePeers(t *testing.T, ca *transport.CA, nodes ...*testcluster.Node) map[string][32]byte {
	t.Helper()
	keys := map[string][32]byte{}
	for _, n := range nodes {
		pair, err := ca.IssueNode(n.Name, []string{"127.0.0.1"}, transport.Validity{})
		if err != nil {
			t.Fatal(err)
		}
		cert, err := pair.TLS()
		if err != nil {
			t.Fatal(err)
		}
		keys[n.Name] = sha256.Sum256(cert.Leaf.RawSubjectPublicKeyInfo)
		f := n.Config.PeerTLS
		os.Remove(f.CertFile)
		os.Remove(f.KeyFile)
		if err := pair.Save(f.CertFile, f.KeyFile); err != nil {
			t.Fatal(err)
		}
	}
	return keys
}

// presentedKey returns the key of the certificate that a node presents to its peers.
func presentedKey(n *testcluster.Node) (key [32]byte, err error) {
	conn, err := tls.Dial("tcp", n.PeerAddr(), &tls.Config{InsecureSkipVerify: true, NextProtos: []string{string(transport.ChannelRPC)}})
	if err != nil {
		return key, err
	}
	defer conn.Close()
	return sha256.Sum256(conn.ConnectionState().PeerCertificates[0].RawSubjectPublicKeyInfo), nil
}

// replaceCA replaces the CA that all nodes share with a new CA.
func replaceCA(t *testing.T, n *testcluster.Node) *transport.CA {
	t.Helper()
	ca, err := transport.NewCA("next", transport.Validity{})
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(n.Config.PeerTLS.CAFile, ca.CertPEM(), 0o600); err != nil {
		t.Fatal(err)
	}
	return ca
}

// copyFile replaces a file in one step, because a node may be reading it.
func copyFile(t *testing.T, from, to string) {
	t.Helper()
	content, err := os.ReadFile(from)
	check(t, err)
	check(t, os.WriteFile(to+".new", content, 0o600))
	check(t, os.Rename(to+".new", to))
}
