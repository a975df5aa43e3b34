package main

import (
	"context"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/api/sys"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

func twoSites(leading string, switching bool) *kms.SitesAnswer {
	answer := &kms.SitesAnswer{Switching: switching, Sites: []kms.Site{
		{Name: "a", Nodes: []string{"node-0"}, Up: 1, BoundSeconds: 60},
		{Name: "b", Nodes: []string{"node-1"}, Up: 1, BoundSeconds: 259200, BehindEntries: 2}}}
	for i := range answer.Sites {
		if s := &answer.Sites[i]; s.Name == leading {
			s.Leads, s.Critical, s.Voters, answer.Leader = true, true, 1, s.Nodes[0]
		}
	}
	return answer
}

func TestMembersAtASiteThatIsCutOff(t *testing.T) {
	n := &node{members: &kms.MembersAnswer{Members: []kms.Member{
		{Name: "x", Site: "b", Healthy: true, Standby: true}, {Name: "y", Site: "b", Voter: true, Replica: true}}}}
	_, stdout, _ := lockstep(t, serve(t, n), "", "operator", "members")
	const want = "x b - no no no yes 0 - standby y b - yes no ? ? 0 - -"
	if !strings.HasSuffix(strings.Join(strings.Fields(stdout), " "), want) {
		t.Error(stdout)
	}
}

func TestSiteCommands(t *testing.T) {
	refuse := func(op *kms.Operation, code kms.Code) *node {
		return &node{refuse: map[*kms.Operation]error{op: kms.Errorf(code, "No.")}}
	}
	listing := func(answers ...any) *node { return &node{pages: map[*kms.Operation][]any{kms.OpListSites: answers}} }
	for name, tt := range map[string]struct {
		node *node
		args string
		code int
		want string
	}{
		"the votes still move after the leader has": {listing(twoSites("b", true), twoSites("b", false)),
			"switchover b", 0,
			"node-0.\nVoters: 0 at site a, 1 at site b. The leader is node-1.\nSite b is the voting"},
		"too slow":      {&node{}, "switchover b --within 1ms", 1, "continues in the background"},
		"may not watch": {refuse(kms.OpListSites, kms.CodeAccessDenied), "switchover b", 1, "the switch has begun"},
		"swapped":       {&node{}, "bound 3d b", 2, "from 1s to 7d"},
		"no sites":      {listing(&kms.SitesAnswer{}), "status", 0, "No node has a site."},
		"no leader":     {listing(twoSites("", false)), "status", 0, "site failover SITE --unseal"},
	} {
		code, stdout, stderr := lockstep(t, serve(t, tt.node), "", strings.Fields("operator site "+tt.args)...)
		if code != tt.code || !strings.Contains(stderr+stdout, tt.want) {
			t.Errorf("%s: %d %q %q", name, code, stdout, stderr)
		}
	}
}

func TestSlipsWithSitesAreRefused(t *testing.T) {
	for args, want := range map[string]string{
		"seal --site b":           "--addr",
		"seal --site b --cluster": "--addr",
		"replace x y --within 5s": "operator promote y",
	} {
		n := &node{members: &kms.MembersAnswer{Members: []kms.Member{
			{Name: "x", Site: "b", Voter: true}, {Name: "y", Site: "a", Standby: true}}}}
		code, _, stderr := lockstep(t, serve(t, n), "", strings.Fields("operator "+args)...)
		if code == 0 || !strings.Contains(stderr, want) {
			t.Errorf("%s: %d %q", args, code, stderr)
		}
	}
}

// Failover implements sys.Node. Real nodes test the failover, in package integration.
func (n *node) Failover(context.Context, sys.Caller, *ceremony.FailoverRequest) (*ceremony.FailoverAnswer, error) {
	return nil, kms.Errorf(kms.CodeNotFound, "No node has a site.")
}
