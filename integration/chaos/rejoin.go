package chaos

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/chaos/check"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// wayBack is the return of the nodes that one failover left behind, with all its attempts.
type wayBack struct {
	*run
	asked *node
	old   []*node
	named []ceremony.Difference // the missing revocations that the operator was shown; guarded by mu

	accepted bool // whether the operator has accepted open items
}

// onWayBack returns an action for the time after a failover. The operator asks the step's node, if that has survived.
func onWayBack(do func(*wayBack) error) action {
	return withSites(func(r *run, n *node, _ int) error {
		if len(r.leftBehind()) == 0 {
			return errSkip
		}
		if n.leftBehind {
			n = r.survivor()
		}
		return do(&wayBack{run: r, asked: n, old: r.leftBehind()})
	})
}

func (r *run) survivor() *node {
	return where(r.members(), func(n *node) bool { return !n.leftBehind })[0]
}

// rejoin returns an action that ends all faults, makes the mistake, and repeats the rejoin until every node is back.
func rejoin(how mistake) action {
	return onWayBack(func(w *wayBack) error {
		if how == outOfOrder || how == wrongSite {
			if err := w.askInVain(how); err != nil {
				return err
			}
		}
		return w.take(how == hasty, func() error {
			if err := w.reconnect(how != hasty); err != nil {
				return err
			}
			if err := w.begin(how); err != nil {
				return err
			}
			return errors.Join(w.retryUntilOK("doctor", w.checkDoctor), w.finish())
		})
	})
}

// rejoinByHand moves the old directories aside, and merges each with its revocations.
func rejoinByHand(w *wayBack) error {
	return w.take(false, func() error {
		if err := w.retire(w.old); err != nil {
			return err
		}
		for _, s := range w.abandoned.sources[len(w.abandoned.sources)-len(w.old):] {
			if err := w.retryUntilOK("merging by hand", func(ctx context.Context) error {
				w.recordMerge()
				return w.mergeByAdvice(ctx, s, selection{repeating: w.note})
			}); err != nil {
				return err
			}
		}
		return nil
	})
}

// take runs a way back, and then tries the rights that either side has revoked.
func (w *wayBack) take(pause bool, steps func() error) error {
	revoked := w.sites.revoked
	// A deletion of material is repeated by disabling the key, which the users' next import would not undo.
	imported := slices.IndexFunc(w.users.rights, func(r *right) bool { return r.kind == "material" })
	all := func() error {
		if err := steps(); err != nil {
			return err
		}
		if err := w.healAll(); err != nil {
			return err
		}
		return w.retryUntilOK("trying revoked rights", func(ctx context.Context) error {
			if imported >= 0 {
				if err := w.enable(ctx, w.users.rights[imported].key); err != nil {
					return err
				}
			}
			if err := w.recordRetirement(ctx); err != nil {
				return err
			}
			if err := w.closeItems(ctx, revoked); err != nil {
				return err
			}
			return w.tryRevoked(ctx, revoked)
		})
	}
	if pause || imported >= 0 {
		return w.withUsersPaused(all)
	}
	return all()
}

// askInVain names a site that has nothing to rejoin, or asks while the link is still cut.
func (w *wayBack) askInVain(how mistake) error {
	site := w.old[0].site
	if how == wrongSite {
		site = pick(w.rng, w.asked.site, "nowhere")
	}
	reachable := func(n *node) bool {
		return w.apiName(n.site) == w.apiName(site) && !w.links[[2]int{w.asked.index, n.index}].Cut
	}
	if slices.ContainsFunc(w.old, reachable) {
		return nil
	}
	_, err := w.perform("rejoin", how, w.asked, func(ctx context.Context, h shareHolders) error {
		a, err := w.ask(ctx, h, ceremony.RejoinSiteRequest{Site: site, Yes: true})
		if err == nil && how == outOfOrder && len(a.Unfinished) == 0 {
			w.recordMisreport("a rejoin across a cut link is answered with %+v", a)
		}
		return err
	})
	return err
}

// reconnect ends all faults, and with them the old history. Unless it waits until the old nodes have noticed that, the
// users must be paused.
func (w *wayBack) reconnect(wait bool) error {
	w.endDuties(w.now(), anyDuty)
	if err := errors.Join(w.repair(), w.superviseNodes()); err != nil {
		return err
	}
	if !wait {
		w.endOldHistory()
		return nil
	}
	if err := w.awaitFence(w.old); err != nil {
		return err
	}
	// The old nodes keep running, so a call that they took before they noticed could respond after the history's end.
	w.users.stop()
	all := w.endOldHistory()
	if !w.paused {
		w.users.start()
	}
	return w.decryptBeforeMerge(w.asked, all)
}

// begin makes the first attempt, in which the mistake happens.
func (w *wayBack) begin(how mistake) (err error) {
	one := pick(w.rng, w.old...)
	q := ceremony.RejoinSiteRequest{Site: one.site, Yes: how != unconfirmed}
	switch how {
	case noMistake, outOfOrder, wrongSite:
		return nil
	case unconfirmed:
		q.DryRun = w.rng.IntN(2) == 0
	case nodeDown:
		one.keptDown = true
		err = w.halt(pick(w.rng, Stop, Kill, PowerCut), one)
	}
	harmless := how == unconfirmed || how == wrongShares
	victim := w.asked
	if how == interrupted {
		victim = pick(w.rng, w.asked, one)
	}
	_, failed := w.perform("rejoin", how, victim, func(ctx context.Context, h shareHolders) error {
		if !harmless {
			w.recordMerge()
		}
		a, err := w.ask(ctx, h, q)
		if err == nil && (harmless && a.Done || how == nodeDown && len(a.Unfinished) == 0) {
			w.recordMisreport("the slip rejoin-%s is answered with %+v", how, a)
		}
		return err
	})
	one.keptDown = false
	return errors.Join(err, failed, w.runFor(time.Second))
}

