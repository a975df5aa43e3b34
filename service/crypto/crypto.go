// Package crypto implements the operations that use keys: encryption, signing, verification, key agreement and data key
// generation.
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

// reEncryptFrom is the permission that ReEncrypt needs on the source key. On the destination key it needs
// kms.OpReEncrypt.Action.
const reEncryptFrom = "kms:ReEncryptFrom"

// Bind registers the handlers of the operations that use keys. Call it after the other packages' Bind functions,
// because the external key store handlers extend some of their operations.
func Bind(t *gate.Table) {
	maps.Copy(t.Parsers, map[string]gate.FieldParser{
		"Encryption":     parseAlgorithm,
		"DestinationKey": parseDestinationKey,
		"SourceKey":      parseSourceKey,
		"Context":        parseContext,
		"Plaintext":      parsePlaintext,
		"MessageType":    parseMessageType,
		"DataKeySize":    parseDataKeySize,
		"TransitItems":   parseTransitItems,
	})
	cryptoHandlers(t.Handlers)
	dataKeyHandlers(t.Handlers)
	batchHandlers(t.Handlers)
	signHandlers(t.Handlers)
	xksHandlers(t.Handlers)
	transitHandlers(t.Handlers)
}

func cryptoHandlers(all map[*kms.Operation]*gate.Handler) {
	all[kms.OpEncrypt] = gate.Read(nil, encrypt, keys.CreatesManagedKey("kms:Encrypt"),
		gate.RequestConditions(encryptConditions))
	all[kms.OpDecrypt] = gate.Read(checkDecrypt, decrypt, gate.RequestConditions(decryptConditions))
	all[kms.OpReEncrypt] = gate.Read(checkReEncrypt, reEncrypt, keys.CreatesManagedKey("kms:ReEncryptTo"),
		gate.RequestConditions(reEncryptConditions))
	all[kms.OpGenerateRandom] = gate.Read(checkRandom, generateRandom)
}

func encryptConditions(_ *gate.Facts, q *kms.EncryptRequest, name string) (policy.Values, bool) {
	return algorithmCondition(name, q.EncryptionAlgorithm)
}

func decryptConditions(_ *gate.Facts, q *kms.DecryptRequest, name string) (policy.Values, bool) {
	return algorithmCondition(name, q.EncryptionAlgorithm)
}

// reEncryptConditions resolves the condition keys for the source key or the destination key of a ReEncrypt.
func reEncryptConditions(f *gate.Facts, q *kms.ReEncryptRequest, name string) (policy.Values, bool) {
	switch {
	case name == "kms:reencryptonsamekey" && f.Key != nil:
		return f.Cache(name, policy.One(strconv.FormatBool(onSameKey(f.Request, q))), true)
	case f.Action == reEncryptFrom:
		return algorithmCondition(name, q.SourceEncryptionAlgorithm)
	}
	return algorithmCondition(name, q.DestinationEncryptionAlgorithm)
}

func algorithmCondition(name string, a kms.EncryptionAlgorithm) (policy.Values, bool) {
	return gate.When(name, "kms:encryptionalgorithm", string(algorithmOrDefault(a)))
}

// onSameKey reports whether a ReEncrypt has the same source and destination key.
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
		ref, _ := r.ParseKey(q.SourceKeyID) // already validated
		from := find(ref)
		return from != nil && from.ARN == to.ARN
	}
	header, err := material.ParseHeader(q.CiphertextBlob)
	return err == nil && to.Raw == header.KeyID
}

// checkUsable returns nil if the key's state and usage allow the operation. It also records the key as used. For an
// asymmetric key, whose operations are slow, it waits for the caller's turn on a CPU core.
func checkUsable(r *gate.Request, k *catalog.Key) error { return checkUsableAs(r, k, k.Usage) }

// checkUsableAs is like checkUsable, for a key that counts as having the given usage.
func checkUsableAs(r *gate.Request, k *catalog.Key, usage kms.KeyUsage) error {
	state := r.KeyState(k)
	if err := kms.CheckState(r.Op.States, state, k.ARN); err != nil {
		if state == kms.StatePendingDeletion || state == kms.StatePendingReplicaDeletion {
			r.NotePendingDeletion(k)
		}
		if state == kms.StateUnavailable && k.External != nil {
			return kms.Errorf(kms.CodeInvalidState, "%s is unavailable. Its key store %s is not connected.", k.ARN,
				k.External.Store).Because(kms.ReasonKeyStore)
		}
		return err
	}
	if r.Op.Usage != "" && usage != r.Op.Usage {
		return kms.Errorf(kms.CodeInvalidKeyUsage, "%s key usage is %s which is not valid for %s.", k.ARN, k.Usage, r.Op.Name)
	}
	if r.Op.Used {
		r.NoteKeyUsed(k)
	}
	if isSlow(k) {
		return r.TakeTurn()
	}
	return nil
}

