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

// Calls about levels. A node of the first release answers that it has no such method, which says enough.
const (
	methodLevel  = "replica.level"  // leader to member: which level does your release know
	methodLevels = "replica.levels" // member to leader: how does the cluster stand; take the next level
)

type levelAnswer struct {
	NodeID string `cbor:"1,keyasint"`
	Level  uint32 `cbor:"2,keyasint"`
}

type levelsRequest struct {
	Take bool `cbor:"1,keyasint"`
}

// Levels is how the cluster stands between two releases.
type Levels struct {
	Level   uint32   `cbor:"1,keyasint"` // taken
	Next    uint32   `cbor:"2,keyasint"` // the next one; 0: this release knows none
	Held    bool     `cbor:"3,keyasint"` // the next one is taken when asked for only
	Waiting []string `cbor:"4,keyasint"` // members that do not run a release that knows the next one, or are not heard of
	Due     int64    `cbor:"5,keyasint"` // log time, ms, from which on the next one is taken if nothing is in the way; 0: not known
	Reason  string   `cbor:"6,keyasint"` // what holds the next one back, for an operator; "" when nothing does
	Index   uint64   `cbor:"7,keyasint"` // of the state that says so
}

// holding is the record that says whether the next level is held. It is one of kind node, since the cluster must be able to
// hold before it has taken anything: to the first release a node record of a schema that it does not know, under an id that no
// node has, is nothing.
type holding struct {
	Schema uint8 `cbor:"0,keyasint"` // holdingSchema
	Held   bool  `cbor:"20,keyasint"`
}

const (
	holdingID     fsm.ID = "*level"
	holdingSchema uint8  = 2
)

// held returns whether the next level is held, and the revision of the record that says so.
func held(v *fsm.View) (held bool, revision uint64) {
	rec, ok := v.Get(fsm.KindNode, holdingID)
	if !ok {
		return false, 0
	}
	h, err := rpc.Decode[holding](rec.Body)
	return err != nil || h.Held, rec.Revision // what cannot be read holds: the way back is kept in doubt
}

// levelsSeen says how the cluster stands by the records, and by what the leadership heard of the members; nil: by the records alone.
func (n *Node) levelsSeen(g *leadership) Levels {
	v := n.fsm.View()
	s := Levels{Level: v.Level(), Index: v.Index()}
	s.Held, _ = held(v)
	if s.Level >= n.id.cfg.Level {
		return s
	}
	s.Next = s.Level + 1
	var why []string
	since := int64(0)
	for _, m := range n.raft.Servers() {
		name := string(m.Address)
		record, _, known := membership.Find(v, name)
		switch {
		case !known || record.NodeID != string(m.ID):
			why = append(why, name+" has not said yet which release it runs")
		case record.FeatureLevel < s.Next:
			why = append(why, fmt.Sprintf("%s runs %s", name, level.Release(record.Version, record.FeatureLevel)))
		case g != nil && !n.inContact(g, string(m.ID)):
			why = append(why, name+" is not heard of")
		default:
			since = max(since, n.knownSince(v, record))
			continue
		}
		s.Waiting = append(s.Waiting, name)
	}
	if len(why) == 0 && !s.Held {
		s.Due = since + n.timing.Soak.Milliseconds()
	}
	switch {
	case len(why) > 0:
		s.Reason = strings.Join(why, ", ")
	case s.Held:
		s.Reason = "an operator holds it, so that every node can return to the release before"
	default:
		s.Reason = fmt.Sprintf("it is taken once every node has run a release that knows it for %v", n.timing.Soak)
	}
	return s
}

// knownSince is the log time, in ms, since which a node has run releases of its present level: its record is written when that changes.
func (n *Node) knownSince(v *fsm.View, record membership.Node) int64 {
	rec, _ := v.Get(fsm.KindNode, fsm.ID(record.Name))
	return rec.Stamp
}

// Levels says how the cluster stands between two releases, as the leader knows it; without one, or with one of an earlier
// release, by what stands in the records.
func (n *Node) Levels(ctx context.Context) Levels {
	ctx, cancel := context.WithTimeout(ctx, n.timing.Confirm)
	defer cancel()
	if leader := n.raft.LeaderName(); n.leadership.Load() == nil && leader != "" && leader != n.name {
		s, err := callLeader[Levels](ctx, n, leader, methodLevels, levelsRequest{})
		if err == nil && (s.Next != 0 || s.Level >= n.id.cfg.Level) { // An earlier release knows no next level.
			return s
		}
	}
	return n.LevelsSeen()
}

