package main

import (
	"context"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"math/rand/v2"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/lockstep-kms/lockstep/bench/internal/trusted"
)

type kind string

const (
	negatedError kind = "negated error check"
	negated      kind = "negated"
	removed      kind = "removed"
)

// mutant is one change to one expression.
type mutant struct {
	place      token.Position
	end        int // the offset after the expression
	pkg, text  string
	kind       kind
	expression string // the replacement, in which OLD is the expression and ID the mutant's number
	key        string // function, change and occurrence, which outlast edits elsewhere in the file
}

func (m mutant) String() string { return fmt.Sprintf("%s %s: %s", m.place, m.kind, m.text) }

// A condition is the list of the changes that it allows.
type condition []mutant

// These expressions equal OLD while the mutant is off. They call mutantReached when the mutant would change the value.
const (
	negation   = "((mutantReached(ID) && bool(OLD)) != mutantOn(ID))"
	alwaysTrue = "(mutantOn(ID) || bool(OLD) || !mutantReached(ID))"
	neverTrue  = "(!mutantOn(ID) && bool(OLD) && mutantReached(ID))"
)

// switchFile is added to each package with a mutant. A mutant that is reached leaves a file with its number.
const switchFile = `package %s

import (
	"os"
	"strconv"
	"sync/atomic"
)

var mutantEnabled, mutantOff = strconv.Atoi(os.Getenv("MUTANT"))
var mutantMarks = os.Getenv("MUTANT_MARKS")
var mutantSeen [%d]atomic.Bool

func mutantOn(id int) bool { return mutantOff == nil && id == mutantEnabled }

func mutantReached(id int) bool {
	if mutantMarks != "" && !mutantSeen[id].Swap(true) {
		os.WriteFile(mutantMarks+"/"+strconv.Itoa(id), nil, 0o600)
	}
	return true
}
`

// coreConditions returns the conditions of the trusted core.
func coreConditions(ctx context.Context) ([]condition, error) {
	files, err := trusted.Files(ctx)
	if err != nil {
		return nil, err
	}
	var all []condition
	seen := map[string]int{}
	for _, name := range files {
		positions := token.NewFileSet()
		file, err := parser.ParseFile(positions, name, nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		for _, decl := range file.Decls {
			for _, c := range conditionsOf(positions, file, decl) {
				for i, m := range c {
					change := fmt.Sprintf("%s.%s\t%s: %s", path.Dir(name), functionName(decl), m.kind,
						strings.Join(strings.Fields(m.text), " "))
					seen[change]++
					c[i].key = fmt.Sprintf("%s\t%d", change, seen[change])
				}
				all = append(all, c)
			}
		}
	}
	return all, nil
}

// functionName returns NAME or TYPE.NAME, or "var" for a function in a variable's value.
func functionName(decl ast.Decl) string {
	f, ok := decl.(*ast.FuncDecl)
	switch {
	case !ok:
		return "var"
	case f.Recv == nil:
		return f.Name.Name
	}
	return strings.TrimPrefix(types.ExprString(f.Recv.List[0].Type), "*") + "." + f.Name.Name
}

func conditionsOf(positions *token.FileSet, file *ast.File, decl ast.Decl) (all []condition) {
	var changes func(e ast.Expr, k kind, expression string) condition
	changes = func(e ast.Expr, k kind, expression string) condition {
		if b, ok := ast.Unparen(e).(*ast.BinaryExpr); ok && (b.Op == token.LAND || b.Op == token.LOR) {
			neutral := map[token.Token]string{token.LAND: alwaysTrue, token.LOR: neverTrue}[b.Op]
			return append(changes(b.X, removed, neutral), changes(b.Y, removed, neutral)...)
		}
		text := types.ExprString(e)
		if k == negated && (text == "err != nil" || text == "err == nil") {
			k = negatedError
		}
		end := positions.Position(e.End()).Offset
		return condition{{positions.Position(e.Pos()), end, file.Name.Name, text, k, expression, ""}}
	}
	for node := range ast.Preorder(decl) {
		if s, ok := node.(*ast.IfStmt); ok {
			all = append(all, changes(s.Cond, negated, negation))
		}
		if s, ok := node.(*ast.SwitchStmt); ok && s.Tag == nil {
			for _, clause := range s.Body.List {
				for _, e := range clause.(*ast.CaseClause).List {
					all = append(all, changes(e, negated, negation))
				}
			}
		}
	}
	return all
}

// draw returns one change each of some conditions, in the order of the source.
func draw(conditions []condition, seed uint64) (mutants []mutant) {
	random := rand.New(rand.NewPCG(seed, 0))
	chosen := random.Perm(len(conditions))[:min(drawn, len(conditions))]
	slices.Sort(chosen)
	for _, i := range chosen {
		mutants = append(mutants, conditions[i][random.IntN(len(conditions[i]))])
	}
	return mutants
}

// find returns the changes at some places. A place is a file, a line of it, or a column of that line.
func find(conditions []condition, places []string) (mutants []mutant, err error) {
	for _, place := range places {
		before := len(mutants)
		for _, m := range slices.Concat(conditions...) {
			if strings.HasPrefix(m.place.String()+":", place+":") {
				mutants = append(mutants, m)
			}
		}
		if len(mutants) == before {
			return nil, fmt.Errorf("the trusted core has no condition at %s: give FILE[:LINE[:COLUMN]]", place)
		}
	}
	return mutants, nil
}

// sources returns the contents of the files that the mutants change or add, by absolute path.
func sources(mutants []mutant) (map[string]string, error) {
	files := map[string]string{}
	insertions := map[string]map[int]string{} // by file and offset, because one condition can contain another
	for id, m := range mutants {
		name, err := filepath.Abs(m.place.Filename)
		if err != nil {
			return nil, err
		}
		if insertions[name] == nil {
			insertions[name] = map[int]string{}
		}
		before, after, _ := strings.Cut(strings.ReplaceAll(m.expression, "ID", strconv.Itoa(id)), "OLD")
		insertions[name][m.place.Offset] += before
		insertions[name][m.end] = after + insertions[name][m.end]
		files[filepath.Join(filepath.Dir(name), "mutants.go")] = fmt.Sprintf(switchFile, m.pkg, len(mutants))
	}
	for name, at := range insertions {
		old, err := os.ReadFile(name)
		if err != nil {
			return nil, err
		}
		var text strings.Builder
		for offset, b := range old {
			text.WriteString(at[offset])
			text.WriteByte(b)
		}
		files[name] = text.String()
	}
	return files, nil
}
