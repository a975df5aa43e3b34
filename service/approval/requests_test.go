package approval_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestMain(m *testing.M) { st.Main(m) }

type world struct {
	*st.World
	t           *testing.T
	root, alice st.Caller
}

func newWorld(t *testing.T) *world {
	w, alice := st.AliceWorld(t, st.TwoRegions)
	return &world{w, t, w.As(w.Root), alice}
}

// newGuardedWorld has approvals on, and Alice's secret kv/db with two versions.
func newGuardedWorld(t *testing.T) *world {
	w := newWorld(t)
	w.put("kv/db", 2)
	w.EnableApprovals(t)
	return w
}

func (w *world) caller(who st.Credentials, region string) st.Caller {
	as := *w.World
	as.Alice = who
	return as.In(region)
}

func (w *world) put(name string, times int) {
	w.t.Helper()
	for n := range times {
		w.alice.Must(w.t, kms.OpPutSecret, st.PutSecretRequest(name, "", n+1))
	}
}

// pass advances the time and runs the leader's jobs.
func (w *world) pass(d time.Duration) {
	w.t.Helper()
	w.Advance(d)
	st.Want(w.t, "sweep", w.SweepApprovals(w.t.Context()), "")
	w.MustRunDue(w.t)
}

// refused sends a request that needs approval, and returns the ID that the error names.
func (w *world) refused(do st.Caller, op *kms.Operation, request any) string {
	w.t.Helper()
	_, err := do(op, request)
	return st.ApprovalID(w.t, err)
}

// approve has a request refused and then approved.
func (w *world) approve(do st.Caller, op *kms.Operation, request any) string {
	w.t.Helper()
	id := w.refused(do, op, request)
	w.root.Approve(w.t, id, "a", "b")
	return id
}

// signAll submits the approvals of all pending requests, and returns the last.
func (w *world) signAll(names ...string) (q *ceremony.SignApprovalsRequest) {
	w.t.Helper()
	for _, name := range names {
		q = st.SignApprovals(w.root.Approvals(w.t), name, true)
		w.root.Must(w.t, kms.OpApproveRequests, q)
	}
	return q
}

func (w *world) rejectAll() {
	w.root.Must(w.t, kms.OpRejectRequests, st.SignApprovals(w.root.Approvals(w.t), "c", false))
}

// wantNoReplay checks that an old signature does not count for the only pending request.
func (w *world) wantNoReplay(old *ceremony.SignApprovalsRequest) {
	w.t.Helper()
	w.WantRefused(w.t, "old ID", w.root, kms.OpApproveRequests, old, kms.CodeNotFound)
	q := &ceremony.SignApprovalsRequest{IDs: []string{w.root.Approvals(w.t).Requests[0].ID}, Signature: old.Signature}
	w.WantRefused(w.t, "new ID", w.root, kms.OpApproveRequests, q, kms.CodeInvalidSignature)
}

func (w *world) wantRecords(want int) {
	w.t.Helper()
	n := 0
	w.State().Ascend(fsm.KindApproval, "", func(fsm.ID, fsm.Record) bool { n++; return true })
	if n != want {
		w.t.Fatalf("%d requests are stored, want %d", n, want)
	}
}

func (w *world) wantKey(id string, exists bool) {
	w.t.Helper()
	if got := st.KeyOn(w.t, w.Node, id) != nil; got != exists {
		w.t.Fatalf("the key exists: %t, want %t", got, exists)
	}
}

func versions(name string, numbers ...int) *kms.SecretVersionsRequest {
	return &kms.SecretVersionsRequest{Name: name, Versions: numbers}
}

func keep(name string, n int) *kms.UpdateSecretRequest {
	return &kms.UpdateSecretRequest{Name: name, MaxVersions: &n}
}

var db = &kms.SecretRequest{Name: "kv/db"}

