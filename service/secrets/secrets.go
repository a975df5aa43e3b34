// Package secrets implements the operations on secrets. A secret is a versioned value that is encrypted under a key and
// returned to authorized callers. Databases that do their own encryption store their keys this way. The Vault door
// serves secrets as KV version 2.
//
// A database needs an old version for as long as any page or backup is encrypted with it, and Lockstep cannot know how
// long that is. Hence the most important invariant: a value is removed only at the request of a caller who may destroy
// it, or by a setting of the secret or its mount. Without such a setting, a write at a limit is rejected and no old
// version is dropped. A key cannot be deleted while a value is encrypted under it.
package secrets

import (
	"errors"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/internal/retention"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/paging"
	"github.com/lockstep-kms/lockstep/service/validate"
)

// Bind registers the handlers for the operations on secrets.
func Bind(t *gate.Table) {
	t.Parsers["SecretName"] = gate.StringParser(parseName)
	t.Handlers[kms.OpGetSecret] = gate.Read(nil, get, gate.AuditResponse(getSecretAudit))
	t.Handlers[kms.OpPutSecret] = gate.Write(checkPut, put, replayPut, gate.WithFieldParser("SecretVersion", parseCAS),
		gate.AuditResponse(putSecretAudit), gate.Grows)
	t.Handlers[kms.OpPutSecret].AddAlternate(gate.Write(checkPatch, patch, replayPut,
		gate.WithFieldParser("SecretVersion", parseCAS), gate.AuditResponse(putSecretAudit), gate.Grows))
	t.Handlers[kms.OpImportSecret] = gate.Write(checkImport, importSecret, replayImport,
		gate.AuditResponse(importAudit), gate.Grows)
	t.Handlers[kms.OpDescribeSecret] = gate.Read(nil, describe)
	t.Handlers[kms.OpListSecrets] = gate.Read(nil, list)
	t.Handlers[kms.OpListSecrets].AddAlternate(gate.Read(nil, listFolder))
	t.Handlers[kms.OpUpdateSecret] = gate.Write(checkUpdate, update, replayEmpty, gate.Grows)
	t.Handlers[kms.OpUpdateSecret].AddAlternate(gate.Write(checkPatchSettings, patchSettings, replayEmpty, gate.Grows))
	t.Handlers[kms.OpDeleteSecretVersions] = gate.Write(checkVersions, eachVersion("secret.hidden", softDeleteVersion),
		replayVersions(everDeleted))
	t.Handlers[kms.OpUndeleteSecretVersions] = gate.Write(checkVersions, eachVersion("secret.shown", undeleteVersion),
		replayVersions(anyVersion))
	t.Handlers[kms.OpDestroySecretVersions] = gate.Write(checkVersions,
		eachVersion("secret.versions_destroyed", destroyValue), replayVersions(isDestroyed))
	t.Handlers[kms.OpDestroySecret] = gate.Write(nil, destroy, replayEmpty)
	t.Irreplaceable(nil, kms.OpPutSecret, kms.OpImportSecret)
	for _, op := range []*kms.Operation{kms.OpGetSecret, kms.OpPutSecret, kms.OpImportSecret, kms.OpDescribeSecret,
		kms.OpUpdateSecret, kms.OpDeleteSecretVersions, kms.OpUndeleteSecretVersions, kms.OpDestroySecretVersions,
		kms.OpDestroySecret, kms.OpListSecrets} {
		t.Handlers[op].NoteSubject = noteSubject
	}
}

func noteSubject(r *gate.Request) {
	if name := gate.FieldOf[string](r.Call.Request, "Name"); name != "" && parseName(r, "name", name) == nil {
		r.NoteResource(arnOf(r, name), typeSecret)
	} else if prefix := gate.FieldOf[string](r.Call.Request, "Prefix"); prefix != "" {
		noteFolder(r, prefix)
	}
}

// noteFolder adds the folder that contains a listing's prefix to the audit record.
func noteFolder(r *gate.Request, prefix string) {
	r.NoteResource(arnOf(r, prefix[:strings.LastIndexByte(prefix, '/')+1]), "Lockstep::SecretFolder")
}

// typeSecret is the resource type of a secret in audit records.
const typeSecret = gate.TypeSecret

// Limits of a secret's metadata.
const (
	maxMetadataEntries = 64
	maxMetadataBytes   = 8 << 10
)

// IsPath reports whether a name is printable and survives unchanged in a URL.
func IsPath(name string) bool {
	parts := strings.Split(name, "/")
	return !slices.ContainsFunc(parts, func(p string) bool { return p == "" || p == "." || p == ".." }) &&
		utf8.ValidString(name) && validate.IsPrintable(name)
}

