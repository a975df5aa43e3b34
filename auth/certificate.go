package auth

import (
	"cmp"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/kms"
)

// A client certificate assumes a role in an account that has a trust anchor for the certificate's authority. The TLS
// handshake has already proven that the client holds the private key. This file checks that the account trusts the
// certificate, and does so for every request because trust anchors can change. Only the trust anchors of one account
// are tried: the account that the request names, or else the operator account. One account's trust in an authority
// therefore never gives access to another account.

const (
	maxCachedVerifications = 1024 // size of the cache of verified certificates
	maxChain               = 4    // longest client chain, including the leaf
	maxAnchorsTried        = 4    // maximum number of trust anchors to try for one request
)

// verificationKey is the cache key for a certificate chain that was verified against one revision of a trust anchor.
type verificationKey struct {
	chainHash [32]byte // SHA-256 of the certificates that were sent
	anchor    Ref
}

// certAuthenticator authenticates requests by their TLS client certificates, and caches the chains that it has
// verified.
type certAuthenticator struct {
	now             Clock
	operatorAccount string

	mu         sync.Mutex
	validUntil map[verificationKey]time.Time // guarded by mu: when each verified chain expires
}

func newCertificates(o Options) *certAuthenticator {
	return &certAuthenticator{now: o.Now, operatorAccount: o.OperatorAccount,
		validUntil: map[verificationKey]time.Time{}}
}

func hasCertificate(r *Request) bool { return r.TLS != nil && len(r.TLS.PeerCertificates) > 0 }

func (c *certAuthenticator) authenticate(dir Directory, r *Request) (*Principal, error) {
	account, ok := requestedAccount(r.Header, cmp.Or(r.Account, c.operatorAccount))
	if !ok {
		return nil, unauthenticated(FailureIncomplete, "", "The request has more than one "+headerAccount+" header.", "The request names more than one account.")
	}
	leaf := r.TLS.PeerCertificates[0]
	tried := 0
	var valid, invalid *Anchor // the last anchors for which verification succeeded and failed
	var why error              // the error of the last failed verification
	var claim Claim            // the role of a certificate that is not valid
	for _, a := range dir.Anchors(account) {
		if !a.mayHaveIssued(r.TLS.PeerCertificates) {
			continue
		}
		// A CA may have an anchor for each of many roles. Names are matched only after the chain has been verified.
		matches := func(m kms.CertificateMapping) bool { return MappingMatches(&m, leaf) }
		if valid != nil && !slices.ContainsFunc(a.Mappings, matches) {
			continue
		}
		if tried++; tried > maxAnchorsTried {
			break
		}
		if err := c.verify(a, r.TLS.PeerCertificates); err != nil {
			invalid, why = a, err
			if i := slices.IndexFunc(a.Mappings, matches); i >= 0 && claim.Role == "" {
				claim = Claim{Account: account, Role: a.Mappings[i].Role}
			}
			continue
		}
		valid = a
		for _, m := range a.Mappings {
			if MappingMatches(&m, leaf) {
				if p, ok := dir.AssumedByCertificate(account, a, m.Role, leaf); ok {
					return p, nil
				}
				return nil, errUnmapped(Claim{Account: account, Role: m.Role}, "The trust anchor "+a.ARN+" maps the "+
					"client certificate to the role "+m.Role+". Either that role does not exist or does not trust "+
					"the anchor, or access is suspended.")
			}
		}
	}
	switch {
	case valid != nil:
		return nil, errUnmapped(Claim{}, "No mapping of the trust anchor "+valid.ARN+" matches the client certificate.")
	case invalid != nil:
		return nil, errUnmapped(claim, "The client certificate is not valid for the trust anchor "+invalid.ARN+": "+
			why.Error())
	}
	return nil, errUnmapped(Claim{}, "No trust anchor of the account "+account+
		" contains the CA that issued the client certificate.")
}

// errUnmapped returns the error for a client certificate that maps to no role.
func errUnmapped(claim Claim, reason string) error {
	return errUnauthenticated(&Failure{Kind: FailureUnknown, Message: "No role is mapped to the client certificate.",
		Reason: reason, Claim: claim})
}

// verify checks that the certificates currently chain to the anchor and are valid for client authentication (RFC 5280).
func (c *certAuthenticator) verify(a *Anchor, chain []*x509.Certificate) error {
	if len(chain) > maxChain {
		return errChain
	}
	h := sha256.New()
	for _, one := range chain {
		h.Write(one.Raw)
	}
	id, now := verificationKey{anchor: a.Ref}, c.now()
	h.Sum(id.chainHash[:0])
	c.mu.Lock()
	until, known := c.validUntil[id]
	c.mu.Unlock()
	if known && now.Before(until) && !now.Before(chain[0].NotBefore) {
		return nil
	}
	chains, err := VerifyClient(chain, a.Roots, now)
	if err != nil {
		return err
	}
	until = chain[0].NotAfter
	for _, one := range chains[0] {
		if one.NotAfter.Before(until) {
			until = one.NotAfter
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.validUntil) >= maxCachedVerifications {
		clear(c.validUntil) // Entries that are still in use are soon added again.
	}
	c.validUntil[id] = until
	return nil
}

// VerifyClient verifies a client's certificate chain, leaf first, for client authentication (RFC 5280). Its cost is
// bounded, because anyone who can connect can send certificates.
func VerifyClient(chain []*x509.Certificate, roots *x509.CertPool, now time.Time) ([][]*x509.Certificate, error) {
	if len(chain) == 0 || len(chain) > maxChain {
		return nil, errChain
	}
	intermediates, seen := x509.NewCertPool(), map[string]bool{}
	for _, one := range chain[1:] {
		if seen[string(one.RawSubject)] { // Duplicate subjects would give x509 many more chains to try.
			return nil, errChain
		}
		seen[string(one.RawSubject)] = true
		intermediates.AddCert(one)
	}
	return chain[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: intermediates, CurrentTime: now,
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}})
}

