package sigv4

import (
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"hash/maphash"
	"strings"
	"sync"
)

// numShards is the number of shards in the cache. Each shard has its own lock.
const numShards = 16

// keyID identifies a signing key.
type keyID struct{ accessKeyID, date, region, service string }

// Keys is a bounded cache of signing keys, each of which takes four HMACs to derive. It is safe for concurrent use.
//
// Each key is bound to a keyed hash of the secret it was derived from, and is used only with that secret. A cached key
// therefore stops working when its secret is changed or revoked. Only keys that have verified a request are added, so
// unauthenticated requests cannot evict other callers' keys.
type Keys struct {
	hashKey [32]byte // key for hashing secrets; immutable after NewKeys
	seed    maphash.Seed
	shards  [numShards]shard
}

// shard is one part of the cache. It evicts with the clock (second-chance) algorithm: a cursor, the field hand, cycles
// through the entries. It evicts the first entry that has not been used since the cursor's previous pass.
type shard struct {
	size int // maximum number of entries

	mu    sync.Mutex
	index map[keyID]int // position in entries; guarded by mu
	// entries is allocated once, because growing it would leave copies of keys in memory. It is guarded by mu.
	entries []entry
	hand    int    // guarded by mu
	wipes   uint64 // how often the shard was wiped; guarded by mu
}

type entry struct {
	id         keyID
	secretHash [32]byte // the keyed hash of the secret
	key        [32]byte
	used       bool
}

// lookupState carries data from get to put: the keyed hash of the secret, and the shard's wipe count at the time of the
// lookup.
type lookupState struct {
	secretHash [32]byte
	wipes      uint64
}

// NewKeys returns a cache for about capacity keys, with at least one key in each of its 16 shards. A cache of 4096 keys
// takes less than 1 MiB.
func NewKeys(capacity int) *Keys {
	k := &Keys{seed: maphash.MakeSeed()}
	rand.Read(k.hashKey[:]) // rand.Read is documented never to fail.
	for i := range k.shards {
		k.shards[i].index = map[keyID]int{}
		k.shards[i].size = max(1, capacity/numShards)
	}
	return k
}

// Wipe overwrites and removes all keys. It is called when the server is sealed. A Verify that is in progress will not
// add its key afterwards.
func (k *Keys) Wipe() {
	for i := range k.shards {
		s := &k.shards[i]
		s.mu.Lock()
		clear(s.index)
		clear(s.entries)
		s.entries = s.entries[:0]
		s.hand = 0
		s.wipes++
		s.mu.Unlock()
	}
}

// get returns the key for id if it is cached and was derived from secret.
func (k *Keys) get(id keyID, secret []byte) (key [32]byte, t lookupState, ok bool) {
	if k == nil {
		return key, t, false
	}
	t.secretHash = k.hashSecret(secret)
	s := k.shard(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	t.wipes = s.wipes
	i, found := s.index[id]
	if !found || subtle.ConstantTimeCompare(s.entries[i].secretHash[:], t.secretHash[:]) == 0 {
		return key, t, false
	}
	s.entries[i].used = true
	return s.entries[i].key, t, true
}

// hashSecret returns the keyed hash of a secret, which is the SHA-256 of a random key followed by the secret. HMAC is
// not needed, because the key has a fixed length and the hash never leaves the process.
func (k *Keys) hashSecret(secret []byte) [32]byte {
	var buf [128]byte
	data := append(append(buf[:0], k.hashKey[:]...), secret...)
	defer clear(data)
	return sha256.Sum256(data)
}

// put caches a key after a cache miss. The key must have verified a request.
func (k *Keys) put(id keyID, t lookupState, key [32]byte) {
	if k == nil {
		return
	}
	s := k.shard(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	if t.wipes != s.wipes {
		return
	}
	i, found := s.index[id]
	if !found {
		// Clone the strings, because they point into the request's whole header, which must not stay in memory.
		id = keyID{strings.Clone(id.accessKeyID), strings.Clone(id.date), strings.Clone(id.region), strings.Clone(id.service)}
		i = s.allocEntry()
		s.index[id] = i
		s.entries[i].id = id
	}
	e := &s.entries[i]
	e.secretHash, e.key, e.used = t.secretHash, key, false // An entry counts as used only after get has found it.
}

// allocEntry returns the index of an unused entry, evicting an entry if the shard is full.
func (s *shard) allocEntry() int {
	if s.entries == nil {
		s.entries = make([]entry, 0, s.size)
	}
	if n := len(s.entries); n < cap(s.entries) {
		s.entries = s.entries[:n+1]
		return n
	}
	for s.entries[s.hand].used {
		s.entries[s.hand].used = false
		s.hand = (s.hand + 1) % len(s.entries)
	}
	i := s.hand
	s.hand = (s.hand + 1) % len(s.entries)
	delete(s.index, s.entries[i].id)
	s.entries[i] = entry{}
	return i
}

func (k *Keys) shard(id keyID) *shard {
	return &k.shards[maphash.String(k.seed, id.accessKeyID)%numShards]
}
