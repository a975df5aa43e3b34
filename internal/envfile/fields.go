package envfile

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Fields holds the JSON text of each field of a secret.
type Fields map[string]json.RawMessage

// FieldsOf splits a secret's value, which is a JSON object.
func FieldsOf(value []byte) Fields {
	f := Fields{}
	_ = json.Unmarshal(value, &f) // The cluster stores only JSON objects.
	return f
}

// Encode returns a value as JSON. It does not escape <, > and &, which would multiply the size of an XML document.
func Encode[T string | map[string]string](value T) []byte {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	_ = e.Encode(value) // Encoding strings cannot fail.
	return bytes.TrimSuffix(b.Bytes(), []byte("\n"))
}

// Object joins the fields to a secret's value. Each keeps its bytes, which json.Marshal would reformat.
func (f Fields) Object() []byte {
	parts := [][]byte{[]byte("{")}
	for i, name := range f.Names() {
		parts = append(parts, []byte(","[:min(i, 1)]), Encode(name), []byte(":"), f[name])
	}
	return slices.Concat(append(parts, []byte("}"))...)
}

// Names returns the names of the fields in order.
func (f Fields) Names() []string { return slices.Sorted(maps.Keys(f)) }

// Wipe overwrites the values.
func (f Fields) Wipe() {
	for _, value := range f {
		clear(value)
	}
}

// Dropped returns the names of the fields that a secret's old value has and its next value lacks.
func Dropped(old, next []byte) []string {
	before, after := FieldsOf(old), FieldsOf(next)
	defer before.Wipe()
	defer after.Wipe()
	return slices.DeleteFunc(before.Names(), func(name string) bool { return after[name] != nil })
}

// HasStrayNewline reports whether a value is one line followed by a newline, as when Enter follows a password. In a
// text of several lines, such as a certificate, the last newline is normal.
func HasStrayNewline(value string) bool {
	return strings.HasSuffix(value, "\n") && !strings.Contains(strings.Trim(value, "\r\n"), "\n")
}

// List formats names of fields for a message.
func List(names []string) string {
	const most = 20
	if len(names) > most {
		return fmt.Sprintf("%.200q and %d more", names[:most], len(names)-most)
	}
	return fmt.Sprintf("%.200q", names)
}

// CheckNotResponse refuses a value that is the whole response to a read, instead of the fields in it.
func CheckNotResponse(value []byte) error {
	top := FieldsOf(value)
	defer top.Wipe()
	hasAll := func(f Fields, names ...string) bool {
		return !slices.ContainsFunc(names, func(name string) bool { return f[name] == nil })
	}

	const refusal = "the value is the whole output of %s, not the fields of the secret: use the output of %s"
	switch {
	case hasAll(top, "value", "version") && hasAll(FieldsOf(top["version"]), "version", "key_id"):
		return fmt.Errorf(refusal, "'lockstep secret get -o json'", "that command without -o json")
	case hasAll(top, "request_id", "lease_id", "renewable", "data"):
		return fmt.Errorf(refusal, "'vault kv get -format=json'", "'jq .data.data' on it, or of 'jq .data' for KV 1")
	case len(top) == 2 && hasAll(top, "data") && hasAll(FieldsOf(top["metadata"]), "created_time", "destroyed"):
		return fmt.Errorf(refusal, "a read from KV 2", "'jq .data' on it")
	}
	return nil
}
