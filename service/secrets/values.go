package secrets

import (
	"bytes"
	"cmp"
	"encoding/json/jsontext"
	"errors"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/internal/jsoncheck"
	"github.com/lockstep-kms/lockstep/internal/retention"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/keys"
	"github.com/lockstep-kms/lockstep/service/material"
	"github.com/lockstep-kms/lockstep/service/paging"
	"github.com/lockstep-kms/lockstep/service/validate"
)

const (
	// mountAliasPrefix plus the name of a mount is an alias. That alias names the key that encrypts the mount's new
	// secrets. Of a nested mount, only the first segment counts.
	mountAliasPrefix = kms.AliasPrefix + "kv/"
	defaultAlias     = keys.SecretsAlias // alias of the key for all other secrets
)

// MountAlias returns the alias that, if it exists, names the key for a new secret.
func MountAlias(name string) string {
	mount, _, _ := strings.Cut(name, "/")
	return mountAliasPrefix + mount
}

// Context returns the encryption context for one version of a secret.
func Context(s *kms.Secret, version int) map[string]string {
	return map[string]string{"kv:name": s.Name, "kv:version": strconv.Itoa(version)}
}

// checkKeyUse checks that k can encrypt or decrypt a value now and that the caller may use it for that purpose. The
// default key requires no permission beyond access to the secret.
func checkKeyUse(r *gate.Request, k *catalog.Key, as *kms.Operation, alias string, context map[string]string) error {
	r.NoteResource(k.ARN, gate.TypeKey)
	if k.Managed != defaultAlias {
		if err := allowKey(r, k, as.Action, alias, context); err != nil {
			return err
		}
	}
	if k.Spec != kms.SymmetricDefault {
		return kms.Errorf(kms.CodeInvalidKeyUsage, "%s key spec is %s: secrets need a symmetric encryption key.", k.ARN, k.Spec)
	}
	if k.External != nil {
		return kms.Errorf(kms.CodeUnsupported, "The key %s is in an external key store, so it cannot encrypt "+
			"secrets. Use another key.", k.ARN)
	}
	r.NoteOnlyKeyUsed(k)
	return kms.CheckState(kms.StatesUse, r.KeyState(k), k.ARN)
}

// With kv:ViaSecret, a policy can allow the use of a key for secrets and for nothing else. kms:EncryptionAlgorithm is
// what Encrypt and Decrypt have with the keys that secrets can be under.
var (
	viaSecret     = gate.ConditionValues{"kv:viasecret": {"true"}}
	withAlgorithm = gate.ConditionValues{"kv:viasecret": {"true"},
		"kms:encryptionalgorithm": {string(kms.AlgorithmSymmetricDefault)}}
)

// allowKey checks that the caller may use k for a secret. The policies may allow that with kms:EncryptionAlgorithm, as
// they would for Encrypt and Decrypt, or without it. Release 2 leaves the condition key out, and a stored policy that
// relies on this must not lock the readers of a secret out.
func allowKey(r *gate.Request, k *catalog.Key, action, alias string, context map[string]string) error {
	err := r.AllowKeyWith(k, action, alias, context, viaSecret)
	if kms.CodeOf(err) == kms.CodeAccessDenied {
		return r.AllowKeyWith(k, action, alias, context, withAlgorithm)
	}
	return err
}

// keyFor chooses the key for a secret's next version. Naming a key in the request requires the UpdateSecret permission,
// so that a caller who may only write cannot move a value away from the key that the owner chose.
func keyFor(r *gate.Request, s *kms.Secret) (*catalog.Key, error) {
	if r.Key != (kms.KeyRef{}) {
		if err := allow(r, kms.OpUpdateSecret, s.Name); err != nil {
			return nil, err
		}
		if r.Key == (kms.KeyRef{Alias: defaultAlias}) {
			return keys.ManagedKey(r, defaultAlias)
		}
		return r.FindKey(r.Key, kms.OpEncrypt.Action)
	}
	if id := s.Current().KeyID; id != "" {
		k, _, err := r.LookUp(r.Scope, kms.KeyRef{ID: id})
		if errors.Is(err, catalog.ErrNotFound) {
			return nil, kms.Errorf(kms.CodeInvalidState,
				"The key %s, which encrypted the secret %s, is deleted: specify a key to encrypt the new version.",
				id, s.Name)
		}
		return k, err
	}
	k, _, err := r.LookUp(r.Scope, kms.KeyRef{Alias: MountAlias(s.Name)})
	if errors.Is(err, catalog.ErrNotFound) {
		return keys.ManagedKey(r, defaultAlias)
	}
	return k, err
}

// parseCAS validates the check-and-set field under the name "cas", as requests spell it.
func parseCAS(r *gate.Request, m *validate.Field, v reflect.Value) error {
	named := *m
	named.Name = "cas"
	return gate.ParseShape(r, &named, v)
}

