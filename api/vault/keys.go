package vault

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/keys"
	"github.com/lockstep-kms/lockstep/service/validate"
)

// newCreateKeyRequest returns a request that creates a key and its alias in one change. A Vault RSA key can both sign
// and encrypt, but a Lockstep key has only one usage. The request chooses signing wherever the spec allows it.
func newCreateKeyRequest(alias string, spec kms.KeySpec, derived bool) *kms.CreateKeyRequest {
	q := &kms.CreateKeyRequest{AliasName: alias, KeySpec: spec, KeyUsage: kms.SignVerify}
	if s, _ := spec.Spec(); !s.Serves(kms.SignVerify) {
		q.KeyUsage = s.Usages[0]
	}
	if derived {
		q.Tags = map[string]string{kms.TagDerived: "true"}
	}
	return q
}

// settings holds the key settings that a request wants to change. A nil field leaves the setting unchanged.
type settings struct {
	minDecryption, minEncryption, rotationDays *int
	deletionAllowed                            *bool
}

func (f *fields) settings() (s settings) {
	f.forbid("keys never leave the cluster", "exportable", "allow_plaintext_backup")
	f.forbid(randomizedHint, "convergent_encryption")
	if f.text("min_decryption_version") != "" {
		if s.minDecryption = new(f.number("min_decryption_version", 0)); *s.minDecryption == 1 {
			*s.minDecryption = 0 // Both 0 and 1 allow every version.
		}
	}
	if f.text("min_encryption_version") != "" {
		s.minEncryption = new(f.number("min_encryption_version", 0))
	}
	if f.text("deletion_allowed") != "" {
		s.deletionAllowed = new(f.flag("deletion_allowed"))
	}
	if f.text("auto_rotate_period") != "" {
		period, days := f.duration("auto_rotate_period"), validate.Named("Rotation")
		s.rotationDays = new(int(period / day))
		if period != 0 && (period%day != 0 || *s.rotationDays < days.Min || *s.rotationDays > days.Max) {
			f.refuse("auto_rotate_period must be 0, or whole days from %dd to %dd", days.Min, days.Max)
		}
	}
	return s
}

// differs reports whether a setting was given and differs from its current value.
func differs[T comparable](wanted *T, now T) bool { return wanted != nil && *wanted != now }

// raises reports whether a setting was given and is higher than its current value.
func raises(wanted *int, now int) bool { return wanted != nil && *wanted > now }

const msgRotationUnsupported = "auto_rotate_period is supported only for keys of type " + kms.VaultAES256

// applySettings changes the settings of k to s. It calls one operation for each setting that differs, so the caller
// needs permission only for those settings. The parameter done lists the changes that the request has already made, for
// use in an error message.
func (r *request) applySettings(k *keys.TransitKey, s settings, done ...string) (err error) {
	alias := r.alias()
	if differs(s.rotationDays, 0) && k.KeySpec != kms.SymmetricDefault {
		r.refuse(msgRotationUnsupported)
	}
	if differs(s.minDecryption, k.MinDecryptionVersion) || differs(s.minEncryption, k.MinEncryptionVersion) {
		op := kms.OpEnableKey
		if raises(s.minDecryption, k.MinDecryptionVersion) || raises(s.minEncryption, k.MinEncryptionVersion) {
			op = kms.OpDisableKey
		}
		q := &keys.MinVersionsRequest{KeyID: alias, MinDecryptionVersion: s.minDecryption, MinEncryptionVersion: s.minEncryption}
		if _, err = call[kms.KeyAnswer](r, op, q); err != nil {
			return withPartialProgress(err, done...)
		}
		done = append(done, "the minimum versions were set")
	}
	if differs(s.rotationDays, k.RotationDays) {
		if *s.rotationDays == 0 {
			_, err = call[kms.KeyRotationStatusAnswer](r, kms.OpDisableKeyRotation, &kms.KeyRequest{KeyID: alias})
		} else {
			_, err = call[kms.KeyRotationStatusAnswer](r, kms.OpEnableKeyRotation, &kms.EnableKeyRotationRequest{KeyID: alias, RotationPeriodInDays: s.rotationDays})
		}
		if err != nil {
			return withPartialProgress(err, done...)
		}
		done = append(done, "auto_rotate_period was set")
	}
	if differs(s.deletionAllowed, k.DeletionAllowed) {
		tags := map[string]string{kms.TagDeletionAllowed: strconv.FormatBool(*s.deletionAllowed)}
		_, err = call[kms.Empty](r, kms.OpTagResource, &kms.TagResourceRequest{KeyID: alias, Tags: tags})
	}
	return withPartialProgress(err, done...)
}

