package main

import (
	"bytes"
	"os"
	"testing"
)

func TestGenerated(t *testing.T) {
	want, err := descriptions()
	if err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile("../descriptions.json"); err != nil || !bytes.Equal(got, want) {
		t.Error("api/rest/descriptions.json differs from the comments on the messages. Run: go generate ./api/rest")
	}
}
