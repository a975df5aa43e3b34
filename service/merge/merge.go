// Package merge carries keys and secrets from another history of the cluster into the present one: from a backup, from
// the state that a restore replaced, or from a data directory that lost a recovery.
//
// A merge only adds. It never replaces key material or a secret's value, and what was destroyed on purpose stays away
// unless the request names it. Each key and each secret is one transaction, planned on the newest state and guarded, so
// an interrupted merge can be run again. DESIGN.md has the rules and their reasons.
package merge

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"hash"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

const (
	maxListed = 1000 // differences in each list of an answer
	parallel  = 32   // transactions under way, so that many share a log entry

	// eventMergeKey is the audit event by which the owner of a key learns that it was merged.
	eventMergeKey = "MergeKey"
)

// Bind binds MergeSnapshot.
func Bind(t *gate.Table) {
	t.Handlers[kms.OpMergeSnapshot] = gate.Admin(nil, mergeSnapshot, gate.AuditResponse(auditResponse))
}

func auditResponse(_ *gate.Request, a *ceremony.MergeSnapshotAnswer) []audit.Pair {
	return []audit.Pair{
		audit.Bool("merged", a.Merged), audit.Int("added", int64(len(a.Added)+a.OthersAdded)),
		audit.Int("left", int64(len(a.Left)+a.OthersLeft)), {Key: "at", Value: audit.Stamp(a.At)},
	}
}

func mergeSnapshot(ctx context.Context, r *gate.Request, q *ceremony.MergeSnapshotRequest) (any, uint64, error) {
	var answer *ceremony.MergeSnapshotAnswer
	index, err := r.Cluster.ReadStaged(ctx, q, func(from *catalog.View) (keep bool, err error) {
		m := &merger{caller: r, from: from}
		if answer, err = m.run(ctx, q); err != nil {
			return false, err
		}
		return !answer.Merged && !q.DryRun, nil // The caller may come back to agree.
	})
	if err != nil {
		return nil, 0, err
	}
	return answer, index, nil
}

// merger is one merge.
type merger struct {
	caller *gate.Request
	from   *catalog.View // the backup, opened
	named  selection

	// coming has the ARNs of the keys that the preview would add or extend. Their secrets can follow them.
	coming map[string]bool
}

// previewing reports whether plans are only shown. They may then be larger than a transaction.
func (m *merger) previewing() bool { return m.coming != nil }

// A step plans the merge of one account, key or secret on the view of a request.
type step func(*gate.Request) (*plan, error)

// plan is what a step would write, and how the answer describes it. Without writes there is nothing to do.
type plan struct {
	gate.Change
	added, left []ceremony.Difference
	keys        []*kms.Key // those that the change writes
	partial     bool       // the change is only a part: the step has to be planned again after it
}

func (p *plan) add(what, name, format string, args ...any) {
	p.added = append(p.added, ceremony.Difference{What: what, Name: name, How: fmt.Sprintf(format, args...)})
}

func (p *plan) leave(what, name, format string, args ...any) {
	p.left = append(p.left, ceremony.Difference{What: what, Name: name, How: fmt.Sprintf(format, args...)})
}

// run previews the merge, and carries it out if the request agrees to it.
func (m *merger) run(ctx context.Context, q *ceremony.MergeSnapshotRequest) (*ceremony.MergeSnapshotAnswer, error) {
	stages, err := m.steps(ctx, q)
	if err != nil {
		return nil, err
	}
	preview, done := m.newReport(), m.newReport()
	m.coming = map[string]bool{}
	for i, steps := range stages {
		stages[i] = nil
		for _, s := range steps {
			p, err := m.preview(ctx, s)
			if err != nil {
				return nil, err
			}
			preview.note(p)
			if len(p.Writes) > 0 {
				stages[i] = append(stages[i], s)
			} else {
				done.note(p)
			}
		}
	}
	if a := preview.answer(); q.DryRun || a.List != "" && !q.Yes && q.Agreed != a.List {
		return a, nil
	}
	m.coming = nil
	for _, steps := range stages {
		group, ctx := errgroup.WithContext(ctx)
		group.SetLimit(parallel)
		for _, s := range steps {
			group.Go(func() error { return m.commit(ctx, s, done) })
		}
		if err := group.Wait(); err != nil {
			return nil, unfinished(err)
		}
	}
	done.Merged = true
	return done.answer(), nil
}

