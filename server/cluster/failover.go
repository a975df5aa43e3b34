package cluster

import (
	"cmp"
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/sitename"
	"github.com/lockstep-kms/lockstep/server/cluster/consensus"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/transport"
)

// A failover has three steps (DESIGN.md, "Sites"). The node that the operator asks surveys all others. Each survivor
// pledges to follow a new epoch. The survivor with the furthest log then begins that epoch.

// FailoverRequest is an operator's request for a failover.
type FailoverRequest struct {
	Site      string // "" in a cluster without named sites
	Drill     bool
	Survivors []string // nodes that must take part
}

// FailoverAnswer describes a failover. It converts to ceremony.FailoverAnswer, which explains the fields.
type FailoverAnswer struct {
	Site                                  string
	Done                                  bool
	Refusal                               string
	Survivors, Voters, LeftBehind, Sealed []string
	From                                  string
	LastIndex, HeardIndex                 uint64
	CompleteAt                            time.Time
	Epoch                                 uint64
	Warnings                              []string
	LeftBehindAddrs                       []string
}

// pledgeRequest asks a survivor to take part in a failover, provided that it is still as the survey found it.
type pledgeRequest struct {
	Epoch  uint64             `cbor:"1,keyasint"`
	NodeID string             `cbor:"2,keyasint"`
	Began  uint64             `cbor:"3,keyasint"`
	Log    consensus.Position `cbor:"4,keyasint"`
}

// epochRequest asks the survivor with the furthest log to begin the epoch.
type epochRequest struct {
	Epoch     uint64        `cbor:"1,keyasint"`
	Term      uint64        `cbor:"2,keyasint"` // the latest term that a survivor has seen
	Survivors []raft.Server `cbor:"3,keyasint"`
	Voters    []string      `cbor:"4,keyasint"` // empty if no vote moves
}

// Failover makes nodes of a site the voters of a new epoch, while there is no leader. It returns once that epoch has a
// leader. The function authorize checks the caller's key shares against the body of a seal configuration.
func (n *Node) Failover(ctx context.Context, q *FailoverRequest, authorize func(sealConfig []byte) error) (
	*FailoverAnswer, error) {
	v, err := n.LoggedState(ctx)
	if err != nil {
		return nil, err
	}
	if err := authorize(SealConfigOf(v)); err != nil {
		return nil, err
	}
	if err := n.CheckQuarantine(); err != nil {
		return nil, err
	}
	if err := checkSite(v, q.Site); err != nil {
		return nil, err
	}
	all, refusal := n.surveyUntilQuiet(ctx, v)
	if refusal == nil {
		refusal = checkMajorityLost(survivorsOf(all))
	}
	if refusal != nil {
		refusal = cmp.Or(n.checkNotTakenOver(q.Site), refusal)
		if !q.Drill || rpc.KindOf(refusal) != rpc.KindRefused {
			return nil, refusal
		}
		all = slices.DeleteFunc(all, func(r surveyReport) bool { return !r.isAt(q.Site) })
	}
	survivors := survivorsOf(all)
	if err := checkSurvivors(q, all, survivors); err != nil {
		return nil, err
	}
	if err := authorize(survivors[0].SealConfig); err != nil {
		return nil, rpc.Errorf(rpc.KindRefused, "this node has missed a rekey; give the newest shares to node %s",
			survivors[0].Name)
	}
	a := describeFailover(q.Site, survivors, membership.All(v))
	for _, r := range all {
		if r.Unfit != "" {
			a.HeardIndex = max(a.HeardIndex, r.Log.LastIndex)
			a.Warnings = append(a.Warnings, r.Name+" cannot take part: "+r.Unfit)
		}
	}
	if e, ok := errors.AsType[*rpc.Error](refusal); ok {
		a.Refusal = e.Msg
	}
	if q.Drill {
		return a, nil
	}
	if a.Epoch, err = n.failOver(ctx, q.Site, survivors, a.Voters); err != nil {
		return nil, err
	}
	if a.Done = true; n.lacksVotes(a.Voters) {
		a.Warnings = append(a.Warnings, "some nodes have not become voters yet; 'lockstep status' shows why")
	}
	return a, nil
}

