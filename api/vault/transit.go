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
	refuseImport = unsupported("import keys with 'lockstep migrate vault' or 'lockstep key import'")
)

var transitRoutes = []route{
	{"transit/encrypt/{key}", verbs{write: encryption(parseEncrypt, createMissingKey)}},
	{"transit/decrypt/{key}", verbs{write: encryption(parseDecrypt, nil)}},
	{"transit/rewrap/{key}", verbs{write: encryption(parseRewrap, nil)}},
	{"transit/datakey/{form}/{key}", verbs{write: encryption(parseDataKey, nil)}},
	{"transit/sign/{key}/{hash?}", verbs{write: signing(parseSign)}},
	{"transit/verify/{key}/{hash?}", verbs{write: signing(parseVerify)}},
	{"transit/hmac/{key}/{hash?}", verbs{write: signing(parseHMAC)}},
	{"transit/random/{bytes?}", verbs{write: random}},
	{"transit/random/{source}/{bytes}", verbs{write: random}},
	{"transit/keys", verbs{list: listKeys}},
	{"transit/keys/{key}", verbs{read: readKey, write: createKey, remove: deleteKey}},
	{"transit/keys/{key}/rotate", verbs{write: rotateKey}},
	{"transit/keys/{key}/config", verbs{write: configureKey}},
	{"transit/export/public-key/{key}/{version?}", verbs{read: exportPublicKeys}},

	{"transit/keys/{key}/trim", verbs{write: unsupported("versions are destroyed only when their key is deleted; to " +
		"disable old versions, set min_decryption_version")}},
	{"transit/config/keys", verbs{write: unsupported("to keep encrypt from creating keys, do not give its callers " +
		"the kms:CreateKey permission")}},
	{"transit/export/{rest...}", verbs{read: refuseExport}},
	{"transit/byok-export/{rest...}", verbs{read: refuseExport}},
	{"transit/backup/{key}", verbs{read: refuseExport}},
	{"transit/restore/{key?}", verbs{write: refuseImport}},
	{"transit/wrapping_key", verbs{read: refuseImport}},
	{"transit/keys/{key}/import", verbs{write: refuseImport}},
	{"transit/keys/{key}/import_version", verbs{write: refuseImport}},
}

// keyError translates key errors to the form that Vault clients expect. Vault reports a missing key as 404 only when
// the key itself is read.
func keyError(err error) error {
	switch kms.CodeOf(err) {
	case kms.CodeNotFound:
		return kms.Errorf(kms.CodeValidation, "encryption key not found")
	case kms.CodeInvalidKeyUsage:
		return kms.Errorf(kms.CodeInvalidKeyUsage, "%s Create a key with type=aes256-gcm96 to encrypt, "+
			"or with type=ecdsa-p256 to sign.", kms.AsError(err).Message)
	}
	return err
}

// parseVersioned parses a field of the form vault:vN:BASE64. Version 0 is an old spelling of version 1.
func (f *fields) parseVersioned(name string, e *base64.Encoding) crypto.Versioned {
	rest, prefixed := strings.CutPrefix(f.text(name), kms.VaultPrefix)
	number, encoded, parted := strings.Cut(rest, ":")
	version, err := strconv.ParseUint(number, 10, 31)
	if !prefixed || !parted || err != nil {
		f.refuse("invalid %s: no prefix; the value must begin with a version, such as vault:v1:", name)
	}
	b, err := e.DecodeString(encoded)
	if err != nil {
		f.refuse("invalid %s: could not decode base64", name)
	}
	return crypto.Versioned{Version: max(1, int(version)), Bytes: b}
}

// encryptionContext returns Vault's context and associated data as an encryption context, or nil if there are none.
func (f *fields) encryptionContext() (context map[string]string) {
	for _, name := range [][2]string{{"context", kms.VaultContext}, {"associated_data", kms.VaultAssociatedData}} {
		if value := f.canonicalBase64(name[0]); value != "" {
			if context == nil {
				context = map[string]string{}
			}
			context[name[1]] = value
		}
	}
	return context
}

// transitRequest parses the fields that all encryption routes share.
func (r *request) transitRequest() *crypto.TransitRequest {
	q := &crypto.TransitRequest{KeyID: r.alias(), KeyVersion: r.number("key_version", 0),
		EncryptionContext: r.encryptionContext()}
	r.forbid(randomizedHint, "nonce", "iv", "convergent_encryption")
	for _, name := range []string{"padding_scheme", "encrypt_padding_scheme", "decrypt_padding_scheme"} {
		if scheme := r.text(name); scheme != "" && scheme != "oaep" {
			r.refuse("%s must be oaep", name)
		}
	}
	return q
}

