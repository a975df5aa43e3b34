package material

import (
	"encoding/binary"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/lockstep-kms/lockstep/kms"
)

// MaxContext is the maximum size in bytes of the canonical form of an encryption context.
const MaxContext = 8192

// AppendContext appends the canonical encoding of an encryption context, which ciphertexts authenticate:
//
//	0         2
//	+---------+---------+---------+-----------+-----------+-- - -
//	| pairs   | key len | key     | value len | value     | next pair
//	| u16     | u16     | UTF-8   | u16       | UTF-8     |
//	+---------+---------+---------+-----------+-----------+-- - -
//
// Integers are big-endian, and pairs are sorted by the bytes of their keys. A nil and an empty context both encode as
// two zero bytes. A context that is longer than MaxContext or is not UTF-8 gives CodeValidation.
func AppendContext(dst []byte, context map[string]string) ([]byte, error) {
	var few [8]contextPair // avoids an allocation for typical contexts
	pairs, size, err := contextPairs(few[:0], context)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(pairs, func(a, b contextPair) int { return strings.Compare(a.key, b.key) })
	dst = binary.BigEndian.AppendUint16(slices.Grow(dst, size), uint16(len(pairs)))
	for _, p := range pairs {
		dst = appendString(appendString(dst, p.key), p.value)
	}
	return dst, nil
}

type contextPair struct{ key, value string }

// contextPairs validates a context and appends its entries to the slice pairs. size is the length of the context's
// canonical form.
func contextPairs(pairs []contextPair, context map[string]string) (_ []contextPair, size int, err error) {
	size = 2
	for key, value := range context {
		if size += 4 + len(key) + len(value); size > MaxContext {
			return nil, 0, kms.Errorf(kms.CodeValidation, "The encryption context is too long: its keys and values, "+
				"plus 4 bytes for each pair, can total at most %d bytes.", MaxContext-2)
		}
		if !utf8.ValidString(key) || !utf8.ValidString(value) {
			return nil, 0, kms.Errorf(kms.CodeValidation, "The encryption context is not valid UTF-8.")
		}
		pairs = append(pairs, contextPair{key, value})
	}
	return pairs, size, nil
}

func appendString(dst []byte, s string) []byte {
	dst = binary.BigEndian.AppendUint16(dst, uint16(len(s)))
	return append(dst, s...)
}

// CheckContext validates a context. It returns the same errors as AppendContext.
func CheckContext(context map[string]string) error {
	var few [8]contextPair
	_, _, err := contextPairs(few[:0], context)
	return err
}
