package chaos

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/chaos/check"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/transport"
)

var probeCounts = map[check.DutyKind]string{check.WithinBound: "site tried-within-bound",
	check.PastBound: "site tried-past-bound", check.Fenced: "site tried-left-behind"}

// impose gives a node a duty, and tries to decrypt there for as long as the duty lasts.
func (r *run) impose(n *node, kind check.DutyKind, from, to time.Duration) {
	var i int
	r.withLock(func(h *check.History) {
		i, h.Duties = len(h.Duties), append(h.Duties, check.Duty{Node: n.name, Kind: kind, From: from, To: to})
	})
	if kind == check.Switching { // The users' own calls are judged.
		return
	}
	c, q := r.users.root.clientFor(n), &kms.DecryptRequest{CiphertextBlob: r.sites.probe.blob}
	r.watchers.do(func(ctx context.Context) {
		for wait := from - r.now(); transport.Pause(ctx, wait); wait = 2 * pollInterval {
			if r.withLock(func(h *check.History) { to = h.Duties[i].To }); r.now() >= to {
				return
			}
			a := check.Attempt{Node: n.name, Begin: r.now()}
			_, err := r.call(n, func(o ...client.Option) error { _, err := c.Decrypt(ctx, q, o...); return err })
			if a.End = r.now(); err != nil {
				a.Error = err.Error()
			}
			r.withLock(func(h *check.History) { h.Probes = append(h.Probes, a) })
			r.count(probeCounts[kind])
		}
	})
}

func anyDuty(check.Duty) bool { return true }

func (r *run) endDuties(at time.Duration, which func(check.Duty) bool) {
	r.withLock(func(h *check.History) {
		for i, d := range h.Duties {
			if which(d) {
				h.Duties[i].To = min(d.To, at)
			}
		}
	})
}

// harmless lists the actions that are no fault, or that end the duties which they make impossible.
var harmless = []string{"find-leader", "mend", "distance", "bandwidth",
	"site-bound", "away-after", "acknowledge-sites", "rotations",
	"cut-site", "lose-site", "return-site", "drill", "switchover", "failover", "rebuild", "merge", "release",
	"rejoin", "auto-unseal", "backup", "spare-rights", "revoke-spare", "touch-spare", "write-secret",
	"new-key", "rotate-key", "delete-key", "cancel-deletion", "sink", "collector", "resources", "change-metadata",
	"retiring-key", "retire-versions", suspensionsStep, approvalsStep}

// reviewDuties ends the duties that no longer hold after a step, as of the time at which the step began.
func (r *run) reviewDuties(action string, n *node, begin time.Duration) {
	if !r.hasSites() {
		return
	}
	ceremony, how, _ := strings.Cut(action, "-")
	fault := mistake(how) == interrupted || !slices.Contains(harmless, action) && !slices.Contains(harmless, ceremony)
	if r.sites.calm = r.sites.calm && !fault; action == "bound" {
		clear(r.sites.bounds)
	}
	for _, m := range r.members() {
		_, sameBound := r.sites.bounds[m.site]
		inContact := !r.stranded(m.site)
		r.endDuties(begin, func(d check.Duty) bool {
			return d.Node == m.name && (d.Kind == check.PastBound && inContact ||
				d.Kind == check.WithinBound && (fault && m == n || inContact && !sameBound))
		})
	}
}

// isOutage reports whether a call failed because the node could not serve it.
func isOutage(err error) bool {
	// The AWS door refuses a revoked access key with an exception that awsRefusals does not list.
	return !wasDecided(err) && !errors.Is(err, context.Canceled) &&
		!strings.Contains(err.Error(), "UnrecognizedClientException")
}
