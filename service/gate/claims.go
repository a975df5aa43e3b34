package gate

import (
	"cmp"
	"errors"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/auth"
)

// This file records whom a refusal concerns, if the caller has no identity in the cluster.

// NoteClaim names the role that a login asks for, in case the login is refused. The role need not exist.
func (r *Request) NoteClaim(account, role string) { r.claim = auth.Claim{Account: account, Role: role} }

// attributeRefusal names the owner of a refused KMIP certificate, or of a suspended or inactive access key. The
// caller's type stays unknown, so a flood of such requests still shares one record.
func (r *Request) attributeRefusal(rec *audit.Record, err error) {
	if f, ok := errors.AsType[*auth.Failure](err); ok && f.Client != nil {
		p := f.Client
		rec.Recipient, rec.ErrorMessage = p.Account, f.Message
		rec.Identity = audit.Identity{PrincipalID: p.UserID, ARN: p.ARN, AccountID: p.Account}
	}
	id := auth.DisabledKey(err)
	if id == "" || r.View == nil {
		return
	}
	if c, ok := r.View.Credential(id); ok {
		p := &c.Principal
		rec.Recipient = p.Account
		rec.Identity = audit.Identity{PrincipalID: p.UserID, ARN: p.ARN, AccountID: p.Account, AccessKeyID: id}
	}
}

// attributeClaim returns the existing identity that a refused request named. The record then goes to that identity's
// account and to no other, so no reader needs to hide the claim, whatever its release.
func (r *Request) attributeClaim(rec *audit.Record, err error) audit.Claim {
	if r.View == nil || (rec.Identity.Type != "" && rec.Identity.Type != auth.TypeWebIdentity) {
		return audit.Claim{}
	}
	claim := r.claim
	if claim.Role == "" {
		claim = auth.ClaimOf(r.View, &r.Call.Auth, err)
	}
	f, _ := errors.AsType[*auth.Failure](err)
	if f = cmp.Or(f, new(auth.Failure)); f.Client != nil {
		claim = auth.Claim{Account: f.Client.Account, User: f.Client.Name}
	}

	who, suspended := r.View.Claimed(claim)
	if who == nil || (rec.Recipient != "" && rec.Recipient != who.Account) {
		return audit.Claim{}
	}
	rec.Recipient = who.Account
	return audit.Claim{ARN: who.ARN(r.Partition), Reason: f.Reason, Suspended: suspended}
}
