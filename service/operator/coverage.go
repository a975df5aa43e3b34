package operator

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/audit/chain"
	"github.com/lockstep-kms/lockstep/audit/index"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// coverage returns the parts of a search's period for which records are known to be missing.
func coverage(r *gate.Request, q *index.Query, found []eventsAnswer, silent int) *kms.AuditCoverage {
	account, err := r.View.Account(r.Scope.Account)
	if err != nil {
		return nil
	}
	// A node's anchor outlives its membership, and is renewed every minute until then.
	anchors, err := r.View.AuditAnchors()
	lastSeen := map[string]int64{}
	for _, a := range anchors {
		clear(a.Seed)
		lastSeen[a.Node] = a.Signed + time.Minute.Milliseconds()
	}
	if err != nil {
		return nil
	}
	// No record that the caller may see is older than its account. The operator account is as old as the cluster.
	return &kms.AuditCoverage{Gaps: gapsSince(max(q.From, account.Created), found, silent, lastSeen)}
}

func gapsSince(since int64, found []eventsAnswer, silent int, lastSeen map[string]int64) []kms.AuditGap {
	gaps := []kms.AuditGap{}
	add := func(node, reason string, from, to int64) {
		if to > since {
			gaps = append(gaps, kms.AuditGap{Node: node, Reason: reason, Since: kms.When(from), Until: kms.When(to)})
		}
	}
	departed := map[string]int64{}
	for _, a := range found {
		for node, at := range cmp.Or(a.Page.Coverage, &index.Coverage{}).Departed {
			departed[node] = max(departed[node], at)
		}
	}
	for anchor, at := range lastSeen {
		if node, _, replaced := strings.Cut(anchor, chain.FormerSeparator); replaced && departed[node] == 0 {
			departed[node] = at
		}
	}
	absent := maps.Clone(departed)
	for node, at := range lastSeen {
		if strings.Contains(node, chain.FormerSeparator) {
			continue
		}
		if departed[node] < at-time.Minute.Milliseconds() { // No removal is recorded after the last anchor.
			absent[node] = at
		}
	}
	begins := int64(math.MaxInt64)
	for _, a := range found {
		delete(absent, a.Node)
		c := a.Page.Coverage
		if c == nil {
			gaps = append(gaps, kms.AuditGap{Node: a.Node, Reason: kms.AuditGapUnchecked})
			begins = 0
			continue
		}
		begins = min(begins, c.Begins)
		if len(c.Gaps) > 0 && c.Gaps[0].From == 0 {
			begins = 0 // That gap says it already.
		} else if departed[a.Node] != 0 { // A node that was merely added has no earlier records.
			add(a.Node, kms.AuditGapMissing, 0, c.Begins)
		}
		for _, g := range c.Gaps {
			add(a.Node, kms.AuditGapMissing, g.From, g.To)
		}
	}
	if silent == 0 { // Otherwise an absent node may only be down, and may have the oldest records.
		for node, at := range absent {
			add(node, kms.AuditGapRemoved, 0, at)
		}
		add("", kms.AuditGapMissing, 0, begins) // The state is older than every node, as after a restore.
	}
	slices.SortStableFunc(gaps, func(a, b kms.AuditGap) int { return cmp.Compare(a.Node, b.Node) })
	return gaps
}
