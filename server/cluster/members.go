package cluster

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/internal/tick"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/transport"
)

// Member is one member of the cluster as the leader sees it.
type Member struct {
	ID           string `cbor:"1,keyasint"`
	Name         string `cbor:"2,keyasint"`
	APIAddr      string `cbor:"3,keyasint"`
	PeerAddr     string `cbor:"4,keyasint"`
	Version      string `cbor:"5,keyasint"`
	FeatureLevel uint32 `cbor:"6,keyasint"`
	Voter        bool   `cbor:"7,keyasint"`
	Leader       bool   `cbor:"8,keyasint"`
	Sealed       bool   `cbor:"9,keyasint"`
	Healthy      bool   `cbor:"10,keyasint"` // heard of lately and without trouble
	Applied      uint64 `cbor:"11,keyasint"`
	Trouble      string `cbor:"12,keyasint,omitempty"` // why it is not healthy
	Demoted      bool   `cbor:"13,keyasint,omitempty"` // an operator took its vote
	Replica      bool   `cbor:"14,keyasint,omitempty"` // it is configured to have none
}

// Members lists the members by name, asking the leader; without one, what is known here, with only
// this node called healthy.
func (n *Node) Members(ctx context.Context) ([]Member, error) {
	ctx, cancel := context.WithTimeout(ctx, n.timing.Confirm)
	defer cancel()
	members, err := atLeader(ctx, n, methodMembers, empty{}, n.serveMembers)
	if err != nil {
		return n.membersSeen(nil), nil
	}
	return members, nil
}

func (n *Node) serveMembers(context.Context, empty) ([]Member, error) {
	g, err := n.leading()
	if err != nil {
		return nil, err
	}
	return n.membersSeen(g), nil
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
			ID: string(s.ID), Name: string(s.Address), APIAddr: record.APIAddr, PeerAddr: record.PeerAddr, Version: record.Version,
			FeatureLevel: record.FeatureLevel, Voter: s.Suffrage == raft.Voter, Leader: string(s.Address) == leader,
			Demoted: record.Demoted, Replica: record.Replica,
		}
		switch {
		case m.ID == n.nodeID:
			m.Sealed, m.Trouble, m.Applied = n.cfg.Opened.Sealed(), n.unhealthyReason(), n.fsm.View().Index()
			m.Healthy = m.Trouble == ""
		case g != nil:
			m.Trouble = "it is not heard of"
			g.mu.Lock()
			if c := g.members[m.ID]; c != nil {
				m.Sealed, m.Applied = c.report.Sealed, c.report.Applied
				if now-c.last <= n.timing.Contact {
					m.Healthy, m.Trouble = c.report.Trouble == "", c.report.Trouble
				}
			}
			g.mu.Unlock()
		}
		all = append(all, m)
	}
	slices.SortFunc(all, func(a, b Member) int { return strings.Compare(a.Name, b.Name) })
	return all
}

// join, on the leader, takes the node in that next says it is; for a member it notes what changed. Everything in it can be done again when it stopped halfway: the record comes first, and
// tend brings Raft's configuration in line with the records.
func (n *Node) join(ctx context.Context, applicant membership.Node) error {
	g, err := n.leading()
	if err != nil {
		return err
	}
	if !transport.ValidName(applicant.Name) {
		return rpc.Errorf(rpc.KindInvalid, "%q is not a valid node name", applicant.Name)
	}
	if err := g.entry.Acquire(ctx, 1); err != nil {
		return n.contextError(rpc.KindNoQuorum, "the cluster is taking a level; try again")
	}
	defer g.entry.Release(1)
	if !n.placed(g)[applicant.Name] {
		if err := g.newcomer.Acquire(ctx, 1); err != nil {
			return n.contextError(rpc.KindNoQuorum, "other nodes are joining; try again")
		}
		defer g.newcomer.Release(1)
	}
	if err := n.id.outdated(applicant.Name, applicant.Version, applicant.FeatureLevel); err != nil { // its connection may be older than the level
		return err
	}
	v := n.fsm.View()
	old, revision, known := n.member(v, applicant.Name)
	next, err := n.admission(g, old, known, applicant, n.LogNow())
	if err != nil {
		return err
	}
	if !next.Same(old) {
		event := "node.changed"
		if revision == 0 || old.NodeID != next.NodeID || old.Removed {
			event = "node.joined"
		}
		if _, err := n.write(ctx, v, next, revision, event); err != nil {
			return err
		}
		n.log.Info("node record written", "node", next.Name, "id", next.NodeID, "event", event)
		switch {
		case event != "node.joined":
		case old.NodeID != "" && old.NodeID != next.NodeID:
			n.tell(Event{Name: EventReplaced, Member: next.Name})
		default:
			n.tell(Event{Name: EventJoined, Member: next.Name})
		}
	}
	return n.enlist(ctx, g, next)
}

