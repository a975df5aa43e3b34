// Package resttest checks requests and responses of the REST door against its OpenAPI document, because generated
// clients rely on that document.
//
// The checks are stricter than JSON Schema: a field that no schema describes is an error.
package resttest

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// Schema is a schema from the document, as decoded JSON.
type Schema = map[string]any

// Document is an OpenAPI document.
type Document struct {
	Paths      map[string]map[string]Operation
	Components struct{ Schemas map[string]Schema }
}

// Operation describes one HTTP method of one path.
type Operation struct {
	Parameters []struct {
		Name, In string
		Required bool
		Schema   Schema
	}
	RequestBody *struct {
		Required bool
		Content  content
	}
	Responses map[string]struct {
		Headers map[string]any
		Content content
	}
}

type content map[string]struct{ Schema Schema }

// Parse parses an OpenAPI document, and fails the test if it is not valid JSON.
func Parse(t testing.TB, raw []byte) *Document {
	t.Helper()
	d := &Document{}
	if err := json.Unmarshal(raw, d); err != nil {
		t.Fatalf("the OpenAPI document is no JSON: %v", err)
	}
	return d
}

// Operation returns the document's operation for a method and path, and fails the test if there is none.
func (d *Document) Operation(t testing.TB, method, path string) Operation {
	t.Helper()
	op, ok := d.Paths[path][strings.ToLower(method)]
	if !ok {
		t.Fatalf("%s %s is not in the document", method, path)
	}
	return op
}

var (
	// alwaysSent lists the headers that a response must have if the document describes them.
	alwaysSent = []string{"X-Request-Id", "Lockstep-Index"}
	// transportHeaders lists the headers that HTTP libraries handle, and that the document leaves out.
	transportHeaders = []string{"Cache-Control", "Connection", "Content-Length", "Content-Type", "Date", "Vary"}
)

// CheckResponse returns the ways in which a response differs from the document.
func (d *Document) CheckResponse(op Operation, status int, header http.Header, body []byte) []string {
	r, ok := op.Responses[strconv.Itoa(status)]
	if !ok {
		if r = op.Responses["default"]; status < 400 {
			return []string{fmt.Sprintf("the status %d is not described", status)}
		}
	}
	undescribed := header.Clone()
	for name := range r.Headers {
		if header.Get(name) == "" && slices.Contains(alwaysSent, name) {
			return []string{"the header " + name + " is missing"}
		}
		undescribed.Del(name)
	}
	for name := range undescribed {
		if !slices.Contains(transportHeaders, name) {
			return []string{"the header " + name + " is not described"}
		}
	}
	kind, _, _ := strings.Cut(header.Get("Content-Type"), ";")
	c, ok := r.Content[kind]
	switch {
	case !ok && len(r.Content) == 0 && kind == "application/json": // The response is the OpenAPI document itself.
		return nil
	case !ok:
		return []string{"an answer of type " + kind + " is not described"}
	case kind != "application/json":
		return nil
	}
	return d.checkJSON(c.Schema, body)
}

// CheckRequestBody returns the ways in which a request body differs from the document.
func (d *Document) CheckRequestBody(op Operation, body []byte) []string {
	switch {
	case op.RequestBody == nil && len(body) > 0 && string(body) != "{}":
		return []string{"a body is not described"}
	case op.RequestBody == nil || len(body) == 0 && !op.RequestBody.Required:
		return nil
	case len(body) == 0:
		return []string{"the body is missing"}
	}
	return d.checkJSON(op.RequestBody.Content["application/json"].Schema, body)
}

func (d *Document) checkJSON(s Schema, raw []byte) []string {
	var v any
	if err := json.Unmarshal(raw, &v); err != nil {
		return []string{"no JSON: " + err.Error()}
	}
	return d.check(s, v, "")
}

// CheckExamples returns the ways in which the document's own examples violate their schemas.
func (d *Document) CheckExamples() (wrong []string) {
	for name, s := range d.Components.Schemas {
		properties, _ := s["properties"].(Schema)
		for member, p := range properties {
			examples, _ := p.(Schema)["examples"].([]any)
			for _, example := range examples {
				wrong = append(wrong, d.check(p.(Schema), example, name+"."+member)...)
			}
		}
	}
	return wrong
}

// Resolve follows references and merges the parts of an allOf.
func (d *Document) Resolve(s Schema) Schema {
	if ref, ok := s["$ref"].(string); ok {
		return d.Resolve(d.Components.Schemas[strings.TrimPrefix(ref, "#/components/schemas/")])
	}
	parts, ok := s["allOf"].([]any)
	if !ok {
		return s
	}
	properties, required := Schema{}, []any{}
	for _, part := range parts {
		p := d.Resolve(part.(Schema))
		if more, ok := p["properties"].(Schema); ok {
			maps.Copy(properties, more)
		}
		more, _ := p["required"].([]any)
		required = append(required, more...)
	}
	return Schema{"type": "object", "properties": properties, "required": required}
}

func (d *Document) check(s Schema, v any, at string) (wrong []string) {
	s = d.Resolve(s)
	say := func(format string, args ...any) []string { return []string{at + " " + fmt.Sprintf(format, args...)} }
	if forms, ok := s["oneOf"].([]any); ok {
		if !slices.ContainsFunc(forms, func(form any) bool { return d.check(form.(Schema), v, at) == nil }) {
			return say("is none of the forms described: %v", v)
		}
		return nil
	}
	switch v := v.(type) {
	case string:
		if s["type"] != "string" {
			return say("is text and should be %v", s["type"])
		}
		if words, ok := s["enum"].([]any); ok && !slices.Contains(words, any(v)) {
			return say("is %q, which is none of %v", v, words)
		}
		var err error
		switch s["format"] {
		case "date-time":
			_, err = time.Parse(time.RFC3339, v)
		case "byte":
			_, err = base64.StdEncoding.DecodeString(v)
		}
		if err != nil {
			return say("is no %v: %v", s["format"], err)
		}
	case bool:
		if s["type"] != "boolean" {
			return say("is a truth value and should be %v", s["type"])
		}
	case float64:
		if s["type"] != "number" && (s["type"] != "integer" || v != float64(int64(v))) {
			return say("is the number %v and should be %v", v, s["type"])
		}
	case []any:
		items, ok := s["items"].(Schema)
		if !ok || s["type"] != "array" {
			return say("is a list and should be %v", s["type"])
		}
		for i, item := range v {
			wrong = append(wrong, d.check(items, item, fmt.Sprintf("%s.%d", at, i))...)
		}
	case Schema:
		return d.checkObject(s, v, at)
	default:
		return say("is %v", v)
	}
	return wrong
}

func (d *Document) checkObject(s Schema, v map[string]any, at string) (wrong []string) {
	if s["type"] != "object" {
		return []string{fmt.Sprintf("%s is an object and should be %v", at, s["type"])}
	}
	required, _ := s["required"].([]any)
	for _, name := range required {
		if _, ok := v[name.(string)]; !ok {
			wrong = append(wrong, fmt.Sprintf("%s.%s is missing", at, name))
		}
	}
	properties, described := s["properties"].(Schema)
	others, _ := s["additionalProperties"].(Schema)
	for name, value := range v {
		of, ok := properties[name].(Schema)
		switch {
		case ok:
		case others != nil:
			of = others
		case described:
			wrong = append(wrong, fmt.Sprintf("%s.%s is not described", at, name))
			continue
		default: // The schema allows any object.
			continue
		}
		wrong = append(wrong, d.check(of, value, at+"."+name)...)
	}
	return wrong
}
