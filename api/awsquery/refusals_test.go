package awsquery

import (
	"fmt"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/service/servicetest"
	"github.com/lockstep-kms/lockstep/service/validate"
)

// fill gives every parameter of a shape the same text or number, and every list the same number of elements.
func fill(f form, prefix string, t reflect.Type, members []validate.Field, text string, number, many int) {
	for _, m := range members {
		of := t.FieldByIndex(m.Index).Type
		if of.Kind() == reflect.Pointer {
			of = of.Elem()
		}
		name := prefix + m.WireName
		switch of.Kind() {
		case reflect.Slice:
			for i := range many {
				one, text := name+".member."+strconv.Itoa(i+1), text+strings.Repeat("a", i)
				if m.Members == nil {
					f[one] = text
				} else {
					fill(f, one+".", of.Elem(), m.Members, text, number, many)
				}
			}
		case reflect.Bool:
			f[name] = "true"
		case reflect.Int:
			f[name] = strconv.Itoa(number)
		default:
			f[name] = text
		}
	}
}

var (
	// runs matches the repeated characters that make a value long.
	runs = regexp.MustCompile("a{20,}")
	// lines puts each finding on its own line.
	lines = strings.NewReplacer("detected: ", "detected:\n    ", "; ", "\n    ")
)

// testdata/refusals.txt holds the expected validation errors of each operation, for an empty request and for requests
// whose parameters are all invalid in the same way.
func TestRefusalsOfRequests(t *testing.T) {
	var text strings.Builder
	for _, o := range operations() {
		fmt.Fprintln(&text, o.op.Name)
		for _, of := range []struct {
			words, text     string
			number, members int
		}{{"nothing", "", 0, -1}, {"empty", "", 0, 1}, {"long", strings.Repeat("a", 150_000), 1 << 30, 1}, {"odd", "é*?", -1, 1}, {"many", strings.Repeat("ab", 15), 1000, 60}} {
			f := form{}
			if shape, _ := o.decode(f); of.members >= 0 {
				t := reflect.TypeOf(shape).Elem()
				fill(f, "", t, fieldsOf(t), of.text, of.number, of.members)
			}
			if _, err := o.decode(f); err != nil {
				fmt.Fprintf(&text, "  %s: %s\n", of.words, lines.Replace(runs.ReplaceAllString(err.Error(), "aa...")))
			}
		}
	}
	servicetest.Golden(t, "testdata/refusals.txt", text.String())
}
