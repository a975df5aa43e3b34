package auth

import (
	"io"
	"strings"

	"github.com/lockstep-kms/lockstep/internal/secret"
)

// The lengths of an access key's parts. The ID is "AKIA" followed by 16 characters from A-Z and 2-7 (80 bits). The
// secret is 43 characters from A-Z, a-z and 0-9 (256 bits). It therefore needs no escaping in URLs, shells or JSON, and
// it has the length that AWS KMS requires of an external key store's credential (43 to 64).
const (
	AccessKeyIDLength = 20
	SecretLength      = 43
)

const (
	idPrefix       = "AKIA"
	idAlphabet     = "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567"
	secretAlphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789"
)

// NewAccessKey generates an access key. The caller must wipe the secret. The parameter random is crypto/rand.Reader
// outside tests, and is the only source of errors.
func NewAccessKey(random io.Reader) (id string, sec secret.Bytes, err error) {
	return newAccessKey(random, idPrefix)
}

// IsAccessKeyID reports whether s has the form of an access key ID, including that of a session.
func IsAccessKeyID(s string) bool {
	return len(s) == AccessKeyIDLength && strings.Trim(s, idAlphabet) == ""
}

// NewUniqueID generates the ID of an identity or policy: a prefix such as "AIDA", followed by 17 random characters.
func NewUniqueID(random io.Reader, prefix string) (string, error) {
	raw, err := appendRandom([]byte(prefix), random, idAlphabet, 17)
	return string(raw), err
}

func newAccessKey(random io.Reader, prefix string) (id string, sec secret.Bytes, err error) {
	raw := make([]byte, 0, AccessKeyIDLength)
	raw, err = appendRandom(append(raw, prefix...), random, idAlphabet, AccessKeyIDLength-len(prefix))
	if err != nil {
		return "", nil, err
	}
	sec, err = appendRandom(make(secret.Bytes, 0, SecretLength), random, secretAlphabet, SecretLength)
	if err != nil {
		return "", nil, err
	}
	return string(raw), sec, nil
}

// appendRandom appends n uniformly random characters from alphabet. To avoid bias, it discards random bytes at or above
// the largest multiple of the alphabet's length.
func appendRandom(dst []byte, random io.Reader, alphabet string, n int) ([]byte, error) {
	limit := 256 - 256%len(alphabet)
	var pool [64]byte
	defer secret.Wipe(pool[:])
	for n > 0 {
		if _, err := io.ReadFull(random, pool[:]); err != nil {
			return nil, err
		}
		for _, b := range pool {
			if int(b) < limit && n > 0 {
				dst = append(dst, alphabet[int(b)%len(alphabet)])
				n--
			}
		}
	}
	return dst, nil
}
