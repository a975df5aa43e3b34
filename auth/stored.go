package auth

import (
	"crypto/rand"
	"crypto/sha256"
	"strings"

	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
)

// A stored token is PREFIX.ACCESS_KEY_ID.RANDOM. No sealed token has a dot.
const (
	storedPrefix  = "lst"
	countedPrefix = "lsc" // tells the door to count a use before anything else
)

// Store makes s a stored session, and returns its token. The session keeps only a hash of the token.
func (s *Session) Store(counted bool) kms.SensitiveString {
	prefix := storedPrefix
	if counted {
		prefix = countedPrefix
	}
	token := prefix + "." + s.AccessKeyID + "." + rand.Text()
	hash := sha256.Sum256([]byte(token))
	s.Secret = hash[:]
	s.Stored = true
	s.Counted = counted
	return kms.SensitiveString(token)
}

// HasToken reports whether Store returned this token for s.
func (s *Session) HasToken(token string) bool {
	hash := sha256.Sum256([]byte(token))
	return secret.Equal(hash[:], s.Secret)
}

// OwnsRecord reports whether s itself is stored, and not only its ancestor.
func (s *Session) OwnsRecord() bool { return s != nil && s.Stored && len(s.Parents) == 0 }

// Shorten makes a child expire no later than its stored ancestor. Renewing the ancestor can undo that, so a revocation
// still lasts until the expiry in the child's token.
func (s *Session) Shorten(expires int64) {
	s.sealedExpires = s.Expires
	s.Expires = min(s.Expires, expires)
}

// StoredTokenID returns the access key id that a token claims, if it has the form of a stored token.
func StoredTokenID(token string) (id string, ok bool) {
	prefix, rest, _ := strings.Cut(token, ".")
	id, _, _ = strings.Cut(rest, ".")
	return id, prefix == storedPrefix || prefix == countedPrefix
}

// IsCountedToken reports whether a token has the form of one whose uses are counted.
func IsCountedToken(token kms.SensitiveString) bool {
	return strings.HasPrefix(string(token), countedPrefix+".")
}

// Rejected returns the error for a secret that is not valid. The reason does not reach the caller.
func Rejected(identity, reason string) error {
	return unauthenticated(FailureInvalidToken, identity, invalidTokenMessage, reason)
}