func checkPut(r *gate.Request, q *kms.PutSecretRequest) error { return checkValue(r, q.Value) }

func checkValueSize(r *gate.Request, value []byte) error {
	if len(value) > r.Limits().MaxSecretValue {
		return kms.Errorf(kms.CodeValidation, "A secret's value can have at most %d bytes. The setting "+
			"limits.max_secret_value_bytes can allow up to %d.", r.Limits().MaxSecretValue, kms.MaxSecretValue)
	}
	return nil
}

func checkValue(r *gate.Request, value []byte) error {
	if err := checkValueSize(r, value); err != nil {
		return err
	}
	if err := jsoncheck.Object(value); err != nil {
		return kms.Errorf(kms.CodeValidation, "The secret's value %s.", err)
	}
	// The decoder reads a bytes.Buffer in place, so it leaves no copy of the secret.
	for d := jsontext.NewDecoder(bytes.NewBuffer(value)); d.StackDepth() <= validate.MaxSecretDepth; {
		if _, err := d.ReadToken(); err != nil {
			return nil // end of input
		}
	}
	return kms.Errorf(kms.CodeValidation,
		"A secret's value can be nested at most %d levels deep.", validate.MaxSecretDepth)
}

func put(r *gate.Request, q *kms.PutSecretRequest) (*gate.Change, error) {
	c := beginChange("secret.written")
	s, err := findOrCreate(r, q.Name)
	if err != nil {
		return nil, err
	}
	m, err := checkWrite(r, s, q.CAS)
	if err != nil {
		return nil, err
	}
	return addVersion(r, c, s, m, q.Value)
}

// checkWrite checks the check-and-set parameter of a write, and returns the secret's mount.
func checkWrite(r *gate.Request, s *kms.Secret, cas *int) (*kms.Mount, error) {
	m, err := mountOf(r, s)
	switch current := s.Current().Version; {
	case err != nil:
		return nil, err
	case cas == nil && (s.CASRequired || m.CASRequired):
		return nil, kms.Errorf(kms.CodeValidation, "Writing to %s requires the check-and-set parameter (cas). Set it "+
			"to the number of the newest version.", s.Name).WithCause(kms.ErrCheckAndSetRequired).
			Because(kms.ReasonCheckAndSetRequired)
	case cas != nil && *cas == 0 && s.IsUndoOnly(): // To Vault clients, the name is free.
	case cas != nil && *cas != current:
		return nil, kms.Errorf(kms.CodeInvalidState, "The newest version of %s is %d, not %d; nothing was written.",
			s.Name, current, *cas).WithCause(kms.ErrCheckAndSet).Because(kms.ReasonCheckAndSet)
	}
	return m, nil
}

func addVersion(r *gate.Request, c *gate.Change, s *kms.Secret, m *kms.Mount, value []byte) (*gate.Change, error) {
	k, err := keyFor(r, s)
	if err != nil {
		return nil, err
	}
	numbering := r.View.Numbering()
	v := kms.SecretVersion{Version: 1, KeyID: k.ID, Created: r.LogNow(), Epoch: numbering.Epoch}
	if r.View.Has(r.View.IDs().Secret(s.Scope, s.Name)) {
		if v.Version, err = numbering.NextOfSecret(s, v.Created); err != nil {
			return nil, err
		}
	}
	s.Skip(v.Version)
	size, err := writeValue(r, c, s, v.Version, k, value)
	if err != nil {
		return nil, err
	}
	destroyed, err := makeRoom(r, c, s, retention.Of(s.MaxVersions, m))
	if err != nil {
		return nil, err
	}
	full, err := checkValueFits(r, s, size, destroyed)
	if err != nil {
		return nil, err
	}
	if full || max(s.MaxVersions, m.MaxVersions) > 0 {
		forgetDestroyed(s)
	}
	s.Versions = append(s.Versions, v)
	c.Answer = &kms.PutSecretAnswer{Version: versionEntry(r, v), Metadata: s.Metadata, Destroyed: destroyed,
		Warnings: versionWarnings(s, m)}
	return finishChange(r, c, s)
}

// writeValue encrypts a value, writes its record and returns the size of the ciphertext.
func writeValue(r *gate.Request, c *gate.Change, s *kms.Secret, version int, k *catalog.Key, value []byte) (
	size int, err error) {
	context := Context(s, version)
	if err := checkKeyUse(r, k, kms.OpEncrypt, r.Key.Alias, context); err != nil {
		return 0, err
	}
	m, err := r.View.Material(k, k.Current().Version)
	if err != nil {
		return 0, err
	}
	ciphertext, err := m.Encrypt(nil, k.Raw, k.Current().Version, context, value)
	if err != nil {
		return 0, err
	}
	ids := r.View.IDs()
	return len(ciphertext), c.Put(r, ids.SecretValue(s.Scope, s.Name, version),
		&kms.SecretValue{Schema: 1, Version: version, Ciphertext: ciphertext},
		ids.SecretValuesOf(s.Scope.Account), ids.SecretValuesUnder(k.Scope, k.ID))
}

