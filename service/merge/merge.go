// Package merge copies keys and secrets from another history of the cluster into the current state. Another history is
// an earlier state that the cluster did not continue. The source can be a backup, the state that a restore replaced, or
// the data directory of a node whose state a recovery discarded.
//
// A merge also compares all other records three ways. A rejoin applies the safe changes, and stores the others as open
// items. It never replaces key material or a secret's value, and it restores a deliberately destroyed
// object only if the request names that object. Each key and each secret is merged in its own transaction, which is
// planned against the latest state. An interrupted merge can therefore be run again. DESIGN.md explains the rules.
package merge

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"hash"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/fsm"
	parsed "github.com/lockstep-kms/lockstep/internal/phrase"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

const (
	maxListed            = 1000 // maximum length of each list of differences in a response
	maxConcurrentCommits = 32   // concurrent transactions, so that many share one log entry

	// maxConcurrentBytes bounds the writes of those transactions. Each is copied several times on its way to the log,
	// while the nodes also hold the backup.
	maxConcurrentBytes = 1 << 20
)

// Bind registers the handlers for merges, rejoins and open items.
func Bind(t *gate.Table, cluster Cluster) {
	c := controls{cluster}
	t.Handlers[kms.OpMergeSnapshot] = gate.Admin(nil, c.mergeSnapshot, gate.Recovers, gate.AuditResponse(auditResponse))
	t.Handlers[kms.OpRejoinSite] = gate.Admin(nil, c.rejoinSite, gate.AuditResponse(auditRejoin))
	t.Handlers[kms.OpListOpenItems] = gate.Read(nil, listItems)
	t.Handlers[kms.OpAcceptOpenItems] = gate.Admin(nil, acceptItems, gate.AuditResponse(auditClosed))
	t.Handlers[kms.OpDismissOpenItems] = gate.Admin(nil, dismissItems, gate.AuditResponse(auditClosed))
}

func auditResponse(_ *gate.Request, a *ceremony.MergeSnapshotAnswer) []audit.Pair {
	return []audit.Pair{
		audit.Bool("merged", a.Merged), audit.Int("added", int64(len(a.Added)+a.OthersAdded)),
		audit.Int("left", int64(len(a.Left)+a.OthersLeft)), {Key: "at", Value: audit.Stamp(a.At)},
		audit.Int("repeated", int64(len(a.Repeated)+a.OthersRepeated)), audit.Int("missing", int64(len(a.Missing))),
	}
}

func (c controls) mergeSnapshot(ctx context.Context, r *gate.Request, q *ceremony.MergeSnapshotRequest) (
	any, uint64, error) {
	var answer *ceremony.MergeSnapshotAnswer
	index, err := c.cluster.ReadStaged(ctx, q, func(from *catalog.View) (keep bool, err error) {
		m := &merger{controls: c, request: r, backup: from, rejoining: q.RepeatRevocations,
			recording: q.RepeatRevocations}
		if answer, err = m.run(ctx, q); err != nil {
			return false, err
		}
		// After a preview, keep the uploaded backup, because the caller may still confirm the merge.
		return !answer.Merged && !q.DryRun, nil
	})
	if err == nil {
		err = c.noteMerged(ctx, r, q, answer)
	}
	if err != nil {
		return nil, 0, err
	}
	return answer, index, nil
}

// merger holds the state of one merge.
type merger struct {
	controls
	request  *gate.Request
	backup   *catalog.View // the decrypted backup
	selected selection
	// mergedUpTo is the index up to which states of the backup's epoch were merged whole before, or 0.
	mergedUpTo uint64
	// rejoining is true if the backup's history went on beside the cluster's, and its revocations are to be repeated.
	rejoining bool
	recording bool // what is not applied is stored as open items
	parting   *parting
	found     sync.Map // the references of this merge's open items

	dryRun bool // if so, the states that are ahead may not be merged yet either
	beside Siblings

	conditionsOnce       sync.Once
	conditions, refusing string // see conditionTexts

	// previewedKeys holds the ARNs of the keys that the merge would restore, or that would gain material. The preview
	// of a secret assumes that these keys are usable. The map is nil except during the preview.
	previewedKeys map[string]bool
	overlay
}

