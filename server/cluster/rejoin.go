package cluster

import (
	"context"
	"slices"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/transport"
)

// This file has what package rejoin needs of a node.

// LeftBehindState returns everything in this node's log if it knows that the cluster went on without it, and otherwise
// nil. Its last entries may have been acknowledged although it has not applied them.
func (n *Node) LeftBehindState(ctx context.Context) (*fsm.View, membership.Reach, error) {
	if began, latest := n.id.cfg.Dir.Epochs(); latest <= began {
		return nil, membership.Reach{}, nil
	}
	term := n.leftBehindTerm()
	v, err := n.replays.Ask(ctx)
	if err != nil {
		return nil, membership.Reach{}, err
	}
	return v, membership.Reach{Epoch: v.Epoch(), Term: term, Index: v.Index()}, nil
}

// leftBehindTerm returns the term of the log's last entry. A sole voter needs no connection to elect itself, which
// appends an empty entry in a new term. That must not look like a change of its data, so it repeats its first result.
func (n *Node) leftBehindTerm() uint64 {
	term := n.raft.Position().LastTerm
	if voters := n.raft.Voters(); len(voters) != 1 || string(voters[0].ID) != n.nodeID {
		return term
	}
	n.offeredTerm.CompareAndSwap(0, term)
	return n.offeredTerm.Load()
}

// CheckRejoiner returns an error unless the peer is in the latest epoch, and could have joined the cluster as v has it.
// Such a node would have been sent the state anyway. A node that was left behind cannot know the present members.
func (n *Node) CheckRejoiner(v *fsm.View, p transport.Peer) error {
	if _, latest := n.id.cfg.Dir.Epochs(); p.Epoch < latest {
		return rpc.Errorf(rpc.KindRefused, "the returning node knows of a later failover or recovery than "+
			"node %s does", p.Name)
	}
	sponsor := slices.ContainsFunc(n.id.cfg.Sponsors, func(s Peer) bool { return s.Name == p.Name })
	if _, _, known := membership.Find(v, p.Name); !known && !n.id.isExpectedPeer(p.Name) && !sponsor {
		return rpc.Errorf(rpc.KindRefused, "the returning node does not know node %s, which is running the rejoin; "+
			"send the command to a node that was a member before the failover", p.Name)
	}
	return membership.CheckMachine(v, p)
}

// AmendRecord applies change to the record of the named node, and again if another change came first.
func (n *Node) AmendRecord(ctx context.Context, name, event string, change func(*membership.Node)) error {
	for {
		if err := n.Confirm(ctx); err != nil {
			return err
		}
		v := n.fsm.View()
		record, revision, known := membership.Find(v, name)
		if !known {
			return rpc.Errorf(rpc.KindNotFound, "there is no node called %s", name)
		}
		// The lease of a removed node counts from its record's last change, and must not begin again.
		stored, _ := v.Get(fsm.KindNode, fsm.ID(name))
		now := min(n.Clock(), v.LogTime())
		bound := max(n.longestBound(v, now), membership.LongestSiteBound(v, record.Site, now))
		if record.Removed && membership.LeaseLeft(v, stored.Stamp, bound, now) == 0 {
			record.Fenced = true
		}
		change(&record)
		if _, err := n.writeNodeRecord(ctx, v, record, revision, event); rpc.KindOf(err) != rpc.KindNotLeader {
			return err
		}
	}
}
