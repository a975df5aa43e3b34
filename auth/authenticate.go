package auth

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/auth/sigv4"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

// maxBasicCredentials limits the decoded size of the credentials in a Basic header. An access key ID and its secret
// take 64 bytes.
const maxBasicCredentials = 256

// Options configures NewAuthenticator. The zero value is usable.
type Options struct {
	Now             Clock    // clock for signatures, sessions and certificates; default time.Now
	Regions         []string // the regions that SigV4 scopes may name
	OperatorAccount string   // the account whose trust anchors apply if a request names no account
	Certificates    bool     // accept client certificates as credentials
}

// NewAuthenticator returns an Authenticator for all supported schemes.
func NewAuthenticator(o Options) Authenticator {
	if o.Now == nil {
		o.Now = time.Now
	}
	c := &schemeDispatcher{now: o.Now, schemes: map[string]scheme{
		"basic":         authenticateBasic,
		"bearer":        bearer{o.Now}.authenticate,
		schemeSignature: signature{o.Now, o.Regions}.authenticate,
	}}
	if o.Certificates {
		c.certificate = newCertificates(o)
	}
	return c
}

// scheme authenticates a request by its single Authorization header.
type scheme func(Directory, *Request) (*Principal, error)

const schemeSignature = "aws4-hmac-sha256"

// schemeDispatcher dispatches a request to the scheme that the request uses.
type schemeDispatcher struct {
	now         Clock
	schemes     map[string]scheme  // by the lower-case name in the Authorization header
	certificate *certAuthenticator // nil if client certificates are not accepted
}

// Authenticate implements Authenticator. A request with several sets of credentials is invalid, even if some use an
// unknown scheme. A request with only an unknown scheme fails authentication.
func (c *schemeDispatcher) Authenticate(dir Directory, r *Request) (*Principal, error) {
	if r.KMIP {
		return authenticateKMIP(dir, r, c.now())
	}
	headers := r.Header["Authorization"]
	presented := len(headers)
	presigned := isPresigned(r.RawQuery)
	if presigned {
		presented++
	}
	switch {
	case presented > 1:
		return nil, kms.Errorf(kms.CodeInvalidRequest, "The request carries more than one authentication scheme.")
	case presigned:
		return nil, unauthenticated(FailureIncomplete, "", "Presigned requests are not accepted.", "The request is presigned.")
	case presented == 0 && c.certificate != nil && !r.Signed && hasCertificate(r):
		return c.certificate.authenticate(dir, r)
	case presented == 0:
		return nil, errMissingCredentials("")
	}
	name, _, _ := strings.Cut(headers[0], " ")
	name = strings.ToLower(name)
	if known := c.schemes[name]; known != nil && (name == schemeSignature || !r.Signed) {
		return known(dir, r)
	}
	return nil, errMissingCredentials("The Authorization header has a scheme that this API does not accept.")
}

// isPresigned reports whether a query string carries a SigV4 signature (a presigned URL).
func isPresigned(raw string) bool {
	for raw != "" {
		var pair string
		pair, raw, _ = strings.Cut(raw, "&")
		if name, _, _ := strings.Cut(pair, "="); strings.EqualFold(name, "X-Amz-Signature") || strings.EqualFold(name, "X-Amz-Algorithm") {
			return true
		}
	}
	return false
}

// unauthenticated returns the error for any failed authentication. The message is always the same, and the details are
// in its cause, a *Failure.
func unauthenticated(kind FailureKind, identity, message, reason string) error {
	return errUnauthenticated(&Failure{Kind: kind, Message: message, Identity: identity, Reason: reason})
}

func errUnauthenticated(f *Failure) error {
	return kms.Errorf(kms.CodeUnauthenticated, "The request is not authenticated: the access key is missing, unknown "+
		"or disabled, the secret or signature is wrong, the session has ended, or the client certificate has expired "+
		"or is not accepted.").WithCause(f)
}

// RejectedSession returns the error for a session token that is not valid. The reason does not reach the caller.
func RejectedSession(identity, reason string) error {
	return errUnauthenticated(&Failure{Kind: FailureInvalidToken, Message: invalidTokenMessage, Identity: identity,
		Reason: reason, Session: true})
}

func expiredSession(s *Session, reason string) error {
	return errUnauthenticated(&Failure{Kind: FailureExpired, Identity: s.AccessKeyID, Reason: reason, Session: true,
		Message: "The security token included in the request is expired"})
}