// LevelsSeen is Levels from memory: of the other members this node knows what they last said of themselves, unless it leads.
func (n *Node) LevelsSeen() Levels { return n.levelsSeen(n.leadership.Load()) }

// HoldLevel keeps the cluster from taking the next level by itself, or lets it. It returns the index of the change.
func (n *Node) HoldLevel(ctx context.Context, hold bool) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*n.timing.Propose)
	defer cancel()
	for {
		v := n.fsm.View()
		now, revision := held(v)
		if now == hold {
			return v.Index(), nil
		}
		event := "level.released"
		if hold {
			event = "level.held"
		}
		t := &fsm.Txn{Event: event, Based: n.LogNow(), Guards: []fsm.Guard{{Kind: fsm.KindNode, ID: holdingID, Revision: revision}},
			Writes: []fsm.Write{{Kind: fsm.KindNode, ID: holdingID, Revision: v.NextRevision(fsm.KindNode, holdingID), Body: rpc.Encode(holding{holdingSchema, hold})}}}
		rand.Read(t.ID[:])
		outcome, err := n.propose(ctx, t, true)
		if err != nil {
			return 0, err
		}
		if outcome.Status == fsm.Applied || outcome.Status == fsm.Repeated {
			return outcome.Index, nil
		}
		if err := n.fsm.Wait(ctx, outcome.Index); err != nil { // another was first
			return 0, n.contextError(rpc.KindOutcomeUnknown, "this node has not caught up with the leader")
		}
	}
}

// TakeLevel takes the next level now, held or not, and those after it that every member knows. It is refused while a member runs
// an earlier release or does not answer. The index is one at which this node has the level.
func (n *Node) TakeLevel(ctx context.Context) (index uint64, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*n.timing.Propose)
	defer cancel()
	if s := n.levelsSeen(nil); len(s.Waiting) > 0 { // the leader may be of them, and not know what is asked
		return 0, errInTheWay(s.Next, s.Reason)
	}
	s, err := changeAtLeader(ctx, n, methodLevels, levelsRequest{Take: true}, n.serveLevels)
	if err != nil {
		return 0, err
	}
	if err := n.waitView(ctx, s.Index); err != nil {
		return 0, rpc.Errorf(rpc.KindOutcomeUnknown, "level %d is taken, but this node has not heard of it yet", s.Level)
	}
	return s.Index, nil
}

func errInTheWay(next uint32, why string) *rpc.Error {
	return rpc.Errorf(rpc.KindRefused, "level %d needs every member on release %d or later: %s; upgrade, start or remove the node", next, next, why)
}

// SettleLevel waits, before a cluster gets its keys, until it has taken the newest level that all its members know: a new cluster begins
// there. The members have the contact time to say what they know, from when there is a leader. Without one it fails, since a cluster that
// forms a moment later would get its keys at the first level.
func (n *Node) SettleLevel(ctx context.Context) error {
	for end, led := n.clock.Boot()+n.timing.Propose, false; ; {
		if v := n.fsm.View(); v.Level() >= n.id.cfg.Level || len(level.Behind(v, v.Level()+1)) > 0 {
			return nil
		}
		if !led && n.raft.LeaderName() != "" {
			end, led = n.clock.Boot()+max(n.timing.Contact, n.timing.Propose), true
		}
		over := n.clock.Boot() > end
		if over && n.raft.LeaderName() != "" && led {
			return nil // a member is away
		}
		if over || !transport.Pause(ctx, rpc.RetryGap) {
			return n.noLeader()
		}
	}
}

func (n *Node) serveLevels(ctx context.Context, q levelsRequest) (Levels, error) {
	g, err := n.leading()
	if err != nil {
		return Levels{}, err
	}
	if !q.Take || n.fsm.View().Level() >= n.id.cfg.Level {
		return n.levelsSeen(g), nil
	}
	for n.fsm.View().Level() < n.id.cfg.Level {
		if err := n.takeLevel(ctx, g, true); err != nil {
			return Levels{}, err
		}
	}
	if _, err := n.HoldLevel(ctx, false); err != nil { // who asks for it holds it no longer
		return Levels{}, err
	}
	return n.levelsSeen(g), nil
}

