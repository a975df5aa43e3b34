// Package crypto has the operations that use keys: to encrypt, sign, verify, agree on secrets and make data keys.
package crypto

import (
	"cmp"
	"crypto/rand"
	"errors"
	"maps"
	"reflect"
	"slices"
	"strconv"

	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/keys"
	"github.com/lockstep-kms/lockstep/service/material"
	"github.com/lockstep-kms/lockstep/service/validate"
)

// reEncryptFrom is the action on the source key. The action on the destination key is the operation's.
const reEncryptFrom = "kms:ReEncryptFrom"

// Bind binds the operations that use keys. The other subjects are bound before, since external key stores add to some of theirs.
func Bind(t *gate.Table) {
	maps.Copy(t.Parsers, map[string]gate.FieldParser{
		"Encryption":     takeAlgorithm,
		"DestinationKey": takeDestination,
		"SourceKey":      takeSource,
		"Context":        takeContext,
		"Plaintext":      takePlaintext,
		"MessageType":    takeMessageType,
		"DataKeySize":    takeDataKeySize,
	})
	cryptoHandlers(t.Handlers)
	dataKeyHandlers(t.Handlers)
	batchHandlers(t.Handlers)
	signHandlers(t.Handlers)
	xksHandlers(t.Handlers)
	transitHandlers(t.Handlers)
}

func cryptoHandlers(all map[*kms.Operation]*gate.Handler) {
	all[kms.OpEncrypt] = gate.Read(nil, encrypt, keys.Makes("kms:Encrypt"), gate.RequestConditions(ofEncrypt))
	all[kms.OpDecrypt] = gate.Read(checkDecrypt, decrypt, gate.RequestConditions(ofDecrypt))
	all[kms.OpReEncrypt] = gate.Read(checkReEncrypt, reEncrypt, keys.Makes("kms:ReEncryptTo"), gate.RequestConditions(ofReEncrypt))
	all[kms.OpGenerateRandom] = gate.Read(checkRandom, random)
}

func ofEncrypt(_ *gate.Facts, q *kms.EncryptRequest, name string) (policy.Values, bool) {
	return ofAlgorithm(name, q.EncryptionAlgorithm)
}

func ofDecrypt(_ *gate.Facts, q *kms.DecryptRequest, name string) (policy.Values, bool) {
	return ofAlgorithm(name, q.EncryptionAlgorithm)
}

// ofReEncrypt are the condition keys of either side.
func ofReEncrypt(f *gate.Facts, q *kms.ReEncryptRequest, name string) (policy.Values, bool) {
	switch {
	case name == "kms:reencryptonsamekey" && f.Key != nil:
		return f.Keep(name, policy.One(strconv.FormatBool(onSameKey(f.Request, q))), true)
	case f.Action == reEncryptFrom:
		return ofAlgorithm(name, q.SourceEncryptionAlgorithm)
	}
	return ofAlgorithm(name, q.DestinationEncryptionAlgorithm)
}

func ofAlgorithm(name string, a kms.EncryptionAlgorithm) (policy.Values, bool) {
	return gate.When(name, "kms:encryptionalgorithm", string(algorithm(a)))
}

// onSameKey reports whether a ReEncrypt is from a key to itself.
func onSameKey(r *gate.Request, q *kms.ReEncryptRequest) bool {
	find := func(ref kms.KeyRef) *catalog.Key {
		s := r.Scope
		if ref.Scope.Account != "" {
			s.Account = ref.Scope.Account
		}
		k, _, err := r.LookUp(s, ref)
		if err != nil {
			return nil
		}
		return k
	}
	to := find(r.Key)
	if to == nil {
		return false
	}
	if q.SourceKeyID != "" {
		ref, _ := r.ParseKey(q.SourceKeyID) // checked
		from := find(ref)
		return from != nil && from.ARN == to.ARN
	}
	header, err := material.ParseHeader(q.CiphertextBlob)
	return err == nil && to.Raw == header.KeyID
}

