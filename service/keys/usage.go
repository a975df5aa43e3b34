package keys

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// Each node remembers in memory when and by whom its keys were used, and writes what it knows into the
// keys' usage records once an hour. Whoever has to know it now asks the other members besides.

// knownUsage returns what the record of a key's use says and what this node remembers beside it. A record that
// does not open says nothing; the next write mends it. Uses were noted by this node's clock: none is later than log
// time, so that one clock that is ahead does not outlast all later uses.
func knownUsage(r *gate.Request, k *catalog.Key) (kms.Usage, error) {
	u := usedHere(k)
	noLater(&u, r.LogNow())
	written, _, err := r.View.Usage(k)
	if kms.CodeOf(err) == kms.CodeSealed {
		return u, err
	}
	if err != nil {
		r.Logger.ErrorContext(r.Ctx, "the record of a key's use does not open", "key", k.ARN, "error", err)
	}
	if written == nil {
		return u, nil
	}
	return catalog.MergeUsage(*written, u), nil
}

// usedHere is what this node remembers of a key's use.
func usedHere(k *catalog.Key) kms.Usage {
	u := k.Used()
	u.Days = k.UseCounts()
	return u
}

// recentCounts leaves out the days that are over for too long, and those that only a wrong clock has seen.
func recentCounts(r *gate.Request, all []kms.UseCount) []kms.UseCount {
	today := kms.DayOf(r.LogNow())
	return slices.DeleteFunc(slices.Clone(all), func(c kms.UseCount) bool { return c.Day <= today-kms.CountedDays || c.Day > today+1 })
}

// usesByDay adds up what was counted of each day, oldest first.
func usesByDay(counts []kms.UseCount) (days []kms.DayUses) {
	for _, c := range slices.Backward(counts) {
		if day := c.Date(); len(days) == 0 || days[len(days)-1].Day != day {
			days = append(days, kms.DayUses{Day: day})
		}
		days[len(days)-1].Uses += c.Uses
	}
	return days
}

// noLater moves uses that are later than a time to it.
func noLater(u *kms.Usage, at int64) {
	for _, uses := range [][]kms.KeyUse{u.Operations, u.Callers} {
		for i := range uses {
			uses[i].At = min(uses[i].At, at)
		}
	}
}

// clusterUsage returns what all members know of a key's use, asked once for a request, and how many did not
// answer.
func clusterUsage(r *gate.Request, k *catalog.Key) (u kms.Usage, silent int, err error) {
	if u, err = knownUsage(r, k); err != nil {
		return u, 0, err
	}
	asked, err := gate.Once(r, func() (othersUsage, error) { return askUsage(r, k) })
	if err != nil {
		return u, 0, err
	}
	for _, other := range asked.known {
		noLater(&other, r.LogNow())
		u = catalog.MergeUsage(u, other)
	}
	return u, asked.silent, nil
}

// writeUsage writes the record of a key's use, unless there is nothing to write.
func writeUsage(r *gate.Request, c *gate.Change, k *catalog.Key, u kms.Usage) error {
	if len(u.Operations) == 0 {
		return nil
	}
	if u.Days = recentCounts(r, u.Days); r.View.Allow(level.UseCounts) != nil {
		u.Days = nil // the nodes remember them
	}
	ref := r.View.IDs().Usage(k.Scope, k.ID)
	c.Guard(r.View.Guard(ref))
	u.Schema, u.Scope, u.KeyID = 1, k.Scope, k.ID
	return c.Put(r, ref, &u)
}

// useEntries renders uses of a key of the caller's account, latest first. A principal of another account is told as that account.
func useEntries(r *gate.Request, uses []kms.KeyUse) []kms.UseEntry {
	all := make([]kms.UseEntry, len(uses))
	for i, u := range uses {
		if p := strings.SplitN(u.Principal, ":", 6); len(p) == 6 && p[4] != r.Scope.Account {
			u.Principal = r.RootARN(p[4])
		}
		all[i] = kms.UseEntry{Operation: u.Operation, At: kms.Time(u.At), EventID: u.EventID, RequestID: u.RequestID, PrincipalARN: u.Principal}
	}
	slices.SortStableFunc(all, func(a, b kms.UseEntry) int { return b.At.Compare(a.At) })
	return all
}