// finish repeats the command for each site until nothing is unfinished.
func (w *wayBack) finish() error {
	for _, n := range slices.CompactFunc(slices.Clone(w.old), func(a, b *node) bool { return a.site == b.site }) {
		w.recordMerge()
		q := ceremony.RejoinSiteRequest{Site: n.site, Yes: true}
		if err := w.retryUntilOK("rejoining", func(ctx context.Context) error {
			a, err := w.ask(ctx, w.withCorrectShares, q)
			if err == nil && (!a.Done || len(unsettled(a)) > 0) {
				return errors.Join(fmt.Errorf("unfinished: %v", unsettled(a)), w.keepUnmerged(ctx, a, &q))
			}
			return err
		}); err != nil {
			return err
		}
	}
	for _, n := range w.old {
		n.leftBehind = false
	}
	w.count("site rejoined")
	return nil
}

// unsettled lists the unfinished nodes, and those whose states are kept without failing the rejoin.
func unsettled(a *ceremony.RejoinSiteAnswer) []ceremony.Difference {
	all := slices.Clone(a.Unfinished)
	for _, m := range a.Merges {
		for _, d := range m.Left {
			if d.What == "node" {
				all = append(all, d)
			}
		}
	}
	return all
}

var mergeByName = regexp.MustCompile(`snapshot merge (\S+)', and run this again; --give-up`)

// keepUnmerged follows the advice for a state with objects that come back only by name. It fetches the state for the
// salvage, and gives it up in the next request.
func (w *wayBack) keepUnmerged(ctx context.Context, a *ceremony.RejoinSiteAnswer, q *ceremony.RejoinSiteRequest) error {
	for _, d := range unsettled(a) {
		if strings.Contains(d.How, "has no readable state") && slices.Contains(w.abandoned.retired, d.Name) {
			q.GiveUp = append(q.GiveUp, d.Name) // The salvage has its directory from an earlier failover.
		}
		match := mergeByName.FindStringSubmatch(d.How)
		if match == nil {
			continue
		}
		var content bytes.Buffer
		if err := w.users.root.clientFor(w.asked).SavePreviousState(ctx, match[1], &content); err != nil {
			return err
		}
		w.abandoned.sources = append(w.abandoned.sources, &mergeSource{content: content.Bytes(), former: true})
		for _, other := range unsettled(a) {
			if other == d || strings.Contains(other.How, "beyond those in the log of "+d.Name) {
				q.GiveUp = append(q.GiveUp, other.Name)
			}
		}
		w.count("advice give-up")
	}
	return nil
}

func (w *wayBack) ask(ctx context.Context, h shareHolders, q ceremony.RejoinSiteRequest) (
	a *ceremony.RejoinSiteAnswer, _ error) {
	c, err := client.New(client.Config{Addrs: []string{w.asked.api}, HTTP: w.http, Attempts: 1,
		Timeout: 4 * callTimeout, AccessKeyID: w.users.root.id, SecretAccessKey: w.users.root.secret})
	if err != nil {
		return nil, err
	}
	err = h(func(shares []kms.SensitiveString) (err error) {
		q.KeyShares = shares
		q.Site = w.apiName(q.Site)
		return w.withApproval(ctx, w.asked, "give-up", func() error {
			a, err = c.RejoinSite(ctx, &q)
			return err
		})
	})
	w.tracef("operator: rejoin of %s at %s: %+v, %v", q.Site, w.asked.name, a, err)
	if err == nil && a.Done {
		for i := range a.Merges {
			w.note(&a.Merges[i])
		}
	}
	return a, err
}

func (w *wayBack) note(a *ceremony.MergeSnapshotAnswer) {
	w.withLock(func(*check.History) { w.named = append(w.named, a.Missing...) })
}

// recordMerge records that from now on a merge may add to the users' objects, revoke each right once, and apply the
// old site's description and alias.
func (w *wayBack) recordMerge() {
	w.record(&check.Op{Verb: check.Merge, Outcome: check.Done, Node: w.asked.name, Begin: w.now()})
	possible := []check.Op{{Object: alias, Verb: check.Write}, {Object: alias, Verb: check.Create, Value: w.users.key},
		{Object: alias, Verb: check.Create, Value: w.users.probeKey}}
	for _, r := range w.users.rights {
		possible = append(possible, check.Op{Object: r.kind, Verb: check.Write, Value: check.Revoked})
	}
	w.withLock(func(h *check.History) {
		f := h.Failovers[len(h.Failovers)-1]
		for _, o := range h.Ops {
			if o.Object == description && o.Verb == check.Write && o.End >= f.CompleteAt && o.Begin < f.Retired {
				possible = append(possible, check.Op{Object: description, Verb: check.Write, Value: o.Value})
			}
		}
	})
	for _, o := range possible {
		o.Outcome, o.Node, o.Begin = check.Unknown, w.asked.name, w.now()
		w.record(&o)
	}
}