func TestOnlyDistinctApproversCount(t *testing.T) {
	w := newGuardedWorld(t)
	id := w.refused(w.alice, kms.OpDestroySecret, db)
	w.WantRefused(t, "same key", w.root, kms.OpApproveRequests, w.signAll("a"), kms.CodeInvalidState)
	for what, sign := range map[string]func(*ceremony.ApprovalsAnswer) (name string, approve bool){
		"stranger":      func(*ceremony.ApprovalsAnswer) (string, bool) { return "d", true },
		"rejection":     func(*ceremony.ApprovalsAnswer) (string, bool) { return "b", false },
		"other epoch":   func(a *ceremony.ApprovalsAnswer) (string, bool) { a.Epoch++; return "b", true },
		"other cluster": func(a *ceremony.ApprovalsAnswer) (string, bool) { a.ClusterID += "0"; return "b", true },
		"other effects": func(a *ceremony.ApprovalsAnswer) (string, bool) {
			a.Requests[0].Effects = nil
			return "b", true
		},
	} {
		a := w.root.Approvals(t)
		name, approve := sign(a)
		w.WantRefused(t, what, w.root, kms.OpApproveRequests, st.SignApprovals(a, name, approve),
			kms.CodeInvalidSignature)
	}
	if again := w.refused(w.alice, kms.OpDestroySecret, db); again != id {
		t.Errorf("a retry created request %s besides %s", again, id)
	}
	w.signAll("b")
	w.alice.Must(t, kms.OpDestroySecret, db)
	if last := fmt.Sprint(w.Records()[w.RecordCount()-1]); !strings.Contains(last, "approvalRequest:"+id) {
		t.Errorf("the audit record does not name the approval: %s", last)
	}
}

func TestAnApprovalEnds(t *testing.T) {
	for name, end := range map[string]func(*world){
		"used": func(w *world) {
			w.alice.Must(w.t, kms.OpUpdateSecret, keep("kv/db", 1))
			w.alice.Must(w.t, kms.OpUpdateSecret, keep("kv/db", 0))
		},
		"rejected":      (*world).rejectAll,
		"expired":       func(w *world) { w.Advance(72 * time.Hour) },
		"new approvers": func(w *world) { w.EnableApprovals(w.t) },
		"off and on":    func(w *world) { w.disable(); w.EnableApprovals(w.t) },
	} {
		t.Run(name, func(t *testing.T) {
			w := newGuardedWorld(t)
			w.refused(w.alice, kms.OpUpdateSecret, keep("kv/db", 1))
			old := w.signAll("a", "b")
			end(w)
			w.refused(w.alice, kms.OpUpdateSecret, keep("kv/db", 1))
			w.wantNoReplay(old)
			w.pass(71 * time.Hour)
			w.wantRecords(1)
			w.pass(time.Hour)
			w.wantRecords(0)
		})
	}
}

func (w *world) disable() {
	w.root.Must(w.t, kms.OpDisableApprovals, &ceremony.KeySharesRequest{KeyShares: []kms.SensitiveString{w.KeyShare()}})
}

func TestAnApprovalIsBoundToItsParameters(t *testing.T) {
	w := newGuardedWorld(t)
	w.put("kv/other", 1)
	w.In(st.SecondRegion).Must(t, kms.OpPutSecret, st.PutSecretRequest("kv/db", "", 1))
	w.approve(w.alice, kms.OpDestroySecretVersions, versions("kv/db", 1))
	w.refused(w.alice, kms.OpDestroySecretVersions, versions("kv/db", 2))
	w.refused(w.alice, kms.OpDestroySecretVersions, versions("kv/db", 1, 2))
	w.refused(w.alice, kms.OpDestroySecretVersions, versions("kv/other", 1))
	w.refused(w.In(st.SecondRegion), kms.OpDestroySecretVersions, versions("kv/db", 1))
	w.approve(w.alice, kms.OpUpdateSecret, keep("kv/db", 5))
	w.refused(w.alice, kms.OpUpdateSecret, keep("kv/db", 4))

	w.approve(w.alice, kms.OpDestroySecret, db)
	w.put("kv/db", 1) // The approvers have not seen this version.
	w.approve(w.alice, kms.OpDestroySecret, db)
	w.alice.Must(t, kms.OpDestroySecret, db)
	w.put("kv/db", 1) // This is another secret with the same name.
	w.refused(w.alice, kms.OpDestroySecretVersions, versions("kv/db", 1))
}

