package seal

import (
	"bytes"
	"crypto/hkdf"
	"crypto/sha256"
	"slices"

	"github.com/fxamacker/cbor/v2"
	"github.com/lockstep-kms/lockstep/internal/aead"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/internal/secret"
)

// Bounds of an encoded Config.
const (
	configSchema   = 1
	maxTerms       = limits.MaxKeyringTerms
	maxConfigSize  = 64 << 10
	wrappedKeySize = aead.Overhead + keySize
)

// Config is the seal configuration: the cluster's keys in encrypted form, and the data needed to check key shares. It
// is stored as canonical CBOR in an unencrypted record, and holds no secret in plaintext. The field MAC authenticates
// all other fields with the root key, so tampering is detected at unseal. Until then, a Config cannot be trusted. A
// Config is immutable, and copies share their slices.
type Config struct {
	Schema          uint8      `cbor:"1,keyasint"` // always 1
	ClusterID       [16]byte   `cbor:"2,keyasint"`
	SetID           [8]byte    `cbor:"3,keyasint"` // id of the set of shares that unseals
	Threshold       uint8      `cbor:"4,keyasint"`
	Shares          uint8      `cbor:"5,keyasint"`
	ShareSalt       [32]byte   `cbor:"6,keyasint"`  // the HMAC key for ShareMACs
	ShareMACs       [][32]byte `cbor:"7,keyasint"`  // the HMAC of share x is at index x-1
	WrappedRoot     []byte     `cbor:"8,keyasint"`  // the root key, encrypted under the unseal key
	WrappedKeyring  []byte     `cbor:"9,keyasint"`  // the keyring, encrypted under the root key
	WrappedIndexKey []byte     `cbor:"10,keyasint"` // the key that derives record ids, encrypted under the root key
	Activated       bool       `cbor:"11,keyasint"` // set at the first unseal, after which init cannot be repeated
	MAC             [32]byte   `cbor:"12,keyasint"`
	Wrappers        []Wrapper  `cbor:"13,keyasint,omitempty"` // ways to unseal other than with shares
}

var (
	configEncoder = must(cbor.CanonicalEncOptions().EncMode())
	configDecoder = must(cbor.DecOptions{
		DupMapKey:         cbor.DupMapKeyEnforcedAPF,
		MaxNestedLevels:   4,
		MaxArrayElements:  MaxShares,
		MaxMapPairs:       16,
		IndefLength:       cbor.IndefLengthForbidden,
		TagsMd:            cbor.TagsForbidden,
		ExtraReturnErrors: cbor.ExtraDecErrorUnknownField,
	}.DecMode())
)

// must panics if err is not nil. It is only for the codec options above, which are constant.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// Encode validates c and returns it as a record body.
func (c Config) Encode() ([]byte, error) {
	if err := c.validate(); err != nil {
		return nil, err
	}
	return configEncoder.Marshal(c)
}

// DecodeConfig decodes a record body. It accepts only the exact bytes that Encode writes. It does not check the MAC,
// because that needs the root key. The error is CodeUnavailable with reason "seal_config".
func DecodeConfig(body []byte) (Config, error) {
	if len(body) > maxConfigSize {
		return Config{}, errConfig("it is too large (%d bytes)", len(body))
	}
	var c Config
	if err := configDecoder.Unmarshal(body, &c); err != nil {
		return Config{}, errConfig("it cannot be read")
	}
	again, err := c.Encode()
	if err != nil {
		return Config{}, err
	}
	if !bytes.Equal(again, body) {
		return Config{}, errConfig("it is not in canonical form")
	}
	return c, nil
}

// Terms returns the number of keys in the keyring.
func (c Config) Terms() int {
	return (len(c.WrappedKeyring) - aead.Overhead - keyringHeaderSize) / keyringEntrySize
}

func (c Config) validate() error {
	terms := c.Terms()
	switch {
	case c.Schema != configSchema:
		return errConfig("its schema is %d, which this release does not support", c.Schema)
	case checkSplit(int(c.Threshold), int(c.Shares), true) != nil:
		return errConfig("a threshold of %d with %d shares is not valid", c.Threshold, c.Shares)
	case len(c.ShareMACs) != int(c.Shares):
		return errConfig("it has %d share MACs for %d shares", len(c.ShareMACs), c.Shares)
	case len(c.WrappedRoot) != wrappedKeySize || len(c.WrappedIndexKey) != wrappedKeySize:
		return errConfig("a wrapped key has the wrong length")
	case len(c.Wrappers) > MaxWrappers || slices.ContainsFunc(c.Wrappers, func(w Wrapper) bool { return !w.valid() }):
		return errConfig("an auto-unseal key has the wrong length, or there are too many of them")
	case terms < 1 || terms > maxTerms ||
		len(c.WrappedKeyring) != aead.Overhead+keyringHeaderSize+terms*keyringEntrySize:
		return errConfig("the keyring has the wrong length")
	}
	return nil
}

// mac returns the MAC that c should carry under the root key.
func (c Config) mac(root []byte) ([32]byte, error) {
	c.MAC = [32]byte{}
	body, err := c.Encode()
	if err != nil {
		return [32]byte{}, err
	}
	key, err := hkdf.Key(sha256.New, root, nil, labelConfigMAC, keySize)
	if err != nil {
		return [32]byte{}, err
	}
	defer clear(key)
	return [32]byte(computeMAC(key, labelConfigMAC, body)), nil
}

// verify checks the MAC.
func (c Config) verify(root []byte) error {
	want, err := c.mac(root)
	if err != nil {
		return err
	}
	if !secret.Equal(want[:], c.MAC[:]) {
		return errConfig("its MAC is wrong")
	}
	return nil
}

// rootInfo returns the context that the wrapped root key is bound to: the cluster id and the set id.
func (c Config) rootInfo() []byte {
	return append(c.ClusterID[:len(c.ClusterID):len(c.ClusterID)], c.SetID[:]...)
}