// isSuperseded reports whether a later state of the backup's history was merged, so that its changes may be outdated.
func (m *merger) isSuperseded() bool {
	return m.beside.Covered || m.beside.Unread || m.mergedUpTo > m.backup.Index()
}

// continuesMerged reports whether an earlier state of the backup's history was merged.
func (m *merger) continuesMerged() bool { return 0 < m.mergedUpTo && m.mergedUpTo < m.backup.Index() }

// undoesRestore reports whether the whole of a history is merged that the cluster has left by a restore.
func (m *merger) undoesRestore() bool {
	return m.selected.selectsAll() && checkLeftBehind(m.parting.start, m.backup.State()) != nil
}

// previewing reports whether plans are only being listed, not committed. A previewed plan may exceed the size of a
// transaction.
func (m *merger) previewing() bool { return m.previewedKeys != nil }

// A step plans the merge of one account, key, mount or secret, based on the cluster's state in the request's View.
type step func(*gate.Request) (*plan, error)

// plan holds the writes of a step and their description for the response. A plan without writes has nothing to commit.
type plan struct {
	gate.Change
	added, skipped []ceremony.Difference
	repeated       []ceremony.Difference // revocations of the backup that the writes repeat
	missing        []ceremony.Difference // revocations of the backup that the cluster still lacks after the writes
	items          []*kms.OpenItem       // the changes of the backup that the cluster still lacks after the writes
	open           []ceremony.OpenItem   // those of the items that were not closed before
	recorded       []*audit.Record       // the events of those that the writes store
	stranded       bool                  // see noteStranded
	owner          kms.Scope             // whose audit trail shows the repeated revocations; the caller's if empty
	keys           []*kms.Key            // the keys that the change writes
	partial        bool                  // the change is incomplete, so the step must be planned again after the commit
}

// weight returns the share of maxConcurrentBytes that a previewed plan takes.
func (p *plan) weight() (bytes int64) {
	for _, w := range p.Writes {
		bytes += int64(len(w.Body))
	}
	return min(bytes, maxConcurrentBytes)
}

func (p *plan) noteAdded(what, name, format string, args ...any) {
	p.added = append(p.added, ceremony.Difference{What: what, Name: name, How: fmt.Sprintf(format, args...)})
}

func (p *plan) noteSkipped(what, name, format string, args ...any) {
	p.skipped = append(p.skipped, ceremony.Difference{What: what, Name: name, How: fmt.Sprintf(format, args...)})
}

func (p *plan) noteRepeated(what, name, format string, args ...any) {
	p.repeated = append(p.repeated, ceremony.Difference{What: what, Name: name, How: fmt.Sprintf(format, args...)})
}

// noteUndoable is noteRepeated for an effect that a command undoes.
func (p *plan) noteUndoable(what, name, effect, command string) {
	undo := parsed.Undo + ": " + command
	p.repeated = append(p.repeated, ceremony.Difference{What: what, Name: name, How: effect + undo, Undo: undo})
}

func (p *plan) noteMissing(what, name, format string, args ...any) {
	p.missing = append(p.missing, ceremony.Difference{What: what, Name: name, How: fmt.Sprintf(format, args...)})
}

// noteStranded is noteSkipped for key material or a value that nobody is known to have destroyed. The backup may have
// its last copy, so the backup's history does not count as merged.
func (p *plan) noteStranded(what, name, format string, args ...any) {
	p.noteSkipped(what, name, format, args...)
	p.stranded = true
}

