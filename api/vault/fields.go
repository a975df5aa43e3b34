package vault

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json/jsontext"
	"slices"
	"sort"
	"strconv"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/validate"
)

// fields holds the fields of a JSON object. Its getters also accept numbers and booleans written as strings, because
// Vault's command line sends every value as a string. Null counts as absent. A getter returns the zero value for an
// absent or invalid field, and the first error is kept in firstErr.
type fields struct {
	members  []field // sorted by name
	parent   *fields // for a batch item, the enclosing request, which supplies omitted parameters
	firstErr error
	buffers  [][]byte // decoded values that must be wiped; a batch item uses its parent's
}

// field is one member of a JSON object.
type field struct {
	name     string
	value    jsontext.Value
	accessed bool         // whether a handler has read the field
	parsed   *parsedField // set once a batch item has inherited the field
}

// parsedField is the outcome of parsing a field.
type parsedField struct {
	text string
	err  error
}

// maxDepth is the maximum nesting depth of a body, which has a secret's value one level down.
const maxDepth = 1 + validate.MaxSecretDepth

func parseFields(body []byte) *fields {
	f := new(fields)
	var values map[string]jsontext.Value
	if text := bytes.TrimSpace(body); string(text) != "null" && !isEmptyList(text) {
		f.firstErr = door.DecodeWithSecrets(body, &values, maxDepth)
	}
	f.members = make([]field, 0, len(values))
	for name, value := range values {
		f.members = append(f.members, field{name: name, value: value})
	}
	f.sort()
	return f
}

func (f *fields) sort() {
	slices.SortFunc(f.members, func(a, b field) int { return strings.Compare(a.name, b.name) })
}

// wipe overwrites the fields and everything that was decoded from them, batch items included.
func (f *fields) wipe() {
	for _, m := range f.members {
		clear(m.value)
	}
	for _, b := range f.buffers {
		clear(b)
	}
}

// newBuffer returns n bytes that are wiped when the request ends.
func (f *fields) newBuffer(n int) []byte {
	b, owner := make([]byte, n), cmp.Or(f.parent, f)
	owner.buffers = append(owner.buffers, b)
	return b
}

// refuse makes the next call to the gate fail with this message, unless an error has already been recorded.
func (f *fields) refuse(format string, args ...any) {
	if f.firstErr == nil {
		f.firstErr = kms.Errorf(kms.CodeValidation, format, args...)
	}
}

// own marks one of the object's own fields as read and returns it, or nil if it is absent.
func (f *fields) own(name string) *field {
	if f == nil {
		return nil
	}
	i := sort.Search(len(f.members), func(i int) bool { return f.members[i].name >= name })
	if i == len(f.members) || f.members[i].name != name {
		return nil
	}
	m := &f.members[i]
	if m.accessed = true; len(m.value) == 0 || m.value.Kind() == 'n' {
		return nil
	}
	return m
}

// find returns a field, or nil if it is absent, and reports whether it belongs to the parent.
func (f *fields) find(name string) (m *field, inherited bool) {
	shared := f.parent.own(name)
	if m = f.own(name); m != nil {
		return m, false
	}
	return shared, true
}

// raw returns the JSON value of a field, or nil if the field is absent.
func (f *fields) raw(name string) jsontext.Value {
	if m, _ := f.find(name); m != nil {
		return m.value
	}
	return nil
}

func (f *fields) has(name string) bool { return f.raw(name) != nil }

// parse returns what the function parser makes of a field, or "" if the field is absent. An inherited field is parsed
// once for all items, because one long value would otherwise cost a thousand times its size. So a route must always
// give the same parser for one name.
func (f *fields) parse(name string, parser func(*fields, *field) string) string {
	m, inherited := f.find(name)
	switch {
	case m == nil:
		return ""
	case !inherited:
		return parser(f, m)
	case m.parsed == nil:
		scratch := &fields{parent: f.parent}
		text := parser(scratch, m)
		m.parsed = &parsedField{text, scratch.firstErr}
	}
	f.firstErr = cmp.Or(f.firstErr, m.parsed.err)
	return m.parsed.text
}

// scalar returns a string without its quotes, or a number or boolean as it was written.
func (f *fields) scalar(m *field) []byte {
	switch v := m.value; v.Kind() {
	case '{', '[':
		f.refuse("%s must be a single value", m.name)
		return nil
	case '"':
		return f.unquote(v)
	default:
		return v
	}
}

// unquote returns the contents of a JSON string, which was validated when the body was parsed.
func (f *fields) unquote(v jsontext.Value) []byte {
	if bytes.IndexByte(v, '\\') < 0 {
		return v[1 : len(v)-1]
	}
	text, _ := jsontext.AppendUnquote(f.newBuffer(len(v))[:0], v)
	return text
}

