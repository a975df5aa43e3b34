package gate

import (
	"reflect"
	"strings"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/validate"
)

// FieldParser parses a message field that needs more than the standard validation of its validate.Shape. A parser
// rejects values that can never be valid, whatever is stored in the cluster. It may save the parsed value in the
// Request and add it to the audit record.
type FieldParser func(r *Request, m *validate.Field, v reflect.Value) error

// messageField is a field of a message together with its parser.
type messageField struct {
	validate.Field
	parse FieldParser
}

// commonParsers holds the field parsers that all operations share. The map key is the name of a validate.Shape, as it
// appears in a field's `is` struct tag.
var commonParsers = map[string]FieldParser{
	"Recipient":         refuseRecipient,
	"DryRun":            func(r *Request, _ *validate.Field, _ reflect.Value) error { r.noteDryRun(true); return nil },
	"Key":               parseKeyField,
	"KeyID":             parseKeyIDField,
	"GrantTokens":       parseGrantTokens,
	"KeyPairSpec":       parseSupportedValue,
	"WrappingKeySpec":   parseSupportedValue,
	"WrappingAlgorithm": parseSupportedValue,
	"Tags":              parseTags,
	"TagKeys":           parseTagKeys,
}

// StringParser adapts a function that parses a string into a FieldParser.
func StringParser(take func(r *Request, name, text string) error) FieldParser {
	return func(r *Request, m *validate.Field, v reflect.Value) error { return take(r, m.Name, v.String()) }
}

// ParseAs returns a FieldParser for a field that appears under a different name in errors and audit records.
func ParseAs(name string) FieldParser {
	return func(r *Request, m *validate.Field, v reflect.Value) error {
		r.Note(name, v.String())
		return m.Shape.CheckText(name, v.String())
	}
}

// parsedTags has the immutable []validate.Field of each message type. Tests and the simulator make thousands of gates.
var parsedTags sync.Map

// fieldsOf returns the fields of a message type, as described by its struct tags. The fields get AWS's names, such as
// keyId. parserFor returns the FieldParser for a shape, or nil if the shape has none.
func fieldsOf(t reflect.Type, parserFor func(shape string) FieldParser) (all []messageField) {
	spelled := func(f *reflect.StructField) string {
		for _, end := range [][2]string{{"ID", "Id"}, {"ARN", "Arn"}, {"ARNs", "Arns"}} {
			if start, ok := strings.CutSuffix(f.Name, end[0]); ok && f.Name != "ClientID" {
				return start + end[1]
			}
		}
		return f.Name
	}
	fields, known := parsedTags.Load(t)
	if !known {
		fields = validate.FieldsOf(t, spelled, func(shape string) bool { return parserFor(shape) != nil })
		parsedTags.Store(t, fields)
	}
	all = make([]messageField, 0, len(fields.([]validate.Field)))
	for _, m := range fields.([]validate.Field) {
		// Ignoring a recipient, even an empty one, would return the plaintext that was meant for an enclave.
		m.NonEmpty = m.NonEmpty || m.ShapeName == "Recipient"
		take := parserFor(m.ShapeName)
		if take == nil {
			take = ParseShape
		}
		all = append(all, messageField{m, take})
	}
	return all
}

// ParseShape is the default FieldParser. It validates a field against the constraints in its validate.Shape. If the
// field's struct tag says "noted", it also adds the value to the audit record.
func ParseShape(r *Request, m *validate.Field, v reflect.Value) error {
	if err := m.Check("", v); err != nil || !m.Audited {
		return err
	}
	if v.Kind() == reflect.Pointer {
		v = v.Elem()
	}
	switch v.Kind() {
	case reflect.String:
		r.Note(m.Name, v.String())
	case reflect.Int, reflect.Int64:
		r.NoteInt(m.Name, int(v.Int()))
	case reflect.Uint32:
		r.NoteInt(m.Name, int(v.Uint()))
	case reflect.Bool:
		r.NoteTrue(m.Name, v.Bool())
	case reflect.Struct:
		r.Note(m.Name, audit.Stamp(v.Interface().(time.Time)))
	case reflect.Slice:
		words := make([]string, 0, v.Len())
		for i := range v.Len() {
			words = append(words, v.Index(i).String())
		}
		NoteList(r, m.Name, words)
	}
	return nil
}

// CheckSupportedValue returns an error for a value that AWS KMS defines but this cluster does not support. It returns
// nil for any other value.
func CheckSupportedValue(word string) error {
	switch word {
	case string(kms.SM2):
		return kms.Errorf(kms.CodeUnsupported,
			"Key spec SM2 and its algorithms, which AWS KMS offers in China only, are not supported.")
	case "RSAES_PKCS1_V1_5":
		return kms.Errorf(kms.CodeUnsupported,
			"RSAES_PKCS1_V1_5 is not supported (AWS KMS removed it in 2023); use RSAES_OAEP_SHA_256.")
	}
	return nil
}

func parseSupportedValue(r *Request, m *validate.Field, v reflect.Value) error {
	if err := CheckSupportedValue(v.String()); err != nil {
		return err
	}
	return ParseShape(r, m, v)
}

func refuseRecipient(*Request, *validate.Field, reflect.Value) error {
	return validate.Errorf(kms.CodeUnsupported,
		"Delivery to an enclave ({Recipient}) is not supported; omit the parameter.")
}

// parseKeyField parses the identifier of the single key that the request refers to.
func parseKeyField(r *Request, _ *validate.Field, v reflect.Value) error {
	return r.ParseRequestKey(v.String())
}

// parseKeyIDField is like parseKeyField, but for operations that do not accept an alias.
func parseKeyIDField(r *Request, m *validate.Field, v reflect.Value) error {
	err := parseKeyField(r, m, v)
	if err == nil && r.Key.Alias != "" {
		err = kms.ErrInvalidKeyID(v.String(), true)
	}
	return err
}

func parseGrantTokens(r *Request, m *validate.Field, v reflect.Value) error {
	r.tokens = v.Interface().([]string)
	return m.Check("", v)
}

// IsAlphanumericOr reports whether s contains only ASCII letters, digits and the characters in others.
func IsAlphanumericOr(s, others string) bool {
	for i := range len(s) {
		c := s[i]
		if !(c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || strings.IndexByte(others, c) >= 0) {
			return false
		}
	}
	return true
}
