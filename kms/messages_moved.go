package kms

// The ciphers and key derivations of Vault's transit engine, by its names.
const (
	VaultAES128     = "aes128-gcm96"
	VaultAES256     = "aes256-gcm96"
	VaultChaCha     = "chacha20-poly1305"
	VaultXChaCha    = "xchacha20-poly1305"
	VaultHKDF       = "hkdf_sha256"
	VaultCounterKDF = "hmac-sha256-counter"
)

// The names that Vault's context and associated data have in an encryption context. The values are in standard base64.
const (
	VaultContext        = "vault:context"
	VaultAssociatedData = "vault:associated_data"
)

// VaultPrefix begins a ciphertext as Vault's clients keep it, vault:vN:BASE64. Decrypt and ReEncrypt take that text, if the key is named.
const VaultPrefix = "vault:v"

// MaxMovedVersions is how many versions can be moved into a key: its record has to hold them, and later rotations.
const MaxMovedVersions = 400

// VaultImport says that imported material is a version of a transit key of Vault. It keeps its number, and decrypts what Vault encrypted with it.
type VaultImport struct {
	Version int    `json:"version" is:"required,VaultVersion"` // its number in Vault
	Cipher  string `json:"cipher,omitempty" is:"VaultCipher"`  // the type of a symmetric key in Vault
	KDF     string `json:"kdf,omitempty" is:"VaultKDF"`        // of a derived key
}

// VaultForm is how Vault used material that was moved from there. It is empty unless the key is symmetric.
type VaultForm struct {
	Cipher string `cbor:"1,keyasint,omitempty"`
	KDF    string `cbor:"2,keyasint,omitempty"` // "": the key is not derived
}

// Moved reports whether the key came from Vault.
func (k *Key) Moved() bool { return len(k.Materials) > 0 && k.Materials[0].Vault != nil }

// ImportsRotations reports whether a rotation needs imported material. A key that was moved goes on with material that is made here.
func (k *Key) ImportsRotations() bool { return k.Origin == OriginExternal && !k.Moved() }
