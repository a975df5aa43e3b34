package seal

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"

	"github.com/lockstep-kms/lockstep/internal/aead"
	"github.com/lockstep-kms/lockstep/internal/secret"
)

// The keyring in clear, as it is wrapped and as it lies in locked memory, numbers big-endian:
//
//	+-----------+---------------+-------------------------------------+
//	| version 1 | active term 4 | { term 4 | key 32 }, terms ascending |
//	+-----------+---------------+-------------------------------------+
const (
	keyringVersion = 1
	keyringHeader  = 5
	keyringEntry   = 4 + keySize
)

// A record body, numbers big-endian:
//
//	+----------+--------+-----------+
//	| format 1 | term 4 | aead body |
//	+----------+--------+-----------+
//
//	aead key   = the keyring's key of the term
//	aead label = "lockstep/record/1"
//	aead info  = format | term
//	aead aad   = format | cluster id 16 | kind 1 | id length 4 | id | revision 8
const (
	bodyFormat = 1
	bodyHeader = 5

	// Overhead is how much longer a record body is than its plaintext.
	Overhead = bodyHeader + aead.Overhead
)

// ErrOpen is the one error of Open for every body that does not open.
var ErrOpen = errors.New("seal: record does not open")

// Barrier seals and opens record bodies and names records, with keys in locked memory. It is safe
// for concurrent use. After Wipe it refuses with kms.CodeSealed. Its keys change with the cluster's
// configuration, see Prepare and Follow.
type Barrier struct {
	clusterID     [16]byte      // immutable
	allowUnlocked bool          // immutable
	term          atomic.Uint32 // that Seal uses

	mu   sync.RWMutex // held for reading while a key is used, for writing by what changes the keys
	now  *ring        // guarded by mu; nil once wiped
	next *ring        // guarded by mu: of the configuration that is to follow; nil without one
}

// ring is what one configuration unwraps to. Its slices lie in keys.
type ring struct {
	keys    *secret.Locked // root | index | keyring
	root    []byte
	index   []byte
	active  uint32            // the term that Seal uses
	terms   map[uint32][]byte // keys by term
	wrapped []byte            // the keyring as the configuration has it
}

// openBarrier unwraps everything in c straight into locked memory and checks c's MAC.
func openBarrier(c Config, unsealKey []byte, allowUnlocked bool) (*Barrier, error) {
	return newBarrier(c, allowUnlocked, func(root []byte) error {
		if _, err := aead.Open(root[:0], unsealKey, labelRoot, c.rootInfo(), nil, c.WrappedRoot); err != nil {
			return errConfig("the root key does not open")
		}
		return nil
	})
}

// newBarrier unwraps everything in c with the root key that putRoot puts where it is told to.
func newBarrier(c Config, allowUnlocked bool, putRoot func([]byte) error) (*Barrier, error) {
	r, err := openRing(c, allowUnlocked, putRoot)
	if err != nil {
		return nil, err
	}
	b := &Barrier{clusterID: c.ClusterID, allowUnlocked: allowUnlocked}
	b.use(r)
	return b, nil
}

// openRing unwraps c with the root key that putRoot puts where it is told to.
func openRing(c Config, allowUnlocked bool, putRoot func([]byte) error) (*ring, error) {
	if err := c.validate(); err != nil {
		return nil, err
	}
	keys, err := secret.NewLocked(2*keySize+len(c.WrappedKeyring)-aead.Overhead, allowUnlocked)
	if err != nil {
		return nil, errMemory(err)
	}
	r := &ring{keys: keys, root: keys.Bytes()[:keySize:keySize], wrapped: c.WrappedKeyring}
	if err = putRoot(r.root); err == nil {
		err = r.unwrap(c)
	}
	if err != nil {
		r.wipe()
		return nil, err
	}
	return r, nil
}

func (r *ring) unwrap(c Config) error {
	if err := c.verify(r.root); err != nil {
		return err
	}
	mem := r.keys.Bytes()
	var err error
	if r.index, err = aead.Open(mem[keySize:keySize:2*keySize], r.root, labelIndex, c.ClusterID[:], nil, c.WrappedIndexKey); err != nil {
		return errConfig("the index key does not open")
	}
	keyring, err := aead.Open(mem[2*keySize:2*keySize], r.root, labelKeyring, c.ClusterID[:], nil, c.WrappedKeyring)
	if err != nil {
		return errConfig("the keyring does not open")
	}
	r.active, r.terms, err = parseKeyring(keyring)
	return err
}

// keyring is the keyring in clear.
func (r *ring) keyring() []byte { return r.keys.Bytes()[2*keySize:] }

// wipe overwrites every key; of no ring it does nothing.
func (r *ring) wipe() {
	if r != nil {
		_ = r.keys.Close() // wipes first; what fails can only be giving the pages back
	}
}

// parseKeyring returns the active term and the keys of all terms, as slices of keyring.
func parseKeyring(keyring []byte) (active uint32, terms map[uint32][]byte, err error) {
	if len(keyring) < keyringHeader || keyring[0] != keyringVersion || (len(keyring)-keyringHeader)%keyringEntry != 0 {
		return 0, nil, errConfig("the keyring cannot be read")
	}
	active = binary.BigEndian.Uint32(keyring[1:])
	terms = make(map[uint32][]byte)
	last := uint32(0) // term 0 stands for "not sealed"
	for rest := keyring[keyringHeader:]; len(rest) > 0; rest = rest[keyringEntry:] {
		term := binary.BigEndian.Uint32(rest)
		if term <= last {
			return 0, nil, errConfig("the keyring's terms are out of order")
		}
		terms[term] = rest[4:keyringEntry:keyringEntry]
		last = term
	}
	if terms[active] == nil {
		return 0, nil, errConfig("the keyring's active term has no key")
	}
	return active, terms, nil
}

