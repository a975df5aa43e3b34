package main

import (
	"encoding/json"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/sys"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/statuscmd"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

func TestDoctorWithoutQuorum(t *testing.T) {
	n := &node{refuse: map[*kms.Operation]error{kms.OpReadMembers: kms.Errorf(kms.CodeNoQuorum, "No leader.")}}
	n.forming = slices.Repeat([]sys.Health{{Name: "node-0", Initialized: true, Reason: "no_lease"}}, 20)
	env := serve(t, n)
	code, out, _ := lockstep(t, env, "", "doctor")
	if code != 1 || !strings.HasPrefix(out, "Next step:\n! no reachable node") || strings.Contains(out, "no_lease") ||
		strings.Count(out, "the cluster is unavailable") != 1 {
		t.Errorf("%d: %s", code, out)
	}
	for _, call := range n.calls {
		if call.Operation != kms.OpReadMembers {
			t.Errorf("%s was called in vain", call.Operation.Name)
		}
	}

	frozen, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer frozen.Close()
	env["LOCKSTEP_ADDR"] += ",http://" + frozen.Addr().String()
	began := time.Now()
	_, out, _ = lockstep(t, env, "", "doctor", "-o", "json", "--timeout", "30s")
	var d statuscmd.Diagnosis
	if err := json.Unmarshal([]byte(out), &d); err != nil || len(d.Findings) != 3 || *d.NextStep != d.Findings[2] ||
		time.Since(began) >= 30*time.Second {
		t.Errorf("%v after %s: %s", err, time.Since(began), out)
	}
}

func TestDoctorAndStatusGiveNoticeWithoutAToken(t *testing.T) {
	n := &node{members: &kms.MembersAnswer{}}
	for _, name := range []string{"node-0", "node-1", "node-2"} {
		n.members.Members = append(n.members.Members, kms.Member{Name: name, Voter: true, Healthy: true})
	}
	n.forming = slices.Repeat([]sys.Health{{Name: "node-0", Initialized: true, CanServeCrypto: true, CanWrite: true,
		Leader: true}}, 10)
	n.answers = map[*kms.Operation]any{kms.OpGetClusterStatus: &kms.ClusterStatusAnswer{
		Unchecked:       []string{"node-2: disk growth: too early"},
		UncheckedTopics: map[string]string{"node-2: disk growth: too early": "disk_growth"},
		Findings:        []kms.Finding{{Check: "space", Text: "node-1: nearly full"}}}}
	env := serve(t, n)
	for _, command := range []string{"status", "doctor"} {
		code, out, _ := lockstep(t, env, "", command)
		if code != 0 || !strings.Contains(out, "! node-1: nearly full") || strings.Contains(out, "No problem") ||
			!strings.Contains(out, "not checked: node-2: disk growth") {
			t.Errorf("%s: %d: %s", command, code, out)
		}
	}
}

func TestUnfinishedDiscardIsReported(t *testing.T) {
	dropped := new(time.Now().Add(-time.Hour))
	for want, d := range map[string]*ceremony.DiscardStatus{
		"finish --discard-old-keyring": {Overdue: true},
		"node-2":                       {DroppedAt: dropped, WaitingFor: []string{"node-2"}},
	} {
		n := &node{answers: map[*kms.Operation]any{kms.OpRekeyStatus: &ceremony.RekeyStatusAnswer{Discard: d}}}
		for _, line := range []string{"doctor", "operator rekey status"} {
			_, out, _ := lockstep(t, serve(t, n), "", strings.Fields(line)...)
			out = strings.Join(strings.Fields(out), " ")
			if !strings.Contains(out, want) || d.Overdue == strings.Contains(out, "node-2") ||
				!strings.Contains(strings.ToLower(out), "keyring") {
				t.Errorf("%s: %s", line, out)
			}
		}
	}
}
