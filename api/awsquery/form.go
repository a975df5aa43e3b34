package awsquery

import (
	"cmp"
	"maps"
	"net/url"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/validate"
)

// Bounds of a form. Nothing that is served needs more: 50 tags have 100 pairs.
const (
	maxPairs = 512
	maxName  = 128 // bytes of a parameter's name
)

// form is the parameters of a request by name, "Tags.member.1.Key". Each was given once.
type form map[string]string

// parseForm reads application/x-www-form-urlencoded. What two readers could take for different things is refused: a
// name that comes twice, loose escapes, what is not UTF-8. The message never holds a value. Beside an error the form
// is what was read before it.
func parseForm(body string) (form, error) {
	f := form{}
	for body != "" {
		var pair string
		pair, body, _ = strings.Cut(body, "&")
		if pair == "" {
			continue
		}
		name, value, _ := strings.Cut(pair, "=")
		name, err := url.QueryUnescape(name)
		if err == nil {
			value, err = url.QueryUnescape(value)
		}
		_, twice := f[name]
		switch {
		case err != nil || !utf8.ValidString(name) || !utf8.ValidString(value):
			return f, malformed("The form is not percent-encoded UTF-8.")
		case name == "" || len(name) > maxName:
			return f, malformed("The form has a parameter whose name is empty or longer than %d bytes.", maxName)
		case twice:
			return f, malformed("The form has the parameter %s twice.", kms.Printable(name))
		case len(f) == maxPairs:
			return f, malformed("The form has more than %d parameters.", maxPairs)
		}
		f[name] = value
	}
	return f, nil
}

func malformed(format string, args ...any) error {
	return kms.Errorf(kms.CodeInvalidRequest, format, args...)
}

// membersOf reads the tags of a shape. A parameter is called as its field, or as the tag "aws" says.
func membersOf(t reflect.Type) []validate.Field {
	return validate.MembersOf(t, func(f *reflect.StructField) string { return cmp.Or(f.Tag.Get("aws"), f.Name) }, nil)
}

// decode fills the shape that into points to from a form, and refuses in AWS's words what its members may not hold. Lists are
// NAME.member.N as AWS encodes them, N from 1 on without gaps. A parameter that no member has is refused: AWS ignores it, but to
// drop a limit that the caller believes in would be to lie.
func decode(f form, into any, members []validate.Field) error {
	d := decoder{form: f, wrong: validate.Findings{Bare: true}}
	d.members("", "", reflect.ValueOf(into).Elem(), members)
	if d.err != nil {
		return d.err
	}
	if d.used < len(f) {
		for _, name := range sortedKeys(f) {
			if !d.known[name] {
				return kms.Errorf(kms.CodeValidation, "The parameter %s is not one that is served for this action.", kms.Printable(name))
			}
		}
	}
	return d.wrong.Err()
}

func sortedKeys[M ~map[string]string](m M) []string { return slices.Sorted(maps.Keys(m)) }

type decoder struct {
	form  form
	known map[string]bool
	used  int // len(known)
	wrong validate.Findings
	err   error // the first value that is of no form at all
}

// take returns a parameter.
func (d *decoder) take(name string) (string, bool) {
	value, ok := d.form[name]
	if ok && !d.known[name] {
		if d.known == nil {
			d.known = map[string]bool{}
		}
		d.known[name] = true
		d.used++
	}
	return value, ok
}

// members decodes the members of a structure and reports whether any was given. Parameters begin with prefix, and their names in
// refusals with at.
func (d *decoder) members(prefix, at string, v reflect.Value, members []validate.Field) (given bool) {
	for i := range members {
		m := &members[i]
		field, one := v.FieldByIndex(m.Index), false
		if field.Kind() == reflect.Slice {
			one = d.list(prefix+m.Sent, at+m.Name, field, m)
		} else {
			one = d.scalar(prefix+m.Sent, at+m.Name, field, m.Shape)
		}
		if !one && m.Required {
			d.wrong.Missing(at + m.Name)
		}
		given = given || one
	}
	return given
}

// list decodes a list and reports whether it was given. An empty one is sent as the bare name.
func (d *decoder) list(name, at string, v reflect.Value, m *validate.Field) (given bool) {
	if value, ok := d.take(name); ok {
		given = true
		if value != "" && d.err == nil {
			d.err = malformed("The parameter %s is a list.", kms.Printable(name))
		}
	}
	for n := 1; n <= maxPairs; n++ {
		one := reflect.New(v.Type().Elem()).Elem()
		name, at := name+".member."+strconv.Itoa(n), at+"."+strconv.Itoa(n)+".member"
		found := false
		if one.Kind() == reflect.Struct {
			before := d.wrong
			if found = d.members(name+".", at+".", one, m.Members); !found {
				d.wrong = before // what is not there lacks nothing
			}
		} else {
			found = d.scalar(name, at, one, m.Each)
		}
		if !found {
			break
		}
		given = true
		v.Set(reflect.Append(v, one))
	}
	if given {
		d.wrong.Length(at, v.Len(), m.Shape)
	}
	if c, ok := v.Interface().(interface{ check() error }); ok && d.err == nil {
		d.err = c.check()
	}
	return given
}

// scalar decodes a text, number or truth value and reports whether it was given.
func (d *decoder) scalar(name, at string, v reflect.Value, s *validate.Shape) bool {
	text, ok := d.take(name)
	if !ok {
		return false
	}
	if v.Kind() == reflect.Pointer {
		v.Set(reflect.New(v.Type().Elem()))
		v = v.Elem()
	}
	bad := func(what string) {
		if d.err == nil {
			d.err = malformed("The parameter %s is not %s.", kms.Printable(name), what)
		}
	}
	switch v.Kind() {
	case reflect.String:
		v.SetString(text)
		d.wrong.Text(at, text, s)
	case reflect.Int:
		n, err := strconv.ParseInt(text, 10, 32)
		if err != nil {
			bad("a number")
			break
		}
		v.SetInt(n)
		d.wrong.Number(at, int(n), s)
	case reflect.Bool:
		switch text {
		case "true":
			v.SetBool(true)
		case "false":
		default:
			bad("true or false")
		}
	default:
		panic("awsquery: a shape has a field of type " + v.Type().String())
	}
	return true
}
