package validate

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"strings"

	"github.com/lockstep-kms/lockstep/kms"
)

// ErrNoAlgorithm is the cause of the error for what may be an RSA ciphertext without its encryption algorithm.
var ErrNoAlgorithm = errors.New("the encryption algorithm is missing")

// template is the cause of an error from Errorf. It keeps field names apart from the arguments, which may be the
// caller's text and must not be respelled.
type template struct {
	format string
	args   []any
}

var markedName = onFirstUse(`\{[\w.]+\}`)

func (t *template) Error() string { return t.spell(func(name string) string { return name }) }

func (t *template) spell(field func(name string) string) string {
	format := markedName().ReplaceAllStringFunc(t.format, func(s string) string { return field(s[1 : len(s)-1]) })
	return fmt.Sprintf(format, t.args...)
}

// Errorf is like kms.Errorf, for a message that names fields of the request. The format has AWS's names in braces, as
// in "{KeySpec} is required." The message has them without braces, and RESTMessage respells them.
func Errorf(code kms.Code, format string, args ...any) *kms.Error {
	t := &template{format, args}
	return kms.Errorf(code, "%s", t.Error()).WithCause(t)
}

// RESTMessage returns the message of e with the field names that the REST API uses for the given request type.
func RESTMessage(e *kms.Error, request reflect.Type) string {
	t, ok := errors.AsType[*template](e)
	if !ok {
		return e.Message
	}

	return strings.Replace(e.Message, t.Error(), t.spell(func(name string) string {
		found := restName(request, name)
		if found == "" && strings.HasSuffix(name, "Name") { // IAM's userName, groupName, roleName and policyName
			return "name"
		}
		return cmp.Or(found, name)
	}), 1)
}

// restName returns the path variable, query parameter or JSON member for a field of message type t, or "". The name
// may begin with enclosing fields, as in "vault.cipher", or omit them.
func restName(t reflect.Type, name string) (nested string) {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct {
		return ""
	}

	first, inner, dotted := strings.Cut(name, ".")
	for _, f := range reflect.VisibleFields(t) {
		member, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		spelled := cmp.Or(f.Tag.Get("path"), f.Tag.Get("query"), member)
		switch {
		case spelled == "" || spelled == "-":
		case !strings.EqualFold(f.Name, first):
			nested = cmp.Or(nested, restName(f.Type, name))
		case dotted:
			return spelled + "." + cmp.Or(restName(f.Type, inner), inner)
		default:
			return spelled
		}
	}
	return nested
}
