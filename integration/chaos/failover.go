package chaos

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/chaos/check"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

const (
	surveyTime    = 2 * time.Second  // A failover waits this long for nodes that do not respond.
	takeoverLimit = time.Minute      // Changes must be possible this long after the command.
	fenceLimit    = 15 * time.Second // A node that was left behind must refuse this long after the links are back.
)

// askFailover sends a request for a failover to n.
func (r *run) askFailover(ctx context.Context, n *node, h shareHolders,
	q ceremony.FailoverRequest) (a *ceremony.FailoverAnswer, _ error) {
	c, err := client.New(client.Config{Addrs: []string{n.api}, HTTP: r.http, Attempts: 1, Timeout: takeoverLimit})
	if err != nil {
		return nil, err
	}
	err = h(func(shares []kms.SensitiveString) (err error) {
		q.KeyShares = shares
		q.Site = r.apiName(q.Site)
		a, err = c.FailoverSite(ctx, q)
		return err
	})
	r.tracef("operator: failover to %s at %s: %+v, %v", q.Site, n.name, a, err)
	return a, err
}

// wrongTakeover records a failover that must not have happened. Its error ends the run.
func (r *run) wrongTakeover(format string, args ...any) error {
	r.withLock(func(h *check.History) { h.WrongTakeover = fmt.Sprintf(format, args...) })
	return errors.New("the run ends at a wrong takeover")
}

// drill rehearses a failover. If it moved a vote or granted a lease, the duties or checkSiteVotes would show that.
func drill(r *run, n *node, _ int) error {
	q := ceremony.FailoverRequest{Site: n.site, Drill: true}
	switch a, err := r.askFailover(context.Background(), n, r.withCorrectShares, q); {
	case err != nil && !r.sites.calm:
		return errSkip
	case err != nil:
		return err
	case a.Done || r.sites.calm && a.Refusal == "":
		return r.wrongTakeover("a drill at %s is answered with %+v", n.name, a)
	}
	return nil
}

// failover returns an action that asks the step's node to take over for its site.
func failover(how mistake) action {
	return withSites(func(r *run, n *node, ms int) error {
		switch {
		case how == forgotDryRun, how == outOfOrder:
			return r.failoverBesideLeader(n, how, time.Duration(ms)*time.Millisecond)
		case n.keptDown || !r.stranded(n.site) || len(r.leftBehind()) > 0:
			return errSkip
		case how == wrongShares:
			return r.expectRefusal(n, n.site, how)
		case how == wrongSite:
			_, elsewhere := r.divide(n.site)
			return r.expectRefusal(n, pick(r.rng, elsewhere[0].site, "nowhere"), how)
		}
		return r.takeOver(n, how)
	})
}

func (r *run) expectRefusal(n *node, site string, how mistake) error {
	calls, err := r.perform("failover", how, n, func(ctx context.Context, h shareHolders) error {
		_, err := r.askFailover(ctx, n, h, ceremony.FailoverRequest{Site: site})
		return err
	})
	if calls.any(check.Done) {
		return r.wrongTakeover("%s accepts the slip failover-%s for the site %s", n.name, how, site)
	}
	return err
}

// failoverBesideLeader asks for a failover while another site leads. If the mistake is outOfOrder, only one node of n's
// site has heard the leader for the given time, and that is not n.
func (r *run) failoverBesideLeader(n *node, how mistake, after time.Duration) error {
	if err := r.calmDown(); err != nil {
		return err
	}
	here, elsewhere := r.divide(n.site)
	neighbors := where(here, func(m *node) bool { return m != n })
	if !r.haveMajority(elsewhere) || how == outOfOrder && len(neighbors) == 0 {
		return errSkip
	}
	if how == outOfOrder {
		r.sites.calm = false
		spared, border := linksOf(pick(r.rng, neighbors...)), borderOf(n.site)
		err := r.setLinks(Link{Cut: true}, func(from, to *node) bool { return border(from, to) && !spared(from, to) })
		if err := errors.Join(err, r.runFor(after), r.awaitChange("going on", elsewhere[0])); err != nil {
			return err
		}
	}
	return r.expectRefusal(n, n.site, how)
}

