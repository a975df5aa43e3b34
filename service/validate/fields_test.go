package validate

import (
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
)

type inner struct {
	Region string `is:"required,Region"`
}

type message struct {
	Description string            `is:"later,noted,Description"`
	Name        string            `is:"required,UserName"`
	Spec        kms.KeySpec       // shape comes from the type
	Tokens      []string          `is:"GrantTokens"`
	Count       *int              `is:"NumberOfBytes"`
	Tags        map[string]string `is:"required"`
	Account     string            `is:"Account"`
	Inner       *inner

	inner
}

func named(f *reflect.StructField) string { return f.Name }

func TestMembersOf(t *testing.T) {
	var names []string
	for _, m := range FieldsOf(reflect.TypeFor[message](), named, nil) {
		names = append(names, m.Name)
		if m.Audited != (m.Name == "description") ||
			m.Required != slices.Contains([]string{"name", "tags", "region"}, m.Name) {
			t.Errorf("%+v", m)
		}
	}
	if got := strings.Join(names, " "); got != "name spec tokens count tags account inner region description" {
		t.Error(got)
	}
}

func TestUnknownShapes(t *testing.T) {
	type unknown struct {
		A string `is:"required,Nonsense"`
	}
	if m := FieldsOf(reflect.TypeFor[unknown](), named, func(shape string) bool {
		return shape == "Nonsense"
	}); m[0].ShapeName != "Nonsense" {
		t.Errorf("%+v", m)
	}
	defer func() {
		if recover() == nil {
			t.Error("a shape that nobody knows is taken")
		}
	}()
	FieldsOf(reflect.TypeFor[unknown](), named, nil)
}

// Every shape must be used by some field. An unused limit would have no effect.
func TestEveryShapeIsOfAMember(t *testing.T) {
	of, taken := regexp.MustCompile(`(?:is:"|,|Each: +"|Named\(")(\w+)"`), map[string]bool{}
	for _, pattern := range []string{"../../kms/*.go", "../../kms/*/*.go", "../*/*.go", "../*/*/*.go",
		"../../api/*/*.go"} {
		files, err := filepath.Glob(pattern)
		if err != nil || len(files) == 0 {
			t.Fatal(pattern, err)
		}
		for _, file := range files {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			for _, name := range of.FindAllSubmatch(text, -1) {
				taken[string(name[1])] = taken[string(name[1])] || !strings.HasSuffix(file, "_test.go")
			}
		}
	}
	for name := range shapes {
		if !taken[name] {
			t.Errorf("no member has the shape %s: name it in the tag `is` of one", name)
		}
	}
}

// The service reports the first problem and never includes the value.
func TestRefuse(t *testing.T) {
	const must = "validation: 1 validation error detected: Value at '%' failed to satisfy constraint: Member must "
	number := func(n int) *int { return &n }
	tags := map[string]string{"k": "v"}
	for want, m := range map[string]message{
		"": {Name: "a", Tags: tags, inner: inner{"eu-west-1"}},
		"name have length greater than or equal to 1":           {},
		"name satisfy regular expression pattern: [\\w+=,.@-]+": {Name: "ä b"},
		"spec satisfy enum value set: [" + strings.Join(EnumValues(reflect.TypeFor[kms.KeySpec]()), ", ") +
			"]": {Name: "a", Spec: "DES"},
		"tokens have length less than or equal to 10":   {Name: "a", Tokens: make([]string, 11)},
		"tokens have length greater than or equal to 1": {Name: "a", Tokens: []string{"t", ""}},
		"count have value less than or equal to 1024":   {Name: "a", Count: number(1025)},
		"count have value greater than or equal to 1":   {Name: "a", Count: number(0)},
		"tags not be null":                                    {Name: "a"},
		"An account ID must have 12 digits.":                  {Name: "a", Tags: tags, Account: "1"},
		"inner.region have length greater than or equal to 1": {Name: "a", Tags: tags, Inner: &inner{}},
		"description have length less than or equal to 8192":  {Name: "a", Tags: tags, Description: strings.Repeat("ä", 8193), inner: inner{"eu-west-1"}},
		"The member description is not valid UTF-8.":          {Name: "a", Tags: tags, Description: "\xff", inner: inner{"eu-west-1"}},
	} {
		var err error
		members := FieldsOf(reflect.TypeFor[message](), named, nil)
		for i := 0; i < len(members) && err == nil; i++ {
			err = members[i].Check("", reflect.ValueOf(m).FieldByIndex(members[i].Index))
		}
		if err == nil {
			if want != "" {
				t.Errorf("taken, want %s", want)
			}
			continue
		}
		if member, rest, _ := strings.Cut(want, " "); !strings.Contains(err.Error(), want) && err.Error() != strings.Replace(must, "%", member, 1)+rest {
			t.Errorf("%v\nwant %s", err, want)
		}
	}
}

func TestEveryPatternCompiles(t *testing.T) {
	for name, shape := range shapes {
		if shape.Pattern != nil && shape.Pattern.expression() == nil {
			t.Error(name)
		}
	}
}
