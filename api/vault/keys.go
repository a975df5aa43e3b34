package vault

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/keys"
)

// newCreateKeyRequest returns a request that creates a key and its alias in one change. For the other doors a key has
// only one usage, which is signing wherever the spec allows it.
func newCreateKeyRequest(alias string, t keyType, derived bool) *keys.TransitCreateRequest {
	q := &keys.TransitCreateRequest{
		CreateKeyRequest: kms.CreateKeyRequest{AliasName: alias, KeySpec: t.spec, KeyUsage: kms.SignVerify}}
	s, _ := t.spec.Spec()
	if !s.Serves(kms.SignVerify) {
		q.KeyUsage = s.Usages[0]
	}
	if derived {
		q.Tags = map[string]string{kms.TagDerived: "true"}
	}
	// A key that its spec describes fully keeps the short form of a record.
	if t != typeOfSpec(t.spec) || s.Asymmetric && (derived || s.Serves(kms.EncryptDecrypt)) {
		q.Transit = kms.Transit{Type: t.name, KeySize: t.size}
	}
	return q
}

// settings holds the key settings that a request wants to change. A nil field leaves the setting unchanged.
type settings struct {
	minDecryption, minEncryption *int
	rotationPeriod               *time.Duration
	deletionAllowed              *bool
}

func (f *fields) settings() (s settings) {
	f.forbid("keys never leave the cluster", "exportable", "allow_plaintext_backup")
	f.forbid(randomizedHint, "convergent_encryption")
	if f.text("min_decryption_version") != "" {
		s.minDecryption = new(f.number("min_decryption_version", 0))
	}
	if f.text("min_encryption_version") != "" {
		s.minEncryption = new(f.number("min_encryption_version", 0))
	}
	if f.text("deletion_allowed") != "" {
		s.deletionAllowed = new(f.flag("deletion_allowed"))
	}
	if f.text("auto_rotate_period") != "" {
		s.rotationPeriod = new(f.duration("auto_rotate_period").Truncate(time.Second))
		if *s.rotationPeriod != 0 && *s.rotationPeriod < keys.MinTransitPeriod {
			f.refuse("auto_rotate_period must be 0 to disable or at least an hour")
		}
	}
	return s
}

// differs reports whether a setting was given and differs from its current value.
func differs[T comparable](wanted *T, now T) bool { return wanted != nil && *wanted != now }

// raises reports whether a setting was given and is higher than its current value.
func raises(wanted *int, now int) bool { return wanted != nil && *wanted > now }

