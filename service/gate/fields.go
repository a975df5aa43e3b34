package gate

import (
	"cmp"
	"reflect"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/validate"
)

// Taker reads a member of a message that needs more than the check of its shape. It refuses values that are wrong whatever the state,
// puts others into the request, and notes what the audit record may show.
type FieldParser func(r *Request, m *validate.Field, v reflect.Value) error

// member is a member of a message.
type member struct {
	validate.Field
	take FieldParser
}

// takers has the shapes that have a Taker in every operation.
var takers = map[string]FieldParser{
	"Recipient":         refuseRecipient,
	"DryRun":            func(r *Request, _ *validate.Field, _ reflect.Value) error { r.noteDryRun(true); return nil },
	"Key":               takeKey,
	"KeyID":             takeKeyID,
	"GrantTokens":       takeGrantTokens,
	"KeyPairSpec":       takeServed,
	"WrappingKeySpec":   takeServed,
	"WrappingAlgorithm": takeServed,
	"Tags":              takeTags,
	"TagKeys":           takeTagKeys,
}

// Texted makes a Taker of a function for texts.
func StringParser(take func(r *Request, name, text string) error) FieldParser {
	return func(r *Request, m *validate.Field, v reflect.Value) error { return take(r, m.Name, v.String()) }
}

// Called returns a Taker for a member that has another name in refusals and records.
func Called(name string) FieldParser {
	return func(r *Request, m *validate.Field, v reflect.Value) error {
		r.Note(name, v.String())
		return m.Shape.Refuse(name, v.String())
	}
}

// membersOf reads the tags of a message. Members have AWS's names, such as keyId. taking returns the Taker of a shape, or nil.
func membersOf(t reflect.Type, taking func(shape string) FieldParser) (all []member) {
	spelled := func(f *reflect.StructField) string {
		for _, end := range [][2]string{{"ID", "Id"}, {"ARN", "Arn"}, {"ARNs", "Arns"}} {
			if start, ok := strings.CutSuffix(f.Name, end[0]); ok && f.Name != "ClientID" {
				return start + end[1]
			}
		}
		return f.Name
	}
	for _, m := range validate.MembersOf(t, spelled, func(shape string) bool { return taking(shape) != nil }) {
		take := taking(m.Is)
		if take == nil {
			take = TakeShape
		}
		all = append(all, member{m, take})
	}
	return all
}

// TakeShape is the Taker of members that need no more than the check of their shape.
func TakeShape(r *Request, m *validate.Field, v reflect.Value) error {
	if err := m.Refuse("", v); err != nil || !m.Noted {
		return err
	}
	if v.Kind() == reflect.Pointer {
		v = v.Elem()
	}
	switch v.Kind() {
	case reflect.String:
		r.Note(m.Name, v.String())
	case reflect.Int:
		r.NoteInt(m.Name, int(v.Int()))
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

// ErrUnserved refuses values that AWS KMS knows and this cluster does not serve. It returns nil for others.
func ErrUnserved(word string) error {
	switch word {
	case string(kms.SM2):
		return kms.Errorf(kms.CodeUnsupported, "Key spec SM2 and its algorithms, which AWS KMS offers in China only, are not served.")
	case "RSAES_PKCS1_V1_5":
		return kms.Errorf(kms.CodeUnsupported, "RSAES_PKCS1_V1_5 is not served, as at AWS since 2023; use RSAES_OAEP_SHA_256.")
	}
	return nil
}

func takeServed(r *Request, m *validate.Field, v reflect.Value) error {
	return cmp.Or(ErrUnserved(v.String()), TakeShape(r, m, v))
}

func refuseRecipient(*Request, *validate.Field, reflect.Value) error {
	return kms.Errorf(kms.CodeUnsupported, "Delivery to an enclave (Recipient) is not served; leave it out.")
}

// takeKey takes the identifier of the one key that the request is about.
func takeKey(r *Request, _ *validate.Field, v reflect.Value) error {
	return r.ParseSubject(v.String())
}

// takeKeyID is takeKey for operations that accept no alias.
func takeKeyID(r *Request, m *validate.Field, v reflect.Value) error {
	err := takeKey(r, m, v)
	if err == nil && r.Key.Alias != "" {
		err = kms.Errorf(kms.CodeInvalidKeyID, "Invalid keyId '%s'", kms.Printable(v.String()))
	}
	return err
}

func takeGrantTokens(r *Request, m *validate.Field, v reflect.Value) error {
	r.tokens = v.Interface().([]string)
	return m.Refuse("", v)
}

// InPattern reports whether s has only letters, digits and the other characters.
func InPattern(s, others string) bool {
	for i := range len(s) {
		c := s[i]
		if !(c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || strings.IndexByte(others, c) >= 0) {
			return false
		}
	}
	return true
}
