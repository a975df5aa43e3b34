package iam

import (
	"cmp"
	"time"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/vaultrules"
)

// tokenHandlers registers what Vault's clients do with their own credential.
func tokenHandlers(all map[*kms.Operation]*gate.Handler) {
	all[kms.OpGetCallerIdentity].AddAlternate(gate.Read(nil, describeToken))
	all[kms.OpGetCallerIdentity].AddAlternate(gate.Read(nil, answerQuestions))
	all[kms.OpGetSessionToken].AddAlternate(gate.Read(checkChild, createChild, gate.Lasting,
		gate.AuditResponse(sessionTokenAudit)))
	all[kms.OpRenewOwnSession] = gate.Write(nil, renewOwnSession, nil)
	all[kms.OpUseOwnSession] = gate.Write(nil, useOwnSession, nil, gate.CountsUse)
	all[kms.OpRevokeOwnSession] = gate.Write(nil, revokeOwnSession,
		func(*gate.Request, *gate.Records) (any, error) { return &kms.Empty{}, nil })
}

// TokenRequest is the form of GetCallerIdentity for Vault's clients, which also need to know when their credential
// expires.
type TokenRequest struct {
	Renew bool // The caller asks whether it may go on with the credential.
}

// Token is the response to a TokenRequest.
type Token struct {
	ARN, Name, AccessKeyID string
	Issued, Expires        time.Time     // zero unless the credential is a session
	Left                   time.Duration // until Expires
	Child                  bool          // whether the credential is a child of another session
	Renewable              bool          // whether kms.OpRenewOwnSession can prolong the session now
	UsesLeft               int
	Settings               kms.RoleLogins // those of the role, if the session is stored
	// MountDefined reports whether an operator has defined the call's auth mount for the caller's account.
	MountDefined bool
}

func describeToken(r *gate.Request, q *TokenRequest) (any, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	p := r.Principal
	t := &Token{ARN: p.ARN, Name: cmp.Or(p.Name, "root"), AccessKeyID: p.AccessKeyID}
	if vaultrules.Of(r).AuthMount != "" {
		r.ReplaceNote("authMount", kms.Printable(vaultrules.Of(r).AuthMount))
		m, defined, err := r.View.AuthMount(vaultrules.Of(r).AuthMount)
		if err != nil {
			return nil, err
		}
		t.MountDefined = defined && m.Account == p.Account
	}
	s := p.Session
	if s == nil {
		return t, nil
	}
	t.Issued, t.Expires, t.Child = kms.Time(cmp.Or(s.Born, s.Issued)), kms.Time(s.Expires), len(s.Parents) > 0
	t.Left = t.Expires.Sub(kms.Time(r.LogNow()))
	life := t.Expires.Sub(t.Issued)
	if s.OwnsRecord() {
		own, err := findOwnToken(r)
		if err != nil {
			return nil, err
		}
		t.Renewable = !r.IsCutOff()
		t.UsesLeft = own.UsesLeft
		t.Settings = own.settings
		life = time.Duration(own.settings.TokenTTL) * time.Second
	}
	// Some clients, such as MinIO KES and vault-kubernetes-kms, log in again only when a renewal fails. The refusal in
	// the last tenth makes them do so while their session still works.
	if q.Renew && !t.Child && !t.Renewable && t.Left < life/10 {
		return nil, kms.Errorf(kms.CodeAccessDenied, "The session ends soon and cannot be prolonged: log in again.").
			WithCause(gate.ErrSessionEnds)
	}
	return t, nil
}

// ChildRequest is the form of GetSessionToken for Vault's clients, whose sessions may have children too.
type ChildRequest struct {
	DurationSeconds int // at least 1; the session is shortened to what the caller may have
}

const maxUserSessionSeconds = 36 * 3600

// createChild issues a session with exactly the caller's permissions. It ends no later than the caller's credential,
// and when that is revoked. So it needs no permission.
func createChild(r *gate.Request, q *ChildRequest) (any, error) {
	seconds := min(q.DurationSeconds, maxUserSessionSeconds)
	parent := r.Principal.Session
	switch {
	case parent == nil:
		return getSessionToken(r, &kms.GetSessionTokenRequest{DurationSeconds: &seconds})
	case parent.Certificate || parent.Issuer == kms.ConsoleDoor:
		return nil, r.Denied(r.Op.Action, "*")
	case parent.Counted:
		return nil, kms.Errorf(kms.CodeValidation, "A token with counted uses cannot have children.")
	case len(parent.Parents) == auth.MaxParents:
		return nil, kms.Errorf(kms.CodeValidation, "Child tokens nest at most %d deep.", auth.MaxParents)
	case parent.Expires <= max(r.LogNow(), parent.Issued):
		return nil, kms.Errorf(kms.CodeAccessDenied, "The session ends now: log in again.").
			WithCause(gate.ErrSessionEnds)
	}
	if err := r.View.RequireLevel(level.RevokedSessions); err != nil {
		return nil, err
	}
	return issueCredentials(r, parent.Child(), parent.Account, seconds, parent.Issued)
}

func checkChild(r *gate.Request, q *ChildRequest) error {
	r.NoteInt("durationSeconds", q.DurationSeconds)
	if q.DurationSeconds < 1 {
		return kms.Errorf(kms.CodeValidation, "A session lasts at least a second.")
	}
	return nil
}
