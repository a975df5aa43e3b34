package awskms

import (
	"bytes"
	"encoding/json/jsontext"
	"reflect"
	"strings"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/validate"
)

// fieldsOf returns the fields of the request struct t, with the validation rules from their struct tags.
func fieldsOf(t reflect.Type) []validate.Field {
	return validate.FieldsOf(t, func(f *reflect.StructField) string {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		return name
	}, nil)
}

// validateInput checks the request struct v against the validation rules of its fields (members). The parameter body is
// the JSON from which v was decoded.
func validateInput(v reflect.Value, members []validate.Field, body []byte) error {
	var found validate.Findings
	found.CheckFields("", v, members, func(m *validate.Field) bool { return hasField(body, m.WireName) })
	if err := found.Err(); err != nil {
		return err
	}
	for i := range members { // Reject aliases where AWS KMS accepts only key ids and key ARNs.
		if m := &members[i]; m.Shape == keyIDWithoutAlias {
			if id := v.FieldByIndex(m.Index).String(); strings.HasPrefix(id[strings.LastIndexByte(id, ':')+1:], kms.AliasPrefix) {
				return kms.ErrInvalidKeyID(id, false)
			}
		}
	}
	return nil
}

// keyIDWithoutAlias is the validation rule for fields that accept a key id or key ARN, but not an alias.
var keyIDWithoutAlias = validate.Named("KeyID")

// hasField reports whether the JSON object in body has a non-null field with the given name. It compares the raw bytes,
// so it misses a name that is written with escape sequences.
func hasField(body []byte, member string) bool {
	if !bytes.Contains(body, []byte(member)) {
		return false
	}
	d := jsontext.NewDecoder(bytes.NewReader(body))
	if _, err := d.ReadToken(); err != nil {
		return false
	}
	for d.PeekKind() == '"' {
		name, err := d.ReadValue()
		if err != nil {
			return false
		}
		if string(name[1:len(name)-1]) == member {
			return d.PeekKind() != 'n'
		}
		if err := d.SkipValue(); err != nil {
			return false
		}
	}
	return false
}
