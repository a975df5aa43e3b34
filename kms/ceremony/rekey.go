package ceremony

import (
	"time"

	"github.com/lockstep-kms/lockstep/kms/redact"
)

// The messages of a rekey, which replaces the key shares and the keys that they protect.
type (
	// RekeyRequest asks for a new set of key shares. Shares is the total number, and Threshold is the number needed to
	// unseal.
	RekeyRequest struct {
		Shares    int `json:"shares" is:"required,noted"`
		Threshold int `json:"threshold" is:"required,noted"`
		// Replace only the shares, and keep the root key and the keyring. Anyone who has the old shares and an old copy
		// of the state can then still decrypt data written after the rekey.
		SharesOnly bool `json:"shares_only,omitempty" is:"noted"`
		// the holders' age or SSH public keys, one for each share
		Recipients []string `json:"recipients,omitempty" is:"noted,nonempty,Recipients"`
		// a threshold of the current key shares
		KeyShares []redact.SensitiveString `json:"key_shares" is:"required,KeyShares"`
	}

	// RekeyAnswer carries the new key shares, which are returned only once. If the request names recipients, each share
	// is encrypted to its holder as an age file. The new shares cannot unseal the cluster until the rekey is finished.
	RekeyAnswer struct {
		RekeyID   string                   `json:"rekey_id"`
		Threshold int                      `json:"threshold"`
		Shares    []redact.SensitiveString `json:"shares"`
	}

	// KeySharesRequest carries key shares from the new set that the pending rekey created.
	KeySharesRequest struct {
		KeyShares []redact.SensitiveString `json:"key_shares" is:"required,KeyShares"`
		// Only for finishing a rekey: end all sessions and tokens, and remove the old keyring from every node.
		DiscardOldKeyring bool `json:"discard_old_keyring,omitempty" is:"noted" since:"6"`
	}

	// RekeyStatusAnswer describes the current set of key shares and any pending set that will replace it.
	RekeyStatusAnswer struct {
		Threshold int           `json:"threshold"`
		Shares    int           `json:"shares"`
		Pending   *PendingRekey `json:"pending,omitempty"`  // the rekey in progress; absent if there is none
		OldKeys   *OldKeys      `json:"old_keys,omitempty"` // the keys that a rekey replaced; absent if none remain

		// the last rekey that discarded the old keyring; absent if there was none, or it is done and another followed
		Discard *DiscardStatus `json:"discard,omitempty"`

		// the key shares submitted so far for starting or finishing a rekey
		Collections []Collection `json:"collections,omitempty"`
	}

	// OldKeys explains why the cluster still keeps keys that a rekey replaced.
	OldKeys struct {
		// the number of records that the leader has yet to re-encrypt under the new keys
		Records uint64    `json:"records"`
		Of      uint64    `json:"of"`    // the total number of encrypted records
		Until   time.Time `json:"until"` // when the old keys are removed, provided that no record still needs them
	}

	// DiscardStatus is the progress of discarding the old keyring. Until it is dropped, OldKeys counts the records.
	DiscardStatus struct {
		BeganAt   time.Time  `json:"began_at"`             // when the rekey was finished
		DroppedAt *time.Time `json:"dropped_at,omitempty"` // when the cluster dropped the old keyring
		// the nodes whose files may still hold the old keyring, such as those that are sealed or do not respond
		WaitingFor []string `json:"waiting_for,omitempty"`
		Done       bool     `json:"done"` // whether no node has the old keyring in its log or snapshots
		// whether backups may have resumed too early, so that the new shares open backups that hold the old keyring
		Overdue bool `json:"overdue,omitempty"`
		// the awaited nodes that a failover or recovery left behind
		LeftBehind []string `json:"left_behind,omitempty"`
		// the awaited nodes that seem to lack the disk space to rewrite their files
		LowOnSpace []string `json:"low_on_space,omitempty"`
	}

	// PendingRekey is a new set of key shares that takes effect when the rekey is finished.
	PendingRekey struct {
		RekeyID    string    `json:"rekey_id"`
		CreatedAt  time.Time `json:"created_at"`
		Threshold  int       `json:"threshold"`
		Shares     int       `json:"shares"`
		SharesOnly bool      `json:"shares_only"`
		// the numbers of the shares that their holders have submitted as proof of receipt
		Proven  []int `json:"proven"`
		Missing []int `json:"missing"` // the numbers of the shares whose receipt has not been proven

		// the holder of each share, ordered by share number
		Recipients []string `json:"recipients,omitempty"`
		// the new shares as age-encrypted files, so that holders can fetch them again
		EncryptedShares []string `json:"encrypted_shares,omitempty"`
	}

	// RekeyFinishAnswer describes the set of key shares that now unseals the cluster.
	RekeyFinishAnswer struct {
		RekeyID   string `json:"rekey_id"`
		Threshold int    `json:"threshold"`
		Shares    int    `json:"shares"`
		Missing   []int  `json:"missing,omitempty"` // the numbers of the shares whose receipt was never proven
		// Missed is the list of nodes that did not respond and so lack the new keys. Such a node seals itself when it
		// learns of the rekey.
		Missed []string `json:"missed,omitempty"`

		// AutoUnsealKept is the list of auto-unseal keys that were registered again, and work with the new shares.
		AutoUnsealKept []string `json:"auto_unseal_kept,omitempty"`
		// AutoUnsealUnused is the list of auto-unseal keys that were dropped, because no node is configured with them.
		AutoUnsealUnused []string `json:"auto_unseal_unused,omitempty"`
		// AutoUnsealEnded is the list of auto-unseal keys that stopped working because of the rekey. Each must be added
		// again.
		AutoUnsealEnded []string `json:"auto_unseal_ended,omitempty"`
		// the nodes that may use one of the ended keys, as far as they are known
		AutoUnsealFailures []AutoUnsealFailure `json:"auto_unseal_failures,omitempty"`

		// Unmerged is the list of sites whose changes from before a failover are not merged. That takes the old shares.
		Unmerged []string `json:"unmerged,omitempty"`
	}

	// AutoUnsealFailure says why a rekey could not register a node's auto-unseal key again.
	AutoUnsealFailure struct {
		Node    string `json:"node"`
		APIAddr string `json:"api_addr"`
		Reason  string `json:"reason"`
	}
)
