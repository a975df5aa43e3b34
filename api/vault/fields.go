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

// fields are the members of a JSON object, typed as weakly as Vault's clients need: its command line sends every value as a string.
// Null counts as absent. A getter returns the zero value for a member that is absent or wrong, and the first error is kept.
type fields struct {
	values    map[string]jsontext.Value
	parent    *fields  // of an item of a batch: has the parameters that the item leaves out
	asked     []string // names
	malformed error
	buffers   [][]byte // to be wiped
}

func parseFields(body []byte) *fields {
	f := new(fields)
	if string(bytes.TrimSpace(body)) != "null" {
		f.malformed = door.DecodeExtensible(body, &f.values)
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

// refuse makes the next call of the gate fail with this message, unless something else is wrong already.
func (f *fields) refuse(format string, args ...any) {
	if f.malformed == nil {
		f.malformed = kms.Errorf(kms.CodeValidation, format, args...)
	}
}

// raw returns the JSON of a member, or nil.
func (f *fields) raw(name string) jsontext.Value {
	if f == nil {
		return nil
	}
	if !slices.Contains(f.asked, name) {
		f.asked = append(f.asked, name)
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
		v, _ = jsontext.AppendUnquote(make([]byte, 0, len(v)), v) // it was parsed before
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

// number returns a whole number that is not negative.
func (f *fields) number(name string, otherwise int) int {
	return f.parseNumber(name, f.text(name), otherwise)
}

// parseNumber is number for a value from the path or the query.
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

// duration reads seconds, days such as "90d", or a Go duration.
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

// binary decodes base64. The bytes are wiped when the request ends.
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

// forbid refuses members that ask for something. Many clients send every parameter, the unused ones with empty values.
func (f *fields) forbid(why string, names ...string) {
	for _, name := range names {
		switch strings.ToLower(strings.Trim(string(f.raw(name)), `"`)) {
		case "", "false", "0", "0s", "[]", "{}":
		default:
			f.refuse("%s is not supported: %s", name, why)
		}
	}
}

// unknown returns a warning about the members that nobody asked for. Refusing them would shut out clients that send misspelt ones.
func (f *fields) unknown() []string {
	const shown = 10
	var names []string
	for name := range f.values {
		if !slices.Contains(f.asked, name) {
			names = append(names, kms.Printable(name))
		}
	}
	if names == nil {
		return nil
	}
	slices.Sort(names)
	return []string{"these parameters are unknown here and had no effect: " + strings.Join(names[:min(len(names), shown)], ", ")}
}
