package vault

import (
	"cmp"
	"crypto/ed25519"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/crypto"
)

// publicKeys returns the public keys of the request's key. The version is as in crypto.TransitPublicKeysRequest.
func (r *request) publicKeys(version int) (*crypto.TransitPublicKeys, error) {
	q := &crypto.TransitPublicKeysRequest{KeyID: r.alias(), Version: version}
	if text := queryValue(r.http, "context"); text != "" {
		context, err := base64.StdEncoding.DecodeString(text)
		if err != nil {
			r.refuse("failed to base64-decode context")
		}
		q.EncryptionContext = map[string]string{kms.VaultContext: base64.StdEncoding.EncodeToString(context)}
	}
	return call[crypto.TransitPublicKeys](r, kms.OpGetPublicKey, q)
}

// exportPublicKeys serves the one kind of export that reveals no secret.
func exportPublicKeys(r *request) (*response, error) {
	version := crypto.LatestVersion
	if text := r.vars["version"]; text != "latest" {
		if version = r.parseNumber("the version", strings.TrimPrefix(text, "v"), 0); version == 0 && text != "" {
			r.refuse("the version must be a positive integer or 'latest'")
		}
	}
	format := queryValue(r.http, "format")
	if !slices.Contains([]string{"", "pem", "der", "raw"}, format) {
		r.refuse("format must be pem, der or raw")
	}
	a, err := r.publicKeys(version)
	switch {
	case kms.CodeOf(err) == kms.CodeNotFound:
		return nil, errAbsent
	case err != nil:
		return nil, err
	}
	typeName, versions := cmp.Or(a.Type, typeOfSpec(a.Spec).name), object{}
	if format == "raw" && rawKeySizes[typeName] == 0 {
		return nil, kms.Errorf(kms.CodeValidation, "the raw format requires an ed25519 or mldsa key")
	}
	for n, der := range a.Versions {
		text := formatPublicKey(typeName, der, format)
		if !strings.HasPrefix(typeName, "rsa-") { // Vault's export ends only RSA keys with a line break.
			text = strings.TrimSpace(text)
		}
		versions[fmt.Sprint(n)] = text
	}
	return &response{data: object{"name": r.vars["key"], "type": typeName, "keys": versions}}, nil
}

// rawKeySizes has the key types whose public keys default to raw bytes, which end the DER form, instead of PEM.
var rawKeySizes = map[string]int{"ed25519": ed25519.PublicKeySize, "mldsa-44": 1312, "mldsa-65": 1952, "mldsa-87": 2592}

// formatPublicKey returns a DER public key in one of Vault's formats.
func formatPublicKey(typeName string, der []byte, format string) string {
	switch size := rawKeySizes[typeName]; {
	case der == nil:
		return ""
	case format == "der":
		return base64.StdEncoding.EncodeToString(der)
	case format != "pem" && size > 0:
		return base64.StdEncoding.EncodeToString(der[max(0, len(der)-size):])
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}))
}

// rawEd25519 returns the bytes of a DER Ed25519 public key, or nil if der is nil.
func rawEd25519(der []byte) []byte { return der[max(0, len(der)-ed25519.PublicKeySize):] }
