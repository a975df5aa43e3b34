// Package rejoin brings back the nodes that a failover or recovery left behind. A member reads their state, has it
// merged, records that, and tells them to set the state aside and join as new nodes.
//
// A node removes a former state only 30 days after the cluster has recorded it as merged or given up. Every step can be
// repeated. DESIGN.md has the reasons.
package rejoin

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/server/cluster"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/storage"
	"github.com/lockstep-kms/lockstep/transport"
)

const (
	eventSettled = "node.former_state"

	joinTimeout = time.Minute
	joinPoll    = 100 * time.Millisecond
)

// Node is one node's part in rejoins, both as the member that is asked and as a node that was left behind.
type Node struct {
	Name      string
	Dir       *storage.Dir
	FSM       *fsm.FSM
	Cluster   *cluster.Node
	Transport *transport.Transport
	Logger    *slog.Logger
	// Read opens an unsigned backup with key shares, and passes its records to read.
	Read func(ctx context.Context, f *archive.File, shares []kms.SensitiveString, read func(*catalog.View) error) error
	// Prove returns an error unless the shares open the given seal configuration.
	Prove func(config []byte, shares []kms.SensitiveString) error
	// Restart stops the node and starts it again, because the named member has had its state set aside at path.
	Restart func(member, path string)

	sending atomic.Pointer[outgoing]
}

// Rejoin carries out the request. Unless the request agrees to everything, it first makes a dry run.
func (n *Node) Rejoin(ctx context.Context, q *ceremony.RejoinSiteRequest, merge gate.Merge) (
	*ceremony.RejoinSiteAnswer, error) {
	states, err := n.survey(ctx, q.Site)
	if err != nil {
		return nil, err
	}
	for _, name := range q.GiveUp {
		if !slices.ContainsFunc(states, func(s *state) bool { return s.node == name }) {
			return nil, kms.Errorf(kms.CodeNotFound, "No node called %s was left behind at site %s.", name, q.Site)
		}
	}
	r := &run{Node: n, request: q, merge: merge, states: states, files: map[string]*archive.File{}}
	if q.DryRun && len(q.KeyShares) == 0 {
		return r.newAnswer(), nil
	}
	if q.DryRun || !q.Yes {
		preview, err := r.pass(ctx, false)
		if err != nil || q.DryRun || preview.List != "" && preview.List != q.Agreed {
			return preview, err
		}
	}
	return r.pass(ctx, true)
}

// run holds the state of one request.
type run struct {
	*Node
	request *ceremony.RejoinSiteRequest
	merge   gate.Merge
	states  []*state
	files   map[string]*archive.File // the states that were fetched, by node id
}

func (r *run) sealConfig() []byte {
	own, _ := r.FSM.View().Get(fsm.KindSealConfig, catalog.SealConfigID)
	return own.Body
}

func (r *run) givesUp(s *state) bool { return slices.Contains(r.request.GiveUp, s.node) }

func (r *run) newAnswer() *ceremony.RejoinSiteAnswer {
	set, _ := seal.DecodeConfig(r.sealConfig()) // An unsealed node has decoded it before.
	if old := shareSets(slices.DeleteFunc(slices.Clone(r.states), r.givesUp)); len(old) > 0 {
		set = old[0]
	}
	return &ceremony.RejoinSiteAnswer{Site: r.request.Site, Threshold: int(set.Threshold),
		Merges: []ceremony.MergeSnapshotAnswer{}, Joined: []string{}, Unfinished: []ceremony.Difference{}}
}

// outcome is what a pass has decided about a state.
type outcome struct {
	record membership.Former
	// stays is true if the state's revocations are not here. Its node then stays out, where status keeps showing it.
	stays   bool
	problem string
}