// replayPut responds to a retried PutSecret with the version that the original request wrote, which may no longer be
// the newest. The version is recognized by the id of its record, because the record and its tombstone may be gone.
func replayPut(r *gate.Request, rs *gate.Records) (any, error) {
	s, err := find(r, gate.FieldOf[string](r.Call.Request, "Name"))
	if err != nil {
		return nil, err
	}
	for _, v := range slices.Backward(s.Versions) { // Any other versions that the request wrote are older.
		if slices.Contains(rs.Refs, r.View.IDs().SecretValue(s.Scope, s.Name, v.Version)) {
			a := &kms.PutSecretAnswer{Version: versionEntry(r, v), Metadata: s.Metadata}
			if m, err := mountOf(r, s); err == nil { // The write succeeded, whatever became of the mount.
				a.Warnings = versionWarnings(s, m)
			}
			return a, nil
		}
	}
	return nil, kms.Errorf(kms.CodeNotFound,
		"This request is a retry. The original request wrote a version of %s that has since been destroyed.",
		s.Name)
}

func putSecretAudit(_ *gate.Request, a *kms.PutSecretAnswer) []audit.Pair {
	return audit.AppendList([]audit.Pair{audit.Int("version", int64(a.Version.Version))}, "destroyedVersions", paging.Each(a.Destroyed, strconv.Itoa))
}

func getSecretAudit(_ *gate.Request, a *kms.GetSecretAnswer) []audit.Pair {
	return []audit.Pair{audit.Int("version", int64(a.Version.Version))}
}

func get(r *gate.Request, q *kms.GetSecretRequest) (any, error) {
	s, err := find(r, q.Name)
	if err != nil {
		return nil, err
	}
	if q.Version != 0 && q.Version < s.Current().Version {
		if err := allowEarlier(r, s); err != nil {
			return nil, err
		}
	}
	var value []byte
	v := s.Version(q.Version)
	// Undeleting a value just to look at it would show it to every reader.
	if v != nil && v.UndoOnly && !v.Destroyed && r.Call.Door != VaultDoor &&
		allow(r, kms.OpUndeleteSecretVersions, s.Name) == nil {
		value, err = openValue(r, s, v)
	} else {
		v, value, err = readVersion(r, s, q.Version)
	}
	if err != nil {
		return nil, err
	}
	return &kms.GetSecretAnswer{Value: value, Version: versionEntry(r, *v), Metadata: s.Metadata}, nil
}

// readVersion returns version n of a secret and its value, or the newest if n is 0.
func readVersion(r *gate.Request, s *kms.Secret, n int) (*kms.SecretVersion, []byte, error) {
	n = cmp.Or(n, s.Current().Version, 1)
	v := s.Version(n)
	switch {
	case v == nil:
		return nil, nil, errNoVersion(s, n)
	case v.Destroyed:
		return nil, nil, kms.Errorf(kms.CodeNotFound, "Version %d of %s is destroyed.", n,
			s.Name).Because(kms.ReasonDestroyed).WithCause(&kms.SecretGone{SecretVersionEntry: versionEntry(r, *v)})
	case v.Deleted != 0:
		return nil, nil, kms.Errorf(kms.CodeNotFound,
			"Version %d of %s is deleted; 'lockstep secret undelete %[2]s %[1]d' restores it.", n, s.Name).
			WithCause(&kms.SecretGone{SecretVersionEntry: versionEntry(r, *v)})
	}
	value, err := openValue(r, s, v)
	return v, value, err
}

// openValue decrypts a version. It never returns CodeNotFound, because a database might react to that error by
// generating a new key.
func openValue(r *gate.Request, s *kms.Secret, v *kms.SecretVersion) ([]byte, error) {
	k, _, err := r.LookUp(s.Scope, kms.KeyRef{ID: v.KeyID})
	if err != nil {
		return nil, err
	}
	context := Context(s, v.Version)
	if err := checkKeyUse(r, k, kms.OpDecrypt, "", context); err != nil {
		return nil, err
	}
	ciphertext, err := r.View.SecretValueIf(s, v.Version, func(size int) error { return reserveMemory(r, size) })
	if err == nil {
		err = reserveMemory(r, len(ciphertext)) // It may have come from the cache.
	}
	if err != nil {
		return nil, err
	}
	header, err := material.ParseHeader(ciphertext)
	if err != nil {
		return nil, err
	}
	value, _, err := r.View.DecryptAt(r.LogNow, k, header.KeyVersion, func(m *material.Key) ([]byte, error) {
		return m.Decrypt(nil, ciphertext, context)
	})
	return value, err
}
