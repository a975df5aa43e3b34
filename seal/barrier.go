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

// The keyring is a list of keys, each identified by a number called its term. New records are encrypted under the
// active term. The plaintext keyring has this layout. Sizes are in bytes and numbers are big-endian:
//
//	+-----------+---------------+--------------------------------------+
//	| version 1 | active term 4 | { term 4 | key 32 }, terms ascending |
//	+-----------+---------------+--------------------------------------+
const (
	keyringVersion    = 1
	keyringHeaderSize = 5
	keyringEntrySize  = 4 + keySize
)

// An encrypted record body has this layout. Sizes are in bytes and numbers are big-endian:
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
	bodyFormat     = 1
	bodyHeaderSize = 5

	// Overhead is how much longer a record body is than its plaintext.
	Overhead = bodyHeaderSize + aead.Overhead
)

// ErrOpen is the error that Open returns for any body that cannot be decrypted, whatever the cause.
var ErrOpen = errors.New("seal: record cannot be decrypted")

// Barrier encrypts and decrypts record bodies and derives record ids, using keys in locked memory. It is safe for
// concurrent use. After Wipe, its methods fail with kms.CodeSealed. When the cluster's seal configuration changes,
// Prepare and Follow switch it to the new keys.
type Barrier struct {
	clusterID     [16]byte      // immutable
	allowUnlocked bool          // immutable
	term          atomic.Uint32 // number of the keyring key with which Seal encrypts

	mu      sync.RWMutex // read-locked while a key is in use, write-locked while the keys change
	current *keySet      // the current keys; nil once wiped; guarded by mu
	next    *keySet      // the keys of a rekey that is being finished, or nil; guarded by mu
}

// keySet holds the decrypted keys of one seal configuration. Its key slices point into the locked memory in keys.
type keySet struct {
	keys           *secret.Locked // the root key, the index key and the keyring, in this order
	rootKey        []byte
	indexKey       []byte
	activeTerm     uint32            // term (number) of the key that Seal uses
	keysByTerm     map[uint32][]byte // keys by term
	wrappedKeyring []byte            // the wrapped keyring, as stored in the configuration
}

// openBarrier unwraps all keys in c directly into locked memory and checks c's MAC.
func openBarrier(c Config, unsealKey []byte, allowUnlocked bool) (*Barrier, error) {
	return newBarrier(c, allowUnlocked, func(root []byte) error {
		if _, err := aead.Open(root[:0], unsealKey, labelRoot, c.rootInfo(), nil, c.WrappedRoot); err != nil {
			return errConfig("the root key cannot be decrypted")
		}
		return nil
	})
}

// newBarrier returns a Barrier with the keys in c. putRoot must write the root key into the slice that it is given.
func newBarrier(c Config, allowUnlocked bool, putRoot func([]byte) error) (*Barrier, error) {
	r, err := openKeySet(c, allowUnlocked, putRoot)
	if err != nil {
		return nil, err
	}
	b := &Barrier{clusterID: c.ClusterID, allowUnlocked: allowUnlocked}
	b.switchKeys(r)
	return b, nil
}

// openKeySet unwraps the keys in c. putRoot must write the root key into the slice that it is given.
func openKeySet(c Config, allowUnlocked bool, putRoot func([]byte) error) (*keySet, error) {
	if err := c.validate(); err != nil {
		return nil, err
	}
	keys, err := secret.NewLocked(2*keySize+len(c.WrappedKeyring)-aead.Overhead, allowUnlocked)
	if err != nil {
		return nil, errMemory(err)
	}
	r := &keySet{keys: keys, rootKey: keys.Bytes()[:keySize:keySize], wrappedKeyring: c.WrappedKeyring}
	if err = putRoot(r.rootKey); err == nil {
		err = r.unwrap(c)
	}
	if err != nil {
		r.wipe()
		return nil, err
	}
	return r, nil
}

func (r *keySet) unwrap(c Config) error {
	if err := c.verify(r.rootKey); err != nil {
		return err
	}
	mem := r.keys.Bytes()
	var err error
	if r.indexKey, err = aead.Open(mem[keySize:keySize:2*keySize], r.rootKey, labelIndex, c.ClusterID[:], nil,
		c.WrappedIndexKey); err != nil {
		return errConfig("the index key cannot be decrypted")
	}
	keyring, err := aead.Open(mem[2*keySize:2*keySize], r.rootKey, labelKeyring, c.ClusterID[:], nil, c.WrappedKeyring)
	if err != nil {
		return errConfig("the keyring cannot be decrypted")
	}
	r.activeTerm, r.keysByTerm, err = parseKeyring(keyring)
	return err
}

// keyring returns the plaintext keyring.
func (r *keySet) keyring() []byte { return r.keys.Bytes()[2*keySize:] }

// wipe overwrites every key. It does nothing if r is nil.
func (r *keySet) wipe() {
	if r != nil {
		_ = r.keys.Close() // Close wipes the memory first, so only releasing the pages can fail.
	}
}