func parseName(r *gate.Request, member, name string) error {
	if err := validate.Named("SecretName").CheckText(member, name); err != nil {
		return err
	}
	first, _, hasPath := strings.Cut(name, "/")
	if !hasPath || !IsPath(name) {
		return kms.Errorf(kms.CodeValidation, "A secret name must be printable text in the form MOUNT/PATH, such as "+
			"kv/shop/db. A segment cannot be empty, '.' or '..'.")
	}
	if kms.IsReservedMount(first) {
		return kms.Errorf(kms.CodeValidation,
			"%s/ is reserved in the Vault API: use another mount, such as kv/.", first)
	}
	r.Note(member, name)
	return nil
}

// ARN returns the ARN of a secret.
func ARN(partition string, s kms.Scope, name string) string {
	return "arn:" + partition + ":kv:" + s.Region + ":" + s.Account + ":secret/" + name
}

func arnOf(r *gate.Request, name string) string { return ARN(r.Partition, r.Scope, name) }

// allow checks that the caller may perform op on the named secret, whether or not the secret exists.
func allow(r *gate.Request, op *kms.Operation, name string) error {
	return r.Allow(&auth.Query{Action: op.Action, Resource: arnOf(r, name), ResourceAccount: r.Scope.Account},
		gate.Facts{})
}

// authorize checks that the caller may perform the request's operation, and adds the secret to the audit record.
func authorize(r *gate.Request, name string) error {
	r.NoteResource(arnOf(r, name), typeSecret)
	return allow(r, r.Op, name)
}

// find authorizes the request and returns its secret.
func find(r *gate.Request, name string) (*kms.Secret, error) {
	if err := authorize(r, name); err != nil {
		return nil, err
	}
	s, err := r.View.Secret(r.Scope, name)
	switch {
	case !errors.Is(err, catalog.ErrNotFound):
		return s, err
	case r.View.WasSecretDestroyed(r.Scope, name):
		return nil, kms.Errorf(kms.CodeNotFound, "There is no secret %s. It is destroyed.", name).
			Because(kms.ReasonDestroyed)
	}
	return nil, kms.Errorf(kms.CodeNotFound, "There is no secret %s.", name).Because(kms.ReasonNoSecret)
}

// beginChange returns a change with an empty response.
func beginChange(event string) *gate.Change { return &gate.Change{Event: event, Answer: &kms.Empty{}} }

// findOrCreate is like find, but returns a new secret if the name does not exist yet.
func findOrCreate(r *gate.Request, name string) (*kms.Secret, error) {
	if err := authorize(r, name); err != nil {
		return nil, err
	}
	s, err := r.View.Secret(r.Scope, name)
	if !errors.Is(err, catalog.ErrNotFound) {
		return s, err
	}
	s = &kms.Secret{Schema: 1, Scope: r.Scope, Name: name, Created: r.LogNow()}
	s.NameFreed = r.View.DeletedAt(r.View.IDs().Secret(r.Scope, name))
	return s, r.RequireBelow(r.View.IDs().SecretsOf(r.Scope.Account), limits.Secrets, "The account")
}

// finishChange adds the write of the secret's record to c. It puts that write first, because the gate queues
// conflicting changes by the record that they write first.
func finishChange(r *gate.Request, c *gate.Change, s *kms.Secret) (*gate.Change, error) {
	ids := r.View.IDs()
	s.Updated = r.LogNow()
	w, err := r.View.Put(ids.Secret(s.Scope, s.Name), s, ids.SecretsOf(s.Scope.Account))
	c.Writes = slices.Insert(c.Writes, 0, w)
	return c, err
}

// replayEmpty responds to a retry of a change that has an empty response.
func replayEmpty(r *gate.Request, _ *gate.Records) (any, error) {
	return &kms.Empty{}, authorize(r, gate.FieldOf[string](r.Call.Request, "Name"))
}

func versionEntry(r *gate.Request, v kms.SecretVersion) kms.SecretVersionEntry {
	return kms.SecretVersionEntry{Version: v.Version, KeyID: kms.ARN(r.Partition, r.Scope, "key/"+v.KeyID),
		CreatedAt: kms.Time(v.Created), DeletedAt: kms.When(v.Deleted), Destroyed: v.Destroyed,
		Imported: v.Imported, DeletedAtSource: v.DeletedAtSource, UndeletedHere: v.UndeletedHere}
}

func describe(r *gate.Request, q *kms.SecretRequest) (any, error) {
	s, err := find(r, q.Name)
	if err != nil {
		return nil, err
	}
	var limit retention.Limit
	if m, err := mountOf(r, s); err == nil { // No write succeeds while the mount cannot be read.
		limit = retention.Of(s.MaxVersions, m)
	}
	return &kms.SecretAnswer{Name: s.Name, ARN: arnOf(r, s.Name), CreatedAt: kms.Time(s.Created), UpdatedAt: kms.Time(s.Updated),
		Versions: paging.Each(s.Versions, func(v kms.SecretVersion) kms.SecretVersionEntry {
			return versionEntry(r, v)
		}),
		KeptVersions: int(limit), NextWriteDestroys: limit.Doomed(s),
		Source: s.Source, SettingsImported: s.SettingsImported,
		MaxVersions: s.MaxVersions, CASRequired: s.CASRequired, Metadata: s.Metadata}, nil
}

