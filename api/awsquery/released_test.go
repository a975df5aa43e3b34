package awsquery

import (
	"fmt"
	"reflect"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/internal/testutil/released"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/validate"
)

// TestReleased checks the STS and IAM operations, parameters, results and errors against those of release 1.
func TestReleased(t *testing.T) {
	var now []string
	for _, o := range operations() {
		name := o.api.name + " " + o.api.version + " " + o.op.Name
		// Missing parameters do not matter here. One action is needed because a simulation has a result for each
		// action.
		shape, _ := o.decode(form{"ActionNames.member.1": "kms:Encrypt"})
		now = append(now, describeInput(name, reflect.TypeOf(shape).Elem())...)
		if o.result != nil {
			answer := reflect.New(o.op.AnswerType()).Interface()
			now = append(now, describeOutput(name+" answers", reflect.TypeOf(o.result(shape, []any{answer})))...)
		}
	}
	for what, table := range map[string]map[kms.Code]errorCode{"iam": iamErrorCodes, "sts": stsErrorCodes} {
		for code, x := range table {
			now = append(now, fmt.Sprintf("%s error %s: %s, %d", what, code, x.code, x.status))
		}
	}
	for kind, x := range authErrorCodes {
		now = append(now, fmt.Sprintf("failed authentication %v: %s, %d", kind, x.code, x.status))
	}
	released.CheckPromises(t, "aws-sts-iam", now)
}

// describeInput describes the parameters in a shape.
func describeInput(of string, t reflect.Type) (all []string) {
	var names, required []string
	for _, m := range fieldsOf(t) {
		at, kind := of+"."+m.WireName, t.FieldByIndex(m.Index).Type
		names = append(names, m.WireName+"="+kindOf(kind))
		if m.Required {
			required = append(required, m.WireName)
		}
		all = append(all, limits(at, m.Shape))
		if kind.Kind() == reflect.Slice {
			all = append(all, limits(at+"[]", m.Each))
		}
		if in := inner(kind); in.Kind() == reflect.Struct {
			all = append(all, describeInput(at, in)...)
		}
	}
	return append(all, released.Has(of, names), released.Needs(of, required))
}

func limits(of string, s *validate.Shape) string {
	switch {
	case s == nil:
		return released.Range(of, 0, 0)
	case s.Enum != nil:
		return released.Has(of, s.Enum)
	}
	return released.Range(of, s.Min, s.Max)
}

// describeOutput describes the elements of a result.
func describeOutput(of string, t reflect.Type) (all []string) {
	if t = inner(t); t.Kind() != reflect.Struct || t == reflect.TypeFor[time.Time]() {
		return nil
	}
	var names []string
	eachField(t, func(f reflect.StructField) {
		names = append(names, f.Name+"="+kindOf(f.Type))
		all = append(all, describeOutput(of+"."+f.Name, f.Type)...)
	})
	return append(all, released.Has(of, names))
}

// eachField visits the fields of t that become XML elements.
func eachField(t reflect.Type, visit func(f reflect.StructField)) {
	for i := range t.NumField() {
		if f := t.Field(i); f.Anonymous || f.Tag.Get("is") == "inline" {
			eachField(inner(f.Type), visit)
		} else {
			visit(f)
		}
	}
}

func inner(t reflect.Type) reflect.Type {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice {
		t = t.Elem()
	}
	return t
}

func kindOf(t reflect.Type) string {
	if t == reflect.TypeFor[time.Time]() {
		return "time"
	}
	switch t.Kind() {
	case reflect.Pointer:
		return kindOf(t.Elem())
	case reflect.Slice:
		return "[]" + kindOf(t.Elem())
	case reflect.Struct:
		return "structure"
	case reflect.String:
		return "text"
	case reflect.Bool:
		return "truth"
	default:
		return "number"
	}
}
