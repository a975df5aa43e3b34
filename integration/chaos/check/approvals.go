package check

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Approvals is the history of a run with two-person approval. An item is something that can be destroyed, such as
// "key-1". Approving an item also approves its parts, such as the version "secret-2/1".
type Approvals struct {
	Required      int
	Signatures    []Signature
	Cancellations []ItemEvent // acknowledged cancellations of scheduled deletions
	Losses        []ItemEvent // acknowledged destructions, and items that were found missing
	Uses          []ItemEvent // acknowledged changes that each need their own approval, in order
}

// Signature records that an approver's key signed a request, whether or not the cluster received it.
type Signature struct {
	Request, Approver, Item string
	At                      time.Duration
}

// ItemEvent is something that was observed about an item.
type ItemEvent struct {
	Item, Evidence string
	At             time.Duration
}

// approvalsFor counts the requests that were approved for an event's item at its time.
func (h *History) approvalsFor(e ItemEvent) (approved int) {
	signers := map[string][]string{}
	for _, s := range h.Approvals.Signatures {
		if s.At > e.At || !strings.HasPrefix(e.Item+"/", s.Item+"/") || h.voided(s, e.At) ||
			slices.Contains(signers[s.Request], s.Approver) {
			continue
		}
		signers[s.Request] = append(signers[s.Request], s.Approver)
		if len(signers[s.Request]) == h.Approvals.Required {
			approved++
		}
	}
	return approved
}

// voided reports whether the signed deletion was cancelled. During a failover, that may not bind the other site.
func (h *History) voided(s Signature, now time.Duration) bool {
	return slices.ContainsFunc(h.Approvals.Cancellations, func(c ItemEvent) bool {
		forked := func(f Failover) bool { return f.CompleteAt <= c.At && c.At <= f.Retired }
		return c.Item == s.Item && s.At < c.At && c.At < now && !slices.ContainsFunc(h.Failovers, forked)
	})
}

func (h *History) findUnapprovedLoss() string {
	for _, e := range h.Approvals.Losses {
		if h.approvalsFor(e) == 0 {
			return fmt.Sprintf("at %.4f %s is lost without approval: %s", e.At.Seconds(), e.Item, e.Evidence)
		}
	}
	return ""
}

func (h *History) findReusedApproval() string {
	uses := map[string]int{}
	for _, e := range h.Approvals.Uses {
		uses[e.Item]++
		if approved := h.approvalsFor(e); approved < uses[e.Item] {
			return fmt.Sprintf("at %.4f %s has %d uses for %d approvals: %s", e.At.Seconds(), e.Item, uses[e.Item],
				approved, e.Evidence)
		}
	}
	return ""
}