// isSlow reports whether k is asymmetric, so that using it takes much longer than a symmetric encryption.
func isSlow(k *catalog.Key) bool {
	return k.Spec != kms.SymmetricDefault && k.Usage != kms.GenerateVerifyMac
}

// errInvalidCiphertext returns the error that is used for every ciphertext that fails to decrypt.
func errInvalidCiphertext() error {
	_, err := material.ParseHeader(nil)
	return err
}

// errIncompatibleAlgorithm returns the error for an algorithm that the key spec does not support.
func errIncompatibleAlgorithm[A ~string](a A, s kms.KeySpec) error {
	return kms.Errorf(kms.CodeInvalidKeyUsage, "Algorithm %s is incompatible with key spec %s.", a, s)
}

// checkAlgorithm returns an error if the key does not support the encryption algorithm, or if the algorithm does not
// accept an encryption context.
func checkAlgorithm(k *catalog.Key, a kms.EncryptionAlgorithm, context map[string]string) error {
	spec, known := k.Spec.Spec()
	switch {
	case !known || !slices.Contains(spec.Encryption, a):
		return errIncompatibleAlgorithm(a, k.Spec)
	case a != kms.AlgorithmSymmetricDefault && len(context) > 0:
		return kms.Errorf(kms.CodeValidation, "An encryption context can be used with symmetric encryption keys only.")
	}
	return nil
}

// encryptWithKey encrypts with the current material of a key that passed checkUsable.
func encryptWithKey(r *gate.Request, k *catalog.Key, a kms.EncryptionAlgorithm, context map[string]string,
	plaintext []byte) ([]byte, error) {
	if err := checkAlgorithm(k, a, context); err != nil {
		return nil, err
	}
	if a != kms.AlgorithmSymmetricDefault && len(plaintext) > material.MaxOAEP(k.Spec, a) {
		return nil, kms.Errorf(kms.CodeValidation, "Algorithm %s and key spec %s cannot encrypt data larger than %d bytes.", a, k.Spec, material.MaxOAEP(k.Spec, a))
	}
	if k.External != nil {
		return encryptExternal(r, k, context, plaintext)
	}
	m, err := currentMaterial(r, k)
	if err != nil {
		return nil, err
	}
	if a == kms.AlgorithmSymmetricDefault {
		return m.Encrypt(nil, k.Raw, k.Current().Version, context, plaintext)
	}
	return m.EncryptOAEP(a, plaintext)
}

// decryptWithKey decrypts with a key that passed checkUsable. A symmetric ciphertext names the key version to use.
func decryptWithKey(r *gate.Request, k *catalog.Key, s decryptInput) ([]byte, kms.Material, error) {
	if err := checkAlgorithm(k, s.algorithm, s.context); err != nil {
		return nil, kms.Material{}, err
	}
	if s.algorithm != kms.AlgorithmSymmetricDefault {
		m, err := currentMaterial(r, k)
		if err != nil {
			return nil, kms.Material{}, err
		}
		plaintext, err := m.DecryptOAEP(s.algorithm, s.ciphertext)
		return plaintext, kms.Material{}, err
	}
	if s.isVaultText() {
		return decryptVaultText(r, k, s)
	}
	if k.External != nil {
		plaintext, err := decryptExternal(r, k, s)
		return plaintext, k.Current(), err
	}
	header, err := material.ParseHeader(s.ciphertext)
	if err != nil {
		return nil, kms.Material{}, err
	}
	return decryptVersion(r, k, header.KeyVersion, func(m *material.Key) ([]byte, error) {
		return m.Decrypt(nil, s.ciphertext, s.context)
	})
}

