package catalog

import (
	"encoding/hex"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockstep-kms/lockstep/auth/sigv4"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/service/material"
)

// drainTime is how long sealing waits for open Pins to end.
const drainTime = 5 * time.Second

// session holds the decrypted state from one Unseal to the next Seal. It is unrelated to the sessions of roles and
// users.
type session struct {
	barrier   *seal.Barrier
	partition string
	log       *slog.Logger
	began     time.Time
	view      atomic.Pointer[View] // set before the session is published, never nil again

	closed        atomic.Bool   // no new Pins are granted
	sealing       chan struct{} // closed after closed is set
	drainTimedOut atomic.Bool   // sealing stopped waiting for Pins, so no more responses may be sent
	openPins      atomic.Int64  // number of open Pins
	drained       chan struct{} // capacity 1; signalled when openPins reaches 0 after closed is set

	mu              sync.Mutex            // serializes first uses of material
	latest          *fsm.View             // guarded by mu; material is decrypted from this state, never an older one
	handlesByRecord map[fsm.ID][]*handles // guarded by mu; handles to wipe, by material record ID

	searches sync.Map // see View.Searches

	keysRevision uint64 // revision of the seal configuration whose keys the barrier holds; see followKeys
	rekeying     bool   // a new seal configuration is pending; see followKeys

	usedKeys usedKeyQueue // keys waiting for DrainUse
	caches   caches

	accessKeys sync.Map // access key ID -> *accessKeyUse; read and updated without a lock
	fetches    Fetches

	certificates CertificateEvents
	signingKeys  *sigv4.Keys // cache of derived SigV4 signing keys
}

// maxSigningKeys is the size of the signing key cache. Each combination of access key, day, region and service takes
// one entry.
const maxSigningKeys = 16384

func newSession(b *seal.Barrier, partition string, log *slog.Logger) *session {
	s := &session{barrier: b, partition: partition, log: log, drained: make(chan struct{}, 1),
		handlesByRecord: map[fsm.ID][]*handles{}, signingKeys: sigv4.NewKeys(maxSigningKeys),
		sealing: make(chan struct{}), began: time.Now()}
	s.caches.followMemoryLimit()
	return s
}

// Pin prevents the decrypted state from being wiped while a request reads it. Unpin promptly: sealing waits
// up to 5 s for all Pins, after which Err tells the remaining requests to drop their responses.
type Pin struct{ session *session }

// Pin returns a Pin on the decrypted state. It returns CodeSealed or CodeNotInitialized if the node is not unsealed.
func (c *Catalog) Pin() (Pin, error) {
	s := c.session.Load()
	if s == nil {
		return Pin{}, c.errSealed()
	}
	s.openPins.Add(1)
	if s.closed.Load() {
		Pin{s}.Unpin()
		return Pin{}, c.errSealed()
	}
	return Pin{s}, nil
}

// View returns the latest view.
func (p Pin) View() *View { return p.session.view.Load() }

// Err returns CodeSealed once sealing has stopped waiting for this Pin. The caller must then not send its response.
func (p Pin) Err() error {
	if p.session.drainTimedOut.Load() {
		return errSealed()
	}
	return nil
}

// Sealing returns CodeSealed once sealing has begun. The view is no longer updated after that point.
func (p Pin) Sealing() error {
	if p.session.closed.Load() {
		return errSealed()
	}
	return nil
}

// Done returns a channel that is closed when sealing begins. The holder must then stop waiting for anything slow.
func (p Pin) Done() <-chan struct{} { return p.session.sealing }

// Unpin ends the Pin. It must be called exactly once.
func (p Pin) Unpin() {
	if p.session.openPins.Add(-1) == 0 && p.session.closed.Load() {
		select {
		case p.session.drained <- struct{}{}:
		default:
		}
	}
}

// drain waits until all Pins on the closed session have ended, or until limit fires.
func (s *session) drain(limit <-chan time.Time) {
	for s.openPins.Load() > 0 {
		select {
		case <-s.drained:
		case <-limit:
			s.drainTimedOut.Store(true)
			s.log.Warn("sealing timed out waiting for requests: their responses are dropped", "requests",
				s.openPins.Load())
			return
		}
	}
}

// wipe overwrites all decrypted secrets. If key material is in use, wipe waits for that operation to finish.
func (s *session) wipe() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, all := range s.handlesByRecord {
		for _, h := range all {
			h.wipe()
		}
	}
	clear(s.handlesByRecord)
	s.view.Load().credentials.Scan(func(_ string, c *Credential) bool {
		secret.Wipe(c.Secret)
		return true
	})
	s.view.Load().tenants.Scan(func(_ string, t *tenant) bool {
		t.iam.providers.Scan(func(_ string, p *Provider) bool {
			secret.Wipe(p.ClientSecret)
			return true
		})
		return true
	})
	s.caches.wipe()
	s.signingKeys.Wipe()
	s.barrier.Wipe()
}

