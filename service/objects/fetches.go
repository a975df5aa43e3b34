package objects

import (
	"context"
	"maps"
	"slices"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/paging"
)

const (
	questionFetches = 7   // see gate.Table.QuestionHandlers
	fetchBatch      = 100 // the fetches in one transaction
)

func refOf(o *kms.Object) catalog.ObjectRef { return catalog.ObjectRef{Account: o.Account, ID: o.ID} }

func answerFetches(_ context.Context, _ *gate.Gate, v *catalog.View, of *[]catalog.ObjectRef) (any, error) {
	return knownFetches(v, *of), nil
}

// knownFetches returns the last fetch of each object that this node knows of. A record that does not open is replaced
// after the next fetch, and must not keep an operator from listing the objects until then.
func knownFetches(v *catalog.View, of []catalog.ObjectRef) []catalog.Fetch {
	return paging.Each(of, func(object catalog.ObjectRef) catalog.Fetch {
		stored, _ := v.StoredFetch(object)
		return later(stored, v.Fetches().Of(object))
	})
}

func later(a, b catalog.Fetch) catalog.Fetch {
	if b.At > a.At {
		return b
	}
	return a
}

// lastFetches asks all members for the last fetch of each object, and counts those that do not respond.
func lastFetches(r *gate.Request, of []catalog.ObjectRef) (last []catalog.Fetch, silent int, err error) {
	if len(of) == 0 {
		return nil, 0, nil
	}
	last = knownFetches(r.View, of)
	silent, err = gate.AskMembers(r, questionFetches, of, func(theirs []catalog.Fetch) bool {
		if len(theirs) != len(last) {
			return false
		}
		for i := range last {
			last[i] = later(last[i], theirs[i])
		}
		return true
	})
	return last, silent, err
}

// WriteFetches moves the fetches from this node's memory to the replicated state.
func WriteFetches(ctx context.Context, g *gate.Gate) error {
	r, err := g.Background(ctx)
	if err != nil {
		return err
	}
	defer r.Release()
	all := maps.Collect(r.View.Fetches().All)
	for batch := range slices.Chunk(slices.Collect(maps.Keys(all)), fetchBatch) {
		if _, err := r.Commit(ctx, func() (*gate.Change, error) { return planFetches(r, batch, all) }); err != nil {
			return err
		}
		for _, of := range batch {
			r.View.Fetches().Forget(of, all[of])
		}
	}
	return nil
}

func planFetches(r *gate.Request, batch []catalog.ObjectRef, all map[catalog.ObjectRef]catalog.Fetch) (
	*gate.Change, error) {
	c := &gate.Change{Event: "object.usage_noted"}
	for _, of := range batch {
		stored, _ := r.View.StoredFetch(of)
		if stored.At >= all[of].At || !r.View.Has(r.View.IDs().Object(of.Account, of.ID)) {
			continue
		}
		if err := c.Put(r, r.View.IDs().ObjectUsage(of.Account, of.ID), all[of].Usage(of)); err != nil {
			return nil, err
		}
	}
	if len(c.Writes) == 0 {
		return nil, nil
	}
	return c, nil
}
