package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/transport"
)

// The cluster id does not tell a cluster from what it was before it was restored into empty nodes, or before one of its nodes was recovered by
// itself: it goes on in another log, and the directories of before look like its own. So each such log begins an epoch. Nodes tell each other the latest epoch that they know of, and
// remember it. A node that hears of a later epoch than that of its own log was left behind: it takes no part in anything any more.

// leftBehind returns why a peer shows that this node was left behind, or nil. It is this node that refuses then, since it has to know.
func (i *Identity) leftBehind(p transport.Peer) error {
	began, _ := i.cfg.Dir.Epochs()
	if began == 0 || i.cfg.Dir.ClusterID() == "" || p.ClusterID == "" || p.Epoch <= began {
		return nil
	}
	if i.cfg.Dir.Recovered() { // takeOver asks the others first, whatever their epoch; once it has, they are judged again
		return nil
	}
	if rpc.WasRemoved(membership.Refusal(i.cfg.FSM.View(), p)) { // a machine that was removed could put an end to the others
		return nil
	}
	if behind := i.behind.Load(); behind != nil {
		(*behind)(p.Epoch, p.Name)
	}
	return rpc.Errorf(rpc.KindQuarantined, "the data directory of node %s is from before %s", i.cfg.Name, beginning(p.Epoch))
}

// beginning says how an epoch began.
func beginning(epoch uint64) string {
	return fmt.Sprintf("the cluster was restored into empty nodes, or recovered from a single one, on %s", time.Unix(fsm.EpochTime(epoch), 0).UTC().Format("2006-01-02 at 15:04:05 UTC"))
}

// takeOver lets a directory that a person has recovered become the cluster at its first start. It is refused while others go on that have a
// leader: then no majority was lost, and this node would put an end to them.
func (n *Node) takeOver() error {
	own := n.id.cfg
	if !own.Dir.Recovered() {
		return nil
	}
	ctx, cancel := context.WithTimeout(n.ctx, n.timing.Confirm)
	defer cancel()
	leaders := make(chan string, len(own.Peers))
	for _, p := range own.Peers {
		go func() {
			answer, err := rpc.Call[statusAnswer](ctx, n.transport, p.Name, methodStatus, empty{})
			if err != nil || p.Name == n.name || answer.Leader == n.name {
				answer.Leader = ""
			}
			leaders <- answer.Leader
		}()
	}
	for range own.Peers {
		if leader := <-leaders; leader != "" {
			return rpc.Errorf(rpc.KindRefused, "the data directory %s was recovered to be a cluster of its own, but node %s leads the cluster that it is from: no majority was lost, and nothing of this directory is needed there. "+
				"Move it away and keep it, and start this node with an empty one: it joins as new. If this directory is to go on all the same, stop all other nodes first", own.Dir.Path(), leader)
		}
	}
	if err := own.Dir.SetRecovered(false); err != nil {
		return err
	}
	n.transport.CutRaft(true) // who was let in meanwhile has not heard of the epoch
	n.transport.CutRaft(false)
	return nil
}

// settleEpoch notes in which epoch this node's log began, for a directory that does not say so yet, and heeds what it was told before.
func (n *Node) settleEpoch() error {
	dir := n.id.cfg.Dir
	if dir.ClusterID() != "" { // a directory gets its epoch before its cluster id, so one without is of the first, or a snapshot tells
		if err := dir.SetEpochs(n.fsm.View().Began(), 0); err != nil {
			return err
		}
	}
	if began, latest := dir.Epochs(); latest > began {
		n.leaveBehind(latest, "")
	}
	behind := n.leaveBehind
	n.id.behind.Store(&behind)
	n.transport.Recheck() // who was let in before this node knew
	return nil
}

// leaveBehind takes this node out of the cluster's way, for good: only a person can say that its state is to go on after all (consensus.Recover).
func (n *Node) leaveBehind(latest uint64, from string) {
	if err := n.id.cfg.Dir.SetEpochs(0, latest); err != nil {
		n.log.Error("that this node was left behind could not be noted; it hears of it again after a start", "error", err)
	}
	n.raft.Release()
	why := "this node's data directory is from before " + beginning(latest)
	if from != "" {
		why += ", as node " + from + " says"
	}
	n.quarantine(why + ", and the cluster goes on without it (if the node had another directory since, start it with that one)")
}
