package secrets

import (
	"bytes"
	"cmp"
	"errors"
	"reflect"
	"strconv"
	"strings"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/keys"
	"github.com/lockstep-kms/lockstep/service/material"
	"github.com/lockstep-kms/lockstep/service/paging"
	"github.com/lockstep-kms/lockstep/service/validate"
)

const (
	mountAliasPrefix = kms.AliasPrefix + "kv/"       // with a mount's name: the key of its new secrets
	defaultAlias     = kms.ManagedAliasPrefix + "kv" // the key of all others
)

// Context is the encryption context of a value.
func Context(s *kms.Secret, version int) map[string]string {
	return map[string]string{"kv:name": s.Name, "kv:version": strconv.Itoa(version)}
}

// useKey checks that a key can encrypt or decrypt a value now, and that the caller may have it do so. The default key asks for no right
// beside that to the secret.
func useKey(r *gate.Request, k *catalog.Key, as *kms.Operation, alias string, context map[string]string) error {
	r.Resource(k.ARN, gate.TypeKey)
	if k.Managed != defaultAlias {
		if err := r.AllowKey(k, as.Action, alias, context); err != nil {
			return err
		}
	}
	if k.Spec != kms.SymmetricDefault {
		return kms.Errorf(kms.CodeInvalidKeyUsage, "%s key spec is %s: secrets need a symmetric encryption key.", k.ARN, k.Spec)
	}
	r.NoteOnlyKeyUsed(k)
	return kms.CheckState(kms.StatesUse, k.StateAt(r.LogNow()), k.ARN)
}

// keyFor chooses the key of a secret's next version. Naming one takes the right to the secret's settings: a mere writer must not get a value
// out from under the key that its owner chose.
func keyFor(r *gate.Request, c *gate.Change, s *kms.Secret) (*catalog.Key, error) {
	ids := r.View.IDs()
	if r.Key != (kms.KeyRef{}) {
		if err := allow(r, kms.OpUpdateSecret, s.Name); err != nil {
			return nil, err
		}
		if r.Key.Alias != "" {
			c.Guard(r.View.Guard(ids.Alias(r.Scope, r.Key.Alias)))
		}
		if r.Key == (kms.KeyRef{Alias: defaultAlias}) {
			return keys.Managed(r, defaultAlias)
		}
		return r.FindKey(r.Key, kms.OpEncrypt.Action)
	}
	if id := s.Current().KeyID; id != "" {
		k, _, err := r.LookUp(r.Scope, kms.KeyRef{ID: id})
		if errors.Is(err, catalog.ErrNotFound) {
			return nil, kms.Errorf(kms.CodeInvalidState, "The key %s of %s is deleted: name a key for the next version.", id, s.Name)
		}
		return k, err
	}
	mount, _, _ := strings.Cut(s.Name, "/")
	c.Guard(r.View.Guard(ids.Alias(r.Scope, mountAliasPrefix+mount)))
	k, _, err := r.LookUp(r.Scope, kms.KeyRef{Alias: mountAliasPrefix + mount})
	if errors.Is(err, catalog.ErrNotFound) {
		return keys.Managed(r, defaultAlias)
	}
	return k, err
}

// takeCAS spells the member's name as requests do.
func takeCAS(r *gate.Request, m *validate.Field, v reflect.Value) error {
	named := *m
	named.Name = "cas"
	return gate.TakeShape(r, &named, v)
}

// maxDepth is how deeply a value may nest. Answers put it inside objects of their own, and JSON libraries have limits.
const maxDepth = 64

func checkPut(_ *gate.Request, q *kms.PutSecretRequest) error {
	if v := jsontext.Value(q.Value); v.Kind() != '{' || !v.IsValid() {
		return kms.Errorf(kms.CodeValidation, `A secret's value is a JSON object with no name twice, such as {"password":"..."}.`)
	}
	for d := jsontext.NewDecoder(bytes.NewBuffer(q.Value)); d.StackDepth() <= maxDepth; { // it reads a Buffer in place, and leaves no copy
		if _, err := d.ReadToken(); err != nil {
			return nil // the end
		}
	}
	return kms.Errorf(kms.CodeValidation, "A secret's value is nested at most %d levels deep.", maxDepth)
}

