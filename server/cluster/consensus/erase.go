package consensus

import (
	"encoding/binary"
	"errors"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/storage"
	"github.com/lockstep-kms/lockstep/transport"
)

// Deleted entries stay in the free pages of the log's file, so the file is rewritten after a compaction. Once a rekey
// has discarded the old keyring (fsm.Discard), the node also replaces its snapshots and compacts the log at once.

const (
	rewriteKey = "lockstep.rewritten"

	// A pause follows each rewrite, so that rewriting copies at most rewriteRate bytes per second on average.
	minRewritePause = 10 * time.Second
	rewriteRate     = 100 << 10

	eraseStep     = time.Second // between two steps of erasing a discarded keyring; followers catch up meanwhile
	maxEraseRetry = time.Minute
)

// rewrite describes the last rewrite of the log's file. It is stored under rewriteKey, big endian.
type rewrite struct {
	First   uint64 // the log's first index; while that stays the same, no entry has been deleted
	Since   int64  // log time in ms; the file holds nothing older. 0 if the file was never rewritten.
	Discard int64  // Began of the last fsm.Discard whose old keys are in no file
	Before  uint64 // for that Discard, the files hold no entry or state before this index
}

// eraser is the state of eraseWhenDue.
type eraser struct {
	last    atomic.Pointer[rewrite]
	wake    chan struct{} // has capacity 1
	stopped chan struct{}

	// The goroutine owns the other fields.
	notBefore time.Duration // boot time of the next rewrite that only follows a compaction
	goal      rewrite       // the Discard in progress, and its index
}

func (e *eraser) open(store *storage.LogStore) error {
	last := &rewrite{First: 1}
	note, err := store.GetNote(rewriteKey)
	if note != nil {
		_, err = binary.Decode(note, binary.BigEndian, last)
	}
	e.last.Store(last)
	e.wake, e.stopped = make(chan struct{}, 1), make(chan struct{})
	return err
}

func (e *eraser) store(store *storage.LogStore, next rewrite) error {
	note, err := binary.Append(nil, binary.BigEndian, next)
	if err != nil {
		return err
	}
	if err = store.SetNote(rewriteKey, note); err == nil {
		e.last.Store(&next)
	}
	return err
}

func (e *eraser) signal() {
	select {
	case e.wake <- struct{}{}:
	default:
	}
}

// ErasedDiscard returns Began of the last fsm.Discard whose old keys are in none of this node's Raft files, or 0.
func (n *Node) ErasedDiscard() int64 {
	if last := n.eraser.last.Load(); last.Before > n.fsm.LastUnusedSealConfig() {
		return last.Discard
	}
	return 0
}

func (n *Node) keepsDiscardedKeys() bool {
	d := n.fsm.View().Discard()
	return d.Dropped != 0 && d.Began != n.ErasedDiscard()
}

// hasFreedPages reports whether entries were compacted since the last rewrite.
func (n *Node) hasFreedPages() (bool, error) {
	first, err := n.store.FirstIndex()
	if err != nil || first == n.eraser.last.Load().First {
		return false, err
	}
	snapshot, err := n.snapshots.OldestIndex()
	return snapshot > 0, err
}

// eraseWhenDue runs until the node closes.
func (n *Node) eraseWhenDue() {
	defer close(n.eraser.stopped)
	for retry := eraseStep; n.ctx.Err() == nil; {
		wait, err := n.erase()
		if err != nil && n.ctx.Err() == nil {
			n.log.Warn("deleted data could not be removed from the raft files yet", "error", err)
			transport.Pause(n.ctx, retry)
			retry = min(2*retry, maxEraseRetry)
			continue
		}
		retry = eraseStep
		wake, due := n.eraser.wake, (<-chan time.Time)(nil)
		if wait > 0 {
			due = time.After(wait)
		}
		if n.keepsDiscardedKeys() { // Every applied entry would wake it.
			wake, due = nil, time.After(eraseStep)
		}
		select {
		case <-wake:
		case <-due:
		case <-n.ctx.Done():
		}
	}
}

// erase takes the next step, if one is due. It returns the time until the next rewrite, or 0 if none is needed.
func (n *Node) erase() (wait time.Duration, err error) {
	next := *n.eraser.last.Load()
	if n.keepsDiscardedKeys() {
		if next.Discard != 0 { // A restart would forget why the files must be rewritten again.
			next.Discard = 0
			if err := n.eraser.store(n.store, next); err != nil {
				return 0, err
			}
		}
		if compacted, err := n.compactPastDiscard(); !compacted {
			return 0, err
		}
		next.Discard, next.Before = n.eraser.goal.Discard, n.eraser.goal.Before
		return 0, n.rewriteLog(next)
	}
	if freed, err := n.hasFreedPages(); !freed {
		return 0, err
	}
	if wait = n.eraser.notBefore - n.cfg.Boot(); wait > 0 {
		return wait, nil
	}
	return 0, n.rewriteLog(next)
}

// compactPastDiscard reports whether the snapshots and the log's entries are all from after the old keys were dropped.
// Each call takes at most one snapshot. New snapshots displace the old ones, so a fallback always remains.
func (n *Node) compactPastDiscard() (bool, error) {
	v, goal := n.fsm.View(), &n.eraser.goal
	if d := v.Discard(); d.Dropped == 0 { // A restore or another rekey has come in between.
		return false, nil
	} else if goal.Discard != d.Began {
		*goal = rewrite{Discard: d.Began, Before: v.Index()}
	}
	goal.Before = max(goal.Before, n.fsm.LastUnusedSealConfig()+1)
	oldest, err := n.snapshots.OldestIndex()
	if err != nil || n.AppliedIndex() < goal.Before {
		return false, err
	}
	if oldest < goal.Before {
		if err := n.Snapshot().Error(); !errors.Is(err, raft.ErrNothingNewToSnapshot) {
			return false, err
		}
		return false, nil
	}
	if n.lastDeletable() < goal.Before-1 { // A follower is catching up.
		return false, nil
	}
	err = n.entries.DeleteRange(0, goal.Before-1)
	return err == nil, err
}

// rewriteLog rewrites the log's file, and then stores next with the new bounds.
func (n *Node) rewriteLog(next rewrite) (err error) {
	now := n.fsm.View().LogTime()
	defer func() {
		size, _ := storage.LogSize(n.cfg.Dir.Path()) // If that fails, so does the next rewrite, before it copies.
		n.eraser.notBefore = n.cfg.Boot() + max(minRewritePause, time.Duration(size/rewriteRate)*time.Second)
	}()
	if next.First, err = n.store.FirstIndex(); err != nil {
		return err
	}
	if next.Since, err = n.oldestLogTime(); err != nil {
		return err
	}
	if next.Since == 0 {
		next.Since = now
	}
	if err := n.store.Rewrite(); err != nil {
		return err
	}
	return n.eraser.store(n.store, next)
}
