package keys

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	awsarn "github.com/aws/aws-sdk-go-v2/aws/arn"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// Each node tracks its own uses of keys in memory, with the time and the caller. It writes them to the keys' usage
// records once an hour. A request that needs current usage also asks the other members.

// knownUsage merges a key's stored usage record with the uses in this node's memory. A record that cannot be decrypted
// is ignored, and the next write repairs it. The times of this node's uses are capped at the cluster's current time.
// Otherwise a use timed by a fast clock would remain the "latest" use and hide the ones that follow.
func knownUsage(r *gate.Request, k *catalog.Key) (kms.Usage, error) {
	u := localUsage(k)
	capUseTimes(&u, r.LogNow())
	written, _, err := r.View.Usage(k)
	if kms.CodeOf(err) == kms.CodeSealed {
		return u, err
	}
	if err != nil {
		r.Logger.ErrorContext(r.Ctx, "the usage record of a key cannot be read", "key", k.ARN, "error", err)
	}
	if written == nil {
		return u, nil
	}
	return catalog.MergeUsage(*written, u), nil
}

// localUsage returns a key's uses from this node's memory.
func localUsage(k *catalog.Key) kms.Usage {
	u := k.Used()
	u.Days = k.UseCounts()
	return u
}

// recentCounts drops the counts that are older than kms.CountedDays, and the counts for future days, which come from a
// wrong clock.
func recentCounts(r *gate.Request, all []kms.UseCount) []kms.UseCount {
	today := kms.DayOf(r.LogNow())
	return slices.DeleteFunc(slices.Clone(all), func(c kms.UseCount) bool { return c.Day <= today-kms.CountedDays || c.Day > today+1 })
}

// usesByDay sums the counts of each day and returns the days oldest first.
func usesByDay(counts []kms.UseCount) (days []kms.DayUses) {
	for _, c := range slices.Backward(counts) {
		if day := c.Date(); len(days) == 0 || days[len(days)-1].Day != day {
			days = append(days, kms.DayUses{Day: day})
		}
		days[len(days)-1].Uses += c.Uses
	}
	return days
}

// capUseTimes lowers each timestamp in u to the given time (Unix ms) if the timestamp is later.
func capUseTimes(u *kms.Usage, at int64) {
	for _, uses := range [][]kms.KeyUse{u.Operations, u.Callers} {
		for i := range uses {
			uses[i].At = min(uses[i].At, at)
		}
	}
}

// clusterUsage returns a key's usage as known to all members, and the number of members that did not respond. The
// members are asked only once per request.
func clusterUsage(r *gate.Request, k *catalog.Key) (u kms.Usage, silent int, err error) {
	if u, err = knownUsage(r, k); err != nil {
		return u, 0, err
	}
	asked, err := gate.Once(r, func() (othersUsage, error) { return askUsage(r, k) })
	if err != nil {
		return u, 0, err
	}
	for _, other := range asked.reports {
		capUseTimes(&other, r.LogNow())
		u = catalog.MergeUsage(u, other)
	}
	return u, asked.silentMembers, nil
}

// writeUsage adds a write of the key's usage record to c, unless the key has no uses.
func writeUsage(r *gate.Request, c *gate.Change, k *catalog.Key, u kms.Usage) error {
	if len(u.Operations) == 0 {
		return nil
	}
	u.Days = recentCounts(r, u.Days)
	ref := r.View.IDs().Usage(k.Scope, k.ID)
	u.Schema, u.Scope, u.KeyID = 1, k.Scope, k.ID
	return c.Put(r, ref, &u)
}

// useEntries converts a key's uses to response entries, latest first. The key belongs to the caller's account. A
// principal of another account is shown only as that account's root.
func useEntries(r *gate.Request, uses []kms.KeyUse) []kms.UseEntry {
	all := make([]kms.UseEntry, len(uses))
	for i, u := range uses {
		p, err := awsarn.Parse(u.Principal)
		if err == nil && p.AccountID != r.Scope.Account {
			u.Principal = r.RootARN(p.AccountID)
		}
		all[i] = kms.UseEntry{Operation: u.Operation, At: kms.Time(u.At), EventID: u.EventID, RequestID: u.RequestID, PrincipalARN: u.Principal}
	}
	slices.SortStableFunc(all, func(a, b kms.UseEntry) int { return b.At.Compare(a.At) })
	return all
}

// lastUse returns the latest use, or nil if the key was never used.
func lastUse(r *gate.Request, u kms.Usage) *kms.UseEntry {
	if all := useEntries(r, u.Operations); len(all) > 0 {
		return &all[0]
	}
	return nil
}

