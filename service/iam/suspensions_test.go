package iam_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/iam"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

// leaver is a user who may do everything, in an account with the roles first and second.
type leaver struct {
	*st.World
	t   *testing.T
	ann st.Credentials
}

func newLeaver(t *testing.T) *leaver { return newLeaverAt(t, level.Newest) }

func newLeaverAt(t *testing.T, taken uint32) *leaver {
	w := st.NewWorldAt(t, taken, st.Options{})
	for _, name := range []string{"first", "second"} {
		w.NewRole(t, name, st.TrustPolicy(st.IAMARN(st.AliceID, "root")), st.AllowAll)
	}
	return &leaver{w, t, w.NewUser(t, "ann", st.AllowAll)}
}

func (l *leaver) access(op *kms.Operation, name string) *kms.AccessAnswer {
	l.t.Helper()
	return l.Must(l.t, l.Alice, op, &kms.AccessRequest{Name: name}).(*kms.AccessAnswer)
}

func (l *leaver) in(s *kms.SessionAnswer, op *kms.Operation, request any) any {
	l.t.Helper()
	answer, err := st.DoWithProof(l.Node, st.Bearer(s.SessionToken), op, request)
	if err != nil {
		l.t.Fatal(err)
	}
	return answer
}

func assumeRequest(account, role string) *kms.AssumeRoleRequest {
	return &kms.AssumeRoleRequest{RoleARN: st.IAMARN(account, "role/"+role), RoleSessionName: "session"}
}

func (l *leaver) chain(who st.Credentials) (first, second *kms.SessionAnswer) {
	l.t.Helper()
	first = l.Assume(l.t, who, assumeRequest(st.AliceID, "first"))
	return first, l.in(first, kms.OpAssumeRole, assumeRequest(st.AliceID, "second")).(*kms.SessionAnswer)
}

func (l *leaver) want(code kms.Code, sessions ...*kms.SessionAnswer) {
	l.t.Helper()
	for _, s := range sessions {
		st.Want(l.t, s.AssumedRoleARN, st.WhoAmI(l.Node, s), code)
	}
}

// issuedBy returns a session without the fields that an earlier release did not know.
func (l *leaver) issuedBy(release int, a *kms.SessionAnswer) *kms.SessionAnswer {
	l.t.Helper()
	view := l.Catalog.View()
	opened, ok := view.Session(string(a.SessionToken))
	if !ok {
		l.t.Fatalf("the token of %s does not open", a.AssumedRoleARN)
	}

	s := *opened
	if release < 6 {
		s.Via = nil
	}
	if release < 5 {
		s.Origin, s.Links = nil, nil
	}
	token, err := view.SealSession(&s)
	st.Want(l.t, "sealing", err, "")
	return &kms.SessionAnswer{SessionToken: kms.SensitiveString(token), AssumedRoleARN: a.AssumedRoleARN}
}

func (l *leaver) deleteAnn() {
	l.Must(l.t, l.Alice, kms.OpDeleteAccessKey,
		&kms.DeleteAccessKeyRequest{Name: "ann", AccessKeyID: l.ann.AccessKeyID})
	inline := l.Must(l.t, l.Alice, kms.OpListUserPolicies, &kms.IdentityRequest{Name: "ann"})
	l.Must(l.t, l.Alice, kms.OpDeleteUserPolicy,
		&kms.DeleteInlinePolicyRequest{Name: "ann", PolicyName: inline.(*kms.ListInlinePoliciesAnswer).PolicyNames[0]})
	l.Must(l.t, l.Alice, kms.OpDeleteUser, &kms.IdentityRequest{Name: "ann"})
}

func TestEachSuspensionEndsEarlierSessions(t *testing.T) {
	l := newLeaver(t)
	bystander := l.Assume(t, l.Alice, assumeRequest(st.AliceID, "second"))
	for _, name := range []string{"ann", "ANN", "role/first", "first"} { // The clock stands still.
		first, second := l.chain(l.ann)
		l.want("", first, second)
		if a := l.access(kms.OpSuspendAccess, name); !a.Identity.Suspended {
			t.Errorf("%+v", a)
		}
		l.want(kms.CodeUnauthenticated, first, second)
		if l.access(kms.OpResumeAccess, name).Unchanged || !l.access(kms.OpResumeAccess, name).Unchanged {
			t.Error("only the first resume changes something")
		}
		l.want(kms.CodeUnauthenticated, first, second)
		l.want("", bystander)
	}
}

