package aead

import (
	"crypto/hkdf"
	"crypto/sha256"
	"strings"
)

// derive returns the encryption key of one message, followed by the commitment. The commitment is a value that only the
// given key can produce. The caller wipes the result.
func derive(key, salt []byte, label string, info []byte) ([]byte, error) {
	if label == "" || strings.IndexByte(label, 0) >= 0 {
		return nil, errLabel
	}
	return hkdf.Key(sha256.New, key, salt, label+"\x00"+string(info), KeySize+commitmentSize)
}
