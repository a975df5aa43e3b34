package cluster

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/sitename"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/transport"
)

// These are the RPC methods for sites.
const (
	methodSites        = "site.list"       // member to leader: Sites
	methodSiteBound    = "site.bound"      // member to leader: SetSiteBound
	methodSwitchover   = "site.switchover" // member to leader: Switchover
	methodAwaitPresent = "site.await"      // member to leader: AwaitPresent
	methodSurvey       = "site.survey"     // any node to any node: report its log, and whether it hears a leader
	methodPledge       = "site.pledge"     // member to member: agree to take part in a failover
	methodFailover     = "site.failover"   // member to the survivor with the furthest log: begin the epoch
)

// Sites describes the sites of the cluster. See kms.SitesAnswer for the meaning of the fields.
type Sites struct {
	Sites     []Site   `cbor:"1,keyasint"`
	Leader    string   `cbor:"2,keyasint"`
	Unplaced  []string `cbor:"3,keyasint"`
	Switching bool     `cbor:"4,keyasint"`
}

// Site describes one site. It converts to kms.Site, which explains the fields.
type Site struct {
	Name          string     `cbor:"1,keyasint"`
	Nodes         []string   `cbor:"2,keyasint"`
	Up            int        `cbor:"3,keyasint"`
	Voters        int        `cbor:"4,keyasint"`
	Leads         bool       `cbor:"5,keyasint"`
	Sealed        int        `cbor:"15,keyasint,omitempty"`
	PastBound     int        `cbor:"16,keyasint,omitempty"`
	Critical      bool       `cbor:"6,keyasint"`
	Away          bool       `cbor:"7,keyasint"`
	BehindEntries int64      `cbor:"8,keyasint"`
	BehindSeconds float64    `cbor:"9,keyasint"`
	BoundSeconds  float64    `cbor:"10,keyasint"`
	OwnBound      bool       `cbor:"11,keyasint"`
	ServesUntil   *time.Time `cbor:"12,keyasint"`
	LeftBehind    []string   `cbor:"13,keyasint"`
	Unfenced      []string   `cbor:"14,keyasint"`
	Unmerged      []string   `cbor:"20,keyasint"`
}

func (n *Node) registerSites() {
	rpc.Handle(n.transport, methodSites, n.OnlyMembers, n.serveSites)
	rpc.Handle(n.transport, methodSiteBound, n.OnlyMembers, n.serveSiteBound)
	rpc.Handle(n.transport, methodSwitchover, n.OnlyMembers, n.serveSwitchover)
	rpc.Handle(n.transport, methodAwaitPresent, n.OnlyMembers, n.presentMembers.serve)
	rpc.HandlePeer(n.transport, methodSurvey, transport.AnyPeer, n.serveSurvey)
	rpc.Handle(n.transport, methodPledge, n.mayFailOver, n.servePledge)
	rpc.Handle(n.transport, methodFailover, n.OnlyMembers, n.serveFailover)
}

// HasSites reports whether any present or former member has a site.
func (n *Node) HasSites() bool {
	for _, record := range n.memberCache.All(n.fsm.View()) {
		if record.Site != "" {
			return true
		}
	}
	return false
}

// mayHaveAbsentNodes reports whether isAbsent can apply to any present or former member.
func (n *Node) mayHaveAbsentNodes() bool {
	for _, record := range n.memberCache.All(n.fsm.View()) {
		if record.Site != "" || record.WasLeftBehind() {
			return true
		}
	}
	return false
}

// Uncompared returns the site of each kept former state whose merge could not record open items, in order.
func (n *Node) Uncompared() []string {
	v := n.fsm.View()
	return uncompared(v, n.memberCache.All(v), n.Clock())
}

func uncompared(v *fsm.View, records map[string]membership.Node, now int64) (sites []string) {
	for _, record := range records {
		for _, f := range record.FormerStates(v) {
			if f.Settled != 0 && !f.GivenUp && !f.Compared && now < f.Settled+membership.KeepFormer.Milliseconds() {
				sites = append(sites, f.Site)
			}
		}
	}
	slices.Sort(sites)
	return sites
}

// AwaitsRejoin returns a site with a node that is still left behind, or whose former state is not merged.
func (n *Node) AwaitsRejoin() (site string, awaits bool) {
	v := n.fsm.View()
	records := n.memberCache.All(v)
	sites := slices.Collect(maps.Keys(membership.Unmerged(v, records)))
	for _, record := range records {
		if record.LeftBehind && !record.Removed {
			sites = append(sites, record.Site)
		}
	}
	if len(sites) == 0 {
		return "", false
	}
	return slices.Max(sites), true
}

