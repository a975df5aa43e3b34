// Goapi generates a test file that uses every exported name of package api/client, and every type in their signatures.
// If a later change breaks that API, the test file stops compiling. Run goapi in a checkout of a release:
//
//	go run api/client/testdata/goapi.go NAME > api/client/NAME_test.go
package main

import (
	"bytes"
	"fmt"
	"go/format"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"log"
	"os"
	"os/exec"
	"strings"
)

const (
	module = "github.com/lockstep-kms/lockstep/"
	root   = module + "api/client"
)

func main() {
	log.SetFlags(0)
	if len(os.Args) != 2 {
		log.Fatal("usage: goapi NAME")
	}
	pkg, err := load()
	if err != nil {
		log.Fatal(err)
	}
	w := &writer{aliases: map[string]string{}, seen: map[*types.TypeName]bool{}, packages: map[string]bool{}}
	w.exported(pkg)
	text, err := format.Source([]byte(w.file(os.Args[1])))
	if err != nil {
		log.Fatal(err)
	}
	os.Stdout.Write(text)
}

// load returns the type information of package api/client, read from the compiler's export data.
func load() (*types.Package, error) {
	list := exec.Command("go", "list", "-export", "-deps", "-f", "{{.ImportPath}}={{.Export}}", root)
	list.Stderr = os.Stderr
	out, err := list.Output()
	if err != nil {
		return nil, err
	}
	files := map[string]string{}
	for line := range strings.Lines(string(out)) {
		path, file, _ := strings.Cut(strings.TrimSpace(line), "=")
		files[path] = file
	}
	return importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) { return os.Open(files[path]) }).Import(root)
}

// writer collects the declarations of the generated file.
type writer struct {
	aliases  map[string]string // maps a type such as wire.SealStatus to its alias in package client
	seen     map[*types.TypeName]bool
	named    []*types.TypeName // the module's types that the API refers to, in order of discovery
	packages map[string]bool   // unused
	uses     []string
}

// text returns the spelling of t in the generated file.
func (w *writer) text(t types.Type) string {
	s := types.TypeString(t, func(p *types.Package) string { return p.Name() })
	for from, to := range w.aliases {
		s = strings.ReplaceAll(s, from, to)
	}
	return s
}

func (w *writer) use(name string, t types.Type) {
	w.uses = append(w.uses, "var _ "+w.text(t)+" = "+name)
}

// exported adds a use of each exported name of pkg, and of the members and constants of the types they refer to.
func (w *writer) exported(pkg *types.Package) {
	scope := pkg.Scope()
	for _, name := range scope.Names() {
		if o, ok := scope.Lookup(name).(*types.TypeName); ok && o.IsAlias() && o.Exported() {
			if of, ok := types.Unalias(o.Type()).(*types.Named); ok {
				w.aliases[of.Obj().Pkg().Name()+"."+of.Obj().Name()] = pkg.Name() + "." + name
			}
		}
	}
	for _, name := range scope.Names() {
		o := scope.Lookup(name)
		if !o.Exported() {
			continue
		}
		w.reach(o.Type())
		if _, isType := o.(*types.TypeName); !isType {
			w.use(pkg.Name()+"."+name, o.Type())
		}
	}
	for i := 0; i < len(w.named); i++ {
		w.members(w.named[i])
	}
	w.constants()
}

// reach adds to w.named every exported type of this module that occurs in t.
func (w *writer) reach(t types.Type) {
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		o := t.Obj()
		if o.Pkg() != nil && strings.HasPrefix(o.Pkg().Path(), module) && o.Exported() && !w.seen[o] {
			w.seen[o] = true
			w.named = append(w.named, o)
		}
	case *types.Signature:
		w.reach(t.Params())
		w.reach(t.Results())
	case *types.Tuple:
		for v := range t.Variables() {
			w.reach(v.Type())
		}
	case *types.Map:
		w.reach(t.Key())
		w.reach(t.Elem())
	case interface{ Elem() types.Type }:
		w.reach(t.Elem())
	}
}

// members adds a use of each exported field and method of the type o.
func (w *writer) members(o *types.TypeName) {
	name := w.text(o.Type())
	switch under := o.Type().Underlying().(type) {
	case *types.Struct:
		var fields []string
		for f := range under.Fields() {
			if f.Exported() {
				w.reach(f.Type())
				fields = append(fields, f.Name()+": *new("+w.text(f.Type())+")")
			}
		}
		w.uses = append(w.uses, "var _ = "+name+"{"+strings.Join(fields, ", ")+"}")
	case *types.Signature: // The signature behind a named function type is not part of the API.
	default:
		w.uses = append(w.uses, "var _ = "+name+"(*new("+w.text(under)+"))")
	}
	pointer := types.NewPointer(o.Type())
	for set := range types.NewMethodSet(pointer).Methods() {
		m := set.Obj().(*types.Func)
		if !m.Exported() || len(set.Index()) > 1 {
			continue
		}
		w.reach(m.Type())
		w.use("(*"+name+")."+m.Name(), withReceiver(pointer, m.Type().(*types.Signature)))
	}
}

// withReceiver returns the type of a method expression: the signature s with receiver as its first parameter.
func withReceiver(receiver types.Type, s *types.Signature) types.Type {
	params := []*types.Var{types.NewParam(0, nil, "", receiver)}
	for p := range s.Params().Variables() {
		params = append(params, types.NewParam(0, nil, "", p.Type()))
	}
	return types.NewSignatureType(nil, nil, nil, types.NewTuple(params...), s.Results(), s.Variadic())
}

// constants adds a use of each exported constant whose type is in w.named.
func (w *writer) constants() {
	for _, o := range w.named {
		var all []string
		for _, name := range o.Pkg().Scope().Names() {
			if c, ok := o.Pkg().Scope().Lookup(name).(*types.Const); ok && c.Exported() && types.Identical(c.Type(), o.Type()) {
				all = append(all, o.Pkg().Name()+"."+name)
			}
		}
		if len(all) > 0 {
			w.uses = append(w.uses, "var _ = []"+w.text(o.Type())+"{"+strings.Join(all, ", ")+"}")
		}
	}
}

// file returns the source text of the generated file.
func (w *writer) file(release string) string {
	var b bytes.Buffer
	fmt.Fprintf(&b, "// Code generated by api/client/testdata/goapi.go in a checkout of %s. DO NOT EDIT.\n\n", release)
	fmt.Fprintf(&b, "package client_test\n\nimport (\n")
	uses := strings.Join(w.uses, "\n")
	for _, path := range []string{
		"context", "crypto/tls", "encoding/json", "fmt", "io", "log/slog", "net/http", "time", "",
		root, module + "api/wire", module + "kms", module + "kms/ceremony", module + "kms/redact",
	} {
		if name := path[strings.LastIndex(path, "/")+1:]; path == "" {
			fmt.Fprintln(&b)
		} else if strings.Contains(uses, name+".") {
			fmt.Fprintf(&b, "%q\n", path)
		}
	}
	fmt.Fprintf(&b, ")\n\n// What programs written against %s may use. It compiles as long as they do.\n\n%s\n", release, uses)
	return b.String()
}
