package costtest

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"github.com/lockstep-kms/lockstep/service/servicetest"
	"github.com/lockstep-kms/lockstep/service/validate"
)

// Kind is the form of a field's value.
type Kind int

// The kinds of fields. An Object has members, and so does each item of Objects.
const (
	Text Kind = iota
	Bytes
	Number
	Flag
	Texts
	Pairs
	Object
	Objects
)

// Field is one input of a route.
type Field struct {
	// Name is the field's name in the body. "{name}" is a variable of the path, and "?name" a query parameter.
	Name     string
	Kind     Kind
	Required bool
	Usual    any // a valid value; if nil, it is guessed from the name and the shape
	Shape    validate.Shape
	Members  []Field
}

// WireName returns a field's name as the tags path, query and json give it, or else its Go name.
func WireName(f *reflect.StructField) string {
	if name := f.Tag.Get("path"); name != "" {
		return "{" + name + "}"
	}
	if name := f.Tag.Get("query"); name != "" {
		return "?" + name
	}
	name, _, _ := strings.Cut(cmp.Or(f.Tag.Get("json"), f.Tag.Get("aws")), ",")
	return cmp.Or(name, f.Name)
}

// FieldsOf returns the fields of a message type, which may be nil.
func FieldsOf(t reflect.Type) (all []Field) {
	if t == nil {
		return nil
	}
	for _, m := range validate.FieldsOf(t, WireName, func(string) bool { return true }) {
		f := Field{Name: m.WireName, Required: m.Required || m.WireName[0] == '{'}
		if m.Shape != nil {
			f.Shape = *m.Shape
		}
		if m.Each != nil {
			f.Shape.Enum = m.Each.Enum
		}
		of := t.FieldByIndex(m.Index).Type
		if of.Kind() == reflect.Pointer {
			of = of.Elem()
		}
		switch kind := of.Kind(); {
		case kind == reflect.String || of == reflect.TypeFor[time.Time]():
		case kind == reflect.Bool:
			f.Kind = Flag
		case kind == reflect.Map:
			f.Kind = Pairs
		case kind == reflect.Struct:
			f.Kind, f.Members = Object, FieldsOf(of)
		case kind != reflect.Slice:
			f.Kind = Number
		case of.Elem().Kind() == reflect.Uint8:
			f.Kind = Bytes
		case of.Elem().Kind() == reflect.Struct:
			f.Kind, f.Members = Objects, FieldsOf(of.Elem())
		default:
			f.Kind = Texts
		}
		if f.Name != "-" {
			all = append(all, f)
		}
	}
	return all
}

// usualInput returns a small value for each required field.
func (m *Meter) usualInput(fields []Field) map[string]any {
	input := map[string]any{}
	for _, f := range fields {
		if f.Required {
			input[f.Name] = m.usualValue(f)
		}
	}
	return input
}

func (m *Meter) usualValue(f Field) any {
	if f.Usual != nil {
		return f.Usual
	}
	switch f.Kind {
	case Bytes:
		return make([]byte, 32)
	case Number:
		return max(1, f.Shape.Min)
	case Flag:
		return true
	case Texts:
		return []any{m.usualText(f)}
	case Pairs:
		return map[string]any{"a": "b"}
	case Object:
		return m.usualInput(f.Members)
	case Objects:
		return []any{m.usualInput(f.Members)}
	}
	return m.usualText(f)
}

