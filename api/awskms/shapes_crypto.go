package awskms

import "github.com/lockstep-kms/lockstep/kms"

// recipient is AWS's RecipientInfo, which asks for the result to be encrypted to an enclave.
type recipient struct {
	KeyEncryptionAlgorithm string `json:"KeyEncryptionAlgorithm,omitempty" is:"RecipientCipher"`
	AttestationDocument    []byte `json:"AttestationDocument,omitempty" is:"Attestation"`
}

// These are the input shapes of the cryptographic operations.
type (
	encryptInput struct {
		KeyID               string                  `json:"KeyId" is:"required,Key"`
		Plaintext           kms.Sensitive           `json:"Plaintext" is:"required,Plaintext"`
		EncryptionContext   map[string]string       `json:"EncryptionContext"`
		GrantTokens         []string                `json:"GrantTokens" is:"GrantTokens"`
		EncryptionAlgorithm kms.EncryptionAlgorithm `json:"EncryptionAlgorithm"`
		DryRun              bool                    `json:"DryRun"`
	}

	decryptInput struct {
		CiphertextBlob      []byte                  `json:"CiphertextBlob" is:"Blob"`
		EncryptionContext   map[string]string       `json:"EncryptionContext"`
		GrantTokens         []string                `json:"GrantTokens" is:"GrantTokens"`
		KeyID               string                  `json:"KeyId" is:"Key"`
		EncryptionAlgorithm kms.EncryptionAlgorithm `json:"EncryptionAlgorithm"`
		Recipient           *recipient              `json:"Recipient"`
		DryRun              bool                    `json:"DryRun"`
		DryRunModifiers     []string                `json:"DryRunModifiers" is:"DryRunModifiers"`
	}

	reEncryptInput struct {
		CiphertextBlob                 []byte                  `json:"CiphertextBlob" is:"Blob"`
		SourceEncryptionContext        map[string]string       `json:"SourceEncryptionContext"`
		SourceKeyID                    string                  `json:"SourceKeyId" is:"Key"`
		DestinationKeyID               string                  `json:"DestinationKeyId" is:"required,Key"`
		DestinationEncryptionContext   map[string]string       `json:"DestinationEncryptionContext"`
		SourceEncryptionAlgorithm      kms.EncryptionAlgorithm `json:"SourceEncryptionAlgorithm"`
		DestinationEncryptionAlgorithm kms.EncryptionAlgorithm `json:"DestinationEncryptionAlgorithm"`
		GrantTokens                    []string                `json:"GrantTokens" is:"GrantTokens"`
		DryRun                         bool                    `json:"DryRun"`
		DryRunModifiers                []string                `json:"DryRunModifiers" is:"DryRunModifiers"`
	}

	dataKeyInput struct {
		KeyID             string            `json:"KeyId" is:"required,Key"`
		EncryptionContext map[string]string `json:"EncryptionContext"`
		NumberOfBytes     *int              `json:"NumberOfBytes" is:"NumberOfBytes"`
		KeySpec           kms.DataKeySpec   `json:"KeySpec"`
		GrantTokens       []string          `json:"GrantTokens" is:"GrantTokens"`
		Recipient         *recipient        `json:"Recipient"`
		DryRun            bool              `json:"DryRun"`
	}

	dataKeyWithoutPlaintextInput struct {
		KeyID             string            `json:"KeyId" is:"required,Key"`
		EncryptionContext map[string]string `json:"EncryptionContext"`
		KeySpec           kms.DataKeySpec   `json:"KeySpec"`
		NumberOfBytes     *int              `json:"NumberOfBytes" is:"NumberOfBytes"`
		GrantTokens       []string          `json:"GrantTokens" is:"GrantTokens"`
		DryRun            bool              `json:"DryRun"`
	}

	keyPairInput struct {
		EncryptionContext map[string]string `json:"EncryptionContext"`
		KeyID             string            `json:"KeyId" is:"required,Key"`
		KeyPairSpec       kms.KeySpec       `json:"KeyPairSpec" is:"required,KeyPairSpec"`
		GrantTokens       []string          `json:"GrantTokens" is:"GrantTokens"`
		Recipient         *recipient        `json:"Recipient"`
		DryRun            bool              `json:"DryRun"`
	}

	keyPairWithoutPlaintextInput struct {
		EncryptionContext map[string]string `json:"EncryptionContext"`
		KeyID             string            `json:"KeyId" is:"required,Key"`
		KeyPairSpec       kms.KeySpec       `json:"KeyPairSpec" is:"required,KeyPairSpec"`
		GrantTokens       []string          `json:"GrantTokens" is:"GrantTokens"`
		DryRun            bool              `json:"DryRun"`
	}

	randomInput struct {
		NumberOfBytes    *int       `json:"NumberOfBytes" is:"NumberOfBytes"`
		CustomKeyStoreID string     `json:"CustomKeyStoreId" is:"StoreID"`
		Recipient        *recipient `json:"Recipient"`
	}

	signInput struct {
		KeyID            string               `json:"KeyId" is:"required,Key"`
		Message          kms.Sensitive        `json:"Message" is:"required,Message"`
		MessageType      kms.MessageType      `json:"MessageType"`
		GrantTokens      []string             `json:"GrantTokens" is:"GrantTokens"`
		SigningAlgorithm kms.SigningAlgorithm `json:"SigningAlgorithm" is:"required"`
		DryRun           bool                 `json:"DryRun"`
	}

	verifyInput struct {
		KeyID            string               `json:"KeyId" is:"required,Key"`
		Message          kms.Sensitive        `json:"Message" is:"required,Message"`
		MessageType      kms.MessageType      `json:"MessageType"`
		Signature        []byte               `json:"Signature" is:"required,Blob"`
		SigningAlgorithm kms.SigningAlgorithm `json:"SigningAlgorithm" is:"required"`
		GrantTokens      []string             `json:"GrantTokens" is:"GrantTokens"`
		DryRun           bool                 `json:"DryRun"`
	}

	macInput struct {
		Message      kms.Sensitive    `json:"Message" is:"required,Message"`
		KeyID        string           `json:"KeyId" is:"required,Key"`
		MacAlgorithm kms.MacAlgorithm `json:"MacAlgorithm" is:"required"`
		GrantTokens  []string         `json:"GrantTokens" is:"GrantTokens"`
		DryRun       bool             `json:"DryRun"`
	}

	verifyMacInput struct {
		Message      kms.Sensitive    `json:"Message" is:"required,Message"`
		KeyID        string           `json:"KeyId" is:"required,Key"`
		MacAlgorithm kms.MacAlgorithm `json:"MacAlgorithm" is:"required"`
		Mac          []byte           `json:"Mac" is:"required,Blob"`
		GrantTokens  []string         `json:"GrantTokens" is:"GrantTokens"`
		DryRun       bool             `json:"DryRun"`
	}

	publicKeyInput struct {
		KeyID       string   `json:"KeyId" is:"required,Key"`
		GrantTokens []string `json:"GrantTokens" is:"GrantTokens"`
	}

	deriveInput struct {
		KeyID                 string                    `json:"KeyId" is:"required,Key"`
		KeyAgreementAlgorithm kms.KeyAgreementAlgorithm `json:"KeyAgreementAlgorithm" is:"required"`
		PublicKey             []byte                    `json:"PublicKey" is:"required,PublicKey"`
		GrantTokens           []string                  `json:"GrantTokens" is:"GrantTokens"`
		DryRun                bool                      `json:"DryRun"`
		Recipient             *recipient                `json:"Recipient"`
	}

	encapsulateInput struct {
		EncapsulationAlgorithm kms.EncapsulationAlgorithm `json:"EncapsulationAlgorithm" is:"required"`
		KeyID                  string                     `json:"KeyId" is:"required,Key"`
		GrantTokens            []string                   `json:"GrantTokens" is:"GrantTokens"`
		DryRun                 bool                       `json:"DryRun"`
	}

	decapsulateInput struct {
		EncapsulationAlgorithm     kms.EncapsulationAlgorithm `json:"EncapsulationAlgorithm" is:"required"`
		KeyID                      string                     `json:"KeyId" is:"required,Key"`
		SharedSecretCiphertextBlob []byte                     `json:"SharedSecretCiphertextBlob" is:"required,Blob"`
		GrantTokens                []string                   `json:"GrantTokens" is:"GrantTokens"`
		DryRun                     bool                       `json:"DryRun"`
	}
)

