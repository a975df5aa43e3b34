package sigv4

import (
	"crypto/sha256"
	"encoding/base64"
	"net/http"
	"slices"
	"strings"
)

// authorization is a parsed Authorization header.
type authorization struct {
	credential    string
	signedHeaders string // validated by checkNames
	signature     [32]byte
}

// parseAuthorization parses a header of the form
//
//	AWS4-HMAC-SHA256 Credential=ID/DATE/REGION/SERVICE/aws4_request, SignedHeaders=a;b, Signature=HEX
//
// Each of the three parts must appear exactly once, in any order, and no other part is allowed. h is used only to check
// that the request has a date, because AWS reports a missing date together with the missing parts.
func parseAuthorization(header string, h http.Header) (authorization, error) {
	name, rest, _ := strings.Cut(header, " ")
	if name != algorithm {
		return authorization{}, errIncomplete("Unsupported AWS 'algorithm': '" + sanitize(name) + "' (only " +
			algorithm + " for now). ")
	}
	var credential, signedHeaders, signature string
	for more := rest != ""; more; {
		var part string
		part, rest, more = strings.Cut(rest, ",")
		part = strings.Trim(part, " ")
		key, value, ok := strings.Cut(part, "=")
		if !ok {
			return authorization{}, errIncomplete(
				"Invalid key=value pair (missing equal-sign) in Authorization header " +
					"(hashed with SHA-256 and encoded with Base64): '" + hashHeader(header) + "'.")
		}
		var into *string
		switch key {
		case "Credential":
			into = &credential
		case "SignedHeaders":
			into = &signedHeaders
		case "Signature":
			into = &signature
		default:
			return authorization{}, errIncomplete("Authorization header has the unknown parameter '" + sanitize(key) +
				"'.")
		}
		if *into != "" || value == "" {
			return authorization{}, errIncomplete("The '" + key + "' parameter of the Authorization header is empty " +
				"or repeated.")
		}
		*into = value
	}
	if err := checkParts(header, h, credential, signature, signedHeaders); err != nil {
		return authorization{}, err
	}
	if err := checkNames(signedHeaders); err != nil {
		return authorization{}, err
	}
	a := authorization{credential: credential, signedHeaders: signedHeaders}
	if !decodeHex(&a.signature, signature) {
		return authorization{}, errIncomplete("The 'Signature' parameter of the Authorization header must have 64 " +
			"lower-case hexadecimal digits.")
	}
	return a, nil
}

// checkParts reports all missing parts in a single error, as AWS does.
func checkParts(header string, h http.Header, credential, signature, signedHeaders string) error {
	var missing strings.Builder
	for _, part := range [...]struct{ name, value string }{
		{"Credential", credential}, {"Signature", signature}, {"SignedHeaders", signedHeaders},
	} {
		if part.value == "" {
			missing.WriteString("Authorization header requires '" + part.name + "' parameter. ")
		}
	}
	if len(h["X-Amz-Date"]) == 0 && len(h["Date"]) == 0 {
		missing.WriteString("Authorization header requires existence of either a 'X-Amz-Date' or a 'Date' header. ")
	}
	if missing.Len() == 0 {
		return nil
	}
	return errIncomplete(missing.String() + "(Hashed with SHA-256 and encoded with Base64) Authorization=" +
		hashHeader(header))
}

// checkNames requires the signed header names to be lower-case, sorted and unique, so that each set of names has
// exactly one spelling.
func checkNames(names string) error {
	previous, n := "", 0
	for more := true; more; n++ {
		var name string
		name, names, more = strings.Cut(names, ";")
		if n == maxSignedHeaders {
			return errIncomplete("The 'SignedHeaders' parameter of the Authorization header has too many names.")
		}
		if !isLowerName(name) || name <= previous || name == "authorization" {
			return errIncomplete("The 'SignedHeaders' parameter of the Authorization header must have lower-case " +
				"header names, sorted and without duplicates. It must not include the Authorization header itself.")
		}
		previous = name
	}
	return nil
}

// isLowerName reports whether s is a header name (a token of RFC 9110) in lower case.
func isLowerName(s string) bool {
	return s != "" && len(s) <= maxHeaderName && isToken(s) && !strings.ContainsFunc(s, func(c rune) bool { return 'A' <= c && c <= 'Z' })
}

// isToken reports whether s has only the characters of a token of RFC 9110.
func isToken(s string) bool {
	for i := range len(s) {
		if c := s[i]; !isAlphanumeric(c) && strings.IndexByte("!#$%&'*+-.^_`|~", c) < 0 {
			return false
		}
	}
	return true
}

// isAccessKeyID reports whether s has the characters that IAM allows in an access key id. It does not enforce IAM's
// minimum length.
func isAccessKeyID(s string) bool {
	return s != "" && len(s) <= maxAccessKeyID &&
		!slices.ContainsFunc([]byte(s), func(c byte) bool { return !isAlphanumeric(c) && c != '_' })
}

func isAlphanumeric(c byte) bool {
	return 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9'
}

// decodeHex decodes exactly 64 lower-case hexadecimal digits. encoding/hex would also accept upper case.
func decodeHex(dst *[32]byte, s string) bool {
	if len(s) != 2*len(dst) {
		return false
	}
	for i := range dst {
		high, ok1 := parseLowerHexDigit(s[2*i])
		low, ok2 := parseLowerHexDigit(s[2*i+1])
		if !ok1 || !ok2 {
			return false
		}
		dst[i] = high<<4 | low
	}
	return true
}

func parseLowerHexDigit(c byte) (byte, bool) {
	switch {
	case '0' <= c && c <= '9':
		return c - '0', true
	case 'a' <= c && c <= 'f':
		return c - 'a' + 10, true
	}
	return 0, false
}

// hashHeader returns the base64 SHA-256 hash by which AWS refers to an Authorization header in error messages.
func hashHeader(header string) string {
	sum := sha256.Sum256([]byte(header))
	return base64.StdEncoding.EncodeToString(sum[:])
}
