package service_test

import (
	"encoding/base64"
	"fmt"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
)

// vaultHello is "hello" under vaultMaterial, as version 3.
const vaultHello = "vault:v3:AAECAwQFBgcICQoLL2e6d6onl/81O4oEbSgjbc2dBXu7"

var vaultMaterial, _ = base64.StdEncoding.DecodeString("AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=")

func fromVault(version int, kdf string) func(*kms.ImportKeyMaterialRequest) {
	return func(q *kms.ImportKeyMaterialRequest) {
		q.Vault = &kms.VaultImport{Version: version, Cipher: kms.VaultAES256, KDF: kdf}
	}
}

func TestMovedKeyLosesNoMaterial(t *testing.T) {
	w := newWorld(t, twoRegions)
	do, key := w.in(firstRegion), w.make(t, w.alice, externalKey).KeyID
	c := do.begin(t, key)
	w.refused(t, "at level 1", do, kms.OpImportKeyMaterial, c.request(t, vaultMaterial, fromVault(3, "")), kms.CodeLevelNotTaken)
	w.TakeLevel()
	id := c.bring(t, vaultMaterial, fromVault(3, ""))
	c.bring(t, vaultMaterial, fromVault(2, ""))
	do.must(t, kms.OpEnableKeyRotation, &kms.EnableKeyRotationRequest{KeyID: key, RotationPeriodInDays: new(90)})
	for what, q := range map[string]*kms.ImportKeyMaterialRequest{
		"other material":     c.request(t, random(32), fromVault(3, "")),
		"another derivation": c.request(t, vaultMaterial, fromVault(3, kms.VaultHKDF)),
		"a short key":        c.request(t, random(16), fromVault(1, "")),
		"not from Vault":     c.request(t, random(32), asNew),
	} {
		w.refused(t, what, do, kms.OpImportKeyMaterial, q, kms.CodeIncorrectKeyMaterial)
	}
	importer := w.hire(t, "importer", `{"Version":"2012-10-17","Statement":{"Effect":"Allow","Resource":"*","Action":"kms:ImportKeyMaterial"}}`)
	w.must(t, importer, kms.OpImportKeyMaterial, c.request(t, random(32), fromVault(1, "")))
	_, err := w.Do(importer, kms.OpImportKeyMaterial, c.request(t, random(32), fromVault(4, "")))
	want(t, "a rotation by import", err, kms.CodeAccessDenied)
	c.bring(t, vaultMaterial, fromVault(3, ""))
	w.pass(t, 92*24*time.Hour)
	if do.describe(t, key).CurrentKeyMaterialID == id {
		t.Error("it was not rotated")
	}
	w.refused(t, "the only copy", do, kms.OpDeleteImportedKeyMaterial, &kms.DeleteImportedKeyMaterialRequest{KeyID: key, KeyMaterialID: id}, kms.CodeUnsupported)
	w.refused(t, "after a rotation here", do, kms.OpImportKeyMaterial, do.begin(t, key).request(t, random(32), fromVault(9, "")), kms.CodeIncorrectKeyMaterial)
	if a := do.must(t, kms.OpDecrypt, &kms.DecryptRequest{KeyID: key, CiphertextBlob: []byte(vaultHello)}).(*kms.DecryptAnswer); string(a.Plaintext) != "hello" || a.KeyMaterialID != id {
		t.Errorf("%q with %s", []byte(a.Plaintext), a.KeyMaterialID)
	}

	// The same bytes, imported in the usual way, do not open Vault's form.
	plain := w.make(t, w.alice, externalKey).KeyID
	c = do.begin(t, plain)
	c.bring(t, vaultMaterial)
	w.refused(t, "into another key", do, kms.OpImportKeyMaterial, c.request(t, random(32), fromVault(2, "")), kms.CodeIncorrectKeyMaterial)
	w.refused(t, "with another key", do, kms.OpDecrypt, &kms.DecryptRequest{KeyID: plain, CiphertextBlob: []byte("vault:v1" + vaultHello[8:])}, kms.CodeInvalidCiphertext)
}

// A right that depends on the encryption context must not open a ciphertext that was made without it.
func TestMovedCiphertextProvesItsContext(t *testing.T) {
	w, do := newestWorld(t, twoRegions)
	key := w.make(t, w.alice, externalKey).KeyID
	do.begin(t, key).bring(t, vaultMaterial, fromVault(3, ""))
	decrypting := func(text, name, value string) *kms.DecryptRequest {
		return &kms.DecryptRequest{KeyID: key, CiphertextBlob: []byte(text), EncryptionContext: map[string]string{name: value}}
	}
	const withData = "vault:v3:AAECAwQFBgcICQoLL2e6d6o4IV1oBkU6J6MzbhJ0gX65"
	do.must(t, kms.OpDecrypt, decrypting(withData, kms.VaultAssociatedData, "YWQ="))
	do.must(t, kms.OpDecrypt, decrypting(vaultHello, kms.VaultContext, "Y3R4"))
	for _, q := range []*kms.DecryptRequest{decrypting(vaultHello, "tenant", "Y3R4"), decrypting(vaultHello, kms.VaultAssociatedData, ""),
		decrypting(withData, kms.VaultAssociatedData, "YWR=")} {
		w.refused(t, fmt.Sprint(q.EncryptionContext), do, kms.OpDecrypt, q, kms.CodeInvalidCiphertext)
	}
	tenant := w.hire(t, "tenant", `{"Version":"2012-10-17","Statement":{"Effect":"Allow","Resource":"*","Action":"kms:Decrypt",
		"Condition":{"StringEquals":{"kms:EncryptionContext:vault:context":"Y3R4"}}}}`)
	_, err := w.Do(tenant, kms.OpDecrypt, decrypting(vaultHello, kms.VaultContext, "Y3R4"))
	want(t, "a context that Vault ignored", err, kms.CodeAccessDenied)
	long := base64.StdEncoding.AppendEncode([]byte("vault:v3:"), make([]byte, 6100))
	w.refused(t, "too long once it is rewrapped", do, kms.OpReEncrypt, &kms.ReEncryptRequest{KeyID: key, SourceKeyID: key, CiphertextBlob: long}, kms.CodeValidation)
}
