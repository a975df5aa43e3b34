package cluster

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/consensus"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/transport"
)

// surveyReport is what a node says of itself before a failover.
type surveyReport struct {
	Name    string             `cbor:"1,keyasint"`
	NodeID  string             `cbor:"2,keyasint"`
	Site    string             `cbor:"3,keyasint"`
	Leader  string             `cbor:"4,keyasint"` // the leader that the node knows of, or ""
	Silence time.Duration      `cbor:"5,keyasint"` // see Node.silence
	Log     consensus.Position `cbor:"6,keyasint"`
	Began   uint64             `cbor:"7,keyasint"` // the epoch of its log
	Epoch   uint64             `cbor:"8,keyasint"` // the latest epoch of its state and its pledges
	Servers []raft.Server      `cbor:"9,keyasint"`
	Unfit   string             `cbor:"10,keyasint"` // why it cannot take part, or ""
	Doubt   consensus.Doubt    `cbor:"11,keyasint"`
	Sealed  bool               `cbor:"12,keyasint"`
	// CompleteAt is a time, in Unix ms, up to which the node has every acknowledged change.
	CompleteAt int64  `cbor:"13,keyasint"`
	SealConfig []byte `cbor:"14,keyasint"` // the body of the seal configuration; only members are sent it
	Replaying  bool   `cbor:"15,keyasint"` // it is still reading its log, and has to be asked again
	// KeepsVotes is always true. Release 9 refuses a failover of the unnamed site without it.
	KeepsVotes bool `cbor:"16,keyasint,omitempty"`

	rejection string // why the node does not talk to this one, or ""; set by the caller
}

func (r surveyReport) is(s raft.Server) bool {
	return string(s.ID) == r.NodeID && string(s.Address) == r.Name
}

// isAt reports whether the node is at the site that takes over. The unnamed site is then the whole cluster.
func (r surveyReport) isAt(site string) bool { return site == "" || r.Site == site }

func (n *Node) serveSurvey(ctx context.Context, p transport.Peer, _ empty) (surveyReport, error) {
	r := n.surveyReport(ctx)
	// The caller may be a member that this node has not heard of, and must learn of a leader.
	if err := n.mayFailOver(ctx, p); err != nil {
		return surveyReport{Leader: r.Leader, Silence: r.Silence, Unfit: "it does not know node " + p.Name}, nil
	}
	return r, nil
}

// mayFailOver admits the nodes that may include this one in a failover. A node that has lost its whole state knows no
// members, and admits any node, as it does for Raft.
func (n *Node) mayFailOver(ctx context.Context, p transport.Peer) error {
	if n.raft.Doubt() == consensus.DoubtDataLost && len(n.raft.Servers()) == 0 {
		return nil
	}
	return n.OnlyMembers(ctx, p)
}

func (n *Node) surveyReport(ctx context.Context) surveyReport {
	ctx, cancel := context.WithTimeout(ctx, n.timing.Confirm/2)
	defer cancel()
	v, err := n.LoggedState(ctx)
	r := surveyReport{NodeID: n.nodeID, Site: n.id.cfg.Site, Leader: n.raft.LeaderName(),
		Silence: n.silence(), Log: n.raft.Position(), Servers: n.raft.Servers(), Doubt: n.raft.Doubt(),
		Sealed: n.cfg.Opened.Sealed(), Replaying: isContextError(err), KeepsVotes: true}
	removed := n.Removed()
	if err = cmp.Or(n.checkCanPropose(), removed, err); err != nil {
		r.Unfit = err.Error()
		r.Silence = n.raft.LeaderSilence() // A failover that is stuck on this node must not hold off the next.
		return r
	}
	r.Began, _ = n.id.cfg.Dir.Epochs()
	r.Epoch = max(v.Epoch(), n.id.cfg.Dir.LatestPledge()) // A node that is down may have entered a pledged epoch.
	r.CompleteAt, r.SealConfig = v.LogTime(), SealConfigOf(v)
	if n.confirmedAt.Load() != 0 {
		r.CompleteAt = n.Clock() - n.lag().Milliseconds()
	}
	return r
}

// SealConfigOf returns the body of the seal configuration in v, or nil if the cluster has no keys.
func SealConfigOf(v *fsm.View) (body []byte) {
	v.Ascend(fsm.KindSealConfig, "", func(_ fsm.ID, r fsm.Record) bool {
		body = r.Body
		return false
	})
	return body
}

// replayedLog is the state that resulted from replaying the log up to an index.
type replayedLog struct {
	index uint64
	view  *fsm.View
	err   error
}

// LoggedState returns the latest state that this node has. If the node has found no leader since its
// start, that is the state in its log, which it has not applied.
func (n *Node) LoggedState(ctx context.Context) (*fsm.View, error) {
	if n.confirmedAt.Load() != 0 || n.raft.LeaderName() != "" {
		return n.fsm.View(), nil
	}
	return n.replays.Ask(ctx)
}

