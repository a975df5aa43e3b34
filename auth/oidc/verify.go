package oidc

import (
	"cmp"
	"context"
	"crypto/fips140"
	"crypto/x509"
	"log/slog"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/lockstep-kms/lockstep/internal/egress"
)

const (
	leeway       = 5 * time.Minute // allowed clock skew for exp (as in AWS STS), nbf and iat
	maxKeysTried = 16              // keys to try for one token
)

// Config configures a Verifier. The zero value is ready for production.
type Config struct {
	// Now is the clock; nil means time.Now.
	Now func() time.Time

	// Transport returns the RoundTripper for requests to an issuer. roots is nil for the system's roots. Each
	// RoundTripper is used for one fetch, and its idle connections are closed afterwards. If Transport is nil, requests
	// use HTTP/1.1 over TLS 1.2 or later, and no proxy but that of Reach.
	Transport func(roots *x509.CertPool) http.RoundTripper

	// Reach restricts the addresses that the default transport may dial. A custom Transport must enforce its own
	// restrictions.
	Reach egress.Reach

	// AllowLoopbackHTTP allows http to 127.0.0.1, ::1 and localhost.
	AllowLoopbackHTTP bool

	// Logger logs every fetch, and may be nil. Tokens are never logged.
	Logger *slog.Logger
}

// Verifier verifies tokens and caches the keys of issuers. It is safe for concurrent use. It does no periodic work: a
// token triggers each fetch, and the fetch ends within about 5 seconds, even if the caller has gone.
type Verifier struct {
	now        func() time.Time
	transport  func(*x509.CertPool) http.RoundTripper
	reach      egress.Reach
	keyLimiter fetchLimiter
	// signInLimiter limits the fetches for browser sign-ins. It is separate from keyLimiter, because anyone can start a
	// sign-in, and a flood of them must not delay the fetching of keys.
	signInLimiter     fetchLimiter
	allowLoopbackHTTP bool
	log               *slog.Logger
	timeout           time.Duration // timeout of one fetch

	mu      sync.Mutex
	issuers map[issuerKey]*issuerState // guarded by mu, at most maxCachedIssuers
	lookups uint64                     // guarded by mu; counts lookups, for LRU eviction
}

// AllowsLoopbackHTTP returns Config.AllowLoopbackHTTP, or false for a nil Verifier.
func (v *Verifier) AllowsLoopbackHTTP() bool { return v != nil && v.allowLoopbackHTTP }

// New returns a Verifier with an empty key cache.
func New(c Config) *Verifier {
	v := &Verifier{
		now:               c.Now,
		transport:         c.Transport,
		signInLimiter:     fetchLimiter{fullAt: map[string]time.Time{}},
		reach:             c.Reach,
		keyLimiter:        fetchLimiter{fullAt: map[string]time.Time{}},
		allowLoopbackHTTP: c.AllowLoopbackHTTP,
		log:               c.Logger,
		timeout:           fetchTimeout,
		issuers:           make(map[issuerKey]*issuerState),
	}
	if v.now == nil {
		v.now = time.Now
	}
	if v.transport == nil {
		v.transport = v.newTransport
	}
	if v.log == nil {
		v.log = slog.New(slog.DiscardHandler)
	}
	return v
}

// Verify verifies a token against provider p and returns its claims. p must have passed Check. The error is an *Error.
// The cheap checks of the claims come before the signature check, so that a token which cannot be valid never triggers
// a fetch.
func (v *Verifier) Verify(ctx context.Context, p *Provider, raw string) (*Claims, error) {
	t, c, err := parseUnverified(raw)
	if err != nil {
		return nil, err
	}
	if c.Issuer != p.Issuer {
		return nil, fail(UnknownIssuer, nil,
			"The token's issuer %s does not match the provider's issuer.", quoteClaim(c.Issuer))
	}
	if err := c.checkAudience(p.Audiences, p.AnyAZP); err != nil {
		return nil, err
	}
	if err := c.checkTimes(v.now(), cmp.Or(p.Leeway, leeway)); err != nil {
		return nil, err
	}
	if err := v.checkSignature(ctx, p, t); err != nil {
		return nil, err
	}
	return c, nil
}

// parseUnverified makes the checks that need neither a provider nor a clock.
func parseUnverified(raw string) (*token, *Claims, error) {
	t, err := parseToken(raw)
	if err != nil {
		return nil, nil, err
	}
	if !slices.Contains(algorithms, t.algorithm) {
		return nil, nil, fail(Algorithm, nil, "The token's signature algorithm is not supported.")
	}
	c, err := t.parseClaims()
	return t, c, err
}