func TestAnApprovalDoesNotFollowAnAlias(t *testing.T) {
	w := newGuardedWorld(t)
	old, current := w.alice.NewKey(t, &kms.CreateKeyRequest{AliasName: "alias/a"}).KeyID, w.CreateKey(w.Alice)
	w.markImported(st.AliceScope, old)
	w.markImported(st.AliceScope, current)
	q := &kms.DeleteImportedKeyMaterialRequest{KeyID: "alias/a"}
	w.approve(w.alice, kms.OpDeleteImportedKeyMaterial, q)
	w.alice.Must(t, kms.OpUpdateAlias, &kms.UpdateAliasRequest{AliasName: "alias/a", TargetKeyID: current})
	w.refused(w.alice, kms.OpDeleteImportedKeyMaterial, q)
	w.alice.Must(t, kms.OpDeleteImportedKeyMaterial, &kms.DeleteImportedKeyMaterialRequest{KeyID: old})
	w.alice.WantState(t, old, kms.StatePendingImport)
}

func (w *world) bearer(token kms.SensitiveString) st.Caller {
	return func(op *kms.Operation, q any) (any, error) { return st.DoWithProof(w.Node, st.Bearer(token), op, q) }
}

func TestAnApprovalIsBoundToItsCallerAcrossLogins(t *testing.T) {
	w := newGuardedWorld(t)
	all := st.Permit("*", "*")
	ann, ben := w.NewUser(t, "ann", all), w.NewUser(t, "ben", all)
	role := w.NewRole(t, "admin", st.TrustPolicy(st.AliceRoot), all)
	login := func(who st.Credentials, name string) st.Caller {
		return w.bearer(w.Assume(t, who, &kms.AssumeRoleRequest{RoleARN: role, RoleSessionName: name}).SessionToken)
	}
	w.approve(w.As(ann), kms.OpDestroySecretVersions, versions("kv/db", 1))
	for _, other := range []st.Caller{w.alice, w.As(ben), login(ann, "ann")} {
		w.refused(other, kms.OpDestroySecretVersions, versions("kv/db", 1))
	}
	session := w.SessionToken(t, w.NewAccessKey(t, "ann"), nil)
	w.bearer(session.SessionToken).Must(t, kms.OpDestroySecretVersions, versions("kv/db", 1))

	w.approve(login(ann, "monday"), kms.OpDestroySecret, db)
	w.refused(login(ben, "monday"), kms.OpDestroySecret, db)
	login(ann, "tuesday").Must(t, kms.OpDestroySecret, db)
}

func TestRightsAreCheckedFirst(t *testing.T) {
	w := newGuardedWorld(t)
	ann := w.As(w.NewUser(t, "ann", st.Permit("kms:*", "*")))
	w.WantRefused(t, "no right", ann, kms.OpDestroySecret, db, kms.CodeAccessDenied)
	w.PutPolicy(t, "user/", "ann", st.Permit("*", "*"))
	w.approve(ann, kms.OpDestroySecret, db)
	w.PutPolicy(t, "user/", "ann", st.Permit("kms:*", "*"))
	w.WantRefused(t, "right withdrawn", ann, kms.OpDestroySecret, db, kms.CodeAccessDenied)
}

func (w *world) on(n *st.Node) st.Caller {
	return func(op *kms.Operation, q any) (any, error) { return n.Do(w.Alice, op, q) }
}

