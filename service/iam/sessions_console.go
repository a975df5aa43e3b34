package iam

import (
	"regexp"
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/auth/oidc"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// atConsoleProvider calls ask with the provider at which the people of a role's account sign in. Strangers get this far, so they
// learn of no provider but one that the account has tagged for it, and nothing of the role.
func (l *logins) atConsoleProvider(r *gate.Request, role string, ask func(p *oidc.Provider, clientID string) error) error {
	account, _, err := parseRole(r, role)
	if err != nil {
		return err
	}
	tagged := slices.DeleteFunc(slices.Clone(r.View.Providers(account, kms.ProviderOIDC)), func(p *catalog.Provider) bool {
		return !slices.Contains(p.Audiences, p.Tags[kms.ConsoleTag])
	})
	if len(tagged) != 1 || r.OIDC() == nil {
		return kms.Errorf(kms.CodeInvalidIdentityToken, "This account has no identity provider for the console. Its administrator gives exactly one provider the tag %s, with one of its client ids as the value.", kms.ConsoleTag)
	}
	if !l.browsers.Enter(r.Call.Source) { // not by account, which one stranger could keep busy
		return kms.Errorf(kms.CodeThrottled, "The node is signing in as many people as it may; try again later.").RetryIn(time.Second)
	}
	defer l.browsers.Leave(r.Call.Source)
	if err := ask(oidcProvider(&tagged[0].Provider), tagged[0].Tags[kms.ConsoleTag]); err != nil {
		return because(kms.Errorf(kms.CodeIssuerUnreachable, "The identity provider cannot be reached, or refuses the console, which must be a public client with PKCE there. Try again; the node's log has the reason."), "%v", err)
	}
	return nil
}

func (l *logins) beginSignIn(r *gate.Request, q *kms.BeginSignInRequest) (any, error) {
	a := &kms.BeginSignInAnswer{}
	err := l.atConsoleProvider(r, q.RoleARN, func(p *oidc.Provider, clientID string) (err error) {
		a.ClientID = clientID
		a.Endpoint, a.Scope, err = r.OIDC().Authorization(r.Ctx, p)
		return err
	})
	if err != nil {
		return nil, err
	}
	return a, nil
}

// redeemed is what a code was worth. It is worth that once, although a refusal is decided twice.
type redeemed struct{ token, issuer, clientID string }

func (l *logins) finishSignIn(r *gate.Request, q *kms.FinishSignInRequest) (any, error) {
	got, err := gate.Once(r, func() (got redeemed, err error) {
		err = l.atConsoleProvider(r, q.RoleARN, func(p *oidc.Provider, clientID string) (err error) {
			got.issuer, got.clientID = p.Issuer, clientID
			got.token, err = r.OIDC().Redeem(r.Ctx, p, oidc.Code{Code: string(q.Code), Verifier: string(q.Verifier), ClientID: clientID, RedirectURI: q.RedirectURI})
			return err
		})
		return got, err
	})
	if err != nil {
		return nil, err
	}
	account, _, _ := parseRole(r, q.RoleARN) // it was parsed for the provider
	_, claims, err := l.verify(r, account, got.token)
	if err != nil {
		return nil, err
	}
	if claims.Issuer != got.issuer || !slices.Contains(claims.Audience, got.clientID) || !slices.Equal(claims.Strings["nonce"], []string{q.Nonce}) {
		return nil, kms.Errorf(kms.CodeInvalidIdentityToken, "The identity provider answered with the token of another sign-in. Sign in again.")
	}
	return l.assumeRole(r, &kms.AssumeRoleWithWebIdentityRequest{WebIdentityToken: kms.SensitiveString(got.token), RoleARN: q.RoleARN, RoleSessionName: personOf(claims)})
}

var sessionName = regexp.MustCompile(`^[\w+=,.@-]{2,64}$`)

// personOf names a session so that people recognize it in the audit trail, which has the subject besides.
func personOf(c *oidc.Claims) string {
	for _, name := range slices.Concat(c.Strings["email"], c.Strings["preferred_username"], []string{c.Subject}) {
		if sessionName.MatchString(name) {
			return name
		}
	}
	return kms.ConsoleDoor
}