// keyForEncryption returns the request's key, after checking that the caller may encrypt with it and that it is usable.
// The key of an alias/aws/NAME alias is normally created on first use. Such keys are symmetric, so a request for
// another algorithm does not create one.
func keyForEncryption(r *gate.Request, action string, a kms.EncryptionAlgorithm, context map[string]string) (
	*catalog.Key, error) {
	k, err := r.UseKey(r.Key, action, context)
	if a != kms.AlgorithmSymmetricDefault {
		err = gate.WithoutCreate(err)
	}
	if err == nil {
		err = checkUsable(r, k)
	}
	return k, err
}

func parsePlaintext(r *gate.Request, _ *validate.Field, v reflect.Value) error {
	return checkPlaintext(r, v.Len())
}

func parseContext(r *gate.Request, m *validate.Field, v reflect.Value) error {
	context := v.Interface().(map[string]string)
	if err := material.CheckContext(context); err != nil {
		return err // An oversized context is left out of the audit record.
	}
	r.NoteMap(m.Name, auditedContext(context))
	return nil
}

// algorithmOrDefault replaces an empty algorithm with the symmetric default.
func algorithmOrDefault(a kms.EncryptionAlgorithm) kms.EncryptionAlgorithm {
	return cmp.Or(a, kms.AlgorithmSymmetricDefault)
}

func parseAlgorithm(r *gate.Request, m *validate.Field, v reflect.Value) error {
	if v.IsZero() {
		r.Note(m.Name, string(kms.AlgorithmSymmetricDefault))
		return nil
	}
	r.Note(m.Name, kms.Printable(v.String()))
	return m.Shape.CheckText(m.Name, v.String())
}

func encrypt(r *gate.Request, q *kms.EncryptRequest) (any, error) {
	a := algorithmOrDefault(q.EncryptionAlgorithm)
	k, err := keyForEncryption(r, r.Op.Action, a, q.EncryptionContext)
	if err != nil {
		return nil, err
	}
	ciphertext, err := encryptWithKey(r, k, a, q.EncryptionContext, q.Plaintext)
	if err != nil {
		return nil, err
	}
	if q.DryRun {
		return nil, gate.ErrDryRun()
	}
	return &kms.EncryptAnswer{CiphertextBlob: ciphertext, KeyID: k.ARN, EncryptionAlgorithm: a,
		KeyVersion: keyVersion(k, k.Current())}, nil
}

// decryptInput is a ciphertext together with the request's parameters for decrypting it.
type decryptInput struct {
	ciphertext       []byte
	key              string // empty if the request names no key
	algorithm        kms.EncryptionAlgorithm
	context          map[string]string
	action           string // action to authorize on the key
	ignoreCiphertext bool   // set if a dry run ignores the ciphertext
}

func decryptSource(q *kms.DecryptRequest) decryptInput {
	return decryptInput{q.CiphertextBlob, q.KeyID, algorithmOrDefault(q.EncryptionAlgorithm), q.EncryptionContext,
		kms.OpDecrypt.Action, len(q.DryRunModifiers) > 0}
}

func reEncryptSource(q *kms.ReEncryptRequest) decryptInput {
	return decryptInput{q.CiphertextBlob, q.SourceKeyID, algorithmOrDefault(q.SourceEncryptionAlgorithm),
		q.SourceEncryptionContext, reEncryptFrom, len(q.DryRunModifiers) > 0}
}

// checkDecryptInput rejects data that is not a ciphertext. A symmetric ciphertext names its key. For any other
// ciphertext, the request must name the key.
func checkDecryptInput(r *gate.Request, s decryptInput) error {
	switch {
	case s.ignoreCiphertext && !r.DryRun:
		return validate.Errorf(kms.CodeValidation, "{DryRunModifiers} requires {DryRun}.")
	case s.ignoreCiphertext && s.key == "":
		return kms.Errorf(kms.CodeValidation, "A key is required when IGNORE_CIPHERTEXT is set.")
	case s.ignoreCiphertext && len(s.ciphertext) == 0:
		return nil
	}
	highest := maxCiphertext(r)
	if s.isVaultText() {
		return checkVaultText(s, highest)
	}
	if err := (&validate.Shape{Min: 1, Max: highest}).CheckLength("ciphertextBlob", len(s.ciphertext)); err != nil {
		return err
	}
	switch {
	case s.algorithm != kms.AlgorithmSymmetricDefault && s.key == "":
		return kms.Errorf(kms.CodeValidation,
			"A key is required: ciphertexts of algorithm %s do not identify their key.",
			s.algorithm)
	case s.algorithm != kms.AlgorithmSymmetricDefault, s.ignoreCiphertext:
		return nil
	}

	_, err := material.ParseHeader(s.ciphertext)
	if err != nil && slices.Contains([]int{2048, 3072, 4096}, 8*len(s.ciphertext)) { // the sizes of RSA keys
		return errNoAlgorithm(r, s).WithCause(validate.ErrNoAlgorithm)
	}
	return err
}

