package sigv4

import (
	"cmp"
	"encoding/hex"
	"slices"
	"strings"
)

// checkRequestLine validates the method, the host, the path and the query. The path must be in normal form, and the
// query must be well-formed and carry no signature. See the package comment.
func checkRequestLine(r *Request) error {
	if r.Method == "" || len(r.Method) > maxMethod || !isToken(r.Method) {
		return errIncomplete("The request has a malformed method.")
	}
	if r.Host == "" || len(r.Host) > maxHost || hasControl(r.Host) || strings.ContainsAny(r.Host, " \t") {
		return errIncomplete("The request has a malformed Host header.")
	}
	if !isNormalPath(r.RawPath) {
		return errIncomplete("The path of the request must be absolute, well-formed and without empty, '.' or '..' " +
			"segments.")
	}
	pairs, ok := parseQuery(r.RawQuery)
	if !ok {
		return errIncomplete("The query of the request is malformed or too long.")
	}
	for _, p := range pairs {
		if len(p.name) >= 6 && strings.EqualFold(p.name[:6], "X-Amz-") {
			return &Error{Presigned, "A signature in the query is not accepted: sign with the Authorization header."}
		}
	}
	return nil
}

// isNormalPath reports whether every client and router would interpret a raw path in the same way. The path must be
// absolute and have only complete escapes. A segment is refused if normalization (RFC 3986, section 5.2.4) or the
// merging of slashes would remove it. Segments are unescaped for this check.
func isNormalPath(raw string) bool {
	if raw == "" {
		return true
	}
	if len(raw) > maxPath || raw[0] != '/' || hasControl(raw) || strings.ContainsAny(raw, "?#\t") {
		return false
	}
	for rest, more := raw[1:], true; more; {
		var segment string
		segment, rest, more = strings.Cut(rest, "/")
		plain, ok := unescape(segment, false)
		if !ok || plain == "" && more || plain == "." || plain == ".." {
			return false
		}
	}
	return true
}

// appendCanonical appends the canonical request: the method, the path, the query, the signed headers, their names and
// the hash of the body, separated by line feeds. The path is escaped by appendPath unless pathAsSent is true.
func (s *Signature) appendCanonical(dst []byte, r *Request, body *[32]byte, pathAsSent bool) []byte {
	dst = append(dst, r.Method...)
	dst = append(dst, '\n')
	if pathAsSent {
		dst = append(dst, r.RawPath...)
	} else {
		dst = appendPath(dst, r.RawPath)
	}
	dst = append(dst, '\n')
	dst = appendQuery(dst, r.RawQuery)
	dst = append(dst, '\n')
	for names, more := s.signedHeaders, true; more; {
		var name string
		name, names, more = strings.Cut(names, ";")
		dst = append(dst, name...)
		dst = append(dst, ':')
		if name == "host" {
			dst = appendTrimmed(dst, r.Host)
		} else {
			for i, value := range lookup(r.Header, name) {
				if i > 0 {
					dst = append(dst, ',')
				}
				dst = appendTrimmed(dst, value)
			}
		}
		dst = append(dst, '\n')
	}
	dst = append(dst, '\n')
	dst = append(dst, s.signedHeaders...)
	dst = append(dst, '\n')
	return hex.AppendEncode(dst, body[:])
}

// appendTrimmed appends a header value with surrounding whitespace removed and each inner run of spaces collapsed to
// one space.
func appendTrimmed(dst []byte, value string) []byte {
	value = strings.Trim(value, " \t")
	for i := range len(value) {
		if value[i] != ' ' || value[i-1] != ' ' {
			dst = append(dst, value[i])
		}
	}
	return dst
}

// appendPath appends the canonical form of a path. raw is already escaped, and is escaped a second time, as SigV4
// requires for all services but S3.
func appendPath(dst []byte, raw string) []byte {
	if raw == "" {
		return append(dst, '/')
	}
	for i := range len(raw) {
		if raw[i] == '/' {
			dst = append(dst, '/')
		} else {
			dst = appendEscaped(dst, raw[i])
		}
	}
	return dst
}

// mayBeSignedAsSent reports whether Verify must also try the path exactly as it was sent. AWS clients escape the path
// once more before signing, but curl signs it as sent. The result is false if escaping would not change the path.
//
// The result is also false for a path that contains "%25", an escaped percent sign. This keeps different paths from
// sharing a signature. Suppose that path q, as sent, equals path p escaped once more. Since q has no "%25", p has no
// percent sign, so p and q unescape to the same path.
func mayBeSignedAsSent(raw string) bool {
	if strings.Contains(raw, "%25") {
		return false
	}
	for i := range len(raw) {
		if raw[i] != '/' && !isUnreserved(raw[i]) {
			return true
		}
	}
	return false
}

// pair is an unescaped query parameter.
type pair struct{ name, value string }

// parseQuery parses a query as net/url does, but rejects malformed pairs instead of dropping them.
func parseQuery(raw string) (pairs []pair, ok bool) {
	if raw == "" {
		return nil, true
	}
	if len(raw) > maxQuery {
		return nil, false
	}
	for more := true; more; {
		var part string
		part, raw, more = strings.Cut(raw, "&")
		name, value, _ := strings.Cut(part, "=")
		name, ok1 := unescape(name, true)
		value, ok2 := unescape(value, true)
		if part == "" || !ok1 || !ok2 || len(pairs) == maxQueryPairs {
			return nil, false
		}
		pairs = append(pairs, pair{name, value})
	}
	return pairs, true
}

// appendQuery appends the canonical query: names and values escaped, then sorted by name and value.
func appendQuery(dst []byte, raw string) []byte {
	pairs, _ := parseQuery(raw)
	for i := range pairs {
		pairs[i] = pair{escape(pairs[i].name), escape(pairs[i].value)}
	}
	slices.SortFunc(pairs, func(a, b pair) int {
		return cmp.Or(strings.Compare(a.name, b.name), strings.Compare(a.value, b.value))
	})
	for i, p := range pairs {
		if i > 0 {
			dst = append(dst, '&')
		}
		dst = append(dst, p.name...)
		dst = append(dst, '=')
		dst = append(dst, p.value...)
	}
	return dst
}

// isUnreserved reports whether c is an unreserved character (RFC 3986, section 2.3).
func isUnreserved(c byte) bool {
	return isAlphanumeric(c) || c == '-' || c == '.' || c == '_' || c == '~'
}

func appendEscaped(dst []byte, c byte) []byte {
	if isUnreserved(c) {
		return append(dst, c)
	}
	const digits = "0123456789ABCDEF"
	return append(dst, '%', digits[c>>4], digits[c&15])
}

// escape escapes every byte that is not unreserved.
func escape(s string) string {
	dst := make([]byte, 0, len(s)+16)
	for i := range len(s) {
		dst = appendEscaped(dst, s[i])
	}
	return string(dst)
}

// unescape decodes percent escapes and, if query is true, decodes a plus sign as a space. It reports whether all
// escapes were valid.
func unescape(s string, query bool) (string, bool) {
	if !strings.ContainsAny(s, "%+") {
		return s, true
	}
	dst := make([]byte, 0, len(s))
	for i := 0; i < len(s); i++ {
		switch c := s[i]; {
		case c == '+' && query:
			dst = append(dst, ' ')
		case c != '%':
			dst = append(dst, c)
		case i+2 >= len(s):
			return "", false
		default:
			var b [1]byte
			if _, err := hex.Decode(b[:], []byte(s[i+1:i+3])); err != nil {
				return "", false
			}
			dst = append(dst, b[0])
			i += 2
		}
	}
	return string(dst), true
}
