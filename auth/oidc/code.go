package oidc

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/internal/dial"
)

// This file implements the authorization code flow with PKCE; see OpenID Connect Core 1.0, 3.1, and RFC 7636.

// Code holds the authorization code that a browser received from the issuer, and the parameters of the authorization
// request.
type Code struct {
	Code, Verifier, ClientID, RedirectURI string
	ClientSecret                          []byte // empty for a public client
}

// Refusal is an issuer's error response (RFC 6749, 4.1.2.1 and 5.2). Its fields are text from outside.
type Refusal struct{ Code, Description string }

// Error returns the refusal for a log, quoted and truncated.
func (r *Refusal) Error() string {
	return fmt.Sprintf("the issuer returned the error %+.40q: %+.190q", r.Code, r.Description)
}

// Authorization returns the issuer's authorization endpoint, where a browser signs in, and the scope to request. That
// is openid and the wanted scopes. If none is wanted, it has those that trust policies commonly need.
func (v *Verifier) Authorization(ctx context.Context, p *Provider, wanted string) (endpoint, scope string, err error) {
	scopes := strings.Fields(wanted)
	err = v.withEndpoint(ctx, p, "authorization_endpoint", func(_ context.Context, _ *http.Client, address string,
		document map[string]any) error {
		if endpoint = address; len(scopes) == 0 {
			offered, _ := document["scopes_supported"].([]any)
			scopes = slices.DeleteFunc([]string{"email", "profile", "groups"}, func(s string) bool {
				return !slices.Contains(offered, any(s))
			})
		}
		return nil
	})
	if !slices.Contains(scopes, "openid") {
		scopes = slices.Insert(scopes, 0, "openid")
	}
	return endpoint, strings.Join(scopes, " "), err
}

// Redeem exchanges a code for an ID token. The caller must still verify the token. If the issuer refuses, the error is
// a *Refusal.
//
// A client secret goes into the Authorization header, which RFC 6749, 2.3.1 obliges every issuer to support. If the
// issuer then refuses the client, the secret goes into the form, because issuers fix the method for each client.
func (v *Verifier) Redeem(ctx context.Context, p *Provider, c Code) (token string, err error) {
	err = v.withEndpoint(ctx, p, "token_endpoint", func(ctx context.Context, client *http.Client, address string,
		_ map[string]any) (err error) {
		token, err = c.post(ctx, client, address, false)
		first, refused := errors.AsType[*Refusal](err)
		if !refused || len(c.ClientSecret) == 0 || !slices.Contains(clientRefusals, first.Code) {
			return err
		}
		token, err = c.post(ctx, client, address, true)
		if second, refused := errors.AsType[*Refusal](err); refused && second.Code == "invalid_grant" {
			return first // The first request may have used the code up.
		}
		return err
	})
	return token, err
}

// clientRefusals lists the codes with which issuers refuse a client's way to authenticate.
var clientRefusals = []string{"invalid_client", "unauthorized_client", "invalid_request"}

// post sends one token request.
func (c *Code) post(ctx context.Context, client *http.Client, address string, secretInForm bool) (string, error) {
	form := url.Values{"grant_type": {"authorization_code"}, "code": {c.Code}, "code_verifier": {c.Verifier},
		"client_id": {c.ClientID}, "redirect_uri": {c.RedirectURI}}
	secret := string(c.ClientSecret)
	if secretInForm {
		form.Set("client_secret", secret)
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, address, strings.NewReader(form.Encode()))
	if err != nil {
		return "", err
	}
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	basic := base64.StdEncoding.EncodeToString([]byte(url.QueryEscape(c.ClientID) + ":" + url.QueryEscape(secret)))
	if secret != "" && !secretInForm {
		request.Header.Set("Authorization", "Basic "+basic)
	}
	response, err := client.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, maxDocument))
	if err != nil {
		return "", err
	}
	answer, _ := parseObject(body) // An unparsable body is handled as a missing token.
	if token, _ := answer["id_token"].(string); token != "" && response.StatusCode == http.StatusOK {
		return token, nil
	}
	field := func(name string) string { // Some issuers repeat the request in their errors.
		text, _ := answer[name].(string)
		for _, hidden := range []string{basic, secret, url.QueryEscape(secret), c.Verifier, c.Code} {
			if hidden != "" {
				text = strings.ReplaceAll(text, hidden, "*")
			}
		}
		return text
	}
	if answer["error"] == nil {
		return "", fmt.Errorf("oidc: the issuer returned no ID token: status %d", response.StatusCode)
	}
	return "", &Refusal{field("error"), field("error_description")}
}

// withEndpoint looks up an endpoint in the issuer's discovery document and passes it to the given function.
func (v *Verifier) withEndpoint(ctx context.Context, p *Provider, name string,
	use func(context.Context, *http.Client, string, map[string]any) error) error {
	ctx, cancel := dial.WithTimeout(ctx, v.timeout)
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
