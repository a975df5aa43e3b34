package vault

import (
	"cmp"
	"encoding/base64"
	"encoding/hex"
	"net/http"
	"strconv"
	"strings"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/crypto"
)

var (
	refuseExport = unsupported("keys never leave the cluster; 'lockstep operator snapshot save' makes a backup")
	refuseImport = unsupported("keys are brought in with 'lockstep migrate vault' or 'lockstep key import'")
)

var transitRoutes = []route{
	{"transit/encrypt/{key}", verbs{write: batched(encrypt, http.StatusBadRequest)}},
	{"transit/decrypt/{key}", verbs{write: batched(decrypt, http.StatusBadRequest)}},
	{"transit/rewrap/{key}", verbs{write: batched(rewrap, http.StatusBadRequest)}},
	{"transit/datakey/{form}/{key}", verbs{write: batched(dataKey, http.StatusBadRequest)}},
	{"transit/sign/{key}/{hash?}", verbs{write: batched(sign, http.StatusOK)}},
	{"transit/verify/{key}/{hash?}", verbs{write: batched(verify, http.StatusOK)}},
	{"transit/hmac/{key}/{hash?}", verbs{write: batched(hmac, http.StatusOK)}},
	{"transit/random/{bytes?}", verbs{write: random}},
	{"transit/random/{source}/{bytes}", verbs{write: random}},
	{"transit/keys", verbs{list: listKeys}},
	{"transit/keys/{key}", verbs{read: readKey, write: createKey, remove: deleteKey}},
	{"transit/keys/{key}/rotate", verbs{write: rotateKey}},
	{"transit/keys/{key}/config", verbs{write: configureKey}},

	{"transit/keys/{key}/trim", verbs{write: unsupported("versions are destroyed only with their key; min_decryption_version disables old ones")}},
	{"transit/config/keys", verbs{write: unsupported("to keep encrypt from creating keys, do not allow its callers kms:CreateKey")}},
	{"transit/export/{rest...}", verbs{read: refuseExport}},
	{"transit/byok-export/{rest...}", verbs{read: refuseExport}},
	{"transit/backup/{key}", verbs{read: refuseExport}},
	{"transit/restore/{key?}", verbs{write: refuseImport}},
	{"transit/wrapping_key", verbs{read: refuseImport}},
	{"transit/keys/{key}/import", verbs{write: refuseImport}},
	{"transit/keys/{key}/import_version", verbs{write: refuseImport}},
}

// alias returns the alias of the key named in the request path.
func (r *request) alias() string {
	alias := kms.TransitAlias(r.vars["key"])
	if kms.ValidateAliasName(alias) != nil {
		r.refuse(`a key name has at most 250 letters, digits, '-', '_' and '.'; "aws" and "aws.*" are reserved`)
	}
	return alias
}

// keyError translates key errors to the form that Vault clients expect. Vault reports a missing key as 404 only when
// the key itself is read.
func keyError(err error) error {
	switch kms.CodeOf(err) {
	case kms.CodeNotFound:
		return kms.Errorf(kms.CodeValidation, "encryption key not found")
	case kms.CodeInvalidKeyUsage:
		return kms.Errorf(kms.CodeInvalidKeyUsage, "%s A key has one purpose: create one with type=aes256-gcm96 to encrypt, "+
			"type=ecdsa-p256 to sign, or type=hmac for HMACs.", kms.AsError(err).Message)
	}
	return err
}

// parseVersioned parses a field of the form vault:vN:BASE64. Version 0 is an old spelling of version 1.
func (f *fields) parseVersioned(name string, e *base64.Encoding) crypto.Versioned {
	rest, prefixed := strings.CutPrefix(f.text(name), kms.VaultPrefix)
	number, encoded, parted := strings.Cut(rest, ":")
	version, err := strconv.ParseUint(number, 10, 31)
	if !prefixed || !parted || err != nil {
		f.refuse("invalid %s: no prefix such as vault:v1:", name)
	}
	b, err := e.DecodeString(encoded)
	if err != nil {
		f.refuse("invalid %s: could not decode base64", name)
	}
	return crypto.Versioned{Version: max(1, int(version)), Bytes: b}
}

// transitRequest parses the fields that all encryption routes share.
func (r *request) transitRequest() *crypto.TransitRequest {
	q := &crypto.TransitRequest{KeyID: r.alias(), KeyVersion: r.number("key_version", 0), EncryptionContext: map[string]string{}}
	for _, name := range [][2]string{{"context", kms.VaultContext}, {"associated_data", kms.VaultAssociatedData}} {
		if b := r.binary(name[0]); len(b) > 0 {
			q.EncryptionContext[name[1]] = base64.StdEncoding.EncodeToString(b)
		}
	}
	r.forbid(randomizedHint, "nonce", "iv", "convergent_encryption")
	for _, name := range []string{"padding_scheme", "encrypt_padding_scheme", "decrypt_padding_scheme"} {
		if scheme := r.text(name); scheme != "" && scheme != "oaep" {
			r.refuse("%s must be oaep", name)
		}
	}
	return q
}

