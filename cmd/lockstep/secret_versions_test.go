package main

import "testing"

func TestSecretWritesWarnOfTheVersionLimit(t *testing.T) {
	root := newRoot(t)
	for range 224 {
		root.does("secret put kv/a a=b")
	}
	root.isTold("secret put kv/a a=c", "has 225 versions")
	root.isTold("secret patch kv/a a=d", "has 226 versions")
}
