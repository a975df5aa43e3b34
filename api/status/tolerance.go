package status

import (
	"fmt"

	"github.com/lockstep-kms/lockstep/kms"
)

// Tolerance describes how many node failures a cluster can tolerate.
type Tolerance struct {
	Voters  int `json:"voters"`
	Healthy int `json:"healthy_voters"`
	// MayFail is the number of healthy voters that can fail before the cluster stops accepting changes. It is negative
	// if the cluster already accepts none.
	MayFail int `json:"may_fail"`
}

// FaultTolerance computes how many nodes may fail. The parameter without may name one member, which is then treated as
// having no vote.
func FaultTolerance(members []kms.Member, without string) Tolerance {
	var b Tolerance
	for _, m := range members {
		if m.Voter && m.Name != without {
			b.Voters++
			if m.Healthy {
				b.Healthy++
			}
		}
	}
	b.MayFail = b.Healthy - (b.Voters/2 + 1)
	return b
}

// String describes the tolerance in a sentence.
func (b Tolerance) String() string {
	voters := fmt.Sprintf("%d nodes vote", b.Voters)
	if b.Voters == 1 {
		voters = "1 node votes"
	}
	if b.Healthy < b.Voters {
		voters += fmt.Sprintf(", %d of them healthy", b.Healthy)
	}
	switch {
	case b.MayFail < 0:
		return voters + ": no majority, so writes fail."
	case b.MayFail == 0:
		return voters + ": no node may fail."
	case b.MayFail == 1:
		return voters + ": 1 node may fail."
	}
	return fmt.Sprintf("%s: %d nodes may fail.", voters, b.MayFail)
}

// JudgeVoters warns if fewer than three nodes vote. It is for callers that do not run JudgeMembers. Without members, it
// takes the number from the sites or the metrics.
func (r *Report) JudgeVoters(members []kms.Member) {
	voters := r.countVoters(members)
	if risk := kms.FewVotersRisk(voters); risk != "" {
		r.Warn(fewVoters, risk)
	}
}

// countVoters returns 0 if the number is unknown.
func (r *Report) countVoters(members []kms.Member) (voters int) {
	if len(members) > 0 {
		return FaultTolerance(members, "").Voters
	}
	if len(r.sites()) > 0 && len(r.Sites.Unplaced) == 0 {
		for _, s := range r.sites() {
			voters += s.Voters
		}
		return voters
	}
	for _, n := range r.Nodes {
		if n.Health != nil && n.Health.CanWrite && !n.LeftBehind {
			voters = max(voters, int(n.Sample.Sum("lockstep_voters")))
		}
	}
	return voters
}
