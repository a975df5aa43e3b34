package crypto

import (
	"cmp"
	"crypto"
	"crypto/rsa"
	"encoding/base64"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/material"
)

// TransitSignRequest is the Vault door's request for Sign, Verify, GenerateMac and VerifyMac. The response is a
// TransitAnswer.
type TransitSignRequest struct {
	KeyID      string `is:"required,Key"`
	KeyVersion int    // 0 for the latest version
	Input      kms.Sensitive
	Proof      []byte // the signature or HMAC to verify
	// EncryptionContext holds only kms.VaultContext, the context of a derived Ed25519 key.
	EncryptionContext map[string]string `is:"Context"`
	// Hash is a hash or NoHash. Zero selects SHA-256, except that an HMAC key has its own hash.
	Hash       crypto.Hash
	Prehashed  bool
	PKCS1      bool // use PKCS #1 v1.5 instead of PSS for RSA
	SaltLength int  // as in rsa.PSSOptions
	JWS        bool // use the kms.SignatureRaw format for ECDSA
}

// NoHash is Vault's hash algorithm "none": a PKCS #1 v1.5 signature of the input as it is.
const NoHash = ^crypto.Hash(0)

// hashName returns the end of the name of an algorithm with the hash, such as SHA_256, in AWS's style.
func hashName(h crypto.Hash) string {
	if h == NoHash {
		return "NONE"
	}
	return strings.Replace(h.String(), "-", "_", 1)
}

func (q *TransitSignRequest) hash() crypto.Hash { return cmp.Or(q.Hash, crypto.SHA256) }

// ecdsaHashes maps each ECDSA algorithm to its hash. Each curve has exactly one algorithm.
var ecdsaHashes = map[kms.SigningAlgorithm]crypto.Hash{kms.ECDSASHA256: crypto.SHA256, kms.ECDSASHA384: crypto.SHA384, kms.ECDSASHA512: crypto.SHA512}

// signingParams translates Vault's signing options into the equivalent signing algorithm and message type of AWS KMS.
func (q *TransitSignRequest) signingParams(k *catalog.Key) (kms.SigningAlgorithm, kms.MessageType) {
	spec, known := k.Spec.Spec()
	if !known || len(spec.Signing) == 0 {
		return "", kms.MessageRaw
	}
	a, digest := spec.Signing[0], false
	if own, isECDSA := ecdsaHashes[a]; isECDSA {
		digest = q.Prehashed || own != q.hash()
	} else if slices.Contains(spec.Signing, kms.RSASSAPSSSHA256) {
		padding := "PSS"
		if q.PKCS1 {
			padding = "PKCS1_V1_5"
		}
		a, digest = kms.SigningAlgorithm("RSASSA_"+padding+"_"+hashName(q.hash())), q.Prehashed
	}
	if digest {
		return a, kms.MessageDigest
	}
	return a, kms.MessageRaw
}

func transitSignatureConditions(f *gate.Facts, q *TransitSignRequest, name string) (policy.Values, bool) {
	if f.Key == nil {
		return policy.Values{}, false
	}
	a, t := q.signingParams(f.Key)
	return signingConditions(name, a, t)
}

func (q *TransitSignRequest) digest() []byte {
	if q.Prehashed {
		return q.Input
	}
	h := q.hash().New()
	h.Write(q.Input)
	return h.Sum(nil)
}

func isRSASignature(a kms.SigningAlgorithm) bool { return strings.HasPrefix(string(a), "RSASSA_") }

