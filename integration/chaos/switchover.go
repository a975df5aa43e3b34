package chaos

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/integration/chaos/check"
	"github.com/lockstep-kms/lockstep/internal/sitename"
	"github.com/lockstep-kms/lockstep/kms"
)

// switchover returns an action that moves the votes of a whole cluster to the site of the step's node, and waits until
// they are there. Unless the command is interrupted, no call of a user may fail meanwhile.
func switchover(how mistake) action {
	return withSites(func(r *run, n *node, ms int) error {
		if err := r.calmDown(); err != nil {
			return err
		}
		if how == outOfOrder {
			return r.switchToAbsentSite(n.site, time.Duration(ms)*time.Millisecond)
		}
		if how != interrupted {
			for _, m := range r.members() {
				if !slices.Contains(r.sites.briefLeases, m.site) {
					r.impose(m, check.Switching, r.now(), check.Never)
				}
			}
		}
		calls, err := r.askToSwitch(pick(r.rng, r.members()...), n.site, how)
		if err == nil && how == interrupted && calls.any(check.Unknown) {
			return r.runFor(time.Second) // The request may still be on its way when the robot looks at the votes.
		}
		if err != nil || how == interrupted {
			return err
		}
		if err := errors.Join(calls...); err != nil {
			return err
		}
		r.sites.voting = []string{n.site}
		r.count("site switched-over")
		// A call that the last move has stalled must have the time to fail.
		if err := errors.Join(r.retryUntilOK("moving the votes", r.allVote), r.awaitCalls()); err != nil {
			return err
		}
		return r.healAll()
	})
}

func (r *run) calmDown() error {
	if r.sites.calm {
		return nil
	}
	return r.healAll()
}

// awaitCalls waits until the calls at the REST door that are now in progress have ended.
func (r *run) awaitCalls() error {
	now := r.now()
	return r.retryUntilOK("waiting for calls", func(context.Context) (err error) {
		r.withLock(func(*check.History) {
			if slices.ContainsFunc(r.openCalls, func(begin time.Duration) bool { return begin <= now }) {
				err = errors.New("a call has not ended")
			}
		})
		return err
	})
}

// beginSwitchover asks for a switchover whatever faults there are, and does not wait for the votes.
func beginSwitchover(r *run, n *node, _ int) error {
	if len(r.leftBehind()) > 0 {
		return errSkip
	}
	_, err := r.askToSwitch(r.pickHealthyNode(r.rng), n.site, noMistake)
	return err
}

func (r *run) askToSwitch(asked *node, site string, how mistake) (callResults, error) {
	calls, err := r.perform("switchover", how, asked, func(ctx context.Context, _ shareHolders) error {
		_, err := r.users.root.clientFor(asked).SwitchoverSite(ctx, &kms.SwitchoverSiteRequest{Site: site, Yes: true})
		return err
	})
	if calls.any(check.Done) || calls.any(check.Unknown) {
		r.sites.voting = append(r.sites.voting, site)
	}
	return calls, err
}

// switchToAbsentSite cuts a site off, and asks a little later for a switchover to it. Whatever the response, the others
// must keep their majority.
func (r *run) switchToAbsentSite(site string, after time.Duration) error {
	_, elsewhere := r.divide(site)
	if !r.haveMajority(elsewhere) {
		return errSkip
	}
	if err := errors.Join(r.isolate(site, nil), r.runFor(after)); err != nil {
		return err
	}
	_, err := r.askToSwitch(pick(r.rng, elsewhere...), site, outOfOrder)
	return errors.Join(err, r.runFor(1500*time.Millisecond), r.awaitChange("keeping the majority", elsewhere[0]))
}

// checkSiteVotes checks that every member is healthy, and that the votes have come to rest where they were sent.
func (r *run) checkSiteVotes(ctx context.Context, members []kms.Member) error {
	a, err := r.users.root.clientFor(r.nodesByNumber[0]).ListSites(ctx)
	if err != nil {
		return err
	}
	unsettled := func(s kms.Site) bool { return s.Away || len(s.LeftBehind)+len(s.Unfenced) > 0 }
	if a.Switching || a.Leader == "" && !r.unnamed() || slices.ContainsFunc(a.Sites, unsettled) {
		return fmt.Errorf("the sites are %+v", a)
	}
	byName := map[string]kms.Member{}
	for _, m := range members {
		byName[m.Name] = m
	}
	for _, site := range r.sites.voting {
		misplaced := func(n *node) bool {
			m := byName[n.name]
			votes := site == "" && !n.replica || site == n.site && !m.Standby
			return !m.Healthy || m.Site != sitename.Stored(r.apiName(n.site)) || m.Voter != votes
		}
		if !slices.ContainsFunc(r.members(), misplaced) {
			r.sites.voting = []string{site}
			for _, n := range r.members() {
				n.votes = byName[n.name].Voter
			}
			return nil
		}
	}
	return fmt.Errorf("the votes belong at one of %q, and the members are %+v", r.sites.voting, members)
}
