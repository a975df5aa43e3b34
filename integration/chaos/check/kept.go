package check

import (
	"fmt"
	"slices"
	"time"
)

// Window is the waiting period of every deletion in a run.
const Window = 7 * 24 * time.Hour

// Deletion is a person's request about the deletion of one key.
type Deletion struct {
	Key  string
	Wish Intent
	At   time.Duration // calendar time, as a correct clock shows it, since the start of the run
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

// destroyed describes a ciphertext that still fails to decrypt at the end of the run, or returns "" if there is none.
// It ignores ciphertexts whose key was deleted on purpose or lost in a Disaster.
func (h *History) destroyed() string {
	for _, d := range h.Salvaged {
		burnt := !d.Lasting && slices.ContainsFunc(h.Disasters, func(all Disaster) bool {
			return all.Backup <= d.Made && d.Made <= all.End
		})
		if d.Wrong != "" && !burnt && !h.deletionIntended(d.Key) {
			return fmt.Sprintf("after all advice was followed, %s answers for a ciphertext of %.4f under key %s: %s",
				d.Node, d.Made.Seconds(), d.Key, d.Wrong)
		}
	}
	return ""
}

// deletionIntended reports whether a key's deletion was confirmed by name, or its waiting period passed while the
// cluster ran.
func (h *History) deletionIntended(key string) bool {
	for i, asked := range h.Deletions {
		if asked.Key != key || asked.Wish == Cancelled {
			continue
		}
		waitedOut := slices.ContainsFunc(h.Waits, func(until time.Duration) bool {
			return until >= asked.At+Window && !slices.ContainsFunc(h.Deletions[i:], func(later Deletion) bool {
				return later.Key == key && later.Wish == Cancelled && later.At < until
			})
		})
		if waitedOut || asked.Wish == Agreed {
			return true
		}
	}
	return false
}
