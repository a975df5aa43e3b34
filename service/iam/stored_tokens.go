package iam

import (
	"cmp"
	"time"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// Login is the response to a login of Vault's clients.
type Login struct {
	kms.SessionAnswer
	Lease    time.Duration
	Uses     int
	Metadata map[string]string
	Warnings []string

	change gate.Change
}

// finish takes the results of issueRoleSession, and returns the login's writes, if it has any, with its response.
func (l *Login) finish(session any, err error) (*gate.Change, error) {
	if err != nil {
		return nil, err
	}
	l.SessionAnswer = *session.(*kms.SessionAnswer)
	return &gate.Change{Event: "session.started", Writes: l.change.Writes, Answer: l}, nil
}

// store replaces the sealed token in c with a stored one, if the role's settings ask for that. Where nothing can be
// stored, the sealed token stays, since a shorter token is better than none. Only counted uses cannot do without.
func (l *Login) store(r *gate.Request, settings kms.RoleLogins, s *auth.Session, notAfter int64,
	c *kms.SessionTokenAnswer) error {
	l.Lease = c.Expiration.Sub(kms.Time(s.Issued))
	if settings.TokenTTL == 0 {
		return nil
	}
	scopes := r.View.IDs().LoginsOf(fsm.KindStoredToken, s.Account, s.RoleID)
	ofAccount := limits.AccountTokens
	if settings.TokenUses == 0 && !settings.TokenPeriodic {
		ofAccount = limits.UnreservedTokens
	}
	deletions, err := makeRoom(r, fsm.KindStoredToken, s.Account, s.RoleID, limits.RoleTokens, ofAccount)
	if r.ValidUntil() != 0 {
		err = kms.Errorf(kms.CodeNoQuorum, "The token cannot be stored, because the site is cut off from the "+
			"cluster's leader.").
			RetryIn(time.Second)
	}
	if err != nil && settings.TokenUses == 0 {
		l.Warnings = []string{"this token lasts " + kms.ShortDuration(l.Lease.Round(time.Second)) +
			" and cannot be extended. " + kms.AsError(err).Message}
		return nil
	}
	if err != nil {
		return err
	}
	if HasFixedLifetime(settings) {
		l.Warnings = append(l.Warnings, FixedLifetimeWarning)
	}
	c.SessionToken = s.Store(settings.TokenUses > 0)
	c.SecretAccessKey = ""
	t := &kms.StoredToken{Schema: 1, Created: s.Issued, NotAfter: notAfter, UsesLeft: settings.TokenUses,
		Epoch: r.View.TokenEpoch(s.Counted)}
	t.Expires = leaseEnd(t, settings, s.Issued, 0)
	if t.Session, err = s.Encode(); err != nil {
		return err
	}
	c.Expiration = kms.Time(t.Expires)
	l.Lease = c.Expiration.Sub(kms.Time(s.Issued))
	l.Uses = t.UsesLeft
	err = l.change.Put(r, r.View.IDs().StoredToken(s.AccessKeyID), t, scopes...)
	l.change.Writes = append(l.change.Writes, deletions...)
	return err
}

// FixedLifetimeWarning accompanies every login and renewal for which HasFixedLifetime holds.
const FixedLifetimeWarning = "renewal does not extend this token: its role needs either a --token-max-ttl above " +
	"--token-ttl, or --token-periodic without --token-max-ttl"

// HasFixedLifetime reports whether a role's tokens start with the longest lifetime that they can have.
func HasFixedLifetime(l kms.RoleLogins) bool {
	return l.TokenMaxTTL == l.TokenTTL || l.TokenMaxTTL == 0 && !l.TokenPeriodic
}

// leaseEnd returns when a token ends, in Unix ms, if its holder now asks for some seconds, or with 0 for the default.
func leaseEnd(t *kms.StoredToken, settings kms.RoleLogins, now int64, seconds int) int64 {
	longest := cmp.Or(settings.TokenMaxTTL, settings.TokenTTL)
	if settings.TokenPeriodic {
		seconds = 0
		longest = settings.TokenMaxTTL
	}
	end := now + int64(cmp.Or(seconds, settings.TokenTTL))*1000
	if longest > 0 {
		end = min(end, t.Created+int64(longest)*1000)
	}
	return min(end, cmp.Or(t.NotAfter, end))
}

// tokenRecord is the record of a stored session, with the present settings of its role.
type tokenRecord struct {
	*kms.StoredToken
	session  *auth.Session
	settings kms.RoleLogins
}

func findTokenRecord(r *gate.Request, s *auth.Session) (*tokenRecord, error) {
	if !s.OwnsRecord() {
		return nil, kms.Errorf(kms.CodeValidation, "The credential is not a stored token.")
	}
	t, _, err := r.View.StoredToken(r.View.IDs().StoredToken(s.AccessKeyID))
	if err != nil {
		return nil, err
	}
	i, err := r.View.Identity(s.Account, kms.IdentityKey(kms.TypeRole, s.Role))
	if err != nil {
		return nil, err
	}
	return &tokenRecord{t, s, i.LoginSettings()}, nil
}

func (t *tokenRecord) put(r *gate.Request, event string, answer any) (*gate.Change, error) {
	s := t.session
	ids := r.View.IDs()
	c := &gate.Change{Event: event, Answer: answer}
	return c, c.Put(r, ids.StoredToken(s.AccessKeyID), t.StoredToken,
		ids.LoginsOf(fsm.KindStoredToken, s.Account, s.RoleID)...)
}

// Renewal is the request and the response of kms.OpRenewOwnSession.
type Renewal struct {
	Seconds int `is:"noted,LoginLimit"` // from now on; in a request, 0 means the role's lifetime of tokens
}

func renewOwnSession(r *gate.Request, q *Renewal) (*gate.Change, error) {
	return renew(r, r.Principal.Session, q.Seconds)
}

// renew extends a stored session. The response is a *Renewal.
func renew(r *gate.Request, s *auth.Session, seconds int) (*gate.Change, error) {
	t, err := findTokenRecord(r, s)
	if err != nil {
		return nil, err
	}
	if err := requireTrust(r, s); err != nil {
		return nil, err
	}
	now := r.LogNow()
	end := leaseEnd(t.StoredToken, t.settings, now, seconds)
	if t.settings.TokenTTL == 0 || min(end, t.Expires) <= now {
		return nil, kms.Errorf(kms.CodeAccessDenied, "The token cannot be extended any further: log in again.")
	}
	t.Expires = end
	return t.put(r, "session.renewed", &Renewal{Seconds: int((end - now) / 1000)})
}

// lastUseTime is how long, in ms, a token's record outlasts its last use, so that the request can finish.
const lastUseTime = 60_000

func useOwnSession(r *gate.Request, _ *kms.Empty) (*gate.Change, error) {
	t, err := findTokenRecord(r, r.Principal.Session)
	if err != nil {
		return nil, err
	}
	if t.UsesLeft == 0 {
		return nil, auth.RejectedSession(r.Principal.AccessKeyID, "The token has no uses left.")
	}
	if t.UsesLeft--; t.UsesLeft == 0 {
		t.Expires = min(t.Expires, r.LogNow()+lastUseTime)
	}
	return t.put(r, "session.used", &kms.Empty{})
}

// updateLogins gives a role the settings for logins that a request names.
func updateLogins(r *gate.Request, i *kms.Identity, q *kms.UpdateRoleRequest) error {
	l := i.LoginSettings()
	l.RoleID = *cmp.Or(q.RoleID, &l.RoleID)
	l.SecretIDTTL = *cmp.Or(q.SecretIDTTL, &l.SecretIDTTL)
	l.SecretIDUses = *cmp.Or(q.SecretIDUses, &l.SecretIDUses)
	l.TokenTTL = *cmp.Or(q.TokenTTL, &l.TokenTTL)
	l.TokenMaxTTL = *cmp.Or(q.TokenMaxTTL, &l.TokenMaxTTL)
	l.TokenPeriodic = *cmp.Or(q.TokenPeriodic, &l.TokenPeriodic)
	l.TokenUses = *cmp.Or(q.TokenUses, &l.TokenUses)
	l.AnyAZP = *cmp.Or(q.AnyAZP, &l.AnyAZP)
	l.ClockLeeway = *cmp.Or(q.ClockLeeway, &l.ClockLeeway)
	switch {
	case l == kms.RoleLogins{}:
		i.Logins = nil
		return nil
	case auth.IsAccessKeyID(l.RoleID):
		return kms.Errorf(kms.CodeValidation, "A role ID must not have the format of an access key ID.")
	case l.TokenTTL == 0 && (l.TokenMaxTTL > 0 || l.TokenPeriodic || l.TokenUses > 0):
		return kms.Errorf(kms.CodeValidation, "token_max_ttl, token_periodic and token_uses require token_ttl.")
	case l.TokenMaxTTL > 0 && l.TokenMaxTTL < l.TokenTTL:
		return kms.Errorf(kms.CodeValidation, "token_max_ttl must not be less than token_ttl.")
	}
	i.Logins = &l
	return nil
}