const randomizedHint = "every encryption is randomized; to look values up, store an HMAC beside the ciphertext"

const notConvergentWarning = "this key was convergent in Vault, but is NOT in Lockstep: lookups by ciphertext will " +
	"miss, because " + randomizedHint

type encryptionInput = input[crypto.TransitRequest]

// encryption returns the handler of a route that encrypts or decrypts.
func encryption(parse func(*request) (*kms.Operation, *crypto.TransitRequest),
	onMissingKey func(*request, []encryptionInput, error) error) handler {
	return batchable[crypto.TransitRequest]{parse: parse, result: encryptionResult, failure: http.StatusBadRequest,
		onMissingKey: onMissingKey}.serve
}

func encryptionResult(in *encryptionInput) (result, error) {
	switch a := in.answer; {
	case in.err != nil:
		return result{}, in.err
	case in.op != kms.OpDecrypt:
		return result{Ciphertext: a.Text(base64.StdEncoding), KeyVersion: a.Version, Plaintext: a.Plaintext}, nil
	case a.Plaintext == nil:
		return result{Plaintext: kms.Sensitive{}}, nil
	default:
		return result{Plaintext: a.Plaintext}, nil
	}
}

func parseEncrypt(r *request) (*kms.Operation, *crypto.TransitRequest) {
	q := r.transitRequest()
	r.rules.View.Alias = q.KeyID
	r.text("type") // Only createMissingKey needs the type, but it is always a known field, with a single value.
	if q.Plaintext = r.binary("plaintext"); !r.has("plaintext") {
		r.refuse("missing plaintext to encrypt")
	}
	return kms.OpEncrypt, q
}

// createMissingKey creates the key of transit/encrypt, as Vault does, if the caller is allowed to. The first valid
// input that asks for a symmetric type decides the type, and whether the key is derived.
func createMissingKey(r *request, inputs []encryptionInput, notFound error) error {
	var invalid error // why the key cannot be created, if that fails only the inputs
	for _, in := range inputs {
		q, kind := in.message, typeNamed(cmp.Or(in.text("type"), kms.VaultAES256))
		switch {
		case in.firstErr != nil || q.CheckSizes(cmp.Or(r.door.maxPlaintext, r.door.defaultPlaintext)) != nil:
		case q.KeyVersion > 1:
			return notFound
		case kind.spec != kms.SymmetricDefault:
			in.refuse("encryption key not found, and encrypt creates only symmetric keys, such as %s", kms.VaultAES256)
		case invalid != nil:
			in.firstErr = invalid
		default:
			derived := q.EncryptionContext[kms.VaultContext] != ""
			err := r.createSymmetricKey(kind, derived)
			if !crypto.FailsOnlyItem(err) {
				return err
			}
			invalid, in.firstErr = err, err
		}
	}
	return nil
}

// createSymmetricKey creates the request's key, unless another request has just done so.
func (r *request) createSymmetricKey(t keyType, derived bool) error {
	_, err := call[kms.KeyAnswer](r, kms.OpCreateKey, newCreateKeyRequest(r.alias(), t, derived))
	if err == nil { // The encryption that follows is part of the creation, although the key exists by then.
		r.rules.View.Capability, r.rules.View.Alias = "create", ""
	}
	switch kms.CodeOf(err) {
	case kms.CodeAlreadyExists:
		return nil
	case kms.CodeAccessDenied:
		return kms.Errorf(kms.CodeAccessDenied, "encryption key not found, and not created: %s",
			kms.AsError(err).Message)
	}
	return err
}

func parseDecrypt(r *request) (*kms.Operation, *crypto.TransitRequest) {
	q := r.transitRequest()
	q.Ciphertext = r.parseVersioned("ciphertext", base64.StdEncoding)
	return kms.OpDecrypt, q
}

func parseRewrap(r *request) (*kms.Operation, *crypto.TransitRequest) {
	_, q := parseDecrypt(r)
	return kms.OpReEncrypt, q
}

func parseDataKey(r *request) (*kms.Operation, *crypto.TransitRequest) {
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
	return op, q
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
