package catalog

import (
	"sync"

	"github.com/lockstep-kms/lockstep/kms"
)

// ObjectRef names a KMIP object among those of all accounts.
type ObjectRef struct{ Account, ID string }

// Fetch is the last Get of a KMIP object.
type Fetch struct {
	At int64  `cbor:"1,keyasint,omitempty"` // Unix milliseconds; 0 if there was none
	By string `cbor:"2,keyasint,omitempty"` // the client's ARN
}

// Fetches holds the fetches on this node that are not stored yet. It is safe for concurrent use.
type Fetches struct{ last sync.Map }

// Fetches returns this node's fetches, which are no part of the state.
func (v *View) Fetches() *Fetches { return &v.session.fetches }

// Note records a fetch, unless the same client's last one is less than a second old.
func (f *Fetches) Note(of ObjectRef, fetch Fetch) {
	if old := f.Of(of); old.By != fetch.By || max(fetch.At-old.At, old.At-fetch.At) >= useResolution {
		f.last.Store(of, fetch)
	}
}

// Of returns an object's last fetch.
func (f *Fetches) Of(object ObjectRef) Fetch {
	last, _ := f.last.Load(object)
	fetch, _ := last.(Fetch)
	return fetch
}

// All yields the last fetch of each object.
func (f *Fetches) All(yield func(ObjectRef, Fetch) bool) {
	f.last.Range(func(of, fetch any) bool { return yield(of.(ObjectRef), fetch.(Fetch)) })
}

// Forget drops a fetch that has been stored, unless a later one has replaced it.
func (f *Fetches) Forget(of ObjectRef, stored Fetch) { f.last.CompareAndDelete(of, stored) }

// StoredFetch returns the last fetch that any node has stored.
func (v *View) StoredFetch(of ObjectRef) (Fetch, error) {
	ref := v.IDs().ObjectUsage(of.Account, of.ID)
	if !v.Has(ref) {
		return Fetch{}, nil
	}
	body, err := v.Open(ref)
	if err != nil {
		return Fetch{}, err
	}
	if callers := body.(*kms.Usage).Callers; len(callers) == 1 {
		return Fetch{callers[0].At, callers[0].Principal}, nil
	}
	return Fetch{}, errUnavailable()
}

// Usage converts a fetch to the body of a usage record.
func (f Fetch) Usage(of ObjectRef) *kms.Usage {
	return &kms.Usage{Schema: schema, Scope: kms.Scope{Account: of.Account}, KeyID: of.ID,
		Callers: []kms.KeyUse{{At: f.At, Principal: f.By}}}
}
