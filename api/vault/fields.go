package vault

import (
	"bytes"
	"encoding/base64"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/kms"
)

// fields holds the fields of a JSON object. Its getters also accept numbers and booleans written as strings, because
// Vault's command line sends every value as a string. Null counts as absent. A getter returns the zero value for an
// absent or invalid field, and the first error is kept in malformed.
type fields struct {
	values   map[string]jsontext.Value
	parent   *fields  // for a batch item, the enclosing request, which supplies omitted parameters
	accessed []string // names of the fields that a handler has read
	firstErr error
	buffers  [][]byte // decoded values that must be wiped
}

func parseFields(body []byte) *fields {
	f := new(fields)
	if string(bytes.TrimSpace(body)) != "null" {
		f.firstErr = door.DecodeExtensible(body, &f.values)
	}
	return f
}

func (f *fields) wipe() {
	for _, v := range f.values {
		clear(v)
	}
	for _, b := range f.buffers {
		clear(b)
	}
}

// refuse makes the next call to the gate fail with this message, unless an error has already been recorded.
func (f *fields) refuse(format string, args ...any) {
	if f.firstErr == nil {
		f.firstErr = kms.Errorf(kms.CodeValidation, format, args...)
	}
}

// raw returns the JSON value of a field, or nil if the field is absent.
func (f *fields) raw(name string) jsontext.Value {
	if f == nil {
		return nil
	}
	if !slices.Contains(f.accessed, name) {
		f.accessed = append(f.accessed, name)
	}
	inherited := f.parent.raw(name)
	if v := f.values[name]; len(v) > 0 && v.Kind() != 'n' {
		return v
	}
	return inherited
}

func (f *fields) has(name string) bool { return f.raw(name) != nil }

// scalar returns a string without its quotes, or a number or boolean as it was written.
func (f *fields) scalar(name string) []byte {
	v := f.raw(name)
	switch v.Kind() {
	case '{', '[':
		f.refuse("%s must be a single value", name)
		return nil
	case '"':
		v, _ = jsontext.AppendUnquote(make([]byte, 0, len(v)), v) // The value was validated when the body was parsed.
		f.buffers = append(f.buffers, v)
	}
	return v
}

func (f *fields) text(name string) string { return string(f.scalar(name)) }

func (f *fields) flag(name string) bool {
	s := f.text(name)
	b, err := strconv.ParseBool(s)
	if s != "" && err != nil {
		f.refuse("%s must be true or false", name)
	}
	return b
}

// number returns a field as a non-negative integer. If the field is absent, it returns the argument otherwise.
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

// duration parses a field as a number of seconds, a number of days such as "90d", or a Go duration.
func (f *fields) duration(name string) time.Duration {
	s := f.text(name)
	if n, err := strconv.ParseUint(s, 10, 31); err == nil || s == "" {
		return time.Duration(n) * time.Second
	}
	if n, err := strconv.ParseUint(strings.TrimSuffix(s, "d"), 10, 16); err == nil {
		return time.Duration(n) * day
	}
	d, err := time.ParseDuration(s)
	if err != nil || d < 0 {
		f.refuse("%s must be a duration such as 3600, 20m or 90d", name)
		return 0
	}
	return d
}

// binary decodes a base64 field. The bytes are wiped when the request ends.
func (f *fields) binary(name string) []byte {
	s := f.scalar(name)
	b := make([]byte, base64.StdEncoding.DecodedLen(len(s)))
	f.buffers = append(f.buffers, b)
	n, err := base64.StdEncoding.Decode(b, s)
	if err != nil {
		f.refuse("failed to base64-decode %s", name)
		return nil
	}
	return b[:n]
}

// forbid refuses the request if any of the named fields has a non-empty value. Empty values are allowed because many
// clients send every parameter, even those they do not use.
func (f *fields) forbid(why string, names ...string) {
	for _, name := range names {
		switch strings.ToLower(strings.Trim(string(f.raw(name)), `"`)) {
		case "", "false", "0", "0s", "[]", "{}":
		default:
			f.refuse("%s is not supported: %s", name, why)
		}
	}
}

// unknownFieldWarnings returns a warning that lists the fields that no handler has read. They are not refused, because
// that would lock out clients that send misspelled fields.
func (f *fields) unknownFieldWarnings() []string {
	const shown = 10
	var names []string
	for name := range f.values {
		if !slices.Contains(f.accessed, name) {
			names = append(names, kms.Printable(name))
		}
	}
	if names == nil {
		return nil
	}
	slices.Sort(names)
	return []string{"these parameters are unknown here and had no effect: " + strings.Join(names[:min(len(names), shown)], ", ")}
}
