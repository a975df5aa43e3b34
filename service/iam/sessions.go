package iam

import (
	"crypto/rand"
	"errors"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	awsarn "github.com/aws/aws-sdk-go-v2/aws/arn"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/validate"
)

// Role sessions are stateless. The token holds the whole session, so a login writes nothing and any unsealed node
// accepts the token. See https://docs.aws.amazon.com/STS/latest/APIReference/API_AssumeRole.html.

const (
	defaultRoleSessionSeconds = 3600
	maxChainedSessionSeconds  = 3600  // limit for a session that is requested from another session (role chaining)
	defaultUserSessionSeconds = 43200 // default duration of a session from GetSessionToken
	maxRootSessionSeconds     = 3600

	tagSessionAction = "sts:TagSession" // A trust policy must also allow this action for a session with tags.
)

func sessionHandlers(all map[*kms.Operation]*gate.Handler) {
	all[kms.OpAssumeRole] = gate.Read(nil, assumeRole, gate.Lasting, gate.RequestConditions(assumeRoleConditions),
		gate.AuditResponse(sessionAudit))
	all[kms.OpAssumeRoleWithWebIdentity] = gate.Read(nil, assumeRoleWithWebIdentity, gate.Lasting,
		gate.RequestConditions(assumeRoleConditions), gate.AuditResponse(sessionAudit))
	all[kms.OpAssumeRoleWithWebIdentity].AddAlternate(gate.Read(nil, finishSignIn, gate.Lasting,
		gate.RequestConditions(assumeRoleConditions), gate.AuditResponse(sessionAudit)))
	loginHandlers(all)
	all[kms.OpBeginSignIn] = gate.Read(nil, beginSignIn, gate.WhileCutOff)
	all[kms.OpGetSessionToken] = gate.Read(nil, getSessionToken, gate.Lasting, gate.AuditResponse(sessionTokenAudit))
	commandLineHandlers(all)
}

// assumeRoleConditions returns the value of a condition key for any request for a role session. See gate.Facts.
func assumeRoleConditions(_ *gate.Facts, q *kms.AssumeRoleRequest, name string) (policy.Values, bool) {
	switch name {
	case "sts:transitivetagkeys":
		return gate.Many(q.TransitiveTagKeys)
	case "sts:rolesessionname":
		return gate.One(q.RoleSessionName)
	}
	return gate.When(name, "sts:externalid", q.ExternalID)
}

func sessionAudit(_ *gate.Request, a *kms.SessionAnswer) []audit.Pair {
	all := []audit.Pair{credentialsAudit(a.AccessKeyID, a.Expiration),
		audit.Members("assumedRoleUser", audit.Texts("assumedRoleId", a.AssumedRoleID, "arn", a.AssumedRoleARN)...)}
	if a.PackedPolicySize > 0 {
		all = append(all, audit.Int("packedPolicySize", int64(a.PackedPolicySize)))
	}
	return append(all, audit.Texts("subjectFromWebIdentityToken", a.Subject, "provider", a.Provider, "audience", a.Audience)...)
}

func sessionTokenAudit(_ *gate.Request, a *kms.SessionTokenAnswer) []audit.Pair {
	return []audit.Pair{credentialsAudit(a.AccessKeyID, a.Expiration)}
}

// credentialsAudit returns the audit fields that identify the issued credentials. It leaves out the secret and the
// token.
func credentialsAudit(id string, until time.Time) audit.Pair {
	return audit.Members("credentials", audit.Texts("accessKeyId", id, "expiration", audit.Stamp(until))...)
}

// sessionParams holds the requested properties of a session.
type sessionParams struct {
	role     string // ARN
	name     string
	duration *int
	policy   kms.PolicyDocument
	policies []string
	tags     map[string]string
	login    *Login // set at the Vault door, where the role's settings may ask for a stored token
}

func parseRoleField(r *gate.Request, member, arn string) error {
	r.Note(member, kms.Printable(arn))
	_, _, err := parseRole(r, arn)
	return err
}

// parseSessionName validates the session name. A client certificate that asks for its own role may omit the name,
// because the session is named after the certificate's serial number.
func parseSessionName(r *gate.Request, m *validate.Field, v reflect.Value) error {
	if v.String() == "" && isCertificateRole(r, gate.FieldOf[string](r.Call.Request, "RoleARN")) {
		return nil
	}
	return gate.ParseShape(r, m, v)
}

