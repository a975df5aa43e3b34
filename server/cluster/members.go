package cluster

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/tick"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/transport"
)

// Members asks the leader for the members, sorted by name. If no leader responds, it returns this node's own list, in
// which no other node is marked healthy.
func (n *Node) Members(ctx context.Context) ([]Member, error) {
	members, _ := n.listMembers(ctx)
	return members, nil
}

func (n *Node) listMembers(ctx context.Context) (_ []Member, fromLeader bool) {
	ctx, cancel := context.WithTimeout(ctx, n.timing.Confirm)
	defer cancel()
	members, err := atLeader(ctx, n, methodMembers, empty{}, n.serveMembers)
	if err != nil {
		return n.membersSeen(nil), false
	}
	return members, true
}

// PeerAddrs returns the addresses that this node may dial for each member that it knows, including itself. Trusted
// accepts no other member.
func (n *Node) PeerAddrs() map[string][]string {
	all := map[string][]string{}
	for _, s := range n.raft.Servers() {
		all[string(s.Address)] = n.id.addresses(string(s.Address))
	}
	return all
}

// Roll returns the names of the members that this node knows. An earlier node that had this one's name is listed as "".
func (n *Node) Roll() (voters, others []string) {
	for _, s := range n.raft.Servers() {
		name := string(s.Address)
		if name == n.name && string(s.ID) != n.nodeID {
			name = ""
		}

		if s.Suffrage == raft.Voter {
			voters = append(voters, name)
		} else {
			others = append(others, name)
		}
	}
	return voters, others
}

// HasLeader reports whether this node knows a leader.
func (n *Node) HasLeader() bool { return n.raft.LeaderName() != "" }

// Census counts the members and the voters that this node knows, and reports whether it is a healthy voter itself.
func (n *Node) Census() (members, voters int, votes bool) {
	for _, s := range n.raft.Servers() {
		members++
		if s.Suffrage == raft.Voter {
			voters++
			votes = votes || string(s.ID) == n.nodeID && n.unhealthyReason() == ""
		}
	}
	return members, voters, votes
}

func (n *Node) serveMembers(context.Context, empty) ([]Member, error) {
	g, err := n.currentLeadership()
	if err != nil {
		return nil, err
	}
	return n.withLeases(g, n.membersSeen(g)), nil
}

// membersSeen lists the members as the leader sees them, or as this node does if g is nil.
func (n *Node) membersSeen(g *leadership) []Member {
	records := membership.All(n.fsm.View())
	leader := n.raft.LeaderName()
	now := n.clock.Boot()
	var all []Member
	for _, s := range n.raft.Servers() {
		record := records[string(s.Address)]
		m := Member{
			ID: string(s.ID), Name: string(s.Address), APIAddr: record.APIAddr, PeerAddr: record.PeerAddr,
			Version:      record.Version,
			FeatureLevel: record.FeatureLevel, Voter: s.Suffrage == raft.Voter, Leader: string(s.Address) == leader,
			Demoted: record.Demoted, Replica: record.Replica,
			Site: record.Site, Standby: record.Vote == membership.VoteTaken,
		}
		switch {
		case m.ID == n.nodeID:
			m.Sealed, m.Trouble, m.Applied = n.cfg.Opened.Sealed(), n.unhealthyReason(), n.fsm.View().Index()
			m.Healthy, m.LowOnSpace = m.Trouble == "", n.isLowOnSpace()
		case g != nil:
			m.Trouble, m.Away = "it is not responding", m.Site != "" && n.missesHeartbeats(g, m.ID)
			m.Silent, m.Unreachable = true, n.isUnreachable(g, m.ID)
			g.mu.Lock()
			if c := g.members[m.ID]; c != nil {
				m.Sealed, m.Applied = c.report.Sealed, c.report.Applied
				if now-c.lastPollAt <= n.timing.Contact {
					m.Healthy, m.Trouble = c.report.Trouble == "", c.report.Trouble
					m.Silent, m.LowOnSpace = false, c.report.LowOnSpace
				}
			}
			g.mu.Unlock()
		}
		all = append(all, m)
	}
	slices.SortFunc(all, func(a, b Member) int { return strings.Compare(a.Name, b.Name) })
	return all
}

