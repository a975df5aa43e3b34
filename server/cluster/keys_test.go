package cluster

import (
	"context"
	"crypto/sha256"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/transport"
)

// recertify gives n a new certificate with a new key, and returns the old certificate.
func (n *testNode) recertify() *transport.Pair {
	n.c.t.Helper()
	old := n.cert
	var err error
	if n.cert, err = n.c.ca.IssueNode(n.name, nil, transport.Validity{}); err != nil {
		n.c.t.Fatal(err)
	}
	return old
}

func keyHash(t *testing.T, cert *transport.Pair) []byte {
	t.Helper()
	pair, err := cert.TLS()
	if err != nil {
		t.Fatal(err)
	}
	hash := sha256.Sum256(pair.Leaf.RawSubjectPublicKeyInfo)
	return hash[:]
}

// refused waits until the leader rejects n, and returns the reason.
func (c *testCluster) refused(n *testNode) (err error) {
	c.t.Helper()
	c.until("the leader refuses "+n.name, func() bool {
		if err = c.leader(n.name).r.join(context.Background(), n.r.id.record()); err == nil {
			c.t.Fatalf("%s was taken in", n.name)
		}
		return rpc.KindOf(err) == rpc.KindRefused
	})
	return err
}

// A removed node's certificate stays rejected, even after its name is allowed again for another machine.
func TestKeyOfARemovedNodeIsRefused(t *testing.T) {
	inSimulatedTime(t, func(t *testing.T) {
		c := newCluster(t, names(3)...)
		c.start()
		c.settled()
		ctx := context.Background()
		f := c.follower()
		first := f.recertify() // a renewal, which an operator accepts
		f.stop()
		f.start()
		if _, err := c.leader(f.name).r.Allow(ctx, f.name); err != nil {
			t.Fatal(err)
		}
		c.settled()
		if _, err := c.leader(f.name).r.Remove(ctx, f.name); err != nil {
			t.Fatal(err)
		}
		if _, err := c.leader(f.name).r.Allow(ctx, f.name); err != nil {
			t.Fatal(err)
		}
		f.stop()
		f.wipe()
		second := f.cert
		for name, cert := range map[string]*transport.Pair{"its last certificate": second, "an earlier one": first} {
			f.cert = cert
			f.start()
			err := c.refused(f)
			if want := "'lockstep operator allow " + f.name + " --key " +
				membership.Fingerprint(f.r.id.cfg.KeyHash[:]) +
				"'"; !strings.Contains(err.Error(), want) {
				t.Errorf("%s: the refusal %q does not say %s", name, err, want)
			}
			hello := peerOf(f, f.r.nodeID)
			hello.Name = "node9"
			wantKind(t, c.leader(f.name).r.id.Check(hello), rpc.KindRefused) // The key is rejected under any name.
			f.stop()
			f.wipe()
		}

		// The rightful node joins with a new certificate, and the old certificates stay rejected.
		f.recertify()
		f.start()
		c.settled()
		for _, cert := range []*transport.Pair{first, second} {
			if membership.CheckKeyNotRemoved(c.leader().opened.f.View(), "node9", keyHash(t, cert)) == nil {
				t.Error("the key of a removed node is forgotten once its name has another node")
			}
		}

		// An operator can allow an old key by its fingerprint. That permission ends with the next removal.
		if _, err := f.r.Remove(ctx, f.name); err != nil {
			t.Fatal(err)
		}
		f.stop()
		f.cert = second
		f.wipe()
		f.start()
		c.refused(f)
		leader := c.leader(f.name)
		own := f.r.id.cfg.KeyHash[:]
		_, err := leader.r.AdmitCertificateKey(ctx, f.name, membership.Fingerprint(make([]byte, 32)))
		wantKind(t, err, rpc.KindNotFound)
		_, err = leader.r.AdmitCertificateKey(ctx, f.name, "SHA256:00")
		wantKind(t, err, rpc.KindInvalid)
		for range 2 { // AdmitCertificateKey is idempotent.
			if _, err := c.others(f)[0].r.AdmitCertificateKey(ctx, f.name, membership.Fingerprint(own)); err != nil {
				t.Fatal(err)
			}
		}
		c.settled()
		if _, err := c.leader(f.name).r.Remove(ctx, f.name); err != nil {
			t.Fatal(err)
		}
		if membership.CheckKeyNotRemoved(c.leader(f.name).opened.f.View(), "node9", own) == nil {
			t.Error("a key that was allowed once is allowed for ever")
		}
	})
}
