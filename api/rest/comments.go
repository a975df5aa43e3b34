package rest

import (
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

// book holds what the comments of Go types say: by type, by TYPE.Field, and by "code CODE".
type book struct {
	all   map[string]string
	codes map[string]string // the code that a constant of package kms stands for
}

// comments returns what the sources say of the messages that this door reads and writes.
func comments() map[string]string {
	b := book{map[string]string{}, map[string]string{}}
	var files []*ast.File
	for _, sources := range []embed.FS{kms.Sources, ceremony.Sources, wire.Sources} {
		names, _ := fs.Glob(sources, "*.go") // the pattern is right
		for _, name := range names {
			text, _ := sources.ReadFile(name)
			if f, err := parser.ParseFile(token.NewFileSet(), name, text, parser.ParseComments); err == nil { // as it was compiled
				files = append(files, f)
			}
		}
	}
	for _, visit := range []func(ast.Node) bool{b.code, b.structure} {
		for _, f := range files {
			ast.Inspect(f, visit)
		}
	}
	return b.all
}

// code notes a constant of type Code.
func (b *book) code(n ast.Node) bool {
	v, ok := n.(*ast.ValueSpec)
	if !ok || len(v.Values) != 1 {
		return true
	}
	if of, ok := v.Type.(*ast.Ident); ok && of.Name == "Code" {
		code, _ := strconv.Unquote(v.Values[0].(*ast.BasicLit).Value)
		b.codes[v.Names[0].Name] = code
		b.note("code "+code, textOf(v.Comment))
	}
	return true
}

// structure notes a type and its fields.
func (b *book) structure(n ast.Node) bool {
	if d, ok := n.(*ast.GenDecl); ok && !d.Lparen.IsValid() { // whose comment is that of its one type
		if t, ok := d.Specs[0].(*ast.TypeSpec); ok && t.Doc == nil {
			t.Doc = d.Doc
		}
	}
	t, ok := n.(*ast.TypeSpec)
	if !ok {
		return true
	}
	names := map[string]string{} // of fields, as JSON has them
	s, ok := t.Type.(*ast.StructType)
	if !ok {
		b.note(t.Name.Name, b.told(strings.TrimPrefix(textOf(t.Doc), t.Name.Name+" "), names))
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
	b.note(t.Name.Name, b.told(strings.TrimPrefix(textOf(t.Doc), t.Name.Name+" "), names))
	for _, f := range s.Fields.List {
		if len(f.Names) == 1 {
			said := textOf(f.Comment)
			if said == "" {
				said = strings.TrimPrefix(textOf(f.Doc), f.Names[0].Name+" ")
			}
			b.note(t.Name.Name+"."+f.Names[0].Name, b.told(said, names))
		}
	}
	return true
}

func textOf(c *ast.CommentGroup) string { return strings.Join(strings.Fields(c.Text()), " ") }

// note keeps a description as a sentence.
func (b *book) note(of, said string) {
	said = strings.TrimPrefix(said, "is ")
	if said == "" {
		return
	}
	said = strings.ToUpper(said[:1]) + said[1:]
	if !strings.ContainsAny(said[len(said)-1:], ".:!?") {
		said += "."
	}
	b.all[of] = said
}

// identifier finds names of Go in a comment, but no abbreviations.
var identifier = regexp.MustCompile(`-?\b[A-Z]\w*[a-z]\w*\b|\bnil\b`)

// told writes what a comment says to Go programmers for everybody: with the names that JSON has.
func (b *book) told(said string, names map[string]string) string {
	return identifier.ReplaceAllStringFunc(said, func(word string) string {
		if name := names[word]; name != "" && (strings.ToLower(word) != name || strings.Index(said, word) > 0) {
			return "`" + name + "`"
		}
		if code := b.codes[word]; code != "" {
			return "`" + code + "`"
		}
		if word == "nil" {
			return "absent"
		}
		return word
	})
}
