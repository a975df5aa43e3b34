package operator

import (
	"context"
	"slices"

	"github.com/lockstep-kms/lockstep/internal/sitename"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// A rekey can discard the old keyring. Reseal then drops the old keys as soon as it can, and each node erases them from
// its files. seal/DESIGN.md has the steps.

// checkCanDiscard returns an error unless finishing the pending rekey can discard the old keyring.
func checkCanDiscard(r *gate.Request, p *ceremony.PendingRekey) error {
	if p.SharesOnly {
		return kms.Errorf(kms.CodeConflict, "This rekey replaces only the key shares, so it has no new keyring. Run "+
			"'lockstep operator rekey cancel', and start again without --shares-only.")
	}
	// A rejoin compares both sides with earlier versions of the records, which only the old keys decrypt.
	if sites := unmergedSites(r); len(sites) > 0 {
		return kms.Errorf(kms.CodeConflict, "Nodes that a failover left behind are not merged yet, and merging them "+
			"needs the old keyring. Nothing was changed. Run '%s' first.", sitename.Rejoin(sites[0]))
	}
	return nil
}

// checkAllReadable returns an error if a record could not be re-encrypted, because the old keys may be its last chance.
func checkAllReadable(r *gate.Request) error {
	broken, err := r.View.Undecryptable()
	if count := max(len(broken), r.View.Unreadable()); err == nil && count > 0 {
		return kms.Errorf(kms.CodeConflict, "%s cannot be decrypted, so the old keyring must stay. Nothing was "+
			"changed. Run 'lockstep doctor', or finish the rekey without --discard-old-keyring.",
			text.Count(count, "record"))
	}
	return err
}

// discardStatus returns nil if no rekey has discarded its old keyring.
func (c controls) discardStatus(r *gate.Request) (s *ceremony.DiscardStatus, err error) {
	d := r.View.Discard()
	if d.Term == 0 {
		return nil, nil
	}
	s = &ceremony.DiscardStatus{BeganAt: kms.Time(d.Began), DroppedAt: optionalTime(d.Dropped), Done: d.Done,
		Overdue: d.Overdue(r.LogNow())}
	if d.Pending() || d.Done {
		return s, nil
	}
	copies, members, err := c.askCopies(r)
	for _, m := range members {
		erased := func(c ceremony.Copies) bool {
			// A rejoin may have set the node's files aside before they were rewritten.
			since := func(s ceremony.FormerState) bool { return s.Since.Unix() >= d.Began/1000 }
			return c.Node == m.Name && c.Erased == d.Began && !slices.ContainsFunc(c.Former, since)
		}
		if slices.ContainsFunc(copies, erased) {
			continue
		}
		s.WaitingFor = append(s.WaitingFor, m.Name)

		// A node whose disk was too full to store the rekey cannot read the query, but has told the leader.
		low := func(c ceremony.Copies) bool { return c.Node == m.Name && c.LowOnSpace }
		if m.LowOnSpace || slices.ContainsFunc(copies, low) {
			s.LowOnSpace = append(s.LowOnSpace, m.Name)
		}
	}

	// These nodes are no longer members, but still have their files.
	for _, site := range r.Cluster.Sites(r.Ctx).Sites {
		s.LeftBehind = append(s.LeftBehind, site.LeftBehind...)
	}
	s.WaitingFor = append(s.WaitingFor, s.LeftBehind...)
	s.Done = len(s.WaitingFor) == 0
	return s, err
}

// completeDiscard records that every member has erased the old keyring, so that a later outage does not undo that.
func (c controls) completeDiscard(ctx context.Context, s *gate.Gate) error {
	r, err := s.Background(ctx)
	if err != nil {
		return err
	}
	defer r.Release()
	asked := r.View.Discard()
	if status, err := c.discardStatus(r); err != nil || status == nil || !status.Done {
		return err
	}
	_, err = r.Commit(ctx, func() (*gate.Change, error) {
		d := r.View.Discard()
		if d != asked {
			return nil, nil
		}
		d.Done = true
		c := &gate.Change{Event: "terms.erased"}
		c.Writes = append(c.Writes, r.View.PutDiscard(d))
		return c, nil
	})
	return err
}
