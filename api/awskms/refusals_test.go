package awskms

import (
	"encoding/base64"
	"encoding/json/v2"
	"fmt"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// filled returns a JSON value of type t in which all strings, blobs, numbers and list lengths are the same.
func filled(t reflect.Type, text string, number, members int) any {
	switch t.Kind() {
	case reflect.Pointer:
		return filled(t.Elem(), text, number, members)
	case reflect.Struct:
		if t == reflect.TypeFor[unixMillis]() {
			return 0
		}
		all := map[string]any{}
		for i := range t.NumField() {
			name, _, _ := strings.Cut(t.Field(i).Tag.Get("json"), ",")
			all[name] = filled(t.Field(i).Type, text, number, members)
		}
		return all
	case reflect.Slice:
		if t.Elem().Kind() == reflect.Uint8 {
			return base64.StdEncoding.EncodeToString([]byte(text))
		}
		all := make([]any, members)
		for i := range all {
			all[i] = filled(t.Elem(), text, number, members)
		}
		return all
	case reflect.Map:
		return map[string]string{"k": "v"}
	case reflect.Bool:
		return true
	case reflect.Int:
		return number
	default:
		return text
	}
}

// runs matches the repeated characters that make a value long.
var runs = regexp.MustCompile(`a{20,}(\.\.\.)?`)

// lines puts each finding on its own line.
var lines = strings.NewReplacer("detected: ", "detected:\n    ", "; ", "\n    ")

// testdata/refusals.txt holds the expected validation errors of each operation, for an empty request and for requests
// whose fields are all invalid in the same way.
func TestRefusalsOfRequests(t *testing.T) {
	var text strings.Builder
	for _, a := range actions() {
		fmt.Fprintln(&text, a.operation.Name)
		for _, of := range []struct {
			words, text     string
			number, members int
		}{{"nothing", "", 0, 0}, {"empty", "", 0, 1}, {"long", strings.Repeat("a", 300_000), 1 << 30, 1}, {"odd", "é*?", -1, 1}, {"many", "a", 1, 300}} {
			body := []byte("{}")
			if of.words != "nothing" {
				var err error
				if body, err = json.Marshal(filled(a.input, of.text, of.number, of.members), json.Deterministic(true)); err != nil {
					t.Fatal(err)
				}
			}
			if _, err := a.decodeRequest(body); err != nil {
				fmt.Fprintf(&text, "  %s: %s\n", of.words, lines.Replace(runs.ReplaceAllString(err.Error(), "aa...")))
			}
		}
	}
	servicetest.Golden(t, "testdata/refusals.txt", text.String())
}
