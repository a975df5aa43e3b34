package crypto

import (
	"cmp"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"slices"
	"strconv"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/keys"
	"github.com/lockstep-kms/lockstep/service/material"
	"github.com/lockstep-kms/lockstep/service/validate"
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
		PublicKey []byte // DER public key of the derived key that signed
		// NotConvergent is set if the ciphertext is random although Vault's ciphertexts under the key were convergent.
		NotConvergent bool
	}
)

// ErrTooOld is the cause of a CodeKeyDisabled error when the key version is disabled but the key itself is not.
var ErrTooOld = errors.New("the version is below the minimum")

// Text returns v in Vault's text format, vault:vN:BASE64.
func (v Versioned) Text(e *base64.Encoding) string {
	text := append(make([]byte, 0, 256), kms.VaultPrefix...)
	text = append(strconv.AppendInt(text, int64(v.Version), 10), ':')
	return string(e.AppendEncode(text, v.Bytes))
}

// transitOperation is an operation of the Vault door in two steps, so that the items of a batch can share the first.
type transitOperation[Q any] struct {
	authorize func(*gate.Request, *Q) (*catalog.Key, error) // returns the request's key, authorized and usable
	apply     func(*gate.Request, *catalog.Key, *Q) (TransitAnswer, error)
	// details returns the audited parameters that depend on both the key and the request. It may be nil.
	details func(*catalog.Key, *Q) []audit.Pair
}

// serve serves a request that is not a batch.
func (o transitOperation[Q]) serve(r *gate.Request, q *Q) (any, error) {
	k, err := o.authorize(r, q)
	if err != nil {
		return nil, err
	}
	if o.details != nil {
		for _, p := range o.details(k, q) {
			r.ReplaceNote(p.Key, p.Value)
		}
	}
	answer, err := o.apply(r, k, q)
	return &answer, err
}

func transitHandlers(all map[*kms.Operation]*gate.Handler) {
	for op, o := range map[*kms.Operation]transitOperation[TransitRequest]{
		kms.OpEncrypt:                         {authorize: transitKey, apply: transitEncrypt},
		kms.OpDecrypt:                         {authorize: transitKey, apply: transitDecrypt},
		kms.OpReEncrypt:                       {authorize: transitRewrapKey, apply: transitRewrap},
		kms.OpGenerateDataKey:                 {authorize: transitKey, apply: transitDataKey},
		kms.OpGenerateDataKeyWithoutPlaintext: {authorize: transitKey, apply: transitDataKey},
	} {
		bindTransit(all[op], o, checkTransit, gate.Conditions(transitConditions))
	}
	for _, op := range []*kms.Operation{kms.OpSign, kms.OpVerify} {
		o := transitOperation[TransitSignRequest]{transitSigningKey, transitSignature, signatureDetails}
		bindTransit(all[op], o, nil, gate.RequestConditions(transitSignatureConditions))
	}
	for _, op := range []*kms.Operation{kms.OpGenerateMac, kms.OpVerifyMac} {
		o := transitOperation[TransitSignRequest]{transitSigningKey, transitMac, macDetails}
		bindTransit(all[op], o, nil, gate.RequestConditions(transitMacConditions))
	}
	all[kms.OpGetPublicKey].AddAlternate(gate.Read(nil, transitPublicKeys))
}

// bindTransit adds the single form and the batch form of o to an operation's handler.
func bindTransit[Q any, P transitMessage[Q]](h *gate.Handler, o transitOperation[Q],
	check func(*gate.Request, *Q) error, conditions gate.Option) {
	h.AddAlternate(gate.Read(check, o.serve, conditions))
	h.AddAlternate(gate.Read(nil, func(r *gate.Request, q *TransitBatch[Q]) (any, error) {
		return serveTransitBatch[Q, P](r, o, q)
	}, conditions))
}

func checkTransit(r *gate.Request, q *TransitRequest) error {
	if q.KeyVersion != 0 {
		r.NoteInt("keyVersion", q.KeyVersion)
	}
	return checkTransitSize(q.Plaintext, maxPlaintext(r))
}

