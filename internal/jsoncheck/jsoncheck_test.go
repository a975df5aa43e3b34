package jsoncheck_test

import (
	"encoding/json/jsontext"
	"fmt"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/internal/jsoncheck"
)

var reasons = map[string]string{
	` {"a": "ä"} `:                    "<nil>",
	"":                                "not JSON, at line 1",
	"{\n\"a\": hunter2}":              "not JSON, at line 2",
	"{\"a\": \"hunter2\"}\n\n{}":      "not JSON, at line 3",
	`["hunter2"]`:                     "not an object",
	"{\n\"a\": \"hunter2\xe4\"}":      "not UTF-8 at line 2",
	"{\"hunter2\":1,\n\"hunter2\":2}": "duplicate name in one object, at line 2",
	`{"a": "hunter2\ud800 and so"}`:   "incomplete character, at line 1",
	"\ufeff{}":                        "byte-order mark",
	"{\x00}\x00":                      "UTF-16",
}

func TestObject(t *testing.T) {
	for value, want := range reasons {
		got := fmt.Sprint(jsoncheck.Object([]byte(value)))
		if !strings.Contains(got, want) || strings.Contains(got, "hunter2") {
			t.Errorf("%q: %s, want %s", value, got, want)
		}
	}
}

func FuzzObject(f *testing.F) {
	for value := range reasons {
		f.Add([]byte(value))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		v := jsontext.Value(b)
		if err := jsoncheck.Object(b); (err == nil) != (v.Kind() == '{' && v.IsValid()) {
			t.Error(err)
		}
	})
}