// Explain returns what an anonymous caller may learn about why its token was refused. The text depends only on the
// token and the clock, so it reveals nothing about providers or roles. The token is usable if
// another provider could accept it.
func (v *Verifier) Explain(raw string) (text string, usable bool) {
	_, c, err := parseUnverified(raw)
	if err == nil {
		err = c.checkTimes(v.now(), leeway)
	}
	if err != nil {
		return err.Error(), false
	}
	times := ""
	if c.checkTimes(v.now(), 0) != nil { // The role may allow less than the default leeway.
		times = "it is expired or not valid yet, "
	}
	return "The token is not accepted: " + times + "its issuer or audience is not trusted for this login, " +
		"or its signature is wrong. The node's log has the reason. " +
		"If the reason is the azp claim, see --any-azp in 'lockstep role update --help'.", true
}

// checkAudience requires an accepted aud. If the token has an azp claim, azp must be an accepted audience too. The
// reason is that policies see azp as the audience of such a token, as in AWS.
func (c *Claims) checkAudience(accepted []string, anyAZP bool) error {
	if !slices.ContainsFunc(c.Audience, func(a string) bool { return slices.Contains(accepted, a) }) {
		if len(c.Audience) == 1 {
			return fail(Audience, nil, "The token's audience %s is not accepted.", quoteClaim(c.Audience[0]))
		}
		return fail(Audience, nil, "None of the token's audiences is accepted.")
	}
	if !anyAZP && c.AuthorizedParty != "" && !slices.Contains(accepted, c.AuthorizedParty) {
		return fail(Audience, nil, "The token's azp %s is not an accepted audience. See --any-azp in "+
			"'lockstep role update --help'.", quoteClaim(c.AuthorizedParty))
	}
	return nil
}

func (c *Claims) checkTimes(now time.Time, leeway time.Duration) error {
	if !now.Before(c.Expires.Add(leeway)) {
		return fail(Expired, nil, "The token is expired.")
	}
	if latest := now.Add(leeway); c.notBefore.After(latest) || c.IssuedAt.After(latest) {
		return fail(NotYet, nil, "The token is not valid yet.")
	}
	return nil
}

func (v *Verifier) checkSignature(ctx context.Context, p *Provider, t *token) error {
	// The library parses the header again. It may reject a header that readHeader ignores, such as an invalid jwk.
	// It also takes the SHA-1 thumbprint of a certificate in a jwk, which nothing uses and fips140=only would panic at.
	var jws *jose.JSONWebSignature
	var err error
	fips140.WithoutEnforcement(func() { jws, err = jose.ParseSignedCompact(t.raw, algorithms) })
	if err != nil {
		return fail(Malformed, err, "The token's header cannot be read.")
	}
	if p.Keys != "" {
		keys, err := parseKeys([]byte(p.Keys))
		if err != nil {
			return fail(UnknownKey, err, "The provider's keys cannot be read.")
		}
		// Keys that were converted from PEM have no ids, although the issuer's tokens may name one.
		if !slices.ContainsFunc(keys, func(k key) bool { return k.id != "" }) {
			t.keyID = ""
		}
		return t.signatureError(t.verify(jws, keys))
	}
	set, err := v.currentKeys(ctx, p)
	if err != nil {
		return err
	}
	failure := t.verify(jws, set.keys)
	if failure == UnknownKey || failure == Signature && t.keyID == "" {
		newer, err := v.refetchKeys(ctx, p, set)
		if err != nil {
			return err
		}
		if newer != set {
			failure = t.verify(jws, newer.keys)
		}
	}
	return t.signatureError(failure)
}

// verify returns 0 if one of the keys made the token's signature. A token with a kid is checked only against keys with
// that id. A token without a kid is checked against every key that supports its algorithm.
func (t *token) verify(jws *jose.JSONWebSignature, keys []key) Failure {
	named, tried := false, 0
	for i := range keys {
		k := &keys[i]
		if t.keyID != "" && k.id != t.keyID {
			continue
		}
		named = t.keyID != ""
		if !k.supports(t.algorithm) || tried == maxKeysTried {
			continue
		}
		tried++
		if _, err := jws.Verify(k.public); err == nil {
			return 0
		}
	}
	switch {
	case tried > 0:
		return Signature
	case named:
		return Algorithm
	}
	return UnknownKey
}

func (t *token) signatureError(f Failure) error {
	switch f {
	case 0:
		return nil
	case Algorithm:
		return fail(f, nil, "The key %s cannot be used with the token's signature algorithm.", quoteClaim(t.keyID))
	case Signature:
		return fail(f, nil, "The token's signature is not valid.")
	}
	if t.keyID == "" {
		return fail(UnknownKey, nil, "The provider has no key for the token's signature algorithm.")
	}
	return fail(UnknownKey, nil, "The provider has no key %s.", quoteClaim(t.keyID))
}
