package main

import (
	"strings"
	"testing"
)

func TestSecretWritesWarnOfTheVersionLimit(t *testing.T) {
	root := newRoot(t)
	for range 224 {
		root.does("secret put kv/a a=b")
	}
	root.isTold("secret put kv/a a=c", "has 225 versions")
	root.isTold("secret patch kv/a a=d", "has 226 versions")
}

func TestMarkupDoesNotInflateASecret(t *testing.T) {
	root := newRoot(t)
	markup := strings.Repeat("<a>&</a>", 100)
	root.piping(markup).does("secret put kv/a a=-")
	root.sees("secret get kv/a", markup)
}
