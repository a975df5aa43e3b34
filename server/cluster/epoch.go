package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/sitename"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/transport"
)

// A cluster keeps its id when it is restored into empty nodes or recovered from a single node. It then continues in a
// new Raft log, while the old data directories still carry the same cluster id. To tell old and new directories apart,
// each new log gets a higher number, its epoch. Nodes tell each other the latest epoch that they know of, and persist
// it. If a node learns of a later epoch than its own log's, it has been left behind. It then stops taking part in the
// cluster.

// checkPeerEpoch returns an error if the peer has a later epoch, which means that the cluster was restored or recovered
// without this node. The check runs on the outdated node and not on the peer, so that the outdated node finds out.
func (i *Identity) checkPeerEpoch(p transport.Peer) error {
	began, _ := i.cfg.Dir.Epochs()
	if began == 0 || i.cfg.Dir.ClusterID() == "" || p.ClusterID == "" || p.Epoch <= began {
		return nil
	}
	// A freshly recovered node accepts peers of any epoch, because activateRecovery must ask them whether they have a
	// leader. The peers are checked again afterwards.
	if i.cfg.Dir.Recovered() {
		return nil
	}
	// Ignore the epoch of a removed node. Otherwise that node could shut down the remaining nodes.
	if rpc.WasRemoved(membership.CheckPeer(i.cfg.FSM.View(), p)) {
		i.rival.Store(&rival{p.Name, time.Now()})
		return nil
	}
	if later := i.onLaterEpoch.Load(); later != nil && (*later)(p.Epoch, p.Name) {
		return nil
	}
	return rpc.Errorf(rpc.KindQuarantined, "the data directory of node %s is from before %s", i.cfg.Name,
		describeEpochStart(p.Epoch))
}

// rival is a removed node that has announced a later epoch.
type rival struct {
	name  string
	heard time.Time
}

// rivalAdvice returns a warning while a node that was removed seems to run as a cluster of its own, and otherwise "".
func (i *Identity) rivalAdvice() string {
	r := i.rival.Load()
	if r == nil || time.Since(r.heard) > time.Minute {
		return ""
	}
	return "node " + r.name + " was removed, but says that it has taken over, so two clusters may be running: stop " +
		"the nodes of one cluster, keep their data directories, and merge those directories into the other cluster"
}

// describeEpochStart describes how and when an epoch began, for use in messages.
func describeEpochStart(epoch uint64) string {
	return fmt.Sprintf("the cluster was restored into empty nodes, or recovered from a single node or by a "+
		"failover, on %s", time.Unix(fsm.EpochTime(epoch), 0).UTC().Format("2006-01-02 at 15:04:05 UTC"))
}

// activateRecovery runs at the first start after 'lockstep operator recover', and makes this node's data directory the
// cluster from now on. It refuses if the other nodes still have a leader. In that case the recovery was unnecessary,
// and the other nodes would quarantine themselves on hearing of it.
func (n *Node) activateRecovery() error {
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
			return rpc.Errorf(rpc.KindRefused, "the data directory %s was recovered as a separate cluster, but node "+
				"%s still leads the original cluster: no majority was lost. The original cluster does not need this "+
				"directory. Move it away and keep it, and start this node with an empty directory to join as a new "+
				"member. To use the recovered directory anyway, stop all other nodes first", own.Dir.Path(), leader)
		}
	}
	if err := own.Dir.SetRecovered(false); err != nil {
		return err
	}
	// Close the Raft connections, so that peers that connected in the meantime reconnect and learn of the recovery.
	n.transport.CutRaft(true)
	n.transport.CutRaft(false)
	return nil
}

// initEpoch records the epoch in which this node's log began, if the data directory does not have it yet. If the
// directory already knows of a later epoch, initEpoch takes the node out of the cluster.
func (n *Node) initEpoch() error {
	dir := n.id.cfg.Dir
	// A directory normally gets its epoch before its cluster id. If it has an id but no epoch, take the epoch from the
	// state, which has either the first epoch or the epoch of a snapshot.
	if dir.ClusterID() != "" {
		if err := dir.SetEpochs(n.fsm.View().Began(), 0); err != nil {
			return err
		}
	}
	if began, latest := dir.Epochs(); latest > began {
		n.quarantineOutdated(latest, "")
	}
	later := n.meetLaterEpoch
	n.id.onLaterEpoch.Store(&later)
	n.transport.Recheck() // Check the peers that were admitted before this node knew its epoch.
	return nil
}

// meetLaterEpoch enters the epoch that a peer announces, if it is that of a failover in which this node takes part.
// Otherwise the node has been left behind.
func (n *Node) meetLaterEpoch(epoch uint64, from string) (entered bool) {
	if _, err := n.enterPledged(epoch); err != nil {
		n.log.Error("could not record on disk that this node is taking part in a failover", "error", err)
		return false
	}
	if began, _ := n.id.cfg.Dir.Epochs(); began >= epoch {
		return true
	}
	n.quarantineOutdated(epoch, from)
	return false
}

// epochToJoin returns the epoch of the latest failover that the peers report, if this node has no log yet. It also
// gives that epoch to the data directory. The node will receive the entries from before the failover first, and must
// not take itself for left behind then.
func (n *Node) epochToJoin(peers map[string]statusAnswer) (epoch uint64, err error) {
	if n.hasState() {
		return 0, nil
	}
	for _, answer := range peers {
		epoch = max(epoch, answer.Failover)
	}
	if epoch == 0 {
		return 0, nil
	}
	return epoch, n.id.cfg.Dir.SetEpochs(epoch, 0)
}

// quarantineOutdated permanently takes this node out of the cluster. It is called when the node learns that the cluster
// was restored or recovered without it. Only an operator can bring the node's state back into use (see
// consensus.Recover).
func (n *Node) quarantineOutdated(latest uint64, from string) {
	if err := n.id.cfg.Dir.SetEpochs(0, latest); err != nil {
		n.log.Error("could not record on disk that the cluster continued without this node; peers will tell the node "+
			"again after a restart", "error",
			err)
	}
	n.raft.Withdraw()
	why := "this node's data directory is from before " + describeEpochStart(latest)
	if from != "" {
		why += ", according to node " + from
	}
	why += ", and the cluster continues without it (if the node has a newer data directory, start it with that " +
		"directory)"
	n.quarantineWith(why, "its data directory may hold the only copy of some data: keep the directory, leave the "+
		"node running, and run '"+sitename.Rejoin(n.id.cfg.Site)+
		" --addr URL --unseal', where URL is the address of a "+
		"node that took over. After a restore into empty nodes, stop this node instead, move the directory away and "+
		"keep it for 'lockstep operator snapshot merge DIR --addr URL', and start the node with an empty directory")
}
