package cluster

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/transport"
)

// No change is accepted below level.Floor, and no peer that is older than level.OldestPeer. So no other code has to
// know what older releases can read.

var belowFloorReason = fmt.Sprintf("the cluster's data is below level %d, so this node accepts no changes until a "+
	"leader of release %d has raised it for good: save a backup, and move the leadership with 'lockstep operator "+
	"transfer-leader NODE'", level.Floor, level.ThisRelease)

// raiseToFloor takes all missing levels up to the floor. It waits for no member, because removing a dead one is itself
// a change. Each level gets its record, because the times at which levels 4 and 5 were taken still matter.
func (n *Node) raiseToFloor(ctx context.Context) error {
	v := n.fsm.View()
	t := &fsm.Txn{Event: "level.taken", Based: n.LogNow()}
	rand.Read(t.ID[:])
	for missing := v.Level() + 1; missing <= level.Floor; missing++ {
		addLevel(t, v, missing)
	}
	if len(t.Writes) == 0 {
		return nil
	}
	return n.proposeLevel(ctx, t, level.Floor)
}

// awaitFloor gives a new leader the time to raise the level. It also gives a node that has just started the time to
// apply its log: without a snapshot, its state is at the first level until then.
func (n *Node) awaitFloor(ctx context.Context) error {
	v := n.fsm.View()
	if v.Level() >= level.Floor {
		return nil
	}
	if err := n.checkCanPropose(); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, n.timing.Propose)
	defer cancel()
	for ; v.Level() < level.Floor; v = n.fsm.View() {
		switch {
		case n.fsm.Wait(ctx, v.Index()+1) == nil:
		case n.isBelowFloor():
			return rpc.Errorf(rpc.KindNoQuorum, "%s", belowFloorReason)
		default:
			return n.noLeaderError()
		}
	}
	return nil
}

// isBelowFloor reports whether the cluster is known to be below the floor.
func (n *Node) isBelowFloor() bool {
	return n.confirmedAt.Load() != 0 && n.raft.LeaderName() != "" && n.fsm.View().Level() < level.Floor
}

// oldPeer is a node that was refused for its release.
type oldPeer struct {
	refusal string
	heard   time.Time
}

// oldPeerMemory is longer than the pauses between the attempts of two nodes to connect.
const oldPeerMemory = time.Minute

// checkPeerRelease refuses a node of a release before level.OldestPeer, and remembers it for OldPeers.
func (i *Identity) checkPeerRelease(p transport.Peer) error {
	if !level.IsTooOld(p.Release, p.FeatureLevel, p.Version) {
		i.oldPeers.Delete(p.Name)
		return nil
	}
	refusal := fmt.Sprintf("node %s runs %s, which cannot work with release %d: stop it, and install release %[3]d "+
		"there", p.Name, level.Release(p.Version, p.FeatureLevel), level.ThisRelease)
	i.oldPeers.Store(p.Name, oldPeer{refusal, time.Now()})
	return rpc.Errorf(rpc.KindRefused, "%s", refusal)
}

// isOldPeer reports whether the named node was refused for its release lately.
func (i *Identity) isOldPeer(name string) bool {
	p, ok := i.oldPeers.Load(name)
	return ok && time.Since(p.(oldPeer).heard) < oldPeerMemory
}

// OldPeers describes the nodes that were refused for their release lately.
func (n *Node) OldPeers() (refusals []string) {
	for name, p := range n.id.oldPeers.Range {
		if n.id.isOldPeer(name.(string)) {
			refusals = append(refusals, p.(oldPeer).refusal)
		}
	}
	slices.Sort(refusals)
	return refusals
}
