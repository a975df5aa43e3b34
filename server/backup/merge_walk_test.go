package backup_test

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/testutil/effort"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/catalog"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

// notWalked lists the mutating operations that the walk omits, by reason.
var notWalked = map[string]string{
	"it changes no record":                      "Seal TransferLeadership DeleteLoginProfile",
	"a failover replaces the members and votes": "AllowMember RemoveMember PromoteMember DemoteMember SwitchoverSite",
	"a merge refuses a state of a higher level": "TakeLevel HoldLevel",
	"it has no effect before RekeyFinish":       "Rekey RekeyProve RekeyCancel",
	"a counted token is valid in one epoch":     "UseOwnSession",
	"a client whose token expires logs in":      "RenewOwnSession RenewToken",
	"an approval is valid in one epoch":         "ApproveRequests",
	"TestARejectionSurvivesAFailover covers it": "RejectRequests",
	"TestMergeOfApprovers has all combinations": "EnableApprovals DisableApprovals",
	"it is a step of a recovery": `StageSnapshot RestoreSnapshot MergeSnapshot RejoinSite Release
		AcceptOpenItems DismissOpenItems`,
}

func TestMergeWalkCoversEveryOperation(t *testing.T) {
	t.Parallel()
	walked := map[*kms.Operation]bool{}
	for _, build := range walkFixtures {
		for _, c := range newWalkFixture(t, fsm.NewestLevel, build).changes {
			walked[c.op] = true
		}
	}
	excused := strings.Fields(strings.Join(slices.Collect(maps.Values(notWalked)), " "))
	for _, op := range kms.AllOperations() {
		if op.Mutates && walked[op] == slices.Contains(excused, op.Name) {
			t.Errorf("%s needs either a change in walkFixtures or a reason in notWalked", op.Name)
		}
	}
}

// TestMergeWalk makes each change on the lost side of a failover, on the surviving side and on both, and then merges.
// The tag long adds every variant of every change, and every pair of changes to a fixture.
func TestMergeWalk(t *testing.T) {
	t.Parallel()
	for name, build := range walkFixtures {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f, old := newWalkFixture(t, fsm.NewestLevel, build), newWalkFixture(t, fsm.AncestorLevel-1, build)
			if old.changes == nil { // They need a later level.
				old = f
			}
			for i, c := range f.changes {
				t.Run(c.name, func(t *testing.T) {
					for _, s := range scenariosOf(f, old, i) {
						t.Run(s.name, s.run)
					}
				})
			}
		})
	}
}

type walkScenario struct {
	name        string
	fixture     *walkFixture
	there, here []*walkChange // the changes of the lost side and of the survivor
	missed      []*walkChange // changes from before the failover that the lost side did not receive
	strict      bool          // nothing conflicts with there[0], so its expected outcome applies
	manual      bool          // the operator repeats there[0] instead of accepting items
}

