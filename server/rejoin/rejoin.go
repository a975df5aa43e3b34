// Package rejoin brings back the nodes that a failover or recovery left behind. A member reads their state, has it
// merged, records that, and tells them to set the state aside and join as new nodes.
//
// A node removes a former state only 30 days after the cluster has recorded it as merged or given up. Every step can be
// repeated. DESIGN.md has the reasons.
package rejoin

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/sitename"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/server/cluster"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/server/memory"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/merge"
	"github.com/lockstep-kms/lockstep/storage"
	"github.com/lockstep-kms/lockstep/transport"
)

const (
	eventSettled = "node.former_state"

	confirmTimeout = 10 * time.Second
	joinTimeout    = time.Minute
	joinPoll       = 100 * time.Millisecond
)

// Node is one node's part in rejoins, both as the member that is asked and as a node that was left behind.
type Node struct {
	Name      string
	Dir       *storage.Dir
	FSM       *fsm.FSM
	Cluster   *cluster.Node
	Transport *transport.Transport
	Logger    *slog.Logger
	// Read decrypts the state of an unsigned backup with key shares, and passes its records to read.
	Read func(ctx context.Context, state *fsm.FSM, m *archive.Manifest, shares []kms.SensitiveString,
		read func(*catalog.View) error) error
	// Budgets returns the memory of the members that respond.
	Budgets func(context.Context) (map[string]memory.Budget, bool)
	// Prove returns an error unless the shares open the given seal configuration.
	Prove func(config []byte, shares []kms.SensitiveString) error
	// Record writes an audit event about the former state at path, which the named member has caused.
	Record func(event, member, path string)
	// Restart stops the node and starts it again.
	Restart func()

	budget      *memory.Budget // set only by tests
	sending     cursors
	reading     sync.Mutex
	refusals    map[string]refusal // by node id; guarded by reading
	sealConfigs sync.Map           // of the states that were set aside, by node id
}

// Rejoin carries out the request. Unless the request agrees to everything, it first makes a dry run.
func (n *Node) Rejoin(ctx context.Context, q *ceremony.RejoinSiteRequest, do merge.Func, remind merge.Remind,
	approve gate.Approve) (*ceremony.RejoinSiteAnswer, error) {
	states, err := n.survey(ctx, q.Site)
	if err != nil {
		return nil, err
	}
	for _, name := range q.GiveUp {
		if !slices.ContainsFunc(states, func(s *state) bool { return s.node == name }) {
			return nil, kms.Errorf(kms.CodeNotFound, "No node called %s was left behind%s by a failover "+
				"or recovery.", name, sitename.At(q.Site))
		}
	}
	r := &run{Node: n, request: q, merge: do, remind: remind, approve: approve, states: states,
		loaded: map[string]*loaded{}}
	for _, s := range states {
		s.uncompared = isMergedWhole(s.record) && !s.record.Compared && (s.offer != nil || r.givesUp(s))
	}
	if q.DryRun && len(q.KeyShares) == 0 {
		return r.newAnswer(), nil
	}
	r.askOtherSites(ctx)
	if q.DryRun || !q.Yes {
		preview, err := r.pass(ctx, false)
		if err != nil || q.DryRun || preview.List != "" && preview.List != q.Agreed {
			return preview, err
		}
	}
	if _, on := n.FSM.View().Get(fsm.KindApprovers, fsm.ApproversID); on && len(q.GiveUp) > 0 {
		outcomes, err := r.mergeStates(ctx, r.newAnswer(), false) // Ask before anything changes.
		if err == nil {
			err = r.approveLosses(ctx, outcomes)
		}
		if err != nil {
			return nil, err
		}
	}
	return r.pass(ctx, true)
}

// run holds the state of one request.
type run struct {
	*Node
	request *ceremony.RejoinSiteRequest
	merge   merge.Func
	remind  merge.Remind
	states  []*state
	loaded  map[string]*loaded // the states that were fetched, by node id

	elsewhere []*state // states of other sites, which are only read

	approve  gate.Approve
	approved []string // the effects whose approval this run has used
}

func (r *run) givesUp(s *state) bool { return slices.Contains(r.request.GiveUp, s.node) }

// approveLosses uses the approval for the states that the outcomes give up.
func (r *run) approveLosses(ctx context.Context, outcomes []outcome) error {
	var effects []string
	for i, s := range r.states {
		f, extent := outcomes[i].record, "all"
		if f.Merged != (membership.Reach{}) {
			extent = "the unmerged part"
		}
		effect := fmt.Sprintf("Give up %s of former state %s: node %s", extent, kms.Printable(f.ID), s.node)
		if f.GivenUp && !s.record.GivenUp && !slices.Contains(r.approved, effect) {
			effects = append(effects, effect)
		}
	}
	if len(effects) == 0 {
		return nil
	}
	slices.Sort(effects)
	r.approved = append(r.approved, effects...)
	return r.approve(ctx, effects...)
}

func (r *run) newAnswer() *ceremony.RejoinSiteAnswer {
	set, _ := seal.DecodeConfig(cluster.SealConfigOf(r.FSM.View())) // An unsealed node has decoded it before.
	if old := shareSets(slices.DeleteFunc(slices.Clone(r.states), r.givesUp)); len(old) > 0 {
		set = old[0]
	}
	return &ceremony.RejoinSiteAnswer{Site: r.request.Site, Threshold: int(set.Threshold),
		Merges: []ceremony.MergeSnapshotAnswer{}, Joined: []string{}, Unfinished: []ceremony.Difference{}}
}