// join runs on the leader and admits the applicant to the cluster. For an existing member, it updates the record. A
// join that stopped halfway can safely be repeated: the record is written first, and reconcile brings Raft's
// configuration in line with the records.
func (n *Node) join(ctx context.Context, applicant membership.Node) error {
	g, err := n.currentLeadership()
	if err != nil {
		return err
	}
	if applicant.Site != "" && !transport.ValidName(applicant.Site) {
		return rpc.Errorf(rpc.KindInvalid, "the node's site name is not valid")
	}
	if !transport.ValidName(applicant.Name) {
		return rpc.Errorf(rpc.KindInvalid, "%q is not a valid node name", applicant.Name)
	}
	if err := g.joinSem.Acquire(ctx, 1); err != nil {
		return n.contextError(rpc.KindNoQuorum, "the cluster is finalizing an upgrade; try again")
	}
	defer g.joinSem.Release(1)
	if !n.countedNames()[applicant.Name] {
		if err := g.newcomerLock.Acquire(ctx, 1); err != nil {
			return n.contextError(rpc.KindNoQuorum, "other nodes are joining; try again")
		}
		defer g.newcomerLock.Release(1)
	}
	// The applicant may have connected before the level was raised.
	if err := n.id.checkPeerLevel(applicant.Name, applicant.Version, applicant.FeatureLevel); err != nil {
		return err
	}
	v := n.fsm.View()
	old, revision, known := n.memberRecord(v, applicant.Name)
	next, err := n.admit(g, old, known, applicant, n.LogNow())
	if err != nil {
		return err
	}
	if !next.Same(old) {
		event := "node.changed"
		if revision == 0 || old.NodeID != next.NodeID || old.Removed {
			event = "node.joined"
		}
		if _, err := n.writeNodeRecord(ctx, v, next, revision, event); err != nil {
			return err
		}
		n.log.Info("node record written", "node", next.Name, "id", next.NodeID, "event", event)
	}
	return n.addToRaft(ctx, g, next)
}

// admit returns the record to store for a node that asks to join, or the reason for refusing the node.
//
// If the node replaces an earlier node with the same name, the parameter now is stored as the time of the replacement.
// The timestamp of the last log entry would not do. It can be arbitrarily old, which would make the replaced node's
// lease seem long expired.
func (n *Node) admit(g *leadership, old membership.Node, known bool, next membership.Node, now int64) (
	membership.Node, error) {
	v := n.fsm.View()
	if err := membership.CheckKeyNotRemoved(v, next.Name, next.KeyHash); err != nil {
		return membership.Node{}, err
	}
	if !known && !n.id.isExpectedPeer(next.Name) {
		return membership.Node{}, rpc.Errorf(rpc.KindRefused,
			"node %s is not expected; 'lockstep operator allow %s' lets it join", next.Name, next.Name)
	}
	if err := membership.Admit(v, old, next.NodeID, next.KeyHash); err != nil {
		return membership.Node{}, err
	}
	if placed := n.countedNames(); !placed[next.Name] && len(placed) >= MaxMembers {
		return membership.Node{}, n.errFull(next.Name, placed)
	}
	if old.NodeID != "" && old.NodeID != next.NodeID {
		if !old.Removed && n.inContact(g, old.NodeID) {
			return membership.Node{}, rpc.Errorf(rpc.KindRefused,
				"another instance of node %s may be running; two nodes must not share a name. If that instance has "+
					"just stopped, wait: this node keeps trying to join", next.Name)
		}
		old.Retire(now)
	}
	next.Retired, next.Demoted = old.Retired, old.Demoted
	next.Former = old.FormerAfterJoin(v, next.NodeID)
	// A changed setting overrules a switchover. A node that was removed may have missed the switch back.
	if next.Replica == old.Replica && (!old.Removed || old.Vote == membership.VoteTaken) {
		next.Vote = old.Vote
	}
	if (old.NodeID == "" || old.Removed) && !next.Replica && membership.VotesAreElsewhere(v, next.Site) {
		next.Vote = membership.VoteTaken
	}
	return next, nil
}

const (
	// MaxMembers limits the size of a cluster. A join whose record is delayed for a long time can exceed the limit by
	// one.
	MaxMembers = 250
	// maxServers is the hard limit on Raft servers. The transaction that moves the cluster to a new level has one guard
	// for each member and two more, and may have at most fsm.MaxGuards. Gossip supports 256 nodes.
	maxServers = fsm.MaxGuards - 2
)

// errFull returns the error for a join that would exceed MaxMembers. After a recovery, a node record can count towards
// the limit without being in Raft's configuration. The message then names that node.
func (n *Node) errFull(name string, placed map[string]bool) error {
	for _, s := range n.raft.Servers() {
		delete(placed, string(s.Address))
	}
	spare := "a replica that is no longer needed"
	if len(placed) > 0 {
		spare = "a node that is permanently lost; one inactive member is " +
			slices.Min(slices.Collect(maps.Keys(placed)))
	}
	return rpc.Errorf(rpc.KindRefused, "the cluster has %d members, which is the limit; node %s can join after you "+
		"run 'lockstep operator remove' for %s", MaxMembers, name, spare)
}

