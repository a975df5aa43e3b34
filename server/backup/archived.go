package backup

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/server/backup/store"
)

// A backup in an archive storage class cannot be read, so only the date in its name can be compared with the marks.

// dateSlack is how far the date of a backup can be from the log time of its state, in milliseconds.
const dateSlack = 2 * fsm.ClockStep

var errArchivedAhead = errors.New("an archived backup may have changes that the cluster has lost; restore it from " +
	"its storage class so that it can be compared, or move it out of the destination")

func (b stored) isArchived() bool { return errors.Is(b.err, store.ErrArchived) }

// protectArchived keeps retention from the archived backups that may be ahead. While another backup is ahead or in
// doubt, that is all of them, because they may share its history. Otherwise the error names one that needs an operator.
func (s *Schedule) protectArchived(all []stored, pauses []span, inDoubt bool) (err error) {
	s.awaited = map[archive.Name]bool{}
	for _, b := range all {
		switch {
		case !b.isArchived():
		case inDoubt:
			s.protected[b.Name] = true
		case mayBeAhead(b.Name, s.marks, pauses):
			s.protected[b.Name] = true
			s.awaited[b.Name] = true
			err = cmp.Or(err, fmt.Errorf("%s: %w", b.Name, errArchivedAhead))
		}
	}
	return err
}

// mayBeAhead reports whether a backup that cannot be read may have lost changes that no merge has recovered.
func mayBeAhead(n archive.Name, known marks, pauses []span) bool {
	made := n.Made.UnixMilli()
	unmerged := func(ahead span) bool {
		state := &archive.Manifest{Epoch: ahead.Epoch, Index: ahead.Index, LogTime: ahead.To}
		return ahead.Epoch == n.Epoch && made <= ahead.To+dateSlack && !anyHas(known.Merged, state)
	}
	skipped := func(p span) bool {
		covers := func(m span) bool { return m.Epoch == p.Epoch && made <= m.To+dateSlack && m.To <= p.To }
		inside := p.Epoch == n.Epoch && p.From+dateSlack < made && made < p.To-dateSlack
		return inside && !slices.ContainsFunc(known.Merged, covers)
	}
	return slices.ContainsFunc(known.Ahead, unmerged) || slices.ContainsFunc(pauses, skipped)
}
