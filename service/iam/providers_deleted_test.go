package iam_test

import (
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/auth/oidc/oidctest"
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/kms"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestDeletingAProviderEndsItsSessions(t *testing.T) {
	// The sessions of release 4 have no link to their provider, like those of release 9.
	for release, taken := range map[int]uint32{4: level.Floor, 9: level.Floor, 10: level.Newest} {
		l := newLeaverAt(t, taken)
		issuer := oidctest.New(t)
		provider := &kms.ProviderRequest{Provider: strings.TrimPrefix(issuer.URL(), "https://")}
		l.TrustIssuer(t, issuer)
		l.NewRole(t, "web", st.WebTrust(st.AliceID, issuer.URL(), `{"StringLike":{"ISSUER:sub":"*"}}`), st.AllowAll)
		logIn := func() *kms.SessionAnswer {
			s, err := l.Login(l.Node, "web", issuer.Token(map[string]any{"aud": "lockstep", "sub": "s"}))
			st.Want(t, "login", err, "")
			return s
		}
		old := l.issuedBy(release, logIn())
		chained := l.in(old, kms.OpAssumeRole, assumeRequest(st.AliceID, "first")).(*kms.SessionAnswer)
		bystander, _ := l.chain(l.ann)

		l.Must(t, l.Alice, kms.OpUpdateOIDCProvider,
			&kms.UpdateOIDCProviderRequest{Provider: provider.Provider, Scope: new("openid")})
		l.want("", old, chained)
		_, err := st.DoWithProof(l.Node, st.Bearer(chained.SessionToken), kms.OpDeleteOIDCProvider, provider)
		st.Want(t, "deleting the caller's own provider", err, kms.CodeDeleteConflict)

		l.Must(t, l.Alice, kms.OpDeleteOIDCProvider, &kms.ProviderRequest{Provider: issuer.URL()})
		l.want(kms.CodeUnauthenticated, old, chained)
		l.Advance(time.Second)
		l.TrustIssuer(t, issuer)
		l.want(kms.CodeUnauthenticated, old, chained)
		l.want("", logIn(), bystander)
	}
}

func TestDroppedTags(t *testing.T) {
	l := newLeaverAt(t, level.Floor)
	issuer := oidctest.New(t)
	l.TrustIssuer(t, issuer)
	trust := st.WebTrust(st.AliceID, issuer.URL(), `{"StringLike":{"ISSUER:sub":"*"}}`)
	arn := l.NewRole(t, "web", trust, "")
	l.TakeLevel()
	logIn := func(tags map[string]any) error {
		_, err := l.Login(l.Node, "web", issuer.Token(map[string]any{"aud": "lockstep", "sub": "s",
			"https://aws.amazon.com/tags": map[string]any{"principal_tags": tags}}))
		return err
	}
	named := func() []kms.PolicyFault {
		return l.Must(t, l.Root, kms.OpListLockedKeys, &kms.ListLockedKeysRequest{}).(*kms.ListLockedKeysAnswer).Logins
	}
	red := map[string]any{"team": "red"}

	st.Want(t, "without tags", logIn(nil), "")
	if got := named(); got != nil {
		t.Errorf("got %v, want no role before a login has dropped tags", got)
	}
	st.Want(t, "with an old trust policy", logIn(red), "")
	if got := named(); len(got) != 1 || got[0].ARN != arn {
		t.Errorf("got %v, want %s", got, arn)
	}

	l.Must(t, l.Alice, kms.OpUpdateAssumeRolePolicy,
		&kms.UpdateAssumeRolePolicyRequest{Name: "web", PolicyDocument: trust})
	st.Want(t, "with a new trust policy", logIn(red), kms.CodeAccessDenied)
	st.Want(t, "without tags", logIn(nil), "")
	if got := named(); got != nil {
		t.Errorf("got %v, want no role after the write", got)
	}
}

func TestAChangeFollowsTheLevelThoughItsNodeLags(t *testing.T) {
	w := st.NewWorldAt(t, level.Floor, st.Options{})
	issuer := oidctest.New(t)
	w.TrustIssuer(t, issuer)
	w.Lag(true)
	w.TakeLevel()
	w.NewRole(t, "web", st.WebTrust(st.AliceID, issuer.URL(), `{"StringLike":{"ISSUER:sub":"*"}}`), "")

	role, err := w.Catalog.View().Identity(st.AliceID, kms.IdentityKey(kms.TypeRole, "web"))
	if err != nil || !role.StrictTags {
		t.Errorf("got %+v, %v, want a role of level 10", role, err)
	}
}
