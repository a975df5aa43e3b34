package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/internal/tick"
	"github.com/lockstep-kms/lockstep/server/cluster/consensus"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
)

// joinLoop is the goroutine that makes this node a member. It forms the cluster once all expected peers are up and have
// no state. If a cluster already exists, it asks the leader to admit this node. It also keeps this node's membership
// record up to date.
func (n *Node) joinLoop() {
	told := ""
	for {
		err := n.joinStep()
		interval := n.timing.Join
		switch {
		case err == nil:
			told = ""
			n.joinStatus.Store(nil)
			interval = max(interval, min(4*n.timing.Join, time.Second))
		case n.ctx.Err() != nil:
		case err.Error() != told:
			why := err.Error()
			told = why
			n.joinStatus.Store(&why)
			n.log.Info("this node is waiting to form or join the cluster", "because", told)
		}
		if !tick.Wait(n.ctx, interval) {
			return
		}
	}
}

// joinStep takes the next step toward membership. It returns nil if nothing is left to do.
func (n *Node) joinStep() error {
	ctx, cancel := context.WithTimeout(n.ctx, n.timing.Confirm)
	defer cancel()
	if len(n.raft.Servers()) == 0 {
		return n.formOrJoin()
	}
	leader := n.raft.LeaderName()
	record, _, known := membership.Find(n.fsm.View(), n.name)
	switch {
	case leader != "" && known && record.Same(n.id.record()) && n.rejectedReason.Load() == nil:
		return nil
	case n.leadership.Load() != nil:
		return n.join(ctx, n.id.record())
	case leader != "" && leader != n.name:
		_, err := rpc.Call[empty](ctx, n.transport, leader, n.id.joinMethod(), joinRequest{n.id.cfg.Site})
		return n.noteRejection(err)
	}
	// This node knows no leader, perhaps because the others removed it, so ask the peers for their status.
	peers := n.askStatus()
	why := explainAwaitedVoters(n.raft.Servers(), n.nodeID, n.status(), peers, n.id.cfg.Site != "")
	n.awaitedVoters.Store(&why)
	return n.joinAnywhere(peers)
}

// explainAwaitedVoters tells the operator which nodes must return before a leader can be elected. It returns "" unless
// the election is blocked by voters whose data directories were emptied, moved or copied. It takes this node's id
// (self), this node's status (own), and the other nodes' statuses from askStatus (peers).
func explainAwaitedVoters(servers []raft.Server, self string, own statusAnswer, peers map[string]statusAnswer,
	hasSite bool) string {
	var intact, lost, moved, away []string
	voters := 0
	for _, s := range servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		voters++
		answer, heard := peers[string(s.Address)]
		if string(s.ID) == self {
			answer, heard = own, true
		}
		switch {
		case !heard:
			away = append(away, string(s.Address))
		case answer.NodeID != string(s.ID) || answer.Doubt == consensus.DoubtDataLost:
			lost = append(lost, string(s.Address))
		case answer.Doubt == consensus.DoubtCopied:
			moved = append(moved, string(s.Address))
		default:
			intact = append(intact, string(s.Address))
		}
	}
	slices.Sort(moved)
	slices.Sort(away)
	whole, need := len(intact), voters/2+1
	if len(lost) > 0 {
		// Verifying a moved directory takes the data of every other voter. If one voter has lost its data, the moved
		// directories must therefore count as lost too.
		lost, moved = append(lost, moved...), nil
	}
	slices.Sort(lost)
	switch {
	case whole >= need || len(lost) == 0 && (len(moved) == 0 || len(away) == 0):
		return ""
	case len(lost) == 0:
		return fmt.Sprintf("no leader is elected until all voters are running at the same time. The data directories "+
			"of %s were moved or copied, and only the other nodes can tell whether those directories are up to "+
			"date. Start %s",
			strings.Join(moved, ", "), strings.Join(away, ", "))
	case whole+len(away) >= need:
		return fmt.Sprintf("no leader is elected until the data of %d more of these voters is back: %s. Emptied "+
			"directories and old copies do not count toward a majority: %s%s", need-whole, strings.Join(away, ", "),
			strings.Join(lost, ", "), failoverAdvice(intact, hasSite))
	case own.Doubt != consensus.NoDoubt && whole+len(away) > 0:
		// Do not advise a recovery based on a list of voters that may be outdated.
		return "no leader is elected, and this node cannot tell why, since its data directory may be an old copy. " +
			"Start all other nodes, and check their status"
	case hasSite && own.Doubt == consensus.NoDoubt:
		// A recovery begins by stopping all nodes, and another site may be the only one that still serves.
		return fmt.Sprintf("the data directories of %s were emptied or may be old copies, so no leader is elected. "+
			"Put the original directories back if they still exist. If not, keep the other nodes running, and see "+
			"'lockstep operator site failover --help'", strings.Join(lost, ", "))
	}
	return fmt.Sprintf("the data directories of %s were emptied or may be old copies, so no majority of the %d "+
		"voters has its data, and no leader is elected. Put the original directories back if they still exist. If "+
		"not, manual recovery is required: see 'lockstep operator failover --help', or for a stopped node see "+
		"'lockstep operator recover --help'",
		strings.Join(lost, ", "), voters)
}

