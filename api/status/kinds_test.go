package status

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
)

func (r *Report) rendered() []kms.Finding { return Render(r.Findings) }

func (r *Report) texts() (all []string) {
	for _, f := range r.Findings {
		all = append(all, f.Text())
	}
	return all
}

func steps(findings []Finding) (all []kms.Finding) {
	for _, s := range Steps(findings) {
		all = append(all, s.Finding)
	}
	return all
}

func isReminder(f kms.Finding) bool {
	i := slices.IndexFunc(Kinds, func(k *Kind) bool { return k.Check == f.Check })
	return Kinds[i].Severity == Reminder
}

func TestEveryKindHasATextAndAdvice(t *testing.T) {
	for _, k := range Kinds {
		if k.Check == "" || k.Text == "" || k.Advice == "" {
			t.Errorf("got %+v, want a check, a text and advice", *k)
		}
	}
}

func TestFindingDoesNotExpandPlaceholdersInArguments(t *testing.T) {
	if got := auditSink.With("{sink}", "%s{node}").Text(); !strings.HasPrefix(got, "{sink}: the audit sink %s{node} ") {
		t.Error(got)
	}
}

// declaredKinds returns the kinds by their names in the source. A kind is created after those that it refers to.
func declaredKinds(t *testing.T) map[string]*Kind {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), "kinds.go", nil, 0)
	if err != nil {
		t.Fatal(err)
	}

	var waiting []*ast.ValueSpec
	for _, d := range file.Decls {
		if group, ok := d.(*ast.GenDecl); ok && group.Tok == token.VAR {
			for _, s := range group.Specs {
				waiting = append(waiting, s.(*ast.ValueSpec))
			}
		}
	}
	isReady := func(s *ast.ValueSpec) bool {
		for n := range ast.Preorder(s.Values[0]) {
			id, ok := n.(*ast.Ident)
			if ok && slices.ContainsFunc(waiting, func(w *ast.ValueSpec) bool { return w.Names[0].Name == id.Name }) {
				return false
			}
		}
		return true
	}

	byName := map[string]*Kind{}
	for _, k := range Kinds {
		i := slices.IndexFunc(waiting, isReady)
		byName[waiting[i].Names[0].Name] = k
		waiting = slices.Delete(waiting, i, i+1)
	}
	return byName
}

func TestKindsNameEveryPlaceholder(t *testing.T) {
	for name, k := range declaredKinds(t) {
		var used []string
		for _, p := range placeholder.FindAllString(k.Text+k.Advice, -1) {
			used = append(used, strings.Trim(p, "{}"))
		}
		slices.Sort(used)
		if used = slices.Compact(used); !slices.Equal(used, slices.Sorted(slices.Values(k.Placeholders()))) {
			t.Errorf("%s takes %q, but its texts use %q", name, k.Placeholders(), used)
		}
	}
}

func TestRewordingAKindKeepsItsValues(t *testing.T) {
	reworded := *auditSink
	reworded.Text = "the audit sink {sink} of {node}"
	if f := reworded.With("kms1", "syslog"); f.Text() != "the audit sink syslog of kms1" || f.Subject != "kms1" {
		t.Errorf("got %q about %s", f.Text(), f.Subject)
	}
}

func TestFindingsGetAnArgumentForEveryPlaceholder(t *testing.T) {
	byName, calls := declaredKinds(t), 0
	for _, dir := range []string{".", "../../cmd/lockstep", "../../cmd/lockstep/internal/statuscmd"} {
		paths, _ := filepath.Glob(filepath.Join(dir, "*.go"))
		for _, path := range paths {
			file, err := parser.ParseFile(token.NewFileSet(), path, nil, 0)
			if err != nil {
				t.Fatal(err)
			}
			for n := range ast.Preorder(file) {
				name, got := kindCall(n)
				if k := byName[name]; k != nil {
					if calls++; got != len(k.Placeholders()) {
						t.Errorf("%s: %s gets %d values, want %q", path, name, got, k.Placeholders())
					}
				}
			}
		}
	}
	if calls < len(Kinds)/2 {
		t.Errorf("only %d calls were found", calls)
	}
}

// kindCall returns the kind's name and the number of values in a call of Warn or With.
func kindCall(n ast.Node) (name string, values int) {
	last := func(e ast.Expr) string {
		if s, ok := e.(*ast.SelectorExpr); ok {
			e = s.Sel
		}
		id, _ := e.(*ast.Ident)
		return id.String()
	}

	if call, ok := n.(*ast.CallExpr); ok {
		if method, ok := call.Fun.(*ast.SelectorExpr); ok && method.Sel.Name == "Warn" {
			return last(call.Args[0]), len(call.Args) - 1
		} else if ok && method.Sel.Name == "With" {
			return last(method.X), len(call.Args)
		}
	}
	return "", 0
}
