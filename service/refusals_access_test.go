package service_test

import (
	"encoding/hex"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/oidc/oidctest"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/iam"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

// wantUnchanged checks that each request fails with its code and message, and writes no log entry.
func wantUnchanged(t *testing.T, w *st.World, do st.Caller, cases []st.ErrorCase) {
	t.Helper()
	for _, c := range cases {
		t.Run(c.Name, func(t *testing.T) {
			before := w.State().Index()
			_, err := do(c.Op, c.Request)
			if kms.CodeOf(err) != c.Code || !strings.Contains(err.Error(), c.Message) {
				t.Errorf("got %v, want %s with %q", err, c.Code, c.Message)
			}
			if w.State().Index() != before {
				t.Error("the refused request wrote a log entry")
			}
		})
	}
}

func appRoleRecord(ids catalog.IDs) fsm.Ref {
	return ids.Identity(st.AliceID, kms.IdentityKey(kms.TypeRole, "app"))
}

func TestRoleWithUnreadableTrustPolicyTrustsNobody(t *testing.T) {
	w, _ := st.AliceWorld(t, st.SessionOptions)
	carl := w.As(w.NewCarl(t))
	arn := w.NewRole(t, "app", st.TrustPolicy(st.AliceRoot), st.AllowAll)
	assume := &kms.AssumeRoleRequest{RoleARN: arn, RoleSessionName: "test"}
	carl.Must(t, kms.OpAssumeRole, assume)
	w.Touch(t, appRoleRecord, func(body any) { body.(*kms.Identity).Trust = "{" })
	st.Want(t, "catch up", w.CatchUp(t.Context()), "")
	w.WantRefused(t, "assume", carl, kms.OpAssumeRole, assume, kms.CodeAccessDenied)
}

// Such a session would begin at the time of the revocation, and so outlast its duration.
func TestRoleRevokedInTheFutureIssuesNoSession(t *testing.T) {
	w, alice := st.AliceWorld(t, st.SessionOptions)
	carl := w.As(w.NewCarl(t))
	arn := w.NewRole(t, "app", st.TrustPolicy(st.AliceRoot), st.AllowAll)
	assume := &kms.AssumeRoleRequest{RoleARN: arn, RoleSessionName: "test"}
	w.Touch(t, appRoleRecord, func(body any) { body.(*kms.Identity).ValidFrom = w.After(30 * st.Day).UnixMilli() })
	st.Want(t, "catch up", w.CatchUp(t.Context()), "")
	w.WantRefused(t, "assume", carl, kms.OpAssumeRole, assume, kms.CodeConflict)

	alice.Must(t, kms.OpRevokeSessions, &kms.RevokeSessionsRequest{Name: "app"}) // as the error advises
	carl.Must(t, kms.OpAssumeRole, assume)
}

func TestUnsafeLoginSettingsAreRefused(t *testing.T) {
	w, alice := st.AliceWorld(t, st.Options{})
	w.NewRole(t, "app", st.TrustPolicy(st.AliceRoot), st.AllowAll)
	w.NewCarl(t)
	w.NewKMIPClient(t, w.Alice, "db", st.KMIPScope)
	pem := func(name string) string {
		return st.CertificatePEM(st.KMIPCertificate(st.AliceID, name, st.KMIPExpiry))
	}
	wantUnchanged(t, w, alice, []st.ErrorCase{
		{"role id that is an access key id", kms.OpUpdateRole,
			&kms.UpdateRoleRequest{Name: "app", RoleID: &w.Bob.AccessKeyID}, kms.CodeValidation, "access key"},
		{"use limit without stored tokens", kms.OpUpdateRole,
			&kms.UpdateRoleRequest{Name: "app", TokenUses: new(1)}, kms.CodeValidation, "require token_ttl"},
		{"lifetime above the maximum", kms.OpUpdateRole,
			&kms.UpdateRoleRequest{Name: "app", TokenTTL: new(3600), TokenMaxTTL: new(3599)},
			kms.CodeValidation, "must not be less"},
		{"two KMIP certificates", kms.OpRenewKMIPClient,
			&kms.RenewKMIPClientRequest{Name: "db", Certificate: pem("db") + pem("carl")},
			kms.CodeValidation, "one certificate"},
		{"KMIP certificate for an ordinary user", kms.OpRenewKMIPClient,
			&kms.RenewKMIPClientRequest{Name: "carl", Certificate: pem("carl")}, kms.CodeNotFound, "not a KMIP client"},
	})
}

func TestSessionsCannotExtendThemselves(t *testing.T) {
	w, _ := st.AliceWorld(t, st.SessionOptions)
	session := w.NewSession(t, w.Alice, "app", st.AllowAll)
	child := &iam.ChildRequest{DurationSeconds: 60}
	session.Must(t, kms.OpGetSessionToken, child)
	wantUnchanged(t, w, session, []st.ErrorCase{
		{"child without a duration", kms.OpGetSessionToken, &iam.ChildRequest{}, kms.CodeValidation, "one second"},
		{"renewal without a record", kms.OpRenewOwnSession, &iam.Renewal{}, kms.CodeValidation, "not a stored token"},
	})
	w.Advance(2 * time.Hour) // The node's own clock stays behind, so it still accepts the session.
	wantUnchanged(t, w, session, []st.ErrorCase{
		{"child of an expired session", kms.OpGetSessionToken, child, kms.CodeAccessDenied, "about to expire"},
	})
}

func TestGrantTokensWorkOnlyAsIssued(t *testing.T) {
	w, alice := st.AliceWorld(t, st.TwoRegions)
	genuine := &kms.RetireGrantRequest{GrantToken: w.Grant(t, st.GrantRequest(w.CreateKey(w.Alice))).GrantToken}
	w.WantRefused(t, "another region", w.In(st.SecondRegion), kms.OpRetireGrant, genuine, kms.CodeAccessDenied)

	raw, err := hex.DecodeString(genuine.GrantToken)
	st.Want(t, "decode", err, "")
	plain, err := w.Catalog.View().OpenToken("grant", nil, raw)
	st.Want(t, "open", err, "")
	sealed := func(content []byte) *kms.RetireGrantRequest {
		token, err := w.Catalog.View().SealToken("grant", nil, content)
		st.Want(t, "seal", err, "")
		return &kms.RetireGrantRequest{GrantToken: hex.EncodeToString(token)}
	}
	wantUnchanged(t, w, alice, []st.ErrorCase{
		{"unknown format", kms.OpRetireGrant, sealed(st.FlipBit(plain, 0)), kms.CodeInvalidGrantToken, ""},
		{"truncated", kms.OpRetireGrant, sealed(plain[:len(plain)-1]), kms.CodeInvalidGrantToken, ""},
	})
	alice.Must(t, kms.OpRetireGrant, sealed(plain))
}

func TestDryRunReturnsNoTokenOfAnExistingGrant(t *testing.T) {
	w, alice := st.AliceWorld(t, st.Options{})
	q := st.GrantRequest(w.CreateKey(w.Alice))
	q.Name = "named"
	w.Grant(t, q)
	q.DryRun = true
	w.WantRefused(t, "dry run", alice, kms.OpCreateGrant, q, kms.CodeOf(gate.ErrDryRun()))
}

func TestRoleWithUnreadableTrustPolicyRefusesWebIdentities(t *testing.T) {
	w := st.NewWorld(t, st.Options{})
	issuer := oidctest.New(t)
	w.TrustIssuer(t, issuer)
	w.NewRole(t, "app", st.WebTrust(st.AliceID, issuer.URL(), `{"StringEquals":{"ISSUER:sub":"ann"}}`), "")
	token := issuer.Token(map[string]any{"aud": "lockstep", "sub": "ann"})
	_, err := w.Login(w.Node, "app", token)
	st.Want(t, "intact policy", err, "")
	w.Touch(t, appRoleRecord, func(body any) { body.(*kms.Identity).Trust = "{" })
	st.Want(t, "catch up", w.CatchUp(t.Context()), "")
	_, err = w.Login(w.Node, "app", token)
	st.Want(t, "unreadable policy", err, kms.CodeAccessDenied)
	if f, ok := errors.AsType[*auth.Failure](err); !ok || !strings.Contains(f.Reason, "cannot be read") {
		t.Errorf("refused for another reason: %#v", f)
	}
}

// A stored token is valid only through its record, which counts its uses and can be revoked.
func TestSealedSessionCannotPoseAsAStoredToken(t *testing.T) {
	w, _ := st.AliceWorld(t, st.SessionOptions)
	arn := w.NewRole(t, "app", st.TrustPolicy(st.AliceRoot), st.AllowAll)
	issued := w.Assume(t, w.NewCarl(t), &kms.AssumeRoleRequest{RoleARN: arn})
	v := w.Catalog.View()
	s, ok := v.Session(string(issued.SessionToken))
	if !ok {
		t.Fatal("the genuine token was refused")
	}
	s.Stored = true
	token, err := v.SealSession(s)
	st.Want(t, "seal", err, "")
	if _, ok := v.Session(token); ok {
		t.Error("the token was accepted")
	}
}
