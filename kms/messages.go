package kms

import (
	"time"

	"github.com/lockstep-kms/lockstep/kms/redact"
)

type (
	// Sensitive is plaintext or a secret inside a request or answer. It is base64 in JSON and redacted everywhere else.
	Sensitive = redact.Sensitive

	// SensitiveString is a secret that is text, such as a secret access key. It is redacted as Sensitive is.
	SensitiveString = redact.SensitiveString
)

// Requests and answers of the operations. The json names are those of the REST door; a field
// tagged `path` is filled from the path, one tagged `query` from the query string, and neither is
// accepted in a body. Doors with other spellings derive them from the Go names, which are AWS's. The tag `is` says what a
// member may hold, see package service/validate; refusals come in the order of the fields. Those of changes do not move, and later ones come
// last with the tag `since`, their release: a change that is sent again to a node of another release is known by them. Here are
// those of aliases, accounts, settings and the cluster; messages_keys.go, messages_crypto.go, messages_stores.go, messages_audit.go and messages_iam.go have the others.
type (
	// CreateAliasRequest names a key. AliasName has the prefix "alias/".
	CreateAliasRequest struct {
		AliasName   string `json:"name" is:"required,AliasName"`
		TargetKeyID string `json:"target_key_id" is:"required,TargetKey"`
	}

	// UpdateAliasRequest moves an alias; the path carries its name without "alias/".
	UpdateAliasRequest struct {
		AliasName   string `json:"-" path:"name" is:"required,AliasName"`
		TargetKeyID string `json:"target_key_id" is:"required,TargetKey"`
	}

	// DeleteAliasRequest deletes an alias; the path carries its name without "alias/".
	DeleteAliasRequest struct {
		AliasName string `json:"-" path:"name" is:"required,AliasName"`
	}

	// ListAliasesRequest pages through aliases, of one key when KeyID is set.
	ListAliasesRequest struct {
		KeyID  string `json:"-" query:"key_id" is:"KeyID"`
		Limit  int    `json:"-" query:"limit" is:"noted,Page100"`
		Marker string `json:"-" query:"marker" is:"noted"`
	}

	// AliasEntry describes an alias.
	AliasEntry struct {
		AliasName       string    `json:"name"`
		AliasARN        string    `json:"arn"`
		TargetKeyID     string    `json:"target_key_id"`
		CreationDate    time.Time `json:"created_at"`
		LastUpdatedDate time.Time `json:"updated_at"`
	}

	// AliasAnswer is the answer of what creates or moves one alias.
	AliasAnswer struct {
		Alias AliasEntry `json:"alias"`
	}

	// ListAliasesAnswer is one page of aliases.
	ListAliasesAnswer struct {
		Aliases    []AliasEntry `json:"aliases"`
		NextMarker string       `json:"next_marker,omitempty"`
	}

	// Empty is the request or answer that carries nothing.
	Empty struct{}

	// CallerIdentityAnswer says who the caller is.
	CallerIdentityAnswer struct {
		Account string `json:"account"`
		ARN     string `json:"arn"`
		UserID  string `json:"user_id"`
	}

	// SettingRequest names a replicated setting.
	SettingRequest struct {
		Name string `json:"-" path:"name" is:"required,Setting"`
	}

	// PutSettingRequest changes a replicated setting.
	PutSettingRequest struct {
		Name  string `json:"-" path:"name" is:"required,Setting"`
		Value string `json:"value" is:"required,SettingValue"`
	}

	// SettingAnswer carries a setting.
	SettingAnswer struct {
		Name  string `json:"name"`
		Value string `json:"value"`
	}

	// CreateAccountRequest makes a tenant.
	CreateAccountRequest struct {
		AccountID string `json:"account_id,omitempty" is:"noted,Account"` // 12 digits; empty: chosen at random
		Name      string `json:"name,omitempty" is:"noted,AccountName"`
	}

	// AccountRequest names an account.
	AccountRequest struct {
		AccountID string `json:"-" path:"account" is:"required,noted,Account"`
	}

	// AccountAliasRequest names the alias of the caller's account.
	AccountAliasRequest struct {
		AccountAlias string `json:"account_alias" is:"required,noted,AccountAlias"`
	}

	// DeleteAccountAliasRequest names the alias that the caller's account has.
	DeleteAccountAliasRequest struct {
		AccountAlias string `json:"-" path:"name" is:"required,noted,AccountAlias"`
	}

	// ListAccountAliasesAnswer carries the alias of the caller's account: one at most.
	ListAccountAliasesAnswer struct {
		AccountAliases []string `json:"account_aliases"`
	}

	// AccountEntry describes an account.
	AccountEntry struct {
		AccountID string    `json:"account_id"`
		Name      string    `json:"name"`
		Operator  bool      `json:"operator"`
		Disabled  bool      `json:"disabled"`
		CreatedAt time.Time `json:"created_at"`
	}

	// CreateAccountAnswer carries the account and, this once, its root access key.
	CreateAccountAnswer struct {
		Account         AccountEntry    `json:"account"`
		AccessKeyID     string          `json:"access_key_id"`
		SecretAccessKey SensitiveString `json:"secret_access_key"`
	}

	// AccountAnswer carries one account.
	AccountAnswer struct {
		Account AccountEntry `json:"account"`
	}

	// ListAccountsAnswer is one page of accounts.
	ListAccountsAnswer struct {
		Accounts   []AccountEntry `json:"accounts"`
		NextMarker string         `json:"next_marker,omitempty"`
	}

	// Member describes one node of the cluster.
	Member struct {
		ID           string `json:"id"`
		Name         string `json:"name"`
		APIAddr      string `json:"api_addr"`
		Voter        bool   `json:"voter"`
		Leader       bool   `json:"leader"`
		Sealed       bool   `json:"sealed"`
		Healthy      bool   `json:"healthy"`
		AppliedIndex uint64 `json:"applied_index"`
		Version      string `json:"version"`
		Reason       string `json:"reason,omitempty"`  // why it is not healthy
		Demoted      bool   `json:"demoted,omitempty"` // has no vote until an operator gives it one
		Replica      bool   `json:"replica,omitzero"`  // has no vote, by its own configuration
	}

	// MembersAnswer lists the members.
	MembersAnswer struct {
		Members []Member `json:"members"`
	}

	// AllowMemberRequest lets a removed or unexpected node name join.
	AllowMemberRequest struct {
		Key  string `json:"key,omitempty" is:"noted,KeyFingerprint"` // fingerprint of a removed node's certificate key, which is refused otherwise: SHA256: and 64 hexadecimal digits
		Name string `json:"-" path:"name" is:"required,noted,NodeName"`
	}

	// RemoveMemberRequest removes a node from the cluster and refuses its name from then on.
	RemoveMemberRequest struct {
		Name string `json:"-" path:"name" is:"required,noted,NodeName"`
	}

	// MemberRequest names a node of the cluster.
	MemberRequest struct {
		Name string `json:"-" path:"name" is:"required,noted,NodeName"`
	}

	// TransferLeadershipRequest names who is to lead; empty: the fittest other node.
	TransferLeadershipRequest struct {
		Name string `json:"name,omitempty" is:"noted,NodeName"`
	}

	// TransferLeadershipAnswer says who leads.
	TransferLeadershipAnswer struct {
		LeaderName string `json:"leader_name"`
	}

	// SealRequest seals this node, or every node.
	SealRequest struct {
		Cluster bool `json:"cluster,omitempty" is:"noted"`
	}

	// SealAnswer says which nodes are sealed now and which could not be reached.
	SealAnswer struct {
		Sealed      []string `json:"sealed"`
		Unreachable []string `json:"unreachable,omitempty"`
	}
)