// admission decides over an applicant: the record it gets, or why it is refused.
// now dates the end of the one it replaces: log time that stands still while nothing is written would
// make a lease of that one look long over.
func (n *Node) admission(g *leadership, old membership.Node, known bool, next membership.Node, now int64) (membership.Node, error) {
	v := n.fsm.View()
	if err := membership.Barred(v, next.Name, next.KeyHash); err != nil {
		return membership.Node{}, err
	}
	if !known && !n.id.expected(next.Name) {
		return membership.Node{}, rpc.Errorf(rpc.KindRefused, "node %s is not expected; 'lockstep operator allow %s' lets it join", next.Name, next.Name)
	}
	if err := membership.Admit(v, old, next.NodeID, next.KeyHash); err != nil {
		return membership.Node{}, err
	}
	if placed := n.placed(g); !placed[next.Name] && len(placed) >= MaxMembers {
		return membership.Node{}, n.errFull(next.Name, placed)
	}
	if next.Replica && !level.Taken(v, level.Replicas) { // a leader of release 1 would give it a vote
		if old.NodeID == "" || old.Removed {
			return membership.Node{}, rpc.Errorf(rpc.KindRefused, "replicas need level %d; 'lockstep operator level' says what holds it back", level.Replicas.Level)
		}
		next.Replica = false // a member stays what it is until then; the level waits for the rest of its record
	}
	if old.NodeID != "" && old.NodeID != next.NodeID {
		if !old.Removed && n.inContact(g, old.NodeID) {
			return membership.Node{}, rpc.Errorf(rpc.KindRefused, "another incarnation of node %s is alive; two nodes must not share a name", next.Name)
		}
		old.Retire(now)
	}
	next.Retired, next.Demoted = old.Retired, old.Demoted
	return next, nil
}

const (
	// MaxMembers bounds a cluster. A newcomer whose record was under way for long may be one more.
	MaxMembers = 250
	// maxServers is never passed: the transaction that takes a level guards no more, and gossip knows 256 nodes.
	maxServers = fsm.MaxGuards - 2
)

// errFull refuses one member too many. It names a record that holds a place without being listed as a member, as after a recovery.
func (n *Node) errFull(name string, placed map[string]bool) error {
	for _, s := range n.raft.Servers() {
		delete(placed, string(s.Address))
	}
	spare := "a replica that is no longer needed"
	if len(placed) > 0 {
		spare = "a node that is gone for good; among those that hold a place and take no part is " + slices.Min(slices.Collect(maps.Keys(placed)))
	}
	return rpc.Errorf(rpc.KindRefused, "the cluster has %d members, the most there can be; node %s joins once 'lockstep operator remove' has taken out %s", MaxMembers, name, spare)
}

// placed returns the names that count towards MaxMembers. A record keeps a member's place while Raft has no incarnation of it.
func (n *Node) placed(g *leadership) map[string]bool {
	names := map[string]bool{}
	for _, s := range n.raft.Servers() {
		names[string(s.Address)] = true
	}
	for name, n := range g.roster.All(n.fsm.View()) {
		if n.NodeID != "" && !n.Removed {
			names[name] = true
		}
	}
	return names
}

