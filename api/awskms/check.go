package awskms

import (
	"bytes"
	"reflect"
	"strings"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/validate"
)

// membersOf reads the tags of an input shape.
func membersOf(t reflect.Type) []validate.Field {
	return validate.MembersOf(t, func(f *reflect.StructField) string {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		return name
	}, nil)
}

// wrong returns what is wrong with a shape that was decoded from body; nil when nothing is.
func wrong(v reflect.Value, members []validate.Field, body []byte) error {
	var found validate.Findings
	found.Members("", v, members, func(m *validate.Field) bool { return names(body, m.Sent) })
	if err := found.Err(); err != nil {
		return err
	}
	for i := range members { // aliases where AWS KMS takes key ids and key ARNs only
		if m := &members[i]; m.Shape == noAlias {
			if id := v.FieldByIndex(m.Index).String(); strings.HasPrefix(id[strings.LastIndexByte(id, ':')+1:], kms.AliasPrefix) {
				return kms.Errorf(kms.CodeInvalidKeyID, "Invalid keyId '%s'", kms.Printable(id))
			}
		}
	}
	return nil
}

var noAlias = validate.Named("KeyID")

// names reports whether a JSON object has a member of a name that is not null. A name that is spelled with escapes counts as
// absent: an empty text under it is then taken for one that was not sent.
func names(body []byte, member string) bool {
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
