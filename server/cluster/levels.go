package cluster

import (
	"context"
	"crypto/rand"
	"fmt"
	"strings"
	"sync"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/transport"
)

// RPC methods for format levels.
const (
	methodLevel  = "replica.level"  // leader to member: report the highest supported level
	methodLevels = "replica.levels" // member to leader: report the upgrade status, or move to the next level
)

type levelAnswer struct {
	NodeID string `cbor:"1,keyasint"`
	Level  uint32 `cbor:"2,keyasint"`
}

type levelsRequest struct {
	Take bool `cbor:"1,keyasint"`
}

// Levels describes the cluster's format level and the progress of an upgrade between releases.
type Levels struct {
	Level   uint32   `cbor:"1,keyasint"` // the current level
	Next    uint32   `cbor:"2,keyasint"` // the next level; 0 if this release knows no higher level
	Held    bool     `cbor:"3,keyasint"` // whether the cluster moves to the next level only on request
	Waiting []string `cbor:"4,keyasint"` // members that do not support the next level or are out of contact
	// Due is the earliest log time, in ms, at which the cluster moves to the next level automatically. It is 0 if
	// unknown.
	Due    int64  `cbor:"5,keyasint"`
	Reason string `cbor:"6,keyasint"` // why the next level is blocked, for an operator; "" if it is not
	Index  uint64 `cbor:"7,keyasint"` // log index of the state that these fields describe
}

// levelHold is the record that says whether an operator has stopped the cluster from moving to the next format level.
// It is of KindNode, and its id is not a node name.
type levelHold struct {
	Schema uint8 `cbor:"0,keyasint"` // always levelHoldSchema
	Held   bool  `cbor:"20,keyasint"`
}

const (
	levelHoldID     fsm.ID = "*level"
	levelHoldSchema uint8  = 2
)

// levelHeld reports whether the next format level is on hold, and returns the revision of the hold record.
func levelHeld(v *fsm.View) (held bool, revision uint64) {
	rec, ok := v.Get(fsm.KindNode, levelHoldID)
	if !ok {
		return false, 0
	}
	h, err := rpc.Decode[levelHold](rec.Body)
	// An unreadable record counts as a hold, so that a downgrade stays possible.
	return err != nil || h.Held, rec.Revision
}

// levelsSeen computes Levels from the records and from the leader's contact with the members. If g is nil, it uses only
// the records.
func (n *Node) levelsSeen(g *leadership) Levels {
	v := n.fsm.View()
	s := Levels{Level: v.Level(), Index: v.Index()}
	s.Held, _ = levelHeld(v)
	if s.Level >= n.id.cfg.Level {
		return s
	}
	s.Next = level.Next(s.Level)
	if s.Level < level.Floor {
		s.Reason = "a leader of this release takes it at once"
		return s
	}
	var why []string
	since := int64(0)
	for _, m := range n.raft.Servers() {
		name := string(m.Address)
		record, _, known := membership.Find(v, name)
		switch {
		case !known || record.NodeID != string(m.ID):
			why = append(why, name+" has not yet reported which release it runs")
		case record.FeatureLevel < s.Next:
			why = append(why, fmt.Sprintf("%s runs %s", name, level.Release(record.Version, record.FeatureLevel)))
		case g != nil && !n.inContact(g, string(m.ID)):
			why = append(why, name+" is not responding")
		default:
			since = max(since, n.levelSupportedSince(v, record))
			continue
		}
		s.Waiting = append(s.Waiting, name)
	}
	if len(why) == 0 && !s.Held {
		s.Due = since + n.timing.LevelDelay.Milliseconds()
	}
	switch {
	case len(why) > 0:
		s.Reason = strings.Join(why, ", ")
	case s.Held:
		s.Reason = "an operator has postponed finalization, so that nodes can be rolled back"
	default:
		s.Reason = fmt.Sprintf("it is finalized after every node has supported it for %v",
			n.timing.LevelDelay)
	}
	return s
}

// levelSupportedSince returns the time, in Unix ms, since which a node has supported its current format level. It uses
// the timestamp of the node's record, which is rewritten when that level changes.
func (n *Node) levelSupportedSince(v *fsm.View, record membership.Node) int64 {
	rec, _ := v.Get(fsm.KindNode, fsm.ID(record.Name))
	return rec.Stamp
}

