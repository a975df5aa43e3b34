package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"regexp"
	"slices"
	"strings"
)

type kind string

const (
	neither  kind = ""
	refusal  kind = "refusals"
	passedOn kind = "branches that pass on an error"
)

// A branch is identified by the statement that refuses or passes on the error.
type branch struct {
	at       token.Position
	kind     kind
	function string
	text     string // the statement's first line
}

var (
	errorVariable = regexp.MustCompile(`^(err|failed|cause|\w*Err)$`)
	refusingName  = regexp.MustCompile(`^(Errorf|[eE]rr[A-Z]\w*|fail|panic|[rR]efuse|\w*[dD]en(y|ied))$`)
	errorType     = regexp.MustCompile(`^(error|\*[\w.]*Error)$`)
)

func branchesOf(name string) (found []branch, err error) {
	source, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}
	positions := token.NewFileSet()
	file, err := parser.ParseFile(positions, name, source, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	ast.PreorderStack(file, nil, func(node ast.Node, stack []ast.Node) bool {
		statements, conditional := statementsOf(node, stack)
		for _, s := range statements {
			function, signature := enclosing(stack)
			k := classify(s, signature, conditional)
			if k != neither {
				at := positions.Position(s.Pos())
				text, _, _ := strings.Cut(string(source[at.Offset:positions.Position(s.End()).Offset]), "\n")
				found = append(found, branch{at, k, function, text})
				break
			}
		}
		return true
	})
	slices.SortFunc(found, func(a, b branch) int { return a.at.Offset - b.at.Offset })
	return found, nil
}

// statementsOf returns the statements of a branch. A final return that follows an if, switch or loop is a branch too,
// although it has no condition of its own.
func statementsOf(node ast.Node, stack []ast.Node) (statements []ast.Stmt, conditional bool) {
	switch node := node.(type) {
	case *ast.CaseClause:
		return node.Body, true
	case *ast.CommClause:
		return node.Body, true
	case *ast.BlockStmt:
		if _, ok := stack[len(stack)-1].(*ast.IfStmt); ok {
			return node.List, true
		}
		if n := len(node.List); n > 1 {
			switch node.List[n-2].(type) {
			case *ast.IfStmt, *ast.SwitchStmt, *ast.TypeSwitchStmt, *ast.ForStmt, *ast.RangeStmt:
				return node.List[n-1:], false
			}
		}
	}
	return nil, false
}

// enclosing returns the name of the declared function, and the signature of the innermost one.
func enclosing(stack []ast.Node) (name string, signature *ast.FuncType) {
	name = "func"
	for _, node := range stack {
		switch f := node.(type) {
		case *ast.FuncDecl:
			name = f.Name.Name
			signature = f.Type
		case *ast.FuncLit:
			signature = f.Type
		}
	}
	return name, signature
}

func classify(s ast.Stmt, signature *ast.FuncType, conditional bool) kind {
	switch s := s.(type) {
	case *ast.ReturnStmt:
		if !refuses(s) && !(conditional && returnsFailure(s, signature)) {
			return neither
		}
	case *ast.AssignStmt, *ast.ExprStmt:
		if !refuses(s) {
			return neither
		}
	default:
		return neither
	}
	// An error that gets a code is the node's own verdict, even if it names its cause.
	if mentions(s, errorVariable.MatchString) && !mentions(s, isCode) {
		return passedOn
	}
	return refusal
}

func isCode(name string) bool { return strings.HasPrefix(name, "Code") && name != "CodeOf" }

func refuses(s ast.Stmt) bool {
	return mentions(s, func(name string) bool { return name == "errors.New" || refusingName.MatchString(name) })
}

// returnsFailure reports whether the last result is false, or an error other than nil.
func returnsFailure(s *ast.ReturnStmt, signature *ast.FuncType) bool {
	if len(s.Results) == 0 || len(s.Results) != signature.Results.NumFields() {
		return false
	}
	value := types.ExprString(s.Results[len(s.Results)-1])
	declared := signature.Results.List[len(signature.Results.List)-1].Type
	return value == "false" || value != "nil" && errorType.MatchString(types.ExprString(declared))
}

// mentions reports whether a statement reads a matching name. Function literals have branches of their own.
func mentions(s ast.Node, matches func(name string) bool) (found bool) {
	if assignment, ok := s.(*ast.AssignStmt); ok {
		return slices.ContainsFunc(assignment.Rhs, func(e ast.Expr) bool { return mentions(e, matches) })
	}
	ast.Inspect(s, func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.FuncLit:
			return false
		case *ast.Ident, *ast.SelectorExpr:
			found = found || matches(types.ExprString(node.(ast.Expr)))
		}
		return !found
	})
	return found
}
