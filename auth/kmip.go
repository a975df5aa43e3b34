package auth

import (
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
)

// KMIPSubject returns the account and the user that a KMIP client's certificate claims. The account is empty if the
// subject names none. Such a certificate can belong only to the operator account: certificates are public, so a tenant
// could otherwise register another's, and receive the keys that its product stores.
func KMIPSubject(cert *x509.Certificate) (account, name string) {
	if o := cert.Subject.Organization; len(o) == 1 && len(o[0]) == 12 && strings.Trim(o[0], "0123456789") == "" {
		account = o[0]
	}
	return account, cert.Subject.CommonName
}

// authenticateKMIP accepts a certificate that is listed in the record of a KMIP client. The TLS handshake has
// proven that the client holds the private key. There is thus no authority whose key could be stolen, and a revocation
// binds as any change of a user does.
func authenticateKMIP(dir Directory, r *Request, now time.Time) (*Principal, error) {
	if !hasCertificate(r) {
		return nil, errMissingCredentials("")
	}
	cert := r.TLS.PeerCertificates[0]
	sum := sha256.Sum256(cert.Raw)
	account, name := KMIPSubject(cert)
	p, enabled := dir.KMIPClient(account, name, sum)
	f := Failure{Kind: FailureUnknown, Client: p}
	var why string
	switch {
	case p == nil: // This repeats only what the caller sent, so it does not reveal which clients exist.
		why = "is not registered, or was revoked"
	case !p.KMIP.Accepts(sum):
		name, why = p.Name, "was revoked"
	case !enabled:
		name, why = p.Name, "is suspended, or its account is suspended"
	case now.After(cert.NotAfter):
		f.Kind = FailureExpired
		name, why = p.Name, "has expired: run 'lockstep kmip client renew "+p.Name+" --out DIR'"
	default:
		return p, nil
	}
	f.Message = fmt.Sprintf("The certificate %.6x of KMIP client %s %s.", sum, kms.Printable(name), why)
	f.Reason = f.Message
	return nil, kms.Errorf(kms.CodeUnauthenticated, "The KMIP client's certificate is not accepted.").WithCause(new(f))
}
