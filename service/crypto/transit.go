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

// Vault's clients name key versions, and leave the algorithm to the key. So their door has messages of its own for the ordinary
// operations. Rights, condition keys, states, audit records and the bytes that come out are the same as at every door.
type (
	// TransitRequest is for Encrypt, Decrypt, ReEncrypt (within one key) and GenerateDataKey with and without plaintext.
	TransitRequest struct {
		KeyID             string            `is:"required,Key"`
		EncryptionContext map[string]string `is:"Context"`
		KeyVersion        int               // that encrypts; 0: the latest
		Plaintext         kms.Sensitive     // may be empty
		NumberOfBytes     int               `is:"noted,NumberOfBytes"` // of a data key
		Ciphertext        Versioned
	}

	// Versioned is a ciphertext, signature or HMAC with the key version that made it.
	Versioned struct {
		Version int
		Bytes   []byte
	}

	// TransitAnswer has what the operation made.
	TransitAnswer struct {
		Versioned
		Plaintext kms.Sensitive
	}
)

// ErrTooOld is the cause of CodeKeyDisabled when only the version is disabled.
var ErrTooOld = errors.New("the version is below the minimum")

// Text returns Vault's form, vault:vN:BASE64.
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
		all[op].Or(gate.Read(checkTransit, read, gate.Conditions(ofTransit)))
	}
	for _, op := range []*kms.Operation{kms.OpSign, kms.OpVerify} {
		all[op].Or(gate.Read(nil, transitSignature, gate.RequestConditions(ofTransitSignature)))
	}
	for _, op := range []*kms.Operation{kms.OpGenerateMac, kms.OpVerifyMac} {
		all[op].Or(gate.Read(nil, transitMac, gate.Conditions(ofTransitMac)))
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

// transitAlgorithm is the one that Vault uses with such a key. A key that does not exist would be made symmetric.
func transitAlgorithm(k *catalog.Key) kms.EncryptionAlgorithm {
	if k == nil || k.Spec == kms.SymmetricDefault {
		return kms.AlgorithmSymmetricDefault
	}
	return kms.RSAESOAEPSHA256
}

func ofTransit(f *gate.Facts, name string) (policy.Values, bool) {
	if name == "kms:reencryptonsamekey" && f.Request.Op == kms.OpReEncrypt {
		return gate.One("true")
	}
	return ofAlgorithm(name, transitAlgorithm(f.Key))
}

// noteChosen records a parameter that depends on the key. The last decision of a request counts.
func noteChosen[T ~string](r *gate.Request, name string, value T) {
	r.ReplaceNote(name, string(value))
}

// transitKey returns the request's key, authorized and ready.
func transitKey(r *gate.Request, q *TransitRequest) (*catalog.Key, error) {
	k, err := r.UseKey(r.Key, r.Op.Action, q.EncryptionContext)
	if err == nil {
		err = ready(r, k)
	}
	if err != nil {
		return nil, err
	}
	noteChosen(r, "encryptionAlgorithm", transitAlgorithm(k))
	if k.Derived() && q.EncryptionContext[kms.VaultContext] == "" {
		return nil, kms.Errorf(kms.CodeValidation, "missing 'context' for key derivation: the key is derived, so every use needs one")
	}
	return k, fits(k, transitAlgorithm(k), q.EncryptionContext)
}

// chosenVersion returns the version that a request names, or the latest. Material that awaits its rotation cannot be named.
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

func transitSeal(r *gate.Request, k *catalog.Key, q *TransitRequest, plaintext []byte) (*TransitAnswer, error) {
	version, err := chosenVersion(r, k, q.KeyVersion)
	if err != nil {
		return nil, err
	}
	if int(version) < k.MinEncryption {
		return nil, kms.Errorf(kms.CodeValidation, "Version %d is below the key's min_encryption_version, %d.", version, k.MinEncryption)
	}
	m, err := openedMaterial(r, k, version)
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

// transitOpen decrypts. A symmetric ciphertext of ours names its version itself, and that counts: other doors do not tell which
// number belongs in the prefix. Any other may be one that Vault made before the key was moved.
func transitOpen(r *gate.Request, k *catalog.Key, q *TransitRequest, action string) ([]byte, error) {
	_, known := k.DecryptingMaterial(uint32(q.Ciphertext.Version))
	if q.Ciphertext.Version > int(k.Current().Version) && (!known || len(k.Merged) == 0) {
		return nil, kms.Errorf(kms.CodeValidation, "invalid ciphertext: version is too new")
	}
	if k.Spec != kms.SymmetricDefault {
		if _, err := chosenVersion(r, k, q.Ciphertext.Version); err != nil {
			return nil, err
		}
	}
	s := source{ciphertext: q.Ciphertext.Bytes, key: q.KeyID, a: transitAlgorithm(k), context: q.EncryptionContext, action: action}
	if h, err := material.ParseHeader(s.ciphertext); s.a == kms.AlgorithmSymmetricDefault && (err != nil || h.KeyID != k.Raw) {
		s.ciphertext = []byte(q.Ciphertext.Text(base64.StdEncoding))
	}
	plaintext, _, err := open(r, k, s)
	return plaintext, err
}

func transitEncrypt(r *gate.Request, q *TransitRequest) (any, error) {
	k, err := transitKey(r, q)
	if err != nil {
		return nil, err
	}
	return transitSeal(r, k, q, q.Plaintext)
}

func transitDecrypt(r *gate.Request, q *TransitRequest) (any, error) {
	k, err := transitKey(r, q)
	if err != nil {
		return nil, err
	}
	plaintext, err := transitOpen(r, k, q, r.Op.Action)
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
	plaintext, err := transitOpen(r, k, q, reEncryptFrom)
	if err != nil {
		return nil, err
	}
	defer secret.Wipe(plaintext)
	if err := checkTransitSize(r, plaintext); err != nil { // Vault's own ciphertexts may hold more than other doors would decrypt
		return nil, err
	}
	return transitSeal(r, k, q, plaintext)
}

func transitDataKey(r *gate.Request, q *TransitRequest) (any, error) {
	k, err := transitKey(r, q)
	if err != nil {
		return nil, err
	}
	plaintext := make([]byte, q.NumberOfBytes)
	rand.Read(plaintext) // never fails: the runtime ends the process first
	answer, err := transitSeal(r, k, q, plaintext)
	if err != nil || r.Op == kms.OpGenerateDataKeyWithoutPlaintext {
		secret.Wipe(plaintext)
		return answer, err
	}
	answer.Plaintext = plaintext
	return answer, nil
}
