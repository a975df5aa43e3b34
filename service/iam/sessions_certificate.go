package iam

import (
	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// A client certificate is a session of its role for one request, and the REST door alone asks for certificates. Clients of
// AWS sign with credentials: a certificate gets them by AssumeRole of its own role.

// isCertificates reports whether a role is the one that the caller is by its client certificate.
func isCertificates(r *gate.Request, roleARN string) bool {
	s := r.Principal.Session
	return s != nil && s.Certificate && r.Principal.Role == roleARN
}

// deniesLasting reports whether a policy denies the role to the session that lastingSession makes, or may do so: that none
// allows it does not matter. The trust policy sees the trust anchor, as it did when it let the certificate in.
func deniesLasting(r *gate.Request, i *catalog.Identity, q kms.AssumeRoleRequest) bool {
	q.RoleSessionName = r.Principal.Session.Name
	err := r.Allow(assumption(r, i, "sts:AssumeRole"), gate.Facts{Tags: i.Tags, Message: &q, Known: gate.Known{"aws:sourcearn": {r.Principal.Session.Issuer}}})
	return r.ExplicitlyDenied() || err != nil && kms.CodeOf(err) != kms.CodeAccessDenied
}

// lastingSession makes a session that lasts of the one that the client certificate is. The role's trust policy has let the
// certificate in when the request was authenticated. The session is called by the certificate's serial number, whatever
// name is asked for, and ends with the certificate at the latest. Only who may assume the role as any session may is asked
// for a name, and has an hour: by role chaining, which role and trust policy must both allow.
func lastingSession(r *gate.Request, i *catalog.Identity, w wanted) (any, error) {
	own := r.Principal.Session
	w.name = own.Name
	s := &auth.Session{Issuer: own.Issuer, Tags: own.Tags}
	for n, cert := range r.Call.Auth.TLS.PeerCertificates {
		if end := cert.NotAfter.UnixMilli(); n == 0 || end < s.Expires {
			s.Expires = end
		}
	}
	if s.Expires <= max(r.LogNow(), i.ValidFrom) {
		return nil, kms.Errorf(kms.CodeAccessDenied, "The client certificate expires now: renew it.")
	}
	return issue(r, i, w, s)
}
