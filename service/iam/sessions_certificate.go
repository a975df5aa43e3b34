package iam

import (
	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// A client certificate acts as a session of its role for one request, but only the REST door accepts certificates. AWS
// clients need an access key to sign their requests. The holder of a certificate gets a temporary access key by calling
// AssumeRole on the role that the certificate maps to.

// isCertificateRole reports whether the caller authenticated with a client certificate that maps to roleARN.
func isCertificateRole(r *gate.Request, roleARN string) bool {
	s := r.Principal.Session
	return s != nil && s.Certificate && r.Principal.Role == roleARN
}

// deniesCertificateSession reports whether a policy explicitly denies the session that issueCertificateSession would
// create. It also returns true if the policies cannot be evaluated. The condition key aws:SourceArn holds the ARN of
// the certificate's trust anchor, as it did when the certificate was authenticated.
func deniesCertificateSession(r *gate.Request, i *catalog.Identity, q kms.AssumeRoleRequest) bool {
	q.RoleSessionName = r.Principal.Session.Name
	err := r.Allow(assumeRoleQuery(r, i, "sts:AssumeRole"),
		gate.Facts{Tags: i.Tags, Message: &q,
			Extra: gate.ConditionValues{"aws:sourcearn": {r.Principal.Session.Issuer}}})
	return r.ExplicitlyDenied() || err != nil && kms.CodeOf(err) != kms.CodeAccessDenied
}

// issueCertificateSession turns the single-request session of a client certificate into temporary credentials. The
// role's trust policy already accepted the certificate when the request was authenticated. The session is named after
// the certificate's serial number, whatever name was requested, and ends no later than the certificate expires.
//
// A role's own policies and its trust policy may allow the role to assume itself. A request that names a session is
// then ordinary role chaining. It does not reach this function, and its session is limited to an hour.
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
		return nil, kms.Errorf(kms.CodeAccessDenied, "The client certificate is about to expire. Renew it.")
	}
	return issueRoleSession(r, i, w, s)
}