func errDisabledKey(id string) error {
	return errUnauthenticated(&Failure{Kind: FailureUnknown, Message: invalidTokenMessage, Identity: id,
		Reason: reasonDisabledKey, Disabled: true})
}

func errMissingCredentials(reason string) error {
	return unauthenticated(FailureMissing, "", "Missing Authentication Token", reason)
}

const invalidTokenMessage = "The security token included in the request is invalid."

// Failure reasons for the node's log.
const (
	reasonUnknownKey  = "There is no such access key."
	reasonDisabledKey = "The access key or its account is disabled, or its user or account is suspended."
)

// authenticateBasic implements HTTP Basic authentication (RFC 7617) with an access key ID and its secret. The decoded
// secret is kept in a single buffer, which is wiped. A session's access key is not accepted, because it is valid only
// with its token.
func authenticateBasic(dir Directory, r *Request) (*Principal, error) {
	_, encoded, _ := strings.Cut(r.Header["Authorization"][0], " ")
	encoded = strings.TrimLeft(encoded, " ")
	var buf [maxBasicCredentials]byte
	defer secret.Wipe(buf[:])
	malformed := func() error {
		return unauthenticated(FailureIncomplete, "", "The Basic credentials are malformed.", "The Basic credentials are malformed.")
	}
	if base64.StdEncoding.DecodedLen(len(encoded)) > len(buf) {
		return nil, malformed()
	}
	n, err := base64.StdEncoding.Decode(buf[:], []byte(encoded))
	if err != nil {
		return nil, malformed()
	}
	id, given, found := bytes.Cut(buf[:n], []byte(":"))
	if !found {
		return nil, malformed()
	}
	return verifySecret(dir, string(id), given)
}

// verifySecret checks the secret given for an access key. Its timing reveals neither whether the key exists nor the
// length of the secret: it compares hashes of the secrets, and uses a dummy secret for an unknown ID. An empty stored
// secret never authenticates.
func verifySecret(dir Directory, id string, given []byte) (*Principal, error) {
	var nobody [SecretLength]byte
	stored, usable := nobody[:], false
	credential, known := dir.Credential(id)
	if known {
		stored, usable = credential.Secret, !credential.Disabled && len(credential.Secret) > 0
	}
	want, got := sha256.Sum256(stored), sha256.Sum256(given)
	switch equal := secret.Equal(want[:], got[:]); {
	case !known:
		return nil, unauthenticated(FailureUnknown, id, invalidTokenMessage, reasonUnknownKey)
	case equal && !usable:
		return nil, errDisabledKey(id)
	case !equal:
		return nil, unauthenticated(FailureMismatch, id, "The secret access key is wrong.", "The secret access key is wrong.")
	}
	return &credential.Principal, nil
}

// bearer authenticates a session token that is sent on its own (RFC 6750).
type bearer struct{ now Clock }

func (b bearer) authenticate(dir Directory, r *Request) (*Principal, error) {
	_, token, _ := strings.Cut(r.Header["Authorization"][0], " ")
	s, err := openSession(dir, strings.TrimLeft(token, " "), b.now)
	if err != nil {
		return nil, err
	}
	return sessionPrincipal(dir, s)
}

// openSession decrypts a session token and checks that the session has not expired.
func openSession(dir Directory, token string, now Clock) (*Session, error) {
	var s *Session
	ok := token != "" && len(token) <= MaxSessionToken
	if ok {
		s, ok = dir.Session(token)
	}
	if !ok {
		return nil, RejectedSession("", "The session token was not issued by this cluster.")
	}
	if s.expired(now()) {
		return nil, expiredSession(s, "The session has expired.")
	}
	return s, nil
}

func sessionPrincipal(dir Directory, s *Session) (*Principal, error) {
	p, ok := dir.Assumed(s)
	if !ok {
		return nil, RejectedSession(s.AccessKeyID,
			"The session was revoked or suspended, or its role, access key or account is deleted or disabled.")
	}
	return p, nil
}

// signature authenticates with AWS Signature Version 4. See package sigv4.
type signature struct {
	now     Clock
	regions []string
}

// mustSignHeaders lists Lockstep's own headers that change what a request does, so a signature must cover them.
var mustSignHeaders = []string{"lockstep-region", "idempotency-key"}

