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

// withConsoleProvider finds the OIDC provider for console sign-ins in the role's account, and passes it to the function
// ask. Unauthenticated callers reach this code, so it reveals only a provider that the account has tagged for the
// console, and nothing about the role.
func (l *oidcLogins) withConsoleProvider(r *gate.Request, role string,
	ask func(p *oidc.Provider, clientID string) error) error {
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
	// The limit is per source address, because a single outsider could use up a per-account limit.
	if !l.consoleSignIns.Enter(r.Call.Source) {
		return kms.Errorf(kms.CodeThrottled, "The node is signing in as many people as it may; try again later.").RetryIn(time.Second)
	}
	defer l.consoleSignIns.Leave(r.Call.Source)
	if err := ask(oidcProvider(&tagged[0].Provider), tagged[0].Tags[kms.ConsoleTag]); err != nil {
		return withReason(kms.Errorf(kms.CodeIssuerUnreachable, "The identity provider cannot be reached, or refuses "+
			"the console, which must be a public client with PKCE there. Try again; the node's log has the reason."),
			"%v", err)
	}
	return nil
}

func (l *oidcLogins) beginSignIn(r *gate.Request, q *kms.BeginSignInRequest) (any, error) {
	a := &kms.BeginSignInAnswer{}
	err := l.withConsoleProvider(r, q.RoleARN, func(p *oidc.Provider, clientID string) (err error) {
		a.ClientID = clientID
		a.Endpoint, a.Scope, err = r.OIDC().Authorization(r.Ctx, p)
		return err
	})
	if err != nil {
		return nil, err
	}
	return a, nil
}

// redeemedCode is the result of redeeming an authorization code. The result is cached, because a code can be redeemed
// only once, but the gate evaluates a refused request twice.
type redeemedCode struct{ token, issuer, clientID string }

func (l *oidcLogins) finishSignIn(r *gate.Request, q *kms.FinishSignInRequest) (any, error) {
	got, err := gate.Once(r, func() (got redeemedCode, err error) {
		err = l.withConsoleProvider(r, q.RoleARN, func(p *oidc.Provider, clientID string) (err error) {
			got.issuer, got.clientID = p.Issuer, clientID
			got.token, err = r.OIDC().Redeem(r.Ctx, p, oidc.Code{Code: string(q.Code), Verifier: string(q.Verifier),
				ClientID: clientID, RedirectURI: q.RedirectURI})
			return err
		})
		return got, err
	})
	if err != nil {
		return nil, err
	}
	account, _, _ := parseRole(r, q.RoleARN) // withConsoleProvider has already validated the ARN.
	_, claims, err := l.verify(r, account, got.token)
	if err != nil {
		return nil, err
	}
	if claims.Issuer != got.issuer || !slices.Contains(claims.Audience, got.clientID) || !slices.Equal(claims.Strings["nonce"], []string{q.Nonce}) {
		return nil, kms.Errorf(kms.CodeInvalidIdentityToken, "The identity provider answered with the token of another sign-in. Sign in again.")
	}
	return l.assumeRole(r, &kms.AssumeRoleWithWebIdentityRequest{WebIdentityToken: kms.SensitiveString(got.token),
		RoleARN: q.RoleARN, RoleSessionName: consoleSessionName(claims)})
}

var sessionNamePattern = regexp.MustCompile(`^[\w+=,.@-]{2,64}$`)

// consoleSessionName picks a session name that people recognize in the audit trail. The trail also records the token's
// subject.
func consoleSessionName(c *oidc.Claims) string {
	for _, name := range slices.Concat(c.Strings["email"], c.Strings["preferred_username"], []string{c.Subject}) {
		if sessionNamePattern.MatchString(name) {
			return name
		}
	}
	return kms.ConsoleDoor
}
