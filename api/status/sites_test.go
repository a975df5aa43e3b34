package status

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/kms"
)

func TestFindingsAboutSites(t *testing.T) {
	type nodes = []*wire.HealthAnswer
	now, until, y := time.Unix(0, 0), time.Unix(7200, 0), []string{"y"}
	leader := &wire.HealthAnswer{Name: "x", Site: "a", Initialized: true, Leader: true, CanWrite: true}
	// A replica never stands for election, so it may go on naming its last leader.
	cut := &wire.HealthAnswer{Name: "y", Site: "b", Initialized: true, CanServeCrypto: true, CutOff: true,
		ServesForSeconds: 604000, Reason: "no_quorum", LeaderName: "x",
		Warnings: &[]wire.NodeWarning{{Code: wire.WarningCutOff, Text: "this node is cut off from the leader"}}}
	ended := &wire.HealthAnswer{Name: "y", Site: "b", Initialized: true, Reason: "no_lease"}
	old := &wire.HealthAnswer{Name: "y", Site: "b", Initialized: true, Sealed: true, Reason: "quarantined"}
	with := func(b kms.Site) *kms.SitesAnswer {
		b.Name = "b"
		return &kms.SitesAnswer{Leader: "x", Sites: []kms.Site{{Name: "a", Up: 3, Critical: true}, b}}
	}
	for name, tt := range map[string]struct {
		nodes        nodes
		sites        *kms.SitesAnswer
		checks, want string
	}{
		"healthy":       {nodes{leader}, with(kms.Site{BehindEntries: 3, BehindSeconds: 1}), "", ""},
		"behind":        {nodes{leader}, with(kms.Site{BehindEntries: 1, BehindSeconds: 90}), "site_behind", "1m30s"},
		"one node down": {nodes{leader, nil}, with(kms.Site{Up: 2}), "unreachable", "operator remove"},
		"just lost":     {nodes{leader, nil}, with(kms.Site{}), "unreachable", "keep their data"},
		"away": {nodes{leader, nil}, with(kms.Site{Away: true, ServesUntil: &until}),
			"unreachable site_away", "another 2h"},
		"no identity": {nodes{leader, nil}, nil, "unreachable", "keep their data"},
		"cut off":     {nodes{cut, nil}, nil, "unreachable cut_off no_quorum no_leader", "another 6d23h"},
		"both sides":  {nodes{leader, cut}, nil, "cut_off", "Do not restart"},
		"bound ended": {nodes{ended}, nil, "no_lease no_leader", "site failover"},
		"only one site": {nodes{ended}, &kms.SitesAnswer{Sites: []kms.Site{{Name: "b"}}},
			"no_lease no_leader", "site failover"},
		"unfenced": {nodes{leader, nil}, with(kms.Site{LeftBehind: y, Unfenced: y}),
			"unreachable unfenced left_behind", "operator remove"},
		"two clusters": {nodes{leader, {Name: "y", Site: "b", Initialized: true, Leader: true}}, nil,
			"leaders", "has taken over"},
		"returned":        {nodes{leader, old}, with(kms.Site{LeftBehind: y}), "left_behind", "site rejoin"},
		"at the old site": {nodes{old}, nil, "quarantined", "site rejoin"},
		"the old site runs": {nodes{
			{Name: "x", Site: "a", Initialized: true, Leader: true, Epoch: 1, AppliedIndex: 9999},
			{Name: "y", Site: "b", Initialized: true, Leader: true, Epoch: 2}}, nil, "superseded", "x was left behind"},
		"rebuilt": {nodes{{Site: "a", Reason: "not_initialized"}}, nil, "not_initialized", "joins automatically"},
		"new": {nodes{{Site: "a", Reason: "not_initialized", LeaderName: "x"}}, nil,
			"not_initialized", "operator init"},
		"unfinished": {nodes{leader}, &kms.SitesAnswer{Unplaced: y, Switching: true},
			"unplaced switching", "y has no site"},
	} {
		r := &Report{Sites: tt.sites}
		for _, h := range tt.nodes {
			r.Nodes = append(r.Nodes, &Reported{Node: Node{Health: h}})
		}
		r.Judge(now)
		got := fmt.Sprint(r.rendered())
		if checks(r.rendered()) != tt.checks || !strings.Contains(got, tt.want) {
			t.Errorf("%s: want %q and %q in %s", name, tt.checks, tt.want, got)
		}
		for _, harmful := range []string{"operator remove", "operator recover", "operator init"} {
			if harmful != tt.want && strings.Contains(got, harmful) {
				t.Errorf("%s: %s", name, got)
			}
		}
	}
}

func TestASiteThatIsCutOffDoesNotJudgeTheVoters(t *testing.T) {
	r := &Report{Sites: &kms.SitesAnswer{}}
	r.JudgeMembers([]kms.Member{{Name: "x", Site: "a", Voter: true}})
	if len(r.rendered()) > 0 {
		t.Error(r.rendered())
	}
}

func TestVotesAfterASwitchoverAreNoProblem(t *testing.T) {
	r, members := &Report{}, voters("x", "y", "z")
	members[0].Replica, members[0].Site = true, "b"
	r.JudgeMembers(append(members, kms.Member{Name: "w", Site: "a", Standby: true}))
	if len(r.rendered()) > 0 {
		t.Error(r.rendered())
	}
}

func TestNodesWithoutASiteGiveNoAssurance(t *testing.T) {
	said := SiteTolerance(&kms.SitesAnswer{Sites: []kms.Site{{Name: "b"}}, Unplaced: []string{"x"}})
	if !strings.Contains(said, "may depend") {
		t.Error(said)
	}
}

func TestSiteThatDoesNotServeDoesNotFollow(t *testing.T) {
	for want, s := range map[string]kms.Site{"sealed": {Sealed: 3}, "not well": {},
		"past its bound": {Up: 3, PastBound: 3}, "follows": {Up: 3, PastBound: 1}} {
		r := &Report{Sites: &kms.SitesAnswer{Leader: "x", Sites: []kms.Site{s}}}
		r.JudgeSites(time.Now())
		if got := SiteState(r.Sites, s); got != want || len(r.rendered()) != min(s.PastBound, 1) {
			t.Errorf("%+v is %q: %v", s, got, r.rendered())
		}
	}
}
