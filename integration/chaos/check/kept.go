package check

import (
	"fmt"
	"slices"
	"time"
)

// Window is the waiting period of every deletion in a run.
const Window = 7 * 24 * time.Hour

// Deletion is something that a person said about the deletion of one key.
type Deletion struct {
	Key  string
	Wish Wish
	At   time.Duration // calendar time: what a right clock shows, counted from the beginning of the run
}

// Wish is what a person said about a deletion.
type Wish string

// The wishes.
const (
	Scheduled Wish = "scheduled" // by a call that took effect, or may have
	Cancelled Wish = "cancelled" // by a call that was acknowledged
	Agreed    Wish = "agreed"    // the person was shown the key's name, and said that it may go now
)

// Disaster is the loss of all disks. Nothing can bring back what was made between the newest backup and its end.
type Disaster struct{ Backup, End time.Duration }

// destroyed looks for a ciphertext that no advice has made readable again, and whose loss nothing excuses.
func (h *History) destroyed() string {
	for _, d := range h.Salvaged {
		burnt := !d.Lasting && slices.ContainsFunc(h.Disasters, func(all Disaster) bool {
			return all.Backup <= d.Made && d.Made <= all.End
		})
		if d.Wrong != "" && !burnt && !h.meantToGo(d.Key) {
			return fmt.Sprintf("after all advice was followed, %s answers for a ciphertext of %.4f under key %s: %s",
				d.Node, d.Made.Seconds(), d.Key, d.Wrong)
		}
	}
	return ""
}

// meantToGo reports whether a key's deletion was agreed to by name, or waited out while the cluster ran.
func (h *History) meantToGo(key string) bool {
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
