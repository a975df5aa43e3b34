package vault

import (
	"cmp"
	stdcrypto "crypto"
	"crypto/rsa"
	"encoding/base64"
	"net/http"
	"strings"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/crypto"
)

var hashes = map[string]stdcrypto.Hash{
	"": 0, "sha2-224": stdcrypto.SHA224, "sha2-256": stdcrypto.SHA256, "sha2-384": stdcrypto.SHA384, "sha2-512": stdcrypto.SHA512,
	"sha3-224": stdcrypto.SHA3_224, "sha3-256": stdcrypto.SHA3_256, "sha3-384": stdcrypto.SHA3_384,
	"sha3-512": stdcrypto.SHA3_512,
}

// oldHashes lists the further hashes of signatures that Vault may have made. No new signature uses them.
var oldHashes = map[string]stdcrypto.Hash{"sha1": stdcrypto.SHA1, "none": crypto.NoHash}

// macRequest parses the parameters that signatures and HMACs have in common.
func (r *request) macRequest() *crypto.TransitSignRequest {
	q := &crypto.TransitSignRequest{KeyID: r.alias(), KeyVersion: r.number("key_version", 0), Input: r.binary("input")}
	if !r.has("input") {
		r.refuse("missing input")
	}
	name := cmp.Or(r.vars["hash"], r.text("hash_algorithm"), r.text("algorithm"))
	if q.Hash = cmp.Or(hashes[name], oldHashes[name]); q.Hash == 0 && name != "" {
		r.refuse("the hash algorithm must be sha2-N or sha3-N, where N is 224, 256, 384 or 512")
	}
	r.forbid("signatures and HMACs cover only their input", "signature_context")
	if context := r.canonicalBase64("context"); context != "" {
		q.EncryptionContext = map[string]string{kms.VaultContext: context}
	}
	return q
}

// signRequest parses the parameters of a signature.
func (r *request) signRequest() *crypto.TransitSignRequest {
	q := r.macRequest()
	q.Prehashed = r.flag("prehashed")
	q.PKCS1 = r.isAlternative("signature_algorithm", "pss", "pkcs1v15")
	switch salt := r.text("salt_length"); {
	case strings.EqualFold(salt, "auto"):
	case strings.EqualFold(salt, "hash"), salt == "-1":
		q.SaltLength = rsa.PSSSaltLengthEqualsHash
	default:
		q.SaltLength = r.number("salt_length", rsa.PSSSaltLengthAuto)
	}
	q.JWS = r.isAlternative("marshaling_algorithm", "asn1", "jws")
	return q
}

// signatureEncoding returns the kind of base64 that the request's signature uses.
func signatureEncoding(q *crypto.TransitSignRequest) *base64.Encoding {
	if q.JWS {
		return base64.RawURLEncoding
	}
	return base64.StdEncoding
}

// isAlternative parses a field with two allowed values: the default (usual) and its alternative (other). It reports
// whether the field holds the alternative.
func (f *fields) isAlternative(name, usual, other string) bool {
	s := cmp.Or(f.text(name), usual)
	if s != usual && s != other {
		f.refuse("%s must be %s or %s", name, usual, other)
	}
	return s == other
}

// signing returns the handler of a route that makes or verifies signatures or HMACs.
func signing(parse func(*request) (*kms.Operation, *crypto.TransitSignRequest)) handler {
	return batchable[crypto.TransitSignRequest]{parse: parse, result: signingResult, failure: http.StatusOK}.serve
}

func signingResult(in *input[crypto.TransitSignRequest]) (result, error) {
	switch code := kms.CodeOf(in.err); {
	case code == kms.CodeInvalidSignature || code == kms.CodeInvalidMac:
		return result{Valid: new(false)}, nil
	case in.err != nil:
		return result{}, in.err
	case in.op == kms.OpSign:
		return result{Signature: in.answer.Text(signatureEncoding(in.message)), KeyVersion: in.answer.Version,
			PublicKey: rawEd25519(in.answer.PublicKey)}, nil
	case in.op == kms.OpGenerateMac:
		return result{HMAC: in.answer.Text(base64.StdEncoding)}, nil
	}
	return result{Valid: new(true)}, nil
}

func parseSign(r *request) (*kms.Operation, *crypto.TransitSignRequest) {
	return kms.OpSign, r.signRequest()
}

func parseHMAC(r *request) (*kms.Operation, *crypto.TransitSignRequest) {
	return kms.OpGenerateMac, r.macRequest()
}

func parseVerify(r *request) (*kms.Operation, *crypto.TransitSignRequest) {
	q := r.signRequest()
	op, name, encoding := kms.OpVerify, "signature", signatureEncoding(q)
	if isMac := r.text("hmac") != ""; isMac == (r.text("signature") != "") {
		r.refuse("specify either a signature or an hmac to verify")
	} else if isMac {
		op, name, encoding = kms.OpVerifyMac, "hmac", base64.StdEncoding
	}
	given := r.parseVersioned(name, encoding)
	q.KeyVersion, q.Proof = given.Version, given.Bytes
	return op, q
}
