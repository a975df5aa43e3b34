package operator

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// After a rekey every record is sealed anew, under the new keyring term. The state itself says which records are left, so nothing has to be
// remembered, and every new leader can go on. If somebody changes a record meanwhile, that change seals it anew.

const (
	resealRecords = 64               // records in one transaction at most
	resealBytes   = 64 << 10         // size after which a transaction takes no more records
	resealRate    = 2000             // records a second at most
	resealShare   = 10               // it works a tenth of the time: if a transaction takes longer on a busy cluster, the pause is longer, too
	resealTurn    = 45 * time.Second // longest run, since other scheduled work waits for it
)

// Reseal seals records anew that are sealed under keys which a rekey has replaced, and ends those keys when nothing needs them any more. The leader calls it again and again.
func Reseal(ctx context.Context, s *gate.Gate) error {
	v := s.Catalog.View()
	if v == nil {
		return nil
	}
	if _, old := v.SealedRecords(); old == 0 {
		return retire(ctx, s)
	}
	var broken []fsm.Ref
	done, begun := 0, time.Now()
	for part := (catalog.Resealed{}); ; {
		started := time.Now()
		from := part.Next
		var err error
		if part, err = resealPart(ctx, s, from); err != nil {
			return err
		}
		done += len(part.Writes)
		broken = append(broken, part.Broken...)
		if part.Next == (fsm.Ref{}) || time.Since(begun) > resealTurn {
			break
		}
		select {
		case <-time.After(max((resealShare-1)*time.Since(started), time.Duration(len(part.Writes))*time.Second/resealRate)):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	if v = s.Catalog.View(); v == nil {
		return nil
	}
	_, left := v.SealedRecords()
	s.Logger.InfoContext(ctx, "records were sealed anew, after a rekey", "records", done, "left", left)
	return errBroken(broken)
}

// resealPart seals the next records anew.
func resealPart(ctx context.Context, s *gate.Gate, from fsm.Ref) (part catalog.Resealed, err error) {
	r, err := s.Background(ctx)
	if err != nil {
		return part, err
	}
	defer r.Release()
	_, err = r.Commit(ctx, func() (*gate.Change, error) {
		if part, err = r.View.Reseal(from, resealRecords, resealBytes); err != nil || len(part.Writes) == 0 {
			return nil, err
		}
		return &gate.Change{Event: "records.resealed", Writes: part.Writes, Guards: part.Guards}, nil
	})
	return part, err
}

// retire ends the keyring terms that rekeys have replaced, if there are any and their time has come.
func retire(ctx context.Context, s *gate.Gate) error {
	due := func(v *catalog.View) bool {
		end, unused := v.TermsEnd()
		clock, from := v.State().Clock(), end-fsm.TombstoneAge // no term waits longer than that
		return end > 0 && unused && clock.Elapsed(from, end) && s.Node.Due(clock.End(from, end))
	}
	if v := s.Catalog.View(); v == nil || !due(v) {
		return nil
	}
	if err := s.Audit.Healthy(); err != nil {
		return err
	}
	r, err := s.Background(ctx)
	if err != nil {
		return err
	}
	defer r.Release()
	done, err := r.Commit(ctx, func() (*gate.Change, error) {
		if pending, err := r.View.Rekey(); err != nil || pending != nil || !due(r.View) {
			return nil, err // later
		}
		if err := r.View.Allow(level.Retirement); err != nil {
			return nil, err
		}
		c := &gate.Change{Event: "terms.retired"}
		c.Writes, c.Guards, err = r.View.RetireTerms()
		return c, err
	})
	if err != nil || !done {
		return err
	}
	s.Logger.InfoContext(ctx, "the keys that a rekey has replaced are gone: nothing was sealed under them any more")
	return s.Audit.Event("OldKeysRetired")
}

func errBroken(all []fsm.Ref) error {
	const named = 10
	if len(all) == 0 {
		return nil
	}
	var names []string
	for _, ref := range all[:min(len(all), named)] {
		names = append(names, ref.String())
	}
	return fmt.Errorf("%d records do not open, and stay sealed under the keys before the rekey: %s", len(all), strings.Join(names, ", "))
}

// oldKeys says why keys that a rekey has replaced are still there; nil when there are none.
func oldKeys(v *catalog.View) *ceremony.OldKeys {
	end, _ := v.TermsEnd()
	if end == 0 {
		return nil
	}
	all, old := v.SealedRecords()
	return &ceremony.OldKeys{Records: old, Of: all, Until: kms.Time(end)}
}
