package membership

import (
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
)

// Vote says what a switchover or failover has decided about a node's vote. It overrides Node.Replica, so that no
// configuration file has to change.
type Vote uint8

// The values of Vote.
const (
	VoteAsConfigured Vote = iota
	VoteGiven
	VoteTaken
)

// Bound is the revocation bound of a site. Durations and times are in ms.
//
//	{1: value, 2: earlier, 3: changed}
type Bound struct {
	Value   int64 `cbor:"1,keyasint,omitempty"` // 0 if the setting revocation_bound applies
	Earlier int64 `cbor:"2,keyasint,omitempty"` // the longest bound that a lease could have at the last change
	Changed int64 `cbor:"3,keyasint,omitempty"` // the time of the last change
}

// boundID returns the id of a site's Bound, which is no valid node name. The record has kind node, so that a sealed
// leader can read it and a restore keeps it: neither ends the leases of a site that is cut off.
func boundID(site string) fsm.ID { return fsm.ID(fsm.SiteBoundPrefix + site) }

func findBound(v *fsm.View, site string) (b Bound) {
	if rec, ok := v.Get(fsm.KindNode, boundID(site)); ok {
		b, _ = rpc.Decode[Bound](rec.Body) // No node takes a longer lease from a record that does not decode.
	}
	return b
}

// SiteBound returns the revocation bound of a site, or 0 if it has none of its own.
func SiteBound(v *fsm.View, site string) time.Duration {
	return time.Duration(findBound(v, site).Value) * time.Millisecond
}

// LongestSiteBound is like SiteBound, but returns an earlier and longer bound for as long as a lease may still have it.
func LongestSiteBound(v *fsm.View, site string, now int64) time.Duration {
	b := findBound(v, site)
	if earlier := time.Duration(b.Earlier) * time.Millisecond; LeaseLeft(v, b.Changed, earlier, now) > 0 {
		b.Value = max(b.Value, b.Earlier)
	}
	return time.Duration(b.Value) * time.Millisecond
}

// BoundAtRestore returns the longest revocation_bound that the lease of a node that left at the given time may have,
// if a later restore has recorded it. Unlike the setting, the record is readable while sealed.
func BoundAtRestore(v *fsm.View, left int64) (bound time.Duration, known bool) {
	b := findBound(v, "")
	bound = time.Duration(b.Earlier) * time.Millisecond
	return bound, bound > 0 && v.Held() && left < b.Changed && b.Changed <= v.LogTime()
}

// CommitSlack is the time allowed between timestamping a change and committing it.
const CommitSlack = time.Minute

// LeaseLeft returns how long a lease may still last that was taken before a change with the timestamp at. Leases run on
// boot clocks, so time counts only if the cluster has seen it pass.
func LeaseLeft(v *fsm.View, at int64, bound time.Duration, now int64) time.Duration {
	clock := v.Clock()
	if clock.Seen > 0 {
		now = min(now, clock.Seen+fsm.ClockSlack)
	}
	return time.Duration(max(0, leaseEnd(v, at, bound)-now)) * time.Millisecond
}

func leaseEnd(v *fsm.View, at int64, bound time.Duration) int64 {
	return v.Clock().End(at, at+(bound+MaxClockDrift(bound)+CommitSlack).Milliseconds())
}

// MaxClockDrift returns how far one node's clock may fall behind another's during a lease of the given duration.
func MaxClockDrift(bound time.Duration) time.Duration { return bound/500 + 10*time.Millisecond }

// SetSiteBound returns the transaction that sets a site's revocation bound.
func SetSiteBound(v *fsm.View, site string, bound time.Duration, now int64) *fsm.Txn {
	b := Bound{Value: bound.Milliseconds(), Earlier: LongestSiteBound(v, site, now).Milliseconds(), Changed: now}
	return membershipTxn(v, "site.bound", now, []fsm.Write{nodeWrite(v, boundID(site), rpc.Encode(b))})
}

