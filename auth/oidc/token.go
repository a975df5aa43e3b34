package oidc

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/go-jose/go-jose/v4"
)

// Limits of a token.
const (
	// The limit is the same as in AWS STS:
	// https://docs.aws.amazon.com/STS/latest/APIReference/API_AssumeRoleWithWebIdentity.html
	maxToken        = 20_000
	maxSubject      = 255 // OpenID Connect Core 1.0, 2
	maxStringClaims = 256 // claims in Claims.Strings
	maxClaimName    = 256 // bytes of a name in Claims.Strings
)

// Claims holds the claims of a verified token.
type Claims struct {
	Issuer   string
	Subject  string   // 1 to 255 bytes without control characters
	Audience []string // at least one of them is accepted by the provider
	// AuthorizedParty is the azp claim, or "". If it is set, the provider accepts it as an audience. AWS uses it as the
	// value of the condition key aud.
	AuthorizedParty string
	AMR             []string
	IssuedAt        time.Time // zero if the token has no iat
	Expires         time.Time

	// Strings holds the other claims whose value is a string or a list of strings, for use as condition keys. A nested
	// claim is named by its path, joined with "/", such as "kubernetes.io/serviceaccount/name". Numbers, booleans,
	// null, empty lists and lists with non-string elements are left out. No claim is dropped because of its size.
	// Instead, a token is Malformed if it has more than 256 such claims, a name longer than 256 bytes, or two claims
	// with the same joined name.
	Strings map[string][]string

	// Scalars is like Strings for the claims that are booleans or numbers, or lists with some. It holds their JSON
	// text. Only the size of the token limits their number, and those with a longer name are left out.
	Scalars map[string][]string

	Tags *SessionTags // nil when the token has none

	notBefore time.Time
	all       map[string]any
}

var pointerEscapes = strings.NewReplacer("~1", "/", "~0", "~")

// Text returns a claim that is a string, number or boolean, and "" for any other. A name that begins with a slash is a
// JSON pointer (RFC 6901) through nested objects. Unlike in Strings, "a/b" and "/a/b" are different claims.
func (c *Claims) Text(name string) string {
	value := c.all[name]
	if path, isPointer := strings.CutPrefix(name, "/"); isPointer {
		value = c.all
		for field := range strings.SplitSeq(path, "/") {
			object, _ := value.(map[string]any)
			value = object[pointerEscapes.Replace(field)]
		}
	}
	switch value.(type) {
	case string, json.Number, bool:
		return fmt.Sprint(value)
	}
	return ""
}

// token is a JWT that has been parsed but not verified.
type token struct {
	raw       string
	algorithm jose.SignatureAlgorithm
	keyID     string // kid, or ""
	claims    map[string]any
}

// Peek returns a token's issuer without verifying anything. The caller uses the issuer to find the provider for Verify.
// The error is an *Error with the failure Malformed.
func Peek(raw string) (issuer string, err error) {
	t, err := parseToken(raw)
	if err != nil {
		return "", err
	}
	return t.issuer()
}

// parseToken parses a JWT in compact serialization (RFC 7515, 7.1), which has exactly one signature.
func parseToken(raw string) (*token, error) {
	if len(raw) > maxToken {
		return nil, fail(Malformed, nil, "The token is longer than %d bytes.", maxToken)
	}
	parts := strings.SplitN(raw, ".", 4)
	if len(parts) != 3 {
		return nil, fail(Malformed, nil, "The token is not a JWT in compact serialization.")
	}
	var decoded [3][]byte
	for i, part := range parts {
		var err error
		if decoded[i], err = decodePart(part); err != nil {
			return nil, fail(Malformed, err, "The token is not a JWT in compact serialization.")
		}
	}
	t := &token{raw: raw}
	if err := t.readHeader(decoded[0]); err != nil {
		return nil, err
	}
	var err error
	if t.claims, err = parseObject(decoded[1]); err != nil {
		return nil, fail(Malformed, err, "The token's claims must be one JSON object without duplicate names.")
	}
	return t, nil
}

// decodePart decodes base64url (RFC 7515, 2) strictly, so that each byte sequence has only one encoding. It rejects
// line breaks and non-zero trailing bits, which decoders often ignore.
func decodePart(part string) ([]byte, error) {
	if strings.ContainsAny(part, "\r\n") {
		return nil, errors.New("oidc: line break in base64")
	}
	return base64.RawURLEncoding.Strict().DecodeString(part)
}

// readHeader reads alg and kid. It ignores other headers, in particular those that would let a token supply its own
// key: jwk, jku, x5c and x5u.
func (t *token) readHeader(data []byte) error {
	header, err := parseObject(data)
	if err != nil {
		return fail(Malformed, err, "The token's header must be one JSON object without duplicate names.")
	}
	algorithm, ok := header["alg"].(string)
	if !ok {
		return fail(Malformed, nil, "The token's header has no alg.")
	}
	t.algorithm = jose.SignatureAlgorithm(algorithm)
	for _, name := range [...]string{"crit", "b64"} {
		if _, ok := header[name]; ok {
			return fail(Malformed, nil, "The token's header has %s, which is not supported.", name)
		}
	}
	if kid, ok := header["kid"]; ok {
		if t.keyID, ok = kid.(string); !ok {
			return fail(Malformed, nil, "The token's kid header is not a string.")
		}
	}
	return nil
}

