package status

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/kms"
)

// causesOf judges the nodes at https://a, https://b and so on. Each is a health response, or the text of an error.
func causesOf(members []kms.Member, nodes ...any) []kms.Finding {
	r := new(Report)
	for i, state := range nodes {
		name := string(rune('a' + i))
		n := Node{Addr: "https://" + name}
		if h, ok := state.(wire.HealthAnswer); ok {
			h.Name = name
			n.Health = &h
		} else {
			n.Error = state.(string)
			n.Proxied = strings.Contains(n.Error, "through the proxy")
		}
		r.Nodes = append(r.Nodes, &Reported{Node: n})
	}

	r.Judge(time.Unix(1, 0))
	if members != nil {
		r.JudgeUnasked(members)
		r.JudgeMembers(members)
	}
	return steps(r.Findings)
}

func wantNextStep(t *testing.T, name string, got []kms.Finding, want, not string) {
	t.Helper()
	if len(got) == 0 || !strings.Contains(got[0].Advice, want) || strings.Contains(fmt.Sprint(got), not) {
		t.Errorf("%s: got %v, want %q first and no %q", name, got, want, not)
	}
}

var ledByB = wire.HealthAnswer{Initialized: true, LeaderName: "b", CanWrite: true, CanServeCrypto: true}

func TestEmptyNodeWithAClusterOfItsOwn(t *testing.T) {
	own := wire.HealthAnswer{Reason: "not_initialized", Leader: true, LeaderName: "a", Members: 1, Voters: 1}
	joining := wire.HealthAnswer{Reason: "not_initialized", LeaderName: "b"}
	alone := wire.HealthAnswer{Initialized: true, Reason: "no_lease", Members: 3, Voters: 3}
	leader := ledByB
	leader.Leader = true

	wantNextStep(t, "beside a cluster", causesOf(nil, own, leader, ledByB), "to its peers setting", "election")
	wantNextStep(t, "joining", causesOf(nil, joining, leader, ledByB), "automatically", "of its own")
	wantNextStep(t, "no majority", causesOf(nil, own, alone, "refused"), "reconnect https://c", "operator remove")
	wantNextStep(t, "no node has data", causesOf(nil, own, "refused", "refused"), "another node may", "aside")
}

func TestAddressOfARemovedNode(t *testing.T) {
	removed := wire.HealthAnswer{Initialized: true, Sealed: true, Reason: "sealed",
		Warnings: &[]wire.NodeWarning{{Code: wire.WarningMembership, Text: "removed"}}}
	const setProfile = "lockstep profile set PROFILE"
	const update = setProfile + " --addr https://a,https://b'"
	two := voters("a", "b")

	wantNextStep(t, "stopped", causesOf(two, ledByB, ledByB, "refused"), update, "operator remove")
	wantNextStep(t, "running", causesOf(two, ledByB, ledByB, removed), update, "unseal")
	wantNextStep(t, "most are gone", causesOf(two, ledByB, ledByB, "x", "x", "x"), update, "recovery")
	wantNextStep(t, "a member", causesOf(voters("a", "b", "c"), ledByB, ledByB, "refused"), "remove c", setProfile)
	one := ledByB
	one.Members = 2
	wantNextStep(t, "no credentials", causesOf(nil, one, one, "refused"), update, "operator remove")
	wantNextStep(t, "no credentials, a member", causesOf(nil, one, "refused"), "operator remove", setProfile)
	wantNextStep(t, "a member is silent", causesOf(two, ledByB, "refused", removed), "message", setProfile)
}

func TestFirstNodeOfAGrownCluster(t *testing.T) {
	first := ledByB
	first.ListsNoPeers = true

	got := causesOf(nil, first, ledByB, ledByB)
	wantNextStep(t, "grown", got, "add the other nodes to peers", "b has no")
	if len(got) != 1 || !isReminder(got[0]) {
		t.Errorf("got %v, want one reminder", got)
	}
}

func TestQuarantinedNodeWithoutDataDirectory(t *testing.T) {
	behind := wire.HealthAnswer{Initialized: true, Reason: "quarantined",
		Warnings: &[]wire.NodeWarning{{Code: wire.WarningDataDirMissing, Text: "its directory is gone"}}}

	if got := causesOf(nil, behind, ledByB, ledByB); !strings.Contains(fmt.Sprint(got), "a: its directory is gone") {
		t.Errorf("got %v, want the missing directory", got)
	}
}

func TestAdviceForAProxy(t *testing.T) {
	const note = " (through the proxy p:3128 in HTTPS_PROXY; to connect directly, add the node's host to NO_PROXY)"

	wantNextStep(t, "all", causesOf(nil, "timeout"+note, "timeout"+note), "NO_PROXY", "recovery")
	wantNextStep(t, "one", causesOf(nil, ledByB, ledByB, "Forbidden"+note), "NO_PROXY", "remove")
	wantNextStep(t, "a node is down", causesOf(nil, ledByB, ledByB, "Bad Gateway"+note), "start the node", "allows")
}