func parseSessionPolicy(r *gate.Request, member, text string) error {
	if n := utf8.RuneCountInString(text); n > auth.MaxSessionPolicy {
		return kms.Errorf(kms.CodeLimitExceeded,
			"A session policy can have at most %d characters.", auth.MaxSessionPolicy)
	}
	document := kms.PolicyDocument(text)
	_, err := gate.ParsePolicy(policy.IdentityPolicy, document)
	if err == nil {
		r.NoteDocument(member, document)
	}
	return err
}

// parseRole returns the account and the role name in a role's ARN.
func parseRole(r *gate.Request, arn string) (account, name string, err error) {
	p, err := awsarn.Parse(arn)
	if err == nil && p.Partition == r.Partition && p.Service == "iam" && p.Region == "" &&
		validate.AccountID(p.AccountID) == nil && strings.HasPrefix(p.Resource, "role/") {
		if name = policyNameOf(arn); role.nameShape.CheckText("roleArn", name) == nil {
			return p.AccountID, name, nil
		}
	}
	return "", "", kms.Errorf(kms.CodeInvalidARN, "%s is not the ARN of a role.", kms.Printable(arn))
}

func parseTransitiveTagKeys(r *gate.Request, m *validate.Field, v reflect.Value) error {
	keys := v.Interface().([]string)
	if err := checkTransitive(r.Call.Request.(*kms.AssumeRoleRequest).Tags, keys); err != nil {
		return err
	}
	gate.NoteList(r, m.Name, keys)
	return nil
}

// checkTransitive checks that every transitive key is one of the keys of tags.
func checkTransitive(tags map[string]string, keys []string) error {
	if len(keys) > gate.MaxTags {
		return kms.Errorf(kms.CodeInvalidTag, "Too many transitive tag keys")
	}
	for _, key := range keys {
		if _, ok := tags[key]; !ok {
			return kms.Errorf(kms.CodeInvalidTag, "The specified transitive tag key must be included in the requested tags.")
		}
	}
	return nil
}

// assumeRole issues a session if the role's trust policy allows it. The caller's own policies must allow it too, unless
// the trust policy names the caller directly.
//
// A caller with a client certificate needs no permission to assume the role that the certificate maps to, but an
// explicit Deny still applies. A missing role gives the same error as a denial.
func assumeRole(r *gate.Request, q *kms.AssumeRoleRequest) (any, error) {
	w := sessionParams{q.RoleARN, q.RoleSessionName, q.DurationSeconds, q.Policy, q.PolicyARNs, q.Tags, nil}
	asks, err := inheritTransitiveTags(r, *q)
	if err != nil {
		return nil, err
	}
	i, err := roleByARN(r, w.role)
	if err != nil {
		return nil, err
	}
	switch {
	case i == nil:
	case w.name != "" && allowAssume(r, i, "sts:AssumeRole", asks) == nil:
		if len(asks.Tags) > 0 && allowAssume(r, i, tagSessionAction, asks) != nil {
			return nil, r.Denied(tagSessionAction, w.role)
		}
		if err := refuseMappedTags(i, asks.Tags); err != nil {
			return nil, err
		}
		return issueRoleSession(r, i, w, &auth.Session{Issuer: r.Principal.ARN, Tags: asks.Tags,
			Transitive: asks.TransitiveTagKeys})
	case isCertificateRole(r, w.role) && len(q.Tags) == 0 && !deniesCertificateSession(r, i, *q):
		return issueCertificateSession(r, i, w)
	}
	return nil, r.Denied("sts:AssumeRole", w.role)
}

// inheritTransitiveTags adds the transitive tags of the caller's session to the requested tags. Policies see both as
// request tags.
func inheritTransitiveTags(r *gate.Request, q kms.AssumeRoleRequest) (*kms.AssumeRoleRequest, error) {
	if s := r.Principal.Session; s != nil && len(s.Transitive) > 0 {
		tags := s.Inherited()
		r.NoteMap("incomingTransitiveTags", tags)
		maps.Copy(tags, q.Tags)
		if len(tags) != len(s.Transitive)+len(q.Tags) || gate.CheckTagKeyCase(tags) != nil {
			return nil, kms.Errorf(kms.CodeInvalidTag, "One of the specified tag keys matches a transitive tag of "+
				"the calling session, which cannot be overridden.")
		}
		if len(tags) > gate.MaxTags {
			return nil, kms.Errorf(kms.CodeInvalidTag,
				"Too many tags, including the transitive tags of the calling session")
		}
		q.Tags, q.TransitiveTagKeys = tags, slices.Concat(s.Transitive, q.TransitiveTagKeys)
	}
	return &q, nil
}