// CountMembers returns the number of nodes that count towards MaxMembers.
func (n *Node) CountMembers() int { return len(n.countedNames()) }

// countedNames returns the node names that count towards MaxMembers. A name with a live record counts even if it is not
// in Raft's configuration.
func (n *Node) countedNames() map[string]bool {
	names := map[string]bool{}
	for _, s := range n.raft.Servers() {
		names[string(s.Address)] = true
	}
	for name, n := range n.memberCache.All(n.fsm.View()) {
		if n.NodeID != "" && !n.Removed {
			names[name] = true
		}
	}
	return names
}

// memberRecord returns the record for a node name. For a founding voter that has no record yet, it builds a record from
// Raft's configuration.
func (n *Node) memberRecord(v *fsm.View, name string) (record membership.Node, revision uint64, known bool) {
	if record, revision, known = membership.Find(v, name); known {
		return record, revision, true
	}
	for _, s := range n.raft.Servers() {
		if string(s.Address) == name {
			return membership.Node{Schema: 1, Name: name, NodeID: string(s.ID)}, revision, true
		}
	}
	return membership.Node{Schema: 1, Name: name}, revision, false
}

// inContact reports whether the leader has heard from a member within Timing.Contact. A new leader treats every member
// as in contact until that much time has passed.
func (n *Node) inContact(g *leadership, id string) bool {
	if id == n.nodeID {
		return true
	}
	now := n.clock.Boot()
	g.mu.Lock()
	defer g.mu.Unlock()
	last := g.electedAt
	if c := g.members[id]; c != nil {
		last = c.lastPollAt
	}
	return now-last <= n.timing.Contact
}

// writeNodeRecord replaces a node record, guarded by revision.
func (n *Node) writeNodeRecord(ctx context.Context, v *fsm.View, record membership.Node, revision uint64,
	event string) (uint64, error) {
	e := Event{Member: record.Name}
	switch old, _, _ := n.memberRecord(v, record.Name); {
	case event == "node.allowed":
		e.Name = EventAllowed
	case event == "node.joined" && old.NodeID != "" && old.NodeID != record.NodeID:
		e.Name = EventReplaced
	case event == "node.joined":
		e.Name = EventJoined
	}
	outcome, err := n.propose(ctx, membership.Replace(v, record, revision, event, n.LogNow()), e)
	switch {
	case err != nil:
		return 0, err
	case outcome.Status != fsm.Applied && outcome.Status != fsm.Repeated:
		return 0, rpc.Errorf(rpc.KindNotLeader, "the record of node %s was changed concurrently: %s", record.Name,
			outcome.Detail)
	}
	return outcome.Index, nil
}

// addToRaft makes Raft's configuration match a node's record. It removes any other server with the same name, and adds
// the record's node id as a non-voter.
func (n *Node) addToRaft(ctx context.Context, g *leadership, record membership.Node) error {
	base, err := n.pruneRaftConfig(ctx, g, record)
	if err != nil {
		return err
	}
	for _, s := range n.raft.Servers() {
		if string(s.ID) == record.NodeID {
			return nil
		}
	}
	// Raft refuses the addition if the configuration has changed since base, so this check cannot race.
	if len(n.raft.Servers()) >= maxServers {
		return n.errFull(record.Name, nil)
	}
	err = await(ctx, n.raft.AddNonvoter(raft.ServerID(record.NodeID), raft.ServerAddress(record.Name), base,
		n.timing.Propose))
	return raftError(err)
}

// pruneRaftConfig makes the removals and demotions in Raft's configuration that a node's record requires. On return,
// the configuration is the one at index base or a later one.
func (n *Node) pruneRaftConfig(ctx context.Context, g *leadership, record membership.Node) (base uint64, err error) {
	for {
		base = n.raft.ConfigIndex()
		changes := planChanges(n.raft.Servers(), map[string]membership.Node{record.Name: record})
		if len(changes) == 0 {
			return base, nil
		}
		if err := n.applyChange(ctx, g, base, changes[0]); err != nil {
			return 0, err
		}
	}
}

// action is a change of membership: promote, demote or remove.
type action int

const (
	promote action = iota
	demote
	remove
)

// configChange is one change to Raft's configuration.
type configChange struct {
	server raft.Server
	action action
}

