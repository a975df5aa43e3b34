package iam

import (
	"cmp"
	"errors"
	"slices"

	"github.com/lockstep-kms/lockstep/auth/oidc"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// withConsoleProvider finds the OIDC provider for console sign-ins in the role's account, and passes it to the function
// ask. Unauthenticated callers reach this code, so it reveals only a provider that the account has tagged for the
// console, and nothing about the role.
func withConsoleProvider(r *gate.Request, role string,
	ask func(p *kms.Provider, clientID string) error) error {
	account, _, err := parseRole(r, role)
	if err != nil {
		return err
	}
	tagged := slices.DeleteFunc(slices.Clone(r.View.Providers(account, kms.ProviderOIDC)), func(p *catalog.Provider) bool {
		return !slices.Contains(p.Audiences, p.Tags[kms.ConsoleTag])
	})
	if len(tagged) != 1 || r.OIDC() == nil {
		return kms.Errorf(kms.CodeInvalidIdentityToken, "This account has no identity provider for the console. An "+
			"administrator must add the tag %s to exactly one provider. The tag's value must be one of that "+
			"provider's client IDs.", kms.ConsoleTag)
	}
	if err := r.AwaitSignIn(account); err != nil {
		return err
	}
	defer r.EndTurn()
	err = ask(&tagged[0].Provider, tagged[0].Tags[kms.ConsoleTag])
	if refusal, ok := errors.AsType[*oidc.Refusal](err); ok {
		return errProviderRefuses(refusal)
	}
	if err != nil {
		return withReason(kms.Errorf(kms.CodeIssuerUnreachable, "The identity provider cannot be reached, or its "+
			"response is invalid. Try again; the node's log has the reason."), "%v", err)
	}
	return nil
}

// refusalAdvice holds the remedies for the error codes of RFC 6749, 4.1.2.1 and 5.2.
var refusalAdvice = map[string]string{
	"access_denied":       "Try again, or ask the provider's administrator whether you may use Lockstep.",
	"invalid_scope":       "An administrator can choose other scopes with 'lockstep oidc-provider update --scope'.",
	"invalid_client":      secretAdvice,
	"unauthorized_client": secretAdvice,
	"invalid_request": "An administrator must check the client type at the provider, and whether it needs " +
		"a secret.",
	"invalid_grant": "Sign in again.",
}

const secretAdvice = "An administrator must check the client at the provider, and store its secret with " +
	"'lockstep oidc-provider update --client-secret-file'."

// errProviderRefuses returns the error for a provider's refusal. Its message repeats only a code that it knows, because
// the rest is text from outside, which belongs in the log.
func errProviderRefuses(refusal *oidc.Refusal) error {
	message := "The identity provider did not sign you in. Try again, or ask an administrator."
	if advice, known := refusalAdvice[refusal.Code]; known {
		message = "The identity provider did not sign you in (" + refusal.Code + "). " + advice
	}
	return withReason(kms.Errorf(kms.CodeInvalidIdentityToken, "%s The node's log has the provider's reason.", message),
		"%v", refusal)
}

func beginSignIn(r *gate.Request, q *kms.BeginSignInRequest) (any, error) {
	a := &kms.BeginSignInAnswer{}
	err := withConsoleProvider(r, q.RoleARN, func(p *kms.Provider, clientID string) (err error) {
		a.ClientID = clientID
		a.Endpoint, a.Scope, err = r.OIDC().Authorization(r.Ctx, oidcProvider(p), p.Scope)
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

func finishSignIn(r *gate.Request, q *kms.FinishSignInRequest) (any, error) {
	s, err := allowSignIn(r, q)
	if err != nil {
		return nil, err
	}
	return s.issue(r)
}

// allowSignIn redeems the provider's code, and returns the session that the person may have.
func allowSignIn(r *gate.Request, q *kms.FinishSignInRequest) (*webSession, error) {
	got, err := gate.Once(r, func() (got redeemedCode, err error) {
		err = withConsoleProvider(r, q.RoleARN, func(p *kms.Provider, clientID string) (err error) {
			if q.Error != "" || q.Code == "" {
				return &oidc.Refusal{Code: q.Error, Description: q.ErrorDescription}
			}
			got.issuer, got.clientID = p.URL, clientID
			got.token, err = r.OIDC().Redeem(r.Ctx, oidcProvider(p), oidc.Code{Code: string(q.Code),
				Verifier: string(q.Verifier), ClientID: clientID, ClientSecret: p.ClientSecret,
				RedirectURI: q.RedirectURI})
			return err
		})
		return got, err
	})
	if err != nil {
		return nil, err
	}
	account, _, _ := parseRole(r, q.RoleARN) // withConsoleProvider has already validated the ARN.
	_, claims, err := verifyWebToken(r, account, got.token, kms.RoleLogins{})
	if err != nil {
		return nil, err
	}
	if claims.Issuer != got.issuer || !slices.Contains(claims.Audience, got.clientID) || !slices.Equal(claims.Strings["nonce"], []string{q.Nonce}) {
		return nil, kms.Errorf(kms.CodeInvalidIdentityToken,
			"The identity provider returned a token for another sign-in. Sign in again.")
	}
	name := consoleSessionName(claims)
	r.Note("roleSessionName", name)
	return allowSession(r, &kms.AssumeRoleWithWebIdentityRequest{WebIdentityToken: kms.SensitiveString(got.token),
		RoleARN: q.RoleARN, RoleSessionName: name})
}

// consoleSessionName picks a session name that people recognize in the audit trail. The trail also records the token's
// subject.
func consoleSessionName(c *oidc.Claims) string {
	names := slices.Concat(c.Strings["email"], c.Strings["preferred_username"], []string{c.Subject})
	for _, name := range names {
		if kms.SessionName(name) == name {
			return name
		}
	}
	return kms.SessionName(cmp.Or(names...))
}
