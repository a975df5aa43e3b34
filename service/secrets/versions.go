package secrets

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/internal/retention"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/paging"
)

// MaxVersions is the maximum number of versions of a secret.
const MaxVersions = retention.MaxVersions

func checkVersions(r *gate.Request, q *kms.SecretVersionsRequest) error {
	if len(q.Versions) == 0 && r.Op == kms.OpDestroySecretVersions {
		return kms.Errorf(kms.CodeValidation, "Specify the versions to destroy.")
	}
	if q.Versions != nil && len(q.Versions) == 0 {
		r.NoteTrue("noVersions", true)
		r.Warn("The list of versions is empty, so no version was changed. Omit the list to select the newest version.")
	}
	gate.NoteList(r, "versions", paging.Each(q.Versions, strconv.Itoa))
	return nil
}

// VaultDoor is the name of the door for Vault's clients.
const VaultDoor = auth.VaultDoor

// versionFunc changes one version of a secret.
type versionFunc func(*gate.Request, *gate.Change, *kms.Secret, *kms.SecretVersion) error

// eachVersion returns a handler that calls the given function for each version that a request names. It skips and
// reports the versions that never existed, and fails if that leaves none.
func eachVersion(event string, do versionFunc) func(*gate.Request, *kms.SecretVersionsRequest) (*gate.Change, error) {
	return func(r *gate.Request, q *kms.SecretVersionsRequest) (*gate.Change, error) {
		s, err := find(r, q.Name)
		if err != nil {
			return nil, err
		}
		numbers := q.Versions
		if numbers == nil {
			numbers = []int{s.Current().Version}
		}
		skipped := noteSkipped(r, s, numbers, anyVersion)
		if len(skipped) > 0 && len(skipped) == len(numbers) {
			return nil, errNoVersion(s, numbers[0])
		}
		c := beginChange(event)
		for _, n := range numbers {
			if slices.Contains(skipped, n) {
				continue
			}
			v := s.Version(n)
			if v == nil { // Old destroyed versions are not listed.
				v = &kms.SecretVersion{Version: n, Destroyed: true}
			}
			wasDeleted := v.Deleted != 0
			if err := do(r, c, s, v); err != nil {
				return nil, err
			}
			v.DeletedAtSource = false // No import undoes what somebody has asked for here.
			if wasDeleted && v.Deleted == 0 && v.Imported {
				v.UndeletedHere = true
			}
		}
		return finishChange(r, c, s)
	}
}

// noteSkipped returns the numbers that the secret never had or that the change did not reach, and adds them to the
// result and the audit record.
func noteSkipped(r *gate.Request, s *kms.Secret, numbers []int, reached func(*kms.SecretVersion) bool) []int {
	skipped := slices.DeleteFunc(slices.Clone(numbers), func(n int) bool {
		if v := s.Version(n); v != nil {
			return reached(v)
		}
		return s.Had(n)
	})
	r.ReportSkipped(skipped)
	r.ReplaceNote("skippedVersions", "") // An earlier attempt may have seen other versions.
	gate.NoteList(r, "skippedVersions", paging.Each(skipped, strconv.Itoa))
	return skipped
}

func anyVersion(*kms.SecretVersion) bool    { return true }
func everDeleted(v *kms.SecretVersion) bool { return v.Destroyed || v.Deleted != 0 || v.Undeleted != 0 }
func isDestroyed(v *kms.SecretVersion) bool { return v.Destroyed }

// replayVersions responds to a retry. A skipped version may have been written since the first request, so reached
// reports whether a version shows that request's effect.
func replayVersions(reached func(*kms.SecretVersion) bool) func(*gate.Request, *gate.Records) (any, error) {
	return func(r *gate.Request, records *gate.Records) (any, error) {
		q := r.Call.Request.(*kms.SecretVersionsRequest)
		if s, err := find(r, q.Name); err == nil {
			noteSkipped(r, s, q.Versions, reached)
		}
		return replayEmpty(r, records)
	}
}

func errNoVersion(s *kms.Secret, n int) error {
	return kms.Errorf(kms.CodeNotFound, "The secret %s has no version %d.", s.Name, n).Because(kms.ReasonNoVersion)
}

