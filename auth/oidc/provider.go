package oidc

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/internal/text"
)

// Limits of a provider. The limits on the issuer and the audiences are the same as in AWS IAM.
// https://docs.aws.amazon.com/IAM/latest/APIReference/API_CreateOpenIDConnectProvider.html
const (
	maxIssuer    = 255
	maxAudience  = 255
	maxAudiences = 100
	maxCA        = 16 << 10
	maxKeysText  = 64 << 10
	maxURL       = 2048
)

// Provider is an issuer that an account trusts.
type Provider struct {
	// Owner identifies the account that configured the provider. Each owner has its own cached keys. With a shared
	// cache, a fast response would reveal that another owner had recently used the same issuer.
	Owner string
	// Issuer is the iss claim of the provider's tokens: an https URL without query, fragment or user info. With Keys,
	// nothing is fetched from it, so it may also be a name; see IsName.
	Issuer    string
	Audiences []string // accepted client ids; if empty, no token is accepted
	// CA holds the PEM certificates of the CAs that sign the issuer's TLS certificate. If it is empty, the system's
	// roots are used.
	CA string
	// Keys is a JWK Set (RFC 7517) for an issuer that cannot be reached. If it is empty, the keys are found through
	// OpenID Connect Discovery 1.0.
	Keys string

	AnyAZP bool          // whether a token's azp may be other than the Audiences
	Leeway time.Duration // the allowed clock skew; 0 means 5 minutes
}

// configError is an error whose text is a complete sentence for the person who configures a provider.
type configError string

func (i configError) Error() string { return string(i) }

func configErrorf(format string, args ...any) error {
	return configError(fmt.Sprintf(format, args...))
}

// Check validates p. The error is a sentence that names the invalid field. With allowLoopbackHTTP, the issuer may also
// be an http URL on 127.0.0.1, ::1 or localhost.
func (p *Provider) Check(allowLoopbackHTTP bool) error {
	if err := p.checkIssuer(allowLoopbackHTTP); err != nil {
		return err
	}
	if len(p.Audiences) > maxAudiences {
		return configErrorf("A provider can have at most %d audiences.", maxAudiences)
	}
	for _, audience := range p.Audiences {
		if len(audience) < 1 || len(audience) > maxAudience || !printable(audience) {
			return configErrorf("An audience must be 1 to %d printable characters.", maxAudience)
		}
	}
	if _, err := parseRoots(p.CA); err != nil {
		return configErrorf("The CA %s.", err)
	}
	if len(p.Keys) > maxKeysText {
		return configErrorf("The JWK Set must be at most %d bytes.", maxKeysText)
	}
	if p.Keys != "" {
		if err := checkKeys(p.Keys); err != nil {
			return configErrorf("The JWK Set %s.", err)
		}
	}
	return nil
}

func (p *Provider) checkIssuer(allowLoopbackHTTP bool) error {
	if len(p.Issuer) < 1 || len(p.Issuer) > maxIssuer {
		return configErrorf("The issuer must be a URL of 1 to %d characters.", maxIssuer)
	}
	u, err := parseURL(p.Issuer, allowLoopbackHTTP)
	if err != nil && IsName(p.Issuer) {
		if p.Keys != "" {
			return nil
		}
		return configErrorf("The issuer %s, unless you provide its JWK Set.", err)
	}
	if err != nil {
		return configErrorf("The issuer %s.", err)
	}
	if u.RawQuery != "" || u.ForceQuery {
		return configError("The issuer must not have a query.")
	}
	return nil
}

// IsName reports whether an issuer is no https URL, such as "rke", but is fit for an ARN and for condition keys.
func IsName(issuer string) bool {
	return issuer != "" && len(issuer) <= maxIssuer && isPrintableASCII(issuer) &&
		!strings.HasPrefix(strings.ToLower(issuer), "https:") && !strings.HasSuffix(issuer, "://") &&
		!strings.ContainsAny(issuer, `*?#$"\`)
}

// parseURL parses a URL and checks that it may be fetched. Private addresses are allowed, because a Kubernetes issuer
// usually has a private address. The error text has no subject, as in "must be an https URL"; the caller puts one in
// front.
func parseURL(raw string, allowLoopbackHTTP bool) (*url.URL, error) {
	if len(raw) > maxURL || !isPrintableASCII(raw) {
		return nil, fmt.Errorf("must be at most %d printable ASCII characters without a space", maxURL)
	}
	u, err := url.Parse(raw)
	switch {
	case err != nil || u.Opaque != "" || u.Hostname() == "":
		return nil, errors.New("must be a URL with a host")
	case u.User != nil:
		return nil, errors.New("must not have user info")
	case strings.Contains(raw, "#"):
		return nil, errors.New("must not have a fragment")
	case u.Scheme == "https":
		return u, nil
	case u.Scheme == "http" && allowLoopbackHTTP && isLoopbackHost(u.Hostname()):
		return u, nil
	}
	return nil, errors.New("must be an https URL")
}

// isLoopbackHost compares names instead of resolving them, because a name that resolves to loopback now may resolve
// elsewhere later.
func isLoopbackHost(host string) bool {
	return host == "127.0.0.1" || host == "::1" || host == "localhost"
}

func isPrintableASCII(s string) bool {
	for i := range len(s) {
		if s[i] <= ' ' || s[i] > '~' {
			return false
		}
	}
	return true
}

// parseRoots parses PEM certificates. For "" it returns nil, which means the system's roots. It rejects anything that
// is not a certificate, because a silently skipped certificate would be noticed only at the next login.
func parseRoots(ca string) (*x509.CertPool, error) {
	if ca == "" {
		return nil, nil
	}
	if len(ca) > maxCA {
		return nil, fmt.Errorf("must be at most %d bytes", maxCA)
	}
	blocks, err := text.PEM([]byte(ca))
	if err != nil {
		return nil, err
	}
	all, err := text.Certificates(blocks)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	for _, c := range all {
		pool.AddCert(c)
	}
	return pool, nil
}
