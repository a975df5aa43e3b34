package chaos

import (
	"context"
	"errors"
	"os"
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/integration/chaos/check"
	"github.com/lockstep-kms/lockstep/server/offline"
)

// directoryCopy is a copy of a node's data directory, taken while that node was fully up to date.
type directoryCopy struct {
	source    *node
	files     Files
	name      string // identifies the copy in the operations recorded for package check
	startedAt time.Duration
}

func (r *run) others(n *node) []*node {
	return slices.DeleteFunc(r.members(), func(m *node) bool { return m == n })
}

// loseMajority wipes all disks but one, while the remaining node is fully up to date. The recovery must therefore lose
// nothing.
func loseMajority(r *run, n *node, _ int) error {
	r.users.stop()
	if err := r.healAll(); err != nil {
		return err
	}
	defer r.users.start()
	return errors.Join(r.halt(Kill, r.others(n)...), r.wipe(r.others(n)))
}

func copyDirectory(r *run, n *node, _ int) error {
	if !r.isAtNewestLevel() {
		return errSkip
	}
	return r.withUsersPaused(func() (err error) {
		c := &directoryCopy{source: n, name: "copy " + r.users.uniqueString(), startedAt: r.now()}
		if err := r.healAll(); err != nil {
			return err
		}
		if !n.member.Load() {
			return errSkip
		}
		c.files, err = n.Image()
		r.abandoned.copies = append(r.abandoned.copies, c)
		r.record(&check.Op{Verb: check.Backup, Value: c.name, Outcome: check.Done, Begin: c.startedAt})
		return err
	})
}

// recoverCarelessly returns an action that recovers the cluster from the latest copy of a data directory, although the
// nodes' own directories are newer. If the step's amount is 0, the nodes' directories are moved aside and kept, as the
// manual instructs. A higher amount simulates a disaster: the directories are lost, and the recovery starts that many
// days later.
func recoverCarelessly(how mistake) action {
	if how == forgotDryRun {
		return recoverNeedlessly
	}
	return func(r *run, _ *node, days int) error {
		c := fromLast(r.abandoned.copies, 0)
		if _, can := r.world.(Simulation); c == nil || !can && (days > 0 || how == interrupted) {
			return errSkip
		}
		return r.withUsersPaused(func() error {
			if err := r.healAll(); err != nil {
				return err
			}
			if !c.source.member.Load() || c.source.replica {
				return errSkip
			}
			begin := r.now()
			if err := r.giveUpDirectories(c, days); err != nil {
				return err
			}
			err := errors.Join(c.files.Put(c.source.dataDir()), r.recoverFrom(c.source, how))
			if err == nil {
				r.count("history recovered")
				err = r.healAll()
			}
			r.recordRestore(c.name, begin)
			return err
		})
	}
}

func (r *run) giveUpDirectories(c *directoryCopy, days int) error {
	err := r.halt(pick(r.rng, Stop, Kill, PowerCut), r.members()...)
	if days > 0 {
		r.recordDisaster(c.startedAt)
		r.sleep(time.Duration(days) * day)
	} else {
		for _, n := range r.members() {
			err = errors.Join(err, r.setAside(n))
		}
	}
	return errors.Join(err, r.wipe(r.members()))
}

// recoverFrom runs 'operator recover'. If the command is interrupted, it is run again, as the manual instructs.
func (r *run) recoverFrom(n *node, how mistake) error {
	recover := func() error {
		_, _, err := offline.Recover(n.dataDir(), true)
		r.tracef("operator: recover %s: %v", n.name, err)
		return err
	}
	switch how {
	case twice:
		if err := recover(); err != nil {
			return err
		}
	case interrupted:
		if r.world.(Simulation).Interrupt(n.index, 1+r.rng.IntN(8), recover) == nil {
			return nil
		}
	}
	r.countMistake("recover", how)
	return recover()
}

// recoverNeedlessly simulates an operator who tries 'operator recover' on one stopped node of a healthy cluster, and
// forgets --dry-run.
func recoverNeedlessly(r *run, n *node, _ int) error {
	if err := r.healAll(); err != nil {
		return err
	}
	if !n.member.Load() || n.replica || !r.allUpgraded() || !r.tryMarkLost(n) {
		return errSkip
	}
	n.keptDown = true
	other := r.others(n)[0]
	err := errors.Join(r.halt(Stop, n), r.retryUntilOK("going on without the node", func(ctx context.Context) error {
		return r.users.touch(ctx, other)
	}))
	if err != nil {
		return err
	}
	return errors.Join(r.recoverFrom(n, forgotDryRun), r.healAll())
}

// setAside keeps a copy of a stopped node's directory for a later merge.
func (r *run) setAside(n *node) error {
	files, err := ReadFiles(n.dataDir())
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp(r.certDir, "aside-")
	if err != nil {
		return err
	}
	r.abandoned.sources = append(r.abandoned.sources, &mergeSource{dir: dir})
	return files.Put(dir)
}
