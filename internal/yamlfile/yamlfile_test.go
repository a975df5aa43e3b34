package yamlfile

import (
	"fmt"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"
)

// show writes a tree in flow style, with the line of each key.
func show(v Value) string {
	var parts []string
	for _, item := range v.Items {
		parts = append(parts, show(item))
	}
	for _, e := range v.Entries {
		parts = append(parts, fmt.Sprintf("%s@%d: %s", e.Key, e.Line, show(e.Value)))
	}

	switch v.Kind {
	case yaml.SequenceNode:
		return "[" + strings.Join(parts, ", ") + "]"
	case yaml.MappingNode:
		return "{" + strings.Join(parts, ", ") + "}"
	case Null:
		return "null"
	}
	return v.Value
}

var parsed = map[string]string{
	"":                                       "null",
	"- a\n-\n":                               "[a, null]",
	"# a comment":                            "null",
	"b: 007\na:\n---\n# the end\n":           "{b@1: 007, a@2: null}",
	"a: &x [1, 2]\nb: *x":                    "{a@1: [1, 2], b@2: [1, 2]}",
	"a: &x {c: 1, d: 2}\nb: {d: 3, <<: *x}":  "{a@1: {c@1: 1, d@1: 2}, b@2: {d@2: 3, c@2: 1}}",
	"<<: [{a: 1}, {a: 2, b: 2}]":             "{a@1: 1, b@1: 2}",
	"<<: {a: &x [*x]}\na: 1":                 "{a@2: 1}",
	"!!null {items: [a], node: {kind: 999}}": "null",
}

func TestParse(t *testing.T) {
	for content, want := range parsed {
		v, err := Parse([]byte(content))
		if err != nil || show(v) != want {
			t.Errorf("%q: got %s and error %v, want %s", content, show(v), err, want)
		}
	}
}

// doubling returns anchors that each use the previous one twice, in the given form.
func doubling(form string) string {
	content := "a0: &a0 {k: v}\n"
	for i := range 64 {
		content += fmt.Sprintf("a%d: &a%[1]d "+form+"\n", i+1, i)
	}
	return content
}

func TestParseRefuses(t *testing.T) {
	for name, tt := range map[string]struct{ content, want string }{
		"a list in itself":      {"a: 1\nb: &x [*x]", "line 2: anchor 'x' value contains itself"},
		"a mapping in itself":   {"&x {a: {b: *x}}", "line 1: anchor 'x' value contains itself"},
		"a merge of itself":     {"&x {<<: *x}", "line 1: merge-key: cyclic merge alias"},
		"many ways to itself":   {"&x [" + strings.Repeat("*x, ", 50) + "]", "contains itself"},
		"doubling lists":        {doubling("[*a%[2]d, *a%[2]d]"), "alias count"},
		"doubling merges":       {doubling("{<<: [*a%[2]d, *a%[2]d]}"), "alias count"},
		"a second document":     {"a: 1\n---\nb: 2", "line 3: a second YAML document"},
		"after an empty one":    {"---\n---\nb: 2", "line 3: a second YAML document"},
		"a damaged second one":  {"a: 1\n---\n]", "line 3: "},
		"many duplicates":       {strings.Repeat("a: 1\n", 20_000), "line 2: a is already set in line 1"},
		"two merge keys":        {"<<: {a: 1}\n<<: {b: 1}", "line 2: << is already set in line 1"},
		"an unfinished string":  {"a: \"b\nc: d\n", "from line 1"},
		"a comment without gap": {`a: "b"#c`, "line 1: "},
	} {
		_, err := Parse([]byte(tt.content))
		if err == nil || !strings.Contains(err.Error(), tt.want) || strings.Contains(err.Error(), "go-yaml") {
			t.Errorf("%s: got %v, want %q", name, err, tt.want)
		}
	}
}

func FuzzParse(f *testing.F) {
	for content := range parsed {
		f.Add([]byte(content))
	}
	f.Fuzz(func(t *testing.T, content []byte) {
		if v, err := Parse(content); err == nil {
			show(v) // The tree is finite.
		}
	})
}
