package kms

import (
	"time"
)

// Requests and responses for identities, access keys, policies, trust anchors and sessions. The name of a user,
// group or role appears in the URL path as {name}.
type (
	// CreateUserRequest creates a user.
	CreateUserRequest struct {
		Name                string            `json:"name" is:"required,UserName"`
		Path                string            `json:"path,omitempty" is:"Path"` // the path of the user; defaults to "/"
		PermissionsBoundary string            `json:"permissions_boundary,omitempty" is:"noted"`
		Tags                map[string]string `json:"tags,omitempty" is:"Tags"`
	}

	// CreateGroupRequest creates a group.
	CreateGroupRequest struct {
		Name string `json:"name" is:"required,GroupName"`
		Path string `json:"path,omitempty" is:"Path"`
	}

	// CreateRoleRequest creates a role.
	CreateRoleRequest struct {
		Name                     string         `json:"name" is:"required,RoleName"`
		Path                     string         `json:"path,omitempty" is:"Path"`
		AssumeRolePolicyDocument PolicyDocument `json:"assume_role_policy_document"`
		Description              string         `json:"description,omitempty" is:"later,noted,Note"`
		// MaxSessionDuration is the maximum duration of a session, from 3600 to 43200 seconds. The default is 3600.
		MaxSessionDuration  *int              `json:"max_session_duration,omitempty" is:"later,noted,RoleDuration"`
		PermissionsBoundary string            `json:"permissions_boundary,omitempty" is:"noted"`
		Tags                map[string]string `json:"tags,omitempty" is:"Tags"`
		// the claim that supplies each session tag of a web identity, as a name or a JSON pointer, by tag key
		ClaimTags map[string]string `json:"claim_tags,omitempty" is:"ClaimTags" since:"5"`
	}

	// IdentityRequest names a user, group or role. In the AWS API, an omitted user name can stand for the caller.
	IdentityRequest struct {
		Name string `json:"-" path:"name" is:"required,IdentityName"`
	}

	// IdentityListRequest requests one page of the items that belong to a user, group or role.
	IdentityListRequest struct {
		Name   string `json:"-" path:"name" is:"required,GroupName"`
		Limit  int    `json:"-" query:"limit" is:"noted,Page1000"`
		Marker string `json:"-" query:"marker" is:"noted"`
	}

	// IdentityEntry describes a user, group or role. Fields that do not apply to that kind of identity are omitted.
	IdentityEntry struct {
		Name                     string            `json:"name"`
		ID                       string            `json:"id"`
		ARN                      string            `json:"arn"`
		Path                     string            `json:"path"`
		CreatedAt                time.Time         `json:"created_at"`
		PermissionsBoundary      string            `json:"permissions_boundary,omitempty"`
		Tags                     map[string]string `json:"tags,omitempty"`
		Description              string            `json:"description,omitempty"`
		AssumeRolePolicyDocument string            `json:"assume_role_policy_document,omitempty"`
		// the maximum duration of a session, in seconds
		MaxSessionDuration int        `json:"max_session_duration,omitzero"`
		SessionsValidFrom  *time.Time `json:"sessions_valid_from,omitempty"`
		// whether the user or role is suspended
		Suspended bool `json:"suspended,omitempty"`
		// a role's settings for Vault logins
		Logins *RoleLogins `json:"logins,omitempty"`
		// the claim that supplies each session tag of a web identity, by tag key
		ClaimTags map[string]string `json:"claim_tags,omitempty"`
	}

	// UserAnswer carries a user.
	UserAnswer struct {
		User IdentityEntry `json:"user"`
	}

	// GroupAnswer carries a group.
	GroupAnswer struct {
		Group IdentityEntry `json:"group"`
	}

	// RoleAnswer carries a role.
	RoleAnswer struct {
		Role IdentityEntry `json:"role"`
		// warnings that the trust policy lets in every account, or other customers of a shared issuer
		Warnings []string `json:"warnings,omitempty"`
	}

	// GetGroupAnswer carries a group and one page of its users.
	GetGroupAnswer struct {
		Group      IdentityEntry   `json:"group"`
		Users      []IdentityEntry `json:"users"`
		NextMarker string          `json:"next_marker,omitempty"`
	}

	// ListUsersAnswer is one page of users.
	ListUsersAnswer struct {
		Users      []IdentityEntry `json:"users"`
		NextMarker string          `json:"next_marker,omitempty"`
	}

	// ListGroupsAnswer is one page of groups.
	ListGroupsAnswer struct {
		Groups     []IdentityEntry `json:"groups"`
		NextMarker string          `json:"next_marker,omitempty"`
	}

	// ListRolesAnswer is one page of roles.
	ListRolesAnswer struct {
		Roles      []IdentityEntry `json:"roles"`
		NextMarker string          `json:"next_marker,omitempty"`
	}

	// TagIdentityRequest sets tags of a user or role.
	TagIdentityRequest struct {
		Name string            `json:"-" path:"name" is:"required,IdentityName"`
		Tags map[string]string `json:"tags" is:"required,Tags"`
	}

	// UntagIdentityRequest removes tags from a user or role.
	UntagIdentityRequest struct {
		Name    string   `json:"-" path:"name" is:"required,IdentityName"`
		TagKeys []string `json:"tag_keys" is:"required,TagKeys"`
	}

	// GroupMemberRequest adds a user to a group or removes a user from a group.
	GroupMemberRequest struct {
		Name     string `json:"-" path:"name" is:"required,GroupName"` // the name of the group
		UserName string `json:"user_name" is:"required,UserName"`
	}

	// UpdateRoleRequest changes a role. Omitted fields keep their values.
	UpdateRoleRequest struct {
		Name        string  `json:"-" path:"name" is:"required,later,RoleName"`
		Description *string `json:"description,omitempty" is:"noted,Note"`
		// MaxSessionDuration is the maximum duration of a session of the role, in seconds.
		MaxSessionDuration *int `json:"max_session_duration,omitempty" is:"later,noted,RoleDuration"`

		// the role_id of AppRole logins; without one, no secret id works
		RoleID *string `json:"role_id,omitempty" is:"noted,AppRoleID" since:"4"`
		// the longest lifetime of a new secret id in seconds, or 0 for no end
		SecretIDTTL *int `json:"secret_id_ttl,omitempty" is:"noted,LoginLimit" since:"4"`
		// the most logins with a new secret id, or 0 for any number
		SecretIDUses *int `json:"secret_id_uses,omitempty" is:"noted,LoginLimit" since:"4"`
		// the seconds that a token lasts until it is renewed, or 0 for sessions that cannot be renewed
		TokenTTL *int `json:"token_ttl,omitempty" is:"noted,LoginLimit" since:"4"`
		// the seconds after the login at which renewals end; 0 means token_ttl, or no end for periodic tokens
		TokenMaxTTL *int `json:"token_max_ttl,omitempty" is:"noted,LoginLimit" since:"4"`
		// whether each renewal gives token_ttl, whatever the client asks for
		TokenPeriodic *bool `json:"token_periodic,omitempty" is:"noted" since:"4"`
		// the number of requests that a token may make, or 0 for any
		TokenUses *int `json:"token_uses,omitempty" is:"noted,LoginLimit" since:"4"`
		// whether a web identity token's azp may be other than the provider's client ids
		AnyAZP *bool `json:"any_azp,omitempty" is:"noted" since:"4"`
		// the seconds by which a web identity token's times may be off; 0 means 300
		ClockLeeway *int `json:"clock_leeway,omitempty" is:"noted,ClockLeeway" since:"4"`
		// the new claim tags, which replace all current ones; this also needs iam:UpdateAssumeRolePolicy
		ClaimTags *map[string]string `json:"claim_tags,omitempty" is:"ClaimTags" since:"5"`
	}

	// UpdateAssumeRolePolicyRequest replaces the trust policy of a role. The trust policy lists the principals that may
	// assume the role.
	UpdateAssumeRolePolicyRequest struct {
		Name           string         `json:"-" path:"name" is:"required,RoleName"`
		PolicyDocument PolicyDocument `json:"policy_document"`
	}

	// RevokeSessionsRequest revokes the sessions of a role that were issued before the given time. If the time is
	// omitted, all sessions are revoked.
	RevokeSessionsRequest struct {
		Name   string     `json:"-" path:"name" is:"required,RoleName"`
		Before *time.Time `json:"before,omitempty" is:"noted"`
	}

	// AccessKeyStatus says whether an access key can be used.
	AccessKeyStatus string

	// UpdateAccessKeyRequest makes an access key Active or Inactive.
	UpdateAccessKeyRequest struct {
		// the name of the user, or <root_account>
		Name        string          `json:"-" path:"name" is:"required,IdentityName"`
		AccessKeyID string          `json:"access_key_id" is:"required,noted,AccessKey"`
		Status      AccessKeyStatus `json:"status" is:"required,noted"`
	}

	// DeleteAccessKeyRequest deletes an access key.
	DeleteAccessKeyRequest struct {
		Name        string `json:"-" path:"name" is:"required,IdentityName"` // the name of the user, or <root_account>
		AccessKeyID string `json:"access_key_id" is:"required,noted,AccessKey"`
	}

	// AccessKeyEntry describes an access key without its secret.
	AccessKeyEntry struct {
		AccessKeyID string          `json:"access_key_id"`
		UserName    string          `json:"user_name"`
		Status      AccessKeyStatus `json:"status"`
		CreatedAt   time.Time       `json:"created_at"`
	}

	// AccessKeyAnswer carries an access key. SecretAccessKey is returned only when the key is created.
	AccessKeyAnswer struct {
		AccessKey       AccessKeyEntry  `json:"access_key"`
		SecretAccessKey SensitiveString `json:"secret_access_key,omitempty"`
	}

	// ListAccessKeysAnswer lists the access keys of a user. A user has at most two.
	ListAccessKeysAnswer struct {
		AccessKeys []AccessKeyEntry `json:"access_keys"`
	}

	// AccessKeyRequest names an access key.
	AccessKeyRequest struct {
		AccessKeyID string `json:"-" path:"id" is:"required,noted,AccessKey"`
	}

	// AccessKeyLastUsedAnswer reports when an access key was last used, as far as the cluster knows. Recent uses on
	// nodes that did not respond may be missing.
	AccessKeyLastUsedAnswer struct {
		UserName     string     `json:"user_name"`
		LastUsedDate *time.Time `json:"last_used_at,omitempty"` // the time of the last use; absent if never used
		ServiceName  string     `json:"service_name,omitempty"`
		Region       string     `json:"region,omitempty"`
		SilentNodes  int        `json:"silent_nodes,omitzero"` // the number of nodes that did not respond
	}

	// CreatePolicyRequest creates a managed policy.
	CreatePolicyRequest struct {
		Name           string            `json:"name" is:"required,later,PolicyName"`
		Path           string            `json:"path,omitempty" is:"later,Path"`
		PolicyDocument PolicyDocument    `json:"policy_document"`
		Description    string            `json:"description,omitempty" is:"noted,Note"`
		Tags           map[string]string `json:"tags,omitempty" is:"later,Tags"`
	}

	// PolicyRequest names a managed policy.
	PolicyRequest struct {
		PolicyARN string `json:"-" path:"policy" is:"required,PolicyARN"`
	}

	// PolicyEntry describes a managed policy.
	PolicyEntry struct {
		Name             string `json:"name"`
		ID               string `json:"id"`
		ARN              string `json:"arn"`
		Path             string `json:"path"`
		Description      string `json:"description,omitempty"`
		DefaultVersionID string `json:"default_version_id"` // the id of the default version, such as "v1"
		AttachmentCount  int    `json:"attachment_count"`
		// BoundaryCount is the number of users and roles that have the policy as their permissions boundary.
		BoundaryCount int               `json:"permissions_boundary_usage_count"`
		Tags          map[string]string `json:"tags,omitempty"`
		CreatedAt     time.Time         `json:"created_at"`
		UpdatedAt     time.Time         `json:"updated_at"`
	}

	// PolicyAnswer carries a managed policy.
	PolicyAnswer struct {
		Policy PolicyEntry `json:"policy"`
	}

	// TagPolicyRequest sets tags of a managed policy.
	TagPolicyRequest struct {
		PolicyARN string            `json:"-" path:"policy" is:"required,PolicyARN"`
		Tags      map[string]string `json:"tags" is:"required,Tags"`
	}

	// UntagPolicyRequest removes tags from a managed policy.
	UntagPolicyRequest struct {
		PolicyARN string   `json:"-" path:"policy" is:"required,PolicyARN"`
		TagKeys   []string `json:"tag_keys" is:"required,TagKeys"`
	}

	// PolicyEntity is a user, group or role that uses a managed policy.
	PolicyEntity struct {
		Name     string `json:"name"`
		ID       string `json:"id"`
		Path     string `json:"path"`
		Attached bool   `json:"attached"` // whether the policy is attached to the identity
		Bounds   bool   `json:"bounds"`   // whether the policy is the identity's permissions boundary
	}

	// ListEntitiesForPolicyAnswer lists the users, groups and roles that use a managed policy.
	ListEntitiesForPolicyAnswer struct {
		Users  []PolicyEntity `json:"users"`
		Groups []PolicyEntity `json:"groups"`
		Roles  []PolicyEntity `json:"roles"`
	}

	// ListPoliciesAnswer is one page of managed policies.
	ListPoliciesAnswer struct {
		Policies   []PolicyEntry `json:"policies"`
		NextMarker string        `json:"next_marker,omitempty"`
	}

	// CreatePolicyVersionRequest adds a version with a new document to a managed policy.
	CreatePolicyVersionRequest struct {
		PolicyARN      string         `json:"-" path:"policy" is:"required,PolicyARN"`
		PolicyDocument PolicyDocument `json:"policy_document"`
		SetAsDefault   bool           `json:"set_as_default,omitempty"`
	}

	// PolicyVersionRequest names the version of a managed policy that an operation changes.
	PolicyVersionRequest struct {
		PolicyARN string `json:"-" path:"policy" is:"required,PolicyARN"`
		VersionID string `json:"version_id" is:"noted"` // the id of the version, such as "v1"
	}

	// GetPolicyVersionRequest names a version of a managed policy. If VersionID is empty, the default version is
	// returned.
	GetPolicyVersionRequest struct {
		PolicyARN string `json:"-" path:"policy" is:"required,PolicyARN"`
		VersionID string `json:"-" query:"version_id" is:"noted"`
	}

	// PolicyVersionEntry is one version of a managed policy. Listings omit Document.
	PolicyVersionEntry struct {
		VersionID        string    `json:"version_id"`
		IsDefaultVersion bool      `json:"is_default_version"`
		Document         string    `json:"document,omitempty"`
		CreatedAt        time.Time `json:"created_at"`
	}

	// PolicyVersionAnswer carries a version of a managed policy.
	PolicyVersionAnswer struct {
		PolicyVersion PolicyVersionEntry `json:"policy_version"`
	}

	// ListPolicyVersionsAnswer lists the versions of a managed policy. A policy has at most five.
	ListPolicyVersionsAnswer struct {
		Versions []PolicyVersionEntry `json:"versions"`
	}

	// AttachPolicyRequest attaches a managed policy to a user, group or role, or detaches it.
	AttachPolicyRequest struct {
		Name      string `json:"-" path:"name" is:"required,IdentityName"`
		PolicyARN string `json:"policy_arn" is:"required,PolicyARN"`
	}

	// AttachedPolicy is a managed policy that is attached to a user, group or role.
	AttachedPolicy struct {
		PolicyName string `json:"policy_name"`
		PolicyARN  string `json:"policy_arn"`
	}

	// ListAttachedPoliciesAnswer lists attached policies.
	ListAttachedPoliciesAnswer struct {
		AttachedPolicies []AttachedPolicy `json:"attached_policies"`
	}

	// PutInlinePolicyRequest writes an inline policy of a user, group or role.
	PutInlinePolicyRequest struct {
		Name           string         `json:"-" path:"name" is:"required,IdentityName"`
		PolicyName     string         `json:"policy_name" is:"required,PolicyName"`
		PolicyDocument PolicyDocument `json:"policy_document"`
		// Expected is the document that the policy must still have, or "" if it must not exist. If it differs, the
		// request fails with "conflict".
		Expected *string `json:"expected,omitempty" since:"4"`
	}

	// GetInlinePolicyRequest names an inline policy.
	GetInlinePolicyRequest struct {
		Name       string `json:"-" path:"name" is:"required,IdentityName"`
		PolicyName string `json:"-" query:"policy_name" is:"required,PolicyName"`
	}

	// DeleteInlinePolicyRequest deletes an inline policy.
	DeleteInlinePolicyRequest struct {
		Name       string `json:"-" path:"name" is:"required,IdentityName"`
		PolicyName string `json:"policy_name" is:"required,PolicyName"`
		// Expected is the document that the policy must still have, or "" if it must not exist. If it differs, the
		// request fails with "conflict".
		Expected *string `json:"expected,omitempty" since:"4"`
	}

	// InlinePolicyAnswer carries an inline policy.
	InlinePolicyAnswer struct {
		Name           string `json:"name"` // the name of the user, group or role
		PolicyName     string `json:"policy_name"`
		PolicyDocument string `json:"policy_document"`
	}

	// ListInlinePoliciesAnswer lists the names of inline policies.
	ListInlinePoliciesAnswer struct {
		PolicyNames []string `json:"policy_names"`
	}

	// PutBoundaryRequest sets a managed policy as the permissions boundary of a user or role.
	PutBoundaryRequest struct {
		Name                string `json:"-" path:"name" is:"required,IdentityName"`
		PermissionsBoundary string `json:"permissions_boundary" is:"required,PolicyARN"` // the ARN of the policy
	}

	// CreateTrustAnchorRequest makes an account trust a certificate authority for client certificates.
	CreateTrustAnchorRequest struct {
		Name string `json:"name" is:"required,noted,AnchorName"`
		// one or more CA certificates in PEM format
		Certificate string               `json:"certificate" is:"required,Authorities"`
		Mappings    []CertificateMapping `json:"mappings" is:"required,Mappings"`
	}

	// UpdateTrustAnchorRequest replaces the CA certificates of a trust anchor, its mappings, or both. Empty fields keep
	// their values.
	UpdateTrustAnchorRequest struct {
		Provider string `json:"-" path:"provider" is:"required,noted,Reference"`
		// one or more CA certificates in PEM format
		Certificate string               `json:"certificate,omitempty" is:"Authorities"`
		Mappings    []CertificateMapping `json:"mappings,omitempty" is:"nonempty,Mappings"`
	}

	// TrustAnchorEntry describes a trust anchor.
	TrustAnchorEntry struct {
		Name        string               `json:"name"`
		ARN         string               `json:"arn"`
		Certificate string               `json:"certificate"`
		Mappings    []CertificateMapping `json:"mappings"`
		CreatedAt   time.Time            `json:"created_at"`
	}

	// TrustAnchorAnswer carries a trust anchor.
	TrustAnchorAnswer struct {
		TrustAnchor TrustAnchorEntry `json:"trust_anchor"`
		// the parts of the trust anchor that currently have no effect
		Warnings []string `json:"warnings,omitempty"`
	}

	// ListTrustAnchorsAnswer lists trust anchors.
	ListTrustAnchorsAnswer struct {
		TrustAnchors []TrustAnchorEntry `json:"trust_anchors"`
		// ClientCertificates is that setting of the node that responded. Without it, no trust anchor works there.
		ClientCertificates bool `json:"client_certificates,omitempty"`
	}

	// AssumeRoleRequest requests a session of a role.
	AssumeRoleRequest struct {
		ExternalID string `json:"external_id,omitempty" is:"noted,ExternalID"`
		// DurationSeconds is the duration of the session in seconds, from 900 to the role's maximum. The default is
		// 3600.
		DurationSeconds *int   `json:"duration_seconds,omitempty" is:"noted,SessionDuration"`
		RoleARN         string `json:"role_arn" is:"required,RoleARN"`
		// RoleSessionName is the name of the session. It is empty if the caller assumes the role that its client
		// certificate maps to. The session is then named after the certificate's serial number.
		RoleSessionName string `json:"role_session_name" is:"required,noted,SessionName"`
		// an inline session policy
		Policy PolicyDocument `json:"policy,omitempty" is:"SessionPolicy"`
		// PolicyARNs is the list of ARNs of managed policies to use as session policies.
		PolicyARNs []string `json:"policy_arns,omitempty" is:"noted,SessionPolicies"`
		// the session tags
		Tags map[string]string `json:"tags,omitempty" is:"Tags"`
		// TransitiveTagKeys is a list of keys in Tags. If this session requests another session, the new session
		// inherits these tags.
		TransitiveTagKeys []string `json:"transitive_tag_keys,omitempty" is:"TransitiveTags"`
	}

	// AssumeRoleWithWebIdentityRequest requests a session of a role. The caller authenticates with an OpenID Connect
	// token instead of an identity.
	AssumeRoleWithWebIdentityRequest struct {
		WebIdentityToken SensitiveString `json:"web_identity_token" is:"required,Token"`
		DurationSeconds  *int            `json:"duration_seconds,omitempty" is:"noted,SessionDuration"`
		RoleARN          string          `json:"role_arn" is:"required,RoleARN"`
		RoleSessionName  string          `json:"role_session_name" is:"required,noted,SessionName"`
		Policy           PolicyDocument  `json:"policy,omitempty" is:"SessionPolicy"`
		PolicyARNs       []string        `json:"policy_arns,omitempty" is:"noted,SessionPolicies"`
	}

	// SessionAnswer carries the credentials of a session. For bearer authentication, SessionToken alone is enough.
	SessionAnswer struct {
		AccessKeyID     string          `json:"access_key_id"`
		SecretAccessKey SensitiveString `json:"secret_access_key"`
		SessionToken    SensitiveString `json:"session_token"`
		Expiration      time.Time       `json:"expiration"`
		AssumedRoleARN  string          `json:"assumed_role_arn"`
		// the session's id, in the form "AROA...:SESSION"
		AssumedRoleID string `json:"assumed_role_id"`
		// PackedPolicySize is the percentage of the session token's size limit that is used.
		PackedPolicySize int `json:"packed_policy_size,omitzero"`

		// Subject is the subject of the web identity token. The subject, provider and audience are returned only for a
		// web identity.
		Subject  string `json:"subject_from_web_identity_token,omitempty"`
		Provider string `json:"provider,omitempty"`
		Audience string `json:"audience,omitempty"`
	}

	// GetSessionTokenRequest requests a session for the caller, who must be a user or an account's root.
	GetSessionTokenRequest struct {
		// DurationSeconds is the duration of the session, from 900 to 129600 seconds. The default is 43200. A session
		// of an account's root lasts at most 3600 seconds.
		DurationSeconds *int `json:"duration_seconds,omitempty" is:"noted,OwnDuration"`
	}

	// SessionTokenAnswer carries the credentials of a session of a user or an account's root. The session is valid only
	// as long as the access key that requested it.
	SessionTokenAnswer struct {
		AccessKeyID     string          `json:"access_key_id"`
		SecretAccessKey SensitiveString `json:"secret_access_key"`
		SessionToken    SensitiveString `json:"session_token"`
		Expiration      time.Time       `json:"expiration"`
	}

	// SimulateRequest asks whether a principal would be allowed to perform an action. The simulated request has only
	// the condition keys given in Context and those that follow from the principal and the key.
	SimulateRequest struct {
		Context      map[string][]string `json:"context,omitempty" is:"required,SimulatedContext"`
		PrincipalARN string              `json:"principal_arn" is:"required,noted,Reference"`
		Action       string              `json:"action" is:"required,noted,PolicyAction"`
		// Resource is a key id, key ARN, alias or other ARN. An empty string means "*".
		Resource string `json:"resource,omitempty"`
	}

	// Verdict is the decision of a simulation and the reason for it.
	Verdict struct {
		Decision     string `json:"decision"`                // "allowed", "implicitDeny" or "explicitDeny"
		Reason       string `json:"reason"`                  // the reason for the decision, in one sentence
		Source       string `json:"source,omitempty"`        // the kind of policy that decided
		PolicyID     string `json:"policy,omitempty"`        // the ARN or name of the deciding policy
		StatementID  string `json:"statement_id,omitempty"`  // the Sid of the deciding statement
		Statement    *int   `json:"statement,omitempty"`     // the zero-based index of the deciding statement
		GrantID      string `json:"grant_id,omitempty"`      // the id of the grant that allows the action
		PrincipalARN string `json:"principal_arn,omitempty"` // the principal whose access was simulated
		Action       string `json:"action,omitempty"`
		Resource     string `json:"resource,omitempty"`
	}

	// SimulateAnswer carries the verdict.
	SimulateAnswer struct {
		Verdict Verdict `json:"verdict"`
		// Access is "yes", "no" or "conditional". Unlike the verdict, it treats the condition keys that were not given
		// as unknown. It does not cover roles that the principal may assume.
		Access    Access `json:"access,omitempty"`
		Condition string `json:"condition,omitempty"` // what conditional access depends on, in words
		Warning   string `json:"warning,omitempty"`   // for example, that the action or the secret does not exist
	}

	// WhoCanRequest asks which principals may perform an action on a key.
	WhoCanRequest struct {
		KeyID  string `json:"-" path:"key" is:"required,Key"`
		Action string `json:"action" is:"required,noted,PolicyAction"`
		Limit  int    `json:"limit,omitempty" is:"noted,Page1000"`
		Marker string `json:"marker,omitempty" is:"noted"`
		// PrincipalARN limits the response to one user, role or root, or to the members of a group.
		PrincipalARN string `json:"principal_arn,omitempty" is:"noted,Reference"`
	}

	// WhoCanAnswer is one page of the principals that may perform an action. A page may be empty although more follow.
	WhoCanAnswer struct {
		// Allowed has only the principals whose own request is allowed if it has no context.
		Allowed []Verdict `json:"allowed"`
		// Others has the principals of other accounts that the key's policy or grants name, for any action.
		Others     []string `json:"others,omitempty"`
		NextMarker string   `json:"next_marker,omitempty"`
		// Principals has everyone who may perform the action, also under a condition or through roles.
		Principals []PrincipalAccess `json:"principals,omitempty"`
		Resource   string            `json:"resource,omitempty"`    // the resource's ARN
		Warnings   []string          `json:"warnings,omitempty"`    // sentences for the user, such as a missing name
		NotChecked []string          `json:"not_checked,omitempty"` // what the listing does not cover
	}
)

// The states of access keys.
const (
	AccessKeyActive   AccessKeyStatus = "Active"
	AccessKeyInactive AccessKeyStatus = "Inactive"
)

// AccessKeyStatuses lists every AccessKeyStatus.
var AccessKeyStatuses = []AccessKeyStatus{AccessKeyActive, AccessKeyInactive}