// list returns a page of secret names. The caller's permission is checked for the requested prefix and for the folders
// below it. Filters are applied after paging, so a page may be short or empty.
func list(r *gate.Request, q *kms.ListSecretsRequest) (any, error) {
	noteFolder(r, q.Prefix)
	if err := allowPrefix(r, q.Prefix); err != nil {
		return nil, err
	}
	p, err := paging.Of(r, q.Marker, q.Limit, 100)
	if err != nil {
		return nil, err
	}
	names, denied, err := readNames(r, q.Prefix, p, q.Delimiter != "" && q.KeyID == "")
	if err != nil {
		return nil, err
	}
	names, next := paging.Cut(p, names, func(name string) string { return name })
	names = slices.DeleteFunc(names, func(name string) bool { return denied[name] })
	if q.KeyID != "" {
		if names, err = filterByKey(r, names); err != nil {
			return nil, err
		}
	}
	answer := &kms.ListSecretsAnswer{Names: names, NextMarker: next}
	if q.Sizes {
		answer.SizesKiB, err = sizesInKiB(r, names)
	}
	return answer, err
}

// sizesInKiB rounds up, so that the permission to list does not reveal the length of a password.
func sizesInKiB(r *gate.Request, names []string) (map[string]int, error) {
	if err := r.TakeTurn(); err != nil { // Each name can have hundreds of versions.
		return nil, err
	}

	sizes := map[string]int{}
	for _, name := range names {
		if strings.HasSuffix(name, "/") {
			continue
		}
		s, err := r.View.Secret(r.Scope, name)
		if err != nil {
			return nil, err
		}
		sizes[name] = (r.View.BytesOfSecret(s) + 1023) / 1024
	}
	return sizes, nil
}

// filterByKey returns the names of the secrets that have a value encrypted under the request's key.
func filterByKey(r *gate.Request, names []string) ([]string, error) {
	k, err := r.UseKey(r.Key, kms.OpDescribeKey.Action, nil)
	if err != nil {
		return nil, err
	}
	kept := names[:0]
	for _, name := range names {
		s, err := r.View.Secret(r.Scope, name)
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(s.Versions, func(v kms.SecretVersion) bool { return v.KeyID == k.ID && !v.Destroyed }) {
			kept = append(kept, name)
		}
	}
	return kept, nil
}

func checkMetadata(metadata map[string]string) error {
	text := true
	for name, note := range metadata {
		text = text && name != "" && utf8.ValidString(name) && utf8.ValidString(note)
	}
	if len(metadata) > maxMetadataEntries || metadataBytes(metadata) > maxMetadataBytes || !text {
		return kms.Errorf(kms.CodeValidation,
			"A secret's metadata can have at most %d named entries, with %d bytes of UTF-8 in total.",
			maxMetadataEntries,
			maxMetadataBytes)
	}
	return nil
}

func checkUpdate(r *gate.Request, q *kms.UpdateSecretRequest) error {
	if err := checkMetadata(q.Metadata); err != nil {
		return err
	}
	r.NoteMap("metadata", q.Metadata)
	if q.CASRequired != nil {
		r.NotePair(audit.Bool("casRequired", *q.CASRequired))
	}
	return nil
}

func update(r *gate.Request, q *kms.UpdateSecretRequest) (*gate.Change, error) {
	c := beginChange("secret.updated")
	s, err := findOrCreate(r, q.Name)
	if err != nil {
		return nil, err
	}
	m, err := mountOf(r, s)
	if err != nil {
		return nil, err
	}
	if err := applySettings(r, s, m, q); err != nil {
		return nil, err
	}
	return finishChange(r, c, s)
}

func applySettings(r *gate.Request, s *kms.Secret, m *kms.Mount, q *kms.UpdateSecretRequest) error {
	keep := gate.OrElse(q.MaxVersions, s.MaxVersions)
	if retention.Lowers(s.MaxVersions, keep, m) {
		err := allow(r, kms.OpDestroySecretVersions, q.Name)
		if kms.CodeOf(err) == kms.CodeAccessDenied {
			return kms.Errorf(kms.CodeAccessDenied, "%s because the new max_versions allows writes to destroy more "+
				"old versions. The mount's max_versions is %d.", kms.AsError(err).Message, m.MaxVersions)
		}
		if err != nil {
			return err
		}
	}
	if err := checkSettingsFit(r, s, q.Metadata); err != nil {
		return err
	}
	s.MaxVersions = keep
	s.SettingsImported = false
	if q.CASRequired != nil {
		s.CASRequired = *q.CASRequired
	}
	if q.Metadata != nil {
		s.Metadata = q.Metadata
	}
	return nil
}