// allowAssume authorizes action on a role, using the role's trust policy as its resource-based policy.
func allowAssume(r *gate.Request, i *catalog.Identity, action string, asks *kms.AssumeRoleRequest) error {
	if i.TrustPolicy() == nil {
		return r.Denied(action, i.ARN(r.Partition))
	}
	return r.Allow(assumeRoleQuery(r, i, action), gate.Facts{Message: asks, Tags: i.Tags})
}

func assumeRoleQuery(r *gate.Request, i *catalog.Identity, action string) *auth.Query {
	return &auth.Query{Action: action, Resource: i.ARN(r.Partition), ResourceAccount: i.Account, Policy: i.TrustPolicy()}
}

// roleByARN returns the role with the given ARN, in any account. It returns nil if the role does not exist, or if the
// role or its account is disabled.
func roleByARN(r *gate.Request, arn string) (*catalog.Identity, error) {
	account, name, err := parseRole(r, arn)
	if err != nil {
		return nil, err
	}
	i, err := r.View.Identity(account, kms.IdentityKey(kms.TypeRole, name))
	if errors.Is(err, catalog.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if a, err := r.View.Account(account); err != nil || a.Stopped() || i.Disabled || i.ARN(r.Partition) != arn {
		return nil, nil
	}
	return i, nil
}

// issueRoleSession creates a session of a role. The request must already be authorized.
func issueRoleSession(r *gate.Request, i *catalog.Identity, w sessionParams, s *auth.Session) (any, error) {
	seconds := gate.OrElse(w.duration, defaultRoleSessionSeconds)
	// A session that is requested from another role session (role chaining) lasts an hour at most, as at AWS.
	if r.Principal.Type == auth.TypeAssumedRole && s.Issuer == r.Principal.ARN && seconds > maxChainedSessionSeconds {
		return nil, validate.Errorf(kms.CodeValidation,
			"The requested {DurationSeconds} exceeds the 1 hour session limit for roles assumed by role chaining.")
	}
	if highest := int(i.MaxSession); seconds > highest {
		return nil, validate.Errorf(kms.CodeValidation,
			"The requested {DurationSeconds} exceeds this role's maximum session duration of %d seconds.", highest)
	}
	settings := i.LoginSettings()
	if settings.TokenUses > 0 && w.login == nil {
		return nil, kms.Errorf(kms.CodeAccessDenied,
			"The role issues limited-use tokens, which only the Vault API supports. Log in through the Vault API.")
	}
	if settings.TokenTTL > 0 {
		seconds = min(seconds, settings.TokenTTL)
	}
	notAfter := s.Expires
	for _, arn := range w.policies {
		if r.Principal.Account != i.Account || r.Principal.Type == auth.TypeWebIdentity {
			// Skip the check for a caller from outside the account, who must not learn which policies exist. A session
			// policy that does not exist grants no permissions.
			continue
		}
		if _, err := r.View.PolicyByARN(i.Account, arn); err != nil {
			return nil, kms.Errorf(kms.CodeMalformedPolicy, "There is no policy %s in the account of the role.", kms.Printable(arn))
		}
	}
	if i.ValidFrom > r.LogNow()+auth.IssuedAhead {
		return nil, kms.Errorf(kms.CodeConflict, "This role cannot issue sessions until %s, because the clocks were "+
			"ahead when its sessions were revoked. Correct the clocks, then run 'lockstep role revoke-sessions "+
			"%s' again.",
			audit.Stamp(kms.Time(i.ValidFrom)), i.Name)
	}
	s.Role, s.RoleID, s.Generation, s.Name = i.Name, i.ID, i.Generation, w.name
	s.Policy, s.PolicyARNs = string(w.policy), w.policies
	// The request may list a transitive tag key twice, so remove duplicates.
	s.Transitive = slices.Compact(slices.Sorted(slices.Values(s.Transitive)))
	// Sessions issued before i.ValidFrom are revoked. That time may be slightly ahead of this node's clock, so start
	// the session no earlier.
	c, err := issueCredentials(r, s, i.Account, seconds, i.ValidFrom)
	if err == nil && w.login != nil {
		err = w.login.store(r, settings, s, notAfter, c)
	}
	if err != nil {
		return nil, err
	}
	arn := "arn:" + r.Partition + ":sts::" + i.Account + ":assumed-role/" + i.Name + "/" + s.Name
	r.NoteResource(i.ARN(r.Partition), role.resource)
	return &kms.SessionAnswer{AccessKeyID: c.AccessKeyID, SecretAccessKey: c.SecretAccessKey, SessionToken: c.SessionToken,
		Expiration: c.Expiration, AssumedRoleARN: arn, AssumedRoleID: i.ID + ":" + s.Name,
		PackedPolicySize: 100 * (len(s.Policy) + len(strings.Join(s.PolicyARNs, ""))) / auth.MaxSessionContent}, nil
}

// issueCredentials adds an access key and a lifetime to the session s, and encrypts s into a token. The session starts
// now, or at the parameter earliest (Unix ms) if that is later. It lasts for the given number of seconds. If s.Expires
// is already set, the session ends no later than that. The same holds for Request.ValidUntil.
func issueCredentials(r *gate.Request, s *auth.Session, account string, seconds int, earliest int64) (
	*kms.SessionTokenAnswer, error) {
	id, sec, err := auth.NewSessionKey(rand.Reader)
	if err != nil {
		return nil, err
	}
	defer sec.Wipe()
	now := max(r.LogNow(), earliest)
	s.Schema, s.AccessKeyID, s.Secret, s.Account = 1, id, kms.Sensitive(sec), account
	end := now + int64(seconds)*1000
	if s.Expires != 0 {
		end = min(end, s.Expires)
	}
	if leaseEnd := r.ValidUntil(); leaseEnd != 0 {
		if end = min(end, leaseEnd); end <= now {
			return nil, kms.Errorf(kms.CodeNoLease, "Cannot issue a session, because the lease of a disconnected "+
				"node has expired. Sessions from such a node are valid only until its lease expires.").
				RetryIn(time.Second)
		}
		s.NotAfter = leaseEnd
	}
	if s.Expires = end; len(s.Parents) > 0 {
		s.Born = now
	} else {
		s.Issued = now
	}
	if err := setOrigin(r, s); err != nil {
		return nil, err
	}
	token, err := r.View.SealSession(s)
	if err != nil {
		return nil, err
	}
	if len(token) > min(auth.MaxSessionToken, auth.MaxSessionContent+s.OriginSize()) {
		return nil, kms.Errorf(kms.CodeLimitExceeded,
			"The session's policies and tags use %d%% of the space allowed in a token.",
			100*len(token)/auth.MaxSessionContent)
	}
	return &kms.SessionTokenAnswer{AccessKeyID: id, SecretAccessKey: kms.SensitiveString(sec), SessionToken: kms.SensitiveString(token), Expiration: kms.Time(s.Expires)}, nil
}

// setOrigin records that s is derived from the caller, and refuses a suspended one.
func setOrigin(r *gate.Request, s *auth.Session) error {
	err := r.View.SetOrigin(s, r.Principal)
	if errors.Is(err, catalog.ErrSuspended) {
		return kms.Errorf(kms.CodeAccessDenied, "This identity is suspended. Contact an administrator.")
	}
	return err
}

// getSessionToken creates a session for the calling user or root. The session depends on the access key that signed the
// request: it ends when that key or its user is deleted or disabled.
func getSessionToken(r *gate.Request, q *kms.GetSessionTokenRequest) (any, error) {
	return sessionOfKey(r, gate.OrElse(q.DurationSeconds, defaultUserSessionSeconds), r.Call.Door == kms.ConsoleDoor)
}

// sessionOfKey issues a session for the caller's access key. If it is whole, it keeps the key's IAM permissions at the
// door of this call.
func sessionOfKey(r *gate.Request, seconds int, whole bool) (any, error) {
	if isCertificateRole(r, r.Principal.Role) {
		return nil, kms.Errorf(kms.CodeAccessDenied, "Cannot call GetSessionToken with a client certificate: to get "+
			"credentials, call AssumeRole with the certificate's role, %s", r.Principal.Role)
	}
	if r.Principal.Session != nil {
		return nil, kms.Errorf(kms.CodeAccessDenied, "Cannot call GetSessionToken with session credentials")
	}
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	if r.Principal.Type == kms.TypeRoot {
		seconds = min(seconds, maxRootSessionSeconds) // Like AWS, shorten the session instead of refusing the request.
	}
	s := &auth.Session{OfKey: r.Principal.AccessKeyID}
	if whole {
		s.Issuer = r.Call.Door
	}
	return issueCredentials(r, s, r.Principal.Account, seconds, 0)
}
