package merge

import (
	"context"
	"maps"
	"slices"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// This file lists, accepts and dismisses open items.

// maxPageBytes ends a page of items with long texts early.
const maxPageBytes = 512 << 10

// eachItem visits the items after the given id, until visit returns false.
func eachItem(v *catalog.View, after fsm.ID, visit func(fsm.Ref, *kms.OpenItem) bool) {
	v.State().Ascend(fsm.KindOpenItem, after, func(id fsm.ID, _ fsm.Record) bool {
		ref := fsm.Ref{Kind: fsm.KindOpenItem, ID: id}
		item := readItem(v, ref)
		defer catalog.WipeBody(item)
		return id == after || visit(ref, item)
	})
}

// readItem returns nil if there is no such item. A damaged one can still be listed and dismissed.
func readItem(v *catalog.View, ref fsm.Ref) *kms.OpenItem {
	item, err := openLive[kms.OpenItem](v, ref)
	if err != nil {
		return &kms.OpenItem{What: "open item", Name: string(ref.ID), How: "cannot be decrypted"}
	}
	return item
}

func refOf(o kms.RecordOrigin) fsm.Ref { return fsm.Ref{Kind: fsm.Kind(o.Kind), ID: fsm.ID(o.ID)} }

// review compares an item that has a record with the cluster's current state.
type review struct {
	*rule
	r            *gate.Request
	item         *kms.OpenItem
	ours, theirs any // theirs is the item's body
}

// inspect passes an item's review to use, unless the item has no record.
func inspect(r *gate.Request, item *kms.OpenItem, use func(*review) error) (err error) {
	if item.Record == nil {
		return errManual()
	}
	ref := refOf(*item.Record)
	v := &review{rule: rules[ref.Kind], r: r, item: item}
	if v.ours, err = openAny(r.View, ref); err != nil {
		return err
	}
	defer catalog.WipeBody(v.ours)
	if v.ours == nil && v.empty != nil && item.Field != "" {
		v.ours = v.empty(r, subject{item.What, item.Name, item.Scope})
	}
	if len(item.Body) > 0 {
		v.theirs = catalog.KindOf(ref.Kind).NewBody()
		defer catalog.WipeBody(v.theirs)
		if err := catalog.Unmarshal(item.Body, v.theirs); err != nil {
			return err
		}
	}
	return use(v)
}

func errManual() error {
	return kms.Errorf(kms.CodeConflict, "The item cannot be accepted. Repeat the change manually, or dismiss the item.")
}

func (v *review) fingerprint() string { return fingerprint(v.r, v.valueAt(v.ours, v.item.Field)) }

// isResolved reports whether the cluster now has an item's change, or no longer has what the item is about.
func isResolved(r *gate.Request, _ fsm.Ref, item *kms.OpenItem) (resolved bool) {
	_ = inspect(r, item, func(v *review) error { // An item that cannot be checked stays open.
		if v.ours == nil && item.Here == fingerprint(r, phrase(kms.StatePendingDeletion)) {
			return nil // The key was destroyed, although the other history wanted to keep it.
		}
		body := v.theirs
		if item.There == "" {
			body = v.ours
		}
		resolved = v.fingerprint() == item.There ||
			item.Field == "" && body != nil && v.ended != nil && v.ended(r, body) ||
			(item.Field != "" || item.There == "") && origin(v.ours) != item.Record.Origin
		return nil
	})
	return resolved
}

// checkUnchanged refuses an item whose resource was changed or deleted after the item was opened.
func (v *review) checkUnchanged(start *fsm.View, ref fsm.Ref) error {
	deleted := v.r.View.DeletedAt(refOf(*v.item.Record))
	switch {
	case v.theirs == nil:
		return errManual()
	case fingerprint(v.r, v.guardAt(v.ours, v.item.Field)) != v.item.Here ||
		origin(v.ours) != v.item.Record.Origin || deleted > v.item.Created || v.mayBeClosedAgain(start, ref):
		return kms.Errorf(kms.CodeConflict,
			"The resource was changed here after the rejoin, so the item can no longer be accepted. Repeat the "+
				"change manually, or dismiss the item.")
	}
	return nil
}

// mayBeClosedAgain reports whether the item's access may have been given and revoked since. start is the state before
// the request, so that the items of one request do not count against each other.
func (v *review) mayBeClosedAgain(start *fsm.View, ref fsm.Ref) bool {
	f, key := v.fieldAt(v.item.Field)
	if f == nil {
		return false
	}
	if i, ok := v.ours.(*kms.Identity); ok && f.part != "" {
		return f.changedAt(i, key) > v.item.Created
	}
	target := refOf(*v.item.Record)
	record, _ := start.GetAny(target.Kind, target.ID)
	opened, _ := start.Get(ref.Kind, ref.ID)
	return (f.toggle || target.Kind == fsm.KindPolicy || target.Kind == fsm.KindManagedPolicy) &&
		record.Stamp > opened.Stamp
}

// accept adds the write of the item's change to c.
func (v *review) accept(c *gate.Change) error {
	for _, need := range v.item.Needs {
		other, err := openAny(v.r.View, refOf(need))
		if err != nil {
			return err
		}
		if catalog.WipeBody(other); origin(other) != need.Origin {
			return kms.Errorf(kms.CodeConflict, "The item depends on the %s. First accept the open item for that "+
				"resource. If the resource was deleted or replaced in this cluster, dismiss this item.", need.Name)
		}
	}
	if f, key := v.fieldAt(v.item.Field); f != nil {
		if err := v.acceptField(f, key); err != nil {
			return err
		}
	} else if v.item.Field == "" {
		v.ours = v.theirs
	}
	if v.fingerprint() != v.item.There {
		return kms.Errorf(kms.CodeConflict, "The change exceeds a limit of the resource, such as the number of tags "+
			"or versions. Make room in the resource, for example by removing a tag, and accept the item again.")
	}
	var scopes []fsm.ScopeID
	for _, scope := range v.item.Scopes {
		scopes = append(scopes, scope)
	}
	var none overlay
	if err := none.checkFits(v.r, v.ours); err != nil {
		return err
	}
	return none.put(v.r, c, refOf(*v.item.Record), v.ours, scopes)
}

// acceptField takes over one value. An identity must pass the checks that a direct edit would.
func (v *review) acceptField(f *field, key string) error {
	i, ok := v.ours.(*kms.Identity)
	if !ok {
		f.assign(v.ours, v.theirs, key)
		return nil
	}
	size, claimTags := limits.IdentitySize(i), maps.Clone(i.ClaimTags)
	f.assign(i, v.theirs, key)
	if l := limits.Outgrown(size, i); l != nil {
		return kms.Errorf(kms.CodeConflict,
			"The change exceeds the limit of %d %s. Remove unused policies, and accept the item again.", l.Max, l.Items)
	}
	return catalog.CheckNewClaimTags(i, claimTags)
}

func listItems(r *gate.Request, q *ceremony.ListOpenItemsRequest) (any, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	a := &ceremony.ListOpenItemsAnswer{Items: []ceremony.OpenItem{}}
	size := 0
	eachItem(r.View, fsm.ID(q.Marker), func(ref fsm.Ref, item *kms.OpenItem) bool {
		if isResolved(r, ref, item) {
			return true
		}
		entry := entryOf(ref.ID, item)
		check := func(v *review) error { return v.checkUnchanged(r.View.State(), ref) }
		if entry.Acceptable && inspect(r, item, check) != nil {
			entry.Acceptable = false
			entry.How += ". It was changed here after the rejoin"
		}
		a.Items = append(a.Items, entry)
		if size += len(entry.How); len(a.Items) == maxListed || size > maxPageBytes {
			a.NextMarker = entry.ID
		}
		return a.NextMarker == ""
	})
	return a, r.CheckSealing()
}

func acceptItems(ctx context.Context, r *gate.Request, q *ceremony.OpenItemsRequest) (any, uint64, error) {
	start := r.View.State()
	accept := func(r *gate.Request, c *gate.Change, ref fsm.Ref, item *kms.OpenItem) error {
		return inspect(r, item, func(v *review) error {
			if v.fingerprint() == item.There {
				return nil
			}
			if err := v.checkUnchanged(start, ref); err != nil {
				return err
			}
			return v.accept(c)
		})
	}
	return closeItems(ctx, r, q.IDs, eventAcceptItem, accept)
}

func dismissItems(ctx context.Context, r *gate.Request, q *ceremony.OpenItemsRequest) (any, uint64, error) {
	return closeItems(ctx, r, q.IDs, eventDismissItem, nil)
}

// An action adds to the change that closes an item, or returns the reason why the item stays open.
type action func(*gate.Request, *gate.Change, fsm.Ref, *kms.OpenItem) error

// closeItems closes each item in its own transaction. It retries those that fail while others succeed, because items
// can depend on each other.
func closeItems(ctx context.Context, caller *gate.Request, ids []string, event string, act action) (
	any, uint64, error) {
	r, err := caller.BackgroundForCaller(ctx)
	if err != nil {
		return nil, 0, err
	}
	defer r.Release()
	a := &ceremony.OpenItemsAnswer{Closed: []ceremony.OpenItem{}}
	for left := slices.Compact(slices.Sorted(slices.Values(ids))); ; {
		ids, left = left, nil
		a.Failed = []ceremony.OpenItem{}
		for _, id := range ids {
			entry, refusal, err := closeItem(ctx, r, fsm.ID(id), event, act)
			if err == nil {
				err = r.CheckSealing()
			}
			if err != nil && len(a.Closed) > 0 {
				err = kms.Errorf(kms.CodeOutcomeUnknown, "Only some of the items were closed; list the others and "+
					"try again. The cause: %s", kms.AsError(err).Message).WithCause(err)
			}
			switch {
			case err != nil:
				return nil, 0, err
			case refusal != nil:
				entry.How = kms.AsError(refusal).Message
				a.Failed = append(a.Failed, entry)
				left = append(left, id)
			default:
				a.Closed = append(a.Closed, entry)
			}
		}
		if len(left) == 0 || len(left) == len(ids) {
			_ = closeWhere(ctx, r, isResolved) // The reminder ends at once. After a failure, Sweep does this.
			return a, r.View.Index(), nil
		}
	}
}

func closeItem(ctx context.Context, r *gate.Request, id fsm.ID, event string, act action) (
	entry ceremony.OpenItem, refusal, err error) {
	ref := fsm.Ref{Kind: fsm.KindOpenItem, ID: id}
	entry.ID = string(id)
	_, err = r.Commit(ctx, func() (*gate.Change, error) {
		item := readItem(r.View, ref)
		if item == nil {
			refusal = kms.Errorf(kms.CodeNotFound, "No open item has this ID. It may have been closed already.")
			return nil, nil
		}
		defer catalog.WipeBody(item)
		entry = entryOf(id, item)
		c := &gate.Change{Event: "item.closed", BeyondLimit: true,
			Audit: []*audit.Record{itemEvent(r, event, ref, item)}}
		if act != nil {
			if refusal = act(r, c, ref, item); refusal != nil {
				return nil, nil
			}
		}
		return c, c.Delete(r, ref, &kms.OpenItem{Schema: 1})
	})
	if kms.CodeOf(err) == kms.CodeApprovalRequired { // The other items can still be closed.
		return entry, err, nil
	}
	return entry, refusal, err
}

// Sweep closes the items whose change the cluster now has.
func Sweep(ctx context.Context, g *gate.Gate) error {
	r, err := g.Background(ctx)
	if err != nil {
		return err
	}
	defer r.Release()
	return closeWhere(ctx, r, isResolved)
}

func closeWhere(ctx context.Context, r *gate.Request, is func(*gate.Request, fsm.Ref, *kms.OpenItem) bool) error {
	var ended []fsm.Ref
	eachItem(r.View, "", func(ref fsm.Ref, item *kms.OpenItem) bool {
		if is(r, ref, item) {
			ended = append(ended, ref)
		}
		return true
	})
	for _, ref := range ended {
		still := func(r *gate.Request, _ *gate.Change, ref fsm.Ref, item *kms.OpenItem) error {
			if !is(r, ref, item) {
				return errManual()
			}
			return nil
		}
		if _, _, err := closeItem(ctx, r, ref.ID, eventResolveItem, still); err != nil {
			return err
		}
	}
	return nil
}