// ClusterID returns the cluster the keys belong to.
func (b *Barrier) ClusterID() [16]byte { return b.clusterID }

// Term returns the keyring term that Seal uses.
func (b *Barrier) Term() uint32 { return b.term.Load() }

// use puts r in the place of the keys before. It needs mu.
func (b *Barrier) use(r *ring) {
	b.now.wipe()
	b.now = r
	b.term.Store(r.active)
}

// key returns the key of a term, also of one that the next configuration adds: another node may use it already. It needs mu.
func (b *Barrier) key(term uint32) []byte {
	if key := b.now.terms[term]; key != nil || b.next == nil {
		return key
	}
	return b.next.terms[term]
}

// Seal encrypts a record's plaintext for exactly this kind, id and revision and returns the body
// and the term it is sealed under. The error is kms.CodeSealed after Wipe.
func (b *Barrier) Seal(kind uint8, id string, revision uint64, plaintext []byte) (body []byte, term uint32, err error) {
	b.mu.RLock()
	defer b.mu.RUnlock()
	if b.now == nil {
		return nil, 0, errSealed()
	}
	body = make([]byte, 0, Overhead+len(plaintext))
	body = binary.BigEndian.AppendUint32(append(body, bodyFormat), b.now.active)
	body, err = aead.Seal(body, b.now.terms[b.now.active], labelRecord, body[:bodyHeader], b.recordAAD(kind, id, revision), plaintext)
	if err != nil {
		return nil, 0, fmt.Errorf("seal: record: %w", err)
	}
	return body, b.now.active, nil
}

// Open decrypts a body that Seal made for this kind, id and revision. Any other body gives ErrOpen;
// after Wipe the error is kms.CodeSealed.
func (b *Barrier) Open(kind uint8, id string, revision uint64, body []byte) ([]byte, error) {
	b.mu.RLock()
	defer b.mu.RUnlock()
	if b.now == nil {
		return nil, errSealed()
	}
	if len(body) < Overhead || body[0] != bodyFormat {
		return nil, ErrOpen
	}
	key := b.key(binary.BigEndian.Uint32(body[1:]))
	if key == nil {
		return nil, ErrOpen
	}
	plaintext, err := aead.Open(nil, key, labelRecord, body[:bodyHeader], b.recordAAD(kind, id, revision), body[bodyHeader:])
	if err != nil {
		return nil, ErrOpen
	}
	return plaintext, nil
}

func (b *Barrier) recordAAD(kind uint8, id string, revision uint64) []byte {
	aad := make([]byte, 0, 1+len(b.clusterID)+1+4+len(id)+8)
	aad = append(aad, bodyFormat)
	aad = append(aad, b.clusterID[:]...)
	aad = append(aad, kind)
	aad = binary.BigEndian.AppendUint32(aad, uint32(len(id)))
	aad = append(aad, id...)
	return binary.BigEndian.AppendUint64(aad, revision)
}

// NameID returns the opaque id that stands for label and parts in this cluster, for ever:
// HMAC-SHA256 under the index key over label and parts, each with its 4-byte length before it. After
// Wipe it returns the zero id, which names nothing: a record cannot be sealed under it any more.
func (b *Barrier) NameID(label string, parts ...string) (id [32]byte) {
	b.mu.RLock()
	defer b.mu.RUnlock()
	if b.now == nil {
		return id
	}
	message := append(binary.BigEndian.AppendUint32(make([]byte, 0, 192), uint32(len(label))), label...)
	for _, s := range parts {
		message = binary.BigEndian.AppendUint32(message, uint32(len(s)))
		message = append(message, s...)
	}
	h := hmac.New(sha256.New, b.now.index)
	h.Write(message)
	h.Sum(id[:0])
	return id
}

// MarkActivated returns c with Activated set and a new MAC; after the first successful unseal
// nothing may replace the set. It refuses a Config that is not of this Barrier's root key.
func (b *Barrier) MarkActivated(c Config) (Config, error) {
	b.mu.RLock()
	defer b.mu.RUnlock()
	if b.now == nil {
		return Config{}, errSealed()
	}
	if err := c.verify(b.now.root); err != nil {
		return Config{}, err
	}
	c.Activated = true
	var err error
	c.MAC, err = c.mac(b.now.root)
	return c, err
}

// Verify refuses a Config that is not of this Barrier's root key.
func (b *Barrier) Verify(c Config) error {
	b.mu.RLock()
	defer b.mu.RUnlock()
	if b.now == nil {
		return errSealed()
	}
	return c.verify(b.now.root)
}

// Wipe waits for calls in flight, then overwrites every key. It can be called again.
func (b *Barrier) Wipe() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.now == nil {
		return
	}
	b.now.wipe()
	b.next.wipe()
	b.now, b.next = nil, nil
}

// Format keeps fmt from printing what is inside.
func (b *Barrier) Format(f fmt.State, _ rune) { _, _ = io.WriteString(f, "[barrier]") }
