package cluster

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/transport"
)

const (
	methodArrivals = "site.arrivals" // member to leader: Arrivals
	methodStored   = "site.stored"   // leader to member: respond once an index is on disk and applied
)

// maxPollDelay is how long a member's poll may be overdue before Arrivals stops waiting for the member.
const maxPollDelay = time.Second

// Arrival says whether a log entry has reached a site.
type Arrival struct {
	Site string `cbor:"1,keyasint"`
	Has  bool   `cbor:"2,keyasint"` // one of its members has the entry on disk
	// Away is how long all its members have been silent, at least. The time before the leader's election is not known.
	Away time.Duration `cbor:"3,keyasint"`
}

type arrivalsRequest struct {
	Index  uint64        `cbor:"1,keyasint"`
	Enough int           `cbor:"2,keyasint"`
	Wait   time.Duration `cbor:"3,keyasint"`
}

func (n *Node) registerArrivals() {
	rpc.Handle(n.transport, methodArrivals, n.OnlyMembers, n.serveArrivals)
	rpc.Handle(n.transport, methodStored, n.OnlyMembers, n.serveStored)
}

// serversBySite groups the members that have a site, except those that a failover left behind. It goes by the records,
// because Raft's configuration lacks a member for a moment when it is replaced.
func (n *Node) serversBySite() map[string][]raft.Server {
	sites, records := map[string][]raft.Server{}, n.memberCache.All(n.fsm.View())
	for _, name := range slices.Sorted(maps.Keys(records)) {
		if m := records[name]; m.Site != "" && m.NodeID != "" && !m.Removed && !m.LeftBehind {
			s := raft.Server{ID: raft.ServerID(m.NodeID), Address: raft.ServerAddress(name)}
			sites[m.Site] = append(sites[m.Site], s)
		}
	}
	return sites
}

// CountSites returns the number of sites that have members.
func (n *Node) CountSites() int { return len(n.serversBySite()) }

// Arrivals reports for each site, by name, whether it has the log up to index on disk. It returns once enough sites
// have (0 means all), when no further site is in contact, or after the wait. Every site in contact has index 0.
func (n *Node) Arrivals(ctx context.Context, index uint64, enough int, wait time.Duration) ([]Arrival, error) {
	ctx, cancel := context.WithTimeout(ctx, wait+n.timing.Confirm)
	defer cancel()
	sites, err := atLeader(ctx, n, methodArrivals, arrivalsRequest{index, enough, wait}, n.serveArrivals)
	if err != nil && ctx.Err() != nil {
		return nil, n.noLeaderError()
	}
	return sites, err
}

func (n *Node) serveArrivals(ctx context.Context, q arrivalsRequest) ([]Arrival, error) {
	g, err := n.currentLeadership()
	if err != nil {
		return nil, err
	}
	sites := n.serversBySite()
	has := n.awaitSites(ctx, g, sites, q)
	var all []Arrival
	for _, name := range slices.Sorted(maps.Keys(sites)) {
		a := Arrival{Site: name, Has: has[name], Away: n.clock.Boot() - g.electedAt}
		for _, s := range sites[name] {
			overdue, _ := n.pollOverdue(g, s)
			a.Away = min(a.Away, overdue)
		}
		all = append(all, a)
	}
	// A leader that was paused and replaced hears no polls, although the sites are in contact with its successor.
	if slices.ContainsFunc(all, func(a Arrival) bool { return !a.Has && a.Away > 0 }) {
		if err := n.verifyLeadership(g); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// pollOverdue returns for how long a member's next poll has been overdue, and whether it has polled this leader without
// reporting trouble.
func (n *Node) pollOverdue(g *leadership, s raft.Server) (overdue time.Duration, well bool) {
	if string(s.ID) == n.nodeID {
		return 0, true
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	last := g.electedAt
	if c := g.members[string(s.ID)]; c != nil {
		last, well = c.lastPollAt, c.report.Trouble == "" && !c.report.Quarantined
	}
	return max(0, n.clock.Boot()-last-maxPoll), well
}

// awaitSites asks the members that are in contact, and returns the set of sites at which one has confirmed q.Index.
func (n *Node) awaitSites(ctx context.Context, g *leadership, sites map[string][]raft.Server,
	q arrivalsRequest) map[string]bool {
	ctx, cancel := context.WithTimeout(ctx, q.Wait)
	defer cancel()
	confirmed, asked := make(chan string), map[string]bool{}
	for _, name := range slices.Sorted(maps.Keys(sites)) {
		servers := sites[name]
		if i := slices.IndexFunc(servers, func(s raft.Server) bool { return string(s.ID) == n.nodeID }); i >= 0 {
			servers = servers[i : i+1]
		}
		for _, s := range servers {
			overdue, well := n.pollOverdue(g, s)
			if overdue > maxPollDelay {
				continue
			}
			asked[name] = true
			go func() {
				if q.Index == 0 && well || n.awaitStored(ctx, s, q.Index) {
					select {
					case confirmed <- name:
					case <-ctx.Done():
					}
				}
			}()
		}
	}
	has := map[string]bool{}
	for len(has) < len(asked) && (q.Enough == 0 || len(has) < q.Enough) {
		select {
		case name := <-confirmed:
			has[name] = true
		case <-ctx.Done():
			return has
		}
	}
	return has
}

// awaitStored asks a member until it confirms index. It returns false if ctx ends first.
func (n *Node) awaitStored(ctx context.Context, s raft.Server, index uint64) bool {
	if string(s.ID) == n.nodeID {
		return n.fsm.Wait(ctx, index) == nil
	}
	for {
		id, err := rpc.Call[string](ctx, n.transport, string(s.Address), methodStored, index)
		if err == nil && id == string(s.ID) {
			return true
		}
		if !transport.Pause(ctx, rpc.RetryGap) {
			return false
		}
	}
}

// serveStored returns this node's id once it has applied index. Raft applies only what it has synced to disk. A sealed
// node counts, because a failover can continue from its log.
func (n *Node) serveStored(ctx context.Context, index uint64) (string, error) {
	if why := n.diskTrouble(); why != "" {
		return "", rpc.Errorf(rpc.KindDisk, "%s", why)
	}
	if err := n.fsm.Wait(ctx, index); err != nil {
		return "", rpc.Errorf(rpc.KindCannotConfirm, "node %s has not yet applied the changes up to "+
			"log index %d", n.name, index)
	}
	return n.nodeID, n.CheckQuarantine()
}