// takeover is one failover, with all its attempts.
type takeover struct {
	*run
	site      string
	survivors []*node
	fork      int // the index in check.History.Failovers
}

// takeOver ends the faults within n's site, except that nodes which the schedule keeps down stay down. It then repeats
// the failover until changes are possible.
func (r *run) takeOver(n *node, how mistake) error {
	here, _ := r.divide(n.site)
	t := &takeover{run: r, site: n.site, survivors: where(here, func(m *node) bool { return !m.keptDown })}
	err := r.setLinks(Link{}, func(from, to *node) bool { return from.site == n.site && to.site == n.site })
	for _, m := range here {
		if err = errors.Join(err, m.Freeze(false), m.Disk(DiskHealthy)); m.keptDown {
			err = errors.Join(err, r.awaitDown(m))
		}
	}
	if err != nil {
		return err
	}
	begin := r.now()
	t.recordFork(len(t.survivors) == len(here) && !r.unnamed()) // Rotations wait only for named sites.
	do := t.at(n)
	if how == atTwoNodes {
		other := t.survivors[(slices.Index(t.survivors, n)+1)%len(t.survivors)]
		do = together(do, t.at(other), time.Duration(r.rng.IntN(pick(r.rng, 1, 10, 500)))*time.Millisecond)
	}
	calls, err := r.perform("failover", how, n, do)
	if err == nil && !calls.any(check.Done) {
		err = r.retryUntilOK("repeating the failover", t.repeat)
	}
	if err == nil {
		err = r.awaitChange("changing after the failover", n)
	}
	if r.count("site failed-over"); err == nil && r.now()-begin > takeoverLimit {
		return fmt.Errorf("changes were possible only after %v", r.now()-begin)
	}
	if err != nil {
		return err
	}
	return r.encryptAfterFailover(n)
}

func (t *takeover) recordFork(wholeSite bool) {
	for _, n := range t.members() {
		n.votes = slices.Contains(t.survivors, n)
		n.leftBehind = !n.votes
	}
	t.abandoned.everRestored = true
	if !t.unnamed() {
		t.sites.voting = []string{t.site}
	}
	f := check.Failover{Begin: t.now(), CompleteAt: t.sites.wholeAt, LeftBehind: names(t.leftBehind()),
		Retired: check.Never, WholeSite: wholeSite, AwayAfter: t.sites.awayAfter,
		NewKeysArrive: t.sites.acknowledgesAtTwo && strings.Count(t.schedule.Sites, "+") == 1}
	t.withLock(func(h *check.History) { t.fork, h.Failovers = len(h.Failovers), append(h.Failovers, f) })
}

// at returns the command that asks n. It names the survivors, as the command line does after its drill.
func (t *takeover) at(n *node) command {
	return func(ctx context.Context, h shareHolders) error {
		a, err := t.askFailover(ctx, n, h, ceremony.FailoverRequest{Site: t.site, Survivors: names(t.survivors)})
		if err != nil {
			return err
		}
		t.withLock(func(h *check.History) {
			// A repeated command may speak of the history that the first one began.
			if f, at := &h.Failovers[t.fork], a.CompleteAt.Sub(t.startTime); at <= f.Begin {
				f.CompleteAt = max(f.CompleteAt, at)
			}
		})
		return nil
	}
}

// repeat asks again, at any survivor. A refusal is as good as a success if an earlier attempt has brought a leader.
func (t *takeover) repeat(ctx context.Context) error {
	n := pick(t.rng, t.survivors...)
	err := t.at(n)(ctx, t.withCorrectShares)
	if codeOf(err) == kms.CodeConflict && t.users.touch(ctx, n) == nil {
		t.count("site failed-over-unanswered")
		return nil
	}
	return err
}

