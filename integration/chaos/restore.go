package chaos

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/chaos/check"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
)

// savedBackup is a backup that the operator has taken.
type savedBackup struct {
	*archive.File
	name      string // identifies the backup in the operations recorded for package check
	startedAt time.Duration
}

func saveBackup(r *run, n *node, _ int) error {
	return r.ceremonyInBackground("backup", func(ctx context.Context) error {
		op := check.Op{Verb: check.Backup, Value: "backup " + r.users.uniqueString()}
		var f *archive.File
		err := r.callOnce(n, &op, func(o ...client.Option) (err error) {
			f, err = r.fetchBackup(ctx, n, o...)
			return err
		})
		if err == nil {
			r.withLock(func(*check.History) { r.backups = append(r.backups, &savedBackup{f, op.Value, op.Begin}) })
		}
		return err
	})
}

// fetchBackup fetches a backup from a node and records the state digest from its manifest.
func (r *run) fetchBackup(ctx context.Context, n *node, o ...client.Option) (*archive.File, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	var content bytes.Buffer
	if err := r.users.root.clientFor(n).SaveSnapshot(ctx, &content, o...); err != nil {
		return nil, err
	}
	f, err := openBackup(content.Bytes())
	if err == nil {
		state := check.State{Node: n.name, Epoch: f.Manifest.Epoch, Index: f.Manifest.Index, Digest: f.Manifest.Digest}
		r.withLock(func(h *check.History) { h.States = append(h.States, state) })
	}
	return f, err
}

func openBackup(content []byte) (*archive.File, error) {
	return archive.Open(bytes.NewReader(content), int64(len(content)))
}

// rollBack restores the last backup into the running cluster. The first attempt runs while the faults are active. If it
// fails, rollBack ends all faults and tries again.
func rollBack(r *run, n *node, _ int) error {
	return r.restoreByManual(func(b *savedBackup) error {
		if r.restore(context.Background(), n, b, r.withCorrectShares, true) == nil {
			return r.runFor(time.Second)
		}
		if err := r.healAll(); err != nil {
			return err
		}
		return r.retryUntilOK("restoring", r.asRoot(func(ctx context.Context) error {
			return r.restore(ctx, r.nodesByNumber[0], b, r.withCorrectShares, true)
		}))
	})
}

// loseAll wipes every disk and then follows docs/operations/recovery.md.
func loseAll(r *run, n *node, _ int) error {
	return r.restoreByManual(func(b *savedBackup) error {
		if err := errors.Join(r.repair(), r.halt(Kill, r.members()...), r.wipe(r.members())); err != nil {
			return err
		}
		r.recordDisaster(b.startedAt)
		return r.retryUntilOK("restoring", func(ctx context.Context) error {
			return r.restore(ctx, n, b, r.withCorrectShares, true)
		})
	})
}

func (r *run) recordDisaster(lastBackup time.Duration) {
	r.withLock(func(h *check.History) {
		h.Disasters = append(h.Disasters, check.Disaster{Backup: lastBackup, End: r.now()})
	})
}

// restoreByManual restores the last backup as the manual instructs, and then reviews and releases the held deletions.
func (r *run) restoreByManual(restore func(*savedBackup) error) error {
	return r.withUsersPaused(func() error {
		b, begin := fromLast(r.backups, 0), r.now()
		if b == nil || !r.allUpgraded() {
			return errSkip
		}
		err := restore(b)
		if err == nil {
			err = r.healAll()
		}
		if r.recordRestore(b.name, begin); err != nil {
			return err
		}
		return errors.Join(r.retryUntilOK("setting the bound", r.resetBound),
			r.retryUntilOK("releasing", r.reviewAndRelease))
	})
}

// recordRestore records that the cluster has returned to the state of a backup.
func (r *run) recordRestore(name string, begin time.Duration) {
	r.record(&check.Op{Verb: check.Restore, Value: name, Outcome: check.Done, Begin: begin})
	r.abandoned.everRestored = true
	r.sites.acknowledgesAtTwo = false
	r.sites.spares = nil
	r.sites.revoked = nil
	clear(r.sites.bounds)
}

// resetBound sets the revocation bound again, because package check does not know the bound's value after a restore.
func (r *run) resetBound(ctx context.Context) error {
	return r.users.setBound(ctx, r.rng, r.users.bound, true)
}

