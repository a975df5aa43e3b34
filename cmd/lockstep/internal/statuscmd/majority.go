package statuscmd

import (
	"maps"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/api/status"
)

// lostMajority says why the other voters could not elect a leader if one of them were stopped, or returns "". An
// election needs new connections in both directions between the candidate and each of its supporters.
func lostMajority(nodes map[string]*client.Health) string {
	voters := slices.Sorted(maps.Keys(nodes))
	voters = slices.DeleteFunc(voters, func(name string) bool { return !nodes[name].Votes })

	broken := map[[2]string]bool{}
	var faults []string
	for _, name := range voters {
		for _, p := range status.UnreachablePeers(nodes[name]) {
			if slices.Contains(voters, p.Name) {
				broken[[2]string{name, p.Name}] = true
				broken[[2]string{p.Name, name}] = true
				faults = append(faults, name+" "+status.DescribeUnreachable(p))
			}
		}
	}

	needed := slices.DeleteFunc(slices.Clone(voters), func(stopped string) bool {
		return slices.ContainsFunc(voters, func(candidate string) bool {
			supporters := slices.DeleteFunc(slices.Clone(voters), func(v string) bool {
				return v == stopped || broken[[2]string{candidate, v}]
			})
			return candidate != stopped && len(supporters) > len(voters)/2
		})
	})
	if len(needed) == 0 || len(faults) == 0 {
		return ""
	}
	return "stopping " + strings.Join(needed, " or ") + " would cost the majority, because " +
		strings.Join(faults, ", and ")
}
