package material

import (
	"crypto/sha256"
	"errors"
	"slices"

	"github.com/lockstep-kms/lockstep/internal/aead"
)

// MaxExternalPlaintext is the most that a key in an external key store encrypts, in bytes. With the inner layer it
// stays below the 4,300 bytes that every proxy must accept.
const MaxExternalPlaintext = 4096

const (
	algorithmExternal = 2 // package aead inside, an external key's AES-GCM outside
	externalLabel     = "lockstep/external/v1"

	externalNonceSize = 16
	maxOuterMetadata  = 20
	outerTagSize      = 16
)

// OuterLayer is what the proxy of an external key store makes of an inner ciphertext. Callers get it in this form:
//
//	0         1           2        18            22      38   39   40
//	+---------+-----------+--------+-------------+-------+----+----+----------+----+------------+-----+
//	| version | algorithm | key id | key version | nonce | m  | i  | metadata | IV | ciphertext | tag |
//	| = 1     | = 2       | 16     | u32         | 16    | u8 | u8 | m        | i  | 92 + n     | 16  |
//	+---------+-----------+--------+-------------+-------+----+----+----------+----+------------+-----+
type OuterLayer struct{ Metadata, IV, Ciphertext, Tag []byte }

// WellFormed reports whether the parts have sizes that the XKS specification allows.
func (o OuterLayer) WellFormed() bool {
	return len(o.Metadata) <= maxOuterMetadata && (len(o.IV) == 12 || len(o.IV) == 16) && len(o.Tag) == outerTagSize
}

// InnerLayer is the cluster's half of a key in an external key store. Its ciphertexts have a label of their own, so
// nothing that a proxy sees can be passed off as an ordinary ciphertext.
type InnerLayer struct {
	key    *Key
	header []byte
}

// NewInnerLayer returns the inner layer that has the symmetric material k, which h identifies.
func NewInnerLayer(k *Key, h Header) InnerLayer {
	header := h.appendTo(make([]byte, 0, HeaderSize))
	header[1] = algorithmExternal
	return InnerLayer{k, header}
}

// associatedData returns what both layers authenticate: header | nonce | SHA-256(canonical context). The nonce exposes
// a proxy that responds with the result of another request. The context is hashed because a proxy need not accept the
// largest one.
func (l InnerLayer) associatedData(nonce []byte, context map[string]string) ([]byte, error) {
	canonical, err := AppendContext(nil, context)
	digest := sha256.Sum256(canonical)
	return slices.Concat(l.header, nonce, digest[:]), err
}

// Encrypt encrypts plaintext, and has wrap encrypt the result with the external key. The material is not locked while
// wrap runs. Its result must be well-formed.
func (l InnerLayer) Encrypt(context map[string]string, plaintext []byte,
	wrap func(aad, inner []byte) (OuterLayer, error)) ([]byte, error) {
	nonce := []byte(randomBytes(externalNonceSize))
	aad, err := l.associatedData(nonce, context)
	if err != nil {
		return nil, err
	}
	if err := l.key.rlockIfOpen(); err != nil {
		return nil, err
	}
	inner, err := aead.Seal(nil, l.key.plain, externalLabel, l.header[2:], aad, plaintext)
	l.key.mu.RUnlock()
	if err != nil {
		return nil, err
	}
	o, err := wrap(aad, inner)
	if err != nil {
		return nil, err
	}
	sizes := []byte{byte(len(o.Metadata)), byte(len(o.IV))}
	return slices.Concat(l.header, nonce, sizes, o.Metadata, o.IV, o.Ciphertext, o.Tag), nil
}

// Parse returns what the proxy needs to remove the outer layer. A malformed ciphertext gives CodeInvalidCiphertext.
func (l InnerLayer) Parse(context map[string]string, ciphertext []byte) (o OuterLayer, aad []byte, err error) {
	o, ok := l.split(ciphertext)
	if !ok {
		return OuterLayer{}, nil, errInvalidCiphertext()
	}
	aad, err = l.associatedData(ciphertext[HeaderSize:][:externalNonceSize], context)
	return o, aad, err
}

// Open decrypts what the proxy made of the results of Parse. Bytes that are not genuine give CodeInvalidCiphertext.
func (l InnerLayer) Open(aad, inner []byte) ([]byte, error) {
	if err := l.key.rlockIfOpen(); err != nil {
		return nil, err
	}
	defer l.key.mu.RUnlock()
	plaintext, err := aead.Open(nil, l.key.plain, externalLabel, l.header[2:], aad, inner)
	if errors.Is(err, aead.ErrOpen) {
		return nil, errInvalidCiphertext()
	}
	return plaintext, err
}

func (l InnerLayer) split(b []byte) (o OuterLayer, ok bool) {
	const metadata = HeaderSize + externalNonceSize + 2
	if len(b) < metadata || !slices.Equal(b[:HeaderSize], l.header) {
		return o, false
	}
	iv := metadata + int(b[metadata-2])
	body, tag := iv+int(b[metadata-1]), len(b)-outerTagSize
	if size := tag - body - aead.Overhead; size < 0 || size > MaxExternalPlaintext {
		return o, false
	}
	o = OuterLayer{b[metadata:iv], b[iv:body], b[body:tag], b[tag:]}
	return o, o.WellFormed()
}