// failoverAdvice says how to go on without the voters that do not respond. It is silent unless an intact voter is up,
// because the silent ones may then have the only copy of some writes.
func failoverAdvice(intact []string, hasSite bool) string {
	if len(intact) == 0 {
		return ""
	}

	command := "'lockstep operator failover --unseal'"
	if hasSite {
		command = "'lockstep operator site failover SITE --unseal'"
	}
	return fmt.Sprintf(". If the missing nodes will not return, make sure that they stay off, and fail over to the "+
		"intact data of %s: %s. Keep the missing nodes' disks, which may have later changes",
		strings.Join(slices.Sorted(slices.Values(intact)), ", "), command)
}

// formOrJoin forms a new cluster or joins an existing cluster. It is for a node that has no state.
func (n *Node) formOrJoin() error {
	peers := n.askStatus()
	if len(n.id.cfg.Sponsors) > 0 {
		return n.joinAnywhere(peers)
	}
	servers, err := initialServers(n.id.cfg.Peers, n.name, n.status(), peers)
	switch {
	case err != nil:
		return err
	case servers == nil:
		return n.joinAnywhere(peers)
	case n.id.cfg.Dir.ClusterID() != "":
		return rpc.Errorf(rpc.KindRefused, "this node was part of a cluster but has lost its log; it waits for a member to let it join again")
	}
	n.log.Info("forming the cluster", "servers", servers)
	ctx, cancel := context.WithTimeout(n.ctx, n.timing.Confirm)
	defer cancel()
	if err := await(ctx, n.raft.BootstrapCluster(raft.Configuration{Servers: servers})); err != nil {
		return rpc.Errorf(rpc.KindNoQuorum, "forming the cluster: %v", err)
	}
	return nil
}

// initialServers returns the servers with which a node without state should form the cluster. It takes the expected
// peers (list), this node's name and status (name, own), and the other nodes' statuses (peers).
//
// Only the voter whose name sorts first forms the cluster. It does so once every listed node is up and has the same
// list. If a peer has state, the cluster exists already, and initialServers returns nil and no error.
func initialServers(list []Peer, name string, own statusAnswer, peers map[string]statusAnswer) ([]raft.Server, error) {
	// Check for state before comparing the lists. The lists differ while members are being replaced, and only forming a
	// cluster needs them to be equal.
	if slices.ContainsFunc(list, func(p Peer) bool { return p.Name != name && peers[p.Name].HasState }) {
		return nil, nil
	}
	first := !own.Replica
	var servers []raft.Server
	var missing []string
	for _, p := range list {
		answer, ok := peers[p.Name]
		if p.Name == name {
			answer, ok = own, true
		}
		first = first && (name <= p.Name || answer.Replica)
		switch {
		case ok && answer.List != own.List:
			return nil, rpc.Errorf(rpc.KindRefused,
				"node %s and this node have different lists of peers: 'peers' must be the same on every node", p.Name)
		case answer.Replica: // A replica joins after the cluster is formed.
		case ok:
			servers = append(servers, raft.Server{ID: raft.ServerID(answer.NodeID), Address: raft.ServerAddress(p.Name)})
		default:
			missing = append(missing, p.Name)
		}
	}
	switch {
	case len(missing) > 0 || len(list) == 0:
		return nil, rpc.Errorf(rpc.KindNoQuorum, "%d of %d expected nodes were found; missing: %s", len(list)-len(missing), len(list), strings.Join(missing, ", "))
	case len(servers) == 0:
		return nil, rpc.Errorf(rpc.KindRefused, "all expected nodes are replicas, and a cluster needs a voter")
	case !first:
		return nil, rpc.Errorf(rpc.KindNoQuorum,
			"waiting for the first voter in alphabetical order to form the cluster")
	}
	return servers, nil
}