func scenariosOf(f, old *walkFixture, i int) []walkScenario {
	list := func(all ...*walkChange) []*walkChange { return all }
	c, unrelated := f.changes[i], f.changes[0]
	all := []walkScenario{
		{name: "there", fixture: f, there: list(c), strict: true},
		{name: "here", fixture: f, here: list(c)},
		{name: "both", fixture: f, there: list(c), here: list(c)},
	}
	if c.outcome != applied {
		all = append(all, walkScenario{name: "manual", fixture: f, there: list(c), manual: true})
	}
	if c.undo != nil {
		all = append(all, walkScenario{name: "undone here", fixture: f, there: list(c), here: list(c, c.undo)})
	}
	for _, other := range f.changes[1:] {
		if i > 0 && other != c && (effort.Long || c.conflictsWith(other)) {
			all = append(all,
				walkScenario{name: "against " + other.name, fixture: f, there: list(c), here: list(other)})
		}
	}
	variants := []walkScenario{
		{name: "rekey here", fixture: f, there: list(c), here: list(rekeyChange), strict: true},
		{name: "rekey there", fixture: f, there: list(c, rekeyChange)},
		{name: "here with rekey there", fixture: f, there: list(rekeyChange), here: list(c)},
		{name: "behind", fixture: f, missed: list(c), here: list(rekeyChange)},
		{name: "no ancestor there", fixture: old, there: list(old.changes[i])},
		{name: "no ancestor here", fixture: old, here: list(old.changes[i])},
		{name: "no ancestor both", fixture: old, there: list(old.changes[i]), here: list(old.changes[i])},
	}
	if i > 0 {
		all = append(all,
			walkScenario{name: "unrelated here", fixture: f, there: list(c), here: list(unrelated), strict: true})
		variants = append(variants, []walkScenario{
			{name: "unrelated there", fixture: f, there: list(unrelated), here: list(c)},
			{name: "no ancestor unrelated here", fixture: old, there: list(old.changes[i]), here: old.changes[:1]},
			{name: "no ancestor unrelated there", fixture: old, there: old.changes[:1], here: list(old.changes[i])},
		}...)
	}
	for n := range effort.Pick(1, len(variants)) {
		all = append(all, variants[(i+n)%len(variants)])
	}
	return all
}

// A walkSide is one history of a fixture.
type walkSide struct {
	*world
	name   string
	shares []kms.SensitiveString
	probes []probe

	listed   facts // what the listings showed at the log index listedAt
	listedAt uint64
}

type discardedAudit struct{}

func (discardedAudit) Name() string             { return "discard" }
func (discardedAudit) Write(*audit.Batch) error { return nil }
func (discardedAudit) Close() error             { return nil }

func newWalkSide(t *testing.T, c *st.Cluster, name, key string) *walkSide {
	node := c.Node(st.Options{Regions: st.TwoRegions.Regions, Sink: discardedAudit{}})
	t.Cleanup(node.Catalog.Seal)
	w := &world{t: t, Cluster: c, node: node, key: key}
	node.SetFaults(st.Faults{BeforePropose: w.keepRecordsOld})
	return &walkSide{world: w, name: name, shares: []kms.SensitiveString{c.KeyShare()}}
}

// lostSide returns the history with the given changes. Scenarios only read it, so consecutive ones share it.
func (f *walkFixture) lostSide(t *testing.T, changes []*walkChange) *walkSide {
	if len(changes) == 0 {
		return f.walkSide
	}
	if !slices.Equal(changes, f.lostChanges) {
		if f.lost != nil {
			f.lost.node.Catalog.Seal()
		}
		f.lost, f.lostChanges = newWalkSide(f.t, f.Fork(f.t), "there", f.key), changes
		f.lost.t = t
		f.lost.apply(changes...)
	}
	f.lost.t = t
	return f.lost
}

func (s *walkSide) apply(changes ...*walkChange) {
	for _, c := range changes {
		s.Advance(time.Second)
		c.run(s)
	}
}

// walkRun holds what was observable before the merge.
type walkRun struct {
	walkScenario
	*walkSide
	ancestor, lost, survivor facts
	closedHere, closedThere  []fact
}

// closures returns the requests that stopped succeeding, and the data that stopped being retained.
func closures(before, after facts) []fact {
	return slices.DeleteFunc(before.differences(after), func(f fact) bool {
		return after[f] != "" || !f.isRequest() && f.class != retained
	})
}

