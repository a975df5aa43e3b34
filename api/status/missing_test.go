package status

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/kms"
)

func voters(names ...string) (all []kms.Member) {
	for _, name := range names {
		all = append(all, kms.Member{Name: name, APIAddr: "https://" + name, Voter: true, Healthy: true})
	}
	return all
}

func checks(findings []kms.Finding) string {
	var all []string
	for _, f := range findings {
		all = append(all, f.Check)
	}
	return strings.Join(all, " ")
}

// judgeWithFailingNode evaluates two nodes: one with this health, and one at https://b that fails with this error.
func judgeWithFailingNode(h *wire.HealthAnswer, failure string) *Report {
	r := &Report{Nodes: []*Reported{
		{Node: Node{Addr: "https://balancer", Health: h}}, {Node: Node{Addr: "https://b", Error: failure}}}}
	r.Judge(time.Unix(1, 0))
	return r
}

func TestAdviceForMissingNodes(t *testing.T) {
	const expired = "tls: failed to verify certificate: x509: certificate has expired or is not yet valid"
	led := &wire.HealthAnswer{Initialized: true, LeaderName: "c"}
	for name, tt := range map[string]struct {
		health             *wire.HealthAnswer
		failure, want, not string
	}{
		"a leader":  {led, "refused", "operator remove", "failover"},
		"no leader": {&wire.HealthAnswer{Initialized: true}, "refused", "operator failover", "remove"},
		"sealed, alone": {&wire.HealthAnswer{Initialized: true, Sealed: true}, "refused",
			"operator failover", "remove"},
		"forming":   {&wire.HealthAnswer{}, "refused", "keep their data", "failover"},
		"no answer": {nil, "refused", "keep their data", "remove"},
		"expired":   {led, expired, "cert renew", "remove"},
	} {
		got := fmt.Sprint(judgeWithFailingNode(tt.health, tt.failure).rendered())
		if !strings.Contains(got, tt.want) || strings.Contains(got, tt.not) {
			t.Errorf("%s: want %q and not %q in %s", name, tt.want, tt.not, got)
		}
	}
	r, members := &Report{}, voters("a", "b")
	members[1].Healthy = false
	r.JudgeMembers(members)
	if checks(r.rendered()) != "bearing" || strings.Contains(r.rendered()[0].Advice, "allow") {
		t.Errorf("without a majority: %v", r.rendered())
	}
}

func TestUnaskedMembers(t *testing.T) {
	r := judgeWithFailingNode(&wire.HealthAnswer{Name: "a", Initialized: true, Leader: true, Sealed: true}, "refused")
	members := voters("a", "b", "c", "d", "e")
	members[0].Sealed, members[1].Healthy, members[2].Healthy, members[3].Sealed = true, false, false, true
	r.JudgeUnasked(members)
	if checks(r.rendered()) != "sealed unreachable unwell sealed" {
		t.Errorf("%v", r.rendered())
	}
}

// A leader learns only after a while that it has lost its majority.
func TestNoRemovalIsAdvisedWhileMostNodesAreSilent(t *testing.T) {
	leader := &wire.HealthAnswer{Initialized: true, Leader: true, CanWrite: true}
	r := &Report{Nodes: []*Reported{
		{Node: Node{Health: leader}}, {Node: Node{Error: "refused"}}, {Node: Node{Error: "refused"}}}}
	r.Judge(time.Unix(1, 0))
	if got := fmt.Sprint(r.rendered()); strings.Contains(got, "remove") || !strings.Contains(got, "keep their data") {
		t.Error(got)
	}
}

func TestAdviceForACertificateThatANodeWarnsOf(t *testing.T) {
	for warning, renew := range map[wire.WarningCode]bool{wire.WarningCertificateExpiry: true,
		wire.WarningTLSReload: false} {
		r := &Report{Nodes: []*Reported{{Node: Node{Health: warnedOf(warning)}}}}
		r.Judge(time.Unix(1, 0))
		if checks(r.rendered()) != "told" || strings.Contains(r.rendered()[0].Advice, "cert renew") != renew {
			t.Errorf("%s: %v", warning, r.rendered())
		}
	}
}