// These are the output shapes of the cryptographic operations. CiphertextForRecipient is never set, because requests
// with an enclave recipient are refused.
type (
	encryptOutput struct {
		CiphertextBlob      []byte                  `json:"CiphertextBlob,omitempty"`
		KeyID               string                  `json:"KeyId,omitempty"`
		EncryptionAlgorithm kms.EncryptionAlgorithm `json:"EncryptionAlgorithm,omitempty"`
	}

	decryptOutput struct {
		KeyID                  string                  `json:"KeyId,omitempty"`
		Plaintext              kms.Sensitive           `json:"Plaintext,omitempty"`
		EncryptionAlgorithm    kms.EncryptionAlgorithm `json:"EncryptionAlgorithm,omitempty"`
		CiphertextForRecipient []byte                  `json:"CiphertextForRecipient,omitempty"`
		KeyMaterialID          string                  `json:"KeyMaterialId,omitempty"`
	}

	reEncryptOutput struct {
		CiphertextBlob                 []byte                  `json:"CiphertextBlob,omitempty"`
		SourceKeyID                    string                  `json:"SourceKeyId,omitempty"`
		KeyID                          string                  `json:"KeyId,omitempty"`
		SourceEncryptionAlgorithm      kms.EncryptionAlgorithm `json:"SourceEncryptionAlgorithm,omitempty"`
		DestinationEncryptionAlgorithm kms.EncryptionAlgorithm `json:"DestinationEncryptionAlgorithm,omitempty"`
		SourceKeyMaterialID            string                  `json:"SourceKeyMaterialId,omitempty"`
		DestinationKeyMaterialID       string                  `json:"DestinationKeyMaterialId,omitempty"`
	}

	dataKeyOutput struct {
		CiphertextBlob         []byte        `json:"CiphertextBlob,omitempty"`
		Plaintext              kms.Sensitive `json:"Plaintext,omitempty"`
		KeyID                  string        `json:"KeyId,omitempty"`
		CiphertextForRecipient []byte        `json:"CiphertextForRecipient,omitempty"`
		KeyMaterialID          string        `json:"KeyMaterialId,omitempty"`
	}

	dataKeyWithoutPlaintextOutput struct {
		CiphertextBlob []byte `json:"CiphertextBlob,omitempty"`
		KeyID          string `json:"KeyId,omitempty"`
		KeyMaterialID  string `json:"KeyMaterialId,omitempty"`
	}

	keyPairOutput struct {
		PrivateKeyCiphertextBlob []byte        `json:"PrivateKeyCiphertextBlob,omitempty"`
		PrivateKeyPlaintext      kms.Sensitive `json:"PrivateKeyPlaintext,omitempty"`
		PublicKey                []byte        `json:"PublicKey,omitempty"`
		KeyID                    string        `json:"KeyId,omitempty"`
		KeyPairSpec              kms.KeySpec   `json:"KeyPairSpec,omitempty"`
		CiphertextForRecipient   []byte        `json:"CiphertextForRecipient,omitempty"`
		KeyMaterialID            string        `json:"KeyMaterialId,omitempty"`
	}

	keyPairWithoutPlaintextOutput struct {
		PrivateKeyCiphertextBlob []byte      `json:"PrivateKeyCiphertextBlob,omitempty"`
		PublicKey                []byte      `json:"PublicKey,omitempty"`
		KeyID                    string      `json:"KeyId,omitempty"`
		KeyPairSpec              kms.KeySpec `json:"KeyPairSpec,omitempty"`
		KeyMaterialID            string      `json:"KeyMaterialId,omitempty"`
	}

	randomOutput struct {
		Plaintext              kms.Sensitive `json:"Plaintext,omitempty"`
		CiphertextForRecipient []byte        `json:"CiphertextForRecipient,omitempty"`
	}

	signOutput struct {
		KeyID            string               `json:"KeyId,omitempty"`
		Signature        []byte               `json:"Signature,omitempty"`
		SigningAlgorithm kms.SigningAlgorithm `json:"SigningAlgorithm,omitempty"`
	}

	verifyOutput struct {
		KeyID            string               `json:"KeyId,omitempty"`
		SignatureValid   bool                 `json:"SignatureValid"`
		SigningAlgorithm kms.SigningAlgorithm `json:"SigningAlgorithm,omitempty"`
	}

	macOutput struct {
		Mac          []byte           `json:"Mac,omitempty"`
		MacAlgorithm kms.MacAlgorithm `json:"MacAlgorithm,omitempty"`
		KeyID        string           `json:"KeyId,omitempty"`
	}

	verifyMacOutput struct {
		KeyID        string           `json:"KeyId,omitempty"`
		MacValid     bool             `json:"MacValid"`
		MacAlgorithm kms.MacAlgorithm `json:"MacAlgorithm,omitempty"`
	}

	publicKeyOutput struct {
		KeyID                   string                       `json:"KeyId,omitempty"`
		PublicKey               []byte                       `json:"PublicKey,omitempty"`
		CustomerMasterKeySpec   kms.KeySpec                  `json:"CustomerMasterKeySpec,omitempty"`
		KeySpec                 kms.KeySpec                  `json:"KeySpec,omitempty"`
		KeyUsage                kms.KeyUsage                 `json:"KeyUsage,omitempty"`
		EncryptionAlgorithms    []kms.EncryptionAlgorithm    `json:"EncryptionAlgorithms,omitempty"`
		SigningAlgorithms       []kms.SigningAlgorithm       `json:"SigningAlgorithms,omitempty"`
		KeyAgreementAlgorithms  []kms.KeyAgreementAlgorithm  `json:"KeyAgreementAlgorithms,omitempty"`
		EncapsulationAlgorithms []kms.EncapsulationAlgorithm `json:"EncapsulationAlgorithms,omitempty"`
	}

	deriveOutput struct {
		KeyID                  string                    `json:"KeyId,omitempty"`
		SharedSecret           kms.Sensitive             `json:"SharedSecret,omitempty"`
		CiphertextForRecipient []byte                    `json:"CiphertextForRecipient,omitempty"`
		KeyAgreementAlgorithm  kms.KeyAgreementAlgorithm `json:"KeyAgreementAlgorithm,omitempty"`
		KeyOrigin              kms.Origin                `json:"KeyOrigin,omitempty"`
	}

	encapsulateOutput struct {
		EncapsulationAlgorithm     kms.EncapsulationAlgorithm `json:"EncapsulationAlgorithm,omitempty"`
		KeyID                      string                     `json:"KeyId,omitempty"`
		SharedSecret               kms.Sensitive              `json:"SharedSecret,omitempty"`
		SharedSecretCiphertextBlob []byte                     `json:"SharedSecretCiphertextBlob,omitempty"`
	}

	decapsulateOutput struct {
		EncapsulationAlgorithm kms.EncapsulationAlgorithm `json:"EncapsulationAlgorithm,omitempty"`
		KeyID                  string                     `json:"KeyId,omitempty"`
		SharedSecret           kms.Sensitive              `json:"SharedSecret,omitempty"`
	}
)