func softDeleteVersion(r *gate.Request, _ *gate.Change, _ *kms.Secret, v *kms.SecretVersion) error {
	v.Deleted = cmp.Or(v.Deleted, r.LogNow())
	return nil
}

func undeleteVersion(r *gate.Request, _ *gate.Change, s *kms.Secret, v *kms.SecretVersion) error {
	if v.Destroyed {
		return kms.Errorf(kms.CodeInvalidState, "Version %d of %s is destroyed and cannot be undeleted.", v.Version,
			s.Name).Because(kms.ReasonDestroyed)
	}
	if v.Deleted != 0 {
		v.Undeleted = v.Deleted
	}
	v.Deleted = 0
	v.UndoOnly = false
	return nil
}

// destroyValue deletes the record of a version. The tombstone does not contain the value.
func destroyValue(r *gate.Request, c *gate.Change, s *kms.Secret, v *kms.SecretVersion) error {
	if v.Destroyed {
		return nil
	}
	v.Destroyed = true
	v.DeletedAtSource = false
	v.DestroyedBy = kms.ByRequest
	ref := r.View.IDs().SecretValue(s.Scope, s.Name, v.Version)
	return c.Destroy(r, ref, &kms.SecretValue{Schema: 1, Version: v.Version})
}

func destroy(r *gate.Request, q *kms.SecretRequest) (*gate.Change, error) {
	s, err := find(r, q.Name)
	if err != nil {
		return nil, err
	}
	c := beginChange("secret.destroyed")
	if err := c.Delete(r, r.View.IDs().Secret(s.Scope, s.Name), &kms.Secret{Schema: 1, Scope: s.Scope, Name: s.Name}); err != nil {
		return nil, err
	}
	for i := range s.Versions {
		if err := destroyValue(r, c, s, &s.Versions[i]); err != nil {
			return nil, err
		}
	}
	return c, nil
}

// makeRoom prepares a secret for its next version. It destroys the versions beyond the limit, and returns their
// numbers. If any other limit is reached, it rejects the write instead.
func makeRoom(r *gate.Request, c *gate.Change, s *kms.Secret, limit retention.Limit) (destroyed []int, err error) {
	destroyed = limit.Doomed(s)
	for _, n := range destroyed {
		v := s.Version(n)
		if err := destroyValue(r, c, s, v); err != nil {
			return nil, err
		}
		v.DestroyedBy = kms.ByLimit
	}
	if err := makeRoomInList(s); err != nil {
		return nil, err
	}
	if len(destroyed) > 0 {
		return destroyed, nil
	}
	return nil, r.RequireBelow(r.View.IDs().SecretValuesOf(s.Scope.Account), limits.SecretValues, "The account")
}

// makeRoomInList removes the oldest destroyed version from a secret's list if the list is full.
func makeRoomInList(s *kms.Secret) error {
	if len(s.Versions) < MaxVersions {
		return nil
	}
	gone := slices.IndexFunc(s.Versions, func(v kms.SecretVersion) bool { return v.Destroyed })
	if gone < 0 {
		return limits.SecretVersions.Errorf("The secret %s has %d versions, which is the limit. Use another name, or "+
			"destroy versions that are no longer needed for any data or backup. If old versions are never needed, "+
			"set max_versions on the secret or its mount.", s.Name, MaxVersions)
	}
	s.Versions = slices.Delete(s.Versions, gone, gone+1)
	return nil
}

// listedDestroyed is the number of destroyed versions that forgetDestroyed leaves in a secret's list.
const listedDestroyed = 10

// forgetDestroyed removes all but the newest destroyed versions from a secret's list. Every write stores and replicates
// the whole list, which for a secret that keeps one version would grow to many times the size of its value. Those
// that a request destroyed are counted apart, so that mere writes do not hide a revocation from a merge.
func forgetDestroyed(s *kms.Secret) {
	listed := map[bool]int{}
	for i := len(s.Versions) - 1; i >= 0; i-- {
		if s.Versions[i].Destroyed {
			revoked := s.Versions[i].DestroyedBy == kms.ByRequest
			if listed[revoked]++; listed[revoked] > listedDestroyed {
				s.Versions = slices.Delete(s.Versions, i, i+1)
			}
		}
	}
}
