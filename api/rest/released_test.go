package rest

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/internal/testutil/released"
	"github.com/lockstep-kms/lockstep/kms"
)

// apiSurface holds the parts of an OpenAPI document that must stay compatible.
type apiSurface struct {
	Paths      map[string]map[string]method
	Components struct{ Schemas map[string]schema }
}

type method struct {
	Parameters []struct {
		Name, In string
		Required bool
		Schema   schema
	}
	RequestBody struct{ Content map[string]content }
	Responses   map[string]struct {
		Headers map[string]any
		Content map[string]content
	}
}

type content struct{ Schema schema }

type schema struct {
	Ref                  string `json:"$ref"`
	Type                 string
	Format               string
	Encoding             string `json:"contentEncoding"`
	Enum                 []string
	Items                *schema
	Properties           map[string]schema
	Required             []string
	AdditionalProperties *schema
	AllOf, OneOf         []schema
}

// TestReleased compares the routes, fields and error codes in the OpenAPI document with those of release 1.
func TestReleased(t *testing.T) {
	var d apiSurface
	if err := json.Unmarshal(openAPI("test"), &d); err != nil {
		t.Fatal(err)
	}
	for _, methods := range d.Paths {
		for _, m := range methods {
			for i := range m.Parameters {
				d.inline(&m.Parameters[i].Schema)
			}
		}
	}
	for name, s := range d.Components.Schemas {
		d.inline(&s)
		d.Components.Schemas[name] = s
	}
	var now []string
	taken := map[string]bool{} // schemas that are used in requests
	for path, methods := range d.Paths {
		for verb, m := range methods {
			at := strings.ToUpper(verb) + " " + path
			var takes, required, answers []string
			for _, p := range m.Parameters {
				text := p.Schema.text()
				if p.Name == "wait" {
					text = "" // Release 1 did not declare this parameter's values as strings.
				}
				takes = append(takes, p.In+":"+p.Name+"="+text)
				if p.Required {
					required = append(required, p.Name)
				}
				now = append(now, p.Schema.enumValues(at+" "+p.Name)...)
			}
			for kind, c := range m.RequestBody.Content {
				takes = append(takes, kind+"="+c.Schema.text())
				d.collectRefs(c.Schema, taken)
			}
			for status, r := range m.Responses {
				answers = append(answers, status)
				for header := range r.Headers {
					answers = append(answers, status+":"+header)
				}
				for kind, c := range r.Content {
					answers = append(answers, status+":"+kind+"="+c.Schema.text())
				}
			}
			now = append(now, released.Has(at, takes), released.Needs(at, required), released.Has(at+" answers", answers))
		}
	}
	for name, s := range d.Components.Schemas {
		var fields []string
		for field, p := range s.Properties {
			fields = append(fields, field+"="+p.text())
			now = append(now, p.enumValues(name+"."+field)...)
		}
		now = append(now, released.Has(name, fields))
		if taken[name] {
			now = append(now, released.Needs(name, s.Required))
		} else {
			now = append(now, released.Has(name+" always", s.Required))
		}
	}
	for _, code := range kms.Codes() {
		now = append(now, fmt.Sprintf("error %s: %d", code, door.Status(code)))
	}
	released.CheckPromises(t, "rest", now)
}

// inline replaces references to enumerations with their definitions, because release 1 had them inline.
func (d *apiSurface) inline(s *schema) {
	if of := d.Components.Schemas[strings.TrimPrefix(s.Ref, "#/components/schemas/")]; of.Enum != nil {
		*s = of
	}
	if s.Items != nil {
		d.inline(s.Items)
	}
	for name, p := range s.Properties {
		d.inline(&p)
		s.Properties[name] = p
	}
}

// collectRefs adds the schemas that s refers to, directly or indirectly, to seen.
func (d *apiSurface) collectRefs(s schema, seen map[string]bool) {
	if name := strings.TrimPrefix(s.Ref, "#/components/schemas/"); name != "" && !seen[name] {
		seen[name] = true
		d.collectRefs(d.Components.Schemas[name], seen)
	}
	for _, p := range s.Properties {
		d.collectRefs(p, seen)
	}
	for _, p := range []*schema{s.Items, s.AdditionalProperties} {
		if p != nil {
			d.collectRefs(*p, seen)
		}
	}
}

// text describes the values that a schema allows, without spaces.
func (s schema) text() string {
	switch {
	case s.Ref != "":
		return strings.TrimPrefix(s.Ref, "#/components/schemas/")
	case s.Items != nil:
		return "[]" + s.Items.text()
	case s.AdditionalProperties != nil:
		return "map[]" + s.AdditionalProperties.text()
	}
	var parts []string
	for _, p := range append(s.AllOf, s.OneOf...) {
		parts = append(parts, p.text())
	}
	for _, name := range slices.Sorted(maps.Keys(s.Properties)) {
		parts = append(parts, name+"="+s.Properties[name].text())
	}
	if len(parts) > 0 {
		return strings.Join(parts, "+")
	}
	if s.Encoding != "" || s.Type == "integer" {
		s.Format = "" // The format only repeats the encoding for older generators, or gives an integer's size.
	}
	return s.Type + s.Format + s.Encoding
}

// enumValues lists the allowed values of a parameter or field that is an enumeration.
func (s schema) enumValues(of string) []string {
	for s.Items != nil {
		s = *s.Items
	}
	if s.Enum == nil {
		return nil
	}
	return []string{released.Has(of, s.Enum)}
}
