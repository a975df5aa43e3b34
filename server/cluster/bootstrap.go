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

// belong is the goroutine that gets this node a place: it forms the cluster when every expected peer
// is there without state, asks the leader to be taken in when there is a cluster, and keeps this
// node's record true.
func (r *Replica) belong() {
	told := ""
	for {
		err := r.settleIn()
		interval := r.timing.Join
		switch {
		case err == nil:
			told = ""
			r.seeking.Store(nil)
			interval = max(interval, min(4*r.timing.Join, time.Second))
		case r.ctx.Err() != nil:
		case err.Error() != told:
			why := err.Error()
			told = why
			r.seeking.Store(&why)
			r.log.Info("this node looks for its place in the cluster", "because", told)
		}
		if !tick.Wait(r.ctx, interval) {
			return
		}
	}
}

// settleIn takes the next step; nil means that nothing is left to do.
func (r *Replica) settleIn() error {
	ctx, cancel := context.WithTimeout(r.ctx, r.timing.Confirm)
	defer cancel()
	if len(r.raft.Servers()) == 0 {
		return r.formOrJoin(ctx)
	}
	leader := r.raft.LeaderName()
	n, _, known := membership.Find(r.fsm.View(), r.name)
	switch {
	case leader != "" && known && n.Same(r.id.record()) && r.outcast.Load() == nil:
		return nil
	case r.leadership.Load() != nil:
		return r.join(ctx, r.id.record())
	case leader != "" && leader != r.name:
		_, err := rpc.Call[empty](ctx, r.transport, leader, r.id.joinMethod(), empty{})
		return r.heedRefusal(err)
	}
	// Without a leader, as a node is when the others dropped it, the others say how it stands.
	peers := r.askStatus(ctx)
	why := lack(r.raft.Servers(), r.nodeID, r.status(), peers)
	r.lacking.Store(&why)
	return r.joinAnywhere(ctx, peers)
}

// lack says which nodes an election waits for when voters have come back without what they had acknowledged, or "". own is
// the answer of this node, which has the id self, to askStatus, peers are those of the others.
func lack(servers []raft.Server, self string, own statusAnswer, peers map[string]statusAnswer) string {
	var lost, moved, away []string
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
		case answer.NodeID != string(s.ID) || answer.Doubt == consensus.Forgot:
			lost = append(lost, string(s.Address))
		case answer.Doubt == consensus.Copied:
			moved = append(moved, string(s.Address))
		}
	}
	slices.Sort(moved)
	slices.Sort(away)
	whole, need := voters-len(lost)-len(moved)-len(away), voters/2+1
	if len(lost) > 0 { // nobody can tell any more whether the others are up to date
		lost, moved = append(lost, moved...), nil
	}
	slices.Sort(lost)
	switch {
	case whole >= need || len(lost) == 0 && (len(moved) == 0 || len(away) == 0):
		return ""
	case len(lost) == 0:
		return fmt.Sprintf("no leader is elected before all voters were up at the same time once: the data directories of %s were moved or copied, and only the others can tell whether they are up to date. Start %s",
			strings.Join(moved, ", "), strings.Join(away, ", "))
	case whole+len(away) >= need:
		return fmt.Sprintf("no leader is elected before %d of these nodes are back with their own data: %s. The data directories of %s were emptied or may be old copies, and cannot stand in for them",
			need-whole, strings.Join(away, ", "), strings.Join(lost, ", "))
	case own.Doubt != consensus.Sure && whole+len(away) > 0: // a recovery is nothing to advise by an old list of voters
		return "no leader is elected, and this node cannot tell why, since its data directory may be an old copy. Start all other nodes, and go by what they say"
	}
	return fmt.Sprintf("the data directories of %s were emptied or may be old copies, so no majority of the %d voters has its data, and no leader is elected. "+
		"Put their own directories back if they still exist. If not, the rest is for a person to decide: see 'lockstep operator recover --help'", strings.Join(lost, ", "), voters)
}