// Levels returns the cluster's upgrade status as the leader knows it. If there is no leader, or the leader runs an
// earlier release, the status is computed from the local records.
func (n *Node) Levels(ctx context.Context) Levels {
	ctx, cancel := context.WithTimeout(ctx, n.timing.Confirm)
	defer cancel()
	if leader := n.raft.LeaderName(); n.leadership.Load() == nil && leader != "" && leader != n.name {
		s, err := callLeader[Levels](ctx, n, leader, methodLevels, levelsRequest{})
		if err == nil && (s.Next != 0 || s.Level >= n.id.cfg.Level) {
			// Ignore a leader whose release is too old to know the next level.
			return s
		}
	}
	return n.LevelsSeen()
}

// LevelsSeen is like Levels, but does not contact the leader. Unless this node leads, it relies on what the other
// members last recorded about themselves.
func (n *Node) LevelsSeen() Levels { return n.levelsSeen(n.leadership.Load()) }

// HoldLevel stops the cluster from moving to the next format level automatically, or allows it again. It returns the
// index of the change.
func (n *Node) HoldLevel(ctx context.Context, hold bool) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*n.timing.Propose)
	defer cancel()
	for {
		v := n.fsm.View()
		now, revision := levelHeld(v)
		if now == hold {
			return v.Index(), nil
		}
		event := "level.released"
		if hold {
			event = "level.held"
		}
		t := &fsm.Txn{Event: event, Based: n.LogNow(),
			Guards: []fsm.Guard{{Kind: fsm.KindNode, ID: levelHoldID, Revision: revision}},
			Writes: []fsm.Write{{Kind: fsm.KindNode, ID: levelHoldID, Revision: v.NextRevision(fsm.KindNode,
				levelHoldID), Body: rpc.Encode(levelHold{levelHoldSchema, hold})}}}
		rand.Read(t.ID[:])
		outcome, err := n.propose(ctx, t, Event{})
		if err != nil {
			return 0, err
		}
		if outcome.Status == fsm.Applied || outcome.Status == fsm.Repeated {
			return outcome.Index, nil
		}
		if err := n.fsm.Wait(ctx, outcome.Index); err != nil { // A concurrent change won, so catch up and try again.
			return 0, n.contextError(rpc.KindOutcomeUnknown, "this node has not caught up with the leader")
		}
	}
}

// TakeLevel moves the cluster to the next format level now, even if that level is on hold. It continues through any
// later levels that every member supports. It fails while a member runs an earlier release or does not respond. It
// returns an index at which this node has the new level.
func (n *Node) TakeLevel(ctx context.Context) (index uint64, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*n.timing.Propose)
	defer cancel()
	// Check locally for members on an earlier release first. The leader may be such a member, and would not understand
	// the request.
	if s := n.levelsSeen(nil); len(s.Waiting) > 0 {
		return 0, errLevelBlocked(s.Level, s.Reason)
	}
	s, err := changeAtLeader(ctx, n, methodLevels, levelsRequest{Take: true}, n.serveLevels)
	if err != nil {
		return 0, err
	}
	if err := n.waitView(ctx, s.Index); err != nil {
		return 0, rpc.Errorf(rpc.KindOutcomeUnknown,
			"level %d is finalized, but this node has not applied the change yet", s.Level)
	}
	return s.Index, n.checkUpgradeFinished() // A leader of an earlier release stops at the last level that it knows.
}

// checkUpgradeFinished returns an error if some members support the next level and others hold it back. This node may
// be one of the latter.
func (n *Node) checkUpgradeFinished() error {
	v := n.fsm.View()
	next := level.Next(v.Level())
	var behind []string
	members := n.raft.Servers()
	for _, m := range members {
		record, _, _ := membership.Find(v, string(m.Address))
		if record.FeatureLevel < next {
			behind = append(behind, string(m.Address)+" runs "+level.Release(record.Version, record.FeatureLevel))
		}
	}
	if len(behind) == 0 || len(behind) == len(members) {
		return nil
	}
	return errLevelBlocked(v.Level(), strings.Join(behind, ", "))
}

