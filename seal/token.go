package seal

import (
	"encoding/binary"
	"fmt"

	"github.com/lockstep-kms/lockstep/internal/aead"
	"github.com/lockstep-kms/lockstep/kms"
)

// A token has this layout, with big-endian numbers:
//
//	+-----------+--------+-----------+
//	| version 1 | term 4 | aead body |
//	+-----------+--------+-----------+
//
//	aead key   = the keyring's key of the term
//	aead label = "lockstep/token/v1"
//	aead info  = version | term | purpose
//	aead aad   = version | cluster id 16 | purpose length 4 | purpose | the caller's aad
//
// The version and term have a fixed length, so info is unambiguous. Package aead uses it to derive a separate key for
// every purpose and token.
const (
	tokenVersion    = 1
	tokenHeaderSize = 5

	// TokenOverhead is how much longer a token is than its plaintext.
	TokenOverhead = tokenHeaderSize + aead.Overhead
)

// SealToken encrypts data that a client holds and presents later, so that no node has to store it. The purpose names
// the kind of token, and the same purpose and aad must be passed to OpenToken. A token never expires and can be
// presented any number of times, so any such limits must be part of its plaintext. After Wipe, the error is
// kms.CodeSealed.
func (b *Barrier) SealToken(purpose string, aad, plaintext []byte) ([]byte, error) {
	return b.SealTokenUnder(b.Term(), purpose, aad, plaintext)
}

// SealTokenUnder is like SealToken, with the keyring key of the given term. If that key has been retired, the error is
// kms.CodeUnavailable.
func (b *Barrier) SealTokenUnder(term uint32, purpose string, aad, plaintext []byte) ([]byte, error) {
	b.mu.RLock()
	defer b.mu.RUnlock()
	if b.current == nil {
		return nil, errSealed()
	}
	key := b.current.keysByTerm[term]
	if key == nil {
		return nil, kms.Errorf(kms.CodeUnavailable, "A rekey has just replaced the cluster's internal keys; try again.")
	}
	token := make([]byte, 0, TokenOverhead+len(plaintext))
	token = binary.BigEndian.AppendUint32(append(token, tokenVersion), term)
	info := tokenInfo(token, purpose)
	token, err := aead.Seal(token, key, labelToken, info, b.tokenAAD(purpose, aad), plaintext)
	if err != nil {
		return nil, fmt.Errorf("seal: token: %w", err)
	}
	return token, nil
}

// OpenToken decrypts a token that SealToken created in this cluster with the same purpose and aad. It returns ErrOpen
// for any other token, and kms.CodeSealed after Wipe.
func (b *Barrier) OpenToken(purpose string, aad, token []byte) ([]byte, error) {
	b.mu.RLock()
	defer b.mu.RUnlock()
	if b.current == nil {
		return nil, errSealed()
	}
	if len(token) < TokenOverhead || token[0] != tokenVersion {
		return nil, ErrOpen
	}
	key := b.key(binary.BigEndian.Uint32(token[1:]))
	if key == nil {
		return nil, ErrOpen
	}
	plaintext, err := aead.Open(nil, key, labelToken, tokenInfo(token[:tokenHeaderSize], purpose),
		b.tokenAAD(purpose, aad), token[tokenHeaderSize:])
	if err != nil {
		return nil, ErrOpen
	}
	return plaintext, nil
}

// TokenTerm returns the number (term) of the keyring key that encrypted a token. OpenToken must have accepted the
// token.
func TokenTerm(token []byte) uint32 { return binary.BigEndian.Uint32(token[1:]) }

func tokenInfo(header []byte, purpose string) []byte {
	info := make([]byte, 0, tokenHeaderSize+len(purpose))
	return append(append(info, header...), purpose...)
}

func (b *Barrier) tokenAAD(purpose string, aad []byte) []byte {
	bound := make([]byte, 0, 1+len(b.clusterID)+4+len(purpose)+len(aad))
	bound = append(append(bound, tokenVersion), b.clusterID[:]...)
	bound = binary.BigEndian.AppendUint32(bound, uint32(len(purpose)))
	return append(append(bound, purpose...), aad...)
}