// message returns the bytes to sign or verify: the raw input or its digest. For RSA it is always the digest.
func (q *TransitSignRequest) message(a kms.SigningAlgorithm, t kms.MessageType, verifying bool) ([]byte, error) {
	own, isECDSA := ecdsaHashes[a]
	switch isRSA := isRSASignature(a); {
	case q.Hash == NoHash && !(isRSA && q.PKCS1 && q.Prehashed):
		return nil, kms.Errorf(kms.CodeValidation,
			"hash_algorithm=none needs an RSA key, prehashed=true and signature_algorithm=pkcs1v15.")
	case !verifying && (q.Hash == NoHash || q.Hash == crypto.SHA1):
		return nil, kms.Errorf(kms.CodeValidation, "A new signature needs a SHA-2 or SHA-3 hash, such as sha2-256.")
	case q.Hash == NoHash:
		return q.Input, nil
	case t == kms.MessageRaw && !isRSA:
		// For Ed25519, Vault signs the input unchanged even if it is marked as prehashed. The exception is prehashed
		// SHA-512, which means Ed25519ph.
		if q.Prehashed && (a != kms.Ed25519SHA512 || q.Hash == crypto.SHA512) {
			return nil, kms.Errorf(kms.CodeUnsupported,
				"This key type signs the full message. Send the message without prehashed.")
		}
		return q.Input, nil
	}
	if err := material.CheckHash(q.Hash); err != nil {
		return nil, err
	}
	digest := q.digest()
	// Vault made ECDSA signatures of a prehashed input whatever hash the request named.
	anyLength := verifying && isECDSA && len(digest) >= crypto.SHA1.Size() && len(digest) <= crypto.SHA512.Size()
	if len(digest) != q.hash().Size() && !anyLength {
		return nil, kms.Errorf(kms.CodeValidation, "The prehashed input has %d bytes, but a digest of %s has %d.", len(digest), q.hash(), q.hash().Size())
	}
	if !isECDSA {
		return digest, nil
	}
	// Vault allows any hash with any curve. ECDSA reads the leftmost bits of a digest as a number (FIPS 186-5, 6.4.1),
	// so truncating a longer digest or left-padding a shorter digest with zeros gives the same signature.
	fitted := make([]byte, own.Size())
	copy(fitted[max(0, len(fitted)-len(digest)):], digest)
	return fitted, nil
}

func transitSigningKey(r *gate.Request, q *TransitSignRequest) (*catalog.Key, error) {
	return usableTransitKey(r, q.EncryptionContext)
}

func signatureDetails(k *catalog.Key, q *TransitSignRequest) []audit.Pair {
	a, t := q.signingParams(k)
	return audit.Texts("signingAlgorithm", string(a), "messageType", string(t))
}

// derivesSigningKeys reports whether k has another key pair for each context.
func derivesSigningKeys(k *catalog.Key) bool { return k.Spec == kms.ECCNISTEdwards25519 && k.Derived() }

// signingContext returns the context from which k derives its key pair, or nil if k is not derived.
func signingContext(k *catalog.Key, context map[string]string) ([]byte, error) {
	switch given := context[kms.VaultContext]; {
	case derivesSigningKeys(k) && given == "":
		return nil, errMissingContext()
	case derivesSigningKeys(k):
		return base64.StdEncoding.DecodeString(given)
	case given != "":
		return nil, kms.Errorf(kms.CodeValidation,
			"context is not supported: the key is not derived, so its signatures cover their input only")
	}
	return nil, nil
}

// withSigner calls use with m, or with the key derived from m if there is a context.
func withSigner(m *material.Key, context []byte, use func(*material.Key) ([]byte, error)) ([]byte, error) {
	if context == nil {
		return use(m)
	}
	derived, err := m.DeriveEd25519(context)
	if err != nil {
		return nil, err
	}
	defer derived.Wipe()
	return use(derived)
}

func transitSignature(r *gate.Request, k *catalog.Key, q *TransitSignRequest) (answer TransitAnswer, err error) {
	context, err := signingContext(k, q.EncryptionContext)
	if err != nil {
		return answer, err
	}
	a, t := q.signingParams(k)
	message, err := q.message(a, t, r.Op == kms.OpVerify)
	if err != nil {
		return answer, err
	}
	if r.Op == kms.OpVerify {
		_, err = openVersion(r, k, q.KeyVersion, func(m *material.Key) ([]byte, error) {
			return withSigner(m, context, func(m *material.Key) ([]byte, error) {
				return nil, q.verify(m, a, t, message)
			})
		})
		return answer, err
	}
	version, m, err := chosenVersion(r, k, q.KeyVersion)
	if err != nil {
		return answer, err
	}
	answer.Version = int(version)
	answer.Bytes, err = withSigner(m, context, func(m *material.Key) (_ []byte, err error) {
		if context != nil {
			if answer.PublicKey, err = m.PublicKey(); err != nil {
				return nil, err
			}
		}
		return q.sign(m, a, t, message)
	})
	return answer, err
}