func (s walkScenario) run(t *testing.T) {
	here, there := newWalkSide(t, s.fixture.Fork(t), "here", s.fixture.key), s.fixture.lostSide(t, s.there)
	// Other tests cover the archive, which would take most of this test's time.
	here.node.SetFaults(st.Faults{ReadStaged: func(_ context.Context, _ *ceremony.MergeSnapshotRequest,
		read func(*catalog.View) (bool, error)) (uint64, error) {
		_, err := read(there.node.Catalog.View())
		return here.State().Index(), err
	}, BeforePropose: here.keepRecordsOld})
	here.apply(s.missed...)
	here.Advance(time.Minute)
	here.beginFailoverEpoch()
	probes := func() []probe {
		if len(s.there) == 0 {
			return slices.Concat(s.fixture.probes, here.probes)
		}
		return slices.Concat(s.fixture.probes, there.probes, here.probes)
	}
	everHere := facts{}
	for i, c := range s.here {
		if i > 0 {
			maps.Copy(everHere, here.observe(probes()))
		}
		here.apply(c)
	}
	for here.State().Level() < fsm.NewestLevel {
		here.TakeLevel()
	}
	here.must(here.node.CatchUp(t.Context()))
	all := probes()
	r := &walkRun{walkScenario: s, walkSide: here, ancestor: s.fixture.observe(all), lost: there.observe(all),
		survivor: here.observe(all)}
	maps.Copy(everHere, r.ancestor)
	r.closedHere, r.closedThere = closures(everHere, r.survivor), closures(r.ancestor, r.lost)
	if len(s.there) > 0 && maps.Equal(r.ancestor, r.lost) || len(s.here) == 1 && maps.Equal(r.ancestor, r.survivor) {
		t.Fatal("the change has no observable effect: change its request, or add a probe")
	}

	if !s.manual { // A merge destroys nothing, so it must never need approval.
		here.do(kms.OpEnableApprovals, st.EnableApprovalsRequest(here.shares...))
	}
	items := r.mergeAfterDryRun()
	merged := here.observe(all)
	r.checkComplete("merged", merged, items)
	r.checkSafe("merged", merged, items)
	r.checkWithoutConsent(merged, items)
	r.checkItemCount(items)
	r.checkSecondMerge("merged", items)
	if len(items) == 0 || t.Failed() {
		return
	}
	stage := "accepted"
	if s.manual {
		stage = "repeated manually"
		here.apply(s.there...)
	} else if !r.acceptAll(items) {
		return
	}
	resolved, remaining := here.observe(all), r.listItems()
	r.checkComplete(stage, resolved, remaining)
	if !s.manual {
		r.checkSafe(stage, resolved, items)
	}
	r.checkSecondMerge(stage, remaining)
}

func sortedText[T any](all []T) string {
	var lines []string
	for _, one := range all {
		lines = append(lines, fmt.Sprint(one))
	}
	slices.Sort(lines)
	return strings.Join(lines, " ")
}

// revisions identifies the state of the encrypted records.
func (r *walkRun) revisions() map[fsm.Ref]uint64 {
	all := map[fsm.Ref]uint64{}
	for _, kind := range slices.DeleteFunc(slices.Clone(fsm.Kinds()), fsm.Kind.Clear) {
		r.State().Ascend(kind, "", func(id fsm.ID, record fsm.Record) bool {
			all[fsm.Ref{Kind: kind, ID: id}] = record.Revision
			return true
		})
	}
	return all
}

func (r *walkRun) mergeLostSide(dryRun bool) *ceremony.MergeSnapshotAnswer {
	q := st.ValidRequests[kms.OpMergeSnapshot].Request(nil).(*ceremony.MergeSnapshotRequest)
	q.RepeatRevocations, q.DryRun, q.Yes = true, dryRun, !dryRun
	return ask[ceremony.MergeSnapshotAnswer](r.world, kms.OpMergeSnapshot, q)
}

func (r *walkRun) mergeAfterDryRun() []ceremony.OpenItem {
	before := r.revisions()
	dry := r.mergeLostSide(true)
	if !maps.Equal(before, r.revisions()) {
		r.t.Error("the dry run wrote records")
	}
	done := r.mergeLostSide(false)
	items := r.listItems()
	if sortedText(items) != sortedText(done.Open) {
		r.t.Errorf("ListOpenItems differs from the merge's response: %v", items)
	}
	report := func(a *ceremony.MergeSnapshotAnswer) string {
		for i := range a.Open {
			a.Open[i].ID = ""
		}
		return fmt.Sprintf("added [%s] repeated [%s] left [%s] open [%s]", sortedText(a.Added), sortedText(a.Repeated),
			sortedText(a.Left), sortedText(a.Open))
	}
	r.t.Log(report(done))
	if report(dry) != report(done) {
		r.t.Errorf("the dry run differs: %s", report(dry))
	}
	if len(r.there) == 0 && !maps.Equal(before, r.revisions()) {
		r.t.Error("the merge wrote records although the lost side changed nothing")
	}
	return items
}

