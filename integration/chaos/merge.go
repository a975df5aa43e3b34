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

// abandonedStates holds what is left of the states that the cluster abandoned in restores and recoveries.
type abandonedStates struct {
	everRestored bool // whether a restore or recovery has taken place
	copies       []*directoryCopy
	sources      []*mergeSource // in the order in which the operator obtained them
	retired      []string       // the nodes that were left behind, and whose directories are among the sources
}

// mergeSource is an input for a merge: the bytes of a backup, or a data directory that was set aside.
type mergeSource struct {
	content []byte
	dir     string
	former  bool          // whether content is a state that a node has set aside in a rejoin
	file    *archive.File // set by open
}

func (s *mergeSource) open() (err error) {
	if s.file != nil {
		return nil
	}
	if s.dir != "" {
		var content bytes.Buffer
		kept, err := offline.ReadState(s.dir)
		if err != nil {
			return err
		}
		if err := kept.Backup(&content); err != nil {
			return err
		}
		s.content = content.Bytes()
	}
	s.file, err = openBackup(s.content)
	return err
}

// savedStateGlob matches the backups that a node saves of its current state before it performs a restore. The manual
// tells operators to look for these files if the response to a restore is lost.
const savedStateGlob = "before-restore/*.backup"

// noteSavedState records the name of the file in which a restore saved the previous state. It does not copy the file
// yet, so the run also tests that the file survives power cuts and later restores.
func (r *run) noteSavedState(asked *node, a *ceremony.RestoreSnapshotAnswer, err error) {
	r.withLock(func(*check.History) {
		if outcome(err) == check.Unknown {
			asked.savedStateGlobs = append(asked.savedStateGlobs, filepath.Join(asked.dataDir(), savedStateGlob))
		}
		for _, n := range r.nodes {
			if err == nil && a.PreviousState != "" && n.name == a.PreviousStateNode {
				n.savedStateGlobs = append(n.savedStateGlobs, a.PreviousState)
			}
		}
	})
}

// copySavedStates reads the backups that the nodes saved before restores, and keeps them for later merges. It is called
// before a merge and before a disk is damaged. It is also called before days pass, because a node deletes such a backup
// after the period stated in the restore's response.
func (r *run) copySavedStates(nodes ...*node) error {
	for _, n := range nodes {
		for _, pattern := range n.savedStateGlobs {
			paths, _ := filepath.Glob(pattern) // The pattern is well formed.
			for _, path := range paths {
				content, err := os.ReadFile(path)
				if err != nil {
					return err
				}
				same := func(s *mergeSource) bool { return bytes.Equal(s.content, content) }
				if !slices.ContainsFunc(r.abandoned.sources, same) {
					r.abandoned.sources = append(r.abandoned.sources, &mergeSource{content: content})
				}
			}
		}
		n.savedStateGlobs = nil
	}
	return nil
}

// merge returns an action that merges the most recently abandoned state into the cluster while the users are working.
// If the mistake is wrongBackup, the action merges a random backup instead.
func merge(how mistake) action {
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
			s = fromLast(r.abandoned.sources, 0)
		}
		if s == nil || !r.allUpgraded() {
			return errSkip
		}
		if err := s.open(); err != nil {
			return err
		}
		_, err := r.perform("merge", how, n, func(ctx context.Context, h shareHolders) error {
			return r.merge(ctx, n, s, h, selection{})
		})
		return err
	}
}

// selection holds the keys and secrets that a merge names. If it is empty, the merge takes everything.
type selection struct {
	keys, secrets []string
	repeating     func(*ceremony.MergeSnapshotAnswer) // If set, revocations are repeated, and it gets the response.
}

// merge does the same as 'operator snapshot merge --yes'.
func (r *run) merge(ctx context.Context, n *node, s *mergeSource, h shareHolders, named selection) error {
	c := r.users.root.clientFor(n)
	// The merge may take effect at any time from now on.
	r.record(&check.Op{Verb: check.Merge, Outcome: check.Done, Node: n.name, Begin: r.now()})
	return h(func(shares []kms.SensitiveString) error {
		// Upload the backup on every attempt, because a rejected merge discards the upload.
		stage, err := stageBackup(ctx, c, s.file)
		if err != nil {
			return err
		}
		a, err := c.MergeSnapshot(ctx, &ceremony.MergeSnapshotRequest{Stage: stage, Parts: 1, Proof: s.file.Proof,
			KeyShares: shares, Unsigned: s.dir != "" || s.former, Keys: named.keys, Secrets: named.secrets, Yes: true,
			RepeatRevocations: named.repeating != nil})
		if err == nil && named.repeating != nil {
			named.repeating(a)
		}
		if err == nil {
			r.tracef("operator: merge adds %v, leaves %v, repeats %v, misses %v",
				a.Added, a.Left, a.Repeated, a.Missing)
			if a.Merged && len(a.Added) > 0 {
				r.count("history merged")
			}
		}
		return err
	})
}

// mergeByAdvice merges from s. If the cluster rejects the merge, mergeByAdvice does what the error advises, and returns
// the error so that the caller retries.
func (r *run) mergeByAdvice(ctx context.Context, s *mergeSource, named selection) error {
	if err := s.open(); err != nil {
		return err
	}
	n := r.nodesByNumber[0]
	err := r.merge(ctx, n, s, r.withCorrectShares, named)
	switch c := r.users.root.clientFor(n); codeOf(err) {
	case kms.CodeNotFound:
		if len(named.keys)+len(named.secrets) > 0 {
			return nil // Another source may have it.
		}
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
