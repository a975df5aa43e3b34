package kms

import (
	"time"

	"github.com/lockstep-kms/lockstep/kms/redact"
)

type (
	// Sensitive is plaintext or a secret in a request or response. It is base64 in JSON and redacted everywhere else.
	Sensitive = redact.Sensitive

	// SensitiveString is a secret in text form, such as a secret access key. It is redacted everywhere except in JSON.
	SensitiveString = redact.SensitiveString
)

// These are the requests and responses for aliases, accounts, settings and the cluster. The other messages are in
// messages_keys.go, messages_crypto.go, messages_stores.go, messages_audit.go and messages_iam.go.
//
// The json tags give the field names of the REST door. Doors with other spellings derive their field names from the Go
// names, which match AWS's. A field tagged `path` is filled from the URL path, and a field tagged `query` from the
// query string. Neither is accepted in a body.
//
// The tag `is` names the validation rules of a field (see package service/validate). Validation errors are reported in
// field order.
//
// Do not reorder the fields of a write request. Nodes rely on the field order to recognize a retried write, and the
// retry may reach a node of another release. New fields go last, with the tag `since` giving their release.
type (
	// CreateAliasRequest creates an alias for a key. AliasName includes the prefix "alias/".
	CreateAliasRequest struct {
		AliasName   string `json:"name" is:"required,AliasName"`
		TargetKeyID string `json:"target_key_id" is:"required,TargetKey"`
	}

	// UpdateAliasRequest points an alias at another key. The path carries the alias name without "alias/".
	UpdateAliasRequest struct {
		AliasName   string `json:"-" path:"name" is:"required,AliasName"`
		TargetKeyID string `json:"target_key_id" is:"required,TargetKey"`
	}

	// DeleteAliasRequest deletes an alias. The path carries the alias name without "alias/".
	DeleteAliasRequest struct {
		AliasName string `json:"-" path:"name" is:"required,AliasName"`
	}

	// ListAliasesRequest asks for a page of aliases. If KeyID is set, only that key's aliases are listed.
	ListAliasesRequest struct {
		KeyID  string `json:"-" query:"key_id" is:"KeyID"` // the id or ARN of the key whose aliases are listed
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

	// AliasAnswer carries the alias that was created or updated.
	AliasAnswer struct {
		Alias AliasEntry `json:"alias"`
	}

	// ListAliasesAnswer is one page of aliases.
	ListAliasesAnswer struct {
		Aliases    []AliasEntry `json:"aliases"`
		NextMarker string       `json:"next_marker,omitempty"`
	}

	// Empty is a request or response without fields.
	Empty struct{}

	// CallerIdentityAnswer identifies the caller.
	CallerIdentityAnswer struct {
		Account string `json:"account"`
		ARN     string `json:"arn"`
		UserID  string `json:"user_id"`
		// Region is the region that the request went to.
		Region string `json:"region,omitempty"`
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

	// CreateAccountRequest creates an account (a tenant).
	CreateAccountRequest struct {
		// the 12-digit id of the new account; chosen at random if empty
		AccountID string `json:"account_id,omitempty" is:"noted,Account"`
		Name      string `json:"name,omitempty" is:"noted,AccountName"`
	}

	// AccountRequest names an account.
	AccountRequest struct {
		AccountID string `json:"-" path:"account" is:"required,noted,Account"`
	}

	// AccountAliasRequest gives an alias for the caller's account.
	AccountAliasRequest struct {
		AccountAlias string `json:"account_alias" is:"required,noted,AccountAlias"`
	}

	// DeleteAccountAliasRequest names the alias to remove from the caller's account.
	DeleteAccountAliasRequest struct {
		AccountAlias string `json:"-" path:"name" is:"required,noted,AccountAlias"`
	}

	// ListAccountAliasesAnswer lists the aliases of the caller's account. An account has at most one alias.
	ListAccountAliasesAnswer struct {
		AccountAliases []string `json:"account_aliases"`
	}

	// AccountEntry describes an account.
	AccountEntry struct {
		AccountID string    `json:"account_id"`
		Name      string    `json:"name"`
		Operator  bool      `json:"operator"`
		Disabled  bool      `json:"disabled"` // the same as `suspended`
		CreatedAt time.Time `json:"created_at"`
		Suspended bool      `json:"suspended,omitzero"` // whether an operator has suspended the account
	}

	// CreateAccountAnswer carries the new account and its root access key. The secret is returned only this once.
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
		Reason       string `json:"reason,omitempty"` // the reason why the node is not healthy
		// whether the node was demoted; it has no vote until an operator promotes it
		Demoted bool   `json:"demoted,omitempty"`
		Replica bool   `json:"replica,omitzero"` // whether the node is configured as a replica, which has no vote
		Site    string `json:"site,omitempty"`   // the node's site
		// whether the node has no vote because a switchover or failover gave the votes to other nodes
		Standby bool `json:"standby,omitzero"`
		Silent  bool `json:"silent,omitzero"` // whether the leader has not heard from the node lately
		// whether the node lacks the disk space to store changes
		LowOnSpace bool `json:"low_on_space,omitzero"`
	}

	// MembersAnswer lists the nodes of the cluster.
	MembersAnswer struct {
		Members []Member `json:"members"`
	}

	// AllowMemberRequest allows a node to join the cluster. It is needed if a node of that name was removed, or if the
	// name is not among the expected nodes.
	AllowMemberRequest struct {
		// the fingerprint ("SHA256:" and 64 hexadecimal digits) of a certificate key to allow again. A removed node's
		// key is refused until it is allowed in this way.
		Key  string `json:"key,omitempty" is:"noted,KeyFingerprint"`
		Name string `json:"-" path:"name" is:"required,noted,NodeName"`
	}

	// RemoveMemberRequest removes a node from the cluster and bars nodes of that name from joining again.
	RemoveMemberRequest struct {
		Name string `json:"-" path:"name" is:"required,noted,NodeName"`
	}

	// MemberRequest names a node of the cluster.
	MemberRequest struct {
		Name string `json:"-" path:"name" is:"required,noted,NodeName"`
	}

	// TransferLeadershipRequest names the node that should become the leader. If the name is empty, the most suitable
	// other node is chosen.
	TransferLeadershipRequest struct {
		Name string `json:"name,omitempty" is:"noted,NodeName"`
	}

	// TransferLeadershipAnswer names the leader after the transfer.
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