func TestDeletingAUserEndsItsRoleSessions(t *testing.T) {
	for _, suspendFirst := range []bool{true, false} {
		l := newLeaver(t)
		first, second := l.chain(l.ann)
		bystander := l.Assume(t, l.Alice, assumeRequest(st.AliceID, "second"))
		if suspendFirst {
			l.access(kms.OpSuspendAccess, "ann")
		}

		l.deleteAnn()
		l.want(kms.CodeUnauthenticated, first, second)
		if _, members := l.State().Scope(l.Catalog.View().IDs().SuspensionsOf(st.AliceID)); members != 0 {
			t.Errorf("got %d suspensions toward the limit, want none", members)
		}

		_, namesake := l.chain(l.NewUser(t, "ann", st.AllowAll))
		l.want("", namesake, bystander)
		l.want(kms.CodeUnauthenticated, first, second)
	}
}

func TestDeletingAnAccessKeyEndsNoRoleSession(t *testing.T) {
	l := newLeaver(t)
	first, second := l.chain(l.ann)
	l.Must(t, l.Alice, kms.OpDeleteAccessKey, &kms.DeleteAccessKeyRequest{Name: "ann", AccessKeyID: l.ann.AccessKeyID})
	l.want("", first, second)
}

func TestDeletingARoleEndsTheRestOfItsChains(t *testing.T) {
	l := newLeaver(t)
	_, chained := l.chain(l.ann)
	direct := l.Assume(t, l.ann, assumeRequest(st.AliceID, "second"))

	inline := l.Must(t, l.Alice, kms.OpListRolePolicies, &kms.IdentityRequest{Name: "first"})
	l.Must(t, l.Alice, kms.OpDeleteRolePolicy, &kms.DeleteInlinePolicyRequest{Name: "first",
		PolicyName: inline.(*kms.ListInlinePoliciesAnswer).PolicyNames[0]})
	l.Must(t, l.Alice, kms.OpDeleteRole, &kms.IdentityRequest{Name: "first"})
	l.want(kms.CodeUnauthenticated, chained)
	l.want("", direct)
}

// Release 9 left the sessions of a deleted user valid.
func TestSuspendingADeletedUser(t *testing.T) {
	l := newLeaver(t)
	first, _ := l.chain(l.ann)
	first = l.issuedBy(4, first)
	l.deleteAnn()
	ref := l.Catalog.View().IDs().Suspension(st.AliceID, "", kms.IdentityKey(kms.TypeUser, "ann"))
	ended, err := l.Catalog.View().Delete(ref, &kms.Suspension{Schema: 1})
	st.Want(t, "removing the record that ends the sessions", err, "")
	l.Commit(&fsm.Txn{ID: st.NewTxnID(), Event: "test.deleted", Based: l.Cluster.Now(), Writes: []fsm.Write{ended}})

	l.want("", first)
	l.Must(t, l.Alice, kms.OpSuspendAccess, &kms.AccessRequest{Name: "user/ann", Deleted: true})
	l.want(kms.CodeUnauthenticated, first)
}

func TestSuspendRefusals(t *testing.T) {
	l := newLeaver(t)
	l.NewUser(t, "first", "")
	helpdesk := l.NewUser(t, "helpdesk", st.Permit("iam:SuspendAccess", st.IAMARN(st.AliceID, "user/*")))
	for q, code := range map[kms.AccessRequest]kms.Code{
		{}:                                    kms.CodeValidation,
		{Name: "root"}:                        kms.CodeValidation,
		{Name: st.IAMARN(st.AliceID, "root")}: kms.CodeValidation,
		{Name: "first"}:                       kms.CodeValidation,
		{Name: "gone", Deleted: true}:         kms.CodeValidation,
		{Name: "ann", Issuer: "auth/jwt"}:     kms.CodeValidation,
		{Name: kms.UUID([16]byte{1}), Issuer: "auth/a"}: kms.CodeNotFound,
		{Name: "anne"}:                          kms.CodeNotFound,
		{Name: "role/ann"}:                      kms.CodeNotFound,
		{Name: "user/team/ann"}:                 kms.CodeNotFound,
		{Name: st.IAMARN(st.BobID, "user/ann")}: kms.CodeNotFound,
		{Name: "ann", Issuer: st.IssuerURL}:     kms.CodeNotFound,

		{Name: "ann", Issuer: st.IAMARN(st.BobID, "oidc-provider/a"), Deleted: true}: kms.CodeInvalidARN,
	} {
		l.WantRefused(t, fmt.Sprint(q), l.As(l.Alice), kms.OpSuspendAccess, &q, code)
	}
	for name, code := range map[string]kms.Code{"second": kms.CodeAccessDenied, "first": kms.CodeValidation} {
		l.WantRefused(t, name, l.As(helpdesk), kms.OpSuspendAccess, &kms.AccessRequest{Name: name}, code)
	}
	_, session := l.chain(l.ann)
	l.Must(t, l.Bob, kms.OpSuspendAccess, &kms.AccessRequest{Name: "user/ann", Deleted: true})
	l.want("", session)
	ann := &kms.AccessRequest{Name: "ann"}
	l.Must(t, helpdesk, kms.OpSuspendAccess, ann)
	l.WantRefused(t, "resume", l.As(helpdesk), kms.OpResumeAccess, ann, kms.CodeAccessDenied)
}

