package catalog

import (
	"iter"
	"strings"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/material"
)

// storeEntry is a key store without its secret, which is decrypted only for the time of a call.
type storeEntry struct {
	kms.KeyStore
	record fsm.ID
}

func storeIndexKey(s kms.Scope, id string) string { return s.Account + " " + s.Region + " " + id }

func (b *builder) putStore(f *loadedRecord, body *kms.KeyStore) {
	secret.Wipe(body.Secret)
	body.Secret = nil
	if place := storeIndexKey(body.Scope, body.ID); f.record.Deleted {
		b.stores.Delete(place)
	} else {
		b.stores.Set(place, &storeEntry{*body, f.ref.ID})
	}
}

func (b *builder) dropStore(record fsm.ID) {
	for place, s := range b.stores.Copy().Scan {
		if s.record == record {
			b.stores.Delete(place)
			return
		}
	}
}

// OpenKeyStore returns a copy of a key store's record, whose Secret the caller must wipe. The errors are those of Open.
func (v *View) OpenKeyStore(s kms.Scope, id string) (*kms.KeyStore, error) {
	ref := v.IDs().KeyStore(s, id)
	if !v.Has(ref) {
		return nil, ErrNotFound
	}
	body, err := v.Open(ref)
	if err != nil {
		return nil, err
	}
	return body.(*kms.KeyStore), nil
}

// KeyStores yields the key stores of a scope in the order of their ids. They lack the secret and must not be modified.
func (v *View) KeyStores(s kms.Scope) iter.Seq[*kms.KeyStore] {
	v.readScope(func(ids IDs) fsm.ScopeID { return ids.KeyStoresOf(s) })
	return v.storesBelow(storeIndexKey(s, ""))
}

// AllKeyStores is like KeyStores, for all accounts and regions.
func (v *View) AllKeyStores() iter.Seq[*kms.KeyStore] {
	v.ReadUnguarded("all key stores")
	return v.storesBelow("")
}

func (v *View) storesBelow(prefix string) iter.Seq[*kms.KeyStore] {
	return func(yield func(*kms.KeyStore) bool) {
		v.stores.Ascend(prefix, func(place string, s *storeEntry) bool {
			return strings.HasPrefix(place, prefix) && yield(&s.KeyStore)
		})
	}
}

// KeyState returns the state that callers see k in at the given time. Unavailable is never stored: it follows from the
// key's store, so that one small transaction disconnects any number of keys and each keeps its own state.
func (v *View) KeyState(k *kms.Key, now int64) kms.KeyState {
	if followsStore(k) {
		if v.reads != nil {
			v.read(fsm.KindKeyStore, v.IDs().KeyStore(k.Scope, k.External.Store).ID)
		}
		if !v.isConnected(storeIndexKey(k.Scope, k.External.Store)) {
			return kms.StateUnavailable
		}
	}
	return k.StateAt(now)
}

// followsStore reports whether k is unavailable while its key store is not connected.
func followsStore(k *kms.Key) bool {
	return k.External != nil && (k.State == kms.StateEnabled || k.State == kms.StateDisabled)
}

func (v *View) isConnected(indexKey string) bool {
	s, ok := v.stores.Get(indexKey)
	return ok && s.State == kms.StoreConnected
}

// InnerLayer is like Material, for a key in an external key store. Material refuses such a key, so that no operation
// can use the cluster's half of it alone.
func (v *View) InnerLayer(k *Key) (material.InnerLayer, error) {
	version := k.Current().Version
	m, err := v.material(k, version)
	return material.NewInnerLayer(m, material.Header{KeyID: k.Raw, KeyVersion: version}), err
}

// ErrExternalKey returns the error for an operation that keys in external key stores do not have.
func ErrExternalKey(k *Key) error {
	return kms.Errorf(kms.CodeUnsupported, "%s origin is %s which is not valid for this operation.", k.ARN, k.Origin)
}
