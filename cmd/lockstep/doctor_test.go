package main

import (
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/status"
	"github.com/lockstep-kms/lockstep/api/sys"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/operatorcmd"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/statuscmd"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

var quoted = regexp.MustCompile(`'lockstep ([^']+)'`)

// Every command that the doctor advises exists and accepts the given flags and arguments.
func TestAdviceCanBeTyped(t *testing.T) {
	seen, all := 0, map[string]string{}
	for i, k := range status.Kinds {
		f := k.With()
		f.Args = map[string]string{"rejoin": "lockstep operator site rejoin SITE", "give_up": "--give-up a",
			"addr_flag": ""}
		all[fmt.Sprint(k.Check, " ", i)] = f.Advice() + status.Steps([]status.Finding{f})[0].Advice
	}
	for _, end := range operatorcmd.DestructionAdvice {
		all["destruction, "+end.What] = end.Advice
	}
	for check, advice := range all {
		for _, line := range quoted.FindAllStringSubmatch(advice, -1) {
			seen++
			if err := validateCommandLine(line[1], true); err != nil {
				t.Errorf("%s: %s: %v", check, line[0], err)
			}
		}
	}
	remedies := 0
	for _, l := range limits.All {
		for _, line := range quoted.FindAllStringSubmatch(l.Remedy, -1) {
			remedies++
			if err := validateCommandLine(line[1], false); err != nil {
				t.Errorf("%s: %s: %v", l.Name, line[0], err)
			}
		}
	}
	if seen < 10 || remedies < 10 {
		t.Errorf("only %d commands were found in advice, and %d in remedies", seen, remedies)
	}
}

// There is advice for every reason that a node can be unhealthy.
func TestReasonsHaveAdvice(t *testing.T) {
	page, err := os.ReadFile("../../docs/operations/troubleshooting.md")
	if err != nil {
		t.Fatal(err)
	}
	_, table, _ := strings.Cut(string(page), "| reason | what it means | what to do |")
	table, _, _ = strings.Cut(table, "\n\n")
	reasons := regexp.MustCompile("(?m)^\\| `(\\w+)` \\|").FindAllStringSubmatch(table, -1)
	for _, r := range reasons {
		if status.ReasonAdvice(r[1]) == "" {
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
	if code != 0 || !strings.Contains(stdout, "not everything could be checked.\n3 nodes vote: 1 node may fail.\n") {
		t.Errorf("%d %q %q", code, stdout, stderr)
	}
	n.members.Members[2].Voter, n.members.Members[2].Demoted = false, true
	code, stdout, stderr = lockstep(t, env, "", "doctor")
	if code != 1 || !strings.Contains(stdout, "'lockstep operator promote node-2'") ||
		stderr != "lockstep: problems found: 1\n" {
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
	if code != 1 || !strings.Contains(stdout, "! nodes that cannot read all of their audit files: 1\n") ||
		!strings.Contains(stdout, "! nobody has submitted a key share since 2025-01-02\n") ||
		!strings.Contains(stdout,
			"! a rekey has been in progress since 1970-01-01, and nobody has confirmed receipt of share 2, 3\n") {
		t.Errorf("%d %q", code, stdout)
	}
	if code, _, _ := lockstep(t, env, "", "doctor", "--data-dir", t.TempDir()); code != 1 {
		t.Errorf("an empty directory: %d", code)
	}
}

// Open items of the checklist are always shown, and fail the command only with --production.
func TestDoctorForProduction(t *testing.T) {
	n := &node{members: &kms.MembersAnswer{}}
	for _, name := range []string{"node-0", "node-1", "node-2"} {
		n.members.Members = append(n.members.Members, kms.Member{Name: name, Voter: true, Healthy: true})
	}
	well := sys.Health{Name: "node-0", Initialized: true, CanServeCrypto: true, CanWrite: true, Leader: true}
	n.forming = slices.Repeat([]sys.Health{well}, 10)
	env := serve(t, n)
	for want, line := range []string{"doctor", "doctor --production"} {
		code, stdout, stderr := lockstep(t, env, "", strings.Fields(line)...)
		if code != want || !strings.Contains(stdout, []string{"- ", "! "}[want]+"node-0: no backups are scheduled") {
			t.Errorf("%s: %d %q %q", line, code, stdout, stderr)
		}
	}
}

func TestDoctorSaysWhenItCouldNotLook(t *testing.T) {
	for _, hidden := range [][]string{nil, {"votes"}} {
		var out strings.Builder
		printDiagnosis(&out, &statuscmd.Diagnosis{Hidden: hidden})
		if strings.Contains(out.String(), "No action is needed") != (hidden == nil) {
			t.Errorf("with %q hidden: %s", hidden, &out)
		}
	}
}

// With one of five voters down, there is no warning about the majority.
func TestDoctorAndStatusThroughOneAddress(t *testing.T) {
	n := &node{members: &kms.MembersAnswer{}}
	for _, name := range []string{"node-0", "node-1", "node-2", "node-3", "node-4"} {
		n.members.Members = append(n.members.Members, kms.Member{Name: name, Voter: true, Healthy: name != "node-4"})
	}
	well := sys.Health{Name: "node-0", Initialized: true, CanServeCrypto: true, CanWrite: true, Leader: true}
	n.forming = slices.Repeat([]sys.Health{well}, 10)
	env := serve(t, n)
	for command, want := range map[string]int{"status": 0, "doctor": 1} {
		code, stdout, stderr := lockstep(t, env, "", command)
		if code != want || !strings.Contains(stdout, "! node-4 is unhealthy") ||
			strings.Contains(stdout, "Only these") {
			t.Errorf("%s: %d %q %q", command, code, stdout, stderr)
		}
	}
	n.refuse = map[*kms.Operation]error{kms.OpReadMembers: kms.Errorf(kms.CodeUnauthenticated, "No.")}
	if code, stdout, _ := lockstep(t, env, "", "status"); code != 0 || !strings.Contains(stdout, "may be down") {
		t.Errorf("without the right to list members: %d %q", code, stdout)
	}
}

func TestDoctorSaysThatItCouldNotSeeAutoUnsealKeys(t *testing.T) {
	n := &node{members: &kms.MembersAnswer{Members: []kms.Member{{Name: "node-0", Voter: true, Healthy: true}}}}
	n.refuse = map[*kms.Operation]error{kms.OpGetAutoUnseal: kms.Errorf(kms.CodeAccessDenied, "No.")}
	_, stdout, _ := lockstep(t, serve(t, n), "", "doctor")
	if !strings.Contains(stdout, "? not checked: auto-unseal keys") {
		t.Error(stdout)
	}
}

// Whichever call fails, doctor lists its error or its subject. The calls are those that doctor is seen to make.
func TestDoctorListsEveryFailedCall(t *testing.T) {
	run := func(refused *kms.Operation) (*node, string) {
		n := &node{members: &kms.MembersAnswer{Members: []kms.Member{{Name: "node-0", Voter: true, Healthy: true}}}}
		n.refuse = map[*kms.Operation]error{refused: kms.Errorf(kms.CodeAccessDenied, "Refused by the test.")}
		_, stdout, _ := lockstep(t, serve(t, n), "", "doctor", "-o", "json")
		var d statuscmd.Diagnosis
		if err := json.Unmarshal([]byte(stdout), &d); err != nil {
			t.Fatal(err)
		}
		return n, strings.Join(d.Hidden, "\n")
	}
	n, _ := run(nil)
	if len(n.calls) < 6 {
		t.Fatalf("only %d calls", len(n.calls))
	}
	for _, call := range n.calls {
		want := "Refused by the test."
		if call.Operation == kms.OpListAccounts {
			want = "in other accounts"
		}
		if _, hidden := run(call.Operation); !strings.Contains(hidden, want) {
			t.Errorf("%s fails silently:\n%s", call.Operation.Name, hidden)
		}
	}
}
