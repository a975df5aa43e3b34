package oidc

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"
)

const (
	fetchTimeout = 5 * time.Second // covers both the discovery document and the JWK Set
	maxRedirects = 3
	maxHeader    = 64 << 10

	discoveryPath = "/.well-known/openid-configuration" // OpenID Connect Discovery 1.0, 4
)

func (v *Verifier) newTransport(roots *x509.CertPool) http.RoundTripper {
	return &http.Transport{
		DialContext:            v.dial,
		TLSClientConfig:        &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12},
		MaxResponseHeaderBytes: maxHeader,
		DisableCompression:     true,
	}
}

// fetch fetches an issuer's keys and returns them with the duration for which they are fresh. The error is an *Error
// with the failure Unreachable.
func (v *Verifier) fetch(ctx context.Context, k issuerKey) ([]key, time.Duration, error) {
	keys, fresh, err := v.fetchKeys(ctx, k)
	if err != nil {
		v.log.WarnContext(ctx, "the keys of an OpenID Connect issuer could not be fetched", "issuer", k.issuer, "error", err)
		return nil, 0, fail(Unreachable, err, "The provider %s cannot be reached, or its response is not valid.",
			quoteClaim(k.issuer))
	}
	v.log.InfoContext(ctx, "the keys of an OpenID Connect issuer were fetched", "issuer", k.issuer, "keys", len(keys), "fresh", fresh)
	return keys, fresh, nil
}

// discover returns the issuer's discovery document and a client for the endpoints in it. The caller must close the
// client's idle connections.
func (v *Verifier) discover(ctx context.Context, p *fetchLimiter, k issuerKey) (
	_ *http.Client, _ map[string]any, err error) {
	roots, err := parseRoots(k.ca)
	if err != nil {
		return nil, nil, fmt.Errorf("oidc: the CA %w", err)
	}
	if err := p.wait(ctx, k.owner, k.issuer); err != nil {
		return nil, nil, err
	}
	client := &http.Client{Transport: v.transport(roots), CheckRedirect: v.checkRedirect}
	defer func() {
		if err != nil {
			client.CloseIdleConnections()
		}
	}()

	body, _, err := v.get(ctx, client, strings.TrimSuffix(k.issuer, "/")+discoveryPath)
	if err != nil {
		return nil, nil, err
	}
	document, err := parseObject(body)
	if err != nil {
		return nil, nil, fmt.Errorf("oidc: the discovery document: %w", err)
	}
	// The document must name the issuer that was asked for. Otherwise, whoever controls one path on a host could
	// impersonate another issuer on that host.
	if document["issuer"] != k.issuer {
		return nil, nil, errors.New("oidc: the discovery document belongs to another issuer")
	}
	return client, document, nil
}

func (v *Verifier) fetchKeys(ctx context.Context, k issuerKey) ([]key, time.Duration, error) {
	client, document, err := v.discover(ctx, &v.keyLimiter, k)
	if err != nil {
		return nil, 0, err
	}
	defer client.CloseIdleConnections()
	address, _ := document["jwks_uri"].(string)
	body, header, err := v.get(ctx, client, address)
	if err != nil {
		return nil, 0, err
	}
	keys, err := parseKeys(body)
	if err != nil {
		return nil, 0, fmt.Errorf("oidc: the issuer's JWK Set %w", err)
	}
	return keys, freshness(header), nil
}

// get fetches a URL and returns its body, up to maxDocument bytes. It never requests a URL that parseURL rejects.
func (v *Verifier) get(ctx context.Context, client *http.Client, address string) ([]byte, http.Header, error) {
	if _, err := parseURL(address, v.allowLoopbackHTTP); err != nil {
		return nil, nil, fmt.Errorf("oidc: the issuer's address %w", err)
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, nil, err
	}
	request.Header.Set("Accept", "application/json")
	response, err := client.Do(request)
	if err != nil {
		return nil, nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, nil, fmt.Errorf("oidc: the issuer responded with status %d", response.StatusCode)
	}
	body, err := io.ReadAll(io.LimitReader(response.Body, maxDocument+1))
	if err != nil {
		return nil, nil, err
	}
	if len(body) > maxDocument {
		return nil, nil, fmt.Errorf("oidc: the issuer responded with more than %d bytes", maxDocument)
	}
	return body, response.Header, nil
}

// checkRedirect allows redirects only within the same scheme, host and port. Only jwks_uri in the issuer's discovery
// document may point to another host.
func (v *Verifier) checkRedirect(request *http.Request, via []*http.Request) error {
	if len(via) > maxRedirects {
		return fmt.Errorf("oidc: more than %d redirects", maxRedirects)
	}
	if request.URL.Scheme != via[0].URL.Scheme || request.URL.Host != via[0].URL.Host {
		return errors.New("oidc: a redirect to another host is not allowed")
	}
	if _, err := parseURL(request.URL.String(), v.allowLoopbackHTTP); err != nil {
		return fmt.Errorf("oidc: the redirect %w", err)
	}
	return nil
}

// freshness returns how long a response is fresh according to its Cache-Control header (RFC 9111, 5.2.2). The result is
// at least minFresh, to avoid a fetch for every login. It is at most maxFresh, so that a withdrawn key stops working.
func freshness(header http.Header) time.Duration {
	fresh := defaultFresh
	for directive := range strings.SplitSeq(strings.Join(header.Values("Cache-Control"), ","), ",") {
		name, value, _ := strings.Cut(strings.TrimSpace(directive), "=")
		switch strings.ToLower(name) {
		case "no-store", "no-cache":
			return minFresh
		case "max-age":
			seconds, err := strconv.Atoi(strings.Trim(value, `"`))
			if err != nil {
				continue
			}
			fresh = time.Duration(min(max(seconds, 0), int(maxFresh/time.Second))) * time.Second
		}
	}
	return min(max(fresh, minFresh), maxFresh)
}
