package volumecmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/secret"
)

// rotate replaces the data key. LUKS2 keeps two copies of its metadata, so each of these steps is atomic, and the
// volume still opens after any of them:
//
//  1. Add a token that names the planned slot. Without it, an interruption after
//     step 2 would leave a slot that looks like a user's passphrase.
//  2. Add the slot.
//  3. Add the slot's token, read it back and test it.
//  4. Remove the other Lockstep tokens, each after its slot. This includes
//     leftovers of interrupted rotations.
func (v *volume) rotate(ctx context.Context, key string) (*report, error) {
	if err := v.acquireLock(); err != nil {
		return nil, err
	}
	defer v.lock.Close()
	h, err := v.header()
	if err != nil {
		return nil, err
	}
	if h.tokenErr != nil { // Refuse, because the key slot of a token that cannot be parsed would not be removed.
		return nil, fmt.Errorf("%s: %w", v.path, h.tokenErr)
	}
	old, err := v.unlock(ctx, h.tokens, "")
	if err != nil {
		return nil, err
	}
	defer old.passphrase.Wipe()
	other := slices.IndexFunc(h.tokens, func(t *token) bool { return t.KeyID != old.KeyID })
	if key == "" && other >= 0 {
		return nil, fmt.Errorf("%s has data keys under both %s (which opens the volume) and %s. The cause is an "+
			"interrupted rotation or a second 'volume bind'. Choose the key to keep with --key. The other key's slot "+
			"is then removed, even if that key is only disabled or belongs to another "+
			"cluster", v.path, old.KeyID, h.tokens[other].KeyID)
	}
	// A failed rotation may have left a token for a slot that it never added. Remove such tokens, so that repeated
	// failures do not fill the header.
	for _, t := range h.tokens {
		if len(t.Keyslots) == 0 && !slices.Contains(h.slots, t.Planned) {
			if err := v.removeToken(ctx, h, t, old); err != nil {
				return nil, err
			}
		}
	}
	slot, ok := h.freeSlot()
	if !ok {
		return nil, fmt.Errorf("all %d key slots of %s are in use, but a rotation needs a free slot", maxSlots, v.path)
	}
	next, err := v.generate(ctx, cmp.Or(key, old.KeyID), h.uuid, slot)
	if err != nil {
		return nil, err
	}
	defer next.passphrase.Wipe()
	if err := v.replaceDataKey(ctx, old, next); err != nil {
		return nil, fmt.Errorf("the rotation did not finish; keep the old key enabled and run the command again: %w",
			err)
	}
	return v.report(h, next.KeyID, "rotated"), nil
}

// addDataKey performs steps 1 to 3 of a rotation. The passphrase existing opens the volume already.
func (v *volume) addDataKey(ctx context.Context, existing secret.Bytes, next *dataKey) (*header, error) {
	plan := *next.token
	plan.Keyslots, plan.Planned = []string{}, next.slot
	if err := v.addToken(&plan); err != nil {
		return nil, err
	}
	if err := v.addSlot(next.slot, existing, next.passphrase); err != nil {
		return nil, err
	}
	return v.storeToken(ctx, next)
}

func (v *volume) replaceDataKey(ctx context.Context, old, next *dataKey) error {
	h, err := v.addDataKey(ctx, old.passphrase, next)
	if err != nil {
		return err
	}
	var failed error
	for _, t := range h.tokens {
		if t.id != next.id { // Continue after an error, so that one token does not keep the others from being removed.
			err := v.removeToken(ctx, h, t, next)
			failed = cmp.Or(failed, err)
		}
	}
	return failed
}

// removeToken removes a token and the key slots that hold its data key.
func (v *volume) removeToken(ctx context.Context, h *header, t *token, keep *dataKey) error {
	for _, slot := range append(slices.Clone(t.Keyslots), t.Planned) {
		at := slices.Index(h.slots, slot)
		if at < 0 || slot == keep.slot {
			continue
		}
		owned, err := v.slotHoldsKeyOf(ctx, t, slot)
		if err != nil {
			return err
		}
		if !owned {
			continue
		}
		// Given keep.passphrase, cryptsetup verifies that this passphrase opens one of the remaining slots.
		if err := v.run(keep.passphrase, "luksKillSlot", "--key-file=-", "--", v.path, slot); err != nil {
			return err
		}
		h.slots = slices.Delete(h.slots, at, at+1)
	}
	return v.run(nil, "token", "remove", "--token-id="+t.id, v.path)
}

// slotHoldsKeyOf reports whether slot holds the data key of t. It tests the data key against the slot, because the
// header can be misleading. An interrupted rotation may have planned to add a slot that now holds a recovery key. Also,
// "cryptsetup luksChangeKey" replaces a slot's passphrase while the token still lists the slot.
func (v *volume) slotHoldsKeyOf(ctx context.Context, t *token, slot string) (bool, error) {
	passphrase, err := v.decrypt(ctx, t, "")
	if err != nil {
		if slices.Equal(t.Keyslots, []string{slot}) && !cli.IsTransient(err) && ctx.Err() == nil {
			fmt.Fprintf(v.app.Err, "removing key slot %s without testing it: key %s cannot be "+
				"used\n", slot, cli.Cell(t.KeyID))
			return true, nil // The cluster refuses to decrypt t, so the slot cannot be tested. Trust the header.
		}
		return false, fmt.Errorf("cannot tell whether key slot %s belongs to the leftover LUKS2 header token %s: "+
			"%w", slot, t.id, err)
	}
	defer passphrase.Wipe()
	fits, err := v.opensSlot(slot, passphrase)
	if !fits && err == nil {
		fmt.Fprintf(v.app.Err, "key slot %s holds no Lockstep data key and was kept\n", slot)
	}
	return fits, err
}
