package backup

import (
	"context"
	"errors"
	"slices"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/server/backup/store"
)

// A backup in an archive storage class cannot be read, so only the date in its name can be compared with the marks.

// A backup's date is at most dateSlack after the log time of its state, and clocks differ by clockSlack.
const (
	dateSlack  = 2 * fsm.ClockStep
	clockSlack = 60_000
)

var errArchivedAhead = errors.New("an archived backup may have changes that the cluster has lost; restore it from " +
	"its storage class so that it can be compared, or move it out of the destination")

func (b stored) isArchived() bool { return errors.Is(b.err, store.ErrArchived) }

// protectArchived keeps retention from all archived backups while any backup is ahead or may be, because they may share
// its history. inDoubt says so of the other backups. The error says that archived ones need an operator.
func (s *Schedule) protectArchived(ctx context.Context, all []stored, pauses []span, inDoubt bool) error {
	archived := slices.DeleteFunc(slices.Clone(all), func(b stored) bool { return !b.isArchived() })
	logged := s.awaited
	s.awaited = map[archive.Name]bool{}
	for _, b := range archived {
		if inDoubt || !mayBeAhead(b.Name, s.Keeper.FSM.View().Epoch(), s.marks, pauses) {
			continue
		}
		s.awaited[b.Name] = true
		if !logged[b.Name] {
			s.Logger.WarnContext(ctx, errArchivedAhead.Error(), "file", store.Join(s.To, b.String()))
		}
	}

	for _, b := range archived {
		s.protected[b.Name] = inDoubt || len(s.awaited) > 0
	}
	if len(s.awaited) > 0 {
		return errArchivedAhead
	}
	return nil
}

// mayBeAhead reports whether a backup that cannot be read may have lost changes that no merge has recovered.
func mayBeAhead(n archive.Name, epoch uint64, known marks, pauses []span) bool {
	made := n.Made.UnixMilli()
	// A mark whose backup cannot be found may stand for any earlier one, because that node's clock may have been wrong.
	unmerged := func(ahead span) bool {
		state := &archive.Manifest{Epoch: ahead.Epoch, Index: ahead.Index, LogTime: ahead.To}
		return ahead.Epoch == n.Epoch && made <= ahead.To+dateSlack && !anyHas(known.Merged, state)
	}
	skipped := func(p span) bool {
		beforeFirstCommand := p.From <= 1
		return !beforeFirstCommand && p.Epoch == n.Epoch && p.From+dateSlack < made && made < p.To-clockSlack
	}
	merged := func(m span) bool { return m.Epoch == n.Epoch && m.From-clockSlack <= made && made <= m.To+dateSlack }

	lost := n.Epoch > epoch || slices.ContainsFunc(pauses, skipped)
	return slices.ContainsFunc(known.Ahead, unmerged) || (lost && !slices.ContainsFunc(known.Merged, merged))
}