// checkNotTakenOver returns an error if the site leads since a failover, and nodes are still left behind. The operator
// may have missed the response, so the error repeats what is left to do.
func (n *Node) checkNotTakenOver(site string) error {
	v, sites := n.fsm.View(), n.SitesSeen().Sites
	leads := func(s Site) bool { return sitename.Stored(s.Name) == site && s.Leads }
	if !v.FailedOver() || !slices.ContainsFunc(sites, leads) ||
		!slices.ContainsFunc(sites, func(s Site) bool { return len(s.LeftBehind) > 0 }) {
		return nil
	}
	failover, _ := v.Get(fsm.KindNode, fsm.FailoverID) // It has the timestamp of the entry before it.
	return rpc.Errorf(rpc.KindRefused, "%s has already taken over, at %s, and has a leader. Changes after %s, the "+
		"time of the last replicated change, may be missing: repeat any later revocations. If acknowledge_sites is "+
		"2, new keys need a second site. 'lockstep doctor' lists the remaining steps",
		sitename.Or(site, "this part of the cluster"),
		time.Unix(fsm.EpochTime(v.Began()), 0).UTC().Format(time.RFC3339),
		time.UnixMilli(failover.Stamp).UTC().Format(time.RFC3339))
}

// checkSurvivors returns an error if the site has no survivor, or if one that the operator counts on is missing.
func checkSurvivors(q *FailoverRequest, all, survivors []surveyReport) error {
	if !slices.ContainsFunc(survivors, func(r surveyReport) bool { return r.isAt(q.Site) }) {
		var found []string
		for _, r := range all {
			found = append(found, r.Name+" ("+cmp.Or(r.Unfit, sitename.Or(r.Site, "no site"))+")")
		}
		advice := "specify the site that has survived"
		if q.Site == "" {
			advice = "see 'lockstep operator recover --help'"
		}
		return rpc.Errorf(rpc.KindRefused, "no node of %s can take over; %s. These nodes respond: %s",
			sitename.Or(q.Site, "the cluster"), advice, cmp.Or(strings.Join(sortedUnique(found), ", "), "none of them"))
	}
	for _, name := range q.Survivors {
		if !slices.ContainsFunc(survivors, func(r surveyReport) bool { return r.Name == name }) {
			return rpc.Errorf(rpc.KindRefused, "node %s no longer responds, so the failover would exclude it from "+
				"the cluster. Nothing was changed; run the command again", name)
		}
	}
	return nil
}

func describeFailover(site string, survivors []surveyReport, records map[string]membership.Node) *FailoverAnswer {
	from := survivors[0]
	a := &FailoverAnswer{Site: cmp.Or(site, sitename.None), From: from.Name, LastIndex: from.Log.LastIndex,
		LeftBehind: []string{}}
	var complete int64
	for _, r := range survivors {
		a.Survivors = append(a.Survivors, r.Name)
		a.HeardIndex, complete = max(a.HeardIndex, a.LastIndex, r.Log.Heard), max(complete, r.CompleteAt)
		if r.isAt(site) {
			a.Voters = append(a.Voters, r.Name)
		}
		if r.Sealed {
			a.Sealed = append(a.Sealed, r.Name)
		}
	}
	for _, s := range from.Servers {
		if !slices.Contains(a.Survivors, string(s.Address)) {
			a.LeftBehind = append(a.LeftBehind, string(s.Address))
		}
	}
	for _, name := range sortedUnique(a.LeftBehind) {
		if addr := records[name].APIAddr; addr != "" {
			a.LeftBehindAddrs = append(a.LeftBehindAddrs, addr)
		}
		if site != "" && records[name].Site == site {
			a.Warnings = append(a.Warnings, name+" is at site "+site+" too; without it the site has one fewer copy "+
				"of the data")
		}
	}
	voteless := func(name string) bool { return records[name].Voteless() }
	if site != "" {
		a.Voters = chooseVoters(a.Voters, records)
	} else if a.Voters = sortedUnique(slices.DeleteFunc(a.Voters, voteless)); len(a.Voters) == 0 {
		a.Voters = []string{from.Name} // The only voter cannot be demoted, so it votes until another returns.
	}
	a.CompleteAt = time.UnixMilli(complete).UTC()
	a.Survivors, a.Sealed, a.LeftBehind = sortedUnique(a.Survivors), sortedUnique(a.Sealed), sortedUnique(a.LeftBehind)
	return a
}