func errLevelBlocked(taken uint32, why string) *rpc.Error {
	return rpc.Errorf(rpc.KindRefused, "the cluster is at level %d, and level %d needs every member on release %[2]d "+
		"or later: %s; upgrade, start or remove the node", taken, level.Next(taken), why)
}

// SettleLevel waits until a new cluster has reached the newest format level that all its members support. It is called
// before the cluster is initialized. Once there is a leader, the members have Timing.Contact to report their levels.
//
// SettleLevel fails if there is no leader. If it succeeded instead, a leader might be elected a moment later, and the
// cluster would be initialized below the newest level.
func (n *Node) SettleLevel(ctx context.Context) error {
	var reached uint32
	for end, led := n.clock.Boot()+n.timing.Propose, false; ; {
		v := n.fsm.View()
		if v.Level() >= n.id.cfg.Level || len(level.Behind(v, level.Next(v.Level()))) > 0 {
			return nil
		}
		if v.Level() > reached && n.raft.LeaderName() != "" { // Each level gets the full time.
			reached = v.Level()
			end, led = n.clock.Boot()+max(n.timing.Contact, n.timing.Propose), true
		}
		over := n.clock.Boot() > end
		if over && n.raft.LeaderName() != "" && led {
			return nil // A member is unreachable, so stop waiting.
		}
		if over || !transport.Pause(ctx, rpc.RetryGap) {
			return n.noLeaderError()
		}
	}
}

func (n *Node) serveLevels(ctx context.Context, q levelsRequest) (Levels, error) {
	g, err := n.currentLeadership()
	if err != nil {
		return Levels{}, err
	}
	if !q.Take {
		return n.levelsSeen(g), nil
	}
	for n.fsm.View().Level() < n.id.cfg.Level {
		if err := n.takeLevel(ctx, g, true); err != nil {
			return Levels{}, err
		}
	}
	if err := n.checkUpgradeFinished(); err != nil {
		return Levels{}, err
	}
	if _, err := n.HoldLevel(ctx, false); err != nil { // An explicit request for the level also ends the hold.
		return Levels{}, err
	}
	return n.levelsSeen(g), nil
}

// maybeRaiseLevel moves the cluster to the next format level once all members have run their release for
// Timing.LevelDelay. A member or a hold can block the move. The delay leaves time for a downgrade. A cluster that is
// not initialized yet has no data to keep, and does not wait.
func (n *Node) maybeRaiseLevel(g *leadership) {
	v := n.fsm.View()
	if v.Level() >= n.id.cfg.Level || n.checkCanPropose() != nil {
		return
	}
	s := n.levelsSeen(g)
	fresh := v.Count(fsm.KindSealConfig) == 0
	isDue := s.Level < level.Floor || (len(s.Waiting) == 0 && !s.Held && (fresh || n.Due(s.Due)))
	if !isDue || !g.raisingLevel.CompareAndSwap(false, true) {
		return
	}
	n.tasks.Go(func() {
		defer g.raisingLevel.Store(false)
		if err := n.takeLevel(g.ctx, g, false); err != nil && g.ctx.Err() == nil {
			n.log.Warn("the cluster could not move to the next format level", "error", err)
			pause := n.timing.Contact
			if fresh { // A replica that has just joined does not respond yet, and init waits only briefly.
				pause = n.timing.Join
			}
			transport.Pause(g.ctx, pause)
		}
	})
}

// takeLevel moves the cluster to the next format level after every member has just confirmed that it supports the
// level. If the level is on hold, takeLevel proceeds only if an operator asked. No node can join or return with an
// earlier release in the meantime.
func (n *Node) takeLevel(ctx context.Context, g *leadership, asked bool) error {
	if n.fsm.View().Level() < level.Floor {
		return n.raiseToFloor(ctx)
	}
	if err := g.joinSem.Acquire(ctx, maxConcurrentJoins); err != nil {
		return n.contextError(rpc.KindNoQuorum, "nodes are joining; try again")
	}
	defer g.joinSem.Release(maxConcurrentJoins)
	v := n.fsm.View()
	if held, _ := levelHeld(v); held && !asked {
		return nil
	}
	next := level.Next(v.Level())
	n.id.pendingLevel.Store(next)
	defer n.id.pendingLevel.Store(0)
	if why := n.checkMemberLevels(ctx, v, next); why != "" {
		return errLevelBlocked(v.Level(), why)
	}
	return n.proposeLevel(ctx, n.levelTxn(v, next), next)
}

