package awskms

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/internal/testutil/released"
	"github.com/lockstep-kms/lockstep/service/validate"
)

// TestReleased checks this door's operations, fields and errors against those of release 1.
func TestReleased(t *testing.T) {
	var now []string
	for _, a := range actions() {
		name := a.api.prefix + a.operation.Name
		now = append(now, describeInput(name, a.input, a.fields)...)
		now = append(now, describeOutput(name+" answers", a.output)...)
	}
	for code, x := range exceptions {
		now = append(now, fmt.Sprintf("error %s: %s, %d", code, x.name, x.status))
	}
	for kind, name := range authExceptionNames {
		now = append(now, fmt.Sprintf("failed authentication %v: %s", kind, name))
	}
	released.CheckPromises(t, "aws-kms", now)
}

// describeInput describes the fields that an operation or structure accepts.
func describeInput(of string, shape reflect.Type, members []validate.Field) (all []string) {
	var names, required []string
	for i := range members {
		m := &members[i]
		at, t := of+"."+m.WireName, shape.FieldByIndex(m.Index).Type
		names = append(names, m.WireName+"="+kindOf(t))
		if m.Required {
			required = append(required, m.WireName)
		}
		all = append(all, limits(at, m.Shape)...)
		if strings.HasPrefix(kindOf(t), "[]") {
			all = append(all, limits(at+"[]", m.Each)...)
		}
		if m.Members != nil {
			all = append(all, describeInput(at, inner(t), m.Members)...)
		}
	}
	return append(all, released.Has(of, names), released.Needs(of, required))
}

func limits(of string, c *validate.Shape) []string {
	if c == nil {
		c = &validate.Shape{}
	}
	if c.Enum != nil {
		return []string{released.Has(of, c.Enum)}
	}
	return []string{released.Range(of, c.Min, c.Max)}
}

// describeOutput describes the fields of a response.
func describeOutput(of string, t reflect.Type) (all []string) {
	var names []string
	for _, f := range reflect.VisibleFields(t) {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		if name == "" || name == "-" {
			continue
		}
		names = append(names, name+"="+kindOf(f.Type))
		if in := inner(f.Type); in.Kind() == reflect.Struct && in != reflect.TypeFor[time.Time]() {
			all = append(all, describeOutput(of+"."+name, in)...)
		}
	}
	return append(all, released.Has(of, names))
}

// inner returns the element type of t, looking through pointers and lists.
func inner(t reflect.Type) reflect.Type {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice && t.Elem().Kind() != reflect.Uint8 {
		t = t.Elem()
	}
	return t
}

// kindOf returns the JSON kind of a type's values.
func kindOf(t reflect.Type) string {
	if t == reflect.TypeFor[unixMillis]() || t == reflect.TypeFor[*unixMillis]() {
		return "time"
	}
	switch t.Kind() {
	case reflect.Pointer:
		return kindOf(t.Elem())
	case reflect.Slice:
		if t.Elem().Kind() == reflect.Uint8 {
			return "blob"
		}
		return "[]" + kindOf(t.Elem())
	case reflect.Struct, reflect.Map, reflect.Interface:
		return "object"
	case reflect.String:
		return "text"
	case reflect.Bool:
		return "truth"
	default:
		return "number"
	}
}
