package iam

import (
	"cmp"
	"time"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/vaultrules"
)

// tokenHandlers registers what Vault clients do with tokens.
func tokenHandlers(all map[*kms.Operation]*gate.Handler) {
	all[kms.OpGetCallerIdentity].AddAlternate(gate.Read(nil, describeToken))
	all[kms.OpGetCallerIdentity].AddAlternate(gate.Read(nil, answerQuestions))
	all[kms.OpGetSessionToken].AddAlternate(gate.Read(checkChild, createChild, gate.Lasting,
		gate.AuditResponse(sessionTokenAudit)))
	all[kms.OpRenewOwnSession] = gate.Write(nil, renewOwnSession, nil)
	all[kms.OpLookupToken] = gate.Read(nil, lookupToken)
	all[kms.OpRenewToken] = gate.ReadOrWrite(checkRenewal, renewToken)
	all[kms.OpRevokeToken] = gate.Write(nil, revokeToken, nil)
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
	// KeyIsToken reports whether a login with this access key at the call's auth mount returns the key itself.
	KeyIsToken bool
}

func describeToken(r *gate.Request, q *TokenRequest) (any, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	p := r.Principal
	t, err := tokenOf(r, p)
	if err != nil {
		return nil, err
	}
	if mount := vaultrules.Of(r).AuthMount; mount != "" {
		r.ReplaceNote("authMount", kms.Printable(mount))
		t.KeyIsToken = !catalog.AccessKeyLoginsAreSessions(r.View, mount, p.Account)
		if who, err := r.View.Identity(p.Account, kms.IdentityKey(p.Type, p.Name)); err == nil && t.KeyIsToken {
			who.Notice(catalog.KeyGivenAsToken)
		}
	}
	if !q.Renew || p.Session == nil || t.Child || t.Renewable {
		return t, nil
	}
	life := t.Expires.Sub(t.Issued)
	if p.Session.OwnsRecord() {
		life = time.Duration(t.Settings.TokenTTL) * time.Second
	}
	// Some clients, such as MinIO KES and vault-kubernetes-kms, log in again only when a renewal fails. The refusal in
	// the last tenth makes them do so while their session still works.
	if t.Left < life/10 {
		return nil, kms.Errorf(kms.CodeAccessDenied, "The session expires soon and cannot be extended: log in again.").
			WithCause(gate.ErrSessionEnds)
	}
	return t, requireTrust(r, p.Session)
}

// tokenOf describes the credential of a principal.
func tokenOf(r *gate.Request, p *auth.Principal) (*Token, error) {
	t := &Token{ARN: p.ARN, Name: cmp.Or(p.Name, "root"), AccessKeyID: p.AccessKeyID}
	s := p.Session
	if s == nil {
		return t, nil
	}
	t.Issued, t.Expires, t.Child = kms.Time(cmp.Or(s.Born, s.Issued)), kms.Time(s.Expires), len(s.Parents) > 0
	t.Left = t.Expires.Sub(kms.Time(r.LogNow()))
	if s.OwnsRecord() {
		record, err := findTokenRecord(r, s)
		if err != nil {
			return nil, err
		}
		t.Renewable = !r.IsCutOff()
		t.UsesLeft = record.UsesLeft
		t.Settings = record.settings
	}
	return t, nil
}

// ChildRequest is the form of GetSessionToken for Vault's clients, whose sessions may have children too.
type ChildRequest struct {
	DurationSeconds int // at least 1; the session is shortened to what the caller may have
	// Whole asks for a child of an access key that keeps its IAM permissions in the Vault API. A login does not.
	Whole bool
}

const maxUserSessionSeconds = 36 * 3600

// createChild issues a session with exactly the caller's permissions. It ends no later than the caller's credential,
// and when that is revoked. So it needs no permission.
func createChild(r *gate.Request, q *ChildRequest) (any, error) {
	seconds := min(q.DurationSeconds, maxUserSessionSeconds)
	parent := r.Principal.Session
	switch {
	case parent == nil:
		return sessionOfKey(r, seconds, q.Whole)
	case parent.Certificate || parent.Issuer == kms.ConsoleDoor:
		return nil, r.Denied(r.Op.Action, "*")
	case parent.Counted:
		return nil, kms.Errorf(kms.CodeValidation, "A limited-use token cannot create child tokens.")
	case len(parent.Parents) == auth.MaxParents:
		return nil, kms.Errorf(kms.CodeValidation,
			"Child tokens can be nested at most %d levels deep.", auth.MaxParents)
	case parent.Expires <= max(r.LogNow(), parent.Issued):
		return nil, kms.Errorf(kms.CodeAccessDenied, "The session is about to expire: log in again.").
			WithCause(gate.ErrSessionEnds)
	}
	return issueCredentials(r, parent.Child(), parent.Account, seconds, parent.Issued)
}

func checkChild(r *gate.Request, q *ChildRequest) error {
	r.NoteInt("durationSeconds", q.DurationSeconds)
	if q.DurationSeconds < 1 {
		return kms.Errorf(kms.CodeValidation, "A session must last at least one second.")
	}
	return nil
}
