package chaos

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster"
)

// consensusActions returns the actions that a schedule of consensus can name: the faults of machines and links, and an
// operator who calls the nodes directly.
func consensusActions() map[string]action {
	all := map[string]action{
		"transfer": orderInBackground("transfer", func(ctx context.Context, b *BareNode, n *node) error {
			_, err := b.TransferLeadership(ctx, n.name)
			return err
		}),
		"demote": takeVote(orderInBackground("demote", func(ctx context.Context, b *BareNode, n *node) error {
			_, err := b.SetVote(ctx, n.name, false)
			return err
		})),
		"promote": orderInBackground("promote", func(ctx context.Context, b *BareNode, n *node) error {
			_, err := b.SetVote(ctx, n.name, true)
			return err
		}),
		"remove": takeVote(orderInBackground("remove", func(ctx context.Context, b *BareNode, n *node) error {
			n.removals.Add(1)
			_, err := b.Remove(ctx, n.name)
			return err
		})),
		"switchover": withSites(switchBareNodes), "failover": withSites(failBareNodesOver),
		"bulk": writeBulk, "mend": mendBareNodes, "mend-others": mendOthers,
		"image-all": imageAll, revertStep: revertOthers, "pause-leader": pauseLeader,
	}
	shared := []string{"find-leader", "stop", "kill", "power-cut", "torn-write", "kill-at-vote", "start",
		"freeze", "thaw", "cut", "deafen", "mute", "cut-link", "split", "delay", "loss", "heal", "reset", "storm",
		"calm", "bandwidth", "write-time", "disk-stalls", "disk-slow", "disk-hang", "disk-low", "disk-full",
		"disk-fail", "disk-repair", "image", "empty", "old-copy", "old-image", "flip", "clock-jump", "clock-drift",
		"clock-repair", "distance", "cut-site", "lose-site"}
	for name, do := range actions {
		if slices.Contains(shared, name) {
			all[name] = do
		}
	}
	return all
}

const orderTimeout = 5 * time.Second

// orderInBackground returns an action that gives an order about the step's node to any member.
func orderInBackground(what string, order func(context.Context, *BareNode, *node) error) action {
	return func(r *run, n *node, _ int) error {
		asked := pick(r.rng, r.members()...)
		return r.inBackground(what, func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, orderTimeout)
			defer cancel()
			return r.onBareNode(asked, func(b *BareNode) error { return order(ctx, b, n) })
		})
	}
}

// takeVote limits an action to nodes whose vote the cluster can spare.
func takeVote(do action) action {
	return func(r *run, n *node, amount int) error {
		if !r.tryMarkLost(n) {
			return errSkip
		}
		return do(r, n, amount)
	}
}

// allowBareNode lets a removed node join again. key is the fingerprint that its message names, or "".
func allowBareNode(r *run, n *node, key string) error {
	return orderInBackground("allow", func(ctx context.Context, b *BareNode, n *node) error {
		if key != "" {
			_, err := b.AdmitCertificateKey(ctx, n.name, key)
			return err
		}
		_, err := b.Allow(ctx, n.name)
		return err
	})(r, n, 0)
}

// writeBulk writes the step's amount of KiB, in records of the largest size.
func writeBulk(r *run, n *node, kib int) error {
	return r.inBackground("bulk", func(ctx context.Context) (err error) {
		for range kib << 10 / fsm.MaxBody {
			err = errors.Join(err, r.writeRecord(ctx, n, fsm.MaxBody))
		}
		return err
	})
}

// mendBareNodes ends all faults. The users pause meanwhile, because a slow node may never catch up with them.
func mendBareNodes(r *run, _ *node, _ int) error {
	if r.reversion != nil {
		return errSkip
	}

	r.users.stop()
	defer r.users.do(r.useRecords)
	return r.healAll()
}

// mendOthers ends all faults except those of n. The other nodes have lost nothing, so they must go on without it.
// The users stop for good.
func mendOthers(r *run, n *node, _ int) error {
	others := where(r.members(), func(m *node) bool { return m != n })
	if len(r.lostNodes) > 0 || r.hasSites() || r.reversion != nil {
		return errSkip
	}
	r.users.stop() // Further writes could free a node that is stuck.
	err := r.setLinks(Link{}, func(from, to *node) bool { return from != n && to != n })
	for _, m := range others {
		err = errors.Join(err, m.repair())
	}
	if err := errors.Join(err, calm(r, nil, 0)); err != nil {
		return err
	}
	return r.awaitRecords("going on without "+n.name, others)
}

func switchBareNodes(r *run, n *node, _ int) error {
	r.sites.voting = append(r.sites.voting, n.site)
	return orderInBackground("switchover", func(ctx context.Context, b *BareNode, n *node) error {
		_, err := b.Switchover(ctx, n.site)
		return err
	})(r, n, 0)
}

// failBareNodesOver lets n's site take over. The first attempt meets the faults that are in force. Those within the
// site then end, and the failover is repeated until the site writes.
func failBareNodesOver(r *run, n *node, _ int) error {
	if !r.stranded(n.site) || len(r.leftBehind()) > 0 {
		return errSkip
	}
	here, elsewhere := r.divide(n.site)
	for _, m := range r.members() {
		m.votes, m.leftBehind = m.site == n.site, m.site != n.site
		r.lostNodes[m] = true // A survivor may have entries that the furthest log lacks.
	}
	r.sites.voting = []string{n.site}
	r.fork(elsewhere, nil)
	ask := func(ctx context.Context, survivors []string) error {
		ctx, cancel := context.WithTimeout(ctx, 3*orderTimeout)
		defer cancel()
		return r.onBareNode(pick(r.rng, here...), func(b *BareNode) error {
			q := &cluster.FailoverRequest{Site: n.site, Survivors: survivors}
			a, err := b.Failover(ctx, q, func([]byte) error { return nil })
			r.tracef("operator: failover: %+v, %v", a, err)
			return err
		})
	}
	_ = ask(context.Background(), names(here))
	err := r.setLinks(Link{}, func(from, to *node) bool { return from.site == n.site && to.site == n.site })
	for _, m := range here {
		err = errors.Join(err, m.repair())
	}
	if err := errors.Join(err, calm(r, nil, 0)); err != nil {
		return err
	}
	r.count("site failed-over")
	return r.retryUntilOK("taking over", func(ctx context.Context) error {
		m := pick(r.rng, here...)
		if err := r.writeRecord(ctx, m, 1); err != nil {
			// A survivor that has quarantined itself cannot take part again, and its vote may be missing.
			return errors.Join(err, ask(ctx, nil))
		}
		return r.onBareNode(m, func(b *BareNode) error {
			for _, s := range b.SitesSeen().Sites { // A survivor that was restarting is left behind too.
				for _, late := range here {
					late.leftBehind = late.leftBehind || slices.Contains(s.LeftBehind, late.name)
					late.votes = !late.leftBehind
				}
			}
			r.fork(r.leftBehind(), b.lacks)
			return nil
		})
	})
}

// fork notes the beginning or the end of a failover. At the end, lost selects the writes that it did not keep.
func (r *run) fork(leftBehind []*node, lost func(id string) bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.records.forks++
	r.records.leftBehind = leftBehind
	if lost != nil {
		r.records.acknowledged = slices.DeleteFunc(r.records.acknowledged, lost)
	}
}