func (n *Node) proposeLevel(ctx context.Context, t *fsm.Txn, next uint32) error {
	outcome, err := n.propose(ctx, t, Event{Name: EventLevelTaken, Reason: fmt.Sprintf("level %d", next)})
	switch {
	case err != nil:
		return err
	case outcome.Status != fsm.Applied && outcome.Status != fsm.Repeated:
		return rpc.Errorf(rpc.KindNotLeader,
			"the membership changed concurrently, or finalization was postponed: %s", outcome.Detail)
	}
	n.log.Info("the cluster has moved to a new format level", "level", next)
	return nil
}

// levelTxn returns a transaction that moves to the given format level, provided that the members and the level hold are
// unchanged since v.
func (n *Node) levelTxn(v *fsm.View, next uint32) *fsm.Txn {
	t := &fsm.Txn{Event: "level.taken", Based: n.LogNow()}
	rand.Read(t.ID[:])
	addLevel(t, v, next)
	ids := []fsm.ID{levelHoldID}
	for _, m := range n.raft.Servers() {
		ids = append(ids, fsm.ID(m.Address))
	}
	for _, id := range ids {
		revision, live := v.Revision(fsm.KindNode, id)
		if !live {
			revision = 0
		}
		t.Guards = append(t.Guards, fsm.Guard{Kind: fsm.KindNode, ID: id, Revision: revision})
	}
	return t
}

func addLevel(t *fsm.Txn, v *fsm.View, number uint32) {
	id := fsm.LevelID(number)
	t.Guards = append(t.Guards, fsm.Guard{Kind: fsm.KindLevel, ID: id})
	t.Writes = append(t.Writes,
		fsm.Write{Kind: fsm.KindLevel, ID: id, Revision: v.NextRevision(fsm.KindLevel, id), Body: []byte{0}})
}

// checkPeerLevel refuses a node whose release does not support the format level that the cluster has reached or is
// moving to. Such a node would stop at the first record that it cannot read. Levels never decrease, so this check is
// safe on a stale view.
func (i *Identity) checkPeerLevel(name, version string, knows uint32) error {
	needed := max(i.cfg.FSM.View().Level(), i.pendingLevel.Load())
	if max(knows, fsm.FirstLevel) >= needed {
		return nil
	}
	return rpc.Errorf(rpc.KindRefused,
		"node %s runs %s, which cannot read this cluster's data: install release %d or later there; node %s runs %s",
		name, level.Release(version, knows), needed, i.cfg.Name, level.Release(i.cfg.Version, i.cfg.Level))
}

// checkMemberLevels asks every member which format level it supports. It returns a description of the members that do
// not support the given level or do not respond, or "" if there are none.
func (n *Node) checkMemberLevels(ctx context.Context, v *fsm.View, next uint32) string {
	ctx, cancel := context.WithTimeout(ctx, n.timing.Confirm)
	defer cancel()
	members := n.raft.Servers()
	why := make([]string, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		if string(m.ID) == n.nodeID {
			continue
		}
		wg.Go(func() {
			name := string(m.Address)
			answer, err := rpc.Call[levelAnswer](ctx, n.transport, name, methodLevel, empty{})
			n, _, _ := membership.Find(v, name)
			switch {
			case err == nil && answer.Level < next:
				why[i] = fmt.Sprintf("%s runs %s", name, level.Release(n.Version, answer.Level))
			case err != nil || answer.NodeID != string(m.ID):
				why[i] = name + " is not responding"
			}
		})
	}
	wg.Wait()
	var all []string
	for _, w := range why {
		if w != "" {
			all = append(all, w)
		}
	}
	return strings.Join(all, ", ")
}

// registerLevels installs the RPC handlers for format levels.
func (n *Node) registerLevels() {
	rpc.Handle(n.transport, methodLevel, n.OnlyMembers, func(context.Context, empty) (levelAnswer, error) {
		return levelAnswer{NodeID: n.nodeID, Level: n.id.cfg.Level}, nil
	})
	rpc.Handle(n.transport, methodLevels, n.OnlyMembers, n.serveLevels)
}
