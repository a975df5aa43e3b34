package sigv4

import (
	"net/http"
	"net/textproto"
	"slices"
	"strings"
)

// checkHeaders checks that all required headers are signed and that each signed header is unambiguous. dateHeader is
// the header that the time was read from.
func (s *Signature) checkHeaders(r *Request, rules *Rules, dateHeader string) error {
	if !s.signs("host") {
		return errUnsignedHeader("host")
	}
	if !s.signs(dateHeader) {
		return errUnsignedHeader(dateHeader)
	}
	for name, values := range r.Header {
		if rules.Untyped && name == "Content-Type" && !s.signs(name) {
			continue
		}
		if err := s.checkHeader(name, values); err != nil {
			return err
		}
	}
	for _, name := range rules.Required {
		if !s.signs(name) && len(lookup(r.Header, name)) > 0 {
			return errUnsignedHeader(name)
		}
	}
	if dateHeader == "date" && len(r.Header["Date"]) > 1 {
		return errDuplicateHeader("date")
	}
	if err := s.checkSigned(r.Header); err != nil {
		return err
	}
	return checkContentHash(r.Header)
}

// checkHeader validates one header of the request, whether or not it is signed. A name that is not in net/http's
// canonical form is refused, because two spellings of a name would count as two headers here but as one header
// elsewhere.
func (s *Signature) checkHeader(name string, values []string) error {
	if !isCanonicalName(name) || name == "Host" {
		return errIncomplete("The request has the malformed header '" + sanitize(name) + "'.")
	}
	if !strings.HasPrefix(name, "X-Amz-") && name != "Content-Type" {
		return nil
	}
	if !s.signs(name) {
		return errUnsignedHeader(strings.ToLower(name))
	}
	if len(values) > 1 {
		return errDuplicateHeader(name)
	}
	return nil
}

// checkSigned checks that each signed header is present, and that its values cannot inject a line break into the
// canonical request.
func (s *Signature) checkSigned(h http.Header) error {
	size := 0
	for names, more := s.signedHeaders, true; more; {
		var name string
		name, names, more = strings.Cut(names, ";")
		if name == "host" {
			continue
		}
		values := lookup(h, name)
		if len(values) == 0 {
			return errMismatch()
		}
		for _, value := range values {
			if size += len(value) + 1; size > maxSignedValues {
				return errIncomplete("The signed headers are too long.")
			}
			if hasControl(value) {
				return errIncomplete("The header '" + sanitize(name) + "' has control characters.")
			}
		}
	}
	return nil
}

// checkContentHash requires X-Amz-Content-Sha256, if present, to have the form of a hash. This refuses UNSIGNED-PAYLOAD
// and the STREAMING- forms. Verify later compares the hash with the body.
func checkContentHash(h http.Header) error {
	values := h["X-Amz-Content-Sha256"]
	var sum [32]byte
	if len(values) > 0 && !decodeHex(&sum, values[0]) {
		return errIncomplete("The 'x-amz-content-sha256' header must have the SHA-256 hash of the body in lower-case " +
			"hexadecimal digits, got '" +
			sanitize(values[0]) + "'.")
	}
	return nil
}

// signs reports whether name is among the signed headers, ignoring case. All names are ASCII, so case folding cannot
// make different names equal.
func (s *Signature) signs(name string) bool {
	for names, more := s.signedHeaders, true; more; {
		var signed string
		signed, names, more = strings.Cut(names, ";")
		if len(signed) == len(name) && strings.EqualFold(signed, name) {
			return true
		}
	}
	return false
}

// lookup finds the values of a header by its lower-case name, without an allocation.
func lookup(h http.Header, lower string) []string {
	var buf [maxHeaderName]byte
	if len(lower) > len(buf) {
		return nil
	}
	name := buf[:copy(buf[:], lower)]
	upper := true
	for i, c := range name {
		if upper && 'a' <= c && c <= 'z' {
			name[i] = c - 'a' + 'A'
		}
		upper = c == '-'
	}
	return h[string(name)]
}

// isCanonicalName reports whether name is a header name in net/http's canonical form.
func isCanonicalName(name string) bool {
	return name != "" && isToken(name) && textproto.CanonicalMIMEHeaderKey(name) == name
}

// hasControl reports whether s has control characters other than the tab.
func hasControl(s string) bool {
	return slices.ContainsFunc([]byte(s), func(c byte) bool { return c < ' ' && c != '\t' || c == 0x7f })
}
