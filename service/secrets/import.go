package secrets

import (
	"slices"
	"strconv"
	"time"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/paging"
)

func checkImport(r *gate.Request, q *kms.ImportSecretRequest) error {
	isTime := func(t *time.Time) bool { return t == nil || t.UnixMilli() > 0 && t.UTC().Year() <= 9999 }
	last, size, times := 0, 0, isTime(q.CreatedAt)
	for _, v := range q.Versions {
		switch {
		case v.Version <= last || v.Version > maxImportedVersion:
			return kms.Errorf(kms.CodeValidation, "Version numbers must be in ascending order, from 1 to %d.",
				maxImportedVersion)
		case v.Destroyed && len(v.Value) > 0:
			return kms.Errorf(kms.CodeValidation, "Version %d is marked as destroyed, so it cannot have a value.",
				v.Version)
		case len(v.Value) > 0 || !v.Destroyed && v.DeletedAt == nil:
			if err := checkValue(r, v.Value); err != nil {
				return err
			}
		}
		last, size, times = v.Version, size+len(v.Value), times && isTime(&v.CreatedAt) && isTime(v.DeletedAt)
	}
	switch {
	case !times:
		return kms.Errorf(kms.CodeValidation, "Each version needs created_at, and all times must be after 1970.")
	case size > kms.MaxSecretValue:
		return kms.Errorf(kms.CodeValidation, "The values in one request can total at most %d bytes: send the "+
			"versions in several requests, oldest first.", kms.MaxSecretValue)
	}
	if q.CreatedAt != nil {
		r.Note("createdAt", audit.Stamp(*q.CreatedAt))
	}
	if err := checkFollow(r, q); err != nil {
		return err
	}
	return checkUpdate(r, importedSettings(q))
}

// maxImportedVersion leaves room for later writes below the highest number that a request can name.
const maxImportedVersion = 1 << 30

func importedSettings(q *kms.ImportSecretRequest) *kms.UpdateSecretRequest {
	return &kms.UpdateSecretRequest{Name: q.Name, MaxVersions: q.MaxVersions, CASRequired: q.CASRequired,
		Metadata: q.Metadata}
}

func importSecret(r *gate.Request, q *kms.ImportSecretRequest) (*gate.Change, error) {
	c := beginChange("secret.imported")
	s, err := findOrCreate(r, q.Name)
	if err != nil {
		return nil, err
	}
	if err := checkMayFollow(r, s, q); err != nil {
		return nil, err
	}
	a := &kms.ImportSecretAnswer{Current: s.Current().Version}
	c.Answer = a
	for _, v := range q.Versions {
		here := s.Version(v.Version)
		inGap := !s.Had(v.Version) && !s.Current().Imported
		if v.Version > a.Current || inGap {
			here = s.Version(a.Current)
		}
		if here != nil && (!here.Imported || v.Version <= a.Current && here.Created != v.CreatedAt.UnixMilli()) {
			return nil, kms.Errorf(kms.CodeInvalidState, "Version %d of %s does not match the source, and an import "+
				"would supersede that version; nothing was changed. Compare the value in Lockstep with the value at "+
				"the source, and write the correct one.",
				here.Version, s.Name)
		}
		if v.Version <= a.Current {
			a.Skipped = append(a.Skipped, v.Version)
		}
	}
	newer, exists := q.Versions[len(a.Skipped):], r.View.Has(r.View.IDs().Secret(s.Scope, s.Name))
	if exists && len(newer) == 0 && !q.Follow && !r.DryRun {
		return c, nil
	}
	if !exists && q.CreatedAt != nil {
		s.Created = q.CreatedAt.UnixMilli()
	}
	m, err := mountOf(r, s)
	if err == nil && (!exists || q.Follow && s.SettingsImported) { // Other settings may have been changed on purpose.
		err = applySettings(r, s, m, importedSettings(q))
		s.SettingsImported = q.Follow
	}
	if err == nil && r.DryRun {
		err = gate.OrDryRun(previewImport(r, s, q))
	}
	if err == nil && q.Follow {
		err = follow(r, c, s, q)
	}
	if err == nil {
		err = importVersions(r, c, s, q, newer)
	}
	if err != nil {
		return nil, err
	}
	a.Current = s.Current().Version
	a.Imported = paging.Each(newer, func(v kms.ImportedSecretVersion) int { return v.Version })
	return finishChange(r, c, s)
}

// importVersions appends versions to a secret, and fills in the values that the source has undeleted. It destroys
// none, whatever the secret's settings are.
func importVersions(r *gate.Request, c *gate.Change, s *kms.Secret, q *kms.ImportSecretRequest,
	newer []kms.ImportedSecretVersion) error {
	versions := append(returning(s, q), newer...) // follow has dealt with those that still had their values.
	if len(versions) == 0 {
		return nil
	}
	k, err := keyFor(r, s)
	if err != nil {
		return err
	}
	// The source has chosen the numbers, so a gap that is due is left to the next write.
	epoch := r.View.Numbering().Epoch
	if len(s.Versions) > 0 {
		epoch = s.Current().Epoch
	}
	size, values := 0, uint64(0)
	for _, from := range versions {
		v := kms.SecretVersion{Version: from.Version, KeyID: k.ID, Created: from.CreatedAt.UnixMilli(),
			Destroyed: len(from.Value) == 0, Imported: true, Epoch: epoch}
		if from.DeletedAt != nil {
			v.Deleted = from.DeletedAt.UnixMilli()
			v.DeletedAtSource = q.Follow && !from.Destroyed
		}
		if !v.Destroyed {
			n, err := writeValue(r, c, s, v.Version, k, from.Value)
			if err != nil {
				return err
			}
			size, values = size+n+recordOverhead, values+1
		}
		if empty := s.Version(v.Version); empty != nil {
			v.Undeleted = empty.Deleted
			*empty = v
			continue
		}
		if err := makeRoomInList(s); err != nil {
			return err
		}
		s.Versions = append(s.Versions, v)
	}
	return checkRoom(r, s, int64(size+len(s.Name)+recordOverhead), values)
}

// checkRoom checks that the account of s can take so many more bytes and values.
func checkRoom(r *gate.Request, s *kms.Secret, size int64, values uint64) error {
	if !fits(r, size) {
		return errAccountFull(r, destroyOthers)
	}
	stored := r.View.IDs().SecretValuesOf(s.Scope.Account)
	if values > r.Limits().MaxVersions || !r.View.HasFewer(stored, r.Limits().MaxVersions-values+1) {
		return limits.SecretValues.Errorf("The account would have more than %d versions of secrets, "+
			"which is the limit.", r.Limits().MaxVersions)
	}
	return nil
}

// replayImport responds to a retried ImportSecret. It counts the versions that the secret has as imported.
func replayImport(r *gate.Request, _ *gate.Records) (any, error) {
	q := r.Call.Request.(*kms.ImportSecretRequest)
	s, err := find(r, q.Name)
	if err != nil {
		return nil, err
	}
	numbers := paging.Each(q.Versions, func(v kms.ImportedSecretVersion) int { return v.Version })
	return &kms.ImportSecretAnswer{Current: s.Current().Version,
		Imported: slices.DeleteFunc(numbers, func(n int) bool { return s.Version(n) == nil })}, nil
}

func importAudit(_ *gate.Request, a *kms.ImportSecretAnswer) []audit.Pair {
	return audit.AppendList(nil, "importedVersions", paging.Each(a.Imported, strconv.Itoa))
}