// member returns the record of a name, or what Raft's configuration says of a voter of the first
// hour that has none yet.
func (n *Node) member(v *fsm.View, name string) (record membership.Node, revision uint64, known bool) {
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

// inContact reports whether a member was heard of lately, or could not have been: a new leader
// waits the contact time before it calls anyone dead.
func (n *Node) inContact(g *leadership, id string) bool {
	if id == n.nodeID {
		return true
	}
	now := n.clock.Boot()
	g.mu.Lock()
	defer g.mu.Unlock()
	last := g.since
	if c := g.members[id]; c != nil {
		last = c.last
	}
	return now-last <= n.timing.Contact
}

// write replaces a node record.
func (n *Node) write(ctx context.Context, v *fsm.View, record membership.Node, revision uint64, event string) (uint64, error) {
	outcome, err := n.propose(ctx, membership.Replace(v, record, revision, event, n.LogNow()), true)
	switch {
	case err != nil:
		return 0, err
	case outcome.Status != fsm.Applied && outcome.Status != fsm.Repeated:
		return 0, rpc.Errorf(rpc.KindNotLeader, "the record of node %s was changed by another: %s", record.Name, outcome.Detail)
	}
	return outcome.Index, nil
}

// enlist makes Raft's configuration fit one record: whoever else has the name goes, the incarnation
// in the record comes in as a non-voter.
func (n *Node) enlist(ctx context.Context, g *leadership, record membership.Node) error {
	base, err := n.amend(ctx, g, record)
	if err != nil {
		return err
	}
	for _, s := range n.raft.Servers() {
		if string(s.ID) == record.NodeID {
			return nil
		}
	}
	if len(n.raft.Servers()) >= maxServers { // from base on Raft sees to it that nobody else comes in
		return n.errFull(record.Name, nil)
	}
	err = await(ctx, n.raft.AddNonvoter(raft.ServerID(record.NodeID), raft.ServerAddress(record.Name), base, n.timing.Propose))
	return raftError(err)
}

// amend takes out of Raft's configuration what does not fit one record. The configuration it leaves
// is the one at base, or a later one.
func (n *Node) amend(ctx context.Context, g *leadership, record membership.Node) (base uint64, err error) {
	for {
		base = n.raft.Configured()
		changes := plan(n.raft.Servers(), map[string]membership.Node{record.Name: record})
		if len(changes) == 0 {
			return base, nil
		}
		if err := n.change(ctx, g, base, changes[0]); err != nil {
			return 0, err
		}
	}
}

// deed is what a change does to a server.
type action int

const (
	promote action = iota
	demote
	remove
)

// change is a step of Raft's configuration.
type change struct {
	server raft.Server
	deed   action
}

// plan compares Raft's configuration with the records: removed names and incarnations that are not
// the current one have to go, and replicas and demoted nodes have no vote.
func plan(servers []raft.Server, records map[string]membership.Node) (changes []change) {
	for _, s := range servers {
		n, known := records[string(s.Address)]
		switch {
		case !known:
		case n.Removed || n.NodeID != "" && n.NodeID != string(s.ID):
			changes = append(changes, change{s, remove})
		case n.Voteless() && s.Suffrage == raft.Voter:
			changes = append(changes, change{s, demote})
		}
	}
	return changes
}

// change takes a step that was decided on the configuration at index base. base is read before that
// configuration is: when it has changed meanwhile, Raft refuses the step.
func (n *Node) change(ctx context.Context, g *leadership, base uint64, c change) error {
	if err := n.keepsMajority(ctx, g, c); err != nil {
		return err
	}
	if c.deed == promote {
		n.log.Info("a member becomes a voter", "node", c.server.Address, "id", c.server.ID)
		err := raftError(await(ctx, n.raft.AddVoter(c.server.ID, c.server.Address, base, n.timing.Propose)))
		if err == nil {
			n.tell(Event{Name: EventPromoted, Member: string(c.server.Address)})
		}
		return err
	}
	if string(c.server.ID) == n.nodeID { // a leader does not remove itself: its successor does
		return n.yield(ctx, "this node was removed or demoted")
	}
	if c.deed == demote {
		n.log.Info("a member loses its vote", "node", c.server.Address, "id", c.server.ID)
		err := raftError(await(ctx, n.raft.DemoteVoter(c.server.ID, base, n.timing.Propose)))
		if err == nil {
			n.tell(Event{Name: EventDemoted, Member: string(c.server.Address)})
		}
		return err
	}
	n.log.Info("a member is removed", "node", c.server.Address, "id", c.server.ID)
	err := raftError(await(ctx, n.raft.RemoveServer(c.server.ID, base, n.timing.Propose)))
	if err == nil {
		n.tell(Event{Name: EventExpelled, Member: string(c.server.Address)})
	}
	return err
}

// raftError makes Raft's refusal of a configuration change one of ours. Changes are repeated until
// they hold, so failed and unknown need not be told apart.
func raftError(err error) error {
	if err == nil {
		return nil
	}
	if errors.Is(err, raft.ErrRaftShutdown) {
		return rpc.Errorf(rpc.KindClosed, "the node is stopping")
	}
	return rpc.Errorf(rpc.KindNotLeader, "the configuration was not changed: %v", err)
}

// tend brings Raft's configuration in line with the records and promotes who is stable, one step at
// a time.
func (n *Node) reconcile(g *leadership) {
	base := n.raft.Configured()
	changes := n.steps(g)
	if len(changes) == 0 || n.refusesProposals() != nil || !g.tending.CompareAndSwap(false, true) {
		return
	}
	n.tasks.Go(func() {
		defer g.tending.Store(false)
		if err := n.change(g.ctx, g, base, changes[0]); err != nil && g.ctx.Err() == nil {
			n.log.Warn("changing the membership failed", "node", changes[0].server.Address, "error", err)
		}
	})
}

// steps lists what is to be done and can be done now.
func (n *Node) steps(g *leadership) []change {
	removals := slices.DeleteFunc(plan(n.raft.Servers(), g.roster.All(n.fsm.View())), func(c change) bool {
		return !n.looksSparable(g, c.server)
	})
	return append(removals, n.promotions(g)...)
}

const promotionLag = 1000 // commands that a non-voter may be behind when it is promoted

// promotions lists the non-voters that have been in contact for the stable time and have caught up.
func (n *Node) promotions(g *leadership) (changes []change) {
	now, applied, records := n.clock.Boot(), n.fsm.View().Index(), g.roster.All(n.fsm.View())
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, s := range n.raft.Servers() {
		c := g.members[string(s.ID)]
		if s.Suffrage != raft.Nonvoter || records[string(s.Address)].Voteless() || c == nil || c.report.Trouble != "" || now-c.last > n.timing.Contact {
			continue
		}
		if now-c.since >= n.timing.Stable && c.report.Applied+promotionLag >= applied {
			changes = append(changes, change{server: s})
		}
	}
	return changes
}

// Allow lets the node called name join, although it is not expected, was removed or has another
// certificate key than before. The keys of removed nodes stay refused.
func (n *Node) Allow(ctx context.Context, name string) (index uint64, err error) {
	return n.askAdmin(ctx, adminRequest{Name: name})
}

// AllowKey is Allow for a node whose certificate has the key of one that was removed. key is its Fingerprint.
func (n *Node) AllowKey(ctx context.Context, name, key string) (index uint64, err error) {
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
		t, err := membership.AllowKey(n.fsm.View(), hash, n.LogNow())
		if t == nil || err != nil {
			return err
		}
		outcome, err := n.propose(ctx, t, true)
		if err != nil || outcome.Status == fsm.Applied || outcome.Status == fsm.Repeated {
			return err
		}
	}
}

