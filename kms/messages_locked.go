package kms

import "time"

// Lock says why it is in doubt that anybody can change a key's policy.
type Lock string

// The ways in which a key is locked.
const (
	LockNow         Lock = "locked"      // its policy lets no identity that exists change it
	LockLater       Lock = "expiring"    // that will be so once a date in the policy has passed
	LockConditional Lock = "conditional" // it takes an address, a tag or the like that the caller does not have
)

// The messages about keys that nobody can manage.
type (
	// ResetKeyPolicyRequest gives a key of any account the default policy of that account.
	ResetKeyPolicyRequest struct {
		KeyID     string            `json:"key_id" is:"required,Key"`           // an alias is of the caller's account
		KeyShares []SensitiveString `json:"key_shares" is:"required,KeyShares"` // a threshold of the present set
	}

	// ResetKeyPolicyAnswer describes a key that has the default policy.
	ResetKeyPolicyAnswer struct {
		KeyID        string     `json:"key_id"` // its ARN
		KeyState     KeyState   `json:"key_state"`
		DeletionDate *time.Time `json:"deletion_date,omitempty"` // a reset does not cancel a deletion
		// PreviousPolicy is what the key had, unless that was the default policy or the request is a repetition.
		PreviousPolicy string `json:"previous_policy,omitempty"`
	}

	// ListLockedKeysRequest asks for the keys of all accounts and regions whose policy nobody can change.
	ListLockedKeysRequest struct {
		Marker string `json:"-" query:"marker" is:"noted,Marker"`
	}

	// ListLockedKeysAnswer is what a bounded amount of work has found. It may have a marker and no keys.
	ListLockedKeysAnswer struct {
		Keys       []LockedKey `json:"keys"`
		NextMarker string      `json:"next_marker,omitempty"`
	}

	// LockedKey is a key whose policy nobody can change, or may be able to.
	LockedKey struct {
		ARN          string     `json:"arn"`
		Lock         Lock       `json:"lock"`
		KeyState     KeyState   `json:"key_state"`
		DeletionDate *time.Time `json:"deletion_date,omitempty"`
	}
)
