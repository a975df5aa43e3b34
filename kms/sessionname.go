package kms

import (
	"crypto/sha256"
	"fmt"
	"strings"
)

// SessionName turns the name of a person or a host into a role session name, which has 2 to 64 letters, digits or
// _+=,.@- as at AWS. Any other byte becomes =XX, and a hash ends a name that is too long or too short, so that
// different names stay apart.
func SessionName(person string) string {
	var b strings.Builder
	for _, c := range []byte(person) {
		if 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || strings.IndexByte("0123456789_+=,.@-", c) >= 0 {
			b.WriteByte(c)
		} else {
			fmt.Fprintf(&b, "=%02X", c)
		}
	}
	if b.Len() < 2 || b.Len() > 64 {
		return fmt.Sprintf("%.47s-%.8x", b.String(), sha256.Sum256([]byte(person)))
	}
	return b.String()
}