func (r *walkRun) checkSecondMerge(stage string, items []ceremony.OpenItem) {
	before := r.revisions()
	a := r.mergeLostSide(false)
	after := r.revisions()
	for _, revisions := range []map[fsm.Ref]uint64{before, after} {
		maps.DeleteFunc(revisions, func(ref fsm.Ref, _ uint64) bool { return ref.Kind == fsm.KindOpenItem })
	}
	sameID := func(a, b ceremony.OpenItem) bool { return a.ID == b.ID }
	if now := r.listItems(); !maps.Equal(before, after) || !slices.EqualFunc(items, now, sameID) {
		r.t.Errorf("%s: a second merge added %v, repeated %v, and leaves %v open", stage, a.Added, a.Repeated, now)
	}
}

// acceptAll reports whether any item was acceptable.
func (r *walkRun) acceptAll(items []ceremony.OpenItem) bool {
	q := &ceremony.OpenItemsRequest{}
	for _, item := range items {
		if item.Acceptable {
			q.IDs = append(q.IDs, item.ID)
		}
	}
	if len(q.IDs) == 0 {
		return false
	}
	a := ask[ceremony.OpenItemsAnswer](r.world, kms.OpAcceptOpenItems, q)
	if r.strict && len(a.Closed) != len(q.IDs) {
		r.t.Errorf("acceptable items were refused: %v", a.Failed)
	}
	return true
}

func (r *walkRun) fail(stage, problem string, f fact, now facts) {
	r.t.Helper()
	r.t.Errorf("%s: %s: %v is %.40q (ancestor %.40q, lost %.40q, survivor %.40q)", stage, problem, f, now[f],
		r.ancestor[f], r.lost[f], r.survivor[f])
}

// undecidable reports whether the merge cannot know which side made a change.
func (r *walkRun) undecidable() bool {
	return r.fixture.State().Level() < fsm.AncestorLevel && len(r.here) > 0 && len(r.there) > 0
}

func (r *walkRun) conflicting() bool {
	return len(r.here) > 0 && len(r.there) > 0 && r.here[0].conflictsWith(r.there[0])
}

func (r *walkRun) editedThere(f fact) bool {
	return slices.ContainsFunc(r.ancestor.differences(r.lost), func(g fact) bool { return g.resource == f.resource })
}

func (r *walkRun) deletedIn(side facts, f fact) bool {
	return r.ancestor[f.existence()] != "" && side[f.existence()] == ""
}

// checkComplete checks that each effect of the lost side is present or an open item, and that no item is false.
func (r *walkRun) checkComplete(stage string, now facts, items []ceremony.OpenItem) {
	var lacking []fact
	for _, f := range r.lost.differences(now) {
		changedThere := r.lost[f] != r.ancestor[f]
		if changedThere || r.undecidable() || r.conflicting() || r.deletedIn(r.survivor, f) && r.editedThere(f) {
			lacking = append(lacking, f)
		}
		switch {
		case !changedThere, slices.ContainsFunc(items, f.namedBy):
		case f.class == current && (r.survivor[f] != r.ancestor[f] || r.manual):
		case f.isRequest() && now[f] == "" && len(r.closedHere) > 0: // The survivor blocks it in another way.
		case r.deletedIn(r.survivor, f) && f.class != retained: // An edit of a deleted resource is moot.
		case now[f] == "PendingDeletion" && r.lost[f] == "Disabled", now[f] == "Destroyed": // These hide the state.
		case r.deletedIn(r.lost, f) && now[fact{attribute, f.resource, ".DeletionDate"}] != "": // It is under way.
		default:
			r.fail(stage, "dropped silently", f, now)
		}
	}
	if r.conflicting() { // An item may also report that the survivor's change lost.
		lacking = append(lacking, r.survivor.differences(now)...)
	}
	for _, item := range items {
		if stage != "merged" && strings.Contains(item.How, "Dismiss this item") {
			continue // It was true, and says that it does not close by itself.
		}
		if !slices.ContainsFunc(lacking, func(f fact) bool { return f.namedBy(item) }) {
			r.t.Errorf("%s: false item: %v", stage, item)
		}
	}
}

