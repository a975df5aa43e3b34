package oidc

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// This file implements the authorization code flow for a public client with PKCE; see OpenID Connect Core 1.0, 3.1, and
// RFC 7636.

// Code holds the authorization code that a browser received from the issuer, and the parameters of the authorization
// request.
type Code struct{ Code, Verifier, ClientID, RedirectURI string }

// Authorization returns the issuer's authorization endpoint, where a browser signs in, and the scope to request.
func (v *Verifier) Authorization(ctx context.Context, p *Provider) (endpoint, scope string, err error) {
	err = v.withEndpoint(ctx, p, "authorization_endpoint", func(_ context.Context, _ *http.Client, address string,
		document map[string]any) error {
		endpoint, scope = address, "openid"
		offered, _ := document["scopes_supported"].([]any)
		// Trust policies commonly test the claims of these scopes.
		for _, wanted := range []string{"email", "profile", "groups"} {
			if slices.Contains(offered, any(wanted)) {
				scope += " " + wanted
			}
		}
		return nil
	})
	return endpoint, scope, err
}

// Redeem exchanges a code for an ID token. The caller must still verify the token.
func (v *Verifier) Redeem(ctx context.Context, p *Provider, c Code) (token string, err error) {
	form := url.Values{"grant_type": {"authorization_code"}, "code": {c.Code}, "code_verifier": {c.Verifier}, "client_id": {c.ClientID}, "redirect_uri": {c.RedirectURI}}
	err = v.withEndpoint(ctx, p, "token_endpoint", func(ctx context.Context, client *http.Client, address string,
		_ map[string]any) error {
		request, err := http.NewRequestWithContext(ctx, http.MethodPost, address, strings.NewReader(form.Encode()))
		if err != nil {
			return err
		}
		request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		response, err := client.Do(request)
		if err != nil {
			return err
		}
		defer response.Body.Close()
		body, err := io.ReadAll(io.LimitReader(response.Body, maxDocument))
		if err != nil {
			return err
		}
		answer, _ := parseObject(body) // An unparsable body is handled as a missing token.
		if token, _ = answer["id_token"].(string); token == "" || response.StatusCode != http.StatusOK {
			reason, _ := answer["error"].(string)
			return fmt.Errorf("oidc: the issuer gave no ID token: status %d, error %+.60q", response.StatusCode, reason)
		}
		return nil
	})
	return token, err
}

// withEndpoint looks up an endpoint in the issuer's discovery document and passes it to the given function.
func (v *Verifier) withEndpoint(ctx context.Context, p *Provider, name string,
	use func(context.Context, *http.Client, string, map[string]any) error) error {
	ctx, cancel := context.WithTimeout(ctx, v.timeout)
	defer cancel()
	client, document, err := v.discover(ctx, &v.signInLimiter, issuerKey{p.Owner, p.Issuer, p.CA})
	if err != nil {
		return err
	}
	defer client.CloseIdleConnections()
	address, _ := document[name].(string)
	if _, err := parseURL(address, v.allowLoopbackHTTP); err != nil {
		return fmt.Errorf("oidc: the issuer's %s %w", name, err)
	}
	return use(ctx, client, address, document)
}