// ready returns nil when the key's state and usage allow the operation, and notes the key as used.
func ready(r *gate.Request, k *catalog.Key) error {
	state := k.State
	if k.Origin == kms.OriginExternal { // only imported material expires, and log time costs a system call
		state = k.StateAt(r.LogNow())
	}
	if err := kms.CheckState(r.Op.States, state, k.ARN); err != nil {
		if state == kms.StatePendingDeletion || state == kms.StatePendingReplicaDeletion {
			r.NotePendingDeletion(k)
		}
		return err
	}
	if r.Op.Usage != "" && k.Usage != r.Op.Usage {
		return kms.Errorf(kms.CodeInvalidKeyUsage, "%s key usage is %s which is not valid for %s.", k.ARN, k.Usage, r.Op.Name)
	}
	if r.Op.Used {
		r.NoteKeyUsed(k)
	}
	if k.Spec != kms.SymmetricDefault && k.Usage != kms.GenerateVerifyMac {
		return r.TakeTurn()
	}
	return nil
}

// current returns the opened material that a ready key works with now. Only keys that are symmetric
// have more than one.
func current(r *gate.Request, k *catalog.Key) (*material.Key, error) {
	return r.View.Material(k, k.Current().Version)
}

// openedMaterial returns the opened material of one version, which an invalid ciphertext may have named.
func openedMaterial(r *gate.Request, k *catalog.Key, version uint32) (*material.Key, error) {
	if _, ok := k.MaterialVersion(version); !ok {
		return nil, invalidCiphertext()
	}
	if int(version) < k.MinDecryption {
		return nil, errTooOld(k)
	}
	return r.View.Material(k, version)
}

// decryptVersion decrypts with the material of a version, which an invalid ciphertext may have named.
func decryptVersion(r *gate.Request, k *catalog.Key, version uint32, open func(*material.Key) ([]byte, error)) (
	[]byte, kms.Material, error) {
	if int(version) < k.MinDecryption {
		if m, has := k.DecryptingMaterial(version); has {
			return nil, m, errTooOld(k)
		}
	}
	plaintext, m, err := r.View.Decrypt(k, version, open)
	if errors.Is(err, catalog.ErrNotFound) {
		err = invalidCiphertext()
	}
	return plaintext, m, err
}

func errTooOld(k *catalog.Key) error {
	return kms.Errorf(kms.CodeKeyDisabled, "The ciphertext or signature version is disallowed by policy (too old): "+
		"the key's min_decryption_version is %d.", k.MinDecryption).WithCause(ErrTooOld)
}

// invalidCiphertext returns the one error of every ciphertext that does not open.
func invalidCiphertext() error {
	_, err := material.ParseHeader(nil)
	return err
}

// incompatible is the refusal of an algorithm that keys of the spec do not have.
func incompatible[A ~string](a A, s kms.KeySpec) error {
	return kms.Errorf(kms.CodeInvalidKeyUsage, "Algorithm %s is incompatible with key spec %s.", a, s)
}

// fits refuses an encryption algorithm and a context that the key does not have.
func fits(k *catalog.Key, a kms.EncryptionAlgorithm, context map[string]string) error {
	spec, known := k.Spec.Spec()
	switch {
	case !known || !slices.Contains(spec.Encryption, a):
		return incompatible(a, k.Spec)
	case a != kms.AlgorithmSymmetricDefault && len(context) > 0:
		return kms.Errorf(kms.CodeValidation, "An encryption context can be used with symmetric encryption keys only.")
	}
	return nil
}

// seal encrypts under the current material of a ready key.
func seal(r *gate.Request, k *catalog.Key, a kms.EncryptionAlgorithm, context map[string]string, plaintext []byte) ([]byte, error) {
	if err := fits(k, a, context); err != nil {
		return nil, err
	}
	if a != kms.AlgorithmSymmetricDefault && len(plaintext) > material.MaxOAEP(k.Spec, a) {
		return nil, kms.Errorf(kms.CodeValidation, "Algorithm %s and key spec %s cannot encrypt data larger than %d bytes.", a, k.Spec, material.MaxOAEP(k.Spec, a))
	}
	m, err := current(r, k)
	if err != nil {
		return nil, err
	}
	if a == kms.AlgorithmSymmetricDefault {
		return m.Encrypt(nil, k.Raw, k.Current().Version, context, plaintext)
	}
	return m.EncryptOAEP(a, plaintext)
}