// replayLog keeps its result, because callers without an identity can ask for it.
func (n *Node) replayLog(context.Context) (*fsm.View, error) {
	index := n.raft.LastIndex()
	if last := n.replayed.Load(); last != nil && last.index == index {
		return last.view, last.err
	}
	v, err := n.raft.Replay()
	if err != nil {
		err = rpc.Errorf(rpc.KindDisk, "the log cannot be read (%v); restart the node, or ask another node", err)
	}
	n.replayed.Store(&replayedLog{index, v, err})
	return v, err
}

// survey returns the reports of all nodes that respond, this one included, with the furthest log first.
func (n *Node) survey(ctx context.Context, v *fsm.View) []surveyReport {
	ctx, cancel := context.WithTimeout(ctx, 2*n.timing.Confirm)
	defer cancel()
	names := []string{n.name}
	for name, record := range membership.All(v) {
		if !record.Removed {
			names = append(names, name)
		}
	}
	for _, p := range n.id.cfg.Peers {
		names = append(names, p.Name)
	}
	all := forEach(sortedUnique(names), func(name string) surveyReport {
		r, err := callOrRun(ctx, n, name, methodSurvey, empty{},
			func(ctx context.Context, _ empty) (surveyReport, error) { return n.surveyReport(ctx), nil })
		if e, ok := errors.AsType[*transport.RefusedError](err); ok && e.Remote && rpc.KindOf(e) == rpc.KindRefused {
			return surveyReport{Name: name, rejection: e.Message}
		}
		if err == nil {
			r.Name = name
		}
		return r
	})
	all = slices.DeleteFunc(all, func(r surveyReport) bool { return r.Name == "" })
	slices.SortStableFunc(all, func(a, b surveyReport) int {
		return cmp.Or(cmp.Compare(b.Log.LastTerm, a.Log.LastTerm), cmp.Compare(b.Log.LastIndex, a.Log.LastIndex))
	})
	return all
}

// surveyUntilQuiet repeats the survey until no node has heard a leader for Timing.Contact, which outlasts an election.
// If a node hears a leader meanwhile, it returns the last reports and a KindRefused error. So it does if a node rejects
// this one, because it then cannot say whether it hears a leader.
func (n *Node) surveyUntilQuiet(ctx context.Context, v *fsm.View) ([]surveyReport, error) {
	for began := time.Now(); ; {
		waited := time.Since(began)
		all := n.survey(ctx, v)
		quiet := !slices.ContainsFunc(all, func(r surveyReport) bool { return r.Replaying })
		for _, r := range all {
			if r.rejection != "" {
				return all, rpc.Errorf(rpc.KindRefused, "node %s is running, and rejects node %s (%s); see 'lockstep "+
					"status' on node %[1]s. To fail over anyway, stop node %[1]s and keep its data directory",
					r.Name, n.name, r.rejection)
			}
			if n.isQuiet(r.Silence) {
				continue
			}
			if quiet = false; r.Leader != "" && r.Silence <= waited {
				return all, n.errLeaderLives(r.Name, r.Leader)
			}
		}
		if quiet && ctx.Err() == nil {
			return all, nil
		}
		if !transport.Pause(ctx, n.timing.Join) {
			return nil, n.contextError(rpc.KindNoQuorum, "some nodes are still starting; try again")
		}
	}
}

// isQuiet reports whether a leader has been silent for long enough to count as lost.
func (n *Node) isQuiet(silence time.Duration) bool { return silence >= n.timing.Contact }

func (n *Node) errLeaderLives(witness, leader string) error {
	fact := "is in contact with the leader " + leader
	if witness == leader {
		fact = "is the leader"
	}
	advice := "see 'lockstep doctor'"
	if n.id.cfg.Site != "" {
		advice = "'lockstep operator site switchover SITE' changes the voting site without data loss"
	}
	return rpc.Errorf(rpc.KindRefused, "node %s %s, so the cluster needs no failover; %s", witness, fact, advice)
}

// survivorsOf returns the reports of the nodes that can take part in a failover. The first has the furthest log.
func survivorsOf(all []surveyReport) []surveyReport {
	fit := slices.DeleteFunc(slices.Clone(all), func(r surveyReport) bool { return r.Unfit != "" })
	first := slices.IndexFunc(fit, func(r surveyReport) bool { return slices.ContainsFunc(r.Servers, r.is) })
	if first < 0 {
		return nil
	}
	servers := fit[first].Servers
	return slices.DeleteFunc(fit[first:], func(r surveyReport) bool { return !slices.ContainsFunc(servers, r.is) })
}

// checkMajorityLost returns an error if the survivors can elect a leader by themselves.
func checkMajorityLost(survivors []surveyReport) error {
	if len(survivors) == 0 {
		return nil
	}
	var up []string
	voters := 0
	for _, s := range survivors[0].Servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		voters++
		canVote := func(r surveyReport) bool { return r.is(s) && r.Doubt == consensus.NoDoubt }
		if slices.ContainsFunc(survivors, canVote) {
			up = append(up, string(s.Address))
		}
	}
	if len(up) > voters/2 {
		return rpc.Errorf(rpc.KindRefused, "a majority of the voters is up (%s), so the cluster needs no failover; "+
			"if they elect no leader, check the network between them", strings.Join(sortedUnique(up), ", "))
	}
	return nil
}
