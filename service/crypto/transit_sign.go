package crypto

import (
	"cmp"
	"crypto"
	"crypto/rsa"
	"crypto/x509"
	"fmt"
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
	// Hash is a SHA-2 hash. Zero selects SHA-256 for a signature and the key's own hash for an HMAC.
	Hash       crypto.Hash
	Prehashed  bool
	PKCS1      bool // use PKCS #1 v1.5 instead of PSS for RSA
	SaltLength int  // as in rsa.PSSOptions
	JWS        bool // use the kms.SignatureRaw format for ECDSA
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
		a, digest = kms.SigningAlgorithm(fmt.Sprintf("RSASSA_%s_SHA_%d", padding, 8*q.hash().Size())), q.Prehashed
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

// message returns the bytes to sign or verify: the raw input or its digest.
func (q *TransitSignRequest) message(a kms.SigningAlgorithm, t kms.MessageType) ([]byte, error) {
	if t == kms.MessageRaw {
		// For Ed25519, Vault signs the input unchanged even if it is marked as prehashed. The exception is prehashed
		// SHA-512, which means Ed25519ph.
		if q.Prehashed && (a != kms.Ed25519SHA512 || q.Hash == crypto.SHA512) {
			return nil, kms.Errorf(kms.CodeUnsupported, "Such a key signs the message itself: send that, without prehashed.")
		}
		return q.Input, nil
	}
	digest := q.digest()
	if len(digest) != q.hash().Size() {
		return nil, kms.Errorf(kms.CodeValidation, "The prehashed input has %d bytes, but a digest of %s has %d.", len(digest), q.hash(), q.hash().Size())
	}
	own, isECDSA := ecdsaHashes[a]
	if !isECDSA {
		return digest, nil
	}
	// Vault allows any hash with any curve. ECDSA reads the leftmost bits of a digest as a number (FIPS 186-5, 6.4.1),
	// so truncating a longer digest or left-padding a shorter digest with zeros gives the same signature.
	fitted := make([]byte, own.Size())
	copy(fitted[max(0, len(fitted)-len(digest)):], digest)
	return fitted, nil
}

func transitSigningKey(r *gate.Request, _ *TransitSignRequest) (*catalog.Key, error) {
	return usableKey(r)
}

// transitSigner returns the material of the chosen version of k, and a response with that version filled in.
func transitSigner(r *gate.Request, k *catalog.Key, q *TransitSignRequest) (*material.Key, TransitAnswer, error) {
	version, err := chosenVersion(r, k, q.KeyVersion)
	if err != nil {
		return nil, TransitAnswer{}, err
	}
	m, err := materialOfVersion(r, k, version)
	return m, TransitAnswer{Versioned: Versioned{Version: int(version)}}, err
}

func signatureDetails(k *catalog.Key, q *TransitSignRequest) []audit.Pair {
	a, t := q.signingParams(k)
	return audit.Texts("signingAlgorithm", string(a), "messageType", string(t))
}

func transitSignature(r *gate.Request, k *catalog.Key, q *TransitSignRequest) (TransitAnswer, error) {
	m, answer, err := transitSigner(r, k, q)
	if err != nil {
		return answer, err
	}
	a, t := q.signingParams(k)
	if !slices.Contains(kms.SigningAlgorithms, a) {
		return answer, errIncompatibleAlgorithm(a, k.Spec)
	}
	message, err := q.message(a, t)
	if err != nil {
		return answer, err
	}
	pss := strings.HasPrefix(string(a), "RSASSA_PSS")
	switch {
	case r.Op == kms.OpVerify && pss:
		return answer, verifyPSS(m, q)
	case r.Op == kms.OpVerify && q.JWS:
		return answer, m.Verify(a, t, message, material.DERSignature(k.Spec, q.Proof))
	case r.Op == kms.OpVerify:
		return answer, m.Verify(a, t, message, q.Proof)
	case pss && q.SaltLength > 0 && q.SaltLength != q.hash().Size():
		return answer, kms.Errorf(kms.CodeUnsupported,
			"The salt of a new signature is as long as its digest: set salt_length to hash, or leave it out.")
	}
	answer.Bytes, err = m.Sign(a, t, message)
	if err == nil && q.JWS {
		answer.Bytes, err = material.RawSignature(k.Spec, answer.Bytes)
	}
	return answer, err
}

// verifyPSS verifies an RSA-PSS signature. It accepts salt lengths other than the digest length, because signatures
// made by Vault use them.
func verifyPSS(m *material.Key, q *TransitSignRequest) error {
	der, err := m.PublicKey()
	if err != nil {
		return err
	}
	public, err := x509.ParsePKIXPublicKey(der)
	if err != nil {
		return err
	}
	if rsa.VerifyPSS(public.(*rsa.PublicKey), q.hash(), q.digest(), q.Proof, &rsa.PSSOptions{SaltLength: q.SaltLength}) != nil {
		return kms.Errorf(kms.CodeInvalidSignature, "The signature is not valid for this message and key.")
	}
	return nil
}

// macAlgorithmOf returns the only algorithm of an HMAC key, or "" for any other key.
func macAlgorithmOf(k *catalog.Key) kms.MacAlgorithm {
	if k != nil {
		if spec, known := k.Spec.Spec(); known && len(spec.Mac) > 0 {
			return spec.Mac[0]
		}
	}
	return ""
}

func transitMacConditions(f *gate.Facts, name string) (policy.Values, bool) {
	return gate.When(name, "kms:macalgorithm", string(macAlgorithmOf(f.Key)))
}

func macDetails(k *catalog.Key, _ *TransitSignRequest) []audit.Pair {
	return audit.Texts("macAlgorithm", string(macAlgorithmOf(k)))
}

func transitMac(r *gate.Request, k *catalog.Key, q *TransitSignRequest) (TransitAnswer, error) {
	m, answer, err := transitSigner(r, k, q)
	if err != nil {
		return answer, err
	}
	a := macAlgorithmOf(k)
	if q.Hash != 0 && string(a) != fmt.Sprint("HMAC_SHA_", 8*q.Hash.Size()) {
		return answer, kms.Errorf(kms.CodeValidation,
			"The key's algorithm is %s. For %s, create a key with type=hmac and key_size=%d.", a, q.Hash, q.Hash.Size())
	}
	if r.Op == kms.OpVerifyMac {
		return answer, m.VerifyMac(a, q.Input, q.Proof)
	}
	answer.Bytes, err = m.Mac(a, q.Input)
	return answer, err
}