// planChanges returns the changes that make Raft's configuration match the node records. A server is to be removed if
// its record is marked removed or has another node id. A voter is to be demoted if its record is marked as a replica or
// as demoted.
func planChanges(servers []raft.Server, records map[string]membership.Node) (changes []configChange) {
	for _, s := range servers {
		n, known := records[string(s.Address)]
		switch {
		case !known:
		case n.Removed || n.NodeID != "" && n.NodeID != string(s.ID):
			changes = append(changes, configChange{s, remove})
		case n.Vote == membership.VoteTaken && !n.Demoted: // See standbyDemotions.
		case n.Voteless() && s.Suffrage == raft.Voter:
			changes = append(changes, configChange{s, demote})
		}
	}
	return changes
}

// applyChange makes a change that was planned on the configuration at index base. The caller must read base before it
// reads the configuration, so that Raft refuses the change if the configuration has changed in between.
func (n *Node) applyChange(ctx context.Context, g *leadership, base uint64, c configChange) error {
	if err := n.checkMajority(ctx, g, c); err != nil {
		return err
	}
	if c.action == promote {
		n.log.Info("a member becomes a voter", "node", c.server.Address, "id", c.server.ID)
		return n.reconfigure(ctx, EventPromoted, c.server, func() raft.IndexFuture {
			return n.raft.AddVoter(c.server.ID, c.server.Address, base, n.timing.Propose)
		})
	}
	if string(c.server.ID) == n.nodeID { // A leader does not remove itself. It leaves that to its successor.
		return n.yieldLeadership(ctx, "this node was removed or demoted")
	}
	if c.action == demote {
		n.log.Info("a member loses its vote", "node", c.server.Address, "id", c.server.ID)
		return n.reconfigure(ctx, EventDemoted, c.server, func() raft.IndexFuture {
			return n.raft.DemoteVoter(c.server.ID, base, n.timing.Propose)
		})
	}
	n.log.Info("a member is removed", "node", c.server.Address, "id", c.server.ID)
	return n.reconfigure(ctx, EventExpelled, c.server, func() raft.IndexFuture {
		return n.raft.RemoveServer(c.server.ID, base, n.timing.Propose)
	})
}

// raftError converts Raft's error for a configuration change to an *rpc.Error. Changes are retried until they succeed,
// so a failure and an unknown outcome need not be distinguished.
func raftError(err error) error {
	if err == nil {
		return nil
	}
	if errors.Is(err, raft.ErrRaftShutdown) {
		return rpc.Errorf(rpc.KindClosed, "the node is stopping")
	}
	return rpc.Errorf(rpc.KindNotLeader, "the configuration was not changed: %v", err)
}

// reconcile brings Raft's configuration in line with the node records and promotes stable non-voters, one change at a
// time.
func (n *Node) reconcile(g *leadership) {
	base := n.raft.ConfigIndex()
	changes := n.pendingChanges(g)
	if len(changes) == 0 || n.checkCanPropose() != nil || n.cfg.UnfitReason() != "" ||
		!g.reconciling.CompareAndSwap(false, true) {
		return
	}
	n.tasks.Go(func() {
		defer g.reconciling.Store(false)
		if err := n.applyChange(g.ctx, g, base, changes[0]); err != nil && g.ctx.Err() == nil {
			n.log.Warn("changing the membership failed", "node", changes[0].server.Address, "error", err)
		}
	})
}

// pendingChanges lists the configuration changes that are needed and are safe to make now.
func (n *Node) pendingChanges(g *leadership) []configChange {
	records := n.memberCache.All(n.fsm.View())
	removals := slices.DeleteFunc(append(planChanges(n.raft.Servers(), records), n.standbyDemotions(records)...),
		func(c configChange) bool {
			return !n.looksRemovable(g, c.server)
		})
	return append(removals, n.promotions(g)...)
}

const maxPromotionLag = 1000 // how many commands a non-voter may lag behind and still be promoted

// promotions lists the non-voters that have been in contact for Timing.PromotionDelay and have caught up.
func (n *Node) promotions(g *leadership) (changes []configChange) {
	now, applied, records := n.clock.Boot(), n.fsm.View().Index(), n.memberCache.All(n.fsm.View())
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, s := range n.raft.Servers() {
		c := g.members[string(s.ID)]
		if s.Suffrage != raft.Nonvoter || records[string(s.Address)].Voteless() || c == nil || c.report.Trouble != "" ||
			now-c.lastPollAt > n.timing.Contact {
			continue
		}
		// A survivor that has not applied the failover may yet quarantine itself, and its vote would be missing.
		if c.report.Began != 0 && c.report.Began < n.fsm.View().Began() {
			continue
		}
		awaited := records[string(s.Address)].Vote == membership.VoteGiven // An operator is waiting for this vote.
		if ids := n.survivorIDs.Load(); ids != nil && slices.Contains(*ids, string(s.ID)) {
			awaited = true
		}
		if (awaited || now-c.firstPollAt >= n.timing.PromotionDelay) && c.report.Applied+maxPromotionLag >= applied {
			changes = append(changes, configChange{server: s})
		}
	}
	return changes
}

