package check

import (
	"fmt"
	"math"
	"slices"
	"time"
)

// defaultBound is the revocation bound until an operator sets another. No run sets a longer one, except for sites.
const defaultBound = time.Minute

// findUseAfterRevocation describes a successful use of a revoked permission, or returns "" if there is none. A use
// counts only if it began after the revocationDeadline. It is ignored if the permission may have been granted again or
// restored.
func (h *History) findUseAfterRevocation() string {
	objects := byObject(h.Ops)
	for _, use := range h.Ops {
		if use.Verb != Use || use.Outcome != Done {
			continue
		}
		right := objects[use.Object]
		for _, revoked := range right {
			if revoked.Verb != Write || revoked.Value != Revoked || revoked.Outcome != Done || use.Begin <= revoked.End {
				continue
			}
			regranted := slices.ContainsFunc(right, func(o Op) bool {
				return (o.Verb == Restore || o.Verb == Write && o.Value == Granted) && o.latest() >= revoked.Begin && o.Begin <= use.End
			})
			if regranted || h.separated(revoked, use) {
				continue
			}
			if from := h.RevocationDeadline(revoked, use.Node); use.Begin > from {
				return fmt.Sprintf("a revocation that binds from %.4f on is not honoured:\n  %v\n  %v", from.Seconds(), revoked, use)
			}
		}
	}
	return ""
}

// revocationDeadline returns the time from which every node must honor a revocation. That is when the last lease from
// before the revocation ends. The parameter bounds lists the operations that changed the revocation bound. A lower
// bound shortens a node's lease only once the node learns of the change. The old bound therefore still counts, unless
// the operator used wait=all. Where no bound is set, a lease ends by fallbackEnd.
func revocationDeadline(revoked Op, bounds []Op, fallbackEnd time.Duration) time.Duration {
	from := revoked.End
	if revoked.WaitAll {
		return from
	}
	for _, set := range append([]Op{{Verb: Write}}, bounds...) {
		if set.Verb != Write && set.Verb != Restore || set.Begin > revoked.End {
			continue
		}
		lease, err := time.ParseDuration(set.Value)
		if err != nil { // The default applies at the start and after a restore.
			lease = defaultBound
		}
		lease += lease / 1000 // Allow for a clock that runs slow.
		end := revoked.End + lease
		if err != nil {
			end = min(end, fallbackEnd)
		}
		for _, next := range bounds {
			switch {
			case next.Verb != Write || next.Outcome != Done || next.Begin <= set.latest() || next.End > revoked.Begin:
			case next.WaitAll:
				end = 0
			default:
				end = min(end, next.End+lease)
			}
		}
		from = max(from, end)
	}
	return from
}

// RevocationDeadline returns the time from which a node must honor a revocation, according to the history so far.
func (h *History) RevocationDeadline(revoked Op, node string) time.Duration {
	from := revocationDeadline(revoked, h.changesOfBound(Bound), math.MaxInt64)
	if site := h.Sites[node]; site != "" {
		return revocationDeadline(revoked, h.changesOfBound(SiteBound(site)), from)
	}
	return from
}

func (h *History) changesOfBound(object string) (changes []Op) {
	for _, o := range h.Ops {
		if o.Outcome == Failed || o.Object != object && o.Verb != Restore {
			continue
		}
		for _, f := range h.Failovers {
			if o.End > f.CompleteAt && o.Begin < f.Retired { // Only one of the two histories may have the change.
				o.Outcome = Unknown
			}
		}
		changes = append(changes, o)
	}
	return changes
}

// CountedUse is a successful use of a secret id or token that has a limited number of them.
type CountedUse struct {
	Name, Node string
	Limit      int
	At         time.Duration
}

// findUseBeyondLimit counts the uses of all histories together, so no restore or failover excuses one.
func (h *History) findUseBeyondLimit() string {
	uses := map[string]int{}
	for _, u := range h.CountedUses {
		if uses[u.Name]++; uses[u.Name] > u.Limit {
			return fmt.Sprintf("at %.4f %s honours %s, whose %d uses are spent", u.At.Seconds(), u.Node, u.Name,
				u.Limit)
		}
	}
	return ""
}