const randomizedHint = "every encryption is randomized; to look values up, store an HMAC beside the ciphertext"

func encryptionResult(a *crypto.TransitAnswer, err error) (object, error) {
	if err != nil {
		return nil, err
	}
	data := object{"ciphertext": a.Text(base64.StdEncoding), "key_version": a.Version}
	if a.Plaintext != nil {
		data["plaintext"] = a.Plaintext
	}
	return data, nil
}

// encrypt handles transit/encrypt. Like Vault, it creates a missing key if the caller is allowed to.
func encrypt(r *request) (object, error) {
	q, kind := r.transitRequest(), r.text("type")
	if q.Plaintext = r.binary("plaintext"); !r.has("plaintext") {
		r.refuse("missing plaintext to encrypt")
	}
	a, err := call[crypto.TransitAnswer](r, kms.OpEncrypt, q)
	if kms.CodeOf(err) != kms.CodeNotFound || q.KeyVersion > 1 {
		return encryptionResult(a, err)
	}
	if kind != "" && kind != kms.VaultAES256 {
		r.refuse("encryption key not found, and encrypt creates only keys of type %s", kms.VaultAES256)
	}
	_, err = call[kms.KeyAnswer](r, kms.OpCreateKey,
		newCreateKeyRequest(q.KeyID, kms.SymmetricDefault, q.EncryptionContext[kms.VaultContext] != ""))
	switch kms.CodeOf(err) {
	case "", kms.CodeAlreadyExists:
		return encryptionResult(call[crypto.TransitAnswer](r, kms.OpEncrypt, q))
	case kms.CodeAccessDenied:
		return nil, kms.Errorf(kms.CodeAccessDenied, "encryption key not found, and not created: %s", kms.AsError(err).Message)
	}
	return nil, err
}

func decrypt(r *request) (object, error) {
	q := r.transitRequest()
	q.Ciphertext = r.parseVersioned("ciphertext", base64.StdEncoding)
	a, err := call[crypto.TransitAnswer](r, kms.OpDecrypt, q)
	if err != nil {
		return nil, err
	}
	if a.Plaintext == nil {
		return object{"plaintext": ""}, nil
	}
	return object{"plaintext": a.Plaintext}, nil
}

func rewrap(r *request) (object, error) {
	q := r.transitRequest()
	q.Ciphertext = r.parseVersioned("ciphertext", base64.StdEncoding)
	return encryptionResult(call[crypto.TransitAnswer](r, kms.OpReEncrypt, q))
}

func dataKey(r *request) (object, error) {
	q, op := r.transitRequest(), kms.OpGenerateDataKeyWithoutPlaintext
	if form := r.vars["form"]; form == "plaintext" {
		op = kms.OpGenerateDataKey
	} else if form != "wrapped" {
		r.refuse("the path must be datakey/plaintext/NAME or datakey/wrapped/NAME")
	}
	bits := r.number("bits", 256)
	if q.NumberOfBytes = bits / 8; bits != 128 && bits != 256 && bits != 512 {
		r.refuse("bits must be 128, 256 or 512")
	}
	return encryptionResult(call[crypto.TransitAnswer](r, op, q))
}

func random(r *request) (*response, error) {
	source, count := cmp.Or(r.vars["source"], r.text("source"), "platform"), r.vars["bytes"]
	if count == "platform" || count == "all" || count == "seal" {
		source, count = count, ""
	}
	if source != "platform" && source != "all" {
		r.refuse("source must be platform: random bytes come from the operating system")
	}
	n, format := r.parseNumber("bytes", cmp.Or(count, r.text("bytes")), 32), cmp.Or(r.text("format"), "base64")
	if format != "base64" && format != "hex" {
		r.refuse("format must be base64 or hex")
	}
	a, err := call[kms.GenerateRandomAnswer](r, kms.OpGenerateRandom, &kms.GenerateRandomRequest{NumberOfBytes: &n})
	if err != nil {
		return nil, err
	}
	if format == "hex" {
		return &response{data: object{"random_bytes": kms.SensitiveString(hex.EncodeToString(a.Plaintext))}}, nil
	}
	return &response{data: object{"random_bytes": a.Plaintext}}, nil
}
