package wire

import (
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// HealthAnswer says what a node can do now. Reason is empty when it can do everything.
type HealthAnswer struct {
	Initialized    bool    `json:"initialized"`
	Sealed         bool    `json:"sealed"`
	Leader         bool    `json:"leader"` // this node leads
	LeaderName     string  `json:"leader_name"`
	CanServeCrypto bool    `json:"can_serve_crypto"`
	CanWrite       bool    `json:"can_write"`
	Reason         string  `json:"reason"`
	AppliedIndex   uint64  `json:"applied_index"`
	LagSeconds     float64 `json:"lag_seconds"` // age of its view of the state; -1: not confirmed since its start
	Version        string  `json:"version"`
	Name           string  `json:"name"` // this node's
	FIPS           bool    `json:"fips"` // the FIPS 140-3 mode is on

	// Warning says what an operator should look after soon, as sentences with "; " between them.
	Warning string `json:"warning,omitempty"`

	// Level is how the cluster stands between two releases, as far as this node knows; nil from release 1.
	Level *kms.LevelAnswer `json:"level,omitempty"`

	// Backup is the state of this node's scheduled backups; nil when it makes none.
	Backup *ceremony.BackupAnswer `json:"backup,omitempty"`

	// AutoUnseal is whether this node would unseal by itself after a restart; empty when it has no provider for that.
	AutoUnseal ceremony.AutoUnseal `json:"auto_unseal,omitempty"`

	// UnsealClusters are the ids of the clusters that have to be up for this node to unseal by itself, this one first. So two clusters
	// that unseal each other can notice it. It is a pointer since programs compare answers with ==.
	UnsealClusters *[]string `json:"unseal_clusters,omitempty"`
}

// SealStatus says whether a node is sealed and how far the current unseal attempt is. Threshold and
// Shares are 0 before init; AttemptLabel and ExpiresAt are empty when no attempt runs.
type SealStatus struct {
	Initialized  bool       `json:"initialized"`
	Sealed       bool       `json:"sealed"`
	Threshold    int        `json:"threshold"`
	Shares       int        `json:"shares"`
	Progress     int        `json:"progress"`
	AttemptLabel string     `json:"attempt_label,omitempty"` // 4 characters
	ExpiresAt    *time.Time `json:"expires_at,omitempty"`
	Opening      bool       `json:"opening,omitzero"` // the node needs no more shares, and is decrypting its records
}

// InitRequest asks for the cluster's keys: Shares pieces, of which Threshold unseal.
type InitRequest struct {
	Shares     int                 `json:"shares"`
	Threshold  int                 `json:"threshold"`
	Recipients []string            `json:"recipients,omitempty"` // public keys of age or SSH, one for each share, which is a file of age then
	InitToken  kms.SensitiveString `json:"init_token,omitempty"`
	Again      bool                `json:"again,omitempty"` // replace an answer that was lost
}

// InitAnswer carries, this once, the key shares and the first access key.
type InitAnswer struct {
	Shares          []kms.SensitiveString `json:"shares"`
	AccessKeyID     string                `json:"access_key_id"`
	SecretAccessKey kms.SensitiveString   `json:"secret_access_key"`
}

// UnsealRequest submits one share; AttemptID, when set, must be that of the running attempt.
type UnsealRequest struct {
	Share     kms.SensitiveString `json:"share"`
	Cluster   bool                `json:"cluster,omitempty"` // relay to every sealed member
	AttemptID string              `json:"attempt_id,omitempty"`
}

// UnsealAnswer is the seal status after a share; only who submitted learns the attempt's id.
type UnsealAnswer struct {
	SealStatus
	AttemptID string `json:"attempt_id,omitempty"`
}

// CancelUnsealRequest names the attempt to forget.
type CancelUnsealRequest struct {
	Attempt string `json:"-" query:"attempt" is:"required"`
}

// RootAccessKeyRequest carries a threshold of the present key shares.
type RootAccessKeyRequest struct {
	KeyShares []kms.SensitiveString `json:"key_shares"`
}

// RootAccessKeyAnswer carries, this once, the only access key of the operator account's root.
type RootAccessKeyAnswer struct {
	AccessKeyID     string              `json:"access_key_id"`
	SecretAccessKey kms.SensitiveString `json:"secret_access_key"`
}

// ErrorBody is the body of every answer that is not a success.
type ErrorBody struct {
	Error ErrorDetail `json:"error"`
}

// ErrorDetail is one refusal or failure. Reason stands beside codes of class unavailable.
type ErrorDetail struct {
	Code      kms.Code `json:"code"`
	Message   string   `json:"message"`
	RequestID string   `json:"request_id"`
	Reason    string   `json:"reason,omitempty"`
}
