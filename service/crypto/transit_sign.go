package crypto

import (
	"cmp"
	"crypto"
	"crypto/rsa"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/material"
)

// TransitSignRequest is the message of Vault's door for Sign, Verify, GenerateMac and VerifyMac. The answer is a TransitAnswer.
type TransitSignRequest struct {
	KeyID      string `is:"required,Key"`
	KeyVersion int    // 0: the latest
	Input      kms.Sensitive
	Proof      []byte      // the signature or HMAC to verify
	Hash       crypto.Hash // of the SHA-2 family; 0: SHA-256 for a signature, the key's own for an HMAC
	Prehashed  bool
	PKCS1      bool // RSA without PSS
	SaltLength int  // as in rsa.PSSOptions
	JWS        bool // ECDSA in kms.SignatureRaw
}

func (q *TransitSignRequest) hash() crypto.Hash { return cmp.Or(q.Hash, crypto.SHA256) }

// ecdsaHashes are the hashes of the ECDSA algorithms. Each curve has one algorithm.
var ecdsaHashes = map[kms.SigningAlgorithm]crypto.Hash{kms.ECDSASHA256: crypto.SHA256, kms.ECDSASHA384: crypto.SHA384, kms.ECDSASHA512: crypto.SHA512}

// signingOf returns the algorithm and message type with which another door would ask for the same signature.
func (q *TransitSignRequest) signingOf(k *catalog.Key) (kms.SigningAlgorithm, kms.MessageType) {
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

func ofTransitSignature(f *gate.Facts, q *TransitSignRequest, name string) (policy.Values, bool) {
	if f.Key == nil {
		return policy.Values{}, false
	}
	a, t := q.signingOf(f.Key)
	return ofSigning(name, a, t)
}

func (q *TransitSignRequest) digest() []byte {
	if q.Prehashed {
		return q.Input
	}
	h := q.hash().New()
	h.Write(q.Input)
	return h.Sum(nil)
}

// message returns what the key is given.
func (q *TransitSignRequest) message(a kms.SigningAlgorithm, t kms.MessageType) ([]byte, error) {
	if t == kms.MessageRaw {
		// Vault signs the input of Ed25519 as it is, prehashed or not, except that with SHA-512 it means Ed25519ph.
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
	// Vault pairs any curve with any hash. ECDSA reads the leftmost bits of a digest as a number (FIPS 186-5, 6.4.1), so cutting a
	// longer one, or putting zeros before a shorter one, gives the same signature.
	fitted := make([]byte, own.Size())
	copy(fitted[max(0, len(fitted)-len(digest)):], digest)
	return fitted, nil
}

// transitSigner returns the request's key, authorized and ready, with its material and an answer that has the version.
func transitSigner(r *gate.Request, q *TransitSignRequest) (*catalog.Key, *material.Key, *TransitAnswer, error) {
	k, err := subject(r)
	if err != nil {
		return nil, nil, nil, err
	}
	version, err := chosenVersion(r, k, q.KeyVersion)
	if err != nil {
		return nil, nil, nil, err
	}
	m, err := openedMaterial(r, k, version)
	return k, m, &TransitAnswer{Versioned: Versioned{Version: int(version)}}, err
}

func transitSignature(r *gate.Request, q *TransitSignRequest) (any, error) {
	k, m, answer, err := transitSigner(r, q)
	if err != nil {
		return nil, err
	}
	a, t := q.signingOf(k)
	noteChosen(r, "signingAlgorithm", a)
	noteChosen(r, "messageType", t)
	if !slices.Contains(kms.SigningAlgorithms, a) {
		return nil, incompatible(a, k.Spec)
	}
	message, err := q.message(a, t)
	if err != nil {
		return nil, err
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
		return nil, kms.Errorf(kms.CodeUnsupported, "The salt of a new signature is as long as its digest: set salt_length to hash, or leave it out.")
	}
	answer.Bytes, err = m.Sign(a, t, message)
	if err == nil && q.JWS {
		answer.Bytes, err = material.RawSignature(k.Spec, answer.Bytes)
	}
	return answer, err
}

// verifyPSS takes salts of other lengths than the digest's, which signatures have that Vault made.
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

// macOf returns the one algorithm of an HMAC key, or "".
func macOf(k *catalog.Key) kms.MacAlgorithm {
	if k != nil {
		if spec, known := k.Spec.Spec(); known && len(spec.Mac) > 0 {
			return spec.Mac[0]
		}
	}
	return ""
}

func ofTransitMac(f *gate.Facts, name string) (policy.Values, bool) {
	return gate.When(name, "kms:macalgorithm", string(macOf(f.Key)))
}

func transitMac(r *gate.Request, q *TransitSignRequest) (any, error) {
	k, m, answer, err := transitSigner(r, q)
	if err != nil {
		return nil, err
	}
	a := macOf(k)
	noteChosen(r, "macAlgorithm", a)
	if q.Hash != 0 && string(a) != fmt.Sprint("HMAC_SHA_", 8*q.Hash.Size()) {
		return nil, kms.Errorf(kms.CodeValidation, "The key's algorithm is %s. For %s, create a key with type=hmac and key_size=%d.", a, q.Hash, q.Hash.Size())
	}
	if r.Op == kms.OpVerifyMac {
		return answer, m.VerifyMac(a, q.Input, q.Proof)
	}
	answer.Bytes, err = m.Mac(a, q.Input)
	return answer, err
}
