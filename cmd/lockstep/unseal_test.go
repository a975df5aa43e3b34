package main

import (
	"fmt"
	"io"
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

func TestUnsealReachesTheSealedNode(t *testing.T) {
	t.Parallel()
	nodes := []*node{{}, {sealed: true, need: 2}, {sealed: true, need: 2}}
	var addrs []string
	for _, n := range nodes {
		addrs = append(addrs, serve(t, n)["LOCKSTEP_ADDR"])
	}
	holder := person{t, map[string]string{"LOCKSTEP_ADDR": strings.Join(addrs, ",")}, "one\ntwo\n"}
	holder.gets(0, "health", "health --all")
	holder.gets(1, "health --all", "do not stop a node")
	holder.gets(0, "operator unseal", "STILL SEALED")
	holder.does("operator unseal")
	if len(nodes[0].given) > 0 || nodes[1].sealed || nodes[2].sealed {
		t.Errorf("the shares went to %v, %v and %v", nodes[0].given, nodes[1].given, nodes[2].given)
	}
	holder.gets(0, "operator unseal", "already unsealed")
}

func TestUnsealNamesANodeThatHasNotJoined(t *testing.T) {
	t.Parallel()
	empty := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, `{"name":"new","reason":"not_initialized","sealed":true}`)
	}))
	defer empty.Close()
	for _, command := range []string{"operator unseal", "operator unseal --cluster"} {
		addrs := serve(t, &node{sealed: true, need: 2})["LOCKSTEP_ADDR"] + "," + empty.URL
		holder := person{t, map[string]string{"LOCKSTEP_ADDR": addrs}, "one\ntwo\n"}
		holder.gets(0, command, empty.URL+" has not joined")
	}
}

func TestHealthAllFailsIfARequestFindsNoQuorum(t *testing.T) {
	t.Parallel()
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if !strings.HasSuffix(q.URL.Path, "/members") {
			_, _ = io.WriteString(w, `{"name":"a","initialized":true,"can_serve_crypto":true,"can_write":true}`)
			return
		}
		w.Header().Set("Retry-After", "60") // The client gives up at once.
		w.WriteHeader(http.StatusServiceUnavailable)
		_, _ = io.WriteString(w, `{"error":{"code":"no_quorum","message":"no leader"}}`)
	}))
	t.Cleanup(s.Close)

	operator := person{t: t, env: map[string]string{"LOCKSTEP_ADDR": s.URL, "LOCKSTEP_SESSION_TOKEN": "t"}}
	operator.gets(1, "health --all", "a request found no leader")
}
