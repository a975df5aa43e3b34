package operator

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// After a rekey, every record is re-encrypted under the keyring's new key. Each record names the key that encrypts it
// (the keyring term), so no progress has to be stored and a new leader can continue the work. A record that a request
// modifies in the meantime is re-encrypted by that write.

const (
	maxResealRecords = 64       // maximum number of records per transaction
	maxResealBytes   = 64 << 10 // size at which a transaction takes no more records
	maxResealRate    = 2000     // maximum number of records per second
	// resealTimeDivisor limits re-encryption to one tenth of the time: each transaction is followed by a pause of at
	// least nine times its duration.
	resealTimeDivisor = 10
	// discardTimeDivisor replaces it while a keyring is discarded, because backups wait for that.
	discardTimeDivisor = 2
	maxResealRun       = 45 * time.Second // limit on one call of Reseal, which delays other scheduled work
)

// Reseal re-encrypts the records that still use the keys from before a rekey. Once no record needs those keys, it
// removes them from the keyring. The leader calls Reseal periodically.
func Reseal(ctx context.Context, s *gate.Gate, cluster Cluster) error {
	v := s.Catalog.View()
	if v == nil {
		return nil
	}
	if d := v.Discard(); d.Dropped != 0 && !d.Done {
		if err := (controls{cluster: cluster}).completeDiscard(ctx, s); err != nil {
			return err
		}
	}
	// The keys go in a later call than the last records, so that requests that still read those can end.
	if _, old := v.SealedRecords(); old == 0 {
		return retireTerms(ctx, s)
	}
	divisor := time.Duration(resealTimeDivisor)
	if v.Discard().Pending() {
		divisor = discardTimeDivisor
	}

	var broken []fsm.Ref
	done, begun := 0, time.Now()
	for part := (catalog.Resealed{}); ; {
		started := time.Now()
		from := part.Next
		var err error
		if part, err = resealBatch(ctx, s, from); err != nil {
			return err
		}
		done += len(part.Writes)
		broken = append(broken, part.Broken...)
		if part.Next == (fsm.Ref{}) || time.Since(begun) > maxResealRun {
			break
		}
		select {
		case <-time.After(max((divisor-1)*time.Since(started),
			time.Duration(len(part.Writes))*time.Second/maxResealRate)):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	if v = s.Catalog.View(); v == nil {
		return nil
	}
	_, left := v.SealedRecords()
	s.Logger.InfoContext(ctx, "records were re-encrypted after a rekey", "records", done, "left", left)
	return errUndecryptableRecords(broken)
}

// resealBatch re-encrypts the next batch of records in one transaction.
func resealBatch(ctx context.Context, s *gate.Gate, from fsm.Ref) (part catalog.Resealed, err error) {
	r, err := s.Background(ctx)
	if err != nil {
		return part, err
	}
	defer r.Release()
	_, err = r.Commit(ctx, func() (*gate.Change, error) {
		if part, err = r.View.Reseal(from, maxResealRecords, maxResealBytes); err != nil || len(part.Writes) == 0 {
			return nil, err
		}
		return &gate.Change{Event: "records.resealed", Writes: part.Writes}, nil
	})
	return part, err
}

// retireTerms removes the keys that rekeys have replaced (the old terms) from the keyring. It waits until no record
// uses those keys, and until all sessions and tokens from those terms have expired or were ended.
func retireTerms(ctx context.Context, s *gate.Gate) error {
	due := func(v *catalog.View) bool {
		end, unused := v.TermsEnd()
		if v.Discard().Pending() {
			return unused
		}
		clock, from := v.State().Clock(), end-fsm.TombstoneAge // No term waits longer than TombstoneAge.
		return end > 0 && unused && clock.Elapsed(from, end) && s.Node.Due(clock.End(from, end))
	}
	if v := s.Catalog.View(); v == nil || !due(v) {
		return nil
	}
	r, err := s.Background(ctx)
	if err != nil {
		return err
	}
	defer r.Release()
	done, err := r.Commit(ctx, func() (*gate.Change, error) {
		if pending, err := r.View.Rekey(); err != nil || pending != nil || !due(r.View) {
			return nil, err // A later run tries again.
		}
		c := &gate.Change{Event: "terms.retired"}
		c.Audit = append(c.Audit, r.Event("OldKeysRetired"))
		c.Writes, err = r.View.RetireTerms()
		if d := r.View.Discard(); d.Pending() {
			d.Dropped = r.LogNow()
			c.Writes = append(c.Writes, r.View.PutDiscard(d))
		}
		return c, err
	})
	if err != nil || !done {
		return err
	}
	s.Logger.InfoContext(ctx, "the keys that a rekey replaced were removed, because no record needs them any more")
	return nil
}

func errUndecryptableRecords(all []fsm.Ref) error {
	const named = 10
	if len(all) == 0 {
		return nil
	}
	var names []string
	for _, ref := range all[:min(len(all), named)] {
		names = append(names, ref.String())
	}
	return fmt.Errorf("%d records cannot be decrypted, and remain encrypted with the keys from before the rekey: %s",
		len(all), strings.Join(names, ", "))
}

// oldKeysStatus reports why the keyring still holds keys that a rekey replaced. It returns nil if there are no such
// keys.
func oldKeysStatus(v *catalog.View) *ceremony.OldKeys {
	end, _ := v.TermsEnd()
	if end == 0 {
		return nil
	}
	all, old := v.SealedRecords()
	return &ceremony.OldKeys{Records: old, Of: all, Until: kms.Time(end)}
}
