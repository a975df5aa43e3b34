package statuscmd

import (
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/api/status"
	"github.com/lockstep-kms/lockstep/kms"
)

func TestReasonsToWait(t *testing.T) {
	for _, tt := range []struct {
		voters         int
		change         func(c *status.Node)
		counted, known string // the reason without and with the list of members
	}{
		{3, func(*status.Node) {}, "", ""},
		{2, func(*status.Node) {}, "fewer than three", "fewer than three"},
		{3, func(c *status.Node) { c.Health = nil }, "2 of 3 members", "c is not responding"},
		{3, func(c *status.Node) { c.Health.Name = "a" }, "2 of 3 members", "c is not responding"},
		{3, func(c *status.Node) { c.LeftBehind = true }, "2 of 3 members", "c is not responding"},
		{3, func(c *status.Node) { c.Health.CanServeCrypto = false },
			"c is not fully available", "c is not fully available"},
		{3, func(c *status.Node) { c.Health.CanWrite = false }, "c is not fully available", "c is not fully available"},
		{3, func(c *status.Node) { c.Health.Votes = false }, "2 of 3 voters", "2 of 3 voters"},
	} {
		var nodes []status.Node
		var members []kms.Member
		for i, name := range []string{"a", "b", "c"} {
			nodes = append(nodes, status.Node{Health: &client.Health{Name: name, CanServeCrypto: true, CanWrite: true,
				Members: 3, Voters: tt.voters, Votes: i < tt.voters}})
			members = append(members, kms.Member{Name: name, Voter: i < tt.voters, Healthy: true})
		}
		tt.change(&nodes[2])
		for i, want := range []string{tt.counted, tt.known} {
			got := strings.Join(reasonsToWait(nodes, [][]kms.Member{nil, members}[i]), "; ")
			if (got == "") != (want == "") || !strings.Contains(got, want) {
				t.Errorf("got %q, want %q", got, want)
			}
		}
	}
}