// lastUse returns the latest use, nil when there was none.
func lastUse(r *gate.Request, u kms.Usage) *kms.UseEntry {
	if all := useEntries(r, u.Operations); len(all) > 0 {
		return &all[0]
	}
	return nil
}

func lastUsage(r *gate.Request, _ *kms.KeyRequest) (any, error) {
	k, err := r.UseKey(r.Key, r.Op.Action, nil)
	if err != nil {
		return nil, err
	}
	u, silent, err := clusterUsage(r, k)
	if err != nil {
		return nil, err
	}
	created := kms.Time(k.Created)
	return &kms.KeyLastUsageAnswer{KeyID: k.ARN, KeyCreationDate: created, TrackingStartDate: created, LastUse: lastUse(r, u),
		Operations: useEntries(r, u.Operations), RecentCallers: useEntries(r, u.Callers), SilentNodes: silent,
		UsesByDay: usesByDay(recentCounts(r, u.Days))}, nil
}

const questionUsage = 1

// usageQuestion asks what a member remembers of a key's use.
type usageQuestion struct {
	Scope kms.Scope `cbor:"0,keyasint"`
	KeyID string    `cbor:"1,keyasint"`
}

// answerUsage answers what this node remembers of a key's use.
func answerUsage(_ context.Context, _ *gate.Gate, v *catalog.View, q *usageQuestion) (any, error) {
	raw, err := kms.KeyIDBytes(q.KeyID)
	if err != nil {
		return nil, err
	}
	switch k, err := v.Key(q.Scope, raw); {
	case err == nil:
		return usedHere(k), nil
	case !errors.Is(err, catalog.ErrNotFound): // one that has not come here yet was not used here
		return nil, err
	}
	return kms.Usage{Schema: 1, Scope: q.Scope, KeyID: q.KeyID}, nil
}

// othersUsage is what the other members know of a key's use.
type othersUsage struct {
	known  []kms.Usage
	silent int // how many did not answer
}

// askUsage asks the other members.
func askUsage(r *gate.Request, k *catalog.Key) (others othersUsage, err error) {
	others.silent, err = gate.AskMembers(r, questionUsage, usageQuestion{Scope: k.Scope, KeyID: k.ID}, func(u kms.Usage) bool {
		ours := u.Scope == k.Scope && u.KeyID == k.ID
		if ours {
			others.known = append(others.known, u)
		}
		return ours
	})
	return others, err
}

// usageBatch is how many records of use one transaction writes: each has up to about 8 KB.
const usageBatch = 16

// WriteUsage writes what this node remembers of the use of keys since it was last called. A node calls it once
// an hour and before it is sealed or stops. What could not be written is remembered for the next time, and so
// are uses that come while it writes.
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
			k.KeepUse()
		}
	}
	return err
}

// planUsage merges what is remembered into the records of keys that are still there.
func planUsage(r *gate.Request, keys []*catalog.Key) (*gate.Change, error) {
	c := &gate.Change{Event: "key.usage_noted"}
	for _, k := range keys {
		k, err := r.View.Key(k.Scope, k.Raw)
		if err != nil {
			continue // it is gone, or nobody can read it
		}
		u, err := knownUsage(r, k)
		if err != nil {
			return nil, err
		}
		c.Guard(k.Guard()) // a key that is destroyed meanwhile leaves no record of its use behind
		if err := writeUsage(r, c, k, u); err != nil {
			return nil, err
		}
	}
	if len(c.Writes) == 0 {
		return nil, nil
	}
	return c, nil
}
