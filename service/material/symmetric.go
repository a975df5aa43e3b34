package material

import (
	"encoding/binary"
	"errors"

	"github.com/lockstep-kms/lockstep/internal/aead"
	"github.com/lockstep-kms/lockstep/kms"
)

// Sizes of symmetric material and its ciphertexts, in bytes.
const (
	SymmetricSize = 32                         // material of a SYMMETRIC_DEFAULT key
	HeaderSize    = 1 + 1 + 16 + 4             // the unencrypted header before the encrypted body
	Overhead      = HeaderSize + aead.Overhead // ciphertext length minus plaintext length
)

const (
	version1      = 1
	algorithmAEAD = 1 // AES-256-GCM with a derived key and key commitment (see package aead)

	// ciphertextLabel separates the keys derived for ciphertexts from all other uses of package aead.
	ciphertextLabel = "lockstep/ciphertext/v1"
)

// Header is the unencrypted start of a ciphertext. It identifies the material that produced the ciphertext.
type Header struct {
	KeyID      [16]byte // the UUID's bytes, see kms.KeyIDBytes
	KeyVersion uint32   // kms.Material.Version
}

// ParseHeader reads the header of a ciphertext without decrypting it. The header is not authenticated until Decrypt
// succeeds. An unknown version or algorithm, or a short input, gives the same error as any invalid ciphertext in
// Decrypt.
func ParseHeader(ciphertext []byte) (Header, error) {
	if len(ciphertext) < Overhead || ciphertext[0] != version1 ||
		ciphertext[1] != algorithmAEAD && ciphertext[1] != algorithmExternal {
		return Header{}, errInvalidCiphertext()
	}
	return Header{
		KeyID:      [16]byte(ciphertext[2:18]),
		KeyVersion: binary.BigEndian.Uint32(ciphertext[18:22]),
	}, nil
}

// appendTo appends the 22 header bytes:
//
//	0         1           2              18            22
//	+---------+-----------+--------------+-------------+
//	| version | algorithm | key id       | key version |
//	| 1       | 1         | 16 bytes     | u32         |
//	+---------+-----------+--------------+-------------+
func (h Header) appendTo(dst []byte) []byte {
	dst = append(dst, version1, algorithmAEAD)
	dst = append(dst, h.KeyID[:]...)
	return binary.BigEndian.AppendUint32(dst, h.KeyVersion)
}

// errInvalidCiphertext is the error for every ciphertext that fails to decrypt, whatever the cause.
func errInvalidCiphertext() error {
	return kms.Errorf(kms.CodeInvalidCiphertext,
		"The ciphertext is not valid: it was modified, or encrypted with a different encryption context.")
}

// Encrypt encrypts plaintext and appends the ciphertext to dst. The parameters keyID and version identify this material
// in the ciphertext's header. The ciphertext is Overhead bytes longer than plaintext. The existing content of dst is
// never changed, and dst must not overlap plaintext. Errors: CodeValidation for a context that AppendContext rejects,
// CodeInvalidKeyUsage for a spec other than SYMMETRIC_DEFAULT, CodeSealed after Wipe.
func (k *Key) Encrypt(dst []byte, keyID [16]byte, version uint32, context map[string]string, plaintext []byte) ([]byte, error) {
	if k.spec != kms.SymmetricDefault {
		return nil, errAlgorithm(kms.AlgorithmSymmetricDefault, k.spec)
	}
	header := Header{KeyID: keyID, KeyVersion: version}
	aad, err := associatedData(header, context)
	if err != nil {
		return nil, err
	}
	if err := k.rlockIfOpen(); err != nil {
		return nil, err
	}
	defer k.mu.RUnlock()
	if need := Overhead + len(plaintext); cap(dst)-len(dst) < need {
		dst = append(make([]byte, 0, len(dst)+need), dst...)
	}
	return aead.Seal(header.appendTo(dst), k.plain, ciphertextLabel, aad[2:HeaderSize], aad, plaintext)
}

// Decrypt decrypts ciphertext and appends the plaintext to dst. The ciphertext must have been made with this material
// and this context. All other input gives the same CodeInvalidCiphertext. The other errors are those of Encrypt.
func (k *Key) Decrypt(dst, ciphertext []byte, context map[string]string) ([]byte, error) {
	if k.spec != kms.SymmetricDefault {
		return nil, errAlgorithm(kms.AlgorithmSymmetricDefault, k.spec)
	}
	header, err := ParseHeader(ciphertext)
	if err != nil || ciphertext[1] != algorithmAEAD {
		return nil, errInvalidCiphertext()
	}
	aad, err := associatedData(header, context)
	if err != nil {
		return nil, err
	}
	if err := k.rlockIfOpen(); err != nil {
		return nil, err
	}
	defer k.mu.RUnlock()
	plaintext, err := aead.Open(dst, k.plain, ciphertextLabel, aad[2:HeaderSize], aad, ciphertext[HeaderSize:])
	if errors.Is(err, aead.ErrOpen) {
		return nil, errInvalidCiphertext()
	}
	return plaintext, err
}

// associatedData returns the data that a ciphertext authenticates besides its plaintext: header | canonical context.
// The header's key id and key version also serve as the key derivation info. So even if two key versions shared
// material by mistake, they would derive different keys.
func associatedData(h Header, context map[string]string) ([]byte, error) {
	const usual = 128 // typical size of header and context, in bytes
	return AppendContext(h.appendTo(make([]byte, 0, usual)), context)
}