// SettleSites gives the nodes of a new cluster a moment to record their sites. A node that is down or has no site must
// not keep the cluster from being initialized.
func (n *Node) SettleSites(ctx context.Context) {
	if n.id.cfg.Site == "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, n.timing.Contact)
	defer cancel()
	isUnplaced := func(p Peer) bool {
		record := n.memberCache.All(n.fsm.View())[p.Name]
		return record.Site == "" || !n.raft.HasServer(record.NodeID)
	}
	for slices.ContainsFunc(n.id.cfg.Peers, isUnplaced) && transport.Pause(ctx, rpc.RetryGap) {
	}
}

// MissesSite reports whether nodes of another site may have a leader of their own. It asks no other node.
func (n *Node) MissesSite() bool {
	return n.id.cfg.Site != "" && (!n.stateIsRecent() || n.siteMissed.Load())
}

// leaderMissesSite reports whether a node of another site has not polled this leader of late. A failover takes a
// silence of Timing.Contact, so half of that leaves the time to tell the members.
func (n *Node) leaderMissesSite(g *leadership) bool {
	if n.id.cfg.Site == "" {
		return false
	}
	records := n.memberCache.All(n.fsm.View())
	now := n.clock.Boot()
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, r := range records {
		if r.Site == "" || r.Site == n.id.cfg.Site || r.Removed || r.Fenced {
			continue
		}
		if c := g.members[r.NodeID]; c == nil || now-c.lastPollAt > n.timing.Contact/2 {
			return true
		}
	}
	return false
}

// UnlistedPeers returns the nodes of other sites if the configured peers name none of them. This site's nodes would
// then form a new cluster when they are started empty after a failover.
func (n *Node) UnlistedPeers() []string {
	far := membership.AtOtherSites(n.memberCache.All(n.fsm.View()), n.name)
	if n.id.cfg.Site == "" || slices.ContainsFunc(far, n.id.isExpectedPeer) {
		return nil
	}
	return far
}

// Sites asks the leader to describe the sites. If no leader responds, it returns SitesSeen.
func (n *Node) Sites(ctx context.Context) *Sites {
	if n.mayHaveAbsentNodes() && (n.stateIsRecent() || n.raft.LeaderName() != "") {
		ctx, cancel := context.WithTimeout(ctx, n.timing.Confirm)
		defer cancel()
		if sites, err := atLeader(ctx, n, methodSites, empty{}, n.serveSites); err == nil {
			return &sites
		}
	}
	return n.SitesSeen()
}

func (n *Node) serveSites(context.Context, empty) (Sites, error) {
	g, err := n.currentLeadership()
	if err != nil {
		return Sites{}, err
	}
	return *n.describeSites(g), nil
}

// SitesSeen describes the sites without a network call. Only the leader knows how the other nodes are doing.
func (n *Node) SitesSeen() *Sites { return n.describeSites(n.leadership.Load()) }

// describeSites describes the sites as the leader sees them, or as this node does if g is nil.
func (n *Node) describeSites(g *leadership) *Sites {
	a := &Sites{Sites: []Site{}, Switching: n.switching()}
	if g != nil {
		a.Leader = n.name
	}
	if !n.mayHaveAbsentNodes() {
		return a
	}
	v := n.fsm.View()
	records, sites := n.memberCache.All(v), map[string]*Site{}
	site := func(name string) *Site {
		if sites[name] == nil {
			own := membership.SiteBound(v, name)
			sites[name] = &Site{Name: cmp.Or(name, sitename.None), Nodes: []string{}, Away: true, BehindEntries: -1,
				BehindSeconds: n.sinceKnown(g).Seconds(),
				OwnBound:      own != 0, BoundSeconds: cmp.Or(own, n.cfg.RevocationBound()).Seconds()}
		}
		return sites[name]
	}
	for _, m := range n.membersSeen(g) {
		n.addToSite(g, site(m.Site), m, v)
	}
	for _, name := range slices.Sorted(maps.Keys(records)) {
		if record := records[name]; record.LeftBehind && !record.Removed {
			s := site(record.Site)
			if s.LeftBehind = append(s.LeftBehind, name); !record.Fenced {
				s.Unfenced = append(s.Unfenced, name)
			}
		}
	}
	for name, nodes := range membership.Unmerged(v, records) {
		site(name).Unmerged = nodes
	}
	for name, until := range n.absentLeaseEnds(g) {
		site(name).ServesUntil = &until
	}
	voters := len(n.raft.Voters())
	for _, name := range slices.Sorted(maps.Keys(sites)) {
		s := sites[name]
		if name == "" && n.HasSites() {
			a.Unplaced = s.Nodes
		}
		if name != "" || len(s.LeftBehind)+len(s.Unmerged) > 0 {
			s.Critical = name != "" && voters-s.Voters <= voters/2
			a.Sites = append(a.Sites, *s)
		}
	}
	return a
}