// handle holds the decrypted material of one key version, or the error from trying to decrypt it.
type handle struct {
	version  uint32
	mergedID string // ID of material that was merged in from a backup; "" for the key's own material
	record   fsm.ID // ID of the material's record
	revision uint64 // revision of that record
	material *material.Key
	err      error
	next     *handle
}

func (h *handles) wipe() {
	for one := h.first.Load(); one != nil; one = one.next {
		one.wipe()
	}
}

func (one *handle) wipe() {
	if one.material != nil {
		one.material.Wipe()
	}
}

// find returns the handle for a version, or nil. If decryption was attempted more than once, it returns the latest
// attempt.
func (h *handles) find(version uint32, merged string) *handle {
	for one := h.first.Load(); one != nil; one = one.next {
		if one.version == version && one.mergedID == merged {
			return one
		}
	}
	return nil
}

// Material returns the decrypted material of an existing key version. The material is decrypted on first use and cached
// until its record is changed or deleted, or the node is sealed.
//
// The error is CodeUnavailable if the record cannot be decrypted or has since been deleted, CodeUnsupported if FIPS
// mode does not cover the key spec or the key is in an external key store, or CodeSealed.
func (v *View) Material(k *Key, version uint32) (*material.Key, error) {
	if k.External != nil {
		return nil, ErrExternalKey(k)
	}
	return v.material(k, version)
}

func (v *View) material(k *Key, version uint32) (*material.Key, error) {
	v.readKey(k) // The key's record stands for its material.
	if one := k.handles.find(version, ""); one != nil && one.err == nil {
		return one.material, nil
	}
	m, ok := k.MaterialVersion(version)
	if !ok {
		return nil, ErrNotFound
	}
	return v.session.openMaterial(v.state, k, m, "")
}

func (s *session) openMaterial(state *fsm.View, k *Key, m kms.Material, merged string) (*material.Key, error) {
	ref, version := IDs{}.Material(m.ID), m.Version
	s.mu.Lock()
	defer s.mu.Unlock()
	record, ok := s.latest.Get(ref.Kind, ref.ID)
	if _, was := state.Get(ref.Kind, ref.ID); was && !ok {
		e := kms.Errorf(kms.CodeUnavailable, "The key material was just deleted; try again.")
		e.Reason, e.RetryAfter = "changing", time.Second
		return nil, e // The next view will reflect the deletion.
	}
	one := k.handles.find(version, merged)
	if one != nil && (one.err == nil || one.revision == record.Revision) {
		return one.material, one.err
	}
	one = &handle{version: version, mergedID: merged, record: ref.ID, revision: record.Revision,
		next: k.handles.first.Load(), err: ErrNotFound}
	if ok {
		one.material, one.err = s.readMaterial(ref, record, k, m)
	}
	if one.err != nil {
		cause := one.err
		if kms.CodeOf(cause) == kms.CodeUnsupported { // FIPS mode rejects the key spec; the record itself is fine.
			return nil, cause
		}
		if one.err = unavailable(cause); kms.CodeOf(one.err) == kms.CodeSealed {
			return nil, one.err
		}
		s.log.Error("key material cannot be loaded: the key version is unavailable on this node",
			"record", ref.String(), "error", cause)
	}
	k.handles.first.Store(one)
	if all := s.handlesByRecord[ref.ID]; !slices.Contains(all, k.handles) {
		s.handlesByRecord[ref.ID] = append(all, k.handles)
	}
	return one.material, one.err
}

// readMaterial decrypts a material record and checks that it belongs to the given key and version.
func (s *session) readMaterial(ref fsm.Ref, r fsm.Record, k *Key, entry kms.Material) (*material.Key, error) {
	body, err := recordCodec.open(s.barrier, ref, r)
	if err != nil {
		return nil, err
	}
	m := body.(*Material)
	defer m.Wipe()
	if m.KeyID != k.Raw || m.Version != entry.Version {
		return nil, fmt.Errorf("the material belongs to version %d of key %s",
			m.Version, hex.EncodeToString(m.KeyID[:]))
	}
	if entry.Vault != nil {
		return material.OpenMoved(k.Spec, m.Plain, m.HMAC)
	}
	return material.Open(k.Spec, m.Plain)
}

func errSealed() error {
	return kms.Errorf(kms.CodeSealed, "This node is sealed; run 'lockstep operator unseal --cluster' to unseal it.")
}
