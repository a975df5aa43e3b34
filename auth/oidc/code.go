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

// The authorization code flow of a public client with PKCE: OpenID Connect Core 1.0, 3.1, and RFC 7636.

// Code is what a browser brought back from the issuer, and what the authorization request was made with.
type Code struct{ Code, Verifier, ClientID, RedirectURI string }

// Authorization returns where a browser signs in at the issuer, and the scope to ask for.
func (v *Verifier) Authorization(ctx context.Context, p *Provider) (endpoint, scope string, err error) {
	err = v.atEndpoint(ctx, p, "authorization_endpoint", func(_ context.Context, _ *http.Client, address string, document map[string]any) error {
		endpoint, scope = address, "openid"
		offered, _ := document["scopes_supported"].([]any)
		for _, wanted := range []string{"email", "profile", "groups"} { // what trust policies ask about
			if slices.Contains(offered, any(wanted)) {
				scope += " " + wanted
			}
		}
		return nil
	})
	return endpoint, scope, err
}

// Redeem returns the ID token that the issuer gives for a code. The token is still to be verified.
func (v *Verifier) Redeem(ctx context.Context, p *Provider, c Code) (token string, err error) {
	form := url.Values{"grant_type": {"authorization_code"}, "code": {c.Code}, "code_verifier": {c.Verifier}, "client_id": {c.ClientID}, "redirect_uri": {c.RedirectURI}}
	err = v.atEndpoint(ctx, p, "token_endpoint", func(ctx context.Context, client *http.Client, address string, _ map[string]any) error {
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
		answer, _ := parseObject(body) // what cannot be read has no token
		if token, _ = answer["id_token"].(string); token == "" || response.StatusCode != http.StatusOK {
			reason, _ := answer["error"].(string)
			return fmt.Errorf("oidc: the issuer gave no ID token: status %d, error %+.60q", response.StatusCode, reason)
		}
		return nil
	})
	return token, err
}

// atEndpoint finds an endpoint in the issuer's discovery document and calls use with it.
func (v *Verifier) atEndpoint(ctx context.Context, p *Provider, name string, use func(context.Context, *http.Client, string, map[string]any) error) error {
	ctx, cancel := context.WithTimeout(ctx, v.timeout)
	defer cancel()
	client, document, err := v.discover(ctx, &v.signIns, sourceKey{p.Owner, p.Issuer, p.CA})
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