// failOver collects the survivors' pledges, has the first of them begin the epoch, and waits for its leader.
func (n *Node) failOver(ctx context.Context, site string, survivors []surveyReport, voters []string) (
	epoch uint64, err error) {
	var q epochRequest
	if site != "" {
		q.Voters = voters
	}
	for _, r := range survivors {
		q.Epoch, q.Term = max(q.Epoch, r.Began, r.Epoch), max(q.Term, r.Log.Term)
		q.Survivors = append(q.Survivors, raft.Server{ID: raft.ServerID(r.NodeID), Address: raft.ServerAddress(r.Name)})
	}
	if !slices.ContainsFunc(survivors, func(r surveyReport) bool { return r.NodeID == n.nodeID }) {
		return 0, rpc.Errorf(rpc.KindNoMember, "this node cannot take part in a failover; send the command to node %s",
			survivors[0].Name)
	}
	q.Epoch = fsm.NextEpoch(n.clock.Wall().UnixMilli(), rand.Uint32(), q.Epoch+uint64(rand.Uint32N(1<<16)))
	// A pledge holds off other failovers. All ask in the same order, so that they cannot hold off each other.
	byName := func(a, b surveyReport) int { return cmp.Compare(a.Name, b.Name) }
	for _, r := range slices.SortedFunc(slices.Values(survivors), byName) {
		pledge := pledgeRequest{Epoch: q.Epoch, NodeID: r.NodeID, Began: r.Began, Log: r.Log}
		if _, err := callOrRun(ctx, n, r.Name, methodPledge, pledge, n.servePledge); err != nil {
			return 0, rpc.Errorf(rpc.KindNoQuorum, "node %s did not agree to the failover (%v). This command changed "+
				"nothing; run it again", r.Name, err)
		}
	}
	// A success closes the connection that carries the call, so only a response with an error says anything.
	_, err = callOrRun(ctx, n, survivors[0].Name, methodFailover, q, n.serveFailover)
	for n.fsm.View().Began() != q.Epoch || n.Confirm(ctx) != nil {
		began := n.fsm.View().Began()
		if rpc.KindOf(err) == rpc.KindRefused || began > survivors[0].Began && began != q.Epoch {
			return 0, rpc.Errorf(rpc.KindRefused,
				"the failover was refused because a leader was found or another failover came first; see "+
					"'lockstep status'")
		}
		if !transport.Pause(ctx, rpc.RetryGap) {
			return 0, rpc.Errorf(rpc.KindOutcomeUnknown, "the failover may have begun at node %s, but there is no "+
				"leader yet; it is safe to run the command again", survivors[0].Name)
		}
	}
	// The leader promotes the other voters. Until then, a change is acknowledged by one disk alone.
	ctx, cancel := context.WithTimeout(ctx, n.timing.Contact)
	defer cancel()
	for n.lacksVotes(voters) && transport.Pause(ctx, rpc.RetryGap) {
	}
	return q.Epoch, nil
}

// lacksVotes reports whether the votes have yet to reach the named nodes, or to leave the others.
func (n *Node) lacksVotes(voters []string) bool {
	return n.switching() || slices.ContainsFunc(n.raft.Servers(), func(s raft.Server) bool {
		return slices.Contains(voters, string(s.Address)) != (s.Suffrage == raft.Voter)
	})
}

