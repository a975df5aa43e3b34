package schedule

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"math"
	"strings"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// maxHeldListed is the maximum number of held deletions that the response to a release lists.
const maxHeldListed = 1000

// Bind adds the operations that release held deletions.
func Bind(t *gate.Table) {
	t.Handlers[kms.OpRelease] = gate.Admin(nil, release, gate.AuditResponse(releaseAudit))
}

func releaseAudit(_ *gate.Request, a *ceremony.ReleaseAnswer) []audit.Pair {
	return []audit.Pair{audit.Bool("released", a.Released), audit.Int("held", int64(a.Held)),
		audit.Int("passed", int64(a.Passed)), audit.Int("aheadSeconds", a.AheadSeconds)}
}

// release lets all held deletions proceed, on an operator's request. If wrong clocks have put the cluster's timestamps
// far in the future, the same transaction sets the cluster's time back to the voters' clocks. If the release would
// destroy keys whose date has passed, the request must confirm their destruction.
func release(ctx context.Context, caller *gate.Request, q *ceremony.ReleaseRequest) (any, uint64, error) {
	r, err := caller.Background(ctx)
	if err != nil {
		return nil, 0, err
	}
	defer r.Release()
	var a *ceremony.ReleaseAnswer
	_, err = r.Commit(ctx, func() (*gate.Change, error) {
		now := r.LogNow()
		a = describeHeldDeletions(r, r.Node.Seen(r.View.State()), now)
		if q.HoldDeletions && !q.DryRun {
			return planHold(r, now, a)
		}
		if a.Released = !q.DryRun && (a.Passed == 0 || q.Destroy || q.Agreed == a.List); !a.Released {
			return nil, nil
		}
		return planRelease(r.View.State(), now, a), nil
	})
	if err != nil {
		return nil, 0, err
	}
	a.Paused = new(r.View.State().Held())
	if q.DryRun || !q.HoldDeletions {
		a.Warnings = reasonsToHold(r.View.State(), r.Cluster.Sites(ctx).Sites)
	}
	return a, r.View.Index(), nil
}

// reasonsToHold returns a warning for each place that may have a cancellation which the cluster lacks.
func reasonsToHold(v *fsm.View, sites []kms.Site) (warnings []string) {
	for _, s := range sites {
		if len(s.Unmerged) > 0 {
			warnings = append(warnings, fmt.Sprintf("The changes on %s are not merged, and may include cancelled "+
				"deletions. 'lockstep doctor' shows how to merge them.", strings.Join(s.Unmerged, ", ")))
		}
	}
	v.Ascend(fsm.KindOpenItem, "", func(fsm.ID, fsm.Record) bool {
		warnings = append(warnings, "A rejoin left open items (changes awaiting review), which may concern "+
			"these deletions. Review them with 'lockstep operator open-item list'.")
		return false
	})
	return warnings
}

// describeHeldDeletions returns a response that lists the deletions and expiries that need an operator's approval at
// the given time.
func describeHeldDeletions(r *gate.Request, clock fsm.Clock, now int64) *ceremony.ReleaseAnswer {
	held := HeldDeletions(r.View, clock, now, math.MaxInt)
	a := &ceremony.ReleaseAnswer{Held: len(held), Now: kms.Time(now)}
	a.Keys = append([]ceremony.HeldKey{}, held[:min(len(held), maxHeldListed)]...)
	list := sha256.New()
	for _, k := range held {
		if k.Passed && !k.NeedsApproval {
			a.Passed++
			fmt.Fprintln(list, k.ARN, k.What, k.Date.UnixMilli())
		}
	}
	if a.Passed > 0 {
		a.List = hex.EncodeToString(list.Sum(nil)[:16])
	}
	if ahead := r.View.LogTime() - now; ahead > fsm.TimeAhead {
		a.AheadSeconds, a.SetBack = ahead/1000, true
	}
	return a
}

func putMark(v *fsm.View, id fsm.ID, body string) fsm.Write {
	return fsm.Write{Kind: fsm.KindRestore, ID: id, Revision: v.NextRevision(fsm.KindRestore, id), Body: []byte(body)}
}

// planHold returns the change that resumes backups and rotations, and holds every pending deletion. It uses the hold of
// a recovery.
func planHold(r *gate.Request, now int64, a *ceremony.ReleaseAnswer) (*gate.Change, error) {
	v := r.View.State()
	clock := r.Node.Seen(v)
	clock.Seen = cmp.Or(clock.Seen, now)
	clock.Recovered = max(clock.Recovered, max(now, v.LogTime())+fsm.BasedAhead)
	*a = *describeHeldDeletions(r, clock, now)
	write, _ := v.PutClock(clock)
	c := &gate.Change{Event: "hold.placed", Writes: []fsm.Write{write}}
	if v.Held() {
		c.Writes = append(c.Writes, putMark(v, fsm.ReleasedID, fsm.ExceptDeletions))
	}
	if a.SetBack {
		c.Writes = append(c.Writes, putMark(v, fsm.SetBackID, "\x00"))
	}
	return c, nil
}

// planRelease returns the change that releases the held deletions that the response describes. It returns nil if there
// is nothing to write.
func planRelease(v *fsm.View, now int64, a *ceremony.ReleaseAnswer) *gate.Change {
	c := &gate.Change{Event: "hold.released"}
	mark := func(id fsm.ID) { c.Writes = append(c.Writes, putMark(v, id, "\x00")) }
	if v.DeletionsHeld() {
		c.Event = "restore.released"
		mark(fsm.ReleasedID)
	} else if a.Held > 0 && v.Clock().Seen == 0 {
		// The cluster stores no fsm.Clock yet. The timestamp of the ReleasedID record then stands in for Clock.Agreed:
		// the operator has approved everything that was due up to that time.
		mark(fsm.ReleasedID)
	}
	if a.SetBack {
		mark(fsm.SetBackID)
	}
	if clock := v.Clock(); clock.Seen > 0 {
		write, _ := v.PutClock(clock.Released(now))
		c.Writes = append(c.Writes, write)
	}
	if len(c.Writes) == 0 {
		return nil
	}
	return c
}
