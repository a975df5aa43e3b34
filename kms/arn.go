package kms

import (
	"encoding/hex"
	"strings"
	"uuid"
)

// ARN returns the Amazon resource name of resource ("key/ID" or "alias/NAME") in scope.
func ARN(partition string, scope Scope, resource string) string {
	return "arn:" + partition + ":kms:" + scope.Region + ":" + scope.Account + ":" + resource
}

// KeyRef is a parsed key identifier from a request. Exactly one of ID and Alias is set. The fields of Scope are empty
// unless the identifier was an ARN.
type KeyRef struct {
	ID    string // a lower-case UUID, or "mrk-" followed by 32 hex digits
	Alias string // alias name, including the prefix "alias/"
	Scope Scope
}

// ParseKeyRef parses a key id, key ARN, alias name ("alias/NAME") or alias ARN. It returns CodeValidation for a wrong
// length, CodeInvalidARN for a malformed ARN, and CodeInvalidKeyID for a malformed id or alias name. It does not check
// that the key or alias exists.
func ParseKeyRef(s string) (KeyRef, error) {
	if s == "" || len(s) > 2048 {
		return KeyRef{}, Errorf(CodeValidation, "A key identifier must have 1 to 2048 characters.")
	}
	var ref KeyRef
	rest := s
	if strings.HasPrefix(s, "arn:") {
		p := strings.SplitN(s, ":", 6)
		if len(p) != 6 || p[2] != "kms" || p[3] == "" || len(p[4]) != 12 {
			return KeyRef{}, Errorf(CodeInvalidARN, "Invalid arn %s", Printable(s))
		}
		ref.Scope = Scope{Region: p[3], Account: p[4]}
		rest = p[5]
		if id, ok := strings.CutPrefix(rest, "key/"); ok {
			rest = id
		} else if !strings.HasPrefix(rest, "alias/") {
			return KeyRef{}, Errorf(CodeInvalidARN, "Invalid arn %s", Printable(s))
		}
	}
	if strings.HasPrefix(rest, "alias/") {
		if !validAliasName(rest) {
			return KeyRef{}, ErrInvalidKeyID(s, false)
		}
		ref.Alias = rest
		return ref, nil
	}
	if !validKeyID(rest) {
		return KeyRef{}, ErrInvalidKeyID(s, false)
	}
	ref.ID = rest
	return ref, nil
}

func validKeyID(s string) bool {
	_, err := KeyIDBytes(s)
	return err == nil
}

// KeyIDBytes returns the 16-byte form of a key id, which ciphertext headers carry. The id is either a lower-case
// canonical UUID or a multi-Region id with 32 lower-case hex digits. A UUID and a multi-Region id could have the same
// bytes, but ids are random, so they do not collide in practice.
func KeyIDBytes(id string) (raw [16]byte, err error) {
	digits, multiRegion := strings.CutPrefix(id, multiRegionPrefix)
	ok := len(id) == uuidLength
	for at, i := 0, 0; ok && i < len(raw); i++ {
		if !multiRegion && (at == 8 || at == 13 || at == 18 || at == 23) {
			ok = digits[at] == '-'
			at++
		}
		hi, lo := lowerHex[digits[at]], lowerHex[digits[at+1]]
		raw[i] = hi<<4 | lo
		ok = ok && hi < 16 && lo < 16
		at += 2
	}
	if !ok {
		return [16]byte{}, ErrInvalidKeyID(id, false)
	}
	return raw, nil
}

const (
	multiRegionPrefix = "mrk-"
	uuidLength        = 36 // also the length of a multi-Region key id
)

// IsMultiRegionID reports whether id names a multi-Region key.
func IsMultiRegionID(id string) bool { return strings.HasPrefix(id, multiRegionPrefix) }

// lowerHex maps each lower-case hex digit to its value, and every other byte to 255. A lookup table avoids branches,
// which the CPU would mispredict on random ids.
var lowerHex = func() (values [256]byte) {
	for c := range values {
		values[c] = byte(strings.IndexByte("0123456789abcdef", byte(c)))
	}
	return values
}()

// KeyIDFromBytes formats 16 bytes as the id of a single-Region key.
func KeyIDFromBytes(b [16]byte) string { return UUID(b) }

// UUID formats 16 bytes in the text form of RFC 9562.
func UUID(b [16]byte) string { return uuid.UUID(b).String() }

// MultiRegionIDFromBytes formats 16 bytes as the id of a multi-Region key.
func MultiRegionIDFromBytes(b [16]byte) string { return multiRegionPrefix + hex.EncodeToString(b[:]) }

// AliasPrefix begins every alias name. ManagedAliasPrefix begins the aliases of managed keys, which users cannot
// create.
const (
	AliasPrefix        = "alias/"
	ManagedAliasPrefix = "alias/aws/"
)

// ValidateAliasName checks a whole alias name, "alias/" included, against the rules of
// https://docs.aws.amazon.com/kms/latest/APIReference/API_CreateAlias.html.
func ValidateAliasName(name string) error {
	switch {
	case !strings.HasPrefix(name, AliasPrefix):
		return Errorf(CodeInvalidAliasName, `Alias must start with the prefix "alias/". Please see https://docs.aws.amazon.com/kms/latest/developerguide/kms-alias.html`)
	case strings.HasPrefix(name, ManagedAliasPrefix) || name == "alias/aws":
		return Errorf(CodeInvalidAliasName, "Alias names that begin with alias/aws/ are reserved for managed keys.")
	case !validAliasName(name):
		return Errorf(CodeInvalidAliasName,
			"An alias name can have at most 256 characters. After \"alias/\", it can contain only a-z, A-Z, 0-9, "+
				"'/', '_' and '-'.")
	}
	return nil
}

func validAliasName(name string) bool {
	rest, ok := strings.CutPrefix(name, AliasPrefix)
	if mounted, is := strings.CutPrefix(name, MountedAliasPrefix); is {
		var mount string
		mount, rest, _ = strings.Cut(mounted, ":")
		ok = mount != TransitMount && isAliasText(strings.ReplaceAll(mount, ".", "/"))
	}
	return ok && len(name) <= 256 && isAliasText(rest)
}

func isAliasText(text string) bool {
	for i := range len(text) {
		c := text[i]
		if !(c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || c == '/' || c == '_' || c == '-') {
			return false
		}
	}
	return text != ""
}

// Printable truncates s to 256 bytes and replaces everything but printable ASCII, so that a caller's input is safe to
// include in a message or a log line.
func Printable(s string) string { return PrintableTo(s, 256) }

// PrintableTo is like Printable, but truncates s to maxLen bytes.
func PrintableTo(s string, maxLen int) string {
	if len(s) > maxLen {
		s = s[:maxLen] + "..."
	}
	return strings.Map(func(r rune) rune {
		if r < 0x20 || r > 0x7e {
			return '?'
		}
		return r
	}, s)
}