// open decrypts what a ready key encrypted. A ciphertext of a symmetric key names one of its versions.
func open(r *gate.Request, k *catalog.Key, s source) ([]byte, kms.Material, error) {
	if err := fits(k, s.a, s.context); err != nil {
		return nil, kms.Material{}, err
	}
	if s.a != kms.AlgorithmSymmetricDefault {
		m, err := current(r, k)
		if err != nil {
			return nil, kms.Material{}, err
		}
		plaintext, err := m.DecryptOAEP(s.a, s.ciphertext)
		return plaintext, kms.Material{}, err
	}
	if s.isVaultText() {
		return openVaultText(r, k, s)
	}
	header, err := material.ParseHeader(s.ciphertext)
	if err != nil {
		return nil, kms.Material{}, err
	}
	return decryptVersion(r, k, header.KeyVersion, func(m *material.Key) ([]byte, error) {
		return m.Decrypt(nil, s.ciphertext, s.context)
	})
}

// materialID returns the material id for a response. Only symmetric keys have one.
func materialID(k *catalog.Key, m kms.Material) string {
	if k.Spec == kms.SymmetricDefault {
		return m.ID
	}
	return ""
}

// keyToSeal returns the key that is encrypted under. A managed one is made for the one algorithm that it has.
func keyToSeal(r *gate.Request, action string, a kms.EncryptionAlgorithm, context map[string]string) (*catalog.Key, error) {
	k, err := r.UseKey(r.Key, action, context)
	if a != kms.AlgorithmSymmetricDefault {
		err = gate.WithoutCreate(err)
	}
	if err == nil {
		err = ready(r, k)
	}
	return k, err
}

var mostPlaintext = validate.Named("Plaintext").Most

// maxPlaintext is how many bytes Encrypt takes from the door.
func maxPlaintext(r *gate.Request) int { return cmp.Or(r.Call.MaxPlaintext, mostPlaintext) }

func takePlaintext(r *gate.Request, m *validate.Field, v reflect.Value) error {
	return (&validate.Shape{Least: 1, Most: maxPlaintext(r)}).Length(m.Name, v.Len())
}

func takeContext(r *gate.Request, m *validate.Field, v reflect.Value) error {
	context := v.Interface().(map[string]string)
	if err := material.CheckContext(context); err != nil {
		return err // and no record: what is too long is no parameter
	}
	r.NoteMap(m.Name, context)
	return nil
}

// algorithm is the one that a request names, or the default.
func algorithm(a kms.EncryptionAlgorithm) kms.EncryptionAlgorithm {
	return cmp.Or(a, kms.AlgorithmSymmetricDefault)
}

func takeAlgorithm(r *gate.Request, m *validate.Field, v reflect.Value) error {
	if v.IsZero() {
		r.Note(m.Name, string(kms.AlgorithmSymmetricDefault))
		return nil
	}
	r.Note(m.Name, kms.Printable(v.String()))
	return m.Shape.Refuse(m.Name, v.String())
}

func encrypt(r *gate.Request, q *kms.EncryptRequest) (any, error) {
	a := algorithm(q.EncryptionAlgorithm)
	k, err := keyToSeal(r, r.Op.Action, a, q.EncryptionContext)
	if err != nil {
		return nil, err
	}
	ciphertext, err := seal(r, k, a, q.EncryptionContext, q.Plaintext)
	if err != nil {
		return nil, err
	}
	if q.DryRun {
		return nil, gate.ErrDryRun()
	}
	return &kms.EncryptAnswer{CiphertextBlob: ciphertext, KeyID: k.ARN, EncryptionAlgorithm: a}, nil
}

// source is a ciphertext, with what a request says of it.
type source struct {
	ciphertext []byte
	key        string // "": the request does not name it
	a          kms.EncryptionAlgorithm
	context    map[string]string
	action     string // on the key
	ignore     bool   // a dry run leaves the ciphertext unread
}