// Allow lets the named node join even if it is not expected, was removed, or has a different certificate key than
// before. The keys of removed nodes are still refused.
func (n *Node) Allow(ctx context.Context, name string) (index uint64, err error) {
	return n.askAdmin(ctx, adminRequest{Name: name})
}

// AdmitCertificateKey is like Allow, for a node whose certificate uses the key of a removed node. key is the
// Fingerprint of that key.
func (n *Node) AdmitCertificateKey(ctx context.Context, name, key string) (index uint64, err error) {
	hash, err := membership.ParseFingerprint(key)
	if err != nil {
		return 0, err
	}
	if err := n.allowKey(ctx, hash); err != nil {
		return 0, err
	}
	return n.Allow(ctx, name)
}

func (n *Node) allowKey(ctx context.Context, hash []byte) error {
	for {
		if err := n.Confirm(ctx); err != nil {
			return err
		}
		t, err := membership.AdmitCertificateKey(n.fsm.View(), hash, n.LogNow())
		if t == nil || err != nil {
			return err
		}
		outcome, err := n.propose(ctx, t, Event{})
		if err != nil || outcome.Status == fsm.Applied || outcome.Status == fsm.Repeated {
			return err
		}
	}
}

// Remove removes the named member. The node cannot rejoin until Allow is called for it.
func (n *Node) Remove(ctx context.Context, name string) (index uint64, err error) {
	return n.askAdmin(ctx, adminRequest{Name: name, Remove: true})
}

func (n *Node) askAdmin(ctx context.Context, q adminRequest) (uint64, error) {
	index, err := changeAtLeader(ctx, n, methodAdmin, q, n.serveAdmin)
	if q.Remove && q.Name == n.name && rpc.WasRemoved(err) {
		return n.fsm.View().Index(), nil // This node removed itself, so the leader's response could no longer reach it.
	}
	return index, err
}

// serveAdmin carries out Allow and Remove on the leader.
func (n *Node) serveAdmin(ctx context.Context, q adminRequest) (uint64, error) {
	g, err := n.currentLeadership()
	if err != nil {
		return 0, err
	}
	if !transport.ValidName(q.Name) {
		return 0, rpc.Errorf(rpc.KindInvalid, "%q is not a valid node name", q.Name)
	}
	if q.Remove {
		return n.removeMember(ctx, g, q.Name)
	}
	v := n.fsm.View()
	record, revision, _ := n.memberRecord(v, q.Name)
	if record.Allowed {
		return v.Index(), nil
	}
	record.Allowed = true
	return n.writeNodeRecord(ctx, v, record, revision, "node.allowed")
}

// removeMember carries out Remove on the leader.
func (n *Node) removeMember(ctx context.Context, g *leadership, name string) (uint64, error) {
	end, err := n.beginShrink(ctx, g)
	if err != nil {
		return 0, err
	}
	defer end()
	v := n.fsm.View()
	record, revision, known := n.memberRecord(v, name)
	if !known {
		return 0, errNoMember(name)
	}
	index := v.Index()
	if !record.Removed || record.Allowed {
		if err := n.prepareVoteRemoval(ctx, g, name, "this node is being removed"); err != nil {
			return 0, err
		}
		record.Removed, record.Allowed, record.Demoted = true, false, false
		if index, err = n.writeNodeRecord(ctx, v, record, revision, "node.removed"); err != nil {
			return 0, err
		}
	}
	n.finishShrink(ctx, g, name)
	return index, nil
}

// watchMembers waits for changes to the node records. After each change, it makes the transport repeat Identity.Check
// for all connected peers. If this node's state is stale at that moment, the peers are checked once it is up to date
// again. watchMembers also detects that this node was removed.
func (n *Node) watchMembers() {
	var seen uint64
	for tick.Wait(n.ctx, n.timing.Join) {
		v, removed := n.fsm.View(), n.Removed()
		if removed != nil {
			n.stopServing(removed.Error())
		}
		n.memberCache.All(v) // Otherwise the cache would keep an old state in memory.
		if revisions := membership.Revisions(v); revisions != seen {
			seen = revisions
			n.transport.Recheck()
		}
		if removed == nil {
			// A removed node does not wait for a change. It keeps checking, so that it is sealed again whenever
			// somebody unseals it.
			_ = n.fsm.Wait(n.ctx, v.Index()+1)
		}
	}
}
