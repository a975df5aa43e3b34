package iam

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/oidc"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// webSession is a session that a role's trust policy has allowed to a web identity, and that is yet to be issued.
type webSession struct {
	role              *catalog.Identity
	provider          *catalog.Provider
	subject, audience string
	params            sessionParams
	transitive        []string
	longest           int // the seconds to which the issuer limits the session, or 0
}

func (s *webSession) issue(r *gate.Request) (any, error) {
	provider := s.provider.ARN(r.Partition)
	session := &auth.Session{Issuer: provider, Federated: provider, Subject: s.subject, Tags: s.params.tags,
		Transitive: s.transitive}
	if s.longest > 0 { // As an expiry, it also limits the renewals of a stored token.
		session.Expires = r.LogNow() + int64(s.longest)*1000
	}

	answer, err := issueRoleSession(r, s.role, s.params, session)
	if err != nil {
		return nil, err
	}
	made := answer.(*kms.SessionAnswer)
	made.Subject, made.Provider, made.Audience = s.subject, provider, s.audience
	return made, nil
}

// originName returns the name by which administrators look for a person, if the token has one. It is escaped like a
// session's name, so that it cannot pass for an ARN.
func originName(c *oidc.Claims) string {
	name := cmp.Or(slices.Concat(c.Strings["email"], c.Strings["preferred_username"])...)
	if name == "" {
		return ""
	}
	return strings.ToLower(kms.SessionName(strings.ToLower(name)))
}

// setWebIdentity makes a subject of the provider the caller. The parameter person is from originName.
func setWebIdentity(r *gate.Request, p *catalog.Provider, subject, audience, person string) {
	origin := &auth.Origin{Account: p.Account, Issuer: p.ARN(r.Partition), ID: subject, Name: person}
	subject = kms.Printable(subject)
	r.SetWebIdentity(&auth.Principal{
		Type: auth.TypeWebIdentity, Account: p.Account, ARN: p.ARN(r.Partition), Federated: p.ARN(r.Partition),
		UserID: p.Name + ":" + kms.Printable(audience) + ":" + subject, Name: subject, Origin: origin,
	})
}

func assumeRoleWithWebIdentity(r *gate.Request, q *kms.AssumeRoleWithWebIdentityRequest) (any, error) {
	s, err := allowSession(r, q)
	if err != nil {
		return nil, err
	}
	return s.issue(r)
}

// allowSession authenticates the caller by a token from an issuer that the role's account trusts. Until the token's
// signature is verified, the caller is anonymous and learns nothing about the account.
func allowSession(r *gate.Request, q *kms.AssumeRoleWithWebIdentityRequest) (*webSession, error) {
	w := sessionParams{q.RoleARN, q.RoleSessionName, q.DurationSeconds, q.Policy, q.PolicyARNs, nil, nil}
	account, name, err := parseRole(r, q.RoleARN)
	if err != nil {
		return nil, err
	}
	r.NoteClaim(account, name)
	var settings kms.RoleLogins
	if i, _ := roleByARN(r, w.role); i != nil { // An error is reported below, once the token is verified.
		settings = i.LoginSettings()
	}
	p, claims, err := verifyWebToken(r, account, string(q.WebIdentityToken), settings)
	if err != nil {
		return nil, err
	}
	setWebIdentity(r, p, claims.Subject, webAudience(claims), originName(claims))
	i, err := roleByARN(r, w.role)
	if err != nil {
		return nil, err
	}
	refused := func(format string, args ...any) error {
		return withReason(kms.Errorf(kms.CodeAccessDenied, "Not authorized to perform sts:AssumeRoleWithWebIdentity"),
			format, args...)
	}
	if i == nil {
		return nil, refused("The role %s does not exist, or the role or its account is suspended.", w.role)
	}
	if i.TrustPolicy() == nil {
		return nil, refused("The trust policy of %s cannot be read.", w.role)
	}
	asks := &kms.AssumeRoleRequest{RoleARN: w.role, RoleSessionName: w.name}
	untagged := ""
	if t := claims.Tags; t != nil {
		if untagged = ignoredTagsReason(r, i); untagged == "" {
			asks.Tags, asks.TransitiveTagKeys = t.Tags, t.Transitive
			if err := checkWebTags(t); err != nil {
				return nil, refused("The token's session tags are not accepted: %v", err)
			}
			r.NoteMap("principalTags", t.Tags)
			gate.NoteList(r, "transitiveTagKeys", t.Transitive)
		}
	}
	web := claimConditions(p.Name, claims)
	for _, action := range []string{r.Op.Action, tagSessionAction} {
		if action == tagSessionAction && len(asks.Tags) == 0 {
			break
		}
		err := r.Allow(&auth.Query{Action: action, Resource: w.role, ResourceAccount: account, Policy: i.TrustPolicy()},
			gate.Facts{Message: asks, Tags: i.Tags, Extra: web})
		if kms.CodeOf(err) == kms.CodeAccessDenied {
			return nil, refused("The trust policy of %s does not allow %s to %s's subject %+.100q.",
				i.Name, action, p.Name, claims.Subject)
		}
		if err != nil {
			return nil, err
		}
	}
	if untagged != "" {
		r.Logger.InfoContext(r.Ctx, "the session tags of a web identity are left out",
			"role", w.role, "reason", untagged)
		i.Notice(catalog.DroppedTags)
	}
	if w.tags, err = withClaimTags(r, i, claims, asks.Tags); err != nil {
		return nil, err
	}
	longest, ok := claims.SessionDuration()
	if !ok {
		return nil, kms.Errorf(kms.CodeInvalidIdentityToken, "The token's claim %s must be a whole number of "+
			"seconds.", oidc.SessionDurationClaim)
	}
	return &webSession{i, p, claims.Subject, webAudience(claims), w, asks.TransitiveTagKeys, longest}, nil
}