func TestRaces(t *testing.T) {
	w := newGuardedWorld(t)
	n := w.Cluster.Node(st.TwoRegions)
	rival, q := w.on(n), keep("kv/db", 1)

	var first string
	n.SetFaults(st.BeforeFirstProposal(func() { first = w.refused(w.alice, kms.OpUpdateSecret, q) }))
	if second := w.refused(rival, kms.OpUpdateSecret, q); first != second {
		t.Fatalf("two refusals name the requests %s and %s", first, second)
	}

	n.SetFaults(st.BeforeFirstProposal(func() { w.signAll("a") }))
	_, err := n.Do(w.Root, kms.OpApproveRequests, st.SignApprovals(w.root.Approvals(t), "b", true))
	st.Want(t, "two signatures", err, "")

	n.SetFaults(st.BeforeFirstProposal(func() { // Only one of two retries gets the approval.
		w.alice.Must(t, kms.OpUpdateSecret, q)
		w.alice.Must(t, kms.OpUpdateSecret, keep("kv/db", 0))
	}))
	w.approve(rival, kms.OpUpdateSecret, q)

	n.SetFaults(st.BeforeFirstProposal(w.rejectAll))
	w.refused(rival, kms.OpUpdateSecret, q)
}

func TestAnIdempotentRetryNeedsNoSecondApproval(t *testing.T) {
	w := newGuardedWorld(t)
	var retry st.Caller = func(op *kms.Operation, q any) (any, error) {
		call := st.Call(w.Alice, op, q)
		call.IdempotencyKey = "0123456789abcdef"
		return w.Service.Do(t.Context(), call)
	}
	w.approve(retry, kms.OpDestroySecret, db)
	retry.Must(t, kms.OpDestroySecret, db)
	w.put("kv/db", 1)
	retry.Must(t, kms.OpDestroySecret, db)
	w.alice.WantSecret(t, "kv/db", 1, 1)
	w.wantRecords(0)
}

func TestLaggingNodes(t *testing.T) {
	w := newWorld(t)
	w.put("kv/db", 1)
	key := w.CreateKey(w.Alice)
	w.ScheduleDeletion(t, key, 7)
	w.Advance(8 * st.Day)
	w.put("kv/db", 1)
	n, leader := w.LaggingNode(t), w.LaggingNode(t)
	w.EnableApprovals(t)
	st.Want(t, "scheduler", leader.RunDue(t.Context()), "")
	w.wantKey(key, true)
	w.approve(w.on(n), kms.OpDestroySecret, db) // The node has not seen that approvals are on.
	w.on(n).Must(t, kms.OpDestroySecret, db)    // It has not seen the signatures.
}

func TestRequestsAreBounded(t *testing.T) {
	w := newGuardedWorld(t)
	var user st.Caller
	for i := range limits.AccountApprovals.Max / limits.CallerApprovals.Max {
		user = w.As(w.NewUser(t, fmt.Sprint("user", i), st.Permit("*", "*")))
		for n := range limits.CallerApprovals.Max {
			w.refused(user, kms.OpUpdateSecret, keep("kv/db", n+1))
		}
		w.WantRefused(t, "full caller", user, kms.OpDestroySecret, db, kms.CodeApprovalRequired)
	}
	w.approve(user, kms.OpUpdateSecret, keep("kv/db", 1))
	w.WantRefused(t, "full account", w.alice, kms.OpDestroySecret, db, kms.CodeApprovalRequired)
	w.refused(w.As(w.Bob), kms.OpUpdateSecret, keep("kv/db", 1))
	w.wantRecords(limits.AccountApprovals.Max + 1)
	w.pass(72 * time.Hour)
	w.wantRecords(0)
}

