package kms

import "time"

// Lock says in what way a key's policy prevents, or may prevent, any further change to that policy.
type Lock string

// The ways in which a key is locked.
const (
	LockNow   Lock = "locked"   // No existing identity is allowed to change the policy.
	LockLater Lock = "expiring" // The key becomes locked once a date in the policy has passed.
	// Changing the policy depends on a condition that the caller does not meet, such as a source address or a tag.
	LockConditional Lock = "conditional"
)

// Requests and responses for keys that nobody can manage.
type (
	// ResetKeyPolicyRequest resets the policy of a key to the default policy of the key's account. The key can belong
	// to any account.
	ResetKeyPolicyRequest struct {
		// KeyID is the key to reset. An alias is resolved in the caller's account.
		KeyID string `json:"key_id" is:"required,Key"`
		// KeyShares is a list of current key shares, enough to reach the threshold.
		KeyShares []SensitiveString `json:"key_shares" is:"required,KeyShares"`
	}

	// ResetKeyPolicyAnswer describes a key whose policy was reset to the default.
	ResetKeyPolicyAnswer struct {
		KeyID    string   `json:"key_id"` // the ARN of the key
		KeyState KeyState `json:"key_state"`
		// DeletionDate is the time at which the key is scheduled for deletion. A reset does not cancel the deletion.
		DeletionDate *time.Time `json:"deletion_date,omitempty"`
		// PreviousPolicy is the key's policy before the reset. It is absent if the key already had the default policy
		// or if the request is a retry.
		PreviousPolicy string `json:"previous_policy,omitempty"`
	}

	// ListLockedKeysRequest lists the keys whose policy nobody can change, across all accounts and regions.
	ListLockedKeysRequest struct {
		Marker string `json:"-" query:"marker" is:"noted,Marker"`
	}

	// ListLockedKeysAnswer is one page of locked keys. Each request does a limited amount of work, so a page can have a
	// marker but no keys.
	ListLockedKeysAnswer struct {
		Keys       []LockedKey `json:"keys"`
		NextMarker string      `json:"next_marker,omitempty"`
		// Faults lists the stored policies of any kind that give unintended access. Release 9 leaves it out.
		Faults []PolicyFault `json:"faults,omitzero"`
		// Logins lists the users and roles whose logins have shown a weakness, each with its remedy. Nodes remember
		// them until they are sealed. It is only on the first page.
		Logins []PolicyFault `json:"logins,omitempty"`
		// SilentNodes is the number of nodes whose logins are missing, because they did not respond.
		SilentNodes int `json:"silent_nodes,omitempty"`
	}

	// PolicyFault is a part of a stored policy that would be refused today.
	PolicyFault struct {
		ARN   string `json:"arn"`   // of the key, managed policy, user, group or role that has the policy
		Fault string `json:"fault"` // what is wrong, and how to correct it
	}

	// LockedKey is a key that is locked or may become locked. A key is locked if nobody can change its policy.
	LockedKey struct {
		ARN          string     `json:"arn"`
		Lock         Lock       `json:"lock"`
		KeyState     KeyState   `json:"key_state"`
		DeletionDate *time.Time `json:"deletion_date,omitempty"`
	}
)
