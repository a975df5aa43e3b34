package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/kms"
)

func TestUnsealWaitsForANodeThatHasJustStarted(t *testing.T) {
	t.Parallel()
	var calls atomic.Int32
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if calls.Add(1) == 1 {
			w.WriteHeader(http.StatusServiceUnavailable)
			fmt.Fprint(w, `{"error":{"code":"unavailable","message":"This node has not heard from the cluster."}}`)
			return
		}
		fmt.Fprint(w, `{"sealed":true,"progress":1}`)
	}))
	defer node.Close()
	c, err := client.New(client.Config{Addrs: []string{node.URL}})
	if err != nil {
		t.Fatal(err)
	}
	answer, err := submitShares(t.Context(), c, client.UnsealRequest{}, []kms.SensitiveString{"share"})
	if err != nil || answer.Progress != 1 {
		t.Errorf("%+v, %v", answer, err)
	}
}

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
