package vault

import (
	"cmp"
	stdcrypto "crypto"
	"crypto/rsa"
	"encoding/base64"
	"strings"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/crypto"
)

var hashes = map[string]stdcrypto.Hash{
	"": 0, "sha2-224": stdcrypto.SHA224, "sha2-256": stdcrypto.SHA256, "sha2-384": stdcrypto.SHA384, "sha2-512": stdcrypto.SHA512,
}

// macRequest parses the parameters that signatures and HMACs have in common.
func (r *request) macRequest() *crypto.TransitSignRequest {
	q := &crypto.TransitSignRequest{KeyID: r.alias(), KeyVersion: r.number("key_version", 0), Input: r.binary("input")}
	if !r.has("input") {
		r.refuse("missing input")
	}
	var known bool
	if q.Hash, known = hashes[cmp.Or(r.vars["hash"], r.text("hash_algorithm"), r.text("algorithm"))]; !known {
		r.refuse("the hash algorithm must be sha2-224, sha2-256, sha2-384 or sha2-512")
	}
	r.forbid("signatures and HMACs cover their input only", "context", "signature_context")
	return q
}

// signRequest parses the parameters of a signature. It also returns the base64 encoding that the signature uses.
func (r *request) signRequest() (*crypto.TransitSignRequest, *base64.Encoding) {
	q := r.macRequest()
	q.Prehashed = r.flag("prehashed")
	q.PKCS1 = r.isAlternative("signature_algorithm", "pss", "pkcs1v15")
	switch strings.ToLower(r.text("salt_length")) {
	case "auto":
	case "hash", "-1":
		q.SaltLength = rsa.PSSSaltLengthEqualsHash
	default:
		q.SaltLength = r.number("salt_length", rsa.PSSSaltLengthAuto)
	}
	if q.JWS = r.isAlternative("marshaling_algorithm", "asn1", "jws"); q.JWS {
		return q, base64.RawURLEncoding
	}
	return q, base64.StdEncoding
}

// isAlternative parses a field whose value must be either usual, which is the default, or other. It reports whether the
// value is other.
func (f *fields) isAlternative(name, usual, other string) bool {
	s := cmp.Or(f.text(name), usual)
	if s != usual && s != other {
		f.refuse("%s must be %s or %s", name, usual, other)
	}
	return s == other
}

func sign(r *request) (object, error) {
	q, encoding := r.signRequest()
	a, err := call[crypto.TransitAnswer](r, kms.OpSign, q)
	if err != nil {
		return nil, err
	}
	return object{"signature": a.Text(encoding), "key_version": a.Version}, nil
}

func hmac(r *request) (object, error) {
	a, err := call[crypto.TransitAnswer](r, kms.OpGenerateMac, r.macRequest())
	if err != nil {
		return nil, err
	}
	return object{"hmac": a.Text(base64.StdEncoding)}, nil
}

func verify(r *request) (object, error) {
	q, encoding := r.signRequest()
	op, name := kms.OpVerify, "signature"
	if isMac := r.text("hmac") != ""; isMac == (r.text("signature") != "") {
		r.refuse("give either a signature or an hmac to verify")
	} else if isMac {
		op, name, encoding = kms.OpVerifyMac, "hmac", base64.StdEncoding
	}
	given := r.parseVersioned(name, encoding)
	q.KeyVersion, q.Proof = given.Version, given.Bytes
	_, err := call[crypto.TransitAnswer](r, op, q)
	switch kms.CodeOf(err) {
	case "", kms.CodeInvalidSignature, kms.CodeInvalidMac:
		return object{"valid": err == nil}, nil
	}
	return nil, err
}
