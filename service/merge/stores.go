package merge

import (
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// restoreKeyStore makes sure that a restored key has its external key store. A store that the cluster lacks comes back
// in the key's own transaction, disconnected, so that no node calls an old address until its owner asks for that.
func (m *merger) restoreKeyStore(r *gate.Request, p *plan, k *kms.Key) error {
	if k.External == nil {
		return nil
	}
	ids := r.View.IDs()
	ref, all := ids.KeyStore(k.Scope, k.External.Store), ids.KeyStoresOf(k.Scope)
	if m.has(r, ref) {
		return nil
	}
	s, err := m.backup.OpenKeyStore(k.Scope, k.External.Store)
	if kms.CodeOf(err) == kms.CodeSealed {
		return err
	} else if err != nil { // The owner can supply the settings again, but not the id.
		s = &kms.KeyStore{Schema: 1, Scope: k.Scope, ID: k.External.Store, Name: k.External.Store, Created: k.Created}
		p.noteSkipped("settings of key store", s.ID, "cannot be decrypted: update the key store's endpoint, "+
			"path and credential")
	}
	defer secret.Wipe(s.Secret)
	s.State, s.ErrorCode, s.ErrorMessage = kms.StoreDisconnected, "", ""
	for other := range r.View.KeyStores(k.Scope) {
		if other.Name == s.Name {
			s.Name = s.ID
		}
	}
	p.noteAdded("key store", s.ID, "is restored, disconnected")
	return p.Put(r, ref, s, all)
}