// usualText guesses a valid value of a text field.
func (m *Meter) usualText(f Field) string {
	name := strings.ToLower(strings.ReplaceAll(f.Name, "_", ""))
	has := func(parts ...string) bool {
		return slices.ContainsFunc(parts, func(part string) bool { return strings.Contains(name, part) })
	}
	switch {
	case len(f.Shape.Enum) > 0:
		return f.Shape.Enum[0]
	case has("accesskey"):
		return strings.Repeat("A", 20)
	case has("keyid", "{key}"):
		return m.key
	case has("aliasname"):
		return "alias/name"
	case has("policyarn"):
		return "arn:aws:iam::" + servicetest.Operator + ":policy/name"
	case has("arn", "principal"):
		return "arn:aws:iam::" + servicetest.Operator + ":role/name"
	case has("document") || name == "policy":
		return string(servicetest.DefaultPolicy(servicetest.Operator))
	case has("region"):
		return servicetest.FirstRegion
	case has("version"):
		return "v1"
	case has("action"):
		return "kms:Encrypt"
	}
	return "name"
}

// NewRequest returns a request for a path with variables in braces. It fills the path and the query from input, and
// returns the remaining fields.
func NewRequest(method, path string, input map[string]any) (q *http.Request, rest map[string]any) {
	rest, query := maps.Clone(input), url.Values{}
	for name, value := range input {
		switch name[0] {
		case '{':
			path = strings.Replace(path, name, url.PathEscape(fmt.Sprint(value)), 1)
		case '?':
			query.Set(name[1:], fmt.Sprint(value))
		default:
			continue
		}
		delete(rest, name)
	}
	q = httptest.NewRequest(method, path, nil)
	q.URL.RawQuery = query.Encode()
	return q, rest
}

// JSON returns a Route.Request for a route whose body is a JSON object.
func JSON(method, path string) func(map[string]any) (*http.Request, string) {
	return func(input map[string]any) (*http.Request, string) {
		q, rest := NewRequest(method, path, input)
		var body bytes.Buffer
		if len(rest) > 0 {
			e := json.NewEncoder(&body)
			e.SetEscapeHTML(false)
			_ = e.Encode(rest) // Strings, numbers, lists and maps can be encoded.
		}
		return q, body.String()
	}
}

var formEscaper = strings.NewReplacer("%", "%25", "&", "%26", "+", "%2B", ";", "%3B")

// Form encodes fields as a form. Unlike a browser, it escapes only what it must, which keeps the request small.
func Form(fields map[string]any) string {
	var all []string
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		all = append(all, name+"="+formEscaper.Replace(fmt.Sprint(fields[name])))
	}
	return strings.Join(all, "&")
}

// Basic is a Route.Sign for Basic authentication.
func Basic(q *http.Request, _ string, who servicetest.Credentials) {
	q.SetBasicAuth(who.AccessKeyID, who.Secret)
}

// SigV4 returns a Route.Sign for AWS Signature Version 4.
func SigV4(service string) func(*http.Request, string, servicetest.Credentials) {
	return func(q *http.Request, body string, who servicetest.Credentials) {
		sum, length := sha256.Sum256([]byte(body)), q.ContentLength
		q.ContentLength = 0 // The signer would sign a header that only a real connection adds.
		credentials := aws.Credentials{AccessKeyID: who.AccessKeyID, SecretAccessKey: who.Secret}
		err := v4.NewSigner().SignHTTP(q.Context(), credentials, q, hex.EncodeToString(sum[:]), service,
			servicetest.FirstRegion, time.Now())
		if q.ContentLength = length; err != nil {
			panic(err)
		}
	}
}

// NamesInSource returns what the pattern's first group matches in the files that the globs name, without test files.
// It finds the fields of a door whose handlers ask for them by name instead of declaring a message type.
func NamesInSource(t *testing.T, pattern string, globs ...string) (names []string) {
	for _, glob := range globs {
		files, _ := filepath.Glob(glob) // An invalid glob matches nothing, which is reported below.
		for _, file := range files {
			source, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			for _, m := range regexp.MustCompile(pattern).FindAllSubmatch(source, -1) {
				if !strings.HasSuffix(file, "_test.go") {
					names = append(names, string(m[1]))
				}
			}
		}
	}
	if len(names) == 0 {
		t.Fatalf("nothing in %v matches %s", globs, pattern)
	}
	slices.Sort(names)
	return slices.Compact(names)
}
