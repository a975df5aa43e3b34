package cluster

import (
	"context"
	"crypto/sha256"
	"sync"
	"testing"

	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
)

// offerNewKey gives n a new certificate and waits until n may use it. It returns the old certificate's key.
func (n *testNode) offerNewKey() (old [32]byte) {
	t := n.c.t
	t.Helper()
	old = *n.r.id.keyHash.Load()
	n.recertify()
	key := [32]byte(keyHash(t.(*testing.T), n.cert))
	n.c.until("the members accept the key of "+n.name, func() bool {
		wait, err := n.r.OfferKey(context.Background(), key)
		return err == nil && wait == 0
	})
	return old
}

// renewCertificate makes n switch to a new certificate, as a server does.
func (n *testNode) renewCertificate() (old [32]byte) {
	old = n.offerNewKey()
	cert, err := n.cert.TLS()
	if err != nil {
		n.c.t.Fatal(err)
	}
	n.transport.Renew(cert, n.c.ca.Pool())
	n.r.Renewed(sha256.Sum256(cert.Leaf.RawSubjectPublicKeyInfo))
	return old
}

// The cluster keeps working while nodes renew their keys at the same time, even if another node is down. Afterwards
// their old keys are rejected.
func TestRenewedKeys(t *testing.T) {
	for what, away := range map[string]int{"all up": 0, "one away": 1} {
		t.Run(what, func(t *testing.T) {
			inSimulatedTime(t, func(t *testing.T) {
				c := newCluster(t, names(3)...)
				c.start()
				leader := c.settled()
				running := append(c.others(leader)[away:], leader)
				for _, n := range c.others(leader)[:away] {
					n.stop()
				}
				var old sync.Map
				var wg sync.WaitGroup
				for _, n := range running {
					wg.Go(func() { old.Store(n.name, n.renewCertificate()) })
				}
				wg.Wait()
				leader.put("meanwhile")
				for _, n := range c.others(leader)[:away] {
					n.start()
				}
				c.settled()
				for _, n := range running {
					p := peerOf(n, n.r.nodeID)
					before, _ := old.Load(n.name)
					for _, other := range c.others(n) {
						p.KeyHash = before.([32]byte)
						c.until("the old key is refused", func() bool {
							return rpc.KindOf(other.r.id.Check(p)) == rpc.KindRefused
						})
						p.KeyHash = *n.r.id.keyHash.Load()
						if err := other.r.id.Check(p); err != nil {
							t.Error(err)
						}
					}
				}
			})
		})
	}
}

// A node that stops after its new key was accepted can return with only the new certificate, even if the leader has
// changed.
func TestStoppedBeforeRenewal(t *testing.T) {
	inSimulatedTime(t, func(t *testing.T) {
		c := newCluster(t, names(3)...)
		c.start()
		leader := c.settled()
		leader.offerNewKey()
		leader.kill()
		c.leader(leader.name)
		leader.start()
		c.settled()
	})
}

// A member may have polled the leader just before the offer, so the new certificate is not used until the contact time
// has passed.
func TestOfferTakesTheContactTime(t *testing.T) {
	inSimulatedTime(t, func(t *testing.T) {
		c := newCluster(t, names(1)...)
		c.start()
		n := c.settled()
		n.opened.sealed.Store(true) // Being sealed does not prevent a renewal.
		key := [32]byte{1}
		wait, err := n.r.OfferKey(context.Background(), key)
		if full := n.timing.Contact; err != nil || wait < full/2 || wait > full+membership.MaxClockDrift(full) {
			t.Fatalf("%s, %v", wait, err)
		}
		c.pass(wait)
		if wait, err := n.r.OfferKey(context.Background(), key); err != nil || wait != 0 {
			t.Errorf("%s, %v", wait, err)
		}
	})
}
