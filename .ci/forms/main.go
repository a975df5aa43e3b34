// Command forms lists two forms of Go that are hard to read, as "FILE:LINE: text":
//
//	go run ./.ci/forms FILE...
package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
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
