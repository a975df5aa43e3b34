package main

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/lockstep-kms/lockstep/api/sys"
	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// A command fails if its call succeeded and did less than the command was asked.
func TestLessThanAsked(t *testing.T) {
	t.Parallel()
	answering := func(op *kms.Operation, answer any) *node {
		return &node{answers: map[*kms.Operation]any{op: answer, kms.OpStageSnapshot: &kms.Empty{}}}
	}
	beside := func(other *node) *node {
		m := kms.Member{Name: "b", Voter: true, Sealed: other.sealed, APIAddr: serve(t, other)["LOCKSTEP_ADDR"]}
		return &node{need: 2, members: &kms.MembersAnswer{Members: []kms.Member{m}}}
	}
	unheard := beside(&node{sealed: true})
	unheard.members.Members[0].Sealed = false // The leader has not heard of the restart.
	unheard.members.Members[0].Name = "node-0"
	leaving := func(what string) *node {
		left := []ceremony.Difference{{What: what, Name: "x", How: "does not open"}}
		return answering(kms.OpMergeSnapshot, &ceremony.MergeSnapshotAnswer{Merged: true, Left: left})
	}
	damaged := answering(kms.OpRestoreSnapshot, &ceremony.RestoreSnapshotAnswer{Unreadable: 2})
	const merge = "snapshot merge --yes " + testBackup
	var wg sync.WaitGroup // Several cases wait for seconds.
	defer wg.Wait()
	for name, tt := range map[string]struct {
		node             *node
		command, problem string
	}{
		"shares did not arrive":    {beside(&node{sealed: true}), "unseal --cluster", "b is still sealed"},
		"a node restarted unheard": {unheard, "unseal --cluster", "is still sealed"},
		"more shares are to come":  {beside(&node{sealed: true}), "unseal --cluster one", ""},
		"a demoted node votes":     {beside(&node{}), "demote b", "b keeps its vote"},
		"a damaged backup":         {damaged, "snapshot restore --drill " + testBackup, "2 records"},
		"a named key is left":      {leaving("key"), merge + " --key x", "the key x does not open"},
		"a named secret is left":   {leaving("secret"), merge + " --secret x", "the secret x does not open"},
		"its grants are left":      {leaving("grants of key"), merge + " --key x", ""},
		"an unnamed key is left":   {leaving("key"), merge, ""},
	} {
		env := serve(t, tt.node)
		wg.Go(func() {
			code, out, problem := lockstep(t, env, "one\ntwo\n", strings.Fields("operator "+tt.command)...)
			if code != min(len(tt.problem), 1) || !strings.Contains(problem, tt.problem) {
				t.Errorf("%s: %d %s %s", name, code, out, problem)
			}
		})
	}
}

func TestMergeListsRevocations(t *testing.T) {
	const policy = `{"Sid":"two  blanks","Effect":"Allow"}`
	how := strings.Repeat("was narrowed there, ", 7) + "To undo: put " + policy + ` in place of {"cut`
	env := serve(t, &node{answers: map[*kms.Operation]any{kms.OpStageSnapshot: &kms.Empty{},
		kms.OpMergeSnapshot: &ceremony.MergeSnapshotAnswer{Merged: true,
			Repeated: []ceremony.Difference{{What: "key", Name: "k", How: how}},
			Missing:  []ceremony.Difference{{What: "user", Name: "u", How: "was deleted there"}}}}})
	_, out, problem := lockstep(t, env, "one\ntwo\n", "operator", "snapshot", "merge", testBackup, "--yes",
		"--repeat-revocations")
	for _, want := range []string{"merged\n", "AND NOW HERE\n  key k\n", "\n    " + policy + "\n", "of\n    {\"cut\n",
		"BUT NOT HERE\n  user u\n    was deleted there\n"} {
		if !strings.Contains(out, want) {
			t.Errorf("%q is not in:\n%s%s", want, out, problem)
		}
	}
}

func TestUnsealDoesNotSendSharesToARemovedNode(t *testing.T) {
	t.Parallel()
	members := &kms.MembersAnswer{Members: []kms.Member{{Name: "member", Voter: true, Healthy: true}}}
	env := serve(t, &node{need: 2, members: members})
	env["LOCKSTEP_ADDR"] += "," + serve(t, &node{sealed: true})["LOCKSTEP_ADDR"]

	if code, out, problem := lockstep(t, env, "one\ntwo\n", "operator", "unseal", "--cluster"); code != 0 {
		t.Errorf("got %d, %s%s, want success, because every member is unsealed", code, out, problem)
	}
}

func TestRemarksOnNodesThatWereNotAddressed(t *testing.T) {
	t.Parallel()
	reporting := func(h sys.Health) *node { return &node{need: 2, forming: slices.Repeat([]sys.Health{h}, 20)} }

	relay := reporting(sys.Health{Initialized: true, UnreachablePeers: &[]wire.UnreachablePeer{{Name: "b"}}})
	_, _, said := lockstep(t, serve(t, relay), "one\ntwo\n", "operator", "unseal", "--cluster")
	if want := "b cannot be reached"; !strings.Contains(said, want) {
		t.Errorf("unseal: got %q, want %q", said, want)
	}
}

func TestInitWarnsOfASecondCluster(t *testing.T) {
	t.Parallel()
	withKeys := func() string {
		return serve(t, &node{forming: slices.Repeat([]sys.Health{{Initialized: true, HasKeys: true}}, 20),
			early: []error{kms.Errorf(kms.CodeAlreadyInitialized, "The cluster is initialized.")}})["LOCKSTEP_ADDR"]
	}
	empty := serve(t, &node{})["LOCKSTEP_ADDR"]

	// This node answers only after init has checked for backups and for keys.
	target, err := url.Parse(serve(t, &node{})["LOCKSTEP_ADDR"])
	mustSucceed(t, err)
	var requests atomic.Int32
	starting := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if requests.Add(1) <= 2 {
			panic(http.ErrAbortHandler)
		}
		httputil.NewSingleHostReverseProxy(target).ServeHTTP(w, r)
	}))
	defer starting.Close()

	for first, creates := range map[string]bool{empty: true, starting.URL: true, withKeys(): false} {
		env := map[string]string{"LOCKSTEP_ADDR": first + "," + withKeys()}
		code, _, said := lockstep(t, env, "", "operator", "init")
		if (code == 0) != creates || strings.Contains(said, "already has a cluster") != creates {
			t.Errorf("got %d and %q, want a new cluster and a warning: %t", code, said, creates)
		}
	}
}

func TestInitOfEmptyNodesDoesNotWarn(t *testing.T) {
	t.Parallel()
	env := serve(t, &node{})
	env["LOCKSTEP_ADDR"] += "," + serve(t, &node{})["LOCKSTEP_ADDR"]

	code, _, said := lockstep(t, env, "", "operator", "init")
	if code != 0 || strings.Contains(said, "already has a cluster") {
		t.Errorf("got %d and %q, want a new cluster without a warning", code, said)
	}
}