// OutlastRestore returns the transaction that records how long leases may run under the setting revocation_bound, which
// a restore is about to replace. It uses the Bound of the unnamed site, which never has a value of its own.
func OutlastRestore(v *fsm.View, longest time.Duration, now int64) *fsm.Txn {
	b := Bound{Earlier: longest.Milliseconds(), Changed: now}
	return membershipTxn(v, "site.bound", now, []fsm.Write{nodeWrite(v, boundID(""), rpc.Encode(b))})
}

// Switchover returns the transaction that gives the votes to the named nodes, and takes them from all others.
func Switchover(v *fsm.View, voters []string, now int64) *fsm.Txn {
	return membershipTxn(v, "site.switchover", now, moveVotes(v, voters, func(*Node) {}))
}

// Failover is like Switchover, but also begins an epoch, and marks every node as left behind unless its id is among the
// survivors. Without voters it moves no vote, so nodes that return or are replaced vote as they did before.
func Failover(v *fsm.View, epoch uint64, voters, survivorIDs []string) *fsm.Txn {
	writes := moveVotes(v, voters, func(n *Node) { n.LeftBehind = !slices.Contains(survivorIDs, n.NodeID) })
	return membershipTxn(v, "site.failover", v.LogTime(), append(writes, v.PutFailover(epoch)))
}

// AfterRecovery returns the writes for a cluster that is recovered from the named node. All other nodes are
// left behind, as by a failover. If the node was a standby, votes go by the nodes' settings again.
func AfterRecovery(v *fsm.View, name string) (writes []fsm.Write) {
	all := All(v)
	for _, n := range all {
		if n.Removed || n.NodeID == "" || v.Level() < fsm.FailoverLevel {
			continue
		}
		if n.LeftBehind = n.Name != name; all[name].Vote == VoteTaken {
			n.Vote = VoteAsConfigured
		}
		writes = append(writes, nodeWrite(v, fsm.ID(n.Name), rpc.Encode(n)))
	}
	return writes
}

func moveVotes(v *fsm.View, voters []string, also func(*Node)) (writes []fsm.Write) {
	for name, n := range All(v) {
		if n.NodeID == "" || n.Removed {
			continue
		}
		if slices.Contains(voters, name) {
			n.Vote, n.Demoted = VoteGiven, false
		} else if len(voters) > 0 {
			n.Vote = VoteTaken
		}
		also(&n)
		writes = append(writes, nodeWrite(v, fsm.ID(name), rpc.Encode(n)))
	}
	return writes
}

// VotesAreElsewhere reports whether a switchover or failover has moved the votes, and the site has none. New nodes
// there join as standbys. As voters they would split the votes, and then any cut would stop all changes.
func VotesAreElsewhere(v *fsm.View, site string) (moved bool) {
	for _, n := range All(v) {
		if n.NodeID == "" || n.Removed {
			continue
		}
		if n.Site == site && !n.LeftBehind && !n.Voteless() {
			return false
		}
		moved = moved || n.Vote != VoteAsConfigured
	}
	return moved && site != ""
}

// AtOtherSites returns the sorted names of the nodes that have another site than the named node.
func AtOtherSites(records map[string]Node, name string) (names []string) {
	for _, n := range records {
		if n.Site != "" && n.Site != records[name].Site && !n.Removed {
			names = append(names, n.Name)
		}
	}
	slices.Sort(names)
	return names
}

// WasLeftBehind reports whether a failover or recovery has left behind any node of this name.
func (n Node) WasLeftBehind() bool {
	return n.LeftBehind || len(n.Former) > 0 ||
		slices.ContainsFunc(n.Retired, func(r retiredNode) bool { return r.LeftBehind })
}

// Fence records that the former member with the given id, which had this name, has stopped serving. It returns false if
// there is no such node.
func (n *Node) Fence(id string) bool {
	if n.NodeID == id {
		n.Fenced = n.Removed || n.LeftBehind
		return n.Fenced
	}
	i := slices.IndexFunc(n.Retired, func(r retiredNode) bool { return r.ID == id })
	if i >= 0 {
		n.Retired = slices.Clone(n.Retired)
		n.Retired[i].Fenced = true
	}
	return i >= 0
}
