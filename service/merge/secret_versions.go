package merge

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/secrets"
)

// isGone reports whether a version is deleted or destroyed.
func isGone(v kms.SecretVersion) bool { return v.Destroyed || v.Deleted != 0 }

// originalNumber returns the number under which a version's value was first written.
func originalNumber(v kms.SecretVersion) int { return cmp.Or(v.MergedFrom, v.Version) }

// addVersions adds the versions that the cluster lacks, and then makes sure that the right value is current.
func (s *secretMerge) addVersions() error {
	follows := s.followsBackup()
	for _, v := range s.theirs.Versions {
		if v.Destroyed {
			// The entry keeps an earlier directory of the same history from adding the value.
			if !s.ours.Had(v.Version) && s.hasRoom(1) && (follows || v.Version < s.ours.Current().Version) {
				s.list(v, v.Version)
			}
			continue
		}
		number, err := s.chooseNumber(v, follows)
		if err != nil {
			return err
		}
		if number == 0 {
			continue
		}
		if s.valueBytes > maxValueBytes && !s.previewing() {
			s.p.partial = true
			break
		}
		switch why := s.write(s.backup, v, number); {
		case why != "" && !s.selected.secrets[s.arn]: // Without this version, an older value might become current.
			s.abandon(fmt.Sprintf("has a version %d that %s; to recover the other versions, merge the "+
				"secret with --secret", v.Version, why))
			return nil
		case why != "":
			s.p.noteStranded("secret", s.arn, "has a version %d that %s", v.Version, why)
		case number == v.Version && follows && v == s.theirs.Current() && len(s.before.Versions) > 0 && !isGone(v):
			s.p.noteAdded("secret", s.arn, "gets version %d, which becomes its current value", number)
		case number == v.Version:
			s.p.noteAdded("secret", s.arn, "gets version %d", number)
		default:
			s.p.noteAdded("secret", s.arn, "has a different version %d in the backup; read it as version %d",
				v.Version, number)
		}
	}
	if follows {
		return s.adoptCurrent()
	}
	return s.keepCurrent()
}

// abandon takes back all that was planned for the secret.
func (s *secretMerge) abandon(why string) {
	*s.ours = *catalog.CloneSecret(&s.before)
	s.p.Writes = nil
	s.p.added = nil
	s.p.partial = false
	s.p.noteStranded("secret", s.arn, "%s", why)
}

// isWrittenHere reports whether the cluster wrote a version after its history had parted from the backup's.
func (s *secretMerge) isWrittenHere(v kms.SecretVersion) bool {
	numbering := s.r.View.Numbering()
	if numbering.Epoch == 0 { // Versions have no epochs below level 4.
		return v.Created >= numbering.Since
	}
	return v.Epoch == numbering.Epoch || v.Epoch > s.backup.Epoch()
}

// isBackupAhead reports whether only the backup's history has written since the cluster's current value.
func (s *secretMerge) isBackupAhead() bool {
	ours := s.before.Current()
	if same := s.there(ours); same != nil {
		return same.Version < s.theirs.Current().Version
	}
	return !s.isWrittenHere(ours) && ours.Created <= s.theirs.Current().Created
}

// followsBackup reports whether the backup's newest version is to become current. That must not make a readable secret
// unreadable, except as a revocation that a rejoin repeats.
func (s *secretMerge) followsBackup() bool {
	ours := s.before.Current()
	theirs := s.theirs.Current()
	switch {
	case ours.Version == 0:
		return true
	case !s.isBackupAhead():
		return false
	case isGone(ours):
		return !s.rejoining && !s.isSecondary() || !s.wasClosedHere(ours)
	case isGone(theirs):
		return s.rejoining
	case s.isKeyEnabled(ours.KeyID) && !s.isKeyEnabled(theirs.KeyID):
		s.p.noteSkipped("secret", s.arn, "has a newer value under key %s: to make it current, enable that key and "+
			"merge again", theirs.KeyID)
		return false
	}
	return true
}

// wasClosedHere reports whether only the cluster has removed a version since the parting.
func (s *secretMerge) wasClosedHere(v kms.SecretVersion) bool {
	same := s.there(v)
	return s.parting.changedHere(s.r.View.IDs().Secret(s.ours.Scope, s.ours.Name)) &&
		(same != nil && !isGone(*same) || v.Deleted > s.r.View.Numbering().Since && (same == nil || same.Deleted == 0))
}

