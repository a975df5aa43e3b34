package chaos

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"

	"github.com/lockstep-kms/lockstep/integration/chaos/check"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/server/offline"
)

// pastHistories holds the remains of the histories that the cluster has abandoned.
type pastHistories struct {
	forked  bool // at least one history was abandoned
	copies  []*directoryCopy
	sources []*mergeSource // in the order in which the operator obtained them
}

// mergeSource is an input for a merge: the bytes of a backup, or a data directory that was set aside.
type mergeSource struct {
	content []byte
	dir     string
	file    *archive.File // set by open
}

func (s *mergeSource) open() (err error) {
	if s.file != nil {
		return nil
	}
	if s.dir != "" {
		var content bytes.Buffer
		if err := offline.Backup(s.dir, &content); err != nil {
			return err
		}
		s.content = content.Bytes()
	}
	s.file, err = openBackup(s.content)
	return err
}

// savedStates is the pattern that the manual gives for finding saved states on the receiving node, if the response to a
// restore is lost.
const savedStates = "before-restore/*.backup"

// noteSavedState records the name of the file in which a restore saved the previous state. The file is not copied yet,
// so it has to survive power cuts and later restores.
func (r *run) noteSavedState(asked *node, a *ceremony.RestoreSnapshotAnswer, err error) {
	r.withLock(func(*check.History) {
		if outcome(err) == check.Unknown {
			asked.saved = append(asked.saved, filepath.Join(asked.data(), savedStates))
		}
		for _, n := range r.nodes {
			if err == nil && a.PreviousState != "" && n.name == a.PreviousStateNode {
				n.saved = append(n.saved, a.PreviousState)
			}
		}
	})
}

// copySavedStates copies saved states off the nodes. It is called when they are needed, before a disk is damaged, and
// before days pass, because a node keeps the file only for the period stated in the restore's response.
func (r *run) copySavedStates(nodes ...*node) error {
	for _, n := range nodes {
		for _, pattern := range n.saved {
			paths, _ := filepath.Glob(pattern) // The pattern is well formed.
			for _, path := range paths {
				content, err := os.ReadFile(path)
				if err != nil {
					return err
				}
				same := func(s *mergeSource) bool { return bytes.Equal(s.content, content) }
				if !slices.ContainsFunc(r.past.sources, same) {
					r.past.sources = append(r.past.sources, &mergeSource{content: content})
				}
			}
		}
		n.saved = nil
	}
	return nil
}

// merge returns an action that merges the latest source while the users are working. With the slip wrongBackup, it
// merges a random backup instead.
func merge(how slip) action {
	return func(r *run, n *node, _ int) error {
		var s *mergeSource
		if how == wrongBackup {
			r.withLock(func(*check.History) {
				if len(r.backups) > 0 {
					s = &mergeSource{file: pick(r.rng, r.backups...).File}
				}
			})
		} else {
			silent := func(m *node) bool { return m.health.Load() == nil }
			if err := r.copySavedStates(slices.DeleteFunc(r.members(), silent)...); err != nil {
				return err
			}
			s = fromLast(r.past.sources, 0)
		}
		if s == nil || !r.allCurrent() {
			return errSkip
		}
		if err := s.open(); err != nil {
			return err
		}
		_, err := r.perform("merge", how, n, func(ctx context.Context, h holders) error {
			return r.merge(ctx, n, s, h, nil)
		})
		return err
	}
}

// merge does the same as 'operator snapshot merge --yes'.
func (r *run) merge(ctx context.Context, n *node, s *mergeSource, h holders, keys []string) error {
	c := r.users.root.at(n)
	// The merge may take effect at any time from now on.
	r.record(&check.Op{Verb: check.Merge, Outcome: check.Done, Node: n.name, Begin: r.now()})
	return h(func(shares []kms.SensitiveString) error {
		// Stage on every attempt, because a rejected merge discards the staged backup.
		stage, err := stageBackup(ctx, c, s.file)
		if err != nil {
			return err
		}
		a, err := c.MergeSnapshot(ctx, &ceremony.MergeSnapshotRequest{Stage: stage, Parts: 1, Proof: s.file.Proof,
			KeyShares: shares, Unsigned: s.dir != "", Keys: keys, Yes: true})
		if err == nil {
			r.tracef("operator: merge adds %v, and leaves %v", a.Added, a.Left)
			if a.Merged && len(a.Added) > 0 {
				r.count("history merged")
			}
		}
		return err
	})
}

// mergeByAdvice merges a source, either as a whole or one key at a time, and follows the advice in any rejection.
func (r *run) mergeByAdvice(ctx context.Context, s *mergeSource, keys []string) error {
	if err := s.open(); err != nil {
		return err
	}
	n := r.seats[0]
	var err error
	if len(keys) == 0 {
		err = r.merge(ctx, n, s, r.rightShares, nil)
	}
	for i := 0; i < len(keys) && err == nil; i++ {
		if err = r.merge(ctx, n, s, r.rightShares, keys[i:i+1]); codeOf(err) == kms.CodeNotFound {
			err = nil // Another source may have the key.
		}
	}
	switch c := r.users.root.at(n); codeOf(err) {
	case kms.CodeLevelNotTaken:
		_, refusal := c.TakeLevel(ctx)
		return errors.Join(err, refusal)
	case kms.CodeConflict:
		return errors.Join(err, c.RekeyCancel(ctx))
	}
	if err == nil {
		r.count("advice merge")
	}
	return err
}