// sign signs the result of q.message. Unless the request says otherwise, a salt is as long as the digest, which is the
// only length that the other APIs verify.
func (q *TransitSignRequest) sign(m *material.Key, a kms.SigningAlgorithm, t kms.MessageType, message []byte) (
	[]byte, error) {
	if isRSASignature(a) {
		salt := cmp.Or(q.SaltLength, rsa.PSSSaltLengthEqualsHash)
		return m.SignRSA(material.RSAScheme{Hash: q.hash(), PKCS1: q.PKCS1, SaltLength: salt}, message)
	}
	signature, err := m.Sign(a, t, message)
	if err != nil || !q.JWS {
		return signature, err
	}
	return material.RawSignature(m.Spec(), signature)
}

// verify checks the request's signature against the result of q.message. Unless the request says otherwise, a salt may
// have any length, because Vault's own signatures have the longest possible one.
func (q *TransitSignRequest) verify(m *material.Key, a kms.SigningAlgorithm, t kms.MessageType, message []byte) error {
	switch {
	case q.Hash == NoHash:
		return m.VerifyRSA(material.RSAScheme{PKCS1: true}, message, q.Proof)
	case isRSASignature(a):
		scheme := material.RSAScheme{Hash: q.hash(), PKCS1: q.PKCS1, SaltLength: q.SaltLength}
		return m.VerifyRSA(scheme, message, q.Proof)
	case q.JWS:
		return m.Verify(a, t, message, material.DERSignature(m.Spec(), q.Proof))
	}
	return m.Verify(a, t, message, q.Proof)
}

// macHashes maps the HMAC specs to their hashes.
var macHashes = map[kms.KeySpec]crypto.Hash{kms.HMAC224: crypto.SHA224, kms.HMAC256: crypto.SHA256,
	kms.HMAC384: crypto.SHA384, kms.HMAC512: crypto.SHA512}

func (q *TransitSignRequest) macHash(k *catalog.Key) crypto.Hash {
	return cmp.Or(q.Hash, macHashes[k.Spec], crypto.SHA256)
}

func (q *TransitSignRequest) macAlgorithm(k *catalog.Key) string {
	return "HMAC_" + hashName(q.macHash(k))
}

func transitMacConditions(f *gate.Facts, q *TransitSignRequest, name string) (policy.Values, bool) {
	if f.Key == nil || name != "kms:macalgorithm" {
		return policy.Values{}, false
	}
	return gate.One(q.macAlgorithm(f.Key))
}

func macDetails(k *catalog.Key, q *TransitSignRequest) []audit.Pair {
	return audit.Texts("macAlgorithm", q.macAlgorithm(k))
}

func transitMac(r *gate.Request, k *catalog.Key, q *TransitSignRequest) (answer TransitAnswer, err error) {
	h := q.macHash(k)
	if h == NoHash || len(q.EncryptionContext) > 0 {
		return answer, kms.Errorf(kms.CodeValidation,
			"An HMAC requires a hash algorithm and does not accept a context.")
	}
	if err := material.CheckHash(h); err != nil {
		return answer, err
	}
	if r.Op == kms.OpVerifyMac {
		_, err = openVersion(r, k, q.KeyVersion, func(m *material.Key) ([]byte, error) {
			return nil, m.VerifyHMAC(h, q.Input, q.Proof)
		})
		return answer, err
	}
	version, m, err := chosenVersion(r, k, q.KeyVersion)
	if err != nil {
		return answer, err
	}
	answer.Version = int(version)
	answer.Bytes, err = m.HMAC(h, q.Input)
	return answer, err
}