func getKeyLastUsage(r *gate.Request, _ *kms.KeyRequest) (any, error) {
	k, err := r.UseKey(r.Key, r.Op.Action, nil)
	if err != nil {
		return nil, err
	}

	// Both questions go out at once, so that a hung member delays the call only once.
	earlier := earlierMaterials(r, k)
	var uses memberUses
	var usesErr error
	var asking sync.WaitGroup
	if len(earlier) > 0 {
		asking.Go(func() { uses, usesErr = askVersionUses(r, k) })
	}
	u, silent, err := clusterUsage(r, k)
	asking.Wait()
	if err := cmp.Or(err, usesErr); err != nil {
		return nil, err
	}

	versions := versionUsage(r, k, earlier, uses)
	return &kms.KeyLastUsageAnswer{KeyID: k.ARN, KeyCreationDate: kms.Time(k.Created),
		TrackingStartDate: kms.Time(trackedSince(r, k, usesLostUntil(r))), LastUse: lastUse(r, u),
		Operations: useEntries(r, u.Operations), RecentCallers: useEntries(r, u.Callers), SilentNodes: silent,
		UsesByDay: usesByDay(recentCounts(r, u.Days)), VersionUsage: versions}, nil
}

// questionUsage identifies the query that asks another member for its recent uses of a key.
const questionUsage = 1

// usageQuestion asks a member which uses of a key it holds in memory.
type usageQuestion struct {
	Scope kms.Scope `cbor:"0,keyasint"`
	KeyID string    `cbor:"1,keyasint"`
}

// answerUsage responds to a usageQuestion with the key's uses from this node's memory.
func answerUsage(_ context.Context, _ *gate.Gate, v *catalog.View, q *usageQuestion) (any, error) {
	raw, err := kms.KeyIDBytes(q.KeyID)
	if err != nil {
		return nil, err
	}
	switch k, err := v.Key(q.Scope, raw); {
	case err == nil:
		return localUsage(k), nil
	case !errors.Is(err, catalog.ErrNotFound): // A key that has not reached this node yet was not used here.
		return nil, err
	}
	return kms.Usage{Schema: 1, Scope: q.Scope, KeyID: q.KeyID}, nil
}

// othersUsage is a key's usage as reported by the other members.
type othersUsage struct {
	reports       []kms.Usage
	silentMembers int // number of members that did not respond
}

// askUsage asks the other members for their uses of a key.
func askUsage(r *gate.Request, k *catalog.Key) (others othersUsage, err error) {
	others.silentMembers, err = gate.AskMembers(r, questionUsage, usageQuestion{Scope: k.Scope, KeyID: k.ID},
		func(u kms.Usage) bool {
			ours := u.Scope == k.Scope && u.KeyID == k.ID
			if ours {
				others.reports = append(others.reports, u)
			}
			return ours
		})
	return others, err
}

// usageBatch is the number of usage records that one transaction writes. Each record has up to about 8 KB.
const usageBatch = 16

// WriteUsage stores the key uses that this node has recorded since the previous call. A node calls it once an hour, and
// before it is sealed or stops. Uses that could not be written, or that arrive during the write, are kept for the next
// call.
func WriteUsage(ctx context.Context, s *gate.Gate) error {
	view := s.Catalog.View()
	if view == nil {
		return nil
	}
	for left := view.UsedKeys(); left > 0; left -= usageBatch {
		if err := writeUsageBatch(ctx, s, min(left, usageBatch)); err != nil {
			return err
		}
	}
	return nil
}

func writeUsageBatch(ctx context.Context, s *gate.Gate, n int) error {
	r, err := s.Background(ctx)
	if err != nil {
		return err
	}
	defer r.Release()
	keys := r.View.DrainUse(n)
	if _, err = r.Commit(ctx, func() (*gate.Change, error) { return planUsage(r, keys) }); err != nil {
		for _, k := range keys {
			k.RequeueUse()
		}
	}
	return err
}

// planUsage returns the change that merges the uses in memory into the usage records of the keys that still exist.
func planUsage(r *gate.Request, keys []*catalog.Key) (*gate.Change, error) {
	c := &gate.Change{Event: "key.usage_noted"}
	for _, k := range keys {
		k, err := r.View.Key(k.Scope, k.Raw)
		if err != nil {
			continue // The key is deleted or unreadable.
		}
		u, err := knownUsage(r, k)
		if err != nil {
			return nil, err
		}
		if err := writeUsage(r, c, k, u); err != nil {
			return nil, err
		}
	}
	if len(c.Writes) == 0 {
		return nil, nil
	}
	return c, nil
}