func put(r *gate.Request, q *kms.PutSecretRequest) (*gate.Change, error) {
	c := begin(r, "secret.written", q.Name)
	s, err := findOrMake(r, c, q.Name)
	if err != nil {
		return nil, err
	}
	current := s.Current().Version
	switch {
	case q.CAS == nil && s.CASRequired:
		return nil, kms.Errorf(kms.CodeValidation, "A write of %s needs the check-and-set parameter (cas): the number of the newest version.", s.Name)
	case q.CAS != nil && *q.CAS != current:
		return nil, kms.Errorf(kms.CodeInvalidState, "The newest version of %s is %d, not %d; nothing was written.", s.Name, current, *q.CAS).WithCause(kms.ErrCheckAndSet)
	}
	k, err := keyFor(r, c, s)
	if err != nil {
		return nil, err
	}
	v := kms.SecretVersion{Version: current + 1, KeyID: k.ID, Created: r.LogNow()}
	if err := writeValue(r, c, s, v.Version, k, q.Value); err != nil {
		return nil, err
	}
	destroyed, err := makeRoom(r, c, s, v.Version)
	if err != nil {
		return nil, err
	}
	s.Versions = append(s.Versions, v)
	c.Answer = &kms.PutSecretAnswer{Version: entry(r, v), Metadata: s.Metadata, Destroyed: destroyed}
	return finish(r, c, s)
}

// writeValue encrypts a value and writes its record. The guard keeps it from landing under a key that is to be deleted by then.
func writeValue(r *gate.Request, c *gate.Change, s *kms.Secret, version int, k *catalog.Key, value []byte) error {
	context := Context(s, version)
	if err := useKey(r, k, kms.OpEncrypt, r.Key.Alias, context); err != nil {
		return err
	}
	c.Guard(k.Guard())
	m, err := r.View.Material(k, k.Current().Version)
	if err != nil {
		return err
	}
	ciphertext, err := m.Encrypt(nil, k.Raw, k.Current().Version, context, value)
	if err != nil {
		return err
	}
	ids := r.View.IDs()
	return c.Put(r, ids.SecretValue(s.Scope, s.Name, version), &kms.SecretValue{Schema: 1, Version: version, Ciphertext: ciphertext},
		ids.SecretValuesOf(s.Scope.Account), ids.SecretValuesUnder(k.Scope, k.ID))
}

// replayPut describes the version that the first request wrote, which need not be the newest any more.
func replayPut(r *gate.Request, rs *gate.Records) (any, error) {
	s, err := find(r, r.Call.Request.(*kms.PutSecretRequest).Name)
	if err != nil {
		return nil, err
	}
	written, err := gate.Record[kms.SecretValue](rs, fsm.KindSecretValue)
	if err != nil {
		return nil, err
	}
	v := s.Version(written.Version)
	if v == nil {
		return nil, errNoVersion(s, written.Version)
	}
	return &kms.PutSecretAnswer{Version: entry(r, *v), Metadata: s.Metadata}, nil
}

func putElements(_ *gate.Request, a *kms.PutSecretAnswer) []audit.Pair {
	return audit.AppendList([]audit.Pair{audit.Int("version", int64(a.Version.Version))}, "destroyedVersions", paging.Each(a.Destroyed, strconv.Itoa))
}

func gotElements(_ *gate.Request, a *kms.GetSecretAnswer) []audit.Pair {
	return []audit.Pair{audit.Int("version", int64(a.Version.Version))}
}

func get(r *gate.Request, q *kms.GetSecretRequest) (any, error) {
	s, err := find(r, q.Name)
	if err != nil {
		return nil, err
	}
	n := cmp.Or(q.Version, s.Current().Version, 1)
	v := s.Version(n)
	switch {
	case v == nil:
		return nil, errNoVersion(s, n)
	case v.Destroyed:
		return nil, kms.Errorf(kms.CodeNotFound, "Version %d of %s is destroyed.", n, s.Name).WithCause(&kms.SecretGone{SecretVersionEntry: entry(r, *v)})
	case v.Deleted != 0:
		return nil, kms.Errorf(kms.CodeNotFound, "Version %d of %s is deleted; 'lockstep secret undelete' brings it back.", n, s.Name).
			WithCause(&kms.SecretGone{SecretVersionEntry: entry(r, *v)})
	}
	value, err := openValue(r, s, v)
	if err != nil {
		return nil, err
	}
	return &kms.GetSecretAnswer{Value: value, Version: entry(r, *v), Metadata: s.Metadata}, nil
}

// openValue decrypts a version. Its error is never CodeNotFound, on which a database may make itself a new key.
func openValue(r *gate.Request, s *kms.Secret, v *kms.SecretVersion) ([]byte, error) {
	k, _, err := r.LookUp(s.Scope, kms.KeyRef{ID: v.KeyID})
	if err != nil {
		return nil, err
	}
	context := Context(s, v.Version)
	if err := useKey(r, k, kms.OpDecrypt, "", context); err != nil {
		return nil, err
	}
	ciphertext, err := r.View.SecretValue(s, v.Version)
	if err != nil {
		return nil, err
	}
	header, err := material.ParseHeader(ciphertext)
	if err != nil {
		return nil, err
	}
	value, _, err := r.View.Decrypt(k, header.KeyVersion, func(m *material.Key) ([]byte, error) {
		return m.Decrypt(nil, ciphertext, context)
	})
	return value, err
}