// Remove removes the member called name; it stays out until allowed.
func (n *Node) Remove(ctx context.Context, name string) (index uint64, err error) {
	return n.askAdmin(ctx, adminRequest{Name: name, Remove: true})
}

func (n *Node) askAdmin(ctx context.Context, q adminRequest) (uint64, error) {
	index, err := changeAtLeader(ctx, n, methodAdmin, q, n.admin)
	if q.Remove && q.Name == n.name && rpc.WasRemoved(err) {
		return n.fsm.View().Index(), nil // the answer did not reach this node any more: it is out
	}
	return index, err
}

// admin does Allow and Remove on the leader.
func (n *Node) admin(ctx context.Context, q adminRequest) (uint64, error) {
	g, err := n.leading()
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
	record, revision, _ := n.member(v, q.Name)
	if record.Allowed {
		return v.Index(), nil
	}
	record.Allowed = true
	index, err := n.write(ctx, v, record, revision, "node.allowed")
	if err == nil {
		n.tell(Event{Name: EventAllowed, Member: record.Name})
	}
	return index, err
}

// removeMember does Remove on the leader.
func (n *Node) removeMember(ctx context.Context, g *leadership, name string) (uint64, error) {
	end, err := n.beginShrink(ctx, g)
	if err != nil {
		return 0, err
	}
	defer end()
	v := n.fsm.View()
	record, revision, known := n.member(v, name)
	if !known {
		return 0, errNoMember(name)
	}
	index := v.Index()
	if !record.Removed || record.Allowed {
		if err := n.mayLoseVote(ctx, g, name, "this node is being removed"); err != nil {
			return 0, err
		}
		record.Removed, record.Allowed, record.Demoted = true, false, false
		if index, err = n.write(ctx, v, record, revision, "node.removed"); err != nil {
			return 0, err
		}
	}
	n.finishShrink(ctx, g, name)
	return index, nil
}

// watchMembers has the transport ask Check again about its streams whenever a node record changed. Those that Check cannot judge, for want
// of a fresh view, are left to the next poll. It sees, too, when this node was removed.
func (n *Node) watchMembers() {
	var seen uint64
	for tick.Wait(n.ctx, n.timing.Join) {
		v, removed := n.fsm.View(), n.Removed()
		if removed != nil {
			n.leave(removed.Error())
		}
		var revisions uint64 // their sum: a later change may have a revision that is not the highest
		v.Ascend(fsm.KindNode, "", func(_ fsm.ID, rec fsm.Record) bool {
			revisions += rec.Revision
			return true
		})
		if revisions != seen {
			seen = revisions
			n.transport.Recheck()
		}
		if removed == nil { // else it is sealed again whenever somebody unseals it
			_ = n.fsm.Wait(n.ctx, v.Index()+1)
		}
	}
}