func (t *token) issuer() (string, error) {
	issuer, ok := t.claims["iss"].(string)
	if !ok || len(issuer) < 1 || len(issuer) > maxIssuer || !printable(issuer) {
		return "", fail(Malformed, nil, "The token's iss claim is not a string of 1 to %d "+
			"printable characters.", maxIssuer)
	}
	return issuer, nil
}

// parseClaims parses the claims (RFC 7519, 4.1; OpenID Connect Core 1.0, 2).
func (t *token) parseClaims() (*Claims, error) {
	has := func(name string) bool { return t.claims[name] != nil }
	if missing := slices.DeleteFunc([]string{"iss", "sub", "aud", "exp"}, has); len(missing) > 0 {
		return nil, fail(Malformed, nil, "The token has no %s claim.", strings.Join(missing, " or "))
	}
	c := &Claims{Strings: make(map[string][]string), all: t.claims}
	var err error
	if c.Issuer, err = t.issuer(); err != nil {
		return nil, err
	}
	var ok bool
	if c.Subject, ok = t.claims["sub"].(string); !ok || len(c.Subject) < 1 || len(c.Subject) > maxSubject || !printable(c.Subject) {
		return nil, fail(Malformed, nil, "The token's sub claim is not a string of 1 to %d "+
			"printable bytes.", maxSubject)
	}
	if azp, present := t.claims["azp"]; present {
		if c.AuthorizedParty, ok = azp.(string); !ok || c.AuthorizedParty == "" {
			return nil, fail(Malformed, nil, "The token's azp claim is not a string.")
		}
	}
	if c.Audience, ok = stringList(t.claims["aud"]); !ok {
		return nil, fail(Malformed, nil, "The token's aud claim is not a string or a list of strings.")
	}
	if amr, present := t.claims["amr"]; present {
		if c.AMR, ok = stringList(amr); !ok {
			return nil, fail(Malformed, nil, "The token's amr claim is not a list of strings.")
		}
	}
	if err := t.readTimes(c); err != nil {
		return nil, err
	}
	c.Tags = t.readTags()
	return c, t.readStrings(c)
}

func (t *token) readTimes(c *Claims) error {
	for _, claim := range [...]struct {
		name     string
		required bool
		to       *time.Time
	}{{"exp", true, &c.Expires}, {"nbf", false, &c.notBefore}, {"iat", false, &c.IssuedAt}} {
		value, present := t.claims[claim.name]
		if !present && !claim.required {
			continue
		}
		var ok bool
		if *claim.to, ok = numericDate(value); !ok {
			return fail(Malformed, nil, "The token's %s claim is not a time in seconds.", claim.name)
		}
	}
	return nil
}

// numericDate parses seconds since 1970, up to the end of the year 9999. RFC 7519, 2 allows a fraction, which is
// truncated.
func numericDate(value any) (time.Time, bool) {
	number, ok := value.(json.Number)
	if !ok {
		return time.Time{}, false
	}
	seconds, err := number.Float64()
	if err != nil || seconds < 0 || seconds >= 253402300800 {
		return time.Time{}, false
	}
	return time.Unix(int64(math.Floor(seconds)), 0).UTC(), true
}

func (t *token) readStrings(c *Claims) error {
	for name, value := range t.claims {
		switch name {
		case "iss", "sub", "aud", "azp", "amr", "exp", "nbf", "iat":
			continue
		}
		if !c.flatten(name, value) {
			return fail(Malformed, nil,
				"The token has too many claims, a claim name that is too long, or two claims with the same name.")
		}
	}
	return nil
}

// flatten stores a claim's value. If the value is an object, each field is stored as name/field. It returns
// false if a limit is exceeded or a name is a duplicate.
func (c *Claims) flatten(name string, value any) bool {
	if object, ok := value.(map[string]any); ok {
		for inner, value := range object {
			if !c.flatten(name+"/"+inner, value) {
				return false
			}
		}
		return true
	}
	list, ok := stringList(value)
	if !ok || len(list) == 0 {
		c.addScalars(name, value)
		return true
	}
	if _, twice := c.Strings[name]; twice || len(c.Strings) == maxStringClaims || len(name) > maxClaimName {
		return false
	}
	c.Strings[name] = list
	return true
}

func (c *Claims) addScalars(name string, value any) {
	switch value := value.(type) {
	case []any:
		for _, element := range value {
			c.addScalars(name, element)
		}
	case bool, json.Number, string:
		if c.Scalars == nil {
			c.Scalars = map[string][]string{}
		}
		if len(name) <= maxClaimName {
			c.Scalars[name] = append(c.Scalars[name], fmt.Sprint(value))
		}
	}
}

// stringList returns value as a list of strings. A single string counts as a list of one element, as for aud (RFC 7519,
// 4.1.3).
func stringList(value any) ([]string, bool) {
	switch value := value.(type) {
	case string:
		return []string{value}, true
	case []any:
		list := make([]string, len(value))
		for i, element := range value {
			var ok bool
			if list[i], ok = element.(string); !ok {
				return nil, false
			}
		}
		return list, true
	}
	return nil, false
}

// printable reports whether s is valid UTF-8 without control characters. This matters because the values end up in
// logs.
func printable(s string) bool {
	return utf8.ValidString(s) && !strings.ContainsFunc(s, unicode.IsControl)
}
