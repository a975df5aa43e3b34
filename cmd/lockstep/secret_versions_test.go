package main

import (
	"strings"
	"testing"
)

func TestMarkupDoesNotInflateASecret(t *testing.T) {
	root := newRoot(t)
	markup := strings.Repeat("<a>&</a>", 100)
	root.piping(markup).does("secret put kv/a a=-")
	root.sees("secret get kv/a", markup)
}
