package kms

// A batch is an alternative request form of Encrypt, Decrypt, ReEncrypt or GenerateDataKey. It needs the same
// permissions as that operation, and its audit records have the same event name.
type (
	// EncryptBatchRequest asks for 1 to 500 encryptions under one symmetric key.
	EncryptBatchRequest struct {
		KeyID string        `json:"-" path:"key" is:"required,Key"`
		Items []EncryptItem `json:"items" is:"required,Items"`
	}

	// EncryptItem is one plaintext of a batch.
	EncryptItem struct {
		Plaintext         Sensitive         `json:"plaintext"`
		EncryptionContext map[string]string `json:"encryption_context,omitempty"`
	}

	// DecryptBatchRequest asks for the decryption of 1 to 500 ciphertexts, which may belong to different symmetric
	// keys.
	DecryptBatchRequest struct {
		Items []DecryptItem `json:"items" is:"required,Items"`
	}

	// DecryptItem is one ciphertext of a batch.
	DecryptItem struct {
		CiphertextBlob    []byte            `json:"ciphertext"`
		EncryptionContext map[string]string `json:"encryption_context,omitempty"`
	}

	// ReEncryptBatchRequest asks to re-encrypt 1 to 500 ciphertexts of symmetric keys under the current version of one
	// symmetric key. Each ciphertext keeps its encryption context.
	ReEncryptBatchRequest struct {
		KeyID string        `json:"-" path:"key" is:"required,DestinationKey"`
		Items []DecryptItem `json:"items" is:"required,Items"`
	}

	// GenerateDataKeyBatchRequest asks for 1 to 500 data keys under one key.
	GenerateDataKeyBatchRequest struct {
		KeyID            string        `json:"-" path:"key" is:"required,Key"`
		Items            []DataKeyItem `json:"items" is:"required,Items"`
		WithoutPlaintext bool          `json:"without_plaintext,omitzero"`
	}

	// DataKeyItem describes one data key of a batch, by spec or by length. If neither is given, the data key has 32
	// bytes.
	DataKeyItem struct {
		KeySpec           DataKeySpec       `json:"key_spec,omitempty"`
		NumberOfBytes     *int              `json:"number_of_bytes,omitempty"`
		EncryptionContext map[string]string `json:"encryption_context,omitempty"`
	}

	// BatchAnswer carries the result of each item of a batch.
	BatchAnswer struct {
		Results []BatchResult `json:"results"` // the results, in the same order as the items of the request
	}

	// BatchResult is the result of one item of a batch: either an error or the requested output.
	BatchResult struct {
		Plaintext      Sensitive  `json:"plaintext,omitzero"`
		CiphertextBlob []byte     `json:"ciphertext,omitzero"`
		KeyID          string     `json:"key_id,omitzero"`
		Error          *ItemError `json:"error,omitzero"`
		// KeyVersion is the version of the key that made the returned ciphertext, or that decrypted the item. It is
		// absent if the key has no versions.
		KeyVersion int `json:"key_version,omitzero"`
	}

	// ItemError is the error of one item of a batch. A separate call for the item would have returned the same error.
	ItemError struct {
		Code    Code   `json:"code"`
		Message string `json:"message"`
	}
)

func (q *GenerateDataKeyBatchRequest) withoutPlaintext() bool { return q != nil && q.WithoutPlaintext }