// run previews the merge and then carries it out if the request confirms it.
func (m *merger) run(ctx context.Context, q *ceremony.MergeSnapshotRequest) (*ceremony.MergeSnapshotAnswer, error) {
	stages, err := m.steps(ctx, q)
	if err != nil {
		return nil, err
	}
	preview, done := m.newReport(), m.newReport()
	m.previewedKeys, m.overlay = map[string]bool{}, overlay{}
	weights := make([][]int64, len(stages))
	for i, steps := range stages {
		stages[i] = nil
		for _, s := range steps {
			p, err := m.preview(ctx, s)
			if err != nil {
				return nil, err
			}
			preview.addPlan(p)
			if len(p.Writes) > 0 || i >= remainderStage { // What remains depends on how the other steps end.
				stages[i] = append(stages[i], s)
				weights[i] = append(weights[i], p.weight())
			} else {
				done.addPlan(p)
			}
		}
	}
	if a := preview.response(); q.DryRun || a.List != "" && !q.Yes && q.Agreed != a.List {
		return a, nil
	}
	m.previewedKeys, m.overlay = nil, nil
	room := semaphore.NewWeighted(maxConcurrentBytes)
	for stage, steps := range stages {
		group, ctx := errgroup.WithContext(ctx)
		group.SetLimit(maxConcurrentCommits)
		if stage == mountStage {
			group.SetLimit(1) // Each mount is checked against all others, so parallel steps would conflict.
		}
		for i, s := range steps {
			group.Go(func() error {
				if err := room.Acquire(ctx, weights[stage][i]); err != nil {
					return err
				}
				defer room.Release(weights[stage][i])
				return m.commit(ctx, s, done)
			})
		}
		if err := group.Wait(); err != nil {
			return nil, errUnfinished(err)
		}
	}
	if err := m.closeOutdated(ctx); err != nil {
		return nil, errUnfinished(err)
	}
	complete := m.selected.selectsAll() && !done.Incomplete && done.Unreadable == 0
	m.cluster.AfterMerge(ctx, m.backup.State(), complete)
	done.Merged = true
	return done.response(), nil
}

func (m *merger) closeOutdated(ctx context.Context) error {
	r, err := m.request.BackgroundForCaller(ctx)
	if err != nil {
		return err
	}
	defer r.Release()
	return closeWhere(ctx, r, func(r *gate.Request, ref fsm.Ref, item *kms.OpenItem) bool {
		return m.rejoining && m.isOutdated(ref, item) || isResolved(r, ref, item)
	})
}

// These are the stages of a merge. Each depends on those before it.
const (
	revocationStage = iota
	accountStage
	keyStage
	mountStage
	secretStage
	remainderStage
	callerStage
)

// steps finds the objects that the backup has and the cluster may lack, and returns their steps by stage.
func (m *merger) steps(ctx context.Context, q *ceremony.MergeSnapshotRequest) ([][]step, error) {
	r, err := m.request.Background(ctx)
	if err != nil {
		return nil, err
	}
	defer r.Release()
	if err := m.checkLevel(r.View); err != nil {
		return nil, err
	}
	m.mergedUpTo = m.cluster.MergedUpTo(m.backup.Epoch())
	if m.selected, err = m.selectNamed(q); err != nil {
		return nil, err
	}
	if q.RepeatRevocations {
		if !m.selected.selectsAll() {
			return nil, kms.Errorf(kms.CodeValidation, "--repeat-revocations works only for the entire cluster "+
				"state, so you cannot also specify a key or secret. Nothing was changed.")
		}
		if err := checkLeftBehind(r.View.State(), m.backup.State()); err != nil {
			return nil, err
		}
	}
	m.parting = newParting(r.View.State(), m.backup.State())
	keys, accounts := m.keySteps(r.View)
	objects, owners := m.objectSteps(r.View)
	accounts = union(slices.Values(accounts), slices.Values(owners))
	stages := [][]step{accountStage: m.accountSteps(accounts), keyStage: keys, mountStage: m.mountSteps(r.View),
		secretStage: append(m.secretSteps(r.View), objects...), callerStage: nil}
	m.addComparisons(stages)
	return stages, nil
}

// checkLevel rejects a backup of a level that this cluster has not taken. Package backup has checked its origin.
func (m *merger) checkLevel(now *catalog.View) error {
	if level := m.backup.State().Level(); level > now.State().Level() {
		return kms.Errorf(kms.CodeLevelNotTaken,
			"The backup uses storage format level %d, which is above the cluster's level: see "+
				"'lockstep operator level'.", level)
	}
	return nil
}

func (m *merger) plan(r *gate.Request, s step) (*plan, error) {
	p, err := s(r)
	if err != nil {
		return nil, err
	}
	return p, m.storeItems(r, p)
}

