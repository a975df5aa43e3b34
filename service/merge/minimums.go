package merge

import (
	"fmt"
	"slices"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// compareMinVersions raises the minimum versions of a key that has just got the backup's material. It retires no
// version that may have been current here since the histories parted, because nobody has re-encrypted that data.
func (m *merger) compareMinVersions(r *gate.Request, p *plan, ours, theirs *kms.Key, hadMaterial bool) {
	if !exceedsMinimums(theirs.MinDecryption, theirs.MinEncryption, ours) {
		return
	}

	c := m.compare(r, p, r.View.IDs().Key(theirs.Scope, theirs.ID))
	ancestor, _ := m.ancestor(r, c.ref)
	base, _ := ancestor.(*kms.Key)
	isUnchanged := base != nil && base.MinDecryption == theirs.MinDecryption &&
		base.MinEncryption == theirs.MinEncryption
	if isUnchanged || !m.parting.changedThere(c.ref) {
		return
	}

	current := int(ours.Current().Version)
	decryption := min(theirs.MinDecryption, current)
	if hadMaterial {
		decryption = min(decryption, m.oldestInUse(r, ours, theirs, base))
	}
	encryption := min(theirs.MinEncryption, current)

	c.describe(ours)
	const both = "min_decryption_version %d and min_encryption_version %d"
	there := fmt.Sprintf("has "+both+" there", theirs.MinDecryption, theirs.MinEncryption)
	raised := *ours
	if decryption > 1 {
		raised.MinDecryption = max(ours.MinDecryption, decryption)
	}
	if ours.MinEncryption+encryption > 0 {
		raised.MinEncryption = max(ours.MinEncryption, encryption, raised.MinDecryption)
	}
	if exceedsMinimums(theirs.MinDecryption, theirs.MinEncryption, &raised) {
		c.missing(there + ", which would retire versions that have been in use here")
	}

	here := fmt.Sprintf("gets "+both+" here", raised.MinDecryption, raised.MinEncryption)
	undo := fmt.Sprintf("set "+both+" with the Vault API", ours.MinDecryption, ours.MinEncryption)
	if ours.Spec == kms.SymmetricDefault && raised.MinEncryption == ours.MinEncryption {
		undo = "run " + retireCommand(ours, max(ours.MinDecryption, 1))
	}
	if exceedsMinimums(decryption, encryption, ours) && c.repeat(there, here, undo) {
		*ours = raised
		if !slices.Contains(p.keys, ours) {
			p.keys = append(p.keys, ours)
		}
	}
}

func exceedsMinimums(decryption, encryption int, k *kms.Key) bool {
	return decryption > max(k.MinDecryption, 1) || encryption > max(k.MinEncryption, 1)
}

// oldestInUse returns the oldest version that may have been current here since the histories parted. It must not depend
// on the version that is current now, which an earlier merge may have brought. base is nil if it is unknown.
func (m *merger) oldestInUse(r *gate.Request, ours, theirs, base *kms.Key) int {
	oldest := 1
	switch {
	case base != nil:
		for _, one := range base.Materials { // A merge may have set the current one aside since.
			isSame := func(own kms.Material) bool { return own.ID == one.ID }
			if one.Version <= base.Current().Version && slices.ContainsFunc(ours.Materials, isSame) {
				oldest = int(one.Version)
			}
		}
	case r.Sites().Count() == 0: // With sites, a version may have become current long after its rotation.
		for _, one := range ours.Materials {
			// A version from Vault keeps its date, which does not show when it arrived.
			if one.Rotated != 0 && one.Rotated < m.parting.at && one.Vault == nil && theirs.Holds(one.ID) {
				oldest = int(one.Version)
			}
		}
	}

	if pinned := int(ours.PinnedVersion()); ours.Spec != kms.SymmetricDefault && pinned >= ours.MinDecryption {
		return min(oldest, pinned) // All APIs except Vault's use only that version.
	}
	return oldest
}

// decideMinimum leaves raising a minimum to compareMinVersions, which changes all regions together.
func decideMinimum(d *difference) {
	d.irrelevant = max(d.value(d.ours).(int), d.value(d.theirs).(int)) <= 1
	d.advice = "Set it with the Vault API, unless it would retire versions that are in use here"
}

// decideRetirement says how to finish a retirement that compareMinVersions has left.
func decideRetirement(d *difference, ours, theirs *kms.Key) {
	decideMinimum(d)
	if theirs.MinDecryption <= ours.MinDecryption {
		return
	}

	d.advice = fmt.Sprintf("The versions below %d may have leaked, but ", theirs.MinDecryption)
	if ours.Spec != kms.SymmetricDefault {
		d.advice += "applications may use them here. Once none does, set the minimum with the Vault API"
		return
	}

	d.advice += "may also protect data that was encrypted here. "
	if theirs.MinDecryption > int(ours.Newest().Version) {
		d.advice += "Rotate the key. "
	}
	if theirs.MinDecryption > int(ours.Current().Version) {
		d.advice += "Wait until 'lockstep key describe' shows no WAITING version. "
	}
	d.advice += "Re-encrypt that data, then run " + retireCommand(ours, theirs.MinDecryption)
}

func retireCommand(k *kms.Key, before int) string {
	return fmt.Sprintf("'lockstep key rotation retire %s --before %d --region %s'", k.ID, before, k.Scope.Region)
}