func TestARequestContainsNoValue(t *testing.T) {
	w := newGuardedWorld(t)
	q := &kms.ImportSecretRequest{Name: "kv/new", MaxVersions: new(1), Versions: []kms.ImportedSecretVersion{
		{Version: 1, Value: []byte(`{"a":"` + st.Message + `"}`), CreatedAt: kms.Time(1e12)}}}
	w.approve(w.alice, kms.OpImportSecret, q)
	w.refused(w.alice, kms.OpDestroySecret, db)
	text := fmt.Appendf(w.Lines(), "%+v", w.root.Approvals(t))
	w.State().Ascend(fsm.KindApproval, "", func(id fsm.ID, _ fsm.Record) bool {
		body, err := w.Catalog.View().Open(fsm.Ref{Kind: fsm.KindApproval, ID: id})
		st.Want(t, "open", err, "")
		text = fmt.Appendf(text, "%+v", body)
		return true
	})
	for _, secret := range []string{st.Message, "secret number", string(w.KeyShare())} {
		if st.ContainsSecret(text, secret) {
			t.Errorf("a request or an audit record contains %q", secret)
		}
	}
}

func TestCancellingADeletionVoidsItsApproval(t *testing.T) {
	w := newGuardedWorld(t)
	key := w.CreateKey(w.Alice)
	date := *w.ScheduleDeletion(t, key, 30).DeletionDate
	old := w.signAll("a", "b")
	w.alice.Must(t, kms.OpCancelKeyDeletion, &kms.KeyRequest{KeyID: key})
	w.pass(st.Day)
	w.Advance(date.Sub(kms.Time(w.Now())) - 7*st.Day)
	if again := w.ScheduleDeletion(t, key, 7).DeletionDate; !again.Equal(date) {
		t.Fatalf("the new date is %s, want %s", again, date)
	}
	w.wantNoReplay(old)
	w.pass(8 * st.Day)
	w.wantKey(key, true)
	w.signAll("a")
	w.pass(st.Day) // The sweep keeps the signatures of an overdue deletion.
	w.signAll("b")
	w.pass(0)
	w.wantKey(key, false)
	w.wantRecords(0)
}

func TestARejectedDeletionStaysHeld(t *testing.T) {
	w := newGuardedWorld(t)
	key := w.CreateKey(w.Alice)
	w.ScheduleDeletion(t, key, 7)
	w.signAll("a", "b")
	w.rejectAll()
	w.pass(8 * st.Day)
	w.WantRefused(t, "approve", w.root, kms.OpApproveRequests, st.SignApprovals(w.root.Approvals(t), "c", true),
		kms.CodeInvalidState)
	w.wantKey(key, true)
}

func TestReleaseDoesNotLiftTheHold(t *testing.T) {
	w := newGuardedWorld(t)
	key := w.CreateKey(w.Alice)
	w.ScheduleDeletion(t, key, 7)
	old := w.signAll("a", "b")
	var backup strings.Builder
	st.Want(t, "save", w.State().WriteSnapshot(&backup), "")
	w.Catalog.Seal()
	st.Restore(t, w.Cluster, []byte(backup.String()))
	w.Unseal()
	w.pass(8 * st.Day)
	w.root.Must(t, kms.OpRelease, &ceremony.ReleaseRequest{Destroy: true})
	w.pass(0)
	w.wantKey(key, true)
	w.wantNoReplay(old)
	w.signAll("a", "b")
	w.pass(0)
	w.wantKey(key, false)
}

func TestOneSignatureCoversManyDeletions(t *testing.T) {
	w := newGuardedWorld(t)
	client := w.As(w.NewKMIPClient(t, w.Alice, "db", st.KMIPScope))
	var key string
	for range ceremony.MaxSignedRequests / 2 {
		key = w.CreateKey(w.Alice)
		w.ScheduleDeletion(t, key, 7)
		client.Must(t, kms.OpDestroyObject, &kms.ObjectRequest{ObjectID: client.Register(t, "")})
	}
	statement := string(w.root.Approvals(t).Statement(true))
	q := w.signAll("a", "b")
	logged := w.Records()[w.RecordCount()-1]["requestParameters"].(map[string]any)
	if len(q.IDs) != ceremony.MaxSignedRequests || logged["statement"] != statement ||
		logged["signature"] != q.Signature || logged["approver"] != "b" {
		t.Errorf("%d requests were signed, and the audit record has %v", len(q.IDs), logged)
	}
	w.pass(6 * st.Day) // An approval does not shorten the waiting period.
	w.alice.Must(t, kms.OpCancelKeyDeletion, &kms.KeyRequest{KeyID: key})
	w.pass(30 * st.Day)
	w.wantKey(key, true)
	if keys, objects := len(w.Keys(t, w.Alice)), len(w.alice.Objects(t)); keys != 2 || objects != 0 {
		t.Errorf("%d keys and %d objects remain, want only the cancelled key and the managed key", keys, objects)
	}
	w.wantRecords(0)
}