// applySettings changes the settings of k to s. It calls one operation for each setting that differs, so the caller
// needs permission only for those settings. The parameter done lists the changes that the request has already made, for
// use in an error message.
func (r *request) applySettings(k *keys.TransitKey, s settings, done ...string) (err error) {
	alias := r.alias()
	if s.minDecryption != nil && *s.minDecryption == 1 {
		s.minDecryption = new(0) // Both 0 and 1 allow every version.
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
	if differs(s.rotationPeriod, k.RotationPeriod) {
		op := kms.OpEnableKeyRotation
		if *s.rotationPeriod == 0 {
			op = kms.OpDisableKeyRotation
		}
		q := &keys.TransitScheduleRequest{KeyID: alias, Period: *s.rotationPeriod}
		if _, err = call[kms.KeyAnswer](r, op, q); err != nil {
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
	e.Message = strings.Join(done, ", ") + ", but the rest of the request failed: " + e.Message
	return &e
}

// keyType parses the type and size of a new key.
func (f *fields) keyType() keyType {
	name, size := cmp.Or(f.text("type"), kms.VaultAES256), f.number("key_size", 0)
	var names []string
	for _, t := range keyTypes {
		if t.name == name && (size == 0 || size == t.size) {
			return t
		}
		names = append(names, t.name)
	}
	switch {
	case name == "hmac" && size >= 32 && size <= 512:
		return keyType{name: name, spec: kms.HMAC256, size: size}
	case slices.Contains(names, name):
		f.refuse("key_size applies only to type hmac; the size must be either 28 or a number from 32 to 512")
	default:
		f.refuse("type must be one of %s", strings.Join(slices.Compact(names), ", "))
	}
	return keyTypes[0]
}

func createKey(r *request) (*response, error) {
	derived, s, t := r.flag("derived"), r.settings(), r.keyType()
	r.forbid("all keys are kept in the cluster", "managed_key_name", "managed_key_id")
	switch {
	case derived && !supportsDerivation(t.spec):
		r.refuse("derived is supported only for symmetric and ed25519 keys")
	case raises(s.minDecryption, 1) || raises(s.minEncryption, 1):
		r.refuse("the minimum versions of a new key must be 0 or 1")
	}
	if t.spec == kms.SymmetricDefault && t.name != kms.VaultAES256 && r.firstErr == nil {
		// Clients of a moved key of such a type may ask for it without being allowed to create keys.
		if k, err := r.lookUpKey(); err == nil {
			return r.existingKeyResponse(k, t, derived, s)
		}
	}
	made, err := call[kms.KeyAnswer](r, kms.OpCreateKey, newCreateKeyRequest(r.alias(), t, derived))
	if kms.CodeOf(err) == kms.CodeAlreadyExists {
		k, err := r.lookUpKey()
		if err != nil {
			return nil, err
		}
		return r.existingKeyResponse(k, t, derived, s)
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
func (r *request) existingKeyResponse(k *keys.TransitKey, t keyType, derived bool, s settings) (*response, error) {
	has := typeOf(k)
	otherType := r.has("type") && has.spec != t.spec && (has.name != t.name || has.size != t.size)
	if otherType || derived && !k.Derived || differs(s.rotationPeriod, 0) && k.RotationPeriod == 0 {
		return nil, kms.Errorf(kms.CodeAlreadyExists, "the key exists with type=%s, derived=%t and "+
			"auto_rotate_period=%ds; only auto_rotate_period can be changed, through the key's config endpoint",
			has.name, k.Derived, k.RotationPeriod/time.Second)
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
	if err != nil {
		return nil, keyError(err)
	}
	warnings := slices.Concat(
		resolveMinimum(k, "min_decryption_version", s.minDecryption, max(1, k.MinDecryptionVersion)),
		resolveMinimum(k, "min_encryption_version", s.minEncryption, k.MinEncryptionVersion))
	if err := r.applySettings(k, s); err != nil {
		return nil, keyError(err)
	}
	if fromCeph(r, k) {
		return nil, nil
	}
	a := r.changedKeyResponse()
	a.warnings = append(a.warnings, warnings...)
	if r.warning != "" {
		a.warnings = append(a.warnings, r.warning)
	}
	return a, nil
}

// resolveMinimum adjusts a wanted minimum that lies in a gap of k's version numbers, and returns a warning about it.
func resolveMinimum(k *keys.TransitKey, name string, wanted *int, present int) []string {
	if wanted == nil {
		return nil
	}
	asked := *wanted
	minimum, inGap := k.ResolveMinimum(asked, present)
	if !inGap {
		return nil
	}
	*wanted = minimum
	return []string{fmt.Sprintf("%s %d is not a version of this key. A restore or failover left a gap in its version "+
		"numbers. The minimum is now %d. To set an exact minimum, specify an existing version", name, asked, minimum)}
}

// fromCeph reports whether a request to configure k appears to come from Ceph's gateway, which is about to delete the
// key of a bucket and sends no User-Agent. Many of its releases give up if the response has a body.
func fromCeph(r *request, k *keys.TransitKey) bool {
	return r.http.UserAgent() == "" && r.http.Method == http.MethodPost && len(r.members) == 1 &&
		r.flag("deletion_allowed") && k.Derived && typeOf(k).name == kms.VaultChaCha
}

func rotateKey(r *request) (*response, error) {
	q := &keys.TransitRotateRequest{KeyID: r.alias()}
	if _, err := call[kms.KeyAnswer](r, kms.OpRotateKeyOnDemand, q); err != nil {
		return nil, keyError(err)
	}
	return r.changedKeyResponse(), nil
}

func deleteKey(r *request) (*response, error) {
	_, err := call[kms.KeyAnswer](r, kms.OpScheduleKeyDeletion, &keys.TransitDeleteRequest{KeyID: r.alias()})
	return nil, keyError(err)
}