// raise takes the next level when it is time: no member is in the way, nobody holds it, and all of them have run their release for
// the soak time. A cluster that has no keys yet has nothing to return to.
func (n *Node) raise(g *leadership) {
	v := n.fsm.View()
	if v.Level() >= n.id.cfg.Level || n.refusesProposals() != nil {
		return
	}
	s := n.levelsSeen(g)
	fresh := v.Count(fsm.KindSealConfig) == 0
	if len(s.Waiting) > 0 || s.Held || !fresh && !n.Due(s.Due) || !g.raising.CompareAndSwap(false, true) {
		return
	}
	n.tasks.Go(func() {
		defer g.raising.Store(false)
		if err := n.takeLevel(g.ctx, g, false); err != nil && g.ctx.Err() == nil {
			n.log.Warn("the next level was not taken", "error", err)
			transport.Pause(g.ctx, n.timing.Contact)
		}
	})
}

// takeLevel takes the next level, once every member has said just now that it knows it; one that is held only when an operator asked.
// Nobody joins or comes back with an earlier release meanwhile.
func (n *Node) takeLevel(ctx context.Context, g *leadership, asked bool) error {
	if err := g.entry.Acquire(ctx, everyEntry); err != nil {
		return n.contextError(rpc.KindNoQuorum, "nodes are joining; try again")
	}
	defer g.entry.Release(everyEntry)
	v := n.fsm.View()
	if held, _ := held(v); held && !asked {
		return nil
	}
	next := v.Level() + 1
	n.id.taking.Store(next)
	defer n.id.taking.Store(0)
	if why := n.callRoll(ctx, v, next); why != "" {
		return errInTheWay(next, why)
	}
	outcome, err := n.propose(ctx, n.levelTxn(v, next), true)
	switch {
	case err != nil:
		return err
	case outcome.Status != fsm.Applied && outcome.Status != fsm.Repeated:
		return rpc.Errorf(rpc.KindNotLeader, "the membership changed meanwhile, or the level was held: %s", outcome.Detail)
	}
	n.log.Info("the cluster has taken a level", "level", next)
	n.tell(Event{Name: EventLevelTaken, Reason: fmt.Sprintf("level %d", next)})
	return nil
}

// levelTxn returns a transaction that takes a level, provided the members and the level hold are unchanged since v.
func (n *Node) levelTxn(v *fsm.View, next uint32) *fsm.Txn {
	t := &fsm.Txn{Event: "level.taken", Based: n.LogNow(), Guards: []fsm.Guard{{Kind: fsm.KindLevel, ID: fsm.LevelID(next)}},
		Writes: []fsm.Write{{Kind: fsm.KindLevel, ID: fsm.LevelID(next), Revision: v.NextRevision(fsm.KindLevel, fsm.LevelID(next)), Body: []byte{0}}}}
	ids := []fsm.ID{holdingID}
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
	rand.Read(t.ID[:])
	return t
}

// outdated refuses a node whose release does not know the level that the cluster has taken, or is taking: it would stop at the first record
// that it cannot read. A level never falls, so a stale view may refuse too.
func (i *Identity) outdated(name, version string, knows uint32) error {
	needed := max(i.cfg.FSM.View().Level(), i.taking.Load())
	if max(knows, fsm.FirstLevel) >= needed {
		return nil
	}
	return rpc.Errorf(rpc.KindRefused, "node %s runs %s, which cannot read what this cluster writes: install release %d or later there; node %s runs %s",
		name, level.Release(version, knows), needed, i.cfg.Name, level.Release(i.cfg.Version, i.cfg.Level))
}

// callRoll asks every member which level it knows, and says who does not know this one.
func (n *Node) callRoll(ctx context.Context, v *fsm.View, next uint32) string {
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
			case rpc.UnknownMethod(err) || err == nil && answer.Level < next:
				why[i] = fmt.Sprintf("%s runs %s", name, level.Release(n.Version, answer.Level))
			case err != nil || answer.NodeID != string(m.ID):
				why[i] = name + " does not answer"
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

// registerLevels connects the handlers.
func (n *Node) registerLevels() {
	rpc.Handle(n.transport, methodLevel, members(n, func(context.Context, empty) (levelAnswer, error) {
		return levelAnswer{NodeID: n.nodeID, Level: n.id.cfg.Level}, nil
	}))
	rpc.Handle(n.transport, methodLevels, members(n, n.serveLevels))
}
