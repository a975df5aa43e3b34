package door

import (
	"bytes"
	"encoding/base64"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"reflect"
	"strings"

	"github.com/lockstep-kms/lockstep/internal/phrase"
	"github.com/lockstep-kms/lockstep/kms"
)

// maxDepth is the maximum nesting depth of objects and arrays. A policy document needs 6.
const maxDepth = 32

// maxValues is the maximum number of JSON values in a body. It limits the memory that an unauthenticated client can
// make the decoder allocate: a value can be sent in three bytes, but takes many times that once decoded. The limit
// leaves room for the largest secret, which can have 16,000 values.
const maxValues = 50_000

// Decode decodes a body into v, which must point to a struct. An empty body counts as an empty object. Input that two
// parsers could interpret differently is rejected with CodeInvalidRequest: duplicate names, names in the wrong case,
// invalid UTF-8, unknown fields, non-canonical base64 and trailing data. The error message names the field but never
// includes its value.
func Decode(body []byte, v any) error {
	return decode(body, v, maxDepth, decodeError, json.RejectUnknownMembers(true))
}

// DecodeWith is like Decode, with further options of the decoder.
func DecodeWith(body []byte, v any, options json.Options) error {
	return decode(body, v, maxDepth, decodeError, json.RejectUnknownMembers(true), options)
}

// DecodeExtensible is like Decode, but skips unknown fields. Use it for messages to which senders may add fields.
func DecodeExtensible(body []byte, v any) error { return decode(body, v, maxDepth, decodeError) }

// DecodeWithSecrets is like DecodeExtensible, for a body that may hold a secret as a JSON object. The body may nest
// depth levels deep. The names inside a secret are secret too, and errors are audited, so the error names no field. v
// must accept any object, as a map of raw values does.
func DecodeWithSecrets(body []byte, v any, depth int) error {
	return decode(body, v, depth, func(err error) error {
		if e, ok := errors.AsType[*jsontext.SyntacticError](err); ok && errors.Is(err, jsontext.ErrDuplicateName) {
			return kms.Errorf(kms.CodeInvalidRequest, "The body has the same field twice, at byte %d.", e.ByteOffset)
		}
		return decodeError(err)
	})
}

func decode(body []byte, v any, depth int, explain func(error) error, options ...json.Options) error {
	body = bytes.TrimLeft(body, " \t\r\n")
	if len(body) == 0 {
		return nil
	}
	if body[0] != '{' {
		for _, mark := range []string{"\uFEFF", "\xff\xfe", "\xfe\xff"} {
			if bytes.HasPrefix(body, []byte(mark)) {
				return kms.Errorf(kms.CodeInvalidRequest, "The body must be a JSON object. It begins with a byte-order mark: save it as UTF-8 without one.")
			}
		}
		return kms.Errorf(kms.CodeInvalidRequest, "The body must be a JSON object.")
	}
	if err := checkDepthAndCount(body, depth); err != nil {
		return err
	}
	if err := json.Unmarshal(body, v, options...); err != nil {
		return explain(err)
	}
	return nil
}

// checkDepthAndCount rejects a body that nests too deeply or has too many values. The body need not be valid JSON.
func checkDepthAndCount(body []byte, limit int) error {
	// Counting is much faster than the loop below, and suffices for most bodies.
	count := func(c byte) int { return bytes.Count(body, []byte{c}) }
	if count('{')+count('[') <= limit && count(',') < maxListedObjects {
		return nil
	}
	depth, values, quoted := 0, 1, false
	for i := 0; i < len(body); i++ {
		switch c := body[i]; {
		case quoted && c == '\\':
			i++
		case c == '"':
			quoted = !quoted
		case quoted:
		case c == '{' || c == '[':
			if depth++; depth > limit {
				return kms.Errorf(kms.CodeInvalidRequest, "The body is nested deeper than %d levels.", limit)
			}
		case c == ',':
			if values++; values > maxValues {
				// CodeValidation is also what a caller gets for any other list that is too long.
				return kms.Errorf(kms.CodeValidation, "The body has more than %d values.", maxValues)
			}
		case c == '}' || c == ']':
			depth--
		}
	}
	if values > maxListedObjects {
		return checkListedObjects(body)
	}
	return nil
}

// maxListedObjects is the maximum number of objects in a list that is a member of the body. It exceeds the size of any
// batch. An empty object is sent in three bytes, but the decoder allocates a whole struct for it. Lists that are nested
// deeper need no such limit, because they can only be part of a secret or a policy, which are not decoded.
const maxListedObjects = 1024

// checkListedObjects rejects a body with a list of too many objects. It leaves syntax errors to the decoder.
func checkListedObjects(body []byte) error {
	// The decoder reads a Buffer in place, so there is no copy to wipe.
	d := jsontext.NewDecoder(bytes.NewBuffer(body), jsontext.AllowDuplicateNames(true))
	for {
		token, err := d.ReadToken()
		if err != nil {
			return nil
		}
		if k := token.Kind(); k != '}' && k != 'n' || d.StackDepth() != 2 { // A null is decoded like an empty object.
			continue
		}
		if kind, items := d.StackIndex(2); kind == '[' && items > maxListedObjects {
			return kms.Errorf(kms.CodeValidation, "The body has a list of more than %d objects.", maxListedObjects)
		}
	}
}

// WrongType is the cause of the error for a member of a body that has the wrong type or value.
type WrongType struct{ jsontext.Pointer }

// Error implements error.
func (e WrongType) Error() string { return "wrong type at " + quoteField(e.Pointer) }

func decodeError(err error) error {
	refuse := func(format string, args ...any) *kms.Error {
		return kms.Errorf(kms.CodeInvalidRequest, format, args...)
	}
	var corrupt base64.CorruptInputError
	if semantic, ok := errors.AsType[*json.SemanticError](err); ok {
		name := quoteField(semantic.JSONPointer)
		switch {
		case errors.Is(err, json.ErrUnknownName):
			return refuse("The body contains the %s %s.", phrase.UnknownMember, name)
		case errors.As(err, &corrupt), isBytes(semantic):
			return refuse("The member %s is not standard base64 with padding.", name)
		default:
			return refuse("The member %s has the wrong type or value.", name).WithCause(WrongType{semantic.JSONPointer})
		}
	}
	if syntactic, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		switch {
		case errors.Is(err, jsontext.ErrDuplicateName):
			return refuse("The body contains the member %s twice.", quoteField(syntactic.JSONPointer))
		case strings.Contains(syntactic.Err.Error(), "UTF-8"):
			return refuse("The body is not valid UTF-8 at byte %d.", syntactic.ByteOffset)
		default:
			return refuse("The body is not valid JSON at byte %d.", syntactic.ByteOffset)
		}
	}
	return refuse("The body is not valid JSON.")
}

func isBytes(e *json.SemanticError) bool {
	return e.JSONKind == '"' && e.GoType != nil && e.GoType.Kind() == reflect.Slice
}

// quoteField formats a JSON pointer as a field name for an error message.
func quoteField(p jsontext.Pointer) string {
	return "\"" + kms.Printable(strings.TrimPrefix(string(p), "/")) + "\""
}
