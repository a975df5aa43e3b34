package console

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/lockstep-kms/lockstep/kms"
)

// Limits on a form or a query. They are checked before a page sees any field, because pages repeat what was typed.
const (
	maxFields     = 64
	maxFieldBytes = 4 << 10 // for the fields that fieldLimits does not list; an ARN or a page marker has up to 2 KiB
	maxPairs      = 2048    // NAME=VALUE lines in one field; no encryption context has more pairs
)

// fieldLimits holds the size limits in bytes that differ from maxFieldBytes. Each is at least what the operations
// accept for the field. A line break counts as one byte.
var fieldLimits = map[string]int{
	"document":    64 << 10, // a policy, with its white space
	"context":     64 << 10, // an encryption context, or the conditions of a simulation
	secretField:   1 << 20,  // a secret's value, with its white space
	"tags":        48 << 10,
	"description": 32 << 10,  // 8,192 characters
	"text":        16 << 10,  // a plaintext or a message
	"made":        704 << 10, // the ciphertext of the largest plaintext, in base64
	"handouts":    16 << 10,  // 32 key shares and a secret access key, encrypted

	// Only the size of a URL limits these.
	"next": 32 << 10, "marker": 32 << 10, "code": 32 << 10, "error_description": 32 << 10,

	// The trail repeats these in the links of every row, whatever they contain.
	"show": 64, "day": 64, "live": 64, "since": 64, "until": 64,
}

// pageIDParams lists the query parameters that say which object a page shows, such as a user or a policy. A POST
// ignores all other query parameters.
var pageIDParams = []string{"of", "name", "policy", "kind", "arn", "region", "again", "prefix"}

// parseFields parses the query and, for a POST, the form. It sets v.form only if both are within the limits.
func (v *visit) parseFields() (err error) {
	if v.query, err = parseForm(v.q.URL.RawQuery); err != nil {
		return err
	}
	fields := v.q.URL.RawQuery
	if v.isPost() {
		fields = string(v.admission.Body)
	}
	if v.form, err = parseForm(fields); err != nil || !v.isPost() {
		return err
	}
	// Anyone can craft a link with a query, so the query only identifies the page. It must not control the form.
	for _, name := range pageIDParams {
		if v.query.Has(name) {
			v.form.Add(name, v.query.Get(name))
		}
	}
	return nil
}

// parseForm parses application/x-www-form-urlencoded and checks the limits.
func parseForm(encoded string) (url.Values, error) {
	if strings.Count(encoded, "&") >= maxFields {
		return nil, kms.Errorf(kms.CodeTooLarge, "The URL or the form has more than %d fields.", maxFields)
	}
	form, err := url.ParseQuery(encoded)
	if err != nil {
		return nil, errUnreadableForm()
	}
	for name, values := range form {
		limit := cmp.Or(fieldLimits[name], maxFieldBytes)
		for _, value := range values {
			if len(value)-strings.Count(value, "\r\n") > limit {
				return nil, kms.Errorf(kms.CodeTooLarge, "The field %q is longer than %d bytes, so nothing was done. "+
					"Go back and shorten it.", kms.PrintableTo(name, 32), limit)
			}
			if !utf8.ValidString(name) || !utf8.ValidString(value) {
				return nil, errUnreadableForm()
			}
		}
	}
	return form, nil
}

func errUnreadableForm() error {
	return kms.Errorf(kms.CodeInvalidRequest, "The URL or the form data is malformed. Go back and try again.")
}

// Field returns a form field or query parameter without surrounding whitespace.
func (v *visit) Field(name string) string { return strings.TrimSpace(v.read(name)) }

// Fields returns the values of all ticked boxes with the given name.
func (v *visit) Fields(name string) []string { return v.form[name] }

// Ticked reports whether the box with the given name and value was ticked.
func (v *visit) Ticked(name string, value any) bool {
	return slices.Contains(v.Fields(name), fmt.Sprint(value))
}

// Text returns the content of a text area, with the browser's CRLF line endings converted to LF.
func (v *visit) Text(name string) string { return strings.ReplaceAll(v.read(name), "\r\n", "\n") }

func (v *visit) read(name string) string {
	v.fieldsRead[name] = true
	return v.form.Get(name)
}

// With returns the URL of this page with one query parameter changed. It drops the paging parameter "marker", so that a
// listing starts at its first page. It also drops the parameters that the page has not read, because a listing has
// thousands of such links, and each would repeat them.
func (v *visit) With(name, value string) string {
	var parameters []string
	for kept := range v.query {
		if kept != name && kept != "marker" && v.fieldsRead[kept] {
			parameters = append(parameters, kept, strings.TrimSpace(v.query.Get(kept)))
		}
	}
	return link(v.q.URL.EscapedPath(), append(parameters, name, value)...)
}

// parsePairs parses lines of the form NAME=VALUE.
func parsePairs(text string) (map[string]string, error) {
	if strings.TrimSpace(text) == "" {
		return nil, nil // Return nil, because operations treat an empty map differently.
	}
	all := map[string]string{}
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line == "" {
			continue
		}
		name, value, ok := strings.Cut(line, "=")
		if _, twice := all[name]; !ok || twice {
			return nil, kms.Errorf(kms.CodeValidation,
				"Invalid line %.60q. Enter one NAME=VALUE per line, and use each name only once.", line)
		}
		if len(all) == maxPairs {
			return nil, kms.Errorf(kms.CodeValidation, "A field can have at most %d lines of NAME=VALUE.", maxPairs)
		}
		all[name] = value
	}
	return all, nil
}
