package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/api/sys"
	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

var testItems = []ceremony.OpenItem{
	{ID: "a1", Account: "111122223333", What: "user", Name: "ann\x1b[2J", How: "is new\nFORGED", Acceptable: true},
	{ID: "b2", What: "role", Name: "ci", How: "was deleted there"},
}

func (n *node) itemBatches() (batches [][]string) {
	for _, c := range n.calls {
		if q, ok := c.Request.(*ceremony.OpenItemsRequest); ok {
			batches = append(batches, q.IDs)
		}
	}
	return batches
}

func TestOpenItemsNeedConsent(t *testing.T) {
	for args, tt := range map[string]struct {
		code       int
		sent, want string
	}{
		"list":                {0, "[]", "ID b2, repeat manually or dismiss"},
		"accept --yes":        {2, "[]", "either --all or IDs"},
		"dismiss a1 --all":    {2, "[]", "either --all or IDs"},
		"accept --all":        {1, "[]", "WOULD ACCEPT\n  ID a1"},
		"dismiss --all":       {1, "[]", "add --yes to dismiss 2 items"},
		"accept --all --yes":  {0, "[[a1]]", "1 cannot be accepted"},
		"dismiss --all --yes": {0, "[[a1 b2]]", "dismissed"},
	} {
		n := &node{}
		code, out, problem := lockstep(t, serve(t, n), "yes\n", strings.Fields("operator open-item "+args)...)
		out += problem
		if code != tt.code || fmt.Sprint(n.itemBatches()) != tt.sent || !strings.Contains(out, tt.want) ||
			strings.Contains(out, "\x1b") || strings.Contains(out, "\nFORGED") {
			t.Errorf("%s: %d, sent %v: %q", args, code, n.itemBatches(), out)
		}
	}
}

func TestAcceptRetriesAcrossBatches(t *testing.T) {
	items := make([]ceremony.OpenItem, 201)
	for i := range items {
		items[i] = ceremony.OpenItem{ID: fmt.Sprintf("%016x", i), Acceptable: true}
	}
	type answer = ceremony.OpenItemsAnswer
	for want, answers := range map[string][]any{
		"201 open items accepted": {&answer{Closed: items[1:200], Failed: items[:1]}, &answer{Closed: items[200:]},
			&answer{Closed: items[:1]}},
		"could not accept 201 items": {&answer{Failed: items[:200]}, &answer{Failed: items[200:]}},
	} {
		n := &node{pages: map[*kms.Operation][]any{kms.OpAcceptOpenItems: answers, kms.OpListOpenItems: {
			&ceremony.ListOpenItemsAnswer{Items: items[:9], NextMarker: items[8].ID},
			&ceremony.ListOpenItemsAnswer{Items: items[9:]}}}}
		_, out, problem := lockstep(t, serve(t, n), "", "operator", "open-item", "accept", "--all", "--yes")
		if !strings.Contains(out+problem, want) || len(n.itemBatches()) != len(answers) {
			t.Errorf("want %q, got %d requests and %q", want, len(n.itemBatches()), problem)
		}
	}
}

func TestAcceptReportsPendingNodes(t *testing.T) {
	code, _, problem := lockstep(t, serve(t, &node{awaiting: []string{"node-2"}}), "",
		strings.Fields("operator open-item accept a1 --wait all --wait-timeout 1s")...)
	if code != 1 || !strings.Contains(problem, "node-2") {
		t.Errorf("%d %q", code, problem)
	}
}

func TestRemindersChangeNoExitStatus(t *testing.T) {
	run := func(line string, refusal error, warnings ...wire.NodeWarning) (result, out string) {
		n := &node{members: &kms.MembersAnswer{}, refuse: map[*kms.Operation]error{kms.OpListOpenItems: refusal}}
		for _, name := range []string{"node-0", "node-1", "node-2"} {
			n.members.Members = append(n.members.Members, kms.Member{Name: name, Voter: true, Healthy: true})
		}
		n.forming = slices.Repeat([]sys.Health{{Name: "node-0", Initialized: true, CanServeCrypto: true,
			CanWrite: true, Leader: true, Warnings: &warnings}}, 10)
		code, out, problem := lockstep(t, serve(t, n), "", strings.Fields(line)...)
		return fmt.Sprint(code, problem, strings.Count(out, "not checked")), out
	}
	for _, line := range []string{"doctor", "doctor --production", "status", "health"} {
		want, _ := run(line, nil)
		for _, refusal := range []error{nil, kms.Errorf(kms.CodeAccessDenied, "No.")} {
			got, out := run(line, refusal, wire.NodeWarning{Code: wire.WarningOpenItems, Text: "review items"},
				wire.NodeWarning{Code: wire.WarningNotCompared, Text: "review states"})
			if got != want || strings.Contains(out, "No problem") ||
				line != "health" && strings.Count(out, "! review") != 2 ||
				strings.Contains(out, "role ci") != (refusal == nil && strings.HasPrefix(line, "doctor")) {
				t.Errorf("%s: got %q, want %q:\n%s", line, got, want, out)
			}
		}
	}
}

func TestRejoinAndMergeListOpenItems(t *testing.T) {
	type merge = ceremony.MergeSnapshotAnswer
	missing := []ceremony.Difference{{What: "role", Name: "ci", How: "is gone there"}}
	for name, tt := range map[string]struct {
		merge merge
		want  string
	}{
		"recorded":  {merge{Open: testItems, Missing: missing}, "open-item accept"},
		"truncated": {merge{Open: testItems[:1], OthersOpen: 3, Missing: missing}, "and 3 more"},
		"complete":  {merge{}, ""},
	} {
		tt.merge.Merged = true
		n := &node{answers: map[*kms.Operation]any{
			kms.OpStageSnapshot: &kms.Empty{}, kms.OpMergeSnapshot: &tt.merge,
			kms.OpRejoinSite: &ceremony.RejoinSiteAnswer{Done: true, Threshold: 2, Merges: []merge{tt.merge}}}}
		for _, line := range []string{"rejoin", "snapshot merge --repeat-revocations " + testBackup} {
			code, out, problem := lockstep(t, serve(t, n), "one\ntwo\n", strings.Fields("operator "+line+" --yes")...)
			if code != 0 || !strings.Contains(out, tt.want) || strings.Contains(out, "open-item") != (tt.want != "") ||
				strings.Count(out, "role ci") != len(tt.merge.Missing) || n.itemBatches() != nil {
				t.Errorf("%s, %s: %d %s%s", name, line, code, out, problem)
			}
		}
	}
}