// CheckSizes returns an error if the request exceeds a limit. A maxPlaintext of 0 means the default limit.
func (q *TransitRequest) CheckSizes(maxPlaintext int) error {
	if err := material.CheckContext(q.EncryptionContext); err != nil {
		return err
	}
	if q.NumberOfBytes != 0 {
		if err := validate.Named("NumberOfBytes").CheckNumber("numberOfBytes", q.NumberOfBytes); err != nil {
			return err
		}
	}
	return checkTransitSize(q.Plaintext, cmp.Or(maxPlaintext, defaultMaxPlaintext))
}

func checkTransitSize(plaintext []byte, limit int) error {
	if len(plaintext) > kms.MaxPlaintext {
		return kms.Errorf(kms.CodeValidation, "The plaintext is longer than %d bytes: encrypt it with a data key.",
			limit)
	}
	if len(plaintext) > limit {
		return kms.Errorf(kms.CodeValidation, "The plaintext is longer than %d bytes: encrypt it with a data key. "+
			"The setting limits.max_plaintext_bytes can allow up to %d.", limit, kms.MaxPlaintext)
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

// usableTransitKey is like usableKey, but accepts every purpose that the key has at the Vault door.
func usableTransitKey(r *gate.Request, context map[string]string) (*catalog.Key, error) {
	k, err := r.UseKey(r.Key, r.Op.Action, context)
	if err != nil {
		return nil, err
	}
	usage := k.Usage
	if k.ServesAtVaultDoor(r.Op.Usage) {
		usage = r.Op.Usage
	}
	return k, checkUsableAs(r, k, usage)
}

// transitKey returns the request's key, authorized and usable.
func transitKey(r *gate.Request, q *TransitRequest) (*catalog.Key, error) {
	k, err := usableTransitKey(r, q.EncryptionContext)
	if err != nil {
		return nil, err
	}
	r.ReplaceNote("encryptionAlgorithm", string(transitAlgorithm(k)))
	return k, nil
}

// transitRewrapKey is like transitKey, but also checks the permission to decrypt for a ReEncrypt.
func transitRewrapKey(r *gate.Request, q *TransitRequest) (*catalog.Key, error) {
	k, err := transitKey(r, q)
	if err != nil {
		return nil, err
	}
	return k, r.AllowKey(k, reEncryptFrom, r.Key.Alias, q.EncryptionContext)
}

// checkTransitContext returns an error if k needs a context and the request has none, or the other way round.
func checkTransitContext(k *catalog.Key, q *TransitRequest) error {
	if k.Derived() && q.EncryptionContext[kms.VaultContext] == "" {
		return errMissingContext()
	}
	return checkAlgorithm(k, transitAlgorithm(k), q.EncryptionContext)
}

func errMissingContext() error {
	return kms.Errorf(kms.CodeValidation,
		"missing 'context' for key derivation: the key is derived, so every request must include a context")
}

// errNoVersion returns the error for a version that a request names and k lacks.
func errNoVersion(r *gate.Request, k *catalog.Key, version int) error {
	if err := keys.CheckNotWaiting(k, version); err != nil {
		return err
	}
	switch {
	case version < k.MinDecryption:
		return errVersionTooOld(k)
	case k.Moved() && k.Spec != kms.SymmetricDefault && version < int(k.Materials[0].Version):
		return kms.Errorf(kms.CodeValidation, "Version %d was not migrated into this key: run "+
			"'lockstep migrate vault' again. An earlier migration may have imported the version as a "+
			"separate key, %s-v%[1]d.", version,
			kms.TransitName(r.Key.Alias))
	}
	return kms.Errorf(kms.CodeValidation, "The key has no version %d; its latest version is %d.", version,
		k.Current().Version)
}

// chosenVersion returns the version of k with which a request encrypts or signs, and its material. Version 0 selects
// the key's current version. A version above the current one is rejected, even if its material has already been
// imported for the next rotation.
func chosenVersion(r *gate.Request, k *catalog.Key, requested int) (uint32, *material.Key, error) {
	if err := keys.CheckArrived(r, k); err != nil {
		return 0, nil, err
	}
	latest := int(k.Current().Version)
	version := cmp.Or(requested, latest)
	entry, ok := k.MaterialVersion(uint32(version))
	switch {
	case !ok || version > latest:
		return 0, nil, errNoVersion(r, k, version)
	case version < k.MinDecryption:
		r.NoteMaterial(k, entry, gate.Refused)
	case requested != 0 && version >= k.MinEncryption:
		r.NoteMaterial(k, entry, gate.Requested)
	}

	if version < k.MinEncryption {
		return 0, nil, kms.Errorf(kms.CodeValidation, "Version %d is below the key's min_encryption_version, %d.",
			version, k.MinEncryption)
	}
	if version < k.MinDecryption {
		return 0, nil, errVersionTooOld(k)
	}
	m, err := materialOfVersion(r, k, uint32(version))
	return uint32(version), m, err
}

// openVersion is like decryptVersion, for the version in the prefix of a signature, an HMAC or an RSA ciphertext.
func openVersion(r *gate.Request, k *catalog.Key, version int, open func(*material.Key) ([]byte, error)) (
	[]byte, error) {
	if m, known := k.DecryptingMaterial(uint32(version)); !known || k.Announced != nil && m.ID == k.Announced.ID {
		return nil, errNoVersion(r, k, version)
	}
	plaintext, _, err := decryptVersion(r, k, uint32(version), open)
	return plaintext, err
}

func transitEncryptBytes(r *gate.Request, k *catalog.Key, q *TransitRequest, plaintext []byte) (
	answer TransitAnswer, err error) {
	if err := checkTransitContext(k, q); err != nil {
		return answer, err
	}
	if k.External != nil {
		if answer.Version = int(k.Current().Version); cmp.Or(q.KeyVersion, answer.Version) != answer.Version {
			return TransitAnswer{}, errNoVersion(r, k, q.KeyVersion)
		}
		answer.Bytes, err = encryptExternal(r, k, q.EncryptionContext, plaintext)
		return answer, err
	}
	version, m, err := chosenVersion(r, k, q.KeyVersion)
	if err != nil {
		return answer, err
	}
	answer.Version, answer.NotConvergent = int(version), k.Transit != nil && k.Transit.Convergent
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
	if err := checkTransitContext(k, q); err != nil {
		return nil, err
	}
	merged := func(m kms.Material) bool { return int(m.Version) == q.Ciphertext.Version }
	if q.Ciphertext.Version > int(k.Newest().Version) && !slices.ContainsFunc(k.Merged, merged) {
		return nil, kms.Errorf(kms.CodeValidation, "invalid ciphertext: version is too new")
	}
	if k.Spec != kms.SymmetricDefault {
		return openVersion(r, k, q.Ciphertext.Version, func(m *material.Key) ([]byte, error) {
			return m.DecryptOAEP(transitAlgorithm(k), q.Ciphertext.Bytes)
		})
	}
	s := decryptInput{ciphertext: q.Ciphertext.Bytes, key: q.KeyID, algorithm: transitAlgorithm(k),
		context: q.EncryptionContext, action: action}
	if h, err := material.ParseHeader(s.ciphertext); err != nil || h.KeyID != k.Raw {
		s.ciphertext = []byte(q.Ciphertext.Text(base64.StdEncoding))
	}
	plaintext, _, err := decryptWithKey(r, k, s)
	return plaintext, err
}

func transitEncrypt(r *gate.Request, k *catalog.Key, q *TransitRequest) (TransitAnswer, error) {
	return transitEncryptBytes(r, k, q, q.Plaintext)
}

func transitDecrypt(r *gate.Request, k *catalog.Key, q *TransitRequest) (TransitAnswer, error) {
	plaintext, err := transitDecryptBytes(r, k, q, r.Op.Action)
	return TransitAnswer{Plaintext: plaintext}, err
}

func transitRewrap(r *gate.Request, k *catalog.Key, q *TransitRequest) (TransitAnswer, error) {
	plaintext, err := transitDecryptBytes(r, k, q, reEncryptFrom)
	if err != nil {
		return TransitAnswer{}, err
	}
	defer secret.Wipe(plaintext)
	if err := checkReEncryptSize(len(plaintext)); err != nil {
		return TransitAnswer{}, err
	}
	return transitEncryptBytes(r, k, q, plaintext)
}

func transitDataKey(r *gate.Request, k *catalog.Key, q *TransitRequest) (TransitAnswer, error) {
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
