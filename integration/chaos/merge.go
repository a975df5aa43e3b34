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

// past is what is left of the histories that the cluster has turned away from.
type past struct {
	forked  bool // there is such a history
	copies  []*directoryCopy
	sources []*source // in the order in which the operator got them
}

// source is something that can be merged: a backup's bytes, or a data directory that was put aside.
type source struct {
	content []byte
	dir     string
	file    *archive.File // once it was opened
}

func (s *source) open() (err error) {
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

// savedStates is where the manual says to look on the node that was asked, if the answer to a restore is lost.
const savedStates = "before-restore/*.backup"

// noteSavedState keeps the name of the file in which a restore has saved the state before it. The file stays where it
// is, so that it has to outlast power cuts and later restores.
func (r *run) noteSavedState(asked *node, a *ceremony.RestoreSnapshotAnswer, err error) {
	r.note(func(*check.History) {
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

// rescue copies saved states off the nodes. That is done when they are needed, and before a disk is damaged or days
// pass: the answer to a restore says for how long its file is kept.
func (r *run) rescue(nodes ...*node) error {
	for _, n := range nodes {
		for _, pattern := range n.saved {
			paths, _ := filepath.Glob(pattern) // the pattern is well formed
			for _, path := range paths {
				content, err := os.ReadFile(path)
				if err != nil {
					return err
				}
				same := func(s *source) bool { return bytes.Equal(s.content, content) }
				if !slices.ContainsFunc(r.past.sources, same) {
					r.past.sources = append(r.past.sources, &source{content: content})
				}
			}
		}
		n.saved = nil
	}
	return nil
}

// merge merges the last source while users work. The wrong backup is any that the operator has taken.
func merge(how slip) action {
	return func(r *run, n *node, _ int) error {
		var s *source
		if how == wrongBackup {
			r.note(func(*check.History) {
				if len(r.backups) > 0 {
					s = &source{file: pick(r.rng, r.backups...).File}
				}
			})
		} else {
			silent := func(m *node) bool { return m.health.Load() == nil }
			if err := r.rescue(slices.DeleteFunc(r.members(), silent)...); err != nil {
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

// merge is 'operator snapshot merge --yes'.
func (r *run) merge(ctx context.Context, n *node, s *source, h holders, keys []string) error {
	c := r.users.root.at(n)
	r.record(&check.Op{Verb: check.Merge, Outcome: check.Done, Node: n.name, Begin: r.now()}) // it may, from now on
	return h(func(shares []kms.SensitiveString) error {
		stage, err := stageBackup(ctx, c, s.file) // a merge that is refused drops what was staged
		if err != nil {
			return err
		}
		a, err := c.MergeSnapshot(ctx, &ceremony.MergeSnapshotRequest{Stage: stage, Parts: 1, Proof: s.file.Proof,
			KeyShares: shares, Unsigned: s.dir != "", Keys: keys, Yes: true})
		if err == nil {
			r.say("operator: merge adds %v, and leaves %v", a.Added, a.Left)
			if a.Merged && len(a.Added) > 0 {
				r.count("history merged")
			}
		}
		return err
	})
}

// mergeByAdvice merges a source, or one key of it after the other, and does what a refusal asks for.
func (r *run) mergeByAdvice(ctx context.Context, s *source, keys []string) error {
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
			err = nil // another source may have it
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