func decryptSource(q *kms.DecryptRequest) source {
	return source{q.CiphertextBlob, q.KeyID, algorithm(q.EncryptionAlgorithm), q.EncryptionContext, kms.OpDecrypt.Action, len(q.DryRunModifiers) > 0}
}

func reEncryptSource(q *kms.ReEncryptRequest) source {
	return source{q.CiphertextBlob, q.SourceKeyID, algorithm(q.SourceEncryptionAlgorithm), q.SourceEncryptionContext, reEncryptFrom, len(q.DryRunModifiers) > 0}
}

// checkSource refuses data that is not a ciphertext. Ciphertexts of symmetric keys name their key; for others the request has to.
func checkSource(r *gate.Request, s source) error {
	switch {
	case s.ignore && !r.DryRun:
		return kms.Errorf(kms.CodeValidation, "DryRunModifiers go with DryRun only.")
	case s.ignore && s.key == "":
		return kms.Errorf(kms.CodeValidation, "A key is required: with IGNORE_CIPHERTEXT the ciphertext does not name it.")
	case s.ignore && len(s.ciphertext) == 0:
		return nil
	}
	highest := max(validate.Named("Blob").Most, maxPlaintext(r)+material.Overhead)
	if s.isVaultText() {
		return checkVaultText(s, highest)
	}
	if err := (&validate.Shape{Least: 1, Most: highest}).Length("ciphertextBlob", len(s.ciphertext)); err != nil {
		return err
	}
	switch {
	case s.a != kms.AlgorithmSymmetricDefault && s.key == "":
		return kms.Errorf(kms.CodeValidation, "A key is required: ciphertexts of algorithm %s do not name theirs.", s.a)
	case s.a != kms.AlgorithmSymmetricDefault, s.ignore:
		return nil
	}
	_, err := material.ParseHeader(s.ciphertext)
	return err
}

// sourceKey returns the key to open a ciphertext with: the one that the request names. A ciphertext of a symmetric key names its key, too.
// Then both must be the same, and the request may leave it out. If it does, the answer is the same for a key that does not exist and for
// somebody else's key.
func sourceKey(r *gate.Request, s source) (*catalog.Key, error) {
	var header material.Header
	if s.a == kms.AlgorithmSymmetricDefault && !s.ignore {
		header, _ = material.ParseHeader(s.ciphertext) // checked
	}
	if s.key != "" {
		ref, err := r.ParseKey(s.key)
		if err != nil {
			return nil, err
		}
		k, err := r.UseKey(ref, s.action, s.context)
		err = gate.WithoutCreate(err) // a key that is only made now has encrypted nothing
		if err == nil && header != (material.Header{}) && k.Raw != header.KeyID {
			err = kms.Errorf(kms.CodeIncorrectKey, "The key ID in the request does not identify a CMK that can perform this operation.")
		}
		if err == nil {
			err = ready(r, k)
		}
		return k, err
	}
	if err := r.OpenTokens(); err != nil { // before the key is looked up, so the refusal does not depend on it
		return nil, err
	}
	k, err := r.View.Key(r.Scope, header.KeyID)
	if errors.Is(err, catalog.ErrNotFound) {
		if foreign := r.View.KeyAnywhere(r.Scope.Region, header.KeyID); foreign != nil && r.Standing(foreign.Scope.Account) == nil {
			k, err = foreign, nil
		}
	}
	if err == nil {
		if k.Scope.Account == r.Scope.Account {
			r.Resource(k.ARN, gate.TypeKey)
		}
		err = r.AllowKey(k, s.action, "", s.context)
		if err == nil && k.Scope.Account != r.Scope.Account {
			r.Resource(k.ARN, gate.TypeKey)
		}
	}
	if code := kms.CodeOf(gate.NotFound(err, "")); code == kms.CodeNotFound || code == kms.CodeAccessDenied {
		err = kms.Errorf(kms.CodeAccessDenied, "The ciphertext refers to a customer master key that does not exist, does not exist in this region, or you are not allowed to access.")
	}
	if err == nil {
		err = ready(r, k)
	}
	return k, err
}

