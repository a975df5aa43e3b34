package material

import (
	"encoding/binary"
	"errors"

	"github.com/lockstep-kms/lockstep/internal/aead"
	"github.com/lockstep-kms/lockstep/kms"
)

// These are the sizes in bytes of the parts of an external key store (XKS) blob. The ciphertext part is as long as its
// plaintext.
const (
	XKSMetadataSize = 1 + 4 + aead.CompactCommitmentSize // ciphertextMetadata; the protocol allows up to 20 bytes
	XKSIVSize       = aead.CompactIVSize                 // initializationVector; the protocol allows 12 or 16 bytes
	XKSTagSize      = aead.CompactTagSize                // authenticationTag
	XKSOverhead     = XKSMetadataSize + XKSIVSize + XKSTagSize

	// MaxXKSData is the maximum size in bytes of additionalAuthenticatedData.
	MaxXKSData = 8192
)

const (
	xksVersion1 = 0x81 // chosen far from the version numbers of Lockstep's own ciphertexts
	xksLabel    = "lockstep/xks/v1"
)

// ParseXKS returns the key version that an XKS blob names. The version is not authenticated until DecryptXKS succeeds.
// A malformed blob gives the same error as any invalid ciphertext in Decrypt.
func ParseXKS(blob []byte) (version uint32, err error) {
	if len(blob) < XKSOverhead || blob[0] != xksVersion1 {
		return 0, errInvalidCiphertext()
	}
	return binary.BigEndian.Uint32(blob[1:5]), nil
}

// EncryptXKS encrypts plaintext, with data as its additionalAuthenticatedData. In the terms of the XKS proxy protocol,
// the result is ciphertextMetadata | initializationVector | ciphertext | authenticationTag. DESIGN.md draws the layout.
// Errors: CodeValidation for data longer than MaxXKSData, CodeInvalidKeyUsage for a spec other than SYMMETRIC_DEFAULT,
// CodeSealed after Wipe.
func (k *Key) EncryptXKS(keyID [16]byte, version uint32, data, plaintext []byte) ([]byte, error) {
	if err := k.checkXKS(data); err != nil {
		return nil, err
	}
	if err := k.rlockIfOpen(); err != nil {
		return nil, err
	}
	defer k.mu.RUnlock()
	blob := append(make([]byte, 0, XKSOverhead+len(plaintext)), xksVersion1)
	blob = binary.BigEndian.AppendUint32(blob, version)
	info, aad := xksInfoAndAAD(keyID, version, data)
	return aead.SealCompact(blob, k.plain, xksLabel, info, aad, plaintext)
}

// DecryptXKS decrypts a blob from EncryptXKS. The blob must have been made with this material, key id and data. All
// other input gives the same CodeInvalidCiphertext as Decrypt. The other errors are those of EncryptXKS.
func (k *Key) DecryptXKS(keyID [16]byte, data, blob []byte) ([]byte, error) {
	if err := k.checkXKS(data); err != nil {
		return nil, err
	}
	version, err := ParseXKS(blob)
	if err != nil {
		return nil, err
	}
	if err := k.rlockIfOpen(); err != nil {
		return nil, err
	}
	defer k.mu.RUnlock()
	info, aad := xksInfoAndAAD(keyID, version, data)
	plaintext, err := aead.OpenCompact(nil, k.plain, xksLabel, info, aad, blob[5:])
	if errors.Is(err, aead.ErrOpen) {
		return nil, errInvalidCiphertext()
	}
	return plaintext, err
}

func (k *Key) checkXKS(data []byte) error {
	if k.spec != kms.SymmetricDefault {
		return errAlgorithm(kms.AlgorithmSymmetricDefault, k.spec)
	}
	if len(data) > MaxXKSData {
		return kms.Errorf(kms.CodeValidation, "The additional authenticated data is longer than %d bytes.", MaxXKSData)
	}
	return nil
}

// xksInfoAndAAD returns the two inputs that bind an XKS ciphertext to its key and data. info is for key derivation, and
// is key id | key version. aad is the associated data: the length and bytes of data, then the length and bytes of the
// ciphertextMetadata. The metadata ends with the key commitment, which package aead appends to aad.
func xksInfoAndAAD(keyID [16]byte, version uint32, data []byte) (info, aad []byte) {
	info = binary.BigEndian.AppendUint32(append(make([]byte, 0, 20), keyID[:]...), version)
	aad = binary.BigEndian.AppendUint16(make([]byte, 0, 2+len(data)+1+XKSMetadataSize), uint16(len(data)))
	aad = append(append(aad, data...), XKSMetadataSize, xksVersion1)
	return info, binary.BigEndian.AppendUint32(aad, version)
}
