package crypto

import (
	"cmp"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"

	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/material"
)

// Vault's clients name key versions and let the key determine the algorithm, so the Vault door uses its own messages
// for the ordinary operations. Permissions, condition keys, key states, audit records and output bytes are the same as
// at every other door.
type (
	// TransitRequest is the Vault door's request for Encrypt, Decrypt, ReEncrypt (within one key), GenerateDataKey and
	// GenerateDataKeyWithoutPlaintext.
	TransitRequest struct {
		KeyID             string            `is:"required,Key"`
		EncryptionContext map[string]string `is:"Context"`
		KeyVersion        int               // version to encrypt with; 0 for the latest
		Plaintext         kms.Sensitive     // may be empty
		NumberOfBytes     int               `is:"noted,NumberOfBytes"` // length of a data key
		Ciphertext        Versioned
	}

	// Versioned is a ciphertext, signature or HMAC with the key version that made it.
	Versioned struct {
		Version int
		Bytes   []byte
	}

	// TransitAnswer carries the result of a transit operation.
	TransitAnswer struct {
		Versioned
		Plaintext kms.Sensitive
	}
)

// ErrTooOld is the cause of a CodeKeyDisabled error when the key version is disabled but the key itself is not.
var ErrTooOld = errors.New("the version is below the minimum")

// Text returns v in Vault's text format, vault:vN:BASE64.
func (v Versioned) Text(e *base64.Encoding) string {
	return fmt.Sprintf("%s%d:%s", kms.VaultPrefix, v.Version, e.EncodeToString(v.Bytes))
}

func transitHandlers(all map[*kms.Operation]*gate.Handler) {
	for op, read := range map[*kms.Operation]func(*gate.Request, *TransitRequest) (any, error){
		kms.OpEncrypt:                         transitEncrypt,
		kms.OpDecrypt:                         transitDecrypt,
		kms.OpReEncrypt:                       transitRewrap,
		kms.OpGenerateDataKey:                 transitDataKey,
		kms.OpGenerateDataKeyWithoutPlaintext: transitDataKey,
	} {
		all[op].AddAlternate(gate.Read(checkTransit, read, gate.Conditions(transitConditions)))
	}
	for _, op := range []*kms.Operation{kms.OpSign, kms.OpVerify} {
		all[op].AddAlternate(gate.Read(nil, transitSignature, gate.RequestConditions(transitSignatureConditions)))
	}
	for _, op := range []*kms.Operation{kms.OpGenerateMac, kms.OpVerifyMac} {
		all[op].AddAlternate(gate.Read(nil, transitMac, gate.Conditions(transitMacConditions)))
	}
}

func checkTransit(r *gate.Request, q *TransitRequest) error {
	if q.KeyVersion != 0 {
		r.NoteInt("keyVersion", q.KeyVersion)
	}
	return checkTransitSize(r, q.Plaintext)
}

func checkTransitSize(r *gate.Request, plaintext []byte) error {
	if len(plaintext) > maxPlaintext(r) {
		return kms.Errorf(kms.CodeValidation, "The plaintext is longer than %d bytes: encrypt it with a data key, or raise limits.max_plaintext_bytes.", maxPlaintext(r))
	}
	return nil
}

// transitAlgorithm returns the encryption algorithm that Vault uses with k. A nil key counts as symmetric, because a
// missing key would be created as a symmetric key.
func transitAlgorithm(k *catalog.Key) kms.EncryptionAlgorithm {
	if k == nil || k.Spec == kms.SymmetricDefault {
		return kms.AlgorithmSymmetricDefault
	}
	return kms.RSAESOAEPSHA256
}

func transitConditions(f *gate.Facts, name string) (policy.Values, bool) {
	if name == "kms:reencryptonsamekey" && f.Request.Op == kms.OpReEncrypt {
		return gate.One("true")
	}
	return algorithmCondition(name, transitAlgorithm(f.Key))
}

// replaceNote sets a parameter of the audit record. It replaces any earlier value, because the gate may run a handler
// more than once for the same request.
func replaceNote[T ~string](r *gate.Request, name string, value T) {
	r.ReplaceNote(name, string(value))
}

// transitKey returns the request's key, authorized and usable.
func transitKey(r *gate.Request, q *TransitRequest) (*catalog.Key, error) {
	k, err := r.UseKey(r.Key, r.Op.Action, q.EncryptionContext)
	if err == nil {
		err = checkUsable(r, k)
	}
	if err != nil {
		return nil, err
	}
	replaceNote(r, "encryptionAlgorithm", transitAlgorithm(k))
	if k.Derived() && q.EncryptionContext[kms.VaultContext] == "" {
		return nil, kms.Errorf(kms.CodeValidation, "missing 'context' for key derivation: the key is derived, so every use needs one")
	}
	return k, checkAlgorithm(k, transitAlgorithm(k), q.EncryptionContext)
}

