package main

import (
	"cmp"
	"embed"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"reflect"
	"regexp"
	"strconv"
	"strings"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// collector gathers descriptions from the comments of Go source files.
type collector struct {
	descriptions map[string]string // by "Type", "Type.Field" or "code CODE"
	codes        map[string]string // the error code of each constant of type kms.Code
}

// comments returns the descriptions of the messages and error codes of the REST door.
func comments() (map[string]string, error) {
	c := collector{map[string]string{}, map[string]string{}}
	var files []*ast.File
	for _, sources := range []embed.FS{kms.Sources, ceremony.Sources, wire.Sources} {
		names, _ := fs.Glob(sources, "*.go") // The pattern is valid.
		for _, name := range names {
			text, _ := sources.ReadFile(name) // Glob has just found the file.
			f, err := parser.ParseFile(token.NewFileSet(), name, text, parser.ParseComments)
			if err != nil {
				return nil, err
			}
			files = append(files, f)
		}
	}
	for _, visit := range []func(ast.Node) bool{c.visitErrorCode, c.visitType} {
		for _, f := range files {
			ast.Inspect(f, visit)
		}
	}
	return c.descriptions, nil
}

// visitErrorCode records the description of a constant of type Code.
func (c *collector) visitErrorCode(n ast.Node) bool {
	v, ok := n.(*ast.ValueSpec)
	if !ok || len(v.Values) != 1 {
		return true
	}
	if of, ok := v.Type.(*ast.Ident); ok && of.Name == "Code" {
		code, _ := strconv.Unquote(v.Values[0].(*ast.BasicLit).Value)
		c.codes[v.Names[0].Name] = code
		c.addDescription("code "+code, cmp.Or(textOf(v.Comment),
			strings.TrimPrefix(textOf(v.Doc), v.Names[0].Name+" ")))
	}
	return true
}

// visitType records the descriptions of a type and its fields.
func (c *collector) visitType(n ast.Node) bool {
	// For a type outside a "type (...)" group, the parser attaches the comment to the declaration, not to the TypeSpec.
	if d, ok := n.(*ast.GenDecl); ok && !d.Lparen.IsValid() {
		if t, ok := d.Specs[0].(*ast.TypeSpec); ok && t.Doc == nil {
			t.Doc = d.Doc
		}
	}
	t, ok := n.(*ast.TypeSpec)
	if !ok {
		return true
	}
	names := map[string]string{} // the JSON name of each field
	s, ok := t.Type.(*ast.StructType)
	if !ok {
		c.addDescription(t.Name.Name, c.withJSONNames(strings.TrimPrefix(textOf(t.Doc), t.Name.Name+" "), names))
		return true
	}
	for _, f := range s.Fields.List {
		if f.Tag == nil || len(f.Names) != 1 {
			continue
		}
		tag := reflect.StructTag(strings.Trim(f.Tag.Value, "`"))
		for _, key := range []string{"path", "query", "json"} {
			if name, _, _ := strings.Cut(tag.Get(key), ","); name != "" && name != "-" {
				names[f.Names[0].Name] = name
				break
			}
		}
	}
	c.addDescription(t.Name.Name, c.withJSONNames(strings.TrimPrefix(textOf(t.Doc), t.Name.Name+" "), names))
	for _, f := range s.Fields.List {
		if len(f.Names) == 1 {
			text := textOf(f.Comment)
			if text == "" {
				text = strings.TrimPrefix(textOf(f.Doc), f.Names[0].Name+" ")
			}
			c.addDescription(t.Name.Name+"."+f.Names[0].Name, c.withJSONNames(text, names))
		}
	}
	return true
}

func textOf(g *ast.CommentGroup) string { return strings.Join(strings.Fields(g.Text()), " ") }

// addDescription stores a description under the given key. It makes the text start with a capital letter and end with a
// full stop.
func (c *collector) addDescription(of, text string) {
	text = strings.TrimPrefix(strings.TrimPrefix(text, "is "), "are ")
	if text == "" {
		return
	}
	text = strings.ToUpper(text[:1]) + text[1:]
	if !strings.ContainsAny(text[len(text)-1:], ".:!?") {
		text += "."
	}
	c.descriptions[of] = text
}

// identifier matches Go names in a comment, but not abbreviations.
var identifier = regexp.MustCompile(`-?\b[A-Z]\w*[a-z]\w*\b|\bnil\b`)

// withJSONNames replaces the Go names in a comment by those that API users see.
func (c *collector) withJSONNames(text string, names map[string]string) string {
	return identifier.ReplaceAllStringFunc(text, func(word string) string {
		if name := names[word]; name != "" && (strings.ToLower(word) != name || strings.Index(text, word) > 0) {
			return "`" + name + "`"
		}
		if code := c.codes[word]; code != "" {
			return "`" + code + "`"
		}
		if word == "nil" {
			return "absent"
		}
		return word
	})
}