// withPartialProgress prefixes an error's message with the changes that succeeded before the failure.
func withPartialProgress(err error, done ...string) error {
	if err == nil || len(done) == 0 {
		return err
	}
	e := *kms.AsError(err)
	e.Message = strings.Join(done, ", ") + ", but the rest failed: " + e.Message
	return &e
}

func (f *fields) keySpec() kms.KeySpec {
	name, size := cmp.Or(f.text("type"), kms.VaultAES256), f.number("key_size", 0)
	var names []string
	for _, t := range keyTypes {
		if t.name == name && (size == 0 || size == t.size) {
			return t.spec
		}
		names = append(names, t.name)
	}
	if slices.Contains(names, name) {
		f.refuse("key_size is for type hmac only, and must be 28, 32, 48 or 64")
	} else {
		f.refuse("type must be one of %s", strings.Join(slices.Compact(names), ", "))
	}
	return kms.SymmetricDefault
}

func createKey(r *request) (*response, error) {
	derived, s := r.flag("derived"), r.settings()
	switch name := r.text("type"); name {
	case kms.VaultAES128, kms.VaultChaCha, kms.VaultXChaCha: // Only a key migrated from Vault can have these types.
		k, err := r.lookUpKey()
		if err == nil && typeOf(k).name == name {
			return r.existingKeyResponse(k, k.KeySpec, derived, s)
		}
		if err != nil && kms.CodeOf(err) != kms.CodeNotFound {
			return nil, err
		}
	}
	spec := r.keySpec()
	r.forbid("all keys are kept in the cluster", "managed_key_name", "managed_key_id")
	switch {
	case spec != kms.SymmetricDefault && derived:
		r.refuse("derived is supported only for keys of type %s", kms.VaultAES256)
	case spec != kms.SymmetricDefault && differs(s.rotationDays, 0):
		r.refuse(msgRotationUnsupported)
	case raises(s.minDecryption, 1) || raises(s.minEncryption, 1):
		r.refuse("a minimum version of a new key cannot be above 1")
	}
	made, err := call[kms.KeyAnswer](r, kms.OpCreateKey, newCreateKeyRequest(r.alias(), spec, derived))
	if kms.CodeOf(err) == kms.CodeAlreadyExists {
		k, err := r.lookUpKey()
		if err != nil {
			return nil, err
		}
		return r.existingKeyResponse(k, spec, derived, s)
	}
	if err == nil {
		err = r.applySettings(&keys.TransitKey{KeyMetadata: made.Key}, s, "the key was created")
	}
	if err != nil {
		return nil, err
	}
	return r.changedKeyResponse(), nil
}

// existingKeyResponse responds to a request to create a key that already exists. Many programs send such a request at
// every start, so the request succeeds as long as the key has the requested properties.
func (r *request) existingKeyResponse(k *keys.TransitKey, spec kms.KeySpec, derived bool, s settings) (
	*response, error) {
	if r.has("type") && k.KeySpec != spec || derived && !k.Derived || differs(s.rotationDays, 0) && k.RotationDays == 0 {
		return nil, kms.Errorf(kms.CodeAlreadyExists, "the key exists with type=%s, derived=%t and auto_rotate_period=%dd; only the period can be changed, in its config",
			typeOf(k).name, k.Derived, k.RotationDays)
	}
	a, err := r.describe(k)
	if err == nil {
		a.warnings = append(a.warnings, "key "+r.vars["key"]+" already existed, and was not changed")
	}
	return a, err
}

func configureKey(r *request) (*response, error) {
	s := r.settings()
	k, err := r.lookUpKey()
	if err == nil {
		err = r.applySettings(k, s)
	}
	if err != nil {
		return nil, keyError(err)
	}
	return r.changedKeyResponse(), nil
}

// rotateKey rotates a key and waits up to two seconds for all members to see the new version. Clients usually
// re-encrypt (rewrap) their data next, and a lagging node would encrypt it with the old version.
func rotateKey(r *request) (*response, error) {
	everywhere := func(c *gate.Call) { c.Wait, c.Timeout = gate.WaitAll, 2*time.Second }
	if _, err := call[kms.KeyAnswer](r, kms.OpRotateKeyOnDemand, &kms.KeyRequest{KeyID: r.alias()}, everywhere); err != nil {
		return nil, keyError(err)
	}
	return r.changedKeyResponse(), nil
}

func deleteKey(r *request) (*response, error) {
	_, err := call[kms.KeyAnswer](r, kms.OpScheduleKeyDeletion, &keys.TransitDeleteRequest{KeyID: r.alias()})
	return nil, keyError(err)
}