// ignoredTagsReason returns why a token's session tags are ignored for a role, or "" if they apply. A trust policy from
// before level 10 that does not mention sts:TagSession has always let logins succeed without the tags.
func ignoredTagsReason(r *gate.Request, i *catalog.Identity) string {
	if !i.StrictTags && !r.Principal.NamedIn(i.TrustPolicy(), tagSessionAction) {
		return "The trust policy has no statement that allows " + tagSessionAction + " to the issuer's tokens."
	}
	return ""
}

// checkWebTags rejects the same tags that AWS STS rejects.
func checkWebTags(t *oidc.SessionTags) error {
	if t.Malformed != "" {
		return kms.Errorf(kms.CodeInvalidTag, "%s is not a single string", kms.Printable(t.Malformed))
	}
	if err := gate.CheckTags(t.Tags); err != nil {
		return err
	}
	return checkTransitive(t.Tags, t.Transitive)
}

// verifyWebToken verifies a token against the account's provider for the token's issuer.
func verifyWebToken(r *gate.Request, account, token string, settings kms.RoleLogins) (
	*catalog.Provider, *oidc.Claims, error) {
	issuer, err := oidc.Peek(token)
	if err != nil {
		return nil, nil, withReason(errInvalidToken(r, token), "%v", err)
	}
	p, err := r.View.Provider(account, kms.ProviderOIDC, issuerName(issuer))
	if err != nil || p.URL != issuer || r.OIDC() == nil {
		return nil, nil, withReason(errInvalidToken(r, token),
			"The account %s has no OpenID Connect provider for the token's issuer %+.150q.", account, issuer)
	}
	rules := oidcProvider(&p.Provider)
	rules.AnyAZP = settings.AnyAZP
	rules.Leeway = time.Duration(settings.ClockLeeway) * time.Second

	// Anyone can make a login wait for an issuer's keys, so logins do not use the share of the account's callers.
	var claims *oidc.Claims
	verify := func(ctx context.Context) { claims, err = r.OIDC().Verify(ctx, rules, token) }
	if !r.Wait(r.Ctx, verify, "logins/"+account, p.ARN(r.Partition)) {
		return nil, nil, kms.Busy("The node is verifying too many tokens; try again later.").RetryIn(time.Second)
	}
	if e, ok := errors.AsType[*oidc.Error](err); ok && e.Failure == oidc.Unreachable { // The token is not at fault.
		return nil, nil, withReason(kms.Errorf(kms.CodeIssuerUnreachable,
			"The issuer of the token cannot be reached, or did not return its signing keys; try again."), "%v", err)
	}
	if err != nil {
		return nil, nil, withReason(errInvalidToken(r, token), "%v", err)
	}
	return p, claims, r.Recheck()
}

// withReason attaches a reason to a refusal. The reason does not reach the caller.
func withReason(refusal *kms.Error, format string, args ...any) error {
	return refusal.WithCause(&auth.Failure{Reason: fmt.Sprintf(format, args...)})
}

// claimConditions returns the claims of a web identity as condition keys of the form "ISSUER:CLAIM". See
// https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_policies_iam-condition-keys.html#condition-keys-wif.
func claimConditions(issuer string, c *oidc.Claims) gate.ConditionValues {
	w := make(gate.ConditionValues, len(c.Strings)+4)
	set := func(claim string, values []string) { w[strings.ToLower(issuer+":"+claim)] = values }
	// Among claims that differ only in case, the first in sort order wins.
	for _, claims := range []map[string][]string{c.Scalars, c.Strings} {
		for _, claim := range slices.Backward(slices.Sorted(maps.Keys(claims))) {
			set(claim, claims[claim])
		}
	}
	set("sub", []string{c.Subject})
	set("aud", c.Audience)
	if c.AuthorizedParty != "" {
		set("aud", []string{c.AuthorizedParty})
		set("azp", []string{c.AuthorizedParty})
	}
	set("oaud", c.Audience)
	set("amr", c.AMR)
	return w
}

// webAudience returns the audience that a trust policy sees. The token's authorized party takes precedence, if it has
// one.
func webAudience(c *oidc.Claims) string {
	if c.AuthorizedParty != "" {
		return c.AuthorizedParty
	}
	return strings.Join(c.Audience, ",")
}