// pass goes through the whole rejoin. Unless commit is true, it changes nothing.
func (r *run) pass(ctx context.Context, commit bool) (*ceremony.RejoinSiteAnswer, error) {
	a := r.newAnswer()
	outcomes, err := r.mergeStates(ctx, a, commit)
	if err != nil {
		return nil, err
	}
	if commit { // The merge may have turned approvals on, or have left more than its dry run.
		if err := r.approveLosses(ctx, outcomes); err != nil {
			return nil, kms.Errorf(kms.CodeOf(err), "The readable data was merged, but nothing was given up. %s",
				kms.AsError(err).Message)
		}
	}
	var joining []*state
	changes := slices.ContainsFunc(a.Merges, func(m ceremony.MergeSnapshotAnswer) bool { return m.List != "" })
	for i, s := range r.states {
		o := outcomes[i]
		if o.problem != "" && !o.spare {
			leave(a, s.node, o.problem)
			changes = changes || len(a.Merges) > 0
		}
		if o.stays {
			continue
		}
		if r.givesUp(s) && o.record.GivenUp {
			a.GivenUp = append(a.GivenUp, s.node)
		}
		if s.silent == nil && s.record.Name == "" {
			joining = append(joining, s)
		} else if s.awaited && !o.record.GivenUp {
			leave(a, s.node, "is merged, but "+describe(s.silent))
		}
		if o.record == s.record && !s.isRunning() {
			continue
		}
		changes = true
		if commit {
			if err := r.store(ctx, s, o.record); err != nil {
				return nil, errUnfinished(err)
			}
		}
	}
	if err := r.recall(ctx, a); err != nil {
		return nil, err
	}
	if err := r.reportSpares(ctx, a, outcomes, commit); err != nil {
		return nil, errUnfinished(err)
	}
	if commit {
		joining = r.join(ctx, a, joining)
	}
	for _, s := range joining {
		a.Joined = append(a.Joined, s.node)
	}
	a.Joined = slices.Compact(slices.Sorted(slices.Values(a.Joined)))
	a.GivenUp = slices.Compact(slices.Sorted(slices.Values(a.GivenUp)))
	if a.Done = commit; changes && !commit {
		a.List = identify(a)
	}
	return a, nil
}

func errUnfinished(err error) error {
	return kms.Errorf(kms.CodeOutcomeUnknown,
		"The rejoin did not finish (%v). Changes that were already merged are kept; run it again.", err)
}

func leave(a *ceremony.RejoinSiteAnswer, node, problem string) {
	if d := (ceremony.Difference{What: "node", Name: node, How: problem}); !slices.Contains(a.Unfinished, d) {
		a.Unfinished = append(a.Unfinished, d)
	}
}

// identify returns the token with which a caller agrees to a dry run's changes.
func identify(a *ceremony.RejoinSiteAnswer) string {
	list := fmt.Appendln(nil, a.Site, a.Joined, a.GivenUp)
	for _, m := range a.Merges {
		list = fmt.Appendln(list, m.List)
	}
	sum := sha256.Sum256(list)
	return hex.EncodeToString(sum[:16])
}

// store records what became of a state. A node that offers a state has stopped serving from it, so revocations need
// not wait for its lease.
func (r *run) store(ctx context.Context, s *state, f membership.Former) error {
	return r.Cluster.AmendRecord(ctx, s.host, eventSettled, func(record *membership.Node) {
		_, now := findFormer(r.FSM.View(), f.ID)
		if now == s.record || now.Settled == 0 { // Otherwise a concurrent rejoin has settled it.
			record.NoteFormer(f)
		}
		if s.offer != nil {
			record.Fence(f.ID)
		}
	})
}

// join has the nodes set their states aside, and returns those that join, catch up and get any due vote in time.
func (r *run) join(ctx context.Context, a *ceremony.RejoinSiteAnswer, states []*state) (joined []*state) {
	index := r.FSM.View().Index()
	states = slices.DeleteFunc(states, func(s *state) bool {
		if !s.isRunning() {
			return false
		}
		q := setAsideRequest{ID: s.offer.ID, Reach: s.offer.Reach, Now: r.Cluster.Clock()}
		_, err := call(ctx, r.Node, s.node, methodSetAside, q, r.serveSetAside)
		// The node may restart before its response has left.
		if lost, ok := errors.AsType[*transport.CallError](err); err == nil || ok && lost.Sent {
			return false
		}
		leave(a, s.node, describe(err)+". Then run this again")
		return true
	})
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	for {
		members, _ := r.Cluster.Members(ctx) // Without a leader no member counts as healthy.
		states = slices.DeleteFunc(states, func(s *state) bool {
			record, _, _ := membership.Find(r.FSM.View(), s.node)
			there := slices.ContainsFunc(members, func(m cluster.Member) bool {
				return m.Name == s.node && m.ID != s.record.ID && m.Healthy && m.Applied >= index &&
					(m.Voter || record.Voteless())
			})
			if there {
				joined = append(joined, s)
			}
			return there
		})
		if len(states) == 0 || !transport.Pause(ctx, joinPoll) {
			break
		}
	}
	for _, s := range states {
		leave(a, s.node, "has not joined and caught up yet: 'lockstep status' shows its progress. Upgrade it if it "+
			"runs an earlier release, and run this again")
	}
	return joined
}
