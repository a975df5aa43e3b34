package auth

import (
	"crypto/sha256"
	"crypto/x509"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
)

// KMIPSubject returns the account and the user that a KMIP client's certificate claims.
func KMIPSubject(cert *x509.Certificate) (account, name string) {
	return strings.Join(cert.Subject.Organization, ","), cert.Subject.CommonName
}

// authenticateKMIP accepts a certificate that is listed in the record of the user whom it names. The TLS handshake has
// proven that the client holds the private key. There is thus no authority whose key could be stolen, and a revocation
// binds as any change of a user does.
func authenticateKMIP(dir Directory, r *Request, now time.Time) (*Principal, error) {
	if !hasCertificate(r) {
		return nil, errMissingCredentials("")
	}
	cert := r.TLS.PeerCertificates[0]
	presented := kms.PinnedCertificate{SHA256: sha256.Sum256(cert.Raw)}
	p, ok := dir.KMIPClient(KMIPSubject(cert))
	if !ok || !slices.ContainsFunc(p.KMIP.Certificates, presented.Is) {
		const why = "The certificate is not that of a KMIP client, or was revoked."
		return nil, unauthenticated(FailureUnknown, "", why, why)
	}
	if now.After(cert.NotAfter) {
		why := "The certificate has expired: run 'lockstep kmip client renew " + p.Name + " --out DIR'."
		return nil, unauthenticated(FailureExpired, "", why, why)
	}
	return p, nil
}