// formOrJoin is for a node without state.
func (r *Replica) formOrJoin(ctx context.Context) error {
	peers := r.askStatus(ctx)
	servers, err := formation(r.id.cfg.Peers, r.name, r.status(), peers)
	switch {
	case err != nil:
		return err
	case servers == nil:
		return r.joinAnywhere(ctx, peers)
	case r.id.cfg.Dir.ClusterID() != "":
		return rpc.Errorf(rpc.KindRefused, "this node was part of a cluster but has lost its log; it waits for a member to let it join again")
	}
	r.log.Info("forming the cluster", "servers", servers)
	if err := await(ctx, r.raft.BootstrapCluster(raft.Configuration{Servers: servers})); err != nil {
		return rpc.Errorf(rpc.KindNoQuorum, "forming the cluster: %v", err)
	}
	return nil
}

// formation decides whether the node called name, which has no state and whose own answer is own,
// forms the cluster: its first servers. Only the first voter of the list does, and only when every
// node of the list is there, has the same list and no state. None and no error: one has state, which
// shows that the cluster was formed already.
func formation(list []Peer, name string, own statusAnswer, peers map[string]statusAnswer) ([]raft.Server, error) {
	// Before the lists are compared: they differ while members are replaced, and only forming needs them equal.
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
			return nil, rpc.Errorf(rpc.KindRefused, "node %s expects other peers than this node does: the lists in the configurations must be equal", p.Name)
		case answer.Replica: // joins afterwards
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
		return nil, rpc.Errorf(rpc.KindNoQuorum, "the first node of the list forms the cluster")
	}
	return servers, nil
}

// joinAnywhere asks the leader that the peers name to take this node in.
func (r *Replica) joinAnywhere(ctx context.Context, peers map[string]statusAnswer) error {
	err := error(rpc.Errorf(rpc.KindNoQuorum, "the cluster has no leader now"))
	asked := map[string]bool{"": true, r.name: true}
	for _, answer := range peers {
		if asked[answer.Leader] {
			continue
		}
		asked[answer.Leader] = true
		if _, err = rpc.Call[empty](ctx, r.transport, answer.Leader, r.id.joinMethod(), empty{}); err == nil {
			r.outcast.Store(nil)
			return nil
		}
	}
	return r.heedRefusal(err)
}

// heedRefusal remembers that the others refuse this node, for it to say so.
func (r *Replica) heedRefusal(err error) error {
	r.heedRemoval(err)
	if kind := rpc.KindOf(err); kind == rpc.KindRefused || kind == rpc.KindNoMember {
		why := err.Error()
		r.outcast.Store(&why)
	}
	return err
}

// askStatus asks every node that is expected or known.
func (r *Replica) askStatus(ctx context.Context) map[string]statusAnswer {
	names := map[string]bool{}
	for _, p := range r.id.cfg.Peers {
		names[p.Name] = true
	}
	for name := range membership.All(r.fsm.View()) {
		names[name] = true
	}
	delete(names, r.name)
	var (
		wg      sync.WaitGroup
		mu      sync.Mutex
		answers = map[string]statusAnswer{} // guarded by mu
	)
	for name := range names {
		wg.Go(func() {
			answer, err := rpc.Call[statusAnswer](ctx, r.transport, name, methodStatus, empty{})
			if rpc.KindOf(err) == rpc.KindQuarantined { // its data directory is of an earlier epoch: it is there, and not as a voter
				answer, err = statusAnswer{HasState: true}, nil
			}
			if r.heedRefusal(err) == nil {
				mu.Lock()
				answers[name] = answer
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	return answers
}

// status is this node's answer to askStatus.
func (r *Replica) status() statusAnswer {
	return statusAnswer{
		NodeID: r.nodeID, List: r.id.listHash(), Leader: r.raft.LeaderName(), Replica: r.id.cfg.Replica,
		HasState: len(r.raft.Servers()) > 0 || r.raft.LastIndex() > 0 || r.id.cfg.Dir.ClusterID() != "", Doubt: r.raft.Doubt(),
	}
}