func TestLaggingNodeCommitsNothingForASuspendedOrigin(t *testing.T) {
	l := newLeaver(t)
	_, session := l.chain(l.ann)
	lagging := l.Cluster.Node(st.Options{})
	lagging.Lag(true)
	l.access(kms.OpSuspendAccess, "ann")
	_, err := st.DoWithProof(lagging, st.Bearer(session.SessionToken), kms.OpCreateGroup,
		&kms.CreateGroupRequest{Name: "late"})
	st.Want(t, "CreateGroup", err, kms.CodeUnauthenticated)
}

func TestSuspendListsCredentialsCreatedForOthers(t *testing.T) {
	l := newLeaver(t)
	l.NewUser(t, "app", "")
	l.Must(t, l.Alice, kms.OpUpdateRole, &kms.UpdateRoleRequest{Name: "second", RoleID: new("id")})
	_, session := l.chain(l.ann)
	key := l.in(session, kms.OpCreateAccessKey, &kms.IdentityRequest{Name: "app"}).(*kms.AccessKeyAnswer)
	l.in(session, kms.OpCreateSecretID, &kms.CreateSecretIDRequest{Name: "second"})
	l.in(session, kms.OpCreateKMIPClient, &kms.CreateKMIPClientRequest{Name: "db", Scope: "db",
		Certificate: st.CertificatePEM(st.KMIPCertificate(st.AliceID, "db", time.Now().AddDate(500, 0, 0)))})
	own := l.in(session, kms.OpDescribeAccess, &kms.AccessRequest{}).(*kms.AccessAnswer)
	if len(own.Credentials) != 1 || own.Credentials[0].ID != session.AccessKeyID {
		t.Errorf("a session sees %+v", own)
	}
	if a := l.Must(t, l.ann, kms.OpDescribeAccess, &kms.AccessRequest{}).(*kms.AccessAnswer); len(a.Created) > 0 {
		t.Errorf("without a permission: %+v", a)
	}
	if a := l.access(kms.OpDescribeAccess, "ann"); a.Credentials[0].LastUsedAt == nil {
		t.Errorf("no last use: %+v", a)
	}
	for _, name := range []string{"ann", "first"} {
		a := l.access(kms.OpSuspendAccess, name)
		var got []string
		for _, c := range a.Created {
			got = append(got, c.Status+" "+c.Type)
		}
		if !slices.Equal(got, []string{"active access key", "active KMIP certificate", "active secret ID"}) ||
			a.Created[0].ID != key.AccessKey.AccessKeyID || len(a.NotTraced) != 1 {
			t.Errorf("%s: %+v", name, a)
		}
	}
	if a := l.access(kms.OpSuspendAccess, "app"); len(a.Created) > 0 || a.Credentials[1].Status != "suspended" {
		t.Errorf("%+v", a)
	}
}