// sinceKnown returns the time since the leader's election, or on other nodes since the last contact with a leader.
func (n *Node) sinceKnown(g *leadership) time.Duration {
	if g != nil {
		return n.clock.Boot() - g.electedAt
	}
	return n.lag()
}

// addToSite counts a member toward the description of its site.
func (n *Node) addToSite(g *leadership, s *Site, m Member, v *fsm.View) {
	s.Nodes, s.Leads = append(s.Nodes, m.Name), s.Leads || m.Leader
	if m.Voter {
		s.Voters++
	}
	if m.Healthy && !m.Sealed {
		s.Up++
	} else if m.Healthy {
		s.Sealed++
	}
	if g == nil {
		s.Away = s.Away && m.ID != n.nodeID
		return
	}
	present := n.inContact(g, m.ID)
	s.Away = s.Away && !present
	g.mu.Lock()
	defer g.mu.Unlock()
	if c := g.members[m.ID]; c != nil {
		lag := n.clock.Boot() - c.currentAt
		s.BehindSeconds = min(s.BehindSeconds, lag.Seconds())
		// A node reports no lag before its first lease, and no bound while it is sealed.
		if m.Healthy && !m.Sealed && c.report.Lag > 0 && !c.report.Sealed && lag > leaseOf(c.report) {
			s.PastBound++
		}
	} else if m.ID != n.nodeID {
		return
	}
	behind := max(0, int64(v.Index())-int64(m.Applied))
	if s.BehindEntries < 0 || behind < s.BehindEntries {
		s.BehindEntries = behind
	}
	if present && behind == 0 {
		s.BehindSeconds = 0
	}
}

// absentLeaseEnds returns, by site, when the last lease of a node that is out of contact ends.
func (n *Node) absentLeaseEnds(g *leadership) map[string]time.Time {
	if g == nil {
		return nil
	}
	ends := map[string]time.Time{}
	for _, h := range n.leaseHolders(g) {
		if left := h.leaseEnd - n.clock.Boot(); left > 0 && h.leaseEnd != endless && n.isAbsent(g, h) {
			if end := time.UnixMilli(n.Clock()).Add(left + time.Second).Truncate(time.Second); end.After(ends[h.site]) {
				ends[h.site] = end
			}
		}
	}
	return ends
}

// checkSite returns an error unless a node that was not removed has the given site. The unnamed site counts only
// if there is no other.
func checkSite(v *fsm.View, site string) error {
	var known []string
	for _, record := range membership.All(v) {
		if record.Site != "" && !record.Removed {
			known = append(known, record.Site)
		}
	}
	switch {
	case site == "" && len(known) > 0:
		return rpc.Errorf(rpc.KindRefused, "this cluster has named sites (%s); specify the site that has survived: "+
			"'lockstep operator site failover SITE --unseal'", strings.Join(sortedUnique(known), ", "))
	case site == "" && v.Level() < fsm.FailoverLevel:
		return rpc.Errorf(rpc.KindRefused, "a failover needs level %d of the data format, and this cluster has not "+
			"finalized that upgrade; see 'lockstep operator recover --help'", fsm.FailoverLevel)
	case site == "":
	case len(known) == 0:
		return rpc.Errorf(rpc.KindNotFound, "no node has a site: sites require the 'site' "+
			"setting on each node. To fail over without sites, use 'lockstep operator failover --unseal'")
	case !slices.Contains(known, site):
		return rpc.Errorf(rpc.KindNotFound, "there is no site called %s; the sites are %s", site,
			strings.Join(sortedUnique(known), ", "))
	}
	return nil
}

// changeSites proposes a change of the records about sites. A conflict makes the caller try again.
func (n *Node) changeSites(ctx context.Context, t *fsm.Txn) (uint64, error) {
	outcome, err := n.propose(ctx, t, Event{})
	if err == nil && outcome.Status != fsm.Applied && outcome.Status != fsm.Repeated {
		err = rpc.Errorf(rpc.KindNotLeader, "the membership was changed concurrently: %s", outcome.Detail)
	}
	return outcome.Index, err
}