func checkDecrypt(r *gate.Request, q *kms.DecryptRequest) error {
	return checkSource(r, decryptSource(q))
}

func decrypt(r *gate.Request, q *kms.DecryptRequest) (any, error) {
	s := decryptSource(q)
	k, err := sourceKey(r, s)
	if err != nil {
		return nil, err
	}
	if s.ignore {
		return nil, gate.OrDryRun(fits(k, s.a, s.context))
	}
	plaintext, m, err := open(r, k, s)
	if err != nil {
		return nil, err
	}
	if q.DryRun {
		secret.Wipe(plaintext)
		return nil, gate.ErrDryRun()
	}
	return &kms.DecryptAnswer{Plaintext: plaintext, KeyID: k.ARN, EncryptionAlgorithm: s.a, KeyMaterialID: materialID(k, m)}, nil
}

func checkReEncrypt(r *gate.Request, q *kms.ReEncryptRequest) error {
	return checkSource(r, reEncryptSource(q))
}

func reEncrypt(r *gate.Request, q *kms.ReEncryptRequest) (any, error) {
	s, a := reEncryptSource(q), algorithm(q.DestinationEncryptionAlgorithm)
	from, err := sourceKey(r, s)
	if err != nil {
		return nil, err
	}
	// The ciphertext is opened first: for one that does not open no managed key is made.
	var plaintext []byte
	var m kms.Material
	if s.ignore {
		err = fits(from, s.a, s.context)
	} else {
		plaintext, m, err = open(r, from, s)
		defer secret.Wipe(plaintext)
	}
	if err != nil {
		return nil, err
	}
	to, err := keyToSeal(r, r.Op.Action, a, q.DestinationEncryptionContext)
	if err != nil {
		return nil, err
	}
	if s.ignore {
		return nil, gate.OrDryRun(fits(to, a, q.DestinationEncryptionContext))
	}
	ciphertext, err := seal(r, to, a, q.DestinationEncryptionContext, plaintext)
	if err != nil {
		return nil, err
	}
	if q.DryRun {
		return nil, gate.ErrDryRun()
	}
	return &kms.ReEncryptAnswer{
		CiphertextBlob: ciphertext, KeyID: to.ARN, SourceKeyID: from.ARN,
		SourceEncryptionAlgorithm: s.a, DestinationEncryptionAlgorithm: a,
		SourceKeyMaterialID: materialID(from, m), DestinationKeyMaterialID: materialID(to, to.Current()),
	}, nil
}

func checkRandom(r *gate.Request, q *kms.GenerateRandomRequest) error {
	if q.NumberOfBytes == nil {
		return kms.Errorf(kms.CodeValidation, "NumberOfBytes is required.")
	}
	if id := q.CustomKeyStoreID; id != "" {
		return cmp.Or(validate.Named("StoreText").Refuse("customKeyStoreId", id), keys.ErrStores("leave CustomKeyStoreId out"))
	}
	r.NoteInt("numberOfBytes", *q.NumberOfBytes)
	return validate.Named("NumberOfBytes").Number("numberOfBytes", *q.NumberOfBytes)
}

func random(r *gate.Request, q *kms.GenerateRandomRequest) (any, error) {
	if err := r.AllowAll(); err != nil {
		return nil, err
	}
	plaintext := make([]byte, *q.NumberOfBytes)
	rand.Read(plaintext) // never fails: the runtime ends the process first
	return &kms.GenerateRandomAnswer{Plaintext: plaintext}, nil
}

// takeDestination and takeSource take the two keys of a request.
func takeDestination(r *gate.Request, _ *validate.Field, v reflect.Value) (err error) {
	r.Note("destinationKeyId", v.String())
	r.Key, err = r.ParseKey(v.String())
	return err
}

func takeSource(r *gate.Request, m *validate.Field, v reflect.Value) (err error) {
	r.Note(m.Name, v.String())
	_, err = r.ParseKey(v.String())
	return err
}
