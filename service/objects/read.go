package objects

import (
	"crypto/sha256"
	"iter"
	"slices"

	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// maxLocated bounds the ids in one response.
const maxLocated = 20_000

func query(r *gate.Request, _ *kms.Empty) (any, error) {
	_, err := authorize(r, "")
	return &kms.Empty{}, err
}

// get serves every state: some clients never activate their keys, and old backups need revoked ones.
func get(r *gate.Request, q *kms.ObjectRequest) (any, error) {
	o, err := find(r, q.ObjectID)
	if err != nil {
		return nil, err
	}
	r.View.Fetches().Note(refOf(o), catalog.Fetch{At: r.LogNow(), By: r.Principal.ARN})
	return o, nil
}

func getAttributes(r *gate.Request, q *kms.ObjectRequest) (any, error) {
	o, err := find(r, q.ObjectID)
	if err != nil {
		return nil, err
	}
	digest := sha256.Sum256(o.Value)
	secret.Wipe(o.Value)
	o.Value = nil
	o.State = o.StateAt(r.LogNow())
	return &kms.ObjectAttributesAnswer{Object: o, Digest: digest[:]}, nil
}

// locate reports the miss of a unique name as CodeNotFound, which the gate confirms as it does every refusal. Such a
// search can therefore be served under the lease. Any other needs a confirmed view, or it could omit an object.
func locate(r *gate.Request, q *kms.LocateObjectsRequest) (any, error) {
	noteAttributes(r, &q.Attributes)
	scope, err := authorize(r, "")
	if err != nil {
		return nil, err
	}
	if err := CheckAttributes(&q.Attributes); err != nil {
		return nil, err
	}
	now := r.LogNow()
	candidates, err := candidatesOf(r, q, scope, now)
	if err != nil {
		return nil, err
	}
	answer := &kms.LocateObjectsAnswer{}
	if q.After != "" {
		answer.Total = q.Offset
	}
	for o := range candidates {
		if !matches(q, o, now) {
			continue
		}
		answer.Total++
		switch full := q.Limit > 0 && len(answer.IDs) == q.Limit; {
		case full && !q.Count:
			return answer, nil
		case full || answer.Total <= q.Offset:
		case len(answer.IDs) == maxLocated:
			return nil, kms.Errorf(kms.CodeTooLarge,
				"More than %d objects match: request them in pages, with Maximum Items and Offset Items.", maxLocated)
		default:
			answer.IDs = append(answer.IDs, o.KMIPID())
			if len(answer.IDs) == q.Limit && !q.Attributes.HasUniqueName() {
				answer.Last = catalog.ObjectPlace(o)
			}
		}
	}
	return answer, nil
}

func candidatesOf(r *gate.Request, q *kms.LocateObjectsRequest, scope string, now int64) (
	iter.Seq[*kms.Object], error) {
	if !q.Attributes.HasUniqueName() {
		if err := r.TakeTurn(); err != nil {
			return nil, err
		}
		return r.View.Objects(r.Scope.Account, scope, q.After)
	}
	o, err := r.View.NamedObject(r.Scope.Account, scope, q.Attributes.Name)
	if err == nil && !matches(q, o, now) {
		err = catalog.ErrNotFound
	}
	return slices.Values([]*kms.Object{o}), gate.NotFound(err, "No object of that name matches.")
}

func matches(q *kms.LocateObjectsRequest, o *kms.Object, now int64) bool {
	want, has := &q.Attributes, &o.Attributes
	lacks := func(a kms.ObjectAttribute) bool { return !slices.ContainsFunc(has.Others, a.Equal) }
	return o.Destroyed == 0 && passes(q.ObjectID, o.KMIPID()) && passes(q.Type, o.Type) &&
		passes(q.State, o.StateAt(now)) && passes(want.Name, has.Name) &&
		(want.UsageMask == nil || has.UsageMask != nil && *want.UsageMask&^*has.UsageMask == 0) &&
		!slices.ContainsFunc(want.Others, lacks)
}

// passes reports whether a filter is not set, or equals the value.
func passes[T comparable](filter, value T) bool {
	var unset T
	return filter == unset || filter == value
}
