package check

import (
	"fmt"
	"slices"
	"time"
)

// DeletionWindow is the waiting period of every deletion in a run.
const DeletionWindow = 7 * 24 * time.Hour

// Deletion is a person's request about the deletion of one key.
type Deletion struct {
	Key    string
	Intent Intent
	At     time.Duration // calendar time, as a correct clock shows it, since the start of the run
}

// Intent is the kind of a request about a deletion.
type Intent string

// The intents.
const (
	Scheduled Intent = "scheduled" // by a call that took effect, or may have
	Cancelled Intent = "cancelled" // by a call that was acknowledged
	Agreed    Intent = "agreed"    // the person was shown the key's name and confirmed its immediate destruction
)

// Disaster is the loss of all disks. Data created between the newest backup and the end of the disaster cannot be
// recovered.
type Disaster struct{ Backup, End time.Duration }

// burnt reports whether a Disaster may have taken every copy of what o has written.
func (h *History) burnt(o Op) bool {
	return slices.ContainsFunc(h.Disasters, func(d Disaster) bool { return d.Backup <= o.End && o.Begin <= d.End })
}

// findDestroyedKey describes a ciphertext that still fails to decrypt at the end of the run, or returns "" if there is
// none. It ignores ciphertexts whose key was deleted on purpose or lost in a Disaster.
func (h *History) findDestroyedKey() string {
	for _, d := range h.FinalDecryptions {
		burnt := !d.KeyPredatesBackups && slices.ContainsFunc(h.Disasters, func(all Disaster) bool {
			return all.Backup <= d.EncryptedAt && d.EncryptedAt <= all.End
		})
		if d.WrongResult != "" && !burnt && !h.deletionIntended(d.Key) {
			return fmt.Sprintf("after all advice was followed, %s answers for a ciphertext of %.4f under key %s: %s",
				d.Node, d.EncryptedAt.Seconds(), d.Key, d.WrongResult)
		}
	}
	return ""
}

// deletionIntended reports whether a key's deletion was confirmed by name, or its waiting period passed while the
// cluster ran.
func (h *History) deletionIntended(key string) bool {
	for i, asked := range h.Deletions {
		if asked.Key != key || asked.Intent == Cancelled {
			continue
		}
		waitedOut := slices.ContainsFunc(h.WaitEnds, func(until time.Duration) bool {
			return until >= asked.At+DeletionWindow && !slices.ContainsFunc(h.Deletions[i:], func(later Deletion) bool {
				return later.Key == key && later.Intent == Cancelled && later.At < until
			})
		})
		if waitedOut || asked.Intent == Agreed {
			return true
		}
	}
	return false
}
