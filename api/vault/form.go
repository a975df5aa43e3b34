package vault

import (
	"bytes"
	"encoding/hex"
	"encoding/json/jsontext"
	"maps"
	"net/http"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/lockstep-kms/lockstep/kms"
)

const maxFormFields = 1000

// isForm reports whether a write has a form-encoded body. The content type is not enough, because curl -d also sends it
// with JSON. JSON that is damaged, for example by a shell's quotes, must not pass as a form with one unknown field.
func isForm(q *http.Request, body []byte) bool {
	mediaType, _, _ := strings.Cut(q.Header.Get("Content-Type"), ";")
	if verbOf(q) != write || !strings.EqualFold(strings.TrimSpace(mediaType), "application/x-www-form-urlencoded") {
		return false
	}
	name, _, found := bytes.Cut(body, []byte("="))
	return found && !bytes.ContainsAny(name, "{\"'\uFEFF")
}

// formToJSON converts a form to a JSON object of strings, which the caller must wipe. As in OpenBao, the values of a
// repeated name are joined with commas. It avoids url.ParseQuery, whose strings cannot be wiped.
func formToJSON(form []byte) ([]byte, error) {
	if bytes.Count(form, []byte("&")) >= maxFormFields {
		return nil, kms.Errorf(kms.CodeInvalidRequest, "The form has more than %d fields.", maxFormFields)
	}
	form = bytes.Clone(form)
	defer clear(form)
	values := map[string][][]byte{}
	for pair := range bytes.FieldsFuncSeq(form, func(c rune) bool { return c == '&' }) {
		name, value, found := bytes.Cut(pair, []byte("="))
		name, nameOK := unescapeInPlace(name)
		value, valueOK := unescapeInPlace(value)
		if !found || !nameOK || !valueOK {
			return nil, kms.Errorf(kms.CodeInvalidRequest, "The form must consist of URL-encoded name=value pairs "+
				"in UTF-8. With curl, use --data-urlencode.")
		}
		values[string(name)] = append(values[string(name)], value)
	}
	// The buffer must not grow, since that would leave a copy behind. No byte takes more than six in JSON.
	out := append(make([]byte, 0, 6*len(form)+2), '{')
	for _, name := range slices.Sorted(maps.Keys(values)) {
		value := bytes.Join(values[name], []byte(","))
		out, _ = jsontext.AppendQuote(out, name) // It fails only for invalid UTF-8.
		out, _ = jsontext.AppendQuote(append(out, ':'), value)
		out = append(out, ',')
		clear(value)
	}
	defer clear(out)
	return slices.Concat(bytes.TrimSuffix(out, []byte(",")), []byte("}")), nil
}

// unescapeInPlace decodes a name or value of a form. It reports false for an invalid escape or invalid UTF-8.
func unescapeInPlace(text []byte) ([]byte, bool) {
	n := 0
	for i := 0; i < len(text); i, n = i+1, n+1 {
		switch text[n] = text[i]; text[i] {
		case '+':
			text[n] = ' '
		case '%':
			if decoded, _ := hex.Decode(text[n:], text[i+1:min(i+3, len(text))]); decoded != 1 {
				return nil, false
			}
			i += 2
		}
	}
	return text[:n], utf8.Valid(text[:n])
}