// chosenVersion validates the key version that a request names and returns it. Version 0 selects the key's current
// version. A higher version is rejected, even if its material has already been imported for the next rotation.
func chosenVersion(r *gate.Request, k *catalog.Key, version int) (uint32, error) {
	latest := int(k.Current().Version)
	version = cmp.Or(version, latest)
	if k.Moved() && k.Spec != kms.SymmetricDefault && version < latest {
		return 0, kms.Errorf(kms.CodeValidation, "This key is version %d of the key in Vault. If version %d was moved, it is the key %s-v%[2]d.",
			latest, version, kms.TransitName(r.Key.Alias))
	}
	if _, ok := k.MaterialVersion(uint32(version)); !ok || version > latest {
		return 0, kms.Errorf(kms.CodeValidation, "The key has no version %d; its latest version is %d.", version, latest)
	}
	return uint32(version), nil
}

func transitEncryptBytes(r *gate.Request, k *catalog.Key, q *TransitRequest, plaintext []byte) (*TransitAnswer, error) {
	version, err := chosenVersion(r, k, q.KeyVersion)
	if err != nil {
		return nil, err
	}
	if int(version) < k.MinEncryption {
		return nil, kms.Errorf(kms.CodeValidation, "Version %d is below the key's min_encryption_version, %d.", version, k.MinEncryption)
	}
	m, err := materialOfVersion(r, k, version)
	if err != nil {
		return nil, err
	}
	answer := &TransitAnswer{Versioned: Versioned{Version: int(version)}}
	if a := transitAlgorithm(k); a == kms.AlgorithmSymmetricDefault {
		answer.Bytes, err = m.Encrypt(nil, k.Raw, version, q.EncryptionContext, plaintext)
	} else {
		answer.Bytes, err = m.EncryptOAEP(a, plaintext)
	}
	return answer, err
}

// transitDecryptBytes decrypts the request's ciphertext.
//
// A symmetric Lockstep ciphertext is decrypted with the key version in its own header, not with the N of its vault:vN:
// prefix. A caller who got the ciphertext from another API was never told the right N. Any other symmetric ciphertext
// is treated as one that Vault produced before the key was migrated.
func transitDecryptBytes(r *gate.Request, k *catalog.Key, q *TransitRequest, action string) ([]byte, error) {
	_, known := k.DecryptingMaterial(uint32(q.Ciphertext.Version))
	if q.Ciphertext.Version > int(k.Current().Version) && (!known || len(k.Merged) == 0) {
		return nil, kms.Errorf(kms.CodeValidation, "invalid ciphertext: version is too new")
	}
	if k.Spec != kms.SymmetricDefault {
		if _, err := chosenVersion(r, k, q.Ciphertext.Version); err != nil {
			return nil, err
		}
	}
	s := decryptInput{ciphertext: q.Ciphertext.Bytes, key: q.KeyID, algorithm: transitAlgorithm(k),
		context: q.EncryptionContext, action: action}
	if h, err := material.ParseHeader(s.ciphertext); s.algorithm == kms.AlgorithmSymmetricDefault &&
		(err != nil || h.KeyID != k.Raw) {
		s.ciphertext = []byte(q.Ciphertext.Text(base64.StdEncoding))
	}
	plaintext, _, err := decryptWithKey(r, k, s)
	return plaintext, err
}

func transitEncrypt(r *gate.Request, q *TransitRequest) (any, error) {
	k, err := transitKey(r, q)
	if err != nil {
		return nil, err
	}
	return transitEncryptBytes(r, k, q, q.Plaintext)
}

func transitDecrypt(r *gate.Request, q *TransitRequest) (any, error) {
	k, err := transitKey(r, q)
	if err != nil {
		return nil, err
	}
	plaintext, err := transitDecryptBytes(r, k, q, r.Op.Action)
	return &TransitAnswer{Plaintext: plaintext}, err
}

func transitRewrap(r *gate.Request, q *TransitRequest) (any, error) {
	k, err := transitKey(r, q)
	if err == nil {
		err = r.AllowKey(k, reEncryptFrom, r.Key.Alias, q.EncryptionContext)
	}
	if err != nil {
		return nil, err
	}
	plaintext, err := transitDecryptBytes(r, k, q, reEncryptFrom)
	if err != nil {
		return nil, err
	}
	defer secret.Wipe(plaintext)
	// A ciphertext that Vault produced may hold more plaintext than Lockstep's limit. The other APIs would refuse to
	// decrypt the re-encrypted result.
	if err := checkTransitSize(r, plaintext); err != nil {
		return nil, err
	}
	return transitEncryptBytes(r, k, q, plaintext)
}

func transitDataKey(r *gate.Request, q *TransitRequest) (any, error) {
	k, err := transitKey(r, q)
	if err != nil {
		return nil, err
	}
	plaintext := make([]byte, q.NumberOfBytes)
	rand.Read(plaintext) // rand.Read never returns an error; it crashes the process instead.
	answer, err := transitEncryptBytes(r, k, q, plaintext)
	if err != nil || r.Op == kms.OpGenerateDataKeyWithoutPlaintext {
		secret.Wipe(plaintext)
		return answer, err
	}
	answer.Plaintext = plaintext
	return answer, nil
}