func (all facts) number(f fact) int {
	n, _ := strconv.Atoi(all[f])
	return n
}

// checkSafe checks what holds even after every item was accepted.
func (r *walkRun) checkSafe(stage string, now facts, items []ceremony.OpenItem) {
	for _, f := range r.survivor.differences(now) {
		switch {
		case f.class == retained && now[f] == "", f.class == retention && now.number(f) < r.survivor.number(f):
			r.fail(stage, "destroys more", f, now)
		case f.isRequest() && slices.Contains(r.closedHere, f):
			r.fail(stage, "reopened", f, now)
		case r.lost[f] != r.ancestor[f] && r.lost[f] != r.survivor[f]: // The lost side's change won.
		case r.deletedIn(r.lost, f) && !r.deletedIn(r.survivor, f): // It was disabled instead of deleted.
		case f.isRequest() && r.ancestor[f] == "" && now[f] == "" && len(r.closedThere) > 0: // Less access won.
		case (r.conflicting() || r.undecidable()) && slices.ContainsFunc(items, f.namedBy): // It lost, and is reported.
		case f.field == ".ExpirationModel" && r.conflicting(): // It describes the current version, which was merged.
		case r.survivor[f] != r.ancestor[f]:
			r.fail(stage, "the survivor's change was undone", f, now)
		case r.survivor[f] != "":
			r.fail(stage, "changed by neither side", f, now)
		}
	}
}

// checkWithoutConsent checks what the merge does by itself.
func (r *walkRun) checkWithoutConsent(now facts, items []ceremony.OpenItem) {
	for _, f := range r.survivor.differences(now) {
		if f.class == access && now[f] != "" {
			r.fail("merged", "allowed without consent", f, now)
		}
	}
	if len(r.there) == 0 || r.undecidable() {
		return
	}
	want := r.there[0].outcome
	for _, f := range r.ancestor.differences(r.lost) {
		// A certificate that the survivor issued is its own change, so an item suffices.
		if f.isRequest() && r.lost[f] == "" && now[f] != "" && want != reported && f.field != "any certificate" {
			r.fail("merged", "revocation not repeated", f, now)
		}
		if f.class == retention && now[f] != "" && now.number(f) < r.lost.number(f) {
			r.fail("merged", "the lower limit won", f, now)
		}
	}
	manual := slices.ContainsFunc(items, func(item ceremony.OpenItem) bool { return !item.Acceptable })
	if want == offered && len(r.here) > 0 && r.here[0] != rekeyChange {
		manual = false // The survivor's write of the record may have been a revocation that left it as it was.
	}
	if r.strict && (want == applied && len(items) > 0 || want == offered && (manual || len(items) == 0)) {
		r.t.Errorf("the change must be %s", want)
	}
}

// checkItemCount finds a false item beside a true one for the same resource, which checkComplete cannot tell apart.
func (r *walkRun) checkItemCount(items []ceremony.OpenItem) {
	if len(r.there) != 1 || r.there[0] == rekeyChange || r.undecidable() || r.conflicting() {
		return
	}
	switch c := r.there[0]; {
	case len(r.here) == 0:
		c.alone = new(len(items))
	case c.alone != nil && *c.alone > 0 && r.here[0] != c && len(items) > *c.alone:
		r.t.Errorf("the survivor's change raised the number of items from %d to %d", *c.alone, len(items))
	}
}
