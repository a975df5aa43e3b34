package catalog

import (
	"math"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/kms"
)

// These constants place an epoch's first version number. DESIGN.md says what they guarantee.
const (
	numbersPerEpoch  = 100_000
	numbersPerSecond = 10
	clockCycle       = 100_000_000   // seconds after which the clock's part starts over
	clockOrigin      = 1_796_000_000 // a time, in Unix seconds, at which it is 0
	epochCycle       = 5_000         // epochs after which their part starts over
	minGap           = 10_000
	gapSpread        = 1 << 20
)

// Numbering gives every new version of a key or secret its number. After a restore, a recovery or a failover, it skips
// the numbers that the lost history may have acknowledged.
type Numbering struct {
	// Epoch is stored with a new version. It is 0 as long as no numbers are skipped.
	Epoch uint64
	// Since is the time, in ms, at which the cluster's epoch began.
	Since int64
	first int64
}

// Numbering returns the numbering of the view's epoch. It needs no guard, because a new epoch makes every transaction
// of an earlier one stale.
func (v *View) Numbering() Numbering {
	count, since := v.state.EpochCount()
	if count == 0 {
		return Numbering{Since: since}
	}
	seconds := (fsm.EpochTime(v.Epoch()) + clockCycle - clockOrigin%clockCycle) % clockCycle
	first := int64(count%epochCycle)*numbersPerEpoch + seconds*numbersPerSecond
	return Numbering{Epoch: v.Epoch(), Since: since, first: first}
}

// After returns the number that follows an object's highest, which was given in the stated epoch.
func (n Numbering) After(highest int, epoch uint64) (int, error) {
	next := int64(highest) + 1
	switch {
	case n.Epoch == 0 || epoch == n.Epoch:
	case next+minGap <= n.first:
		next = n.first
	default: // The gap still depends on the epoch, so that two histories from one backup differ.
		next += minGap + n.first%gapSpread
	}
	if next > math.MaxInt32 {
		return 0, limits.VersionNumbers.Errorf("There is no version number left after %d. Existing versions still "+
			"work. To continue, create a new key or secret.", highest)
	}
	return int(next), nil
}

// epochAt returns n.Epoch for an object that was created in that epoch, and otherwise 0. A creation in the future was
// dated by wrong clocks, and proves nothing.
func (n Numbering) epochAt(created, now int64) uint64 {
	if n.Since < created && created <= now {
		return n.Epoch
	}
	return 0
}

// NextOfSecret returns the number of a stored secret's next version. The time is in ms.
func (n Numbering) NextOfSecret(s *kms.Secret, now int64) (int, error) {
	if len(s.Versions) == 0 {
		return n.After(0, n.epochAt(s.Created, now))
	}
	return n.After(s.Current().Version, s.Current().Epoch)
}

// NextOfKey returns the number of a key's next material. The time is in ms.
func (n Numbering) NextOfKey(k *kms.Key, now int64) (uint32, error) {
	if len(k.Materials) == 0 && k.Spec != kms.SymmetricDefault {
		return 1, nil // Such a key is imported once and never rotated, and PinnedVersion expects this number.
	}
	var highest kms.Material
	created := k.Created
	for _, m := range k.AllMaterials() {
		created = min(created, m.Created) // A replica key is younger than its material.
		if m.Version > highest.Version {
			highest = m
		}
	}
	if highest.Epoch == 0 { // A key's first version has no epoch, so that its record keeps the short form.
		highest.Epoch = n.epochAt(created, now)
	}
	next, err := n.After(int(highest.Version), highest.Epoch)
	return uint32(next), err
}