// parseKeyring returns the active term and the keys of all terms, as slices of keyring.
func parseKeyring(keyring []byte) (active uint32, terms map[uint32][]byte, err error) {
	if len(keyring) < keyringHeaderSize || keyring[0] != keyringVersion ||
		(len(keyring)-keyringHeaderSize)%keyringEntrySize != 0 {
		return 0, nil, errConfig("the keyring cannot be read")
	}
	active = binary.BigEndian.Uint32(keyring[1:])
	terms = make(map[uint32][]byte)
	last := uint32(0) // Term 0 is reserved for records that are not encrypted.
	for rest := keyring[keyringHeaderSize:]; len(rest) > 0; rest = rest[keyringEntrySize:] {
		term := binary.BigEndian.Uint32(rest)
		if term <= last {
			return 0, nil, errConfig("the keyring's terms are out of order")
		}
		terms[term] = rest[4:keyringEntrySize:keyringEntrySize]
		last = term
	}
	if terms[active] == nil {
		return 0, nil, errConfig("the keyring's active term has no key")
	}
	return active, terms, nil
}

// ClusterID returns the id of the cluster that the keys belong to.
func (b *Barrier) ClusterID() [16]byte { return b.clusterID }

// Term returns the number of the keyring key with which Seal encrypts.
func (b *Barrier) Term() uint32 { return b.term.Load() }

// switchKeys wipes the current keys and replaces them with r. The caller must hold mu.
func (b *Barrier) switchKeys(r *keySet) {
	b.current.wipe()
	b.current = r
	b.term.Store(r.activeTerm)
}

// key returns the keyring key with the given term (number), or nil. It also searches the keys that Prepare stored,
// because another node may already be encrypting with them. The caller must hold mu.
func (b *Barrier) key(term uint32) []byte {
	if key := b.current.keysByTerm[term]; key != nil || b.next == nil {
		return key
	}
	return b.next.keysByTerm[term]
}

// Seal encrypts a record's plaintext, bound to exactly this kind, id and revision. It returns the body and the number
// (term) of the keyring key that it used. After Wipe, the error is kms.CodeSealed.
func (b *Barrier) Seal(kind uint8, id string, revision uint64, plaintext []byte) (body []byte, term uint32, err error) {
	b.mu.RLock()
	defer b.mu.RUnlock()
	if b.current == nil {
		return nil, 0, errSealed()
	}
	body = make([]byte, 0, Overhead+len(plaintext))
	body = binary.BigEndian.AppendUint32(append(body, bodyFormat), b.current.activeTerm)
	body, err = aead.Seal(body, b.current.keysByTerm[b.current.activeTerm], labelRecord, body[:bodyHeaderSize],
		b.recordAAD(kind, id, revision), plaintext)
	if err != nil {
		return nil, 0, fmt.Errorf("seal: record: %w", err)
	}
	return body, b.current.activeTerm, nil
}

// Open decrypts a body that Seal made for this kind, id and revision. Any other body gives ErrOpen;
// after Wipe the error is kms.CodeSealed.
func (b *Barrier) Open(kind uint8, id string, revision uint64, body []byte) ([]byte, error) {
	b.mu.RLock()
	defer b.mu.RUnlock()
	if b.current == nil {
		return nil, errSealed()
	}
	if len(body) < Overhead || body[0] != bodyFormat {
		return nil, ErrOpen
	}
	key := b.key(binary.BigEndian.Uint32(body[1:]))
	if key == nil {
		return nil, ErrOpen
	}
	plaintext, err := aead.Open(nil, key, labelRecord, body[:bodyHeaderSize], b.recordAAD(kind, id, revision),
		body[bodyHeaderSize:])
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

// NameID derives a record id from a name, which consists of label and parts. The id never changes within a cluster and
// does not reveal the name. It is an HMAC-SHA256 under the index key, which has no other use. The input is the label
// and the parts, each preceded by its 4-byte length. After Wipe, NameID returns the zero id. That is harmless, because
// a wiped Barrier cannot encrypt a record for any id.
func (b *Barrier) NameID(label string, parts ...string) (id [32]byte) {
	b.mu.RLock()
	defer b.mu.RUnlock()
	if b.current == nil {
		return id
	}
	message := append(binary.BigEndian.AppendUint32(make([]byte, 0, 192), uint32(len(label))), label...)
	for _, s := range parts {
		message = binary.BigEndian.AppendUint32(message, uint32(len(s)))
		message = append(message, s...)
	}
	h := hmac.New(sha256.New, b.current.indexKey)
	h.Write(message)
	h.Sum(id[:0])
	return id
}

// MarkActivated returns c with Activated set and a new MAC. It is called after the cluster's first successful unseal.
// From then on, the cluster cannot be initialized again. MarkActivated returns an error if c's MAC was not made with
// this Barrier's root key.
func (b *Barrier) MarkActivated(c Config) (Config, error) {
	b.mu.RLock()
	defer b.mu.RUnlock()
	if b.current == nil {
		return Config{}, errSealed()
	}
	if err := c.verify(b.current.rootKey); err != nil {
		return Config{}, err
	}
	c.Activated = true
	var err error
	c.MAC, err = c.mac(b.current.rootKey)
	return c, err
}

// Verify returns an error unless c's MAC was made with this Barrier's root key.
func (b *Barrier) Verify(c Config) error {
	b.mu.RLock()
	defer b.mu.RUnlock()
	if b.current == nil {
		return errSealed()
	}
	return c.verify(b.current.rootKey)
}

// Wipe waits for calls in flight, then overwrites every key. It is safe to call more than once.
func (b *Barrier) Wipe() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.current == nil {
		return
	}
	b.current.wipe()
	b.next.wipe()
	b.current, b.next = nil, nil
}

// Format keeps fmt from printing the Barrier's keys.
func (b *Barrier) Format(f fmt.State, _ rune) { _, _ = io.WriteString(f, "[barrier]") }
