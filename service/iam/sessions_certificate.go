package iam

import (
	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// A client certificate acts as a session of its role for one request, and only the REST door asks for certificates. AWS
// clients sign requests with credentials, which the holder of a certificate gets by calling AssumeRole on the
// certificate's own role.

// isCertificateRole reports whether the caller authenticated with a client certificate that maps to roleARN.
func isCertificateRole(r *gate.Request, roleARN string) bool {
	s := r.Principal.Session
	return s != nil && s.Certificate && r.Principal.Role == roleARN
}

// deniesCertificateSession reports whether a policy explicitly denies the session that issueCertificateSession would
// create, or whether the evaluation failed. No policy needs to allow the session. The trust policy sees the trust
// anchor, as it did when the certificate was authenticated.
func deniesCertificateSession(r *gate.Request, i *catalog.Identity, q kms.AssumeRoleRequest) bool {
	q.RoleSessionName = r.Principal.Session.Name
	err := r.Allow(assumeRoleQuery(r, i, "sts:AssumeRole"),
		gate.Facts{Tags: i.Tags, Message: &q, Known: gate.Known{"aws:sourcearn": {r.Principal.Session.Issuer}}})
	return r.ExplicitlyDenied() || err != nil && kms.CodeOf(err) != kms.CodeAccessDenied
}

// issueCertificateSession turns the single-request session of a client certificate into temporary credentials. The
// role's trust policy already accepted the certificate when the request was authenticated. The session is named after
// the certificate's serial number, whatever name was requested, and ends no later than the certificate expires.
//
// A certificate can also assume its role by role chaining, like any session, if both the role's policies and the trust
// policy allow it. Only in that case is a name required and the session limited to an hour.
func issueCertificateSession(r *gate.Request, i *catalog.Identity, w sessionParams) (any, error) {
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
	return issueRoleSession(r, i, w, s)
}
