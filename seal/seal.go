// Package seal turns key shares into the keys that decrypt records, and later wipes those keys.
//
//	shares (t of n) -> unseal key -> root key -> keyring (one key a term) -> record bodies
//	                                         \-> index key -> opaque record ids
//
// Initialize creates all of these keys once per cluster and returns the shares, which exist nowhere else. The
// replicated seal Config holds the wrapped keys, and the data needed to verify a single share immediately. An Unsealer
// collects shares on one node until the threshold is reached. It then returns the Barrier, which encrypts and decrypts
// record bodies until it is wiped. A Relay delivers submitted shares to the other members.
//
// Fewer than t shares reveal nothing about any key. An invalid share is refused with the reason, and does not undo any
// progress. If any bit of a Config is changed, unsealing fails. The root key, the keyring, the index key and collected
// shares live in locked memory and are wiped after use. The package cannot guarantee that a Config is the newest, or
// that the Go runtime keeps no copy of a derived key schedule. It does not use the Raft log, the network or the disk.
//
// The most important invariant is that a share leaves this package only as a result of Initialize or Rekey, or through
// the Relay's Deliver function. A share never appears in an error, a log line, a record or a file.
//
// DESIGN.md in this directory describes the design decisions and the formats.
package seal

import (
	"fmt"

	"github.com/lockstep-kms/lockstep/kms"
)

const (
	keySize = 32

	// RecordID is the id of the record that holds the seal configuration.
	RecordID = "seal"

	// MaxShares is the largest number of shares a set can have.
	MaxShares = 32
)

// Domain separation labels. Each is used for one purpose and is never changed; a new version of a
// format gets a new label.
const (
	labelRoot      = "lockstep/seal/root/1"
	labelKeyring   = "lockstep/seal/keyring/1"
	labelIndex     = "lockstep/seal/index/1"
	labelConfigMAC = "lockstep/seal/config-mac/1"
	labelShareMAC  = "lockstep/seal/share-mac/1"
	labelCluster   = "lockstep/seal/cluster-fingerprint/1"
	labelWrapper   = "lockstep/seal/wrapper/1"
	labelRecord    = "lockstep/record/1"
	labelToken     = "lockstep/token/v1"
	labelBackup    = "lockstep/seal/backup/1"
)

// Check returns an error if p's number of shares and threshold are not allowed. It returns the same errors as
// Initialize.
func (p Params) Check() error { return checkSplit(p.Threshold, p.Shares, p.AllowSingle) }

// checkSplit returns an error unless 2 <= t <= n <= MaxShares. If allowSingle is true, 1 of 1 is also allowed.
func checkSplit(t, n int, allowSingle bool) error {
	if t == 1 && n == 1 && allowSingle {
		return nil
	}
	if t < 2 || t > n || n > MaxShares {
		return kms.Errorf(kms.CodeValidation, "A set of %d shares with threshold %d is not possible. The threshold "+
			"must be at least 2 and at most the number of shares. A set can have at most %d shares.", n, t, MaxShares)
	}
	return nil
}

// errConfig returns the error for a seal configuration that cannot be trusted. The formatted detail is meant for the
// log.
func errConfig(format string, args ...any) error {
	damage := fmt.Sprintf(format, args...)
	return (&kms.Error{
		Code: kms.CodeUnavailable,
		Message: "The seal configuration of this cluster is damaged or was changed: " + damage +
			". Nothing was unsealed.",
		Reason: "seal_config",
	}).WithCause(ConfigDamage(damage))
}

// ConfigDamage says what is wrong with a seal configuration. It is the cause of every error about a damaged one.
type ConfigDamage string

// Error implements error.
func (d ConfigDamage) Error() string { return "in its seal configuration, " + string(d) }

// errMemory returns the error for refusing to hold a secret in memory that cannot be locked.
func errMemory(err error) error {
	e := &kms.Error{
		Code:    kms.CodeUnavailable,
		Message: "This node cannot lock memory for key material; its log says what to change.",
		Reason:  "memory_lock",
	}
	return e.WithCause(err)
}

// errSealed returns the error that a wiped Barrier reports.
func errSealed() error { return kms.Errorf(kms.CodeSealed, "This node is sealed.") }