// errNoAlgorithm explains a ciphertext that looks like RSA, but was sent as a symmetric one. Only a caller who may
// decrypt with the named key learns its spec.
func errNoAlgorithm(r *gate.Request, s decryptInput) *kms.Error {
	if ref, err := r.ParseKey(s.key); err == nil {
		k, err := r.UseKey(ref, s.action, s.context)
		r.TakeResource() // The audit record must not reveal the key either.
		if err == nil && k.Usage == kms.EncryptDecrypt && k.Spec != kms.SymmetricDefault {
			return kms.Errorf(kms.CodeInvalidCiphertext, "The encryption algorithm of the ciphertext is missing. "+
				"For an %s key, specify the algorithm that encrypted it, such as RSAES_OAEP_SHA_256.", k.Spec)
		}
	}

	return kms.Errorf(kms.CodeInvalidCiphertext, "The ciphertext is not valid: it was modified, or is an RSA "+
		"ciphertext. An RSA ciphertext needs its key and encryption algorithm, and cannot be part of a batch.")
}

// sourceKey returns the authorized key that decrypts a ciphertext. A symmetric ciphertext names its key, so the request
// may omit the key. If the request names a key, the two must match. If it omits the key, a missing key and a forbidden
// key give the same error.
func sourceKey(r *gate.Request, s decryptInput) (*catalog.Key, error) {
	var header material.Header
	if s.algorithm == kms.AlgorithmSymmetricDefault && !s.ignoreCiphertext {
		header, _ = material.ParseHeader(s.ciphertext) // already validated
	}
	if s.key != "" {
		ref, err := r.ParseKey(s.key)
		if err != nil {
			return nil, err
		}
		k, err := r.UseKey(ref, s.action, s.context)
		err = gate.WithoutCreate(err) // Do not create a missing key: it cannot have encrypted the ciphertext.
		if err == nil && header != (material.Header{}) && k.Raw != header.KeyID {
			err = kms.Errorf(kms.CodeIncorrectKey, "The key ID in the request does not identify a CMK that can perform this operation.")
		}
		if err == nil {
			err = checkUsable(r, k)
		}
		return k, err
	}
	// Check the grant tokens first, so that the error for a bad token does not reveal whether the key exists.
	if err := r.CheckGrantTokens(); err != nil {
		return nil, err
	}
	k, err := r.View.Key(r.Scope, header.KeyID)
	if errors.Is(err, catalog.ErrNotFound) {
		if foreign := r.View.KeyAnywhere(r.Scope.Region, header.KeyID); foreign != nil &&
			r.RequireEnabledAccount(foreign.Scope.Account) == nil {
			k, err = foreign, nil
		}
	}
	if err == nil {
		if k.Scope.Account == r.Scope.Account {
			r.NoteResource(k.ARN, gate.TypeKey)
		}
		err = r.AllowKey(k, s.action, "", s.context)
		if err == nil && k.Scope.Account != r.Scope.Account {
			r.NoteResource(k.ARN, gate.TypeKey)
		}
	}
	if code := kms.CodeOf(gate.NotFound(err, "")); code == kms.CodeNotFound || code == kms.CodeAccessDenied {
		err = kms.Errorf(kms.CodeAccessDenied, "The ciphertext refers to a customer master key that does not exist, does not exist in this region, or you are not allowed to access.")
	}
	if err == nil {
		err = checkUsable(r, k)
	}
	return k, err
}

func checkDecrypt(r *gate.Request, q *kms.DecryptRequest) error {
	return checkDecryptInput(r, decryptSource(q))
}

func decrypt(r *gate.Request, q *kms.DecryptRequest) (any, error) {
	s := decryptSource(q)
	k, err := sourceKey(r, s)
	if err != nil {
		return nil, err
	}
	if s.ignoreCiphertext {
		return nil, gate.OrDryRun(checkAlgorithm(k, s.algorithm, s.context))
	}
	plaintext, m, err := decryptWithKey(r, k, s)
	if err != nil {
		return nil, err
	}
	if q.DryRun {
		secret.Wipe(plaintext)
		return nil, gate.ErrDryRun()
	}
	return &kms.DecryptAnswer{Plaintext: plaintext, KeyID: k.ARN, EncryptionAlgorithm: s.algorithm,
		KeyMaterialID: materialID(k, m), KeyVersion: keyVersion(k, m)}, nil
}

