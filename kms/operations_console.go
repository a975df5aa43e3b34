package kms

// ConsoleDoor is the name of the console among the doors.
const ConsoleDoor = "console"

// ConsoleTag is the tag of the OpenID Connect provider at which the people of an account sign in to the console. Its value is the
// console's client id there.
const ConsoleTag = "lockstep:console"

// OpBeginSignIn says where a browser signs in for a role. Only a browser can follow its answer, so it has no route and no command.
var OpBeginSignIn = op[BeginSignInRequest, BeginSignInAnswer](Operation{
	Name: "BeginSignIn", Action: "sts:AssumeRoleWithWebIdentity", Source: sourceLockstep, Resource: ResourceRole, Open: true})

// The messages of signing in at an account's identity provider.
type (
	// BeginSignInRequest names the role whose account is meant.
	BeginSignInRequest struct {
		RoleARN string `is:"required,RoleARN"`
	}

	// BeginSignInAnswer is what an authorization request is made of.
	BeginSignInAnswer struct {
		Endpoint, ClientID, Scope string
	}

	// FinishSignInRequest is a request of AssumeRoleWithWebIdentity that has an authorization code in the place of the token.
	FinishSignInRequest struct {
		RoleARN     string          `is:"required,RoleARN"`
		Code        SensitiveString `is:"required,Token"`
		Verifier    SensitiveString `is:"required,Token"`
		Nonce       string          `is:"required,Reference"`
		RedirectURI string          `is:"required,Reference"`
	}
)
