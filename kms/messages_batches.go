package kms

// A batch is another message of Encrypt, Decrypt or GenerateDataKey: it needs the same rights, and its audit records have the same name.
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

	// DecryptBatchRequest asks for the plaintexts of 1 to 500 ciphertexts, of any symmetric keys.
	DecryptBatchRequest struct {
		Items []DecryptItem `json:"items" is:"required,Items"`
	}

	// DecryptItem is one ciphertext of a batch.
	DecryptItem struct {
		CiphertextBlob    []byte            `json:"ciphertext"`
		EncryptionContext map[string]string `json:"encryption_context,omitempty"`
	}

	// GenerateDataKeyBatchRequest asks for 1 to 500 data keys under one key.
	GenerateDataKeyBatchRequest struct {
		KeyID            string        `json:"-" path:"key" is:"required,Key"`
		Items            []DataKeyItem `json:"items" is:"required,Items"`
		WithoutPlaintext bool          `json:"without_plaintext,omitzero"`
	}

	// DataKeyItem is one data key of a batch, by spec or by length. With neither it has 32 bytes.
	DataKeyItem struct {
		KeySpec           DataKeySpec       `json:"key_spec,omitempty"`
		NumberOfBytes     *int              `json:"number_of_bytes,omitempty"`
		EncryptionContext map[string]string `json:"encryption_context,omitempty"`
	}

	// BatchAnswer has the outcome of each item.
	BatchAnswer struct {
		Results []BatchResult `json:"results"` // in the order of the items
	}

	// BatchResult is what became of one item: either an error, or what was asked for.
	BatchResult struct {
		Plaintext      Sensitive  `json:"plaintext,omitzero"`
		CiphertextBlob []byte     `json:"ciphertext,omitzero"`
		KeyID          string     `json:"key_id,omitzero"`
		Error          *ItemError `json:"error,omitzero"`
	}

	// ItemError is the error that a single call would have had.
	ItemError struct {
		Code    Code   `json:"code"`
		Message string `json:"message"`
	}
)

func (q *GenerateDataKeyBatchRequest) bare() bool { return q != nil && q.WithoutPlaintext }
