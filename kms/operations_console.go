package kms

// ConsoleDoor is the door name of the web console.
const ConsoleDoor = "console"

// ConsoleTag is the tag that marks the OpenID Connect provider through which an account's users sign in to the console.
// Its value is the console's client ID at that provider.
const ConsoleTag = "lockstep:console"

// OpBeginSignIn tells a browser where to sign in for a role. Only a browser can act on the response, so the operation
// has no REST route and no CLI command.
var OpBeginSignIn = op[BeginSignInRequest, BeginSignInAnswer](Operation{
	Name: "BeginSignIn", Action: "sts:AssumeRoleWithWebIdentity", Source: sourceLockstep, Resource: ResourceRole, Open: true})

// The messages for signing in through an account's identity provider.
type (
	// BeginSignInRequest names the role to sign in for. The role's account determines the identity provider.
	BeginSignInRequest struct {
		RoleARN string `is:"required,RoleARN"`
	}

	// BeginSignInAnswer holds the values needed to build an OpenID Connect authorization request.
	BeginSignInAnswer struct {
		Endpoint, ClientID, Scope string
	}

	// FinishSignInRequest is an AssumeRoleWithWebIdentity request that carries an authorization code instead of a
	// token.
	FinishSignInRequest struct {
		RoleARN     string          `is:"required,RoleARN"`
		Code        SensitiveString `is:"required,Token"`
		Verifier    SensitiveString `is:"required,Token"`
		Nonce       string          `is:"required,Reference"`
		RedirectURI string          `is:"required,Reference"`
	}
)