// joinAnywhere asks each leader named by the peers to admit this node, until a request succeeds.
func (n *Node) joinAnywhere(peers map[string]statusAnswer) error {
	ctx, cancel := context.WithTimeout(n.ctx, n.timing.Confirm)
	defer cancel()
	err := error(rpc.Errorf(rpc.KindNoQuorum, "the cluster has no leader now"))
	epoch, failed := n.epochToJoin(peers)
	if failed != nil {
		return failed
	}
	asked := map[string]bool{"": true, n.name: true}
	for _, answer := range peers {
		if asked[answer.Leader] || answer.Failover < epoch {
			continue
		}
		asked[answer.Leader] = true
		_, err = rpc.Call[empty](ctx, n.transport, answer.Leader, n.id.joinMethod(), joinRequest{n.id.cfg.Site})
		if err == nil {
			n.rejectedReason.Store(nil)
			return nil
		}
	}
	return n.noteRejection(err)
}

// noteRejection records the reason if err shows that the cluster rejects this node, so that the node can report it. It
// returns err.
func (n *Node) noteRejection(err error) error {
	n.handleRemovalError(err)
	if kind := rpc.KindOf(err); kind == rpc.KindRefused || kind == rpc.KindNoMember {
		why := err.Error()
		n.rejectedReason.Store(&why)
	}
	return err
}

// askStatus requests the status of every other node that is an expected peer or a known member. It has its own
// timeout, which a single unreachable node uses up.
func (n *Node) askStatus() map[string]statusAnswer {
	ctx, cancel := context.WithTimeout(n.ctx, n.timing.Confirm)
	defer cancel()
	names := map[string]bool{}
	for _, p := range slices.Concat(n.id.cfg.Peers, n.id.cfg.Sponsors) {
		names[p.Name] = true
	}
	for name := range membership.All(n.fsm.View()) {
		names[name] = true
	}
	delete(names, n.name)
	var (
		wg      sync.WaitGroup
		mu      sync.Mutex
		answers = map[string]statusAnswer{} // guarded by mu
	)
	for name := range names {
		wg.Go(func() {
			answer, err := rpc.Call[statusAnswer](ctx, n.transport, name, methodStatus, empty{})
			// The peer's data directory predates a restore or recovery of the cluster. The peer is up, but it does not
			// count as a voter.
			if rpc.KindOf(err) == rpc.KindQuarantined {
				answer, err = statusAnswer{HasState: true}, nil
			}
			if n.noteRejection(err) == nil {
				mu.Lock()
				answers[name] = answer
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	return answers
}

// status returns this node's response to askStatus.
func (n *Node) status() statusAnswer {
	var failover uint64
	if v := n.fsm.View(); v.FailedOver() {
		failover = v.Began()
	}
	return statusAnswer{
		NodeID: n.nodeID, List: n.id.listHash(), Leader: n.raft.LeaderName(), Replica: n.id.cfg.Replica,
		HasState: n.hasState() || len(n.id.cfg.Sponsors) > 0,
		Doubt:    n.raft.Doubt(), Failover: failover,
	}
}

func (n *Node) hasState() bool {
	return len(n.raft.Servers()) > 0 || n.raft.LastIndex() > 0 || n.id.cfg.Dir.ClusterID() != ""
}
