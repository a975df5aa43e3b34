package kms

// Recipient asks for the plaintext to be encrypted to an enclave (CMS EnvelopedData). This is not supported: a request
// with a recipient is refused, whatever its fields are.
type Recipient map[string]any

// MaxPlaintext is the size in bytes of the largest plaintext that any cluster encrypts.
const MaxPlaintext = 512 << 10

// These are the requests and responses of the cryptographic operations. In responses, KeyID is the key's ARN.
type (
	// EncryptRequest asks for the encryption of up to 4096 bytes, unless the cluster has a higher limit.
	EncryptRequest struct {
		Plaintext           Sensitive           `json:"plaintext" is:"required,Plaintext"`
		KeyID               string              `json:"-" path:"key" is:"required,Key"`
		GrantTokens         []string            `json:"grant_tokens,omitempty" is:"GrantTokens"`
		EncryptionAlgorithm EncryptionAlgorithm `json:"encryption_algorithm,omitempty" is:"required,Encryption"`
		EncryptionContext   map[string]string   `json:"encryption_context,omitempty" is:"Context"`
		DryRun              bool                `json:"dry_run,omitempty" is:"DryRun"`
	}

	// EncryptAnswer carries the ciphertext.
	EncryptAnswer struct {
		CiphertextBlob      []byte              `json:"ciphertext"`
		KeyID               string              `json:"key_id"`
		EncryptionAlgorithm EncryptionAlgorithm `json:"encryption_algorithm"`
		// KeyVersion is the version of the key that made the ciphertext. It is absent if the key has no versions.
		KeyVersion int `json:"key_version,omitzero"`
	}

	// DecryptRequest asks for the plaintext of a ciphertext. KeyID may be empty for ciphertexts of symmetric keys.
	DecryptRequest struct {
		Recipient           Recipient           `json:"recipient,omitempty" is:"Recipient"`
		KeyID               string              `json:"-" path:"key" is:"Key"`
		GrantTokens         []string            `json:"grant_tokens,omitempty" is:"GrantTokens"`
		EncryptionAlgorithm EncryptionAlgorithm `json:"encryption_algorithm,omitempty" is:"required,Encryption"`
		EncryptionContext   map[string]string   `json:"encryption_context,omitempty" is:"Context"`
		// options for a dry run; the only option is IGNORE_CIPHERTEXT
		DryRunModifiers []string `json:"dry_run_modifiers,omitempty" is:"noted,DryRunModifiers"`
		DryRun          bool     `json:"dry_run,omitempty" is:"DryRun"`
		CiphertextBlob  []byte   `json:"ciphertext"`
	}

	// DecryptAnswer carries the plaintext. KeyID is the ARN of the key that decrypted the ciphertext.
	DecryptAnswer struct {
		Plaintext           Sensitive           `json:"plaintext"`
		KeyID               string              `json:"key_id"`
		EncryptionAlgorithm EncryptionAlgorithm `json:"encryption_algorithm"`
		KeyMaterialID       string              `json:"key_material_id,omitempty"`
		// KeyVersion is the version of the key that read the ciphertext. It is absent if the key has no versions.
		KeyVersion int `json:"key_version,omitzero"`
	}

	// ReEncryptRequest asks for decryption and encryption without the plaintext leaving the node.
	// KeyID is the destination key; SourceKeyID may be empty for ciphertexts of symmetric keys.
	// To drop a source context, DestinationEncryptionContext must be an empty map that is not nil.
	ReEncryptRequest struct {
		KeyID                          string              `json:"-" path:"key" is:"required,DestinationKey"`
		SourceKeyID                    string              `json:"source_key_id,omitempty" is:"SourceKey"`
		GrantTokens                    []string            `json:"grant_tokens,omitempty" is:"GrantTokens"`
		DestinationEncryptionAlgorithm EncryptionAlgorithm `json:"destination_encryption_algorithm,omitempty" is:"required,Encryption"`
		SourceEncryptionAlgorithm      EncryptionAlgorithm `json:"source_encryption_algorithm,omitempty" is:"required,Encryption"`
		SourceEncryptionContext        map[string]string   `json:"source_encryption_context,omitempty" is:"Context"`
		DestinationEncryptionContext   map[string]string   `json:"destination_encryption_context,omitzero" is:"Context"`
		DryRunModifiers                []string            `json:"dry_run_modifiers,omitempty" is:"noted,DryRunModifiers"`
		DryRun                         bool                `json:"dry_run,omitempty" is:"DryRun"`
		CiphertextBlob                 []byte              `json:"ciphertext"`
	}

	// ReEncryptAnswer carries the new ciphertext. KeyID and SourceKeyID are ARNs.
	ReEncryptAnswer struct {
		CiphertextBlob                 []byte              `json:"ciphertext"`
		KeyID                          string              `json:"key_id"`
		SourceKeyID                    string              `json:"source_key_id"`
		SourceEncryptionAlgorithm      EncryptionAlgorithm `json:"source_encryption_algorithm"`
		DestinationEncryptionAlgorithm EncryptionAlgorithm `json:"destination_encryption_algorithm"`
		SourceKeyMaterialID            string              `json:"source_key_material_id,omitempty"`
		DestinationKeyMaterialID       string              `json:"destination_key_material_id,omitempty"`
		// KeyVersion is the version of the key that made the new ciphertext. It is absent if the key has no versions.
		KeyVersion int `json:"key_version,omitzero"`
	}

	// GenerateDataKeyRequest asks for a random data key, either by spec or by length (1-1024 bytes). In the REST API,
	// setting WithoutPlaintext makes the operation GenerateDataKeyWithoutPlaintext.
	GenerateDataKeyRequest struct {
		Recipient         Recipient         `json:"recipient,omitempty" is:"Recipient"`
		KeyID             string            `json:"-" path:"key" is:"required,Key"`
		GrantTokens       []string          `json:"grant_tokens,omitempty" is:"GrantTokens"`
		KeySpec           DataKeySpec       `json:"key_spec,omitempty" is:"required,DataKeySize"`
		NumberOfBytes     *int              `json:"number_of_bytes,omitempty"`
		EncryptionContext map[string]string `json:"encryption_context,omitempty" is:"Context"`
		DryRun            bool              `json:"dry_run,omitempty" is:"DryRun"`
		WithoutPlaintext  bool              `json:"without_plaintext,omitempty"`
	}

	// GenerateDataKeyAnswer carries the data key and its ciphertext.
	GenerateDataKeyAnswer struct {
		Plaintext      Sensitive `json:"plaintext,omitempty"`
		CiphertextBlob []byte    `json:"ciphertext"`
		KeyID          string    `json:"key_id"`
		KeyMaterialID  string    `json:"key_material_id,omitempty"`
		// KeyVersion is the version of the key that made the ciphertext. It is absent if the key has no versions.
		KeyVersion int `json:"key_version,omitzero"`
	}

	// GenerateDataKeyPairRequest asks for a random key pair whose private key is encrypted under a symmetric key. In
	// the REST API, setting WithoutPlaintext makes the operation GenerateDataKeyPairWithoutPlaintext.
	GenerateDataKeyPairRequest struct {
		Recipient         Recipient         `json:"recipient,omitempty" is:"Recipient"`
		KeyID             string            `json:"-" path:"key" is:"required,Key"`
		GrantTokens       []string          `json:"grant_tokens,omitempty" is:"GrantTokens"`
		KeyPairSpec       KeySpec           `json:"key_pair_spec" is:"required,noted,KeyPairSpec"`
		EncryptionContext map[string]string `json:"encryption_context,omitempty" is:"Context"`
		DryRun            bool              `json:"dry_run,omitempty" is:"DryRun"`
		WithoutPlaintext  bool              `json:"without_plaintext,omitempty"`
	}

	// GenerateDataKeyPairAnswer carries a DER-encoded key pair: the private key as PKCS#8 and the public key as SPKI.
	GenerateDataKeyPairAnswer struct {
		PrivateKeyPlaintext      Sensitive `json:"private_key_plaintext,omitempty"`
		PrivateKeyCiphertextBlob []byte    `json:"private_key_ciphertext"`
		PublicKey                []byte    `json:"public_key"`
		KeyPairSpec              KeySpec   `json:"key_pair_spec" is:"KeyPairSpec"`
		KeyID                    string    `json:"key_id"`
		KeyMaterialID            string    `json:"key_material_id,omitempty"`
		// KeyVersion is the version of the key that made the ciphertext.
		KeyVersion int `json:"key_version,omitzero"`
	}

	// GenerateRandomRequest asks for 1-1024 random bytes.
	GenerateRandomRequest struct {
		Recipient     Recipient `json:"recipient,omitempty" is:"Recipient"`
		NumberOfBytes *int      `json:"number_of_bytes"`
		// not supported; a request that names a key store outside the cluster is refused
		CustomKeyStoreID string `json:"custom_key_store_id,omitempty"`
	}

	// GenerateRandomAnswer carries random bytes.
	GenerateRandomAnswer struct {
		Plaintext Sensitive `json:"plaintext"`
	}

	// SignRequest asks for a signature over a message of up to 4096 bytes, its digest, or its external mu (the
	// precomputed message hash of ML-DSA).
	SignRequest struct {
		Message          Sensitive        `json:"message" is:"required,Signed"`
		KeyID            string           `json:"-" path:"key" is:"required,Key"`
		GrantTokens      []string         `json:"grant_tokens,omitempty" is:"GrantTokens"`
		SigningAlgorithm SigningAlgorithm `json:"signing_algorithm" is:"required,noted"`
		// the form in which the message is given; RAW by default
		MessageType MessageType `json:"message_type,omitempty" is:"required,MessageType"`
		// the encoding of an ECDSA signature; der by default
		SignatureFormat SignatureFormat `json:"signature_format,omitempty" is:"noted"`
		DryRun          bool            `json:"dry_run,omitempty" is:"DryRun"`
	}

	// SignAnswer carries the signature. RSA signatures follow PKCS #1 (RFC 8017), ML-DSA signatures FIPS 204, and
	// Ed25519 signatures RFC 8032. ECDSA signatures have the requested signature format.
	SignAnswer struct {
		KeyID            string           `json:"key_id"`
		Signature        []byte           `json:"signature"`
		SigningAlgorithm SigningAlgorithm `json:"signing_algorithm"`
	}

	// VerifyRequest asks whether a signature is valid. An invalid signature gives the error CodeInvalidSignature.
	VerifyRequest struct {
		Signature        []byte           `json:"signature" is:"required,Blob"`
		Message          Sensitive        `json:"message" is:"required,Signed"`
		KeyID            string           `json:"-" path:"key" is:"required,Key"`
		GrantTokens      []string         `json:"grant_tokens,omitempty" is:"GrantTokens"`
		SigningAlgorithm SigningAlgorithm `json:"signing_algorithm" is:"required,noted"`
		MessageType      MessageType      `json:"message_type,omitempty" is:"required,MessageType"`
		SignatureFormat  SignatureFormat  `json:"signature_format,omitempty" is:"noted"`
		DryRun           bool             `json:"dry_run,omitempty" is:"DryRun"`
	}

	// VerifyAnswer confirms that a signature is valid. An invalid signature gives an error instead.
	VerifyAnswer struct {
		KeyID            string           `json:"key_id"`
		SignatureValid   bool             `json:"signature_valid"`
		SigningAlgorithm SigningAlgorithm `json:"signing_algorithm"`
	}

	// GenerateMacRequest asks for the HMAC of a message of up to 4096 bytes.
	GenerateMacRequest struct {
		Message      Sensitive    `json:"message" is:"required,Message"`
		KeyID        string       `json:"-" path:"key" is:"required,Key"`
		GrantTokens  []string     `json:"grant_tokens,omitempty" is:"GrantTokens"`
		MacAlgorithm MacAlgorithm `json:"mac_algorithm" is:"required,noted"`
		DryRun       bool         `json:"dry_run,omitempty" is:"DryRun"`
	}

	// GenerateMacAnswer carries the HMAC.
	GenerateMacAnswer struct {
		KeyID        string       `json:"key_id"`
		Mac          []byte       `json:"mac"`
		MacAlgorithm MacAlgorithm `json:"mac_algorithm"`
	}

	// VerifyMacRequest asks whether an HMAC is valid. An invalid HMAC gives the error CodeInvalidMac.
	VerifyMacRequest struct {
		Mac          []byte       `json:"mac" is:"required,Blob"`
		Message      Sensitive    `json:"message" is:"required,Message"`
		KeyID        string       `json:"-" path:"key" is:"required,Key"`
		GrantTokens  []string     `json:"grant_tokens,omitempty" is:"GrantTokens"`
		MacAlgorithm MacAlgorithm `json:"mac_algorithm" is:"required,noted"`
		DryRun       bool         `json:"dry_run,omitempty" is:"DryRun"`
	}

	// VerifyMacAnswer confirms that an HMAC is valid. An invalid HMAC gives an error instead.
	VerifyMacAnswer struct {
		KeyID        string       `json:"key_id"`
		MacValid     bool         `json:"mac_valid"`
		MacAlgorithm MacAlgorithm `json:"mac_algorithm"`
	}

	// GetPublicKeyRequest asks for the public key of an asymmetric key.
	GetPublicKeyRequest struct {
		KeyID       string   `json:"-" path:"key" is:"required,Key"`
		GrantTokens []string `json:"-" query:"grant_tokens" is:"GrantTokens"` // grant tokens, separated by commas
	}

	// GetPublicKeyAnswer carries the public key as a DER-encoded SubjectPublicKeyInfo (RFC 5280).
	GetPublicKeyAnswer struct {
		KeyID                   string                   `json:"key_id"`
		PublicKey               []byte                   `json:"public_key"`
		KeySpec                 KeySpec                  `json:"key_spec"`
		KeyUsage                KeyUsage                 `json:"key_usage"`
		EncryptionAlgorithms    []EncryptionAlgorithm    `json:"encryption_algorithms,omitempty"`
		SigningAlgorithms       []SigningAlgorithm       `json:"signing_algorithms,omitempty"`
		KeyAgreementAlgorithms  []KeyAgreementAlgorithm  `json:"key_agreement_algorithms,omitempty"`
		EncapsulationAlgorithms []EncapsulationAlgorithm `json:"encapsulation_algorithms,omitempty"`
		// the public key as a JSON Web Key; absent for ML-KEM keys
		JWK *JWK `json:"jwk,omitempty"`
	}

	// DeriveSharedSecretRequest asks for the ECDH shared secret between a key and a peer's public key, given as
	// DER-encoded SPKI.
	DeriveSharedSecretRequest struct {
		Recipient             Recipient             `json:"recipient,omitempty" is:"Recipient"`
		PublicKey             []byte                `json:"public_key" is:"required,PublicKey"`
		KeyID                 string                `json:"-" path:"key" is:"required,Key"`
		GrantTokens           []string              `json:"grant_tokens,omitempty" is:"GrantTokens"`
		KeyAgreementAlgorithm KeyAgreementAlgorithm `json:"key_agreement_algorithm" is:"required,noted"`
		DryRun                bool                  `json:"dry_run,omitempty" is:"DryRun"`
	}

	// DeriveSharedSecretAnswer carries the raw shared secret, which is the x-coordinate of the shared point (SP
	// 800-56A).
	DeriveSharedSecretAnswer struct {
		KeyID                 string                `json:"key_id"`
		SharedSecret          Sensitive             `json:"shared_secret"`
		KeyAgreementAlgorithm KeyAgreementAlgorithm `json:"key_agreement_algorithm"`
		KeyOrigin             Origin                `json:"key_origin"`
	}

	// EncapsulateRequest asks for a shared secret and its ciphertext (FIPS 203).
	EncapsulateRequest struct {
		KeyID                  string                 `json:"-" path:"key" is:"required,Key"`
		GrantTokens            []string               `json:"grant_tokens,omitempty" is:"GrantTokens"`
		EncapsulationAlgorithm EncapsulationAlgorithm `json:"encapsulation_algorithm" is:"required,noted"`
		DryRun                 bool                   `json:"dry_run,omitempty" is:"DryRun"`
	}

	// EncapsulateAnswer carries a shared secret of 32 bytes and its ciphertext.
	EncapsulateAnswer struct {
		KeyID                      string                 `json:"key_id"`
		SharedSecret               Sensitive              `json:"shared_secret"`
		SharedSecretCiphertextBlob []byte                 `json:"shared_secret_ciphertext"`
		EncapsulationAlgorithm     EncapsulationAlgorithm `json:"encapsulation_algorithm"`
	}

	// DecapsulateRequest asks for the shared secret of a ciphertext.
	DecapsulateRequest struct {
		SharedSecretCiphertextBlob []byte                 `json:"shared_secret_ciphertext" is:"required,Blob"`
		KeyID                      string                 `json:"-" path:"key" is:"required,Key"`
		GrantTokens                []string               `json:"grant_tokens,omitempty" is:"GrantTokens"`
		EncapsulationAlgorithm     EncapsulationAlgorithm `json:"encapsulation_algorithm" is:"required,noted"`
		DryRun                     bool                   `json:"dry_run,omitempty" is:"DryRun"`
	}

	// DecapsulateAnswer carries the 32-byte shared secret.
	DecapsulateAnswer struct {
		KeyID                  string                 `json:"key_id"`
		SharedSecret           Sensitive              `json:"shared_secret"`
		EncapsulationAlgorithm EncapsulationAlgorithm `json:"encapsulation_algorithm"`
	}
)

func (q *GenerateDataKeyRequest) withoutPlaintext() bool     { return q != nil && q.WithoutPlaintext }
func (q *GenerateDataKeyPairRequest) withoutPlaintext() bool { return q != nil && q.WithoutPlaintext }
