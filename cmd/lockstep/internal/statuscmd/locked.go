package statuscmd

import (
	"context"
	"errors"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/api/status"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

const (
	lockedKeysTimeout  = 10 * time.Second // how long 'lockstep doctor' searches for keys that nobody can manage
	maxLockedKeysNamed = 10               // how many keys 'lockstep doctor' names for each value of kms.Lock
)

// LockedKeys lists all keys whose policy lets nobody manage them. On error it also returns the keys found so far.
func LockedKeys(ctx context.Context, c *client.Client) ([]kms.LockedKey, error) {
	all := []kms.LockedKey{}
	q := new(kms.ListLockedKeysRequest)
	next := func(page *kms.ListLockedKeysAnswer) string { return page.NextMarker }
	for page, err := range cli.Pages(ctx, c, (*client.Client).ListLockedKeys, q, &q.Marker, next) {
		if err != nil {
			return all, err
		}
		all = append(all, page.Keys...)
	}
	return all, nil
}

// judgeLockedKeys warns about keys that nobody can manage.
func judgeLockedKeys(ctx context.Context, d *doctor) error {
	r := d.Report
	ctx, cancel := context.WithTimeout(ctx, lockedKeysTimeout)
	defer cancel()
	all, err := LockedKeys(ctx, d.client)
	if err != nil && ctx.Err() != nil {
		err = errors.New("the check timed out; run 'lockstep operator locked-keys'")
	}
	tell := func(lock kms.Lock, which string) {
		switch lock {
		case kms.LockLater:
			r.Warn(status.KeyLocking, which)
		case kms.LockConditional:
			r.Skip("whether anybody has the address, tag or session required to manage "+which,
				"the key policy has conditions")
			d.Incomplete = true
		default:
			r.Warn(status.KeyLocked, which)
		}
	}
	seen := map[kms.Lock]int{}
	for _, k := range all {
		if seen[k.Lock]++; seen[k.Lock] > maxLockedKeysNamed {
			continue
		}
		which := "the key " + k.ARN
		if k.DeletionDate != nil {
			which += ", which will be deleted on " + k.DeletionDate.Format(time.DateOnly)
		}
		tell(k.Lock, which)
	}
	for _, lock := range []kms.Lock{kms.LockNow, kms.LockLater, kms.LockConditional} {
		if more := seen[lock] - maxLockedKeysNamed; more > 0 {
			tell(lock, text.Count(more, "more key")+", which 'lockstep operator locked-keys' lists")
		}
	}
	return err
}
