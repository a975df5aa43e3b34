package ceremony

import (
	"time"

	"github.com/lockstep-kms/lockstep/kms/redact"
)

// The messages of a rekey, which replaces the key shares and the keys that they open.
type (
	// RekeyRequest asks for a new set of key shares: Shares in all, of which Threshold unseal.
	RekeyRequest struct {
		Shares     int                      `json:"shares" is:"required,noted"`
		Threshold  int                      `json:"threshold" is:"required,noted"`
		SharesOnly bool                     `json:"shares_only,omitempty" is:"noted"`           // keep the root key and the keyring: whoever has old shares and an old copy can still open what is written from now on
		Recipients []string                 `json:"recipients,omitempty" is:"noted,Recipients"` // public keys of age or SSH, one for each share
		KeyShares  []redact.SensitiveString `json:"key_shares" is:"required,KeyShares"`         // a threshold of the present set
	}

	// RekeyAnswer carries the new shares, this once. If the request names recipients, each share is encrypted to its holder, as a file of age.
	// Until the rekey is finished they unseal nothing.
	RekeyAnswer struct {
		RekeyID   string                   `json:"rekey_id"`
		Threshold int                      `json:"threshold"`
		Shares    []redact.SensitiveString `json:"shares"`
	}

	// KeySharesRequest carries shares of the set that is to take over.
	KeySharesRequest struct {
		KeyShares []redact.SensitiveString `json:"key_shares" is:"required,KeyShares"`
	}

	// RekeyStatusAnswer says which set of key shares unseals, and which one is to take over.
	RekeyStatusAnswer struct {
		Threshold int           `json:"threshold"`
		Shares    int           `json:"shares"`
		Pending   *PendingRekey `json:"pending,omitempty"`  // nil: no rekey is under way
		OldKeys   *OldKeys      `json:"old_keys,omitempty"` // nil: there are no keys that a rekey has replaced

		Collections []Collection `json:"collections,omitempty"` // of shares that are to begin or finish a rekey
	}

	// OldKeys says why keys that a rekey has replaced are still there.
	OldKeys struct {
		Records uint64    `json:"records"` // records that are still sealed under them; the leader seals them anew
		Of      uint64    `json:"of"`      // all sealed records
		Until   time.Time `json:"until"`   // when the keys go, if no record is left by then
	}

	// PendingRekey is a set of key shares that is to take over.
	PendingRekey struct {
		RekeyID    string    `json:"rekey_id"`
		CreatedAt  time.Time `json:"created_at"`
		Threshold  int       `json:"threshold"`
		Shares     int       `json:"shares"`
		SharesOnly bool      `json:"shares_only"`
		Proven     []int     `json:"proven"`  // numbers of the shares that their holders gave back
		Missing    []int     `json:"missing"` // numbers of the shares that nobody has given back

		Recipients      []string `json:"recipients,omitempty"`       // who holds which share, in the order of their numbers
		EncryptedShares []string `json:"encrypted_shares,omitempty"` // the same shares again, as files of age
	}

	// RekeyFinishAnswer says what unseals from now on.
	RekeyFinishAnswer struct {
		RekeyID   string   `json:"rekey_id"`
		Threshold int      `json:"threshold"`
		Shares    int      `json:"shares"`
		Missing   []int    `json:"missing,omitempty"` // numbers of the shares that nobody has given back
		Missed    []string `json:"missed,omitempty"`  // nodes that did not answer; unsealed ones seal themselves once they hear of the rekey

		AutoUnsealEnded []string `json:"auto_unseal_ended,omitempty"` // names of providers' keys that unsealed nodes until now: each has to be added again
	}
)