var errChain = errors.New("the certificate chain repeats a CA or is too long")

// mayHaveIssued reports whether any certificate in chain names one of the anchor's authorities as its issuer.
func (a *Anchor) mayHaveIssued(chain []*x509.Certificate) bool {
	if a.Names == nil {
		return true
	}
	for _, one := range chain {
		if _, named := a.Names[string(one.RawIssuer)]; named {
			return true
		}
	}
	return false
}

// MappingMatches reports whether a mapping applies to a certificate. A mapping without any criteria matches no
// certificate.
func MappingMatches(m *kms.CertificateMapping, cert *x509.Certificate) bool {
	uris := make([]string, len(cert.URIs))
	for i, u := range cert.URIs {
		uris[i] = u.String()
	}
	asked := false
	for _, rule := range []struct {
		pattern string
		values  []string
	}{
		{m.CommonName, []string{cert.Subject.CommonName}}, {m.Unit, cert.Subject.OrganizationalUnit},
		{m.DNSName, cert.DNSNames}, {m.URI, uris}, {m.Email, cert.EmailAddresses},
	} {
		if rule.pattern == "" {
			continue
		}
		asked = true
		found := false
		for _, v := range rule.values {
			found = found || v != "" && wildcardMatch(rule.pattern, v)
		}
		if !found {
			return false
		}
	}
	return asked
}

// wildcardMatch reports whether s matches pattern. The match is case-sensitive, and '*' matches zero or more
// characters.
func wildcardMatch(pattern, s string) bool {
	head, rest, wild := strings.Cut(pattern, "*")
	if !wild {
		return pattern == s
	}
	if !strings.HasPrefix(s, head) {
		return false
	}
	for s = s[len(head):]; ; {
		part, after, more := strings.Cut(rest, "*")
		if !more {
			return strings.HasSuffix(s, part)
		}
		i := strings.Index(s, part)
		if i < 0 {
			return false
		}
		s, rest = s[i+len(part):], after
	}
}

// CertificateTags returns the session tags of a client certificate, named as in IAM Roles Anywhere. If an attribute has
// several values, the first is used. See
// https://docs.aws.amazon.com/rolesanywhere/latest/userguide/attribute-mapping.html
func CertificateTags(cert *x509.Certificate) map[string]string {
	tags := map[string]string{}
	set := func(name string, values []string) {
		if len(values) > 0 && values[0] != "" {
			tags[name] = values[0]
		}
	}
	for prefix, n := range map[string]*pkix.Name{"x509Subject/": &cert.Subject, "x509Issuer/": &cert.Issuer} {
		set(prefix+"CN", []string{n.CommonName})
		set(prefix+"OU", n.OrganizationalUnit)
		set(prefix+"O", n.Organization)
		set(prefix+"L", n.Locality)
		set(prefix+"ST", n.Province)
		set(prefix+"C", n.Country)
	}
	set("x509SAN/DNS", cert.DNSNames)
	if len(cert.URIs) > 0 {
		set("x509SAN/URI", []string{cert.URIs[0].String()})
	}
	return tags
}

// TrustsCertificate reports whether a role's trust policy lets a certificate from a trust anchor assume the role. The
// policy must allow sts:AssumeRole to the service rolesanywhere.amazonaws.com, given the anchor as aws:SourceArn and
// the certificate's tags as aws:PrincipalTag.
func TrustsCertificate(trust *policy.Document, role, anchor string, tags map[string]string) bool {
	if trust == nil {
		return false
	}
	d := policy.EvaluateTrust(trust, &policy.Request{Action: "sts:AssumeRole", Resource: role,
		Caller:  policy.Caller{Kind: policy.Service, ARN: "rolesanywhere.amazonaws.com"},
		Context: &certificateContext{anchor: anchor, tags: tags}})
	return d.Allow()
}

type certificateContext struct {
	anchor string
	tags   map[string]string
	names  Names
}

// Lookup implements policy.Context.
func (c *certificateContext) Lookup(name, sub string) (policy.Values, bool) {
	switch name {
	case "aws:sourcearn":
		return policy.One(c.anchor), true
	case "aws:principaltag":
		v, ok := c.names.Find(c.tags, sub)
		return policy.One(v), ok
	}
	return policy.Values{}, false
}
