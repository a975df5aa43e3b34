package door

import (
	"bytes"
	"encoding/base64"
	"errors"
	"reflect"
	"strings"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/lockstep-kms/lockstep/kms"
)

// maxDepth is how deep objects and arrays may nest. A policy document needs 6.
const maxDepth = 32

// maxValues is how many values a body may have. Decoded, each takes many times the three bytes that it takes to send it, and
// bodies are decoded before anybody is authenticated. The largest secret can have 16,000.
const maxValues = 50_000

// Decode decodes a body into v, a pointer to a struct; an empty body is an empty object. Everything
// that two readers could take for different things is refused with CodeInvalidRequest: duplicate
// names, names in another case, invalid UTF-8, unknown members, loose base64, trailing data. The
// message names the member and never its value.
func Decode(body []byte, v any) error { return decode(body, v, json.RejectUnknownMembers(true)) }

// DecodeExtensible is Decode for messages to which senders may add members: unknown ones are skipped.
func DecodeExtensible(body []byte, v any) error { return decode(body, v) }

func decode(body []byte, v any, options ...json.Options) error {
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
	if err := checkShape(body); err != nil {
		return err
	}
	if err := json.Unmarshal(body, v, options...); err != nil {
		return decodeError(err)
	}
	return nil
}

// checkShape refuses a body that nests too deeply or has too many values, on any bytes.
func checkShape(body []byte) error {
	depth, values, quoted := 0, 1, false
	for i := 0; i < len(body); i++ {
		switch c := body[i]; {
		case quoted && c == '\\':
			i++
		case c == '"':
			quoted = !quoted
		case quoted:
		case c == '{' || c == '[':
			if depth++; depth > maxDepth {
				return kms.Errorf(kms.CodeInvalidRequest, "The body nests deeper than %d levels.", maxDepth)
			}
		case c == ',':
			if values++; values > maxValues {
				return kms.Errorf(kms.CodeValidation, "The body has more than %d values.", maxValues) // as for any list that is too long
			}
		case c == '}' || c == ']':
			depth--
		}
	}
	return nil
}

func decodeError(err error) error {
	refuse := func(format string, args ...any) error {
		return kms.Errorf(kms.CodeInvalidRequest, format, args...)
	}
	var corrupt base64.CorruptInputError
	if semantic, ok := errors.AsType[*json.SemanticError](err); ok {
		name := member(semantic.JSONPointer)
		switch {
		case errors.Is(err, json.ErrUnknownName):
			return refuse("The body holds the unknown member %s.", name)
		case errors.As(err, &corrupt), isBytes(semantic):
			return refuse("The member %s is not standard base64 with padding.", name)
		default:
			return refuse("The member %s has the wrong type or value.", name)
		}
	}
	if syntactic, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		switch {
		case errors.Is(err, jsontext.ErrDuplicateName):
			return refuse("The body holds the member %s twice.", member(syntactic.JSONPointer))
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

// member renders a JSON pointer for a message.
func member(p jsontext.Pointer) string {
	return "\"" + kms.Printable(strings.TrimPrefix(string(p), "/")) + "\""
}