// pass goes through the whole rejoin. Unless commit is true, it changes nothing.
func (r *run) pass(ctx context.Context, commit bool) (*ceremony.RejoinSiteAnswer, error) {
	a := r.newAnswer()
	outcomes, err := r.mergeStates(ctx, a, commit)
	if err != nil {
		return nil, err
	}
	var joining []*state
	changes := len(a.Merges) > 0
	for i, s := range r.states {
		o := outcomes[i]
		if o.problem != "" {
			leave(a, s.node, o.problem)
		}
		if o.stays {
			continue
		}
		if r.givesUp(s) && o.record.GivenUp {
			a.GivenUp = append(a.GivenUp, s.node)
		}
		if s.silent == nil {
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
				return nil, kms.Errorf(kms.CodeOutcomeUnknown, "The rejoin stopped before its end (%v). "+
					"What it has merged stays; run it again.", err)
			}
		}
	}
	if err := r.recall(ctx, a); err != nil {
		return nil, err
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

// mergeStates merges the furthest state of each epoch, and returns an outcome for every state. It fails unless the key
// shares have opened one of them or open the cluster.
func (r *run) mergeStates(ctx context.Context, a *ceremony.RejoinSiteAnswer, commit bool) ([]outcome, error) {
	merged := mergedBefore(r.FSM.View())
	tried := map[uint64]outcome{} // by epoch: what became of the furthest state, unless it was merged whole
	var wrongShares error
	var all []outcome
	for _, s := range r.states {
		o := outcome{record: s.record}
		settled := membership.Former{ID: s.record.ID, Site: s.record.Site, Settled: r.Cluster.Clock(), Merged: s.reach()}
		furthest, follows := tried[s.reach().Epoch]
		switch {
		case !s.isOpen():
		case s.offer != nil && (len(s.offer.SealConfig) == 0 ||
			slices.ContainsFunc(merged, func(m membership.Reach) bool { return m.Covers(s.reach()) })):
			o.record = settled
		case r.givesUp(s):
			o.record = membership.Former{ID: settled.ID, Site: settled.Site, Settled: settled.Settled, GivenUp: true}
		case s.offer == nil:
			o = outcome{stays: true, problem: s.whyUnread()}
		case follows:
			o = outcome{record: membership.Former{ID: settled.ID, Site: settled.Site}, stays: furthest.stays,
				problem: "has the same changes as another of these nodes, or fewer"}
		default:
			m, err := r.mergeState(ctx, a, s, commit)
			switch {
			case kms.CodeOf(err) == kms.CodeShareSuperseded:
				wrongShares = err
				o = outcome{stays: true, problem: "needs other key shares: run this again with those that it had"}
			case err != nil:
				return nil, err
			case m.Incomplete || m.Unreadable > 0:
				o = outcome{record: membership.Former{ID: settled.ID, Site: settled.Site}, problem: fmt.Sprintf(
					"keeps keys or secrets that are not merged. Name those that you need to 'lockstep operator "+
						"snapshot merge %s', and run this again; --give-up %s gives up the rest", s.offer.Path, s.node)}
			default:
				o.record = settled
				merged = append(merged, s.reach())
			}
			if err == nil {
				a.Merges = append(a.Merges, *m)
			}
			tried[s.reach().Epoch] = o
		}
		all = append(all, o)
	}
	switch {
	case len(a.Merges) > 0:
		return all, nil
	case wrongShares != nil:
		return nil, wrongShares
	}
	return all, r.proveShares()
}

// recall lists again what an earlier run has left to the operator, who may never have seen that run's response. It
// leaves out what a merge would change now, because that was undone on purpose since.
func (r *run) recall(ctx context.Context, a *ceremony.RejoinSiteAnswer) error {
	s := r.states[0]
	superseded := func(m membership.Reach) bool { return m != s.reach() && m.Covers(s.reach()) }
	if len(a.Merges) > 0 || s.offer == nil || r.givesUp(s) || slices.ContainsFunc(mergedBefore(r.FSM.View()), superseded) ||
		r.Prove(s.offer.SealConfig, r.request.KeyShares) != nil {
		return nil
	}
	m, err := r.mergeState(ctx, &ceremony.RejoinSiteAnswer{}, s, false)
	if err == nil {
		a.Merges = append(a.Merges, ceremony.MergeSnapshotAnswer{Merged: true, ClusterID: m.ClusterID, At: m.At,
			Added: []ceremony.Difference{}, Left: m.Left, OthersLeft: m.OthersLeft, Missing: m.Missing})
	}
	return err
}

// proveShares checks the shares of a request that has merged nothing. After a rekey, the old ones still finish a rejoin
// that was interrupted, but give up nothing.
func (r *run) proveShares() error {
	opens := func(s *state) bool { return s.offer != nil && r.Prove(s.offer.SealConfig, r.request.KeyShares) == nil }
	if len(r.request.GiveUp) == 0 && slices.ContainsFunc(r.states, opens) {
		return nil
	}
	return r.Prove(r.sealConfig(), r.request.KeyShares)
}

// mergedBefore returns how far earlier rejoins have merged, at any site.
func mergedBefore(v *fsm.View) (all []membership.Reach) {
	for _, record := range membership.All(v) {
		for _, f := range record.Former {
			all = append(all, f.Merged)
		}
	}
	return all
}

func (r *run) mergeState(ctx context.Context, a *ceremony.RejoinSiteAnswer, s *state, commit bool) (
	m *ceremony.MergeSnapshotAnswer, err error) {
	// The transfer may take minutes, so a mistyped share is refused before it.
	if err := r.Prove(s.offer.SealConfig, r.request.KeyShares); kms.CodeOf(err) == kms.CodeShareSuperseded {
		return nil, kms.Errorf(kms.CodeShareSuperseded, "One of the sites was rekeyed. Give the key shares that were "+
			"valid at %s when it was left behind. Nothing was changed.", s.node)
	} else if err != nil {
		return nil, err
	}
	f, err := r.open(ctx, s)
	if err != nil {
		return nil, kms.Errorf(kms.CodeUnavailable, "The state of %s could not be read (%v). Run the command again.",
			s.node, err)
	}
	err = r.Read(ctx, f, r.request.KeyShares, func(from *catalog.View) (err error) {
		for name, there := range membership.All(from.State()) {
			if here, _, _ := membership.Find(r.FSM.View(), name); here.NodeID == "" && there.NodeID != "" && !there.Removed {
				leave(a, name, "joined the old site after the sites parted, and is not known here: stop it, and run "+
					"'lockstep operator snapshot merge DIR --repeat-revocations' on its data directory")
			}
		}
		m, err = r.merge(from, commit)
		return err
	})
	return m, err
}

// open fetches a state, once for each request.
func (r *run) open(ctx context.Context, s *state) (*archive.File, error) {
	if f := r.files[s.offer.ID]; f != nil {
		return f, nil
	}
	data, err := r.fetch(ctx, s.node, s.offer.ID)
	if err != nil {
		return nil, err
	}
	f, err := archive.Open(bytes.NewReader(data), int64(len(data)))
	if err != nil {
		return nil, err
	}
	if f.Manifest.Epoch != s.reach().Epoch || f.Manifest.Index != s.reach().Index {
		return nil, errors.New("it has changed meanwhile")
	}
	r.files[s.offer.ID] = f
	return f, nil
}

// store records what became of a state. A node that offers a state has stopped serving from it, so revocations need
// not wait for its lease.
func (r *run) store(ctx context.Context, s *state, f membership.Former) error {
	return r.Cluster.AmendRecord(ctx, s.node, eventSettled, func(record *membership.Node) {
		if record.NoteFormer(f); s.offer != nil {
			record.Fence(f.ID)
		}
	})
}

// join has the nodes set their states aside, and returns those that become members and catch up in time.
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
			there := slices.ContainsFunc(members, func(m cluster.Member) bool {
				return m.Name == s.node && m.ID != s.record.ID && m.Healthy && m.Applied >= index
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
		leave(a, s.node, "has not joined and caught up yet: 'lockstep status' shows how far it is. Run this again")
	}
	return joined
}
