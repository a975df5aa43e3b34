package cluster

import (
	"time"

	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
)

// Event reports a change in this node's role or condition in the cluster. Each change is reported once, and Name
// becomes the name of its audit record.
type Event struct {
	Name   string        // "" for a transaction that Change describes
	Change string        // the event name of a transaction
	Member string        // name of the node concerned; "" for this node
	Term   uint64        // Raft term, for leadership events
	Offset time.Duration // offset of this node's clock from the other nodes' clocks
	Reason string        // human-readable detail; "" if Name is enough
}

// The names of events. Events about members are reported by the leader.
const (
	EventElected     = "LeadershipGained"
	EventDeposed     = "LeadershipLost"
	EventJoined      = "MemberJoined"   // the member is known by name but is not a voter yet
	EventReplaced    = "MemberReplaced" // a node with a new node id has joined under a known name
	EventAllowed     = "MemberAllowed"  // the name may join, even if it is not an expected peer
	EventPromoted    = "MemberPromoted"
	EventDemoted     = "MemberDemoted"
	EventExpelled    = "MemberRemoved" // the member was removed from Raft's configuration
	EventRemoved     = "NodeRemoved"   // this node was removed or replaced, and must be sealed
	EventQuarantined = "NodeQuarantined"
	EventSplit       = "ClusterSplit"
	EventSplitEnded  = "ClusterSplitEnded"
	EventDiskTrouble = "DiskTroubled"
	EventDiskWell    = "DiskRecovered"
	EventClockOff    = "ClockTroubled"
	EventClockWell   = "ClockRecovered"
	// This node's data directory lacks entries that it had acknowledged. Member names the node that noticed this.
	EventForgot        = "NodeForgot"
	EventLevelTaken    = "LevelTaken"     // reported by the leader; no node can return to the previous release
	EventFailover      = "FailoverJoined" // this node has entered the epoch of a failover
	EventLeaseLost     = "LeaseLost"
	EventLeaseRegained = "LeaseRegained"
)

// emit passes an event to Config.Events, if that is set.
func (n *Node) emit(e Event) {
	if n.cfg.Events != nil {
		n.cfg.Events(e)
	}
}

// record calls propose between the intent and the outcome of e. It returns an error if it did not call propose, or
// if the change must not be acknowledged.
func (n *Node) record(e Event, transaction []byte, propose func() (applied bool, err error)) error {
	if n.cfg.RecordChange == nil {
		if applied, _ := propose(); applied && e.Name != "" {
			n.emit(e)
		}
		return nil
	}

	proposed := false
	err := n.cfg.RecordChange(e, transaction, func() (bool, error) {
		proposed = true
		return propose()
	})
	switch {
	case err == nil:
		return nil
	case proposed:
		return rpc.Errorf(rpc.KindOutcomeUnknown, "node %s made the change, but cannot sync its audit log; "+
			"run 'lockstep doctor'", n.name)
	}
	return rpc.Errorf(rpc.KindDisk, "node %s cannot write its audit log, so it did not make the change; "+
		"run 'lockstep doctor'", n.name)
}

// reportedConditions holds what emitConditionChanges last reported about the lease and the clock. Only the keepLease
// goroutine uses it.
type reportedConditions struct {
	leaseLost bool // EventLeaseLost was reported, and the lease has not been regained
	hadLease  bool // the node has had a lease since it was unsealed
	skewed    bool // EventClockOff was reported, and the clock has not recovered
}

// emitConditionChanges emits an event for each change of the lease or the clock since the last call.
func (n *Node) emitConditionChanges(c *reportedConditions) {
	switch err := n.Lease(); {
	case n.cfg.Opened.Sealed(): // A sealed node has no lease and needs none.
		c.hadLease, c.leaseLost = false, false
	case err == nil && c.leaseLost:
		c.hadLease, c.leaseLost = true, false
		n.emit(Event{Name: EventLeaseRegained})
	case err == nil:
		c.hadLease = true
	case c.hadLease && !c.leaseLost:
		c.leaseLost = true
		n.emit(Event{Name: EventLeaseLost, Reason: err.Error()})
	}
	offset, known := n.clockOffset()
	if skewed := offset.Abs() > clockTolerance; known && skewed != c.skewed {
		c.skewed = skewed
		name := EventClockWell
		if skewed {
			name = EventClockOff
		}
		n.emit(Event{Name: name, Offset: offset})
	}
}
