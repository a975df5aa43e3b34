package keys_test

import (
	"encoding/base64"
	"fmt"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/keys"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// vaultHello is "hello" encrypted under vaultMaterial as version 3.
const vaultHello = "vault:v3:AAECAwQFBgcICQoLL2e6d6onl/81O4oEbSgjbc2dBXu7"

var vaultMaterial, _ = base64.StdEncoding.DecodeString("AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=")

func fromVault(version int, kdf string) func(*kms.ImportKeyMaterialRequest) {
	return func(q *kms.ImportKeyMaterialRequest) {
		q.Vault = &kms.VaultImport{Version: version, Cipher: kms.VaultAES256, KDF: kdf}
	}
}

func TestMovedKeyLosesNoMaterial(t *testing.T) {
	w := newWorld(t, servicetest.TwoRegions)
	do, key := w.In(servicetest.FirstRegion), w.NewKey(t, w.Alice, servicetest.ExternalKey).KeyID
	c := do.BeginImport(t, key)
	id := c.Complete(t, vaultMaterial, fromVault(3, ""))
	c.Complete(t, vaultMaterial, fromVault(2, ""))
	do.Must(t, kms.OpEnableKeyRotation, &kms.EnableKeyRotationRequest{KeyID: key, RotationPeriodInDays: new(90)})
	for what, q := range map[string]*kms.ImportKeyMaterialRequest{
		"other material":     c.Request(t, servicetest.RandomBytes(32), fromVault(3, "")),
		"another derivation": c.Request(t, vaultMaterial, fromVault(3, kms.VaultHKDF)),
		"a short key":        c.Request(t, servicetest.RandomBytes(16), fromVault(1, "")),
		"not from Vault":     c.Request(t, servicetest.RandomBytes(32), asNew),
	} {
		w.WantRefused(t, what, do, kms.OpImportKeyMaterial, q, kms.CodeIncorrectKeyMaterial)
	}
	importer := w.NewUser(t, "importer",
		`{"Version":"2012-10-17","Statement":{"Effect":"Allow","Resource":"*","Action":"kms:ImportKeyMaterial"}}`)
	w.Must(t, importer, kms.OpImportKeyMaterial, c.Request(t, servicetest.RandomBytes(32), fromVault(1, "")))
	_, err := w.Do(importer, kms.OpImportKeyMaterial, c.Request(t, servicetest.RandomBytes(32), fromVault(4, "")))
	servicetest.Want(t, "a rotation by import", err, kms.CodeAccessDenied)
	c.Complete(t, vaultMaterial, fromVault(3, ""))
	w.pass(t, 92*24*time.Hour)
	if do.Describe(t, key).CurrentKeyMaterialID == id {
		t.Error("it was not rotated")
	}
	w.WantRefused(t, "the only copy", do, kms.OpDeleteImportedKeyMaterial,
		&kms.DeleteImportedKeyMaterialRequest{KeyID: key,
			KeyMaterialID: id}, kms.CodeUnsupported)
	w.WantRefused(t, "after a rotation here", do, kms.OpImportKeyMaterial,
		do.BeginImport(t, key).Request(t, servicetest.RandomBytes(32), fromVault(9, "")), kms.CodeIncorrectKeyMaterial)
	a := do.Must(t, kms.OpDecrypt, &kms.DecryptRequest{KeyID: key,
		CiphertextBlob: []byte(vaultHello)}).(*kms.DecryptAnswer)
	if string(a.Plaintext) != "hello" || a.KeyMaterialID != id {
		t.Errorf("%q with %s", []byte(a.Plaintext), a.KeyMaterialID)
	}

	// The same bytes, imported in the usual way, do not decrypt Vault's ciphertext format.
	plain := w.NewKey(t, w.Alice, servicetest.ExternalKey).KeyID
	c = do.BeginImport(t, plain)
	c.Complete(t, vaultMaterial)
	w.WantRefused(t, "into another key", do, kms.OpImportKeyMaterial,
		c.Request(t, servicetest.RandomBytes(32), fromVault(2, "")), kms.CodeIncorrectKeyMaterial)
	w.WantRefused(t, "with another key", do, kms.OpDecrypt, &kms.DecryptRequest{KeyID: plain,
		CiphertextBlob: []byte("vault:v1" + vaultHello[8:])}, kms.CodeInvalidCiphertext)
}

// A permission that depends on the encryption context must not allow decrypting a ciphertext that was made without that
// context.
func TestMovedCiphertextProvesItsContext(t *testing.T) {
	w, do := servicetest.AliceWorld(t, servicetest.TwoRegions)
	key := w.NewKey(t, w.Alice, servicetest.ExternalKey).KeyID
	do.BeginImport(t, key).Complete(t, vaultMaterial, fromVault(3, ""))
	decrypting := func(text, name, value string) *kms.DecryptRequest {
		return &kms.DecryptRequest{KeyID: key, CiphertextBlob: []byte(text), EncryptionContext: map[string]string{name: value}}
	}
	const withData = "vault:v3:AAECAwQFBgcICQoLL2e6d6o4IV1oBkU6J6MzbhJ0gX65"
	do.Must(t, kms.OpDecrypt, decrypting(withData, kms.VaultAssociatedData, "YWQ="))
	do.Must(t, kms.OpDecrypt, decrypting(vaultHello, kms.VaultContext, "Y3R4"))
	for _, q := range []*kms.DecryptRequest{decrypting(vaultHello, "tenant", "Y3R4"), decrypting(vaultHello, kms.VaultAssociatedData, ""),
		decrypting(withData, kms.VaultAssociatedData, "YWR=")} {
		w.WantRefused(t, fmt.Sprint(q.EncryptionContext), do, kms.OpDecrypt, q, kms.CodeInvalidCiphertext)
	}
	tenant := w.NewUser(t, "tenant", `{"Version":"2012-10-17","Statement":{"Effect":"Allow","Resource":"*",`+
		`"Action":"kms:Decrypt",
		"Condition":{"StringEquals":{"kms:EncryptionContext:vault:context":"Y3R4"}}}}`)
	_, err := w.Do(tenant, kms.OpDecrypt, decrypting(vaultHello, kms.VaultContext, "Y3R4"))
	servicetest.Want(t, "a context that Vault ignored", err, kms.CodeAccessDenied)
	long := base64.StdEncoding.AppendEncode([]byte("vault:v3:"), make([]byte, kms.MaxPlaintext+29))
	w.WantRefused(t, "too long once it is rewrapped", do, kms.OpReEncrypt,
		&kms.ReEncryptRequest{KeyID: key, SourceKeyID: key, CiphertextBlob: long}, kms.CodeValidation)
}

func TestMinimumVersionsFollowVaultUntilTheKeyIsChangedHere(t *testing.T) {
	w, do := servicetest.AliceWorld(t, servicetest.Options{})
	importer := w.As(w.NewUser(t, "importer",
		`{"Version":"2012-10-17","Statement":{"Effect":"Allow","Resource":"*","Action":"kms:ImportKeyMaterial"}}`))
	for _, change := range []func(key string){
		func(key string) { do.Must(t, kms.OpRotateKeyOnDemand, &kms.KeyRequest{KeyID: key}) },
		func(key string) {
			do.Must(t, kms.OpEnableKey, &keys.MinVersionsRequest{KeyID: key, MinDecryptionVersion: new(2)})
		},
	} {
		key := do.NewKey(t, servicetest.ExternalKey).KeyID
		c := do.BeginImport(t, key)
		c.Complete(t, vaultMaterial, fromVault(2, ""))
		c.Complete(t, vaultMaterial, fromVault(3, ""))
		raise := c.Request(t, vaultMaterial, fromVault(3, ""))
		raise.Vault.Follow, raise.Vault.MinDecryptionVersion = true, 3
		w.WantRefused(t, "without the right to disable", importer, kms.OpImportKeyMaterial, raise, kms.CodeAccessDenied)
		do.Must(t, kms.OpImportKeyMaterial, raise)
		raise.Vault.MinDecryptionVersion = 2 // No import lowers it again.
		do.Must(t, kms.OpImportKeyMaterial, raise)
		if got := do.Describe(t, key).MinDecryptionVersion; got != 3 {
			t.Errorf("the minimum is %d", got)
		}
		change(key)
		w.WantRefused(t, "after a change here", do, kms.OpImportKeyMaterial, raise, kms.CodeInvalidState)
	}
}