// isKeyEnabled reports whether a key of the secret's scope is enabled once the keys have been merged.
func (s *secretMerge) isKeyEnabled(id string) bool {
	ref := s.r.View.IDs().Key(s.theirs.Scope, id)
	if _, planned := s.overlay[ref]; planned {
		k, _ := current[kms.Key](s.merger, s.r, ref)
		return k != nil && k.State == kms.StateEnabled
	}
	raw, _ := kms.KeyIDBytes(id) // A malformed id finds no key.
	k, err := s.r.View.Key(s.theirs.Scope, raw)
	return err == nil && s.r.KeyState(k) == kms.StateEnabled
}

// chooseNumber returns the number for a value from the backup, which is its own unless the cluster has used that. It
// returns 0 if the cluster has the value, or if the value stays in the backup for a reason that it records.
func (s *secretMerge) chooseNumber(v kms.SecretVersion, follows bool) (int, error) {
	const advice = "to recover that version, merge the secret with --secret"
	same := s.here(&s.before, v)
	named := s.selected.secrets[s.arn]
	// Old destroyed versions are no longer listed, but a version that is no older always is.
	unlisted := same == nil && s.before.Had(v.Version) && s.before.Version(v.Version) == nil &&
		slices.ContainsFunc(s.before.Versions, func(o kms.SecretVersion) bool { return o.Created >= v.Created })
	switch {
	case same != nil && !same.Destroyed:
	case !named && (same != nil || v.Created < s.ours.Ended && !s.isNamesake() || unlisted && s.sharesNumbers()):
		s.p.noteSkipped("secret", s.arn, "has a version %d that was destroyed on purpose; %s", v.Version, advice)
	case !named && unlisted:
		s.p.noteStranded("secret", s.arn, "has a version %d that may have been destroyed; %s", v.Version, advice)
	case !s.hasRoom(1), !follows && !s.hasRoom(2):
		s.p.noteStranded("secret", s.arn, "has a version %d that exceeds the version limit", v.Version)
	case same != nil && s.ours.Version(same.Version).Destroyed:
		return same.Version, nil
	case same != nil: // The backup has this value twice.
	case unlisted && !s.isNamesake(), !s.ours.Had(v.Version):
		return v.Version, nil
	default:
		return s.newNumber()
	}
	return 0, nil
}

// sharesNumbers reports whether a number that both secrets have had is certain to name the same value.
func (s *secretMerge) sharesNumbers() bool {
	return !s.isNamesake() && len(s.before.Gaps) < kms.MaxGaps &&
		(s.r.View.Numbering().Epoch != 0 || s.backup.Epoch() == s.r.View.Epoch())
}

// newNumber returns a number that neither history has used.
func (s *secretMerge) newNumber() (int, error) {
	numbering := s.r.View.Numbering()
	highest := s.ours.Current()
	switch theirs := s.theirs.Current(); {
	case highest.Version <= theirs.Version:
		highest = theirs
	case highest.Version > s.before.Current().Version: // This plan has left the gap already.
		highest.Epoch = numbering.Epoch
	}
	return numbering.After(highest.Version, highest.Epoch)
}

// hasRoom reports whether n more versions fit beside those that must stay in the secret's list: the newest version and
// all versions that are not destroyed.
func (s *secretMerge) hasRoom(n int) bool {
	for i, v := range s.ours.Versions {
		if !v.Destroyed || i == len(s.ours.Versions)-1 {
			n++
		}
	}
	return n <= secrets.MaxVersions
}

// list enters a version in the cluster's secret under the given number.
func (s *secretMerge) list(v kms.SecretVersion, number int) {
	if len(s.before.Versions) > 0 {
		v.MergedFrom = originalNumber(v)
	}
	s.ours.Skip(number)
	if number == v.Version {
		s.closeGap(number)
	}
	v.Version = number
	s.ours.Versions = slices.DeleteFunc(s.ours.Versions, func(o kms.SecretVersion) bool { return o.Version == number })
	s.ours.Versions = append(s.ours.Versions, v)
	slices.SortFunc(s.ours.Versions, func(a, b kms.SecretVersion) int { return cmp.Compare(a.Version, b.Version) })
}

