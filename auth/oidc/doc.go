// Package oidc verifies the OpenID Connect ID tokens of providers that an account trusts, for
// AssumeRoleWithWebIdentity. It supports Kubernetes service accounts, GitHub and GitLab jobs, and any other issuer that
// follows OpenID Connect Core 1.0 and Discovery 1.0.
//
// Verify returns claims only if a key of the given provider signed the token with an asymmetric algorithm, the issuer
// matches the provider's byte for byte, the audience is accepted, and the token is valid now. Keys come from the
// provider's configuration or from its discovery document, never from the token.
//
// The package does not check that a token is used only once, that its issuer has not revoked it, or that it is an ID
// token rather than an access token with the same claims. Policies decide what the token's subject may do.
//
// The most important invariant is that keys are cached by issuer and CA together. One account's configuration for an
// issuer therefore never supplies the keys for another account's provider.
package oidc
