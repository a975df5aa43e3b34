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

	maxOuterMetadata = 20
	outerTagSize     = 16
)

// OuterLayer is what the proxy of an external key store makes of an inner ciphertext. Callers get it in this form:
//
//	0         1           2        18            22    23    24
//	+---------+-----------+--------+-------------+-----+-----+----------+---------+------------+----------+
//	| version | algorithm | key id | key version | m   | i   | metadata | IV      | ciphertext | tag      |
//	| 1       | 2         | 16     | u32         | u8  | u8  | m bytes  | i bytes | 92 + n     | 16 bytes |
//	+---------+-----------+--------+-------------+-----+-----+----------+---------+------------+----------+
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

// associatedData returns what both layers authenticate: header | SHA-256(canonical context). The context is hashed
// because a proxy need not accept the largest one, and has no use for its text.
func (l InnerLayer) associatedData(context map[string]string) ([]byte, error) {
	canonical, err := AppendContext(nil, context)
	digest := sha256.Sum256(canonical)
	return slices.Concat(l.header, digest[:]), err
}

// Encrypt encrypts plaintext, and has wrap encrypt the result with the external key. The material is not locked while
// wrap runs. Its result must be well-formed.
func (l InnerLayer) Encrypt(context map[string]string, plaintext []byte,
	wrap func(aad, inner []byte) (OuterLayer, error)) ([]byte, error) {
	aad, err := l.associatedData(context)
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
	return slices.Concat(l.header, sizes, o.Metadata, o.IV, o.Ciphertext, o.Tag), nil
}

// Parse returns what the proxy needs to remove the outer layer. A malformed ciphertext gives CodeInvalidCiphertext.
func (l InnerLayer) Parse(context map[string]string, ciphertext []byte) (o OuterLayer, aad []byte, err error) {
	o, ok := l.split(ciphertext)
	if !ok {
		return OuterLayer{}, nil, errInvalidCiphertext()
	}
	aad, err = l.associatedData(context)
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
	const metadata = HeaderSize + 2
	if len(b) < metadata || !slices.Equal(b[:HeaderSize], l.header) {
		return o, false
	}
	iv := metadata + int(b[HeaderSize])
	body, tag := iv+int(b[HeaderSize+1]), len(b)-outerTagSize
	if size := tag - body - aead.Overhead; size < 0 || size > MaxExternalPlaintext {
		return o, false
	}
	o = OuterLayer{b[metadata:iv], b[iv:body], b[body:tag], b[tag:]}
	return o, o.WellFormed()
}