func (f *fields) text(name string) string {
	return f.parse(name, func(f *fields, m *field) string { return string(f.scalar(m)) })
}

func (f *fields) flag(name string) bool {
	s := f.text(name)
	b, err := strconv.ParseBool(s)
	if s != "" && err != nil {
		f.refuse("%s must be true or false", name)
	}
	return b
}

// number returns a field as a non-negative integer. If the field is absent, it returns the given default.
func (f *fields) number(name string, otherwise int) int {
	return f.parseNumber(name, f.text(name), otherwise)
}

// parseNumber is like number, but for a value from the path or the query.
func (f *fields) parseNumber(name, s string, otherwise int) int {
	if s == "" {
		return otherwise
	}
	n, err := strconv.ParseUint(s, 10, 31)
	if err != nil {
		f.refuse("%s must be a whole number from 0 to 2147483647", name)
		return 0
	}
	return int(n)
}

const day = 24 * time.Hour

// parseDuration parses a number of seconds, a number of days such as "90d", or a Go duration. An empty text is zero.
func parseDuration(s string) (_ time.Duration, ok bool) {
	if n, err := strconv.ParseUint(s, 10, 31); err == nil || s == "" {
		return time.Duration(n) * time.Second, true
	}
	d, err := kms.ParseDuration(s)
	return d, err == nil && d >= 0
}

func isZeroDuration(s string) bool {
	d, ok := parseDuration(s)
	return ok && d == 0
}

func (f *fields) duration(name string) time.Duration {
	d, ok := parseDuration(f.text(name))
	if !ok {
		f.refuse("%s must be a duration such as 3600, 20m or 90d", name)
		return 0
	}
	return d
}

// binary decodes a base64 field. The bytes are wiped when the request ends.
func (f *fields) binary(name string) []byte {
	if m, _ := f.find(name); m != nil {
		return f.decode(m)
	}
	return nil
}

func (f *fields) decode(m *field) []byte {
	s := f.scalar(m)
	b := f.newBuffer(base64.StdEncoding.DecodedLen(len(s)))
	n, err := base64.StdEncoding.Decode(b, s)
	if err != nil {
		f.refuse("failed to base64-decode %s", m.name)
		return nil
	}
	return b[:n]
}

// canonicalBase64 returns a base64 field in the one spelling that an encryption context has for its bytes.
func (f *fields) canonicalBase64(name string) string {
	return f.parse(name, func(f *fields, m *field) string { return base64.StdEncoding.EncodeToString(f.decode(m)) })
}

// forbid refuses the request if any of the named fields has a non-empty value. Empty values are allowed because many
// clients send every parameter, even those they do not use.
func (f *fields) forbid(why string, names ...string) {
	for _, name := range names {
		v := bytes.Trim(f.raw(name), `"`)
		isZero := slices.Contains(forbiddenDurations, name) && isZeroDuration(string(v))
		if !isZero && !isEmpty(v) {
			f.refuse("%s is not supported: %s", name, why)
		}
	}
}

// forbiddenDurations lists the fields in which forbid takes "0h" for empty. Elsewhere it could be a policy's name.
var forbiddenDurations = []string{"delete_version_after", "period"}

func isEmpty(value []byte) bool {
	return isEmptyCollection(value) || len(value) <= len("false") &&
		slices.Contains([]string{"", "false", "0", "0s"}, strings.ToLower(string(value)))
}

// isEmptyCollection reports whether v is an empty JSON list or object. Some encoders put a space inside.
func isEmptyCollection(v []byte) bool {
	end := len(v) - 1
	return end > 0 && (v[0] == '[' && v[end] == ']' || v[0] == '{' && v[end] == '}') &&
		len(bytes.TrimSpace(v[1:end])) == 0
}

// isEmptyList reports whether v is [], which is also how PHP and Lua encode an empty map.
func isEmptyList(v []byte) bool { return isEmptyCollection(v) && v[0] == '[' }

// unknownFieldWarnings returns a warning that lists the fields that no handler has read. They are not refused, because
// that would lock out clients that send misspelled fields.
func (f *fields) unknownFieldWarnings() []string {
	const shown = 10
	var names []string
	for _, m := range f.members {
		if !m.accessed && !isEmptyCollection(m.value) {
			names = append(names, kms.Printable(m.name))
		}
	}
	if names == nil {
		return nil
	}
	slices.Sort(names)
	return []string{"these unknown parameters had no effect: " + strings.Join(names[:min(len(names), shown)], ", ")}
}
