// Package keystore calls the proxies of external key stores, as AWS KMS does. It implements the client's side of
// version 1 of https://github.com/aws/aws-kms-xksproxy-api-spec.
//
// A call is one request on a kept connection, and ends within Timeout. It never waits for another call: if too many are
// in progress, it fails at once. A proxy is not trusted. Its responses are bounded and checked, and none of its text
// reaches a caller. The package cannot tell whether a proxy that vouches for a ciphertext will really decrypt it.
package keystore

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/json/v2"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"github.com/lockstep-kms/lockstep/kms"
)

// Timeout limits one call, including a new connection. AWS KMS waits 250 ms, which a node at a distant site can need
// for the handshakes alone.
const Timeout = time.Second

const (
	maxResponse = 32 << 10 // bytes of a response's body, and of its header
	idleTimeout = 5 * time.Minute
)

// Config configures a Client. With the zero value it connects nowhere.
type Config struct {
	Reach Reach
	// Credentials is asked for each new connection, so that they can be renewed. It may be nil.
	Credentials func() Credentials
	// MaxCalls limits the calls in progress, and is 256 by default. One account gets half, and one key store a quarter.
	MaxCalls int
	// Observe is told about each call for a key store that exists. The fault is "" on success. It may be nil.
	Observe func(store, operation string, fault Fault, took time.Duration)
	// Transport replaces the network in tests.
	Transport http.RoundTripper
}

// Credentials are a node's side of TLS with a proxy.
type Credentials struct {
	Roots       *x509.CertPool  // nil means the system's
	Certificate tls.Certificate // for a proxy that asks; zero means none
}

// Client calls proxies. It is safe for concurrent use. The errors of its calls are *Error.
type Client struct {
	config Config
	// Health checks use fresh connections, so that they see the proxy's present address and certificate.
	kept, fresh http.RoundTripper

	mu       sync.Mutex
	calls    int               // guarded by mu
	accounts map[string]int    // guarded by mu: calls in progress by account
	stores   map[string]*store // guarded by mu: by id
}

// New returns a Client.
func New(config Config) *Client {
	config.MaxCalls = cmp.Or(config.MaxCalls, 256)
	c := &Client{config: config, kept: config.Transport, fresh: config.Transport,
		accounts: map[string]int{}, stores: map[string]*store{}}
	if config.Transport == nil {
		c.kept, c.fresh = c.newTransport(true), c.newTransport(false)
	}
	return c
}

func (c *Client) newTransport(keep bool) *http.Transport {
	return &http.Transport{DialTLSContext: c.dial, DisableKeepAlives: !keep, DisableCompression: true,
		MaxIdleConns: c.config.MaxCalls, MaxIdleConnsPerHost: c.config.MaxCalls, IdleConnTimeout: idleTimeout,
		MaxResponseHeaderBytes: maxResponse}
}

// Close closes the connections that are not in use.
func (c *Client) Close() { (&http.Client{Transport: c.kept}).CloseIdleConnections() }

// Call says which proxy is called, and for whom. A proxy may log the details, and authorize by them.
type Call struct {
	Store *kms.KeyStore `json:"-"` // has no ID while its settings are only being tried
	KeyID string        `json:"-"` // the external key

	Principal string `json:"awsPrincipalArn,omitempty"`
	KeyARN    string `json:"kmsKeyArn,omitempty"`
	Operation string `json:"kmsOperation"`
	RequestID string `json:"kmsRequestId"`
}

// do makes one call, decodes the response into answer and has check judge it.
func (c *Client) do(operation string, q request, answer any, check func() *Error) error {
	s, began := q.Call.Store, time.Now()
	leave, failure := c.enter(s, operation)
	if failure == nil {
		if failure = c.exchange(operation, q, answer); failure == nil {
			failure = check()
		}
		leave(failure.fault())
	}
	if c.config.Observe != nil && s.ID != "" {
		c.config.Observe(s.ID, operation, failure.fault(), time.Since(began))
	}
	if failure != nil {
		return failure
	}
	return nil
}

// exchange ignores whether the caller is still there. Giving up early would cost the connection, and would let
// impatient callers open connections without a bound.
func (c *Client) exchange(operation string, q request, answer any) *Error {
	ctx, cancel := context.WithTimeout(context.Background(), Timeout)
	defer cancel()
	transport, path := c.kept, "/keys/"+q.Call.KeyID+"/"+operation
	if operation == opHealth {
		transport, path = c.fresh, "/health"
	}
	signed, err := sign(ctx, path, q)
	if err != nil {
		return &Error{Misconfigured, "has an address that is not valid", err}
	}
	response, err := transport.RoundTrip(signed) // A transport follows no redirects.
	if err != nil {
		return networkError(ctx, err)
	}
	defer response.Body.Close()
	if operation == opHealth && response.TLS != nil {
		c.note(q.Call.Store, func(s *Status) { s.CertificateEnd = response.TLS.PeerCertificates[0].NotAfter })
	}
	body, err := io.ReadAll(io.LimitReader(response.Body, maxResponse+1))
	switch {
	case err != nil:
		return networkError(ctx, err)
	case len(body) > maxResponse:
		return invalid("it is too long")
	case response.StatusCode != http.StatusOK:
		return responseError(operation, response.StatusCode, body)
	case json.Unmarshal(body, answer) != nil:
		return invalid("the body is not the JSON that the specification requires")
	}
	return nil
}

func sign(ctx context.Context, path string, q request) (*http.Request, error) {
	s := q.Call.Store
	body, err := json.Marshal(q)
	if err != nil {
		return nil, err
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, s.Endpoint+s.Path+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	r.Header.Set("Content-Type", "application/json")
	digest := sha256.Sum256(body)
	// A shared signer would cache signing keys by access key id, across accounts and beyond sealing.
	credentials := aws.Credentials{AccessKeyID: string(s.AccessKeyID), SecretAccessKey: string(s.Secret)}
	err = v4.NewSigner().SignHTTP(ctx, credentials, r, hex.EncodeToString(digest[:]), "kms-xks-proxy", s.Scope.Region,
		time.Now())
	r.Header.Set("User-Agent", "lockstep")
	// This header is not sent. It lets the transport repeat the request if the proxy has just closed a kept connection.
	r.Header["Idempotency-Key"] = nil
	return r, err
}
