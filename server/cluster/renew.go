package cluster

import (
	"bytes"
	"context"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/transport"
)

// keyOffer is a certificate key that the members have recorded as this node's next key.
type keyOffer struct {
	key         [32]byte
	committedAt time.Duration // Clock.Boot just after the key was recorded
}

// OfferKey makes the members accept the key of a new certificate for this node, in addition to the current key. It
// returns how much longer a member might still refuse the new key. If that time is 0, the node may present the new
// certificate, and must then call Renewed.
//
// The wait is Timing.Contact, because a node refuses unknown keys only if its state was up to date within that time.
// After the wait, every node either knows the new key or is too far behind to refuse it.
func (n *Node) OfferKey(ctx context.Context, key [32]byte) (wait time.Duration, err error) {
	o := n.offeredKey.Load()
	if o == nil || o.key != key || !bytes.Equal(membership.OfferedKey(n.fsm.View(), n.name), key[:]) {
		if err := n.writeOffer(ctx, key[:]); err != nil {
			return 0, err
		}
		o = &keyOffer{key, n.clock.Boot()}
		n.offeredKey.Store(o)
	}
	return max(0, o.committedAt+n.timing.Contact+membership.MaxClockDrift(n.timing.Contact)-n.clock.Boot()), nil
}

// Renewed records that this node now presents the certificate whose key it offered.
func (n *Node) Renewed(key [32]byte) { n.id.Renewed(key) }

func (n *Node) writeOffer(ctx context.Context, key []byte) error {
	ctx, cancel := context.WithTimeout(ctx, n.timing.Propose)
	defer cancel()
	for {
		if err := n.Confirm(ctx); err != nil {
			return err
		}
		v := n.fsm.View()
		record, _, _ := membership.Find(v, n.name)
		switch {
		case bytes.Equal(membership.OfferedKey(v, n.name), key):
			return nil
		case !record.Same(n.id.record()): // The leader will soon update this node's record.
			if !transport.Pause(ctx, rpc.RetryGap) {
				return rpc.Errorf(rpc.KindCannotConfirm, "the leader has not recorded this node's current details yet")
			}
			continue
		}
		if err := membership.CheckKeyNotRemoved(v, n.name, key); err != nil {
			return err
		}
		outcome, err := n.propose(ctx, membership.Offer(v, n.name, key, n.LogNow()), Event{Member: n.name})
		if err != nil || outcome.Status == fsm.Applied || outcome.Status == fsm.Repeated {
			return err
		}
	}
}