func (v signature) authenticate(dir Directory, r *Request) (*Principal, error) {
	in := &sigv4.Request{Method: r.Method, Host: r.Host, RawPath: r.RawPath, RawQuery: r.RawQuery, Header: r.Header, BodySHA256: r.BodySHA256}
	regions := r.Regions
	if regions == nil {
		regions = v.regions
	}
	s, err := sigv4.Parse(in, &sigv4.Rules{Services: r.Services, Regions: regions, Now: v.now(),
		Required: mustSignHeaders, Untyped: r.Untyped})
	if err != nil {
		return nil, signatureError(err, "")
	}
	if s.SecurityToken != "" {
		return v.verifySession(dir, in, &s)
	}
	var key secret.Bytes // Stays empty for an unknown access key. Verify then fails, and takes as long as usual.
	credential, known := dir.Credential(s.AccessKeyID)
	if known {
		key = credential.Secret
	}
	err = s.Verify(in, key, dir.SigningKeys())
	switch {
	case !known:
		return nil, unauthenticated(FailureUnknown, s.AccessKeyID, invalidTokenMessage, reasonUnknownKey)
	case err == nil && credential.Disabled:
		return nil, errDisabledKey(s.AccessKeyID)
	case err != nil:
		return nil, signatureError(err, s.AccessKeyID)
	}
	return &credential.Principal, nil
}

// verifySession verifies a signature made with a session's secret, which is inside the session token.
func (v signature) verifySession(dir Directory, in *sigv4.Request, s *sigv4.Signature) (*Principal, error) {
	of, err := openSession(dir, s.SecurityToken, v.now)
	if err == nil && of.AccessKeyID != s.AccessKeyID {
		err = RejectedSession(s.AccessKeyID, "The session token belongs to another access key.")
	}
	if err != nil {
		_ = s.Verify(in, nil, dir.SigningKeys()) // Take as long as a wrong signature would.
		return nil, err
	}
	if err := s.Verify(in, of.Secret, dir.SigningKeys()); err != nil {
		return nil, signatureError(err, s.AccessKeyID)
	}
	return sessionPrincipal(dir, of)
}

var regionName = text.Pattern(`^[a-z]{2,4}(-[a-z]{2,12}){1,2}-\d$`)

// scopeReason repeats only what looks like a region, because a secret may have been sent in the wrong field.
func scopeReason(err error) string {
	if e, ok := errors.AsType[sigv4.RegionError](err); ok && regionName().MatchString(e.Region) {
		return "The request is signed for the region " + e.Region + ", which this node does not serve."
	}
	return "The signature has the wrong region, service or date, or omits a required header."
}

// signatureError converts a sigv4 error to an authentication error.
func signatureError(err error, identity string) error {
	kind, message := FailureIncomplete, "The signature is malformed."
	// The reason goes to the log, so it is a fixed text by default. The sigv4 error's message can quote malformed
	// input, which may be a misplaced secret.
	reason := message
	if e, ok := errors.AsType[*sigv4.Error](err); ok {
		message = e.Message
		switch e.Failure {
		case sigv4.MissingToken:
			kind = FailureMissing
		case sigv4.TooOld, sigv4.TooNew:
			kind, reason = FailureSkew, message
		case sigv4.Scope, sigv4.Unsigned:
			kind, reason = FailureMismatch, scopeReason(err)
		case sigv4.Mismatch:
			return errUnauthenticated(&Failure{Kind: FailureMismatch, Message: message, Identity: identity,
				Reason: "The signature does not match the request and the secret access key.", Signature: true})
		}
	}
	return unauthenticated(kind, identity, message, reason)
}

// ClaimedIdentity returns the identity that a failed request claimed, or "" if it claimed no identity. Use it only to
// count failures, never for an access decision.
func ClaimedIdentity(err error) string {
	var f *Failure
	if errors.As(err, &f) {
		return f.Identity
	}
	return ""
}

// headerAccount is the header that names the account whose trust anchors apply to a client certificate.
const headerAccount = "Lockstep-Account"

// requestedAccount returns the account named in the headers, or the given default if no account is named. It returns
// false if the header occurs more than once.
func requestedAccount(h http.Header, def string) (account string, ok bool) {
	switch v := h[headerAccount]; len(v) {
	case 0:
		return def, true
	case 1:
		return v[0], true
	}
	return "", false
}