// closeGap takes a number of the backup out of the secret's gaps, together with the numbers just before it that the
// backup has destroyed and no longer lists.
func (s *secretMerge) closeGap(number int) {
	before := 0 // the highest number below those
	for _, v := range s.theirs.Versions {
		if v.Version < number {
			before = v.Version
		}
	}
	for _, g := range s.theirs.Gaps {
		if g.Last < number {
			before = max(before, g.Last)
		}
	}
	var parts []kms.Gap
	for _, g := range s.ours.Gaps {
		parts = append(parts, kms.Gap{First: g.First, Last: min(g.Last, before)},
			kms.Gap{First: max(g.First, number+1), Last: g.Last})
	}
	s.ours.Gaps = slices.DeleteFunc(parts, func(g kms.Gap) bool { return g.First > g.Last })
}

// here returns the last entry that a secret of the cluster has for a version of the backup, or nil. An entry that still
// has its value is preferred.
func (s *secretMerge) here(ours *kms.Secret, theirs kms.SecretVersion) (found *kms.SecretVersion) {
	for i, v := range ours.Versions {
		if (found == nil || found.Destroyed || !v.Destroyed) && s.sameVersion(v, theirs) {
			found = &ours.Versions[i]
		}
	}
	return found
}

// there returns the backup's last entry for a version of the cluster, or nil.
func (s *secretMerge) there(ours kms.SecretVersion) *kms.SecretVersion {
	for i, v := range slices.Backward(s.theirs.Versions) {
		if s.sameVersion(ours, v) {
			return &s.theirs.Versions[i]
		}
	}
	return nil
}

// sameVersion reports whether a version in the cluster and a version in the backup are the same, possibly under
// different numbers.
func (s *secretMerge) sameVersion(ours, theirs kms.SecretVersion) bool {
	if ours.Created != theirs.Created || ours.KeyID != theirs.KeyID || ours.Epoch != theirs.Epoch {
		return false
	}
	// Below level 4, a merge raises a number without noting the original.
	sameNumber := originalNumber(ours) == originalNumber(theirs)
	if !sameNumber && (ours.MergedFrom != 0 || ours.Epoch != 0 || ours.Version < theirs.Version) {
		return false
	}
	if same, known := s.compareValues(ours, theirs); known {
		return same
	}
	rival := s.theirs.Version(ours.Version)
	return sameNumber || rival == nil || rival.Created != ours.Created
}

// compareValues reports whether a version in the cluster and one in the backup have the same value, if both decrypt.
func (s *secretMerge) compareValues(ours, theirs kms.SecretVersion) (same, known bool) {
	if ours.Destroyed || theirs.Destroyed {
		return false, false
	}
	a, errOurs := s.open(s.r.View, ours)
	defer secret.Wipe(a.plaintext)
	b, errTheirs := s.open(s.backup, theirs)
	defer secret.Wipe(b.plaintext)
	known = errOurs == nil && errTheirs == nil
	return known && bytes.Equal(a.plaintext, b.plaintext), known
}

// keepCurrent makes the value that was current before the merge current again.
func (s *secretMerge) keepCurrent() error {
	if s.ours.Current().Version == s.before.Current().Version {
		return nil
	}
	return s.makeCurrent(s.r.View, s.before.Current(), "keeps its current value, as version %d")
}

// adoptCurrent makes the backup's newest version current, unless that would give back what is gone here.
func (s *secretMerge) adoptCurrent() error {
	theirs := s.theirs.Current()
	if s.p.partial || s.sameVersion(s.ours.Current(), theirs) {
		return nil
	}
	same := s.here(s.ours, theirs)
	if same == nil || !theirs.Destroyed && (same.Destroyed || same.Deleted != theirs.Deleted) {
		return nil
	}
	return s.makeCurrent(s.backup, theirs, "gets the backup's current value as version %d")
}

// makeCurrent adds a copy of a version in the given view as the secret's newest.
func (s *secretMerge) makeCurrent(in *catalog.View, v kms.SecretVersion, note string) error {
	number, err := s.newNumber()
	if err != nil {
		return err
	}
	why := ""
	switch {
	case !s.hasRoom(1):
		why = "exceeds the version limit"
	case v.Destroyed:
		s.list(v, number)
		return nil
	default:
		why = s.write(in, v, number)
	}
	if why != "" {
		s.abandon("has a current version that " + why)
		return nil
	}
	s.p.noteAdded("secret", s.arn, note, number)
	return nil
}