func checkReEncrypt(r *gate.Request, q *kms.ReEncryptRequest) error {
	dropsContext := len(q.SourceEncryptionContext) > 0 && q.DestinationEncryptionContext == nil
	if dropsContext && algorithmOrDefault(q.DestinationEncryptionAlgorithm) == kms.AlgorithmSymmetricDefault {
		return kms.Errorf(kms.CodeValidation, "The new ciphertext would have no encryption context. Set "+
			"destination_encryption_context to the source context to keep it, or to {} to drop it.")
	}
	return checkDecryptInput(r, reEncryptSource(q))
}

func reEncrypt(r *gate.Request, q *kms.ReEncryptRequest) (any, error) {
	s, a := reEncryptSource(q), algorithmOrDefault(q.DestinationEncryptionAlgorithm)
	from, err := sourceKey(r, s)
	if err != nil {
		return nil, err
	}
	// Decrypt first. Looking up the destination may create its key (for alias/aws/NAME), and a request with an invalid
	// ciphertext must not create a key.
	var plaintext []byte
	var m kms.Material
	if s.ignoreCiphertext {
		err = checkAlgorithm(from, s.algorithm, s.context)
	} else {
		plaintext, m, err = decryptWithKey(r, from, s)
		defer secret.Wipe(plaintext)
	}
	if err == nil {
		err = checkReEncryptSize(len(plaintext))
	}
	if err != nil {
		return nil, err
	}
	to, err := keyForEncryption(r, r.Op.Action, a, q.DestinationEncryptionContext)
	if err != nil {
		return nil, err
	}
	if s.ignoreCiphertext {
		return nil, gate.OrDryRun(checkAlgorithm(to, a, q.DestinationEncryptionContext))
	}
	ciphertext, err := encryptWithKey(r, to, a, q.DestinationEncryptionContext, plaintext)
	if err != nil {
		return nil, err
	}
	if q.DryRun {
		return nil, gate.ErrDryRun()
	}
	return &kms.ReEncryptAnswer{
		CiphertextBlob: ciphertext, KeyID: to.ARN, SourceKeyID: from.ARN,
		SourceEncryptionAlgorithm: s.algorithm, DestinationEncryptionAlgorithm: a,
		SourceKeyMaterialID: materialID(from, m), DestinationKeyMaterialID: materialID(to, to.Current()),
		KeyVersion: keyVersion(to, to.Current()),
	}, nil
}

func checkRandom(r *gate.Request, q *kms.GenerateRandomRequest) error {
	if q.NumberOfBytes == nil {
		return validate.Errorf(kms.CodeValidation, "{NumberOfBytes} is required.")
	}
	if id := q.CustomKeyStoreID; id != "" {
		return cmp.Or(validate.Named("StoreText").CheckText("customKeyStoreId", id),
			error(validate.Errorf(kms.CodeUnsupported,
				"Custom key stores cannot generate random bytes. Omit {CustomKeyStoreId}.")))
	}
	r.NoteInt("numberOfBytes", *q.NumberOfBytes)
	return validate.Named("NumberOfBytes").CheckNumber("numberOfBytes", *q.NumberOfBytes)
}

func generateRandom(r *gate.Request, q *kms.GenerateRandomRequest) (any, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	plaintext := make([]byte, *q.NumberOfBytes)
	rand.Read(plaintext) // rand.Read never returns an error; it crashes the process instead.
	return &kms.GenerateRandomAnswer{Plaintext: plaintext}, nil
}

// parseDestinationKey parses the destination key of a ReEncrypt request into r.Key.
func parseDestinationKey(r *gate.Request, _ *validate.Field, v reflect.Value) (err error) {
	r.Note("destinationKeyId", v.String())
	r.Key, err = r.ParseKey(v.String())
	return err
}

// parseSourceKey validates the identifier of the key that decrypts the request's ciphertext.
func parseSourceKey(r *gate.Request, m *validate.Field, v reflect.Value) (err error) {
	r.Note(m.Name, v.String())
	_, err = r.ParseKey(v.String())
	return err
}
