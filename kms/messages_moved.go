package kms

// The ciphers and key derivation functions of Vault's transit engine, named as in Vault.
const (
	VaultAES128     = "aes128-gcm96"
	VaultAES256     = "aes256-gcm96"
	VaultChaCha     = "chacha20-poly1305"
	VaultXChaCha    = "xchacha20-poly1305"
	VaultHKDF       = "hkdf_sha256"
	VaultCounterKDF = "hmac-sha256-counter"
)

// The encryption context keys that hold Vault's context and associated data. The values are in standard base64.
const (
	VaultContext        = "vault:context"
	VaultAssociatedData = "vault:associated_data"
)

// NotRecorded stands for the value of VaultContext or VaultAssociatedData in an audit record.
const NotRecorded = "[not recorded]"

// VaultPrefix is the prefix of a ciphertext in Vault's format, vault:vN:BASE64. Decrypt and ReEncrypt accept this
// format if the request names the key.
const VaultPrefix = "vault:v"

// MaxMovedVersions is the maximum number of versions that can be moved from Vault into one key. The key's record must
// hold all of them and leave space for later rotations.
const MaxMovedVersions = 400

// VaultImport marks imported material as a version of a Vault transit key. The material keeps its version number and
// decrypts the data that Vault encrypted with that version.
type VaultImport struct {
	Version int    `json:"version" is:"required,VaultVersion"` // the version number in Vault
	Cipher  string `json:"cipher,omitempty" is:"VaultCipher"`  // the Vault key type, for a symmetric key
	KDF     string `json:"kdf,omitempty" is:"VaultKDF"`        // the key derivation function, for a derived key
	// EncryptedHMACKey is the HMAC key that Vault keeps beside the version, encrypted like the key material.
	EncryptedHMACKey []byte `json:"encrypted_hmac_key,omitempty" is:"Blob"`
	// Convergent says that Vault used convergent encryption. Vault clients are then warned that the cluster does not.
	Convergent bool `json:"convergent,omitempty"`
	// MinDecryptionVersion is the key's minimum in Vault. It is adopted unless it would disable a version that the key
	// has already.
	MinDecryptionVersion int `json:"min_decryption_version,omitzero" is:"VaultVersion"`
	// MinEncryptionVersion is the key's minimum in Vault. It is adopted under the same condition.
	MinEncryptionVersion int `json:"min_encryption_version,omitzero" is:"VaultVersion"`
	// Follow raises both minimums even if that disables versions, which needs the permission for that. It
	// fails if the key was rotated here, or its minimums were set here.
	Follow bool `json:"follow,omitempty"`
}

// VaultForm records how Vault used key material that was moved from Vault. Only a symmetric key has a cipher.
type VaultForm struct {
	Cipher string `cbor:"1,keyasint,omitempty"`
	KDF    string `cbor:"2,keyasint,omitempty"` // empty if the key is not derived
}

// Moved reports whether the key was migrated from Vault's transit engine.
func (k *Key) Moved() bool { return len(k.Materials) > 0 && k.Materials[0].Vault != nil }

// ImportsRotations reports whether rotating the key requires imported material. A key that was moved from Vault rotates
// to material that the cluster generates.
func (k *Key) ImportsRotations() bool { return k.Origin == OriginExternal && !k.Moved() }
