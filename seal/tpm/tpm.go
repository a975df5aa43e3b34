// Package tpm encrypts data to a key that a TPM 2.0 cannot export. Anyone who knows the public key can encrypt, but
// only that TPM can decrypt.
//
// The package stores nothing in the TPM, sends no secret over its bus in the clear, and makes no call that counts
// towards its lockout. A TPM that hangs or returns garbage only makes the current call fail.
package tpm

import (
	"context"
	"crypto/ecdh"
	"crypto/hpke"
	"errors"
	"fmt"
	"slices"

	"github.com/lockstep-kms/lockstep/internal/secret"
)

// A ciphertext is HPKE (RFC 9180) in base mode, with DHKEM(P-256, HKDF-SHA256), HKDF-SHA256 and AES-256-GCM:
//
//	+-----------+-------------------------+--------+------------+
//	| version 1 | the TPM's public key 65 | enc 65 | ciphertext |   info = the caller's label
//	+-----------+-------------------------+--------+------------+
const (
	version = 1

	// PublicSize is the length of a public key: an uncompressed point of P-256.
	PublicSize = 65
)

// Key is a private P-256 key that cannot be exported. Device is the production implementation.
type Key interface {
	Public(ctx context.Context) (*ecdh.PublicKey, error)
	// ECDH returns the secret that this key shares with the remote key. The parameter own must be this key's public
	// key, or the error is ErrOtherKey.
	ECDH(ctx context.Context, own, remote *ecdh.PublicKey) ([]byte, error)
}

// ErrOtherKey means that a ciphertext was made for another TPM, or for this TPM before it was cleared.
var ErrOtherKey = errors.New("the TPM was replaced or cleared")

var errMalformed = errors.New("the data is not a TPM ciphertext")

// Encrypt encrypts plaintext to a TPM's public key. Decryption requires the same label.
func Encrypt(to *ecdh.PublicKey, label string, plaintext []byte) ([]byte, error) {
	recipient, err := hpke.NewDHKEMPublicKey(to)
	if err != nil {
		return nil, err
	}
	sealed, err := hpke.Seal(recipient, hpke.HKDFSHA256(), hpke.AES256GCM(), []byte(label), plaintext)
	if err != nil {
		return nil, err
	}
	return slices.Concat([]byte{version}, to.Bytes(), sealed), nil
}

// Decrypt returns the plaintext that was passed to Encrypt. The caller must wipe it.
func Decrypt(ctx context.Context, key Key, label string, ciphertext []byte) (secret.Bytes, error) {
	if len(ciphertext) < 1+2*PublicSize || ciphertext[0] != version {
		return nil, errMalformed
	}
	own, err := ecdh.P256().NewPublicKey(ciphertext[1 : 1+PublicSize])
	if err != nil {
		return nil, errMalformed
	}
	e := &keyExchanger{ctx: ctx, key: key, own: own}
	defer func() { e.shared.Wipe() }()
	recipient, err := hpke.NewDHKEMPrivateKey(e)
	if err != nil {
		return nil, err
	}
	plaintext, err := hpke.Open(recipient, hpke.HKDFSHA256(), hpke.AES256GCM(), []byte(label), ciphertext[1+PublicSize:])
	switch {
	case e.err != nil:
		return nil, e.err
	case err != nil:
		return nil, fmt.Errorf("the ciphertext cannot be decrypted with the TPM's key: %w", err)
	}
	return plaintext, nil
}

// keyExchanger adapts a Key to ecdh.KeyExchanger for one use.
type keyExchanger struct {
	ctx    context.Context
	key    Key
	own    *ecdh.PublicKey
	shared secret.Bytes
	err    error
}

func (e *keyExchanger) PublicKey() *ecdh.PublicKey { return e.own }
func (e *keyExchanger) Curve() ecdh.Curve          { return ecdh.P256() }

func (e *keyExchanger) ECDH(remote *ecdh.PublicKey) ([]byte, error) {
	e.shared, e.err = e.key.ECDH(e.ctx, e.own, remote)
	return e.shared, e.err
}
