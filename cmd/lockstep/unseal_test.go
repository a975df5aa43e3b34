package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestUnsealPassesNodesThatWereLeftBehind(t *testing.T) {
	start := func(body string) string {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			fmt.Fprint(w, body)
		}))
		t.Cleanup(node.Close)
		return node.URL
	}
	old := start(`{"name":"a1","site":"a","reason":"quarantined","sealed":true,"attempt_id":"at-a1"}`)
	survivor := start(`{"name":"b1","site":"b","reason":"sealed","sealed":true,"attempt_id":"at-b1"}`)
	for flags, want := range map[string]string{
		"--cluster --addr " + old + "," + survivor: "at-b1",
		"--cluster --addr " + old:                  "at-a1",
		"--addr " + old + "," + survivor:           "at-a1",
	} {
		_, stdout, stderr := lockstep(t, nil, "share-one", strings.Fields("operator unseal "+flags)...)
		if !strings.Contains(stdout, want) {
			t.Errorf("%s: want %s in %s%s", flags, want, stdout, stderr)
		}
	}
}