// errNotConfirmed is the error of a ceremony that stopped at its confirmation prompt.
var errNotConfirmed = kms.Errorf(kms.CodeDryRun, "The operator was asked, and did not agree.")

// restore does the same as 'operator snapshot restore', with or without --yes.
func (r *run) restore(ctx context.Context, n *node, b *savedBackup, h shareHolders, yes bool) error {
	return r.withApproval(ctx, n, "rollback", func() error { return r.restoreOnce(ctx, n, b, h, yes) })
}

func (r *run) restoreOnce(ctx context.Context, n *node, b *savedBackup, h shareHolders, yes bool) (err error) {
	defer func() { r.tracef("operator: restore of %s: %v", b.name, err) }()
	c := r.users.root.clientFor(n)
	_ = c.RekeyCancel(ctx) // Cancel any rekey that is in progress.
	stage, err := stageBackup(ctx, c, b.File)
	if err != nil {
		return err
	}
	return h(func(shares []kms.SensitiveString) error {
		a, err := c.RestoreSnapshot(ctx, &ceremony.RestoreSnapshotRequest{Stage: stage, Parts: 1, Proof: b.Proof,
			KeyShares: shares, Revive: yes, InitToken: initToken})
		r.noteSavedState(n, a, err)
		if err == nil && !a.Restored {
			return errNotConfirmed
		}
		if err == nil && a.PreviousState != "" && r.users.targets != nil { // Empty nodes need no approval.
			r.recordItem(&r.history.Approvals.Uses, "rollback", b.name+" was restored")
		}
		return err
	})
}

func stageBackup(ctx context.Context, c *client.Client, f *archive.File) (stage string, err error) {
	state, err := io.ReadAll(f.Snapshot())
	if err != nil {
		return "", err
	}
	stage = fmt.Sprintf("%x", rand.Text()[:16])
	return stage, c.StageSnapshot(ctx, &ceremony.StageSnapshotRequest{Stage: stage, Data: state, InitToken: initToken})
}

// restoreCarelessly returns an action that restores a backup into the running cluster, with the given mistake. The
// action does not release held deletions. To find out whether the restore took place, it does not trust the response
// but compares the state's epoch, which every restore increases.
func restoreCarelessly(how mistake) action {
	return func(r *run, n *node, _ int) error {
		return r.withUsersPaused(func() error {
			b, begin := fromLast(r.backups, 0), r.now()
			if how == wrongBackup && len(r.backups) > 1 {
				b = pick(r.rng, r.backups[:len(r.backups)-1]...)
			} else if how == wrongBackup || b == nil || !r.allUpgraded() {
				return errSkip
			}
			before, err := r.epoch(n)
			if err != nil {
				return err
			}
			yes := how != forgotDryRun || r.rng.IntN(2) == 0 // A script for drills may include --yes.
			calls, err := r.perform("restore", how, n, func(ctx context.Context, h shareHolders) error {
				return r.restore(ctx, n, b, h, yes)
			})
			if err = errors.Join(err, r.settle(calls)); err != nil {
				return err
			}
			after, err := r.epoch(r.nodesByNumber[0])
			restored := after != before
			if err == nil && restored != calls.any(check.Done) && !(restored && calls.any(check.Unknown)) {
				r.recordMisreport("a restore took the epoch from %d to %d, and was answered with %v", before, after,
					calls)
			}
			if !restored && how == interrupted {
				r.withLock(func(h *check.History) { h.InterruptedRestores = append(h.InterruptedRestores, r.now()) })
			}
			if err != nil || !restored {
				return err
			}
			r.count("history restored")
			r.recordRestore(b.name, begin)
			return r.retryUntilOK("setting the bound", r.resetBound)
		})
	}
}

// epoch asks a node for the state's epoch, a number that increases with each restore. If the node cannot respond, or a
// majority has lost its data, epoch first ends all faults and waits for the cluster to recover.
func (r *run) epoch(n *node) (epoch uint64, _ error) {
	ask := func(ctx context.Context) error {
		f, err := r.fetchBackup(ctx, n)
		if err == nil {
			epoch = f.Manifest.Epoch
		}
		return err
	}
	if len(r.lostNodes) <= r.schedule.Nodes/2 && ask(context.Background()) == nil {
		return epoch, nil
	}
	if err := r.healAll(); err != nil {
		return 0, err
	}
	n = r.nodesByNumber[0]
	err := r.retryUntilOK("reading the epoch", ask)
	return epoch, err
}
