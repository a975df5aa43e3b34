package secrets

import (
	"cmp"
	"errors"
	"slices"
	"strconv"
	"unicode/utf8"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/paging"
)

// The source of a move stays in use between two runs. A secret follows it only in ways that can be undone, and never
// against anything that was done here.

func checkFollow(r *gate.Request, q *kms.ImportSecretRequest) error {
	const maxPlanned = 1 << 50
	p := *cmp.Or(q.Planned, &kms.PlannedSecrets{})
	planned := []int64{int64(p.Secrets), int64(p.Versions), p.Bytes}
	switch {
	case !q.Follow && (q.Source != "" || len(q.Hide) > 0):
		return kms.Errorf(kms.CodeValidation, "The parameters 'source' and 'hide' require the parameter 'follow'.")
	case !utf8.ValidString(q.Source):
		return kms.Errorf(kms.CodeValidation, "source must be UTF-8.")
	case q.Planned != nil && !q.DryRun, slices.Min(planned) < 0, slices.Max(planned) > maxPlanned:
		return kms.Errorf(kms.CodeValidation,
			"The parameter 'planned' requires dry_run, and its numbers must be from 0 to 2^50.")
	}
	r.NoteTrue("follow", q.Follow)
	gate.NoteList(r, "hide", paging.Each(q.Hide, strconv.Itoa))
	return nil
}

// checkMayFollow checks that the secret belongs to the request's source, and that the caller could make the same
// changes by hand.
func checkMayFollow(r *gate.Request, s *kms.Secret, q *kms.ImportSecretRequest) error {
	switch {
	case !q.Follow:
		return nil
	case slices.ContainsFunc(s.Versions, func(v kms.SecretVersion) bool { return !v.Imported }):
		return kms.Errorf(kms.CodeInvalidState,
			"%s has a version that was written in Lockstep, so an import can no longer update the secret; nothing "+
				"was changed.", s.Name)
	case s.Source != "" && s.Source != q.Source:
		return kms.Errorf(kms.CodeInvalidState,
			"Cannot update %s, because it was imported from another source.", s.Name)
	}
	var err error
	if len(q.Hide) > 0 {
		err = allow(r, kms.OpDeleteSecretVersions, s.Name)
	}
	if back := returning(s, q); err == nil && back != nil {
		numbers := paging.Each(back, func(v kms.ImportedSecretVersion) string { return strconv.Itoa(v.Version) })
		r.NotePair(audit.AppendList(nil, "undelete", numbers)[0])
		err = allow(r, kms.OpUndeleteSecretVersions, s.Name)
	}
	return err
}

// returning returns the versions of a request that an import has hidden, and that the source serves again.
func returning(s *kms.Secret, q *kms.ImportSecretRequest) (all []kms.ImportedSecretVersion) {
	for _, from := range q.Versions {
		v := s.Version(from.Version)
		if q.Follow && v != nil && v.DeletedAtSource && len(from.Value) > 0 && from.DeletedAt == nil &&
			!slices.Contains(q.Hide, v.Version) {
			all = append(all, from)
		}
	}
	return all
}

// follow hides and shows the versions whose values are here.
func follow(r *gate.Request, c *gate.Change, s *kms.Secret, q *kms.ImportSecretRequest) error {
	s.Source = q.Source
	for _, from := range returning(s, q) {
		if v := s.Version(from.Version); !v.Destroyed {
			if err := undeleteVersion(r, c, s, v); err != nil {
				return err
			}
			v.DeletedAtSource = false
		}
	}
	for _, n := range q.Hide {
		switch v := s.Version(n); {
		case v == nil:
			return errNoVersion(s, n)
		case v.Deleted != 0 || v.Destroyed:
		case v.UndeletedHere:
			return kms.Errorf(kms.CodeInvalidState, "Version %d of %s was undeleted in Lockstep, so an import cannot "+
				"delete it again; nothing was changed.", n, s.Name)
		default:
			v.Deleted = r.LogNow()
			v.DeletedAtSource = true
		}
	}
	return nil
}

// previewImport makes the checks of importVersions for a dry run, which must not create the default key.
func previewImport(r *gate.Request, s *kms.Secret, q *kms.ImportSecretRequest) error {
	var own kms.PlannedSecrets
	for _, v := range q.Versions {
		if len(v.Value) == 0 {
			continue
		}
		k, err := keyFor(r, s)
		if err == nil {
			err = checkKeyUse(r, k, kms.OpEncrypt, "", Context(s, v.Version))
		}
		if _, isFirstUse := errors.AsType[*gate.NeedsCreate](err); err != nil && !isFirstUse {
			return err
		}
		own.Versions++
		own.Bytes += int64(len(v.Value))
	}
	p := *cmp.Or(q.Planned, &own)
	if p == (kms.PlannedSecrets{}) {
		return nil
	}
	most, secrets := r.Limits().MaxKeys, uint64(p.Secrets)
	if secrets > most || !r.View.HasFewer(r.View.IDs().SecretsOf(s.Scope.Account), most-secrets+1) {
		return limits.Secrets.Errorf("The account would have more than %d secrets, which is the limit.",
			most)
	}
	// The last import asks for room for its ciphertext and its name with some to spare.
	records := int64(p.Secrets) + int64(p.Versions) + 1
	size := p.Bytes + records*recordOverhead
	if !fits(r, size) {
		return limits.SecretBytes.Errorf("The account's secrets would use about %d bytes, and the limit is %d. An "+
			"operator can raise limits.max_secret_bytes_per_account.",
			r.View.SecretBytes(s.Scope.Account)+size, r.Limits().MaxSecretBytes)
	}
	return checkRoom(r, s, size, uint64(p.Versions))
}
