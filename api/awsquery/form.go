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

// These limits on a form are high enough for every supported request. For example, 50 tags take 100 name-value pairs.
const (
	maxFormParams     = 512
	maxParamNameBytes = 128 // bytes of a parameter's name
)

// form maps the names of a request's parameters, such as "Tags.member.1.Key", to their values.
type form map[string]string

// parseForm parses application/x-www-form-urlencoded. It rejects input that two parsers could read differently: a
// repeated name, an invalid escape, or text that is not UTF-8. Error messages never contain a value. With an error,
// parseForm also returns the parameters read so far.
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
			return f, errMalformed("The form is not percent-encoded UTF-8.")
		case name == "" || len(name) > maxParamNameBytes:
			return f, errMalformed("The form has a parameter whose name is empty or longer than %d bytes.",
				maxParamNameBytes)
		case twice:
			return f, errMalformed("The form contains the parameter %s twice.", kms.Printable(name))
		case len(f) == maxFormParams:
			return f, errMalformed("The form has more than %d parameters.", maxFormParams)
		}
		f[name] = value
	}
	return f, nil
}

func errMalformed(format string, args ...any) error {
	return kms.Errorf(kms.CodeInvalidRequest, format, args...)
}

// fieldsOf returns the fields of the request struct t, with the validation rules from their struct tags. A field's
// parameter name is its Go name, unless the tag "aws" gives another name.
func fieldsOf(t reflect.Type) []validate.Field {
	return validate.FieldsOf(t, func(f *reflect.StructField) string { return cmp.Or(f.Tag.Get("aws"), f.Name) }, nil)
}

// decode fills a request struct from the form f, and reports invalid values in AWS's wording. The argument into points
// to the struct. Lists use AWS's encoding NAME.member.N, with N counting from 1 without gaps. A parameter that matches
// no field is refused. AWS ignores such parameters, but that could silently drop a restriction that the caller relies
// on.
func decode(f form, into any, members []validate.Field) error {
	d := decoder{form: f, findings: validate.Findings{OmitValues: true}}
	d.decodeFields("", "", reflect.ValueOf(into).Elem(), members)
	if d.err != nil {
		return d.err
	}
	if d.numConsumed < len(f) {
		for _, name := range sortedKeys(f) {
			if !d.consumed[name] {
				return kms.Errorf(kms.CodeValidation,
					"The parameter %s is not supported for this action.", kms.Printable(name))
			}
		}
	}
	return d.findings.Err()
}

func sortedKeys[M ~map[string]string](m M) []string { return slices.Sorted(maps.Keys(m)) }

type decoder struct {
	form        form
	consumed    map[string]bool
	numConsumed int // len(consumed)
	findings    validate.Findings
	err         error // the first value that could not be parsed at all
}

// take returns a parameter and marks it as consumed.
func (d *decoder) take(name string) (string, bool) {
	value, ok := d.form[name]
	if ok && !d.consumed[name] {
		if d.consumed == nil {
			d.consumed = map[string]bool{}
		}
		d.consumed[name] = true
		d.numConsumed++
	}
	return value, ok
}

// decodeFields decodes the fields of the struct v and reports whether the form had any of them. The argument prefix is
// prepended to parameter names. The argument at is prepended to the field names in error messages.
func (d *decoder) decodeFields(prefix, at string, v reflect.Value, members []validate.Field) (given bool) {
	for i := range members {
		m := &members[i]
		field, one := v.FieldByIndex(m.Index), false
		if field.Kind() == reflect.Slice {
			one = d.decodeList(prefix+m.WireName, at+m.Name, field, m)
		} else {
			one = d.decodeScalar(prefix+m.WireName, at+m.Name, field, m.Shape)
		}
		if !one && m.Required {
			d.findings.AddMissing(at + m.Name)
		}
		given = given || one
	}
	return given
}

// decodeList decodes a list and reports whether it was given. Clients send an empty list as the bare parameter name.
func (d *decoder) decodeList(name, at string, v reflect.Value, m *validate.Field) (given bool) {
	if value, ok := d.take(name); ok {
		given = true
		if value != "" && d.err == nil {
			d.err = errMalformed("The parameter %s must be a list.", kms.Printable(name))
		}
	}
	for n := 1; n <= maxFormParams; n++ {
		one := reflect.New(v.Type().Elem()).Elem()
		name, at := name+".member."+strconv.Itoa(n), at+"."+strconv.Itoa(n)+".member"
		found := false
		if one.Kind() == reflect.Struct {
			before := d.findings
			if found = d.decodeFields(name+".", at+".", one, m.Members); !found {
				d.findings = before // The list has ended. Discard the errors about this element's missing fields.
			}
		} else {
			found = d.decodeScalar(name, at, one, m.Each)
		}
		if !found {
			break
		}
		given = true
		v.Set(reflect.Append(v, one))
	}
	if given {
		d.findings.CheckLength(at, v.Len(), m.Shape)
	}
	if c, ok := v.Interface().(interface{ check() error }); ok && d.err == nil {
		d.err = c.check()
	}
	return given
}

// decodeScalar decodes a string, number or boolean, and reports whether it was given.
func (d *decoder) decodeScalar(name, at string, v reflect.Value, s *validate.Shape) bool {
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
			d.err = errMalformed("The parameter %s must be %s.", kms.Printable(name), what)
		}
	}
	switch v.Kind() {
	case reflect.String:
		v.SetString(text)
		d.findings.CheckText(at, text, s)
	case reflect.Int:
		n, err := strconv.ParseInt(text, 10, 32)
		if err != nil {
			bad("a number")
			break
		}
		v.SetInt(n)
		d.findings.CheckNumber(at, int(n), s)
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
