// Command forms lists three forms of Go that are hard to read, as "FILE:LINE: text":
//
//	go run ./.ci/forms FILE...
package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"slices"
)

func main() {
	files := token.NewFileSet()
	for _, name := range os.Args[1:] {
		file, err := parser.ParseFile(files, name, nil, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			fmt.Fprintln(os.Stderr, "forms:", err)
			os.Exit(1)
		}
		if ast.IsGenerated(file) {
			continue
		}

		for node := range ast.Preorder(file) {
			check(node, func(at token.Pos, text string) { fmt.Printf("%s: %s\n", files.Position(at), text) })
		}
	}
}

func check(node ast.Node, report func(token.Pos, string)) {
	var head ast.Stmt
	switch n := node.(type) {
	case *ast.IfStmt:
		head = n.Init
		if assignsInHead(n) {
			report(n.Init.Pos(), "an assignment in the head of an if: put it on a line of its own")
		}
	case *ast.SwitchStmt:
		head = n.Init
	case *ast.BinaryExpr:
		for _, side := range []ast.Expr{n.X, n.Y} {
			if inner, ok := side.(*ast.BinaryExpr); ok && n.Op == token.LOR && inner.Op == token.LAND {
				report(inner.OpPos, "&& inside ||: name the condition, or put it in parentheses")
			}
		}
	}

	if call, ok := head.(*ast.ExprStmt); ok {
		report(call.Pos(), "a call in the head of an if or switch: put it on a line of its own")
	}
}

// assignsInHead reports whether the head of an if sets an existing variable other than err or ok. A declaration is
// fine, because it ends with the statement.
func assignsInHead(n *ast.IfStmt) bool {
	set, ok := n.Init.(*ast.AssignStmt)
	if !ok || set.Tok == token.DEFINE {
		return false
	}
	return !slices.ContainsFunc(set.Lhs, func(target ast.Expr) bool {
		name, ok := target.(*ast.Ident)
		return ok && (name.Name == "err" || name.Name == "ok")
	})
}
