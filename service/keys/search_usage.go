package keys

import (
	"context"
	"errors"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// questionLastUses identifies the query for the last uses of a page of keys. It needs no level, because a member that
// does not know it counts as silent.
const questionLastUses = 9

type lastUsesQuestion struct {
	Scope  kms.Scope `cbor:"0,keyasint"`
	KeyIDs []string  `cbor:"1,keyasint"`
}

// answerLastUses returns the time of each key's last use on this node, or 0, in the order of the question.
func answerLastUses(_ context.Context, _ *gate.Gate, v *catalog.View, q *lastUsesQuestion) (any, error) {
	times := make([]int64, len(q.KeyIDs))
	for i, id := range q.KeyIDs {
		raw, err := kms.KeyIDBytes(id)
		if err != nil {
			return nil, err
		}
		if k, err := v.Key(q.Scope, raw); err == nil {
			times[i] = lastUseTime(k.Used())
		} else if !errors.Is(err, catalog.ErrNotFound) {
			return nil, err
		}
	}
	return times, nil
}

func lastUseTime(u kms.Usage) (at int64) {
	for _, use := range u.Operations {
		at = max(at, use.At)
	}
	return at
}

// addUsage adds usage to a page of search results for the given keys, with one query to each member.
func addUsage(r *gate.Request, page *kms.SearchKeysAnswer, keys []*catalog.Key) (err error) {
	q, last := lastUsesQuestion{Scope: r.Scope}, make([]int64, len(keys))
	lost := usesLostUntil(r)
	for i, k := range keys {
		q.KeyIDs = append(q.KeyIDs, k.ID)
		last[i] = lastUseTime(k.Used())
		stored, _, err := r.View.Usage(k)
		if stored != nil {
			last[i] = max(last[i], lastUseTime(*stored))
		}
		if err == nil {
			page.Keys[i].TrackedSince = kms.Time(trackedSince(r, k, lost))
		}
		page.Keys[i].ProtectsSecrets = checkNoSecrets(r, k) != nil
	}
	r.EndTurn()
	page.SilentNodes, err = gate.AskMembers(r, questionLastUses, q, func(times []int64) bool {
		for i := range min(len(times), len(last)) {
			last[i] = max(last[i], times[i])
		}
		return len(times) == len(last)
	})
	for i, at := range last {
		if at != 0 {
			page.Keys[i].LastUsedAt = kms.Time(min(at, r.LogNow()))
		}
	}
	return err
}
