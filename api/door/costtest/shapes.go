package costtest

import (
	"iter"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/lockstep-kms/lockstep/internal/testutil/effort"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// The sizes of requests, in bytes.
const (
	tenTimesUsual = 10 << 10
	largestHead   = 30 << 10   // what the limit on the request line and the headers leaves for one part
	largestBody   = 1000 << 10 // what the default limit on a body leaves for one field
	mostValues    = 49_000     // what the limit on the JSON values of a body leaves for one field
)

// shape is one awkward request for a route.
type shape struct {
	name   string
	input  map[string]any
	change func(q *http.Request, body string) string // changes the finished request and returns its body; may be nil
}

// maker makes an awkward value of about size bytes.
type maker struct {
	name string
	make func(size int) any
}

// shapes returns the requests for the route at position n. With the build tag long, these are all shapes of all fields
// at four sizes. Otherwise up to a dozen fields get one shape each at ten times the usual size, and one of them also
// the largest size. The choice varies with n. A list of objects is the dearest input, and always gets its own shapes.
func (m *Meter) shapes(fields []Field, n int) iter.Seq[shape] {
	usual := m.usualInput(fields)
	var groups [][]func(size int) shape
	var always []func(size int) shape
	for _, f := range fields {
		var group []func(int) shape
		for _, k := range m.makers(f) {
			group = append(group, func(size int) shape {
				if strings.ContainsAny(f.Name[:1], "{?") {
					size = min(size, largestHead/3) // A byte may take three in a URL.
				}
				input := maps.Clone(usual)
				input[f.Name] = k.make(size)
				return shape{name: f.Name + ": " + k.name, input: input}
			})
		}
		if f.Kind == Objects {
			always = append(always, group[:len(group)-len(m.memberMakers(f, nil))]...)
		}
		if group != nil {
			groups = append(groups, group)
		}
	}
	groups = append(groups, requestShapes(usual))
	return func(yield func(shape) bool) {
		all := func(builds []func(int) shape, sizes ...int) bool {
			for _, build := range builds {
				for _, size := range sizes {
					if !yield(build(size)) {
						return false
					}
				}
			}
			return true
		}
		if effort.Long {
			all(slices.Concat(groups...), 2<<10, tenTimesUsual, 60<<10, largestBody)
			return
		}
		var chosen []func(int) shape
		for step, i := 1+len(groups)/12, 0; i < len(groups); i += step {
			group := groups[(i+n)%len(groups)]
			chosen = append(chosen, group[(i+n)%len(group)])
		}
		_ = all(always, largestBody) && all(chosen, tenTimesUsual) && all(chosen[:1], largestBody)
	}
}

// requestShapes returns the shapes that concern a request as a whole.
func requestShapes(usual map[string]any) (all []func(int) shape) {
	add := func(name string, change func(q *http.Request, body string, size int) string) {
		all = append(all, func(size int) shape {
			return shape{name, usual, func(q *http.Request, body string) string { return change(q, body, size) }}
		})
	}
	add("many unknown members", func(_ *http.Request, _ string, size int) string {
		return `{"` + strings.Join(distinct(min(size/9, mostValues)), `":0,"`) + `":0}`
	})
	add("many unknown parameters", func(_ *http.Request, body string, size int) string {
		return body + "&" + strings.Join(distinct(size/5), "&")
	})
	add("a long query", func(q *http.Request, body string, size int) string {
		q.URL.RawQuery += "&" + strings.Join(distinct(min(size, largestHead)/4), "&")
		return body
	})
	add("a long host", func(q *http.Request, body string, size int) string {
		q.Host = strings.Repeat("'", min(size, largestHead))
		return body
	})
	add("many headers", func(q *http.Request, body string, size int) string {
		for _, name := range distinct(min(size, largestHead) / 16) {
			q.Header.Set("X-Amz-"+name, "a")
		}
		return body
	})
	return all
}

// distinct returns n short, different words.
func distinct(n int) []string {
	all := make([]string, n)
	for i := range all {
		all[i] = strconv.FormatInt(int64(i), 36)
	}
	return all
}

// textMakers make texts that grow when they are escaped or split.
var textMakers = []maker{
	{"apostrophes", func(size int) any { return strings.Repeat("'", size) }},
	{"many lines", func(size int) any { return strings.Join(distinct(size/7), "=\n") + "=" }},
	{"angle brackets", func(size int) any { return strings.Repeat("<", size) }},
	{"control characters", func(size int) any { return strings.Repeat("\x7f", size) }},
	{"letters", func(size int) any { return strings.Repeat("a", size) }},
}

// policyMakers make the policies with the most parts that the parser accepts.
var policyMakers = []maker{
	{"a policy of unknown actions", func(size int) any {
		actions := `["kms:` + strings.Join(distinct(min(size/10, 980)), `","kms:`) + `"]`
		return `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Resource":"*","Action":` + actions + `}]}`
	}},
	{"a policy of many statements", func(size int) any {
		one := servicetest.Statement("Allow", "kms:*", "*")
		return string(servicetest.Policy(slices.Repeat([]string{one}, min(size/len(one), 150))...))
	}},
}

// makers returns the makers of awkward values for a field.
func (m *Meter) makers(f Field) []maker {
	switch f.Kind {
	case Text:
		if strings.HasPrefix(m.usualText(f), "{") {
			return slices.Concat(policyMakers, textMakers)
		}
		return textMakers
	case Bytes:
		return []maker{{"bytes", func(size int) any { return make([]byte, size*3/4) }}}
	case Texts:
		return append(lists(f, "tiny items", 3, func(int) any { return "" }),
			maker{"long items", func(size int) any {
				return slices.Repeat([]any{strings.Repeat("\x7f", size/10)}, 10)
			}})
	case Pairs:
		return []maker{{"tiny pairs", tinyPairs},
			{"a long value", func(size int) any { return map[string]any{"a": strings.Repeat("\x7f", size)} }},
			{"long names", func(size int) any { return map[string]any{strings.Repeat("\x7f", size): ""} }}}
	case Object:
		return m.memberMakers(f, func(object any) any { return object })
	case Objects:
		return slices.Concat(lists(f, "empty items", 3, func(int) any { return struct{}{} }),
			lists(f, "different items", 100, func(i int) any { return m.differentItem(f, i) }),
			m.memberMakers(f, func(item any) any { return []any{item} }))
	}
	return nil
}

// lists returns makers for a list of many items. One ignores the list's limit, and the other stays within it.
func lists(f Field, name string, itemSize int, item func(i int) any) []maker {
	upTo := func(most int) func(int) any {
		return func(size int) any {
			all := make([]any, min(size/itemSize, most))
			for i := range all {
				all[i] = item(i)
			}
			return all
		}
	}
	if f.Shape.Max == 0 {
		return []maker{{name, upTo(mostValues)}}
	}
	return []maker{{name, upTo(mostValues)}, {"the most " + name, upTo(f.Shape.Max)}}
}

func tinyPairs(size int) any {
	all := map[string]any{}
	for _, name := range distinct(min(size/10, mostValues)) {
		all[name] = ""
	}
	return all
}

// differentItem returns an item of a batch that names a key and a context of its own.
func (m *Meter) differentItem(f Field, i int) any {
	item, word := m.usualInput(f.Members), strconv.Itoa(i)
	for _, member := range f.Members {
		switch {
		case member.Kind == Bytes:
			item[member.Name] = []byte(word)
		case member.Kind == Pairs:
			item[member.Name] = map[string]any{word: ""}
		case member.Kind == Text && m.usualText(member) == m.key:
			item[member.Name] = kms.AliasPrefix + word
		}
	}
	return item
}

// memberMakers returns makers for an object with one awkward member. wrap turns the object into the field's value.
func (m *Meter) memberMakers(f Field, wrap func(object any) any) (all []maker) {
	for _, member := range f.Members {
		for _, k := range m.makers(member) {
			all = append(all, maker{member.Name + ": " + k.name, func(size int) any {
				object := m.usualInput(f.Members)
				object[member.Name] = k.make(size)
				return wrap(object)
			}})
		}
	}
	return all
}
