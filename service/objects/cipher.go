package objects

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/fips140"
	"slices"

	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// These are bits of KMIP's Cryptographic Usage Mask.
const (
	mayEncrypt uint32 = 4
	mayDecrypt uint32 = 8
)

// maxEncrypted bounds the input of Encrypt, so that the matching Decrypt fits into a message.
const maxEncrypted = 32 << 10

func encrypt(r *gate.Request, q *kms.ObjectCipherRequest) (any, error) {
	return useKey(r, q, mayEncrypt, func(block cipher.Block) ([]byte, error) {
		if len(q.Data)+len(q.AAD)+len(q.IV) > maxEncrypted {
			return nil, kms.Errorf(kms.CodeValidation,
				"Encrypt accepts at most %d bytes in total for the data, additional data and IV.", maxEncrypted)
		}
		if !q.GCM {
			return encryptCBC(block, q)
		}
		gcm, err := newGCM(block, q)
		if err != nil {
			return nil, err
		}
		return gcm.Seal(nil, q.IV, q.Data, q.AAD), nil
	})
}

func decrypt(r *gate.Request, q *kms.ObjectCipherRequest) (any, error) {
	return useKey(r, q, mayDecrypt, func(block cipher.Block) ([]byte, error) {
		if !q.GCM {
			return decryptCBC(block, q)
		}
		gcm, err := newGCM(block, q)
		if err != nil {
			return nil, err
		}
		plaintext, err := gcm.Open(nil, q.IV, q.Data, q.AAD)
		if err != nil {
			return nil, errCiphertext()
		}
		return plaintext, nil
	})
}

// useKey counts a use as a fetch, so that a key in use never looks abandoned.
func useKey(r *gate.Request, q *kms.ObjectCipherRequest, usage uint32, use func(cipher.Block) ([]byte, error)) (
	any, error) {
	o, err := find(r, q.ObjectID)
	if err != nil {
		return nil, err
	}
	defer secret.Wipe(o.Value)
	if err := checkUsable(o, usage, r.LogNow()); err != nil {
		return nil, err
	}
	if !q.GCM && (len(q.IV) != aes.BlockSize || len(q.AAD) > 0) {
		return nil, kms.Errorf(kms.CodeValidation, "CBC requires a 16-byte IV and does not accept additional data.")
	}
	block, err := aes.NewCipher(o.Value)
	if err != nil {
		return nil, err
	}
	data, err := use(block)
	if err != nil {
		return nil, err
	}
	r.View.Fetches().Note(refOf(o), catalog.Fetch{At: r.LogNow(), By: r.Principal.ARN})
	return &kms.ObjectCipherAnswer{Data: data}, nil
}

// checkUsable lets a revoked key decrypt, because its data must be read to be encrypted anew.
func checkUsable(o *kms.Object, usage uint32, now int64) error {
	o.State = o.StateAt(now)
	start, starts := dateOf(o, "Process Start Date")
	stop, stops := dateOf(o, "Protect Stop Date")
	switch mask := o.Attributes.UsageMask; {
	case !isAES(o):
		return kms.Errorf(kms.CodeInvalidState, "The object is not an AES key of 128, 192 or 256 bits.")
	case mask != nil && *mask&usage == 0:
		return kms.Errorf(kms.CodeInvalidState, "The key's Cryptographic Usage Mask does not allow this operation.")
	case o.State == kms.ObjectPreActive:
		return errState(o, "it must be activated first")
	case usage == mayEncrypt && o.State != kms.ObjectActive:
		return errState(o, "it can only be used to decrypt")
	case usage == mayEncrypt && stops && now/1000 >= stop:
		return kms.Errorf(kms.CodeInvalidState, "The key's Protect Stop Date has passed.")
	case usage == mayDecrypt && starts && now/1000 < start:
		return kms.Errorf(kms.CodeInvalidState, "The key's Process Start Date is in the future.")
	}
	return nil
}

func errCiphertext() error {
	return kms.Errorf(kms.CodeInvalidCiphertext,
		"The data is corrupt, or was encrypted with a different key or different parameters.")
}

func newGCM(block cipher.Block, q *kms.ObjectCipherRequest) (cipher.AEAD, error) {
	switch {
	case fips140.Enabled(): // The module approves only the IVs that it generates itself.
		return nil, kms.Errorf(kms.CodeUnsupported, "In FIPS mode, KMIP offers only CBC.")
	case len(q.IV) == 12 && q.TagBytes >= 12 && q.TagBytes <= 16:
		return cipher.NewGCMWithTagSize(block, q.TagBytes)
	case len(q.IV) > 12 && q.TagBytes == 16:
		return cipher.NewGCMWithNonceSize(block, len(q.IV))
	}
	return nil, kms.Errorf(kms.CodeValidation,
		"GCM requires a 12-byte IV with a tag of 12 to 16 bytes, or a longer IV with a 16-byte tag.")
}

func padding(n int) []byte { return bytes.Repeat([]byte{byte(n)}, n) }

func encryptCBC(block cipher.Block, q *kms.ObjectCipherRequest) ([]byte, error) {
	var tail []byte
	if rest := len(q.Data) % aes.BlockSize; q.Padded {
		tail = padding(aes.BlockSize - rest)
	} else if rest != 0 {
		return nil, kms.Errorf(kms.CodeValidation, "Without padding, CBC requires a multiple of 16 bytes.")
	}
	data := slices.Concat([]byte(q.Data), tail)
	cipher.NewCBCEncrypter(block, q.IV).CryptBlocks(data, data)
	return data, nil
}

// decryptCBC reveals whether the padding is valid only to a caller who may decrypt without padding too.
func decryptCBC(block cipher.Block, q *kms.ObjectCipherRequest) ([]byte, error) {
	if len(q.Data)%aes.BlockSize != 0 || q.Padded && len(q.Data) == 0 {
		return nil, errCiphertext()
	}
	data := make([]byte, len(q.Data))
	cipher.NewCBCDecrypter(block, q.IV).CryptBlocks(data, q.Data)
	if !q.Padded {
		return data, nil
	}
	n := int(data[len(data)-1])
	if n == 0 || n > aes.BlockSize || !secret.Equal(data[len(data)-n:], padding(n)) {
		secret.Wipe(data)
		return nil, errCiphertext()
	}
	return data[:len(data)-n], nil
}