func TestConfigurationIsChecked(t *testing.T) {
	w := newGuardedWorld(t)
	type request = ceremony.EnableApprovalsRequest
	for what, change := range map[string]func(*request){
		"one signature": func(q *request) { q.Required = 1 },
		"too many":      func(q *request) { q.Required = 4 },
		"same name":     func(q *request) { q.Approvers[1].Name = "a" },
		"same key":      func(q *request) { q.Approvers[1].PublicKey = q.Approvers[0].PublicKey + " comment" },
		"no shares":     func(q *request) { q.KeyShares = nil },
	} {
		q := st.EnableApprovalsRequest(w.KeyShare())
		change(q)
		w.WantRefused(t, what, w.root, kms.OpEnableApprovals, q, kms.CodeValidation)
	}
	wrong := st.EnableApprovalsRequest(st.New(t).KeyShare())
	w.WantRefused(t, "wrong shares", w.root, kms.OpEnableApprovals, wrong, kms.CodeShareOtherCluster)
	w.WantRefused(t, "wrong shares", w.root, kms.OpDisableApprovals,
		&ceremony.KeySharesRequest{KeyShares: wrong.KeyShares}, kms.CodeShareOtherCluster)
}

func (w *world) expiring(d time.Duration) func(*kms.ImportKeyMaterialRequest) {
	at := w.After(d)
	return func(q *kms.ImportKeyMaterialRequest) { q.ExpirationModel, q.ValidTo = kms.MaterialExpires, at }
}

func TestExceptionsAreListedAndApply(t *testing.T) {
	w := newWorld(t)
	w.put("kv/unlimited", 1)
	key := w.alice.NewKey(t, st.ExternalKey).KeyID
	imp, plain := w.alice.BeginImport(t, key), st.RandomBytes(32)
	imp.Complete(t, plain, w.expiring(2*st.Day))
	w.alice.Must(t, kms.OpUpdateSecret, keep("kv/db", 1))
	reviewed := w.root.Must(t, kms.OpListApprovals, &ceremony.ListApprovalsRequest{Exceptions: true})
	w.alice.Must(t, kms.OpUpdateMount, &kms.UpdateMountRequest{Path: "team", MaxVersions: new(1)})
	q := st.EnableApprovalsRequest(w.KeyShare())
	q.Agreed = reviewed.(*ceremony.ApprovalsAnswer).Exceptions.Digest
	w.WantRefused(t, "changed since the review", w.root, kms.OpEnableApprovals, q, kms.CodeInvalidState)

	got := w.EnableApprovals(t).Exceptions.Items
	if !slices.EqualFunc(got, []string{"key/" + key, "secret/kv/db", "mount/team"}, strings.HasSuffix) {
		t.Errorf("the exceptions are %q", got)
	}
	for _, name := range []string{"kv/db", "team/db"} {
		w.put(name, 2)
		w.WantRefused(t, name, w.alice, kms.OpGetSecret, &kms.GetSecretRequest{Name: name, Version: 1},
			kms.CodeNotFound)
		w.refused(w.alice, kms.OpDestroySecretVersions, versions(name, 2))
	}
	w.refused(w.alice, kms.OpImportKeyMaterial, imp.Request(t, plain, w.expiring(st.Day)))
	imp.Complete(t, plain, w.expiring(3*st.Day))
	w.pass(4 * st.Day)
	if !st.KeyOn(t, w.Node, key).Materials[0].Missing {
		t.Error("the material did not expire")
	}
}