func (m *merger) preview(ctx context.Context, s step) (*plan, error) {
	r, err := m.request.Background(ctx)
	if err != nil {
		return nil, err
	}
	defer r.Release()
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	p, err := m.plan(r, s)
	if err != nil {
		return nil, err
	}
	for _, w := range p.Writes {
		if catalog.KindOf(w.Kind).Merge.Uncompared == "" {
			m.overlay[fsm.Ref{Kind: w.Kind, ID: w.ID}] = w
		}
	}
	for _, k := range p.keys {
		m.previewedKeys[m.keyARN(k)] = true
	}
	return p, nil
}

// commit carries out a step and records the result in the report and the audit trail.
func (m *merger) commit(ctx context.Context, s step, done *report) error {
	r, err := m.request.BackgroundForCaller(ctx)
	if err != nil {
		return err
	}
	defer r.Release()
	p := &plan{partial: true}
	for p.partial && err == nil {
		_, err = r.Commit(ctx, func() (*gate.Change, error) {
			next, err := m.plan(r, s)
			if err != nil {
				return nil, err
			}
			if p = next; len(p.Writes) == 0 {
				return nil, nil
			}
			p.BeyondLimit = true // The backup may have the last copy of a key.
			p.MergedWithShares = true
			p.Audit = m.auditEvents(r, p)
			return &p.Change, nil
		})
		if p.partial && err == nil {
			done.addPlan(&plan{added: p.added, repeated: p.repeated})
		}
	}
	if err != nil && kms.CodeOf(err) != kms.CodeOutcomeUnknown {
		return err
	}
	done.addPlan(p)
	return err
}

// errUnfinished returns the error for a merge that stopped partway.
func errUnfinished(err error) error {
	return kms.Errorf(kms.CodeOutcomeUnknown, "The merge stopped before it finished. The items already added are "+
		"kept; run the merge again to add the rest. The cause: %s", kms.AsError(err).Message).WithCause(err)
}

// report builds the response from the plans of a merge. It is safe for concurrent use.
type report struct {
	mu sync.Mutex
	ceremony.MergeSnapshotAnswer
	addedHash hash.Hash // hash of all added objects, including those beyond maxListed
}

func (m *merger) newReport() *report {
	return &report{addedHash: sha256.New(), MergeSnapshotAnswer: ceremony.MergeSnapshotAnswer{
		ClusterID: m.backup.ClusterID(), At: kms.Time(m.backup.LogTime()), Unreadable: m.backup.Unreadable(),
		Added: []ceremony.Difference{}, Left: []ceremony.Difference{},
	}}
}

func (r *report) addPlan(p *plan) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, d := range slices.Concat(p.added, p.repeated) {
		fmt.Fprintf(r.addedHash, "%q %q %q\n", d.What, d.Name, d.How)
	}
	repeated := min(len(p.repeated), maxListed-len(r.Repeated))
	r.Repeated = append(r.Repeated, p.repeated[:repeated]...)
	r.OthersRepeated += len(p.repeated) - repeated
	open := min(len(p.open), maxListed-len(r.Open))
	r.Open = append(r.Open, p.open[:open]...)
	r.OthersOpen += len(p.open) - open
	r.Missing = append(r.Missing, p.missing...)
	r.Incomplete = r.Incomplete || p.stranded
	added, left := min(len(p.added), maxListed-len(r.Added)), min(len(p.skipped), maxListed-len(r.Left))
	r.Added, r.OthersAdded = append(r.Added, p.added[:added]...), r.OthersAdded+len(p.added)-added
	r.Left, r.OthersLeft = append(r.Left, p.skipped[:left]...), r.OthersLeft+len(p.skipped)-left
}

func (r *report) response() *ceremony.MergeSnapshotAnswer {
	slices.SortFunc(r.Open, func(a, b ceremony.OpenItem) int {
		return cmp.Or(cmp.Compare(a.What, b.What), cmp.Compare(a.Name, b.Name), cmp.Compare(a.How, b.How))
	})
	if len(r.Added)+len(r.Repeated) > 0 && !r.Merged {
		r.List = hex.EncodeToString(r.addedHash.Sum(nil)[:16])
	}
	return &r.MergeSnapshotAnswer
}