// together returns a command that runs two commands, the second after a lag. It succeeds if either does.
func together(first, second command, lag time.Duration) command {
	return func(ctx context.Context, h shareHolders) error {
		done := make(chan error, 1)
		time.AfterFunc(lag, func() { done <- second(ctx, h) })
		if one, other := first(ctx, h), <-done; one != nil && other != nil {
			return errors.Join(one, other)
		}
		return nil
	}
}

func (r *run) leftBehind() []*node {
	return where(r.members(), func(n *node) bool { return n.leftBehind })
}

// takeBackOldSite waits until the nodes that a failover left behind say so, and then lets them join anew. They must be
// running, with their links.
func (r *run) takeBackOldSite() error {
	old := r.leftBehind()
	if len(old) == 0 {
		return nil
	}
	if err := r.awaitFence(old); err != nil {
		return err
	}
	return r.retire(old)
}

// awaitFence waits until the nodes say that they were left behind.
func (r *run) awaitFence(old []*node) error {
	unaware := func(n *node) bool { h := n.health.Load(); return h == nil || h.Reason != "quarantined" }
	for _, n := range old {
		r.impose(n, check.Fenced, r.now()+fenceLimit, check.Never)
	}
	err := r.retryUntilOK("fencing the old site", func(context.Context) error {
		if some := where(old, unaware); len(some) > 0 {
			return fmt.Errorf("%v are not quarantined", names(some))
		}
		return nil
	})
	if err != nil {
		return err
	}
	for _, n := range old {
		r.impose(n, check.Fenced, r.now(), check.Never)
	}
	r.count("site fenced")
	return r.runFor(pollInterval)
}

// rebuild lets the nodes that were left behind join anew, before they have heard of the failover.
func rebuild(r *run, _ *node, _ int) error {
	if len(r.leftBehind()) == 0 {
		return errSkip
	}
	if err := r.retire(r.leftBehind()); err != nil {
		return err
	}
	return r.healAll()
}

// retire stops the nodes that were left behind, and moves their directories aside for a merge. It ends all faults.
func (r *run) retire(old []*node) (err error) {
	survivor := r.survivor()
	for _, n := range old {
		n.keptDown, err = true, errors.Join(err, n.Disk(DiskHealthy))
	}
	err = errors.Join(err, r.halt(Stop, old...), r.runFor(pollInterval)) // Their last responses are on the way.
	all := r.endOldHistory()
	err = errors.Join(err, r.copySavedStates(old...))
	for _, n := range old {
		n.leftBehind, err = false, errors.Join(err, r.setAside(n), os.RemoveAll(n.dataDir()))
		r.abandoned.retired = append(r.abandoned.retired, n.name)
	}
	if err := errors.Join(err, r.repair(), r.superviseNodes()); err != nil {
		return err
	}
	return r.decryptBeforeMerge(survivor, all)
}

// endOldHistory records that no more responses come from it. It returns the ciphertexts of the rotated or new keys.
func (r *run) endOldHistory() (all []ciphertext) {
	r.sites.spares = nil
	r.sites.revoked = nil
	r.endDuties(r.now(), anyDuty)
	r.withLock(func(h *check.History) {
		h.Failovers[len(h.Failovers)-1].Retired = r.now()
		all = slices.DeleteFunc(slices.Clone(r.users.ciphertexts), func(c ciphertext) bool { return !c.byRoot })
	})
	return all
}

// decryptBeforeMerge asks a survivor for the ciphertexts before any merge can hide a loss.
func (r *run) decryptBeforeMerge(survivor *node, all []ciphertext) error {
	return r.retryUntilOK("decrypting before the merge", func(ctx context.Context) error {
		verdicts, err := r.users.decryptEach(ctx, survivor, all)
		for _, d := range verdicts {
			if r.users.recordDecryption(d); d.WrongResult != "" {
				r.count("site ciphertext-needs-merge")
			}
		}
		return err
	})
}
