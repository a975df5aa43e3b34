// Package oidc verifies the OpenID Connect ID tokens of providers that an account trusts, for
// AssumeRoleWithWebIdentity. It supports Kubernetes service accounts, GitHub and GitLab jobs, and any other issuer that
// follows OpenID Connect Core 1.0 and Discovery 1.0.
//
// Verify returns claims only if a key of the given provider signed the token with an asymmetric algorithm. The token
// must also name the provider's issuer byte for byte, have an accepted audience, and be valid now. Keys come from the
// provider's configuration or from its discovery document, never from the token.
//
// The package does not detect a reused or revoked token. Nor can it tell an ID token from an access token with the same
// claims. Policies decide what the token's subject may do.
//
// The most important invariant is that keys are cached by owner, issuer and CA together. One account's configuration
// for an issuer therefore never supplies the keys for another account's provider.
package oidc