func TestSuspendNamesWhatPredatesLevel5(t *testing.T) {
	l := newLeaverAt(t, fsm.FirstLevel)
	app := l.NewUser(t, "app", "")
	l.Touch(t, func(ids catalog.IDs) fsm.Ref { return ids.Credential(app.AccessKeyID) },
		func(body any) { body.(*kms.Credential).CreatedBy = "" })
	first, second := l.chain(l.ann)
	first, second = l.issuedBy(4, first), l.issuedBy(4, second)
	l.Advance(time.Second)
	l.TakeLevel()
	later := l.in(first, kms.OpAssumeRole, assumeRequest(st.AliceID, "second")).(*kms.SessionAnswer)
	said := strings.Join(l.access(kms.OpSuspendAccess, "ann").NotTraced, "\n")
	if !strings.Contains(said, "role revoke-sessions") || !strings.Contains(said, "creator of 1 other credential") {
		t.Error(said)
	}
	l.want(kms.CodeUnauthenticated, first, later)
	l.want("", second)
	l.access(kms.OpSuspendAccess, "first")
	l.want(kms.CodeUnauthenticated, second)
}

func TestAuditRecordHidesTheNameOfAnotherAccountsOrigin(t *testing.T) {
	l := newLeaver(t)
	l.Must(t, l.Bob, kms.OpCreateRole, &kms.CreateRoleRequest{Name: "guest",
		AssumeRolePolicyDocument: st.TrustPolicy(st.IAMARN(st.AliceID, "root"))})
	_, own := l.chain(l.ann)
	guest := l.in(own, kms.OpAssumeRole, assumeRequest(st.BobID, "guest")).(*kms.SessionAnswer)
	for s, named := range map[*kms.SessionAnswer]bool{own: true, guest: false} {
		l.want("", s)
		line, _ := json.Marshal(l.Records()[len(l.Records())-1])
		if !strings.Contains(string(line), "AIDA") || strings.Contains(string(line), "user/ann") != named {
			t.Errorf("%s", line)
		}
	}
}

func TestOnlyEndedSuspensionsAreSwept(t *testing.T) {
	l := newLeaver(t)
	for _, name := range []string{"ann", "first", "second"} {
		l.access(kms.OpSuspendAccess, name)
	}
	l.access(kms.OpResumeAccess, "first")
	for _, want := range []int{3, 2} {
		l.Advance(20 * 24 * time.Hour)
		if err := new(iam.Sweeper).Sweep(t.Context(), l.Service.Gate); err != nil {
			t.Fatal(err)
		}
		if got := 3 - len(l.State().Deleted(fsm.KindSuspension)); got != want {
			t.Errorf("%d records, want %d", got, want)
		}
		var names []string
		for q := (&kms.ListRequest{Limit: 1}); q.Marker != "" || names == nil; {
			page := l.Must(t, l.Alice, kms.OpListSuspensions, q).(*kms.ListSuspensionsAnswer)
			names, q.Marker = append(names, page.Identities[0].Name), page.NextMarker
		}
		if slices.Sort(names); !slices.Equal(names, []string{"ann", "second"}) {
			t.Error(names)
		}
	}
}

// A rejoin can bring a suspension's record without the flag in the user's, and even without the user.
func TestSuspensionRecordAloneStopsAUser(t *testing.T) {
	l := newLeaver(t)
	for _, name := range []string{"ann", "bea"} {
		v := l.Catalog.View()
		s := &kms.Suspension{Schema: 1, Account: st.AliceID, Name: kms.IdentityKey(kms.TypeUser, name), Since: 1}
		write, err := v.Put(v.IDs().Suspension(s.Account, "", s.Name), s)
		st.Want(t, "Put", err, "")
		l.Commit(&fsm.Txn{ID: st.NewTxnID(), Event: "test", Based: l.Now(), Writes: []fsm.Write{write}})
		st.Want(t, "CatchUp", l.CatchUp(t.Context()), "")
	}
	l.WantRefused(t, "ann", l.As(l.ann), kms.OpGetCallerIdentity, &kms.Empty{}, kms.CodeUnauthenticated)
	l.chain(l.NewUser(t, "bea", st.AllowAll))
}

func TestOnlyAnAuthorizedCallerLearnsTheOwnerOfAKey(t *testing.T) {
	l := newLeaver(t)
	for _, who := range []st.Credentials{l.Bob, l.NewUser(t, "guest", `{"Version":"2012-10-17","Statement":[
		{"Effect":"Allow","Action":"iam:SuspendAccess","Resource":"arn:aws:iam::*:role/*"}]}`)} {
		_, err := l.Node.Do(who, kms.OpSuspendAccess, &kms.AccessRequest{Name: l.ann.AccessKeyID})
		st.Want(t, "another's access key", err, kms.CodeNotFound)
	}
}
