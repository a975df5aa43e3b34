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

// LockedKeys lists all keys whose policy lets nobody manage them, and the faults of all policies. Faults is nil if a
// node did not report them. On error it also returns what was found so far.
func LockedKeys(ctx context.Context, c *client.Client) (*kms.ListLockedKeysAnswer, error) {
	all := &kms.ListLockedKeysAnswer{Keys: []kms.LockedKey{}, Faults: []kms.PolicyFault{}}
	q := new(kms.ListLockedKeysRequest)
	next := func(page *kms.ListLockedKeysAnswer) string { return page.NextMarker }
	for page, err := range cli.Pages(ctx, c, (*client.Client).ListLockedKeys, q, &q.Marker, next) {
		if err != nil {
			return all, err
		}
		all.Keys = append(all.Keys, page.Keys...)
		all.Logins = append(all.Logins, page.Logins...)
		all.SilentNodes += page.SilentNodes
		if page.Faults == nil || all.Faults == nil {
			all.Faults = nil
		} else {
			all.Faults = append(all.Faults, page.Faults...)
		}
	}
	return all, nil
}

// judgeFaults warns about the stored policies that would be refused today, and about weak logins.
func judgeFaults(r *status.Report, all *kms.ListLockedKeysAnswer) {
	if all.Faults == nil {
		r.Skip("the faults of stored policies", "this check requires nodes that run release 10 or later")
	}
	if all.SilentNodes > 0 {
		r.Skip("the logins at "+text.Count(all.SilentNodes, "node"), "no response, or a release before 10")
	}
	warnOfSome(all.Faults, r.WarnOfPolicy)
	warnOfSome(all.Logins, r.WarnOfLogin)
}

func warnOfSome(all []kms.PolicyFault, warn func(kms.PolicyFault)) {
	for _, f := range all[:min(len(all), maxLockedKeysNamed)] {
		warn(f)
	}
	if more := len(all) - maxLockedKeysNamed; more > 0 {
		warn(kms.PolicyFault{ARN: text.Count(more, "more fault"), Fault: "'lockstep operator locked-keys' lists them."})
	}
}

// judgeLockedKeys warns about keys that nobody can manage, and about faulty policies.
func judgeLockedKeys(ctx context.Context, d *doctor) error {
	r := d.Report
	ctx, cancel := context.WithTimeout(ctx, lockedKeysTimeout)
	defer cancel()
	all, err := LockedKeys(ctx, d.client)
	if err != nil && ctx.Err() != nil {
		err = errors.New("the check timed out; run 'lockstep operator locked-keys'")
	}
	judgeFaults(r, all)
	d.Incomplete = d.Incomplete || all.Faults == nil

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
	for _, k := range all.Keys {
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