// steps finds what the backup has and the cluster may lack. Accounts come first, then keys, then secrets, since each
// needs the one before.
func (m *merger) steps(ctx context.Context, q *ceremony.MergeSnapshotRequest) ([][]step, error) {
	r, err := m.caller.Background(ctx)
	if err != nil {
		return nil, err
	}
	defer r.Release()
	if err := m.checkOrigin(r.View); err != nil {
		return nil, err
	}
	if m.named, err = m.selectNamed(q); err != nil {
		return nil, err
	}
	keys, accounts := m.keySteps(r.View)
	return [][]step{m.accountSteps(accounts), keys, m.secretSteps(r.View)}, nil
}

// checkOrigin refuses a backup that does not have this cluster's index key. Anybody can make a backup that bears the
// cluster's id and opens with shares of their own; it must not plant key material that its maker knows.
func (m *merger) checkOrigin(now *catalog.View) error {
	if m.from.IDs().Rekey() != now.IDs().Rekey() {
		return kms.Errorf(kms.CodeConflict, "This backup is of another cluster, and cannot be merged into this one.")
	}
	if level := m.from.State().Level(); level > now.State().Level() {
		return kms.Errorf(kms.CodeLevelNotTaken, "The backup has level %d, which the cluster has not taken: "+
			"see 'lockstep operator level'.", level)
	}
	return nil
}

func (m *merger) preview(ctx context.Context, s step) (*plan, error) {
	r, err := m.caller.Background(ctx)
	if err != nil {
		return nil, err
	}
	defer r.Release()
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	p, err := s(r)
	if err != nil {
		return nil, err
	}
	for _, k := range p.keys {
		m.coming[m.keyARN(k)] = true
	}
	return p, nil
}

// commit carries out a step, and notes it in the report and on the audit trail.
func (m *merger) commit(ctx context.Context, s step, done *report) error {
	if err := m.caller.CheckAudit(); err != nil {
		return err
	}
	r, err := m.caller.BackgroundForCaller(ctx)
	if err != nil {
		return err
	}
	defer r.Release()
	p := &plan{partial: true}
	for p.partial && err == nil {
		_, err = r.Commit(ctx, func() (*gate.Change, error) {
			next, err := s(r)
			if err != nil {
				return nil, err
			}
			if p = next; len(p.Writes) == 0 {
				return nil, nil
			}
			return &p.Change, nil
		})
		if p.partial && err == nil {
			done.note(&plan{added: p.added})
		}
	}
	if err != nil && kms.CodeOf(err) != kms.CodeOutcomeUnknown {
		return err
	}
	outcome := err
	for _, k := range p.keys {
		if blocked := r.AuditEvent(eventMergeKey, k.Scope, m.keyARN(k), outcome); err == nil {
			err = blocked
		}
	}
	done.note(p)
	return err
}

// unfinished is the error of a merge that stopped half-way.
func unfinished(err error) error {
	return kms.Errorf(kms.CodeOutcomeUnknown, "The merge stopped before its end. What it has added stays; "+
		"run it again to add the rest. The cause: %s", kms.AsError(err).Message).WithCause(err)
}

// report collects the plans of a merge into its answer. It is safe for concurrent use.
type report struct {
	mu sync.Mutex
	ceremony.MergeSnapshotAnswer
	list hash.Hash // of everything that is added, also beyond maxListed
}

func (m *merger) newReport() *report {
	return &report{list: sha256.New(), MergeSnapshotAnswer: ceremony.MergeSnapshotAnswer{
		ClusterID: m.from.ClusterID(), At: kms.Time(m.from.LogTime()), Unreadable: m.from.Unreadable(),
		Added: []ceremony.Difference{}, Left: []ceremony.Difference{},
	}}
}

func (r *report) note(p *plan) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, d := range p.added {
		fmt.Fprintf(r.list, "%q %q %q\n", d.What, d.Name, d.How)
	}
	added, left := min(len(p.added), maxListed-len(r.Added)), min(len(p.left), maxListed-len(r.Left))
	r.Added, r.OthersAdded = append(r.Added, p.added[:added]...), r.OthersAdded+len(p.added)-added
	r.Left, r.OthersLeft = append(r.Left, p.left[:left]...), r.OthersLeft+len(p.left)-left
}

func (r *report) answer() *ceremony.MergeSnapshotAnswer {
	if len(r.Added) > 0 && !r.Merged {
		r.List = hex.EncodeToString(r.list.Sum(nil)[:16])
	}
	return &r.MergeSnapshotAnswer
}