// silence returns the time since this node has heard a leader, or has taken a step in a failover. A failover thus gets
// as long as an election to produce a leader, before another may begin.
func (n *Node) silence() time.Duration {
	if at := n.failoverStepAt.Load(); at != 0 {
		return max(0, min(n.raft.LeaderSilence(), n.clock.Boot()-time.Duration(at)))
	}
	return n.raft.LeaderSilence()
}

func (n *Node) noteFailoverStep() { n.failoverStepAt.Store(int64(n.clock.Boot())) }

// servePledge agrees to a failover. The node stays in its epoch until another node announces the new one.
func (n *Node) servePledge(ctx context.Context, q pledgeRequest) (empty, error) {
	if err := n.failoverLock.Acquire(ctx, 1); err != nil {
		return empty{}, err
	}
	defer n.failoverLock.Release(1)
	began, _ := n.id.cfg.Dir.Epochs()
	if q.NodeID != n.nodeID || q.Began != began || q.Log.LastIndex != n.raft.Position().LastIndex ||
		!n.isQuiet(n.silence()) {
		return empty{}, rpc.Errorf(rpc.KindRefused, "that node is in contact with a leader, or knows of "+
			"another failover")
	}

	defer n.noteFailoverStep()
	return empty{}, n.id.cfg.Dir.Pledge(q.Epoch)
}

// serveFailover begins the epoch on the survivor with the furthest log. Once it has entered the epoch, it goes on
// without its caller.
func (n *Node) serveFailover(ctx context.Context, q epochRequest) (empty, error) {
	if err := n.failoverLock.Acquire(ctx, 1); err != nil {
		return empty{}, err
	}
	defer n.failoverLock.Release(1)
	if !n.isQuiet(n.raft.LeaderSilence()) {
		return empty{}, n.errLeaderLives(n.name, n.raft.LeaderName())
	}
	if entered, err := n.enterPledged(q.Epoch); !entered {
		return empty{}, cmp.Or[error](err, rpc.Errorf(rpc.KindRefused, "another failover came first"))
	}
	var ids []string
	for _, s := range q.Survivors {
		ids = append(ids, string(s.ID))
	}
	n.survivorIDs.Store(&ids)
	n.failoverStepAt.Store(math.MaxInt64) // This step lasts as long as the log takes to apply.
	defer n.noteFailoverStep()
	adopt := func(unconfirmed []fsm.Txn) {
		if n.cfg.RecordAdopted != nil {
			n.cfg.RecordAdopted(unconfirmed)
		}
	}
	err := n.raft.Continue(n.ctx, q.Term, q.Survivors, adopt, func(v *fsm.View) ([]byte, error) {
		if v.Epoch() >= q.Epoch {
			return nil, errors.New("the failover cannot continue, because the Raft log ended with a restore")
		}
		return fsm.EncodeBatch(v.LogTime(), []fsm.Txn{*membership.Failover(v, q.Epoch, q.Voters, ids)})
	})
	if err != nil {
		n.log.Error("the failover was not finished; run the command again", "error", err)
	}
	return empty{}, err
}

// enterPledged moves this node into the epoch of a failover, if it has pledged to take part. All its peers then have to
// connect again. That tells the other survivors of the epoch, and shuts out every other node.
func (n *Node) enterPledged(epoch uint64) (bool, error) {
	entered, err := n.id.cfg.Dir.EnterPledged(epoch)
	if entered {
		n.noteFailoverStep()
		n.raft.ForgetApplied()
		n.transport.Reconnect()
		n.log.Warn("this node takes part in a failover", "epoch", epoch)
		n.emit(Event{Name: EventFailover})
	}
	return entered, err
}

// forgetFailover is called when a leader has confirmed this node. Its log may now grow beyond that of a failover to
// which it has agreed, so it must not follow that one any more.
func (n *Node) forgetFailover() error {
	n.replayed.Store(nil)
	return n.id.cfg.Dir.DropPledges()
}
