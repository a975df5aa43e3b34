package objects

import (
	"cmp"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/paging"
)

func entryOf(r *gate.Request, o *kms.Object) kms.ObjectEntry {
	state := o.StateAt(r.LogNow())
	if o.Destroyed != 0 {
		state = kms.ObjectDestroyed
	}
	return kms.ObjectEntry{ID: o.ID, ARN: o.ARN(r.Partition), Scope: o.Scope, Name: o.Attributes.Name,
		Type: o.Type.String(), State: state.String(), CreatedAt: kms.Time(o.Created),
		RestorableUntil: kms.When(o.Erasure()), ImportedID: o.ImportedID,
		NeedsApproval: r.View.ShowsUnapproved(r.View.ObjectErasure(o), o.Note)}
}

func allowScope(r *gate.Request, scope string) error {
	arn := kms.ObjectARN(r.Partition, r.Scope.Account, scope, "")
	r.NoteResource(arn, typeObject)
	return allow(r, r.Op, arn)
}

func list(r *gate.Request, q *kms.ListObjectsRequest) (any, error) {
	if err := allowScope(r, cmp.Or(q.Scope, "*")); err != nil {
		return nil, err
	}
	p, err := paging.Of(r, q.Marker, q.Limit, 100)
	if err != nil {
		return nil, err
	}
	all, err := r.View.Objects(r.Scope.Account, q.Scope, p.After)
	if err != nil {
		return nil, err
	}
	var page []*kms.Object
	for o := range all {
		if page = append(page, o); len(page) == p.ReadLimit {
			break
		}
	}
	page, next := paging.Cut(p, page, catalog.ObjectPlace)
	fetches, silent, err := lastFetches(r, paging.Each(page, refOf))
	if err != nil {
		return nil, err
	}
	entries := paging.Each(page, func(o *kms.Object) kms.ObjectEntry { return entryOf(r, o) })
	for i, f := range fetches {
		entries[i].LastFetchedAt = kms.When(f.At)
		entries[i].LastFetchedBy = f.By
	}
	return &kms.ListObjectsAnswer{Objects: entries, SilentNodes: silent, NextMarker: next}, nil
}

// findAny is like find for an administrator, who sees all scopes and destroyed objects too. A denial reveals neither
// the object's scope nor whether it exists.
func findAny(r *gate.Request, id string) (*kms.Object, error) {
	unknown := &kms.Object{Account: r.Scope.Account, Scope: "*", ID: id}
	o, missing := r.View.Object(r.Scope.Account, id)
	o = cmp.Or(o, unknown)
	r.NoteResource(o.ARN(r.Partition), typeObject)
	err := allow(r, r.Op, o.ARN(r.Partition))
	if kms.CodeOf(err) == kms.CodeAccessDenied {
		err = r.Denied(r.Op.Action, unknown.ARN(r.Partition))
	}
	if err = cmp.Or(err, missing); err != nil {
		secret.Wipe(o.Value)
		return nil, gate.NotFound(err, "No KMIP object has the ID %s. 'lockstep kmip list' shows the IDs. For an "+
			"imported object, find its original ID in the IMPORTED ID column, and use the ID of that row.",
			kms.Printable(id))
	}
	return o, nil
}

func editAny(r *gate.Request, id, event string, apply func(*kms.Object)) (*gate.Change, error) {
	o, err := findAny(r, id)
	if err != nil {
		return nil, err
	}
	defer secret.Wipe(o.Value)
	apply(o)
	c := &gate.Change{Event: event, Answer: new(entryOf(r, o))}
	return c, store(r, c, o)
}

func replayEntry(r *gate.Request, _ *gate.Records) (any, error) {
	o, err := findAny(r, gate.FieldOf[string](r.Call.Request, "ObjectID"))
	if err != nil {
		return nil, err
	}
	secret.Wipe(o.Value)
	return new(entryOf(r, o)), nil
}

func restore(r *gate.Request, q *kms.RestoreObjectRequest) (*gate.Change, error) {
	c, err := editAny(r, q.ObjectID, "object.restored", func(o *kms.Object) {
		if o.Destroyed != 0 {
			markRestored(o, r.LogNow())
		}
		if q.Active && o.StateAt(r.LogNow()) != kms.ObjectActive {
			o.State = kms.ObjectActive
			o.Attributes.Activation = min(cmp.Or(o.Attributes.Activation, r.LogNow()), r.LogNow())
			o.Attributes.Deactivation = 0
			o.Revocation = kms.ObjectRevocation{}
		}
	})
	if kms.CodeOf(err) == kms.CodeAlreadyExists {
		return nil, kms.Errorf(kms.CodeAlreadyExists, "%s First rename one of the two objects, for example with "+
			"'lockstep kmip rename %s NAME'.", kms.AsError(err).Message, q.ObjectID)
	}
	return c, err
}

func rename(r *gate.Request, q *kms.RenameObjectRequest) (*gate.Change, error) {
	return editAny(r, q.ObjectID, "object.updated", func(o *kms.Object) { o.Attributes.Name = q.Name })
}

func deactivate(r *gate.Request, q *kms.DeactivateObjectRequest) (*gate.Change, error) {
	const unspecified, keyCompromise = 1, 2 // KMIP's Revocation Reason Codes
	why := &kms.RevokeObjectRequest{Reason: unspecified, Compromised: q.Compromised}
	if q.Compromised {
		why.Reason = keyCompromise
	}
	return editAny(r, q.ObjectID, "object.revoked", func(o *kms.Object) {
		o.State = o.StateAt(r.LogNow())
		markRevoked(o, why, r.LogNow())
	})
}

func generateInScope(r *gate.Request, q *kms.GenerateObjectRequest) (*gate.Change, error) {
	if err := allowScope(r, q.Scope); err != nil {
		return nil, err
	}
	o := generate(32)
	defer secret.Wipe(o.Value)
	o.Attributes = kms.ObjectAttributes{Name: q.Name, UsageMask: new(mayEncrypt | mayDecrypt), Activation: r.LogNow(),
		Others: aesAttributes(len(o.Value))}
	if err := admit(r, q.Scope, o); err != nil {
		return nil, err
	}
	c := &gate.Change{Event: "object.created", Answer: new(entryOf(r, o))}
	return c, store(r, c, o)
}

func replayGenerated(r *gate.Request, rs *gate.Records) (any, error) {
	if err := allowScope(r, gate.FieldOf[string](r.Call.Request, "Scope")); err != nil {
		return nil, err
	}
	o, err := gate.Record[kms.Object](rs, fsm.KindObject)
	if err != nil {
		return nil, err
	}
	secret.Wipe(o.Value)
	return new(entryOf(r, o)), nil
}
