package kms

// The messages of auth mounts.
type (
	// PutAuthMountRequest configures a Vault auth mount. It replaces an earlier definition.
	PutAuthMountRequest struct {
		Path string `json:"-" path:"auth" is:"required,noted,AuthMount"`
		// the account whose roles and trust anchors the logins use; the caller's account if empty
		AccountID string `json:"account_id,omitempty" is:"noted,Account"`
		// the URL of the only issuer whose tokens log in here; any issuer that the account trusts if empty
		Issuer string `json:"issuer,omitempty" is:"noted,IssuerURL"`
		// the text that is put before the role's name in a login
		RolePrefix string `json:"role_prefix,omitempty" is:"noted,RolePart"`
		// the role of a login with a token that names no role, without the prefix
		DefaultRole string `json:"default_role,omitempty" is:"noted,RolePart"`
	}

	// AuthMountRequest names an auth mount.
	AuthMountRequest struct {
		Path string `json:"-" path:"auth" is:"required,noted,AuthMount"`
	}

	// AuthMountEntry describes an auth mount.
	AuthMountEntry struct {
		// the path between auth/ and /login
		Path string `json:"path"`
		// the account whose roles and trust anchors the logins use
		AccountID string `json:"account_id"`
		// the URL of the only issuer whose tokens log in here
		Issuer string `json:"issuer,omitempty"`
		// the text that is put before the role's name in a login
		RolePrefix string `json:"role_prefix,omitempty"`
		// the role of a login with a token that names no role, without the prefix
		DefaultRole string `json:"default_role,omitempty"`
	}

	// AuthMountAnswer carries an auth mount.
	AuthMountAnswer struct {
		// the auth mount
		AuthMount AuthMountEntry `json:"auth_mount"`
		// what the account still lacks for these logins
		Warnings []string `json:"warnings,omitempty"`
	}

	// ListAuthMountsAnswer lists all auth mounts.
	ListAuthMountsAnswer struct {
		// the auth mounts, sorted by path
		AuthMounts []AuthMountEntry `json:"auth_mounts"`
	}
)

// RoleLogins holds the settings of a role for Vault logins.
type RoleLogins struct {
	// the role_id of AppRole logins; without one, no secret id works
	RoleID string `json:"role_id,omitzero" cbor:"1,keyasint,omitempty"`
	// the longest lifetime of a new secret id in seconds, or 0 for no end
	SecretIDTTL int `json:"secret_id_ttl,omitzero" cbor:"2,keyasint,omitempty"`
	// the most logins with a new secret id, or 0 for any number
	SecretIDUses int `json:"secret_id_uses,omitzero" cbor:"3,keyasint,omitempty"`
	// the seconds that a token lasts until it is renewed, or 0 for sessions that cannot be renewed
	TokenTTL int `json:"token_ttl,omitzero" cbor:"4,keyasint,omitempty"`
	// the seconds after the login at which renewals end; 0 means token_ttl, or no end for periodic tokens
	TokenMaxTTL int `json:"token_max_ttl,omitzero" cbor:"5,keyasint,omitempty"`
	// whether each renewal gives token_ttl, whatever the client asks for
	TokenPeriodic bool `json:"token_periodic,omitzero" cbor:"6,keyasint,omitempty"`
	// the number of requests that a token may make, or 0 for any
	TokenUses int `json:"token_uses,omitzero" cbor:"7,keyasint,omitempty"`
	// whether a web identity token's azp may be other than the provider's client ids
	AnyAZP bool `json:"any_azp,omitzero" cbor:"8,keyasint,omitempty"`
	// the seconds by which a web identity token's times may be off; 0 means 300
	ClockLeeway int `json:"clock_leeway,omitzero" cbor:"9,keyasint,omitempty"`
}
