package main

import (
	"encoding/json"
	"maps"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/sys"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/status"
)

var quoted = regexp.MustCompile(`'lockstep ([^']+)'`)

// Every command that the doctor tells people to type is one, with those flags and arguments.
func TestAdviceCanBeTyped(t *testing.T) {
	seen, all := 0, maps.Clone(status.Advice)
	for _, end := range destructionEnds {
		all["destruction, "+end.what] = end.advice
	}
	for check, advice := range all {
		for _, line := range quoted.FindAllStringSubmatch(advice, -1) {
			seen++
			if err := typed(line[1], true); err != nil {
				t.Errorf("%s: %s: %v", check, line[0], err)
			}
		}
	}
	if seen < 10 {
		t.Errorf("only %d commands were found", seen)
	}
}

// Every reason for which a node is not well has an advice.
func TestReasonsHaveAdvice(t *testing.T) {
	page, err := os.ReadFile("../../docs/troubleshooting.md")
	if err != nil {
		t.Fatal(err)
	}
	_, table, _ := strings.Cut(string(page), "| reason | what it means | what to do |")
	table, _, _ = strings.Cut(table, "\n\n")
	reasons := regexp.MustCompile("(?m)^\\| `(\\w+)` \\|").FindAllStringSubmatch(table, -1)
	for _, r := range reasons {
		if status.Advice[r[1]] == "" {
			t.Errorf("%s has no advice", r[1])
		}
	}
	if len(reasons) < 8 {
		t.Errorf("the page has the reasons %q", reasons)
	}
}

func TestDoctor(t *testing.T) {
	n := &node{members: &kms.MembersAnswer{Members: []kms.Member{{Name: "node-0", Voter: true, Healthy: true}, {Name: "node-1", Voter: true, Healthy: true}, {Name: "node-2", Voter: true, Healthy: true}}}}
	well := sys.Health{Name: "node-0", Initialized: true, CanServeCrypto: true, CanWrite: true, Leader: true}
	n.forming = []sys.Health{well, well}
	env := serve(t, n)
	code, stdout, stderr := lockstep(t, env, "", "doctor")
	if code != 0 || !strings.HasPrefix(stdout, "Nothing needs doing.\n3 nodes vote: 1 node may fail.\n") {
		t.Errorf("%d %q %q", code, stdout, stderr)
	}
	n.members.Members[2].Voter, n.members.Members[2].Demoted = false, true
	code, stdout, stderr = lockstep(t, env, "", "doctor")
	if code != 1 || !strings.Contains(stdout, "'lockstep operator promote node-2'") || stderr != "lockstep: things that need doing: 2\n" {
		t.Errorf("%d %q %q", code, stdout, stderr)
	}
	n.members.Members[2].Voter, n.members.Members[2].Demoted = true, false
	given := func(at string) any {
		return &kms.LookupEventsAnswer{Events: []json.RawMessage{json.RawMessage(`{"eventTime":"` + at + `","errorCode":"share_wrong"}`), json.RawMessage(`{"eventTime":"2025-01-02T03:04:05Z"}`)}}
	}
	unreadable := &kms.LookupEventsAnswer{SilentNodes: 1}
	n.pages = map[*kms.Operation][]any{kms.OpLookupEvents: {unreadable, unreadable, given("2026-01-02T03:04:05Z"), &kms.LookupEventsAnswer{}, &kms.LookupEventsAnswer{}, &kms.LookupEventsAnswer{}}}
	n.answers = map[*kms.Operation]any{kms.OpRekeyStatus: &ceremony.RekeyStatusAnswer{Pending: &ceremony.PendingRekey{CreatedAt: time.Unix(1, 0).UTC(), Missing: []int{2, 3}}}}
	code, stdout, _ = lockstep(t, env, "", "doctor")
	if code != 1 || !strings.Contains(stdout, "! nodes that cannot read all of their audit files: 1\n") || !strings.Contains(stdout, "! nobody has given a key share since 2025-01-02\n") ||
		!strings.Contains(stdout, "! a rekey is under way since 1970-01-01, and nobody has proven share 2, 3\n") {
		t.Errorf("%d %q", code, stdout)
	}
	if code, _, _ := lockstep(t, env, "", "doctor", "--data-dir", t.TempDir()); code != 1 {
		t.Errorf("an empty directory: %d", code)
	}
}
