// Package retention is the one rule for which versions of a secret a write destroys. Whatever destroys versions by a
// setting, or authorizes, asks, warns or counts before that, calls this package.
package retention

import "github.com/lockstep-kms/lockstep/kms"

// MaxVersions is the most versions that a secret can have. One transaction can destroy them all.
const MaxVersions = 250

// KeptInVersion1 is the max_versions of a new mount of KV version 1. Its clients know of no versions, so they would
// never make room.
const KeptInVersion1 = 10

// Limit is the number of versions that a write leaves, its own included. The Limit 0 keeps all.
type Limit int

// Of returns the limit of a secret in a mount, given the secret's own max_versions. As in Vault, the higher of the two
// settings holds, so removing one can lower the limit.
func Of(own int, m *kms.Mount) Limit {
	keep := max(own, m.MaxVersions)
	if keep == 0 && m.DropOldest {
		return MaxVersions
	}
	return Limit(keep)
}

// Doomed returns the versions of a secret that its next write destroys, oldest first. It counts versions, because
// their numbers can have gaps. Merged versions do not count, so that they displace none of the secret's own unless its
// list is full. They end with the version after them.
func (l Limit) Doomed(s *kms.Secret) (versions []int) {
	if l == 0 {
		return nil
	}
	end := len(s.Versions)
	for room := l - 1; end > 0; end-- {
		if s.Versions[end-1].MergedFrom != 0 {
			continue
		}
		if room == 0 {
			break
		}
		room--
	}
	for _, v := range s.Versions[:max(end, len(s.Versions)+1-MaxVersions)] {
		if !v.Destroyed {
			versions = append(versions, v.Version)
		}
	}
	return versions
}

// Outlived reports whether so many versions have followed version n of a secret that the limit no longer keeps it.
func (l Limit) Outlived(s *kms.Secret, n int) bool {
	later := s.Current().Version - n
	for _, g := range s.Gaps {
		if g.First > n {
			later -= g.Last - g.First + 1
		}
	}
	return l > 0 && later >= int(l)
}

// DestroysMore reports whether writes under l can destroy a version that the other limit keeps.
func (l Limit) DestroysMore(other Limit) bool { return l > 0 && (other == 0 || l < other) }

// Lowers reports whether a change of a secret's own max_versions lets writes destroy more. A setting that the mount's
// higher one overrides counts too, because it applies once that is removed.
func Lowers(before, after int, m *kms.Mount) bool {
	return Of(after, m).DestroysMore(Of(before, m)) || Limit(after).DestroysMore(Limit(before))
}

// TuningDestroysMore reports whether a change of a mount's settings lowers the limit of any secret that it might hold.
func TuningDestroysMore(before, after *kms.Mount) bool {
	for own := range MaxVersions + 1 {
		if Of(own, after).DestroysMore(Of(own, before)) {
			return true
		}
	}
	return false
}
