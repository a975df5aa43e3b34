package fsm

import (
	"encoding/binary"
	"strings"

	"github.com/lockstep-kms/lockstep/storage"
)

// tables is the whole replicated state. The working copy belongs to Raft's apply goroutine, and each View holds an
// immutable copy.
type tables struct {
	epoch   uint64 // FirstEpoch until the state is restored or recovered
	index   uint64 // index of the last applied command
	logTime int64  // the highest timestamp of any command, in ms

	records [numKinds]*storage.Tree[ID, *entry] // includes tombstones; slot 0 is empty
	floors  [numKinds]uint64                    // for each kind, the highest revision of a tombstone that has ended
	scopes  *storage.Tree[ScopeID, scope]       // only scopes that contain records
	memos   *storage.Tree[TxnID, *memo]         // recently applied transactions by id, to recognize retries
	queues  [2]queue                            // the same transactions by age; see queueIndex

	// The following fields are derived from the fields above.
	recordsByTerm    *storage.Tree[uint32, uint64]      // number of live records by keyring term
	tombstonesByTerm *storage.Tree[uint32, uint64]      // number of encrypted tombstones by keyring term
	tombstones       *storage.Tree[tombstone, struct{}] // oldest first
	sum              sum                                // sum of the hashes of all elements; see digest.go
	valueTombstones  *storage.Tree[tombstone, struct{}] // the tombstones of secret values, oldest first
	secretBytes      *storage.Tree[ScopeID, int64]      // see View.SecretBytes
	// for each kind, the highest revision of a mark (see markPrefix). A mark that ends passes its revision to floors.
	marked [numKinds]uint64
	// the highest format level recorded; 0 if there is no level record
	level uint32
	// oldest keyring term that may still be used (see terms.go); 0 if none has been retired
	oldestTerm uint32
	// size of the bodies of the live KindStaged records
	stagedBytes int64
	// size of the ids and data of all records, without those bodies
	recordBytes int64
	// see Size.Decrypted
	decryptedBytes int64

	// checkpoint is the last checkpoint that this node has computed since it started. It is not part of the replicated
	// state.
	checkpoint Checkpoint
}

// entry is the compact, immutable form in which the tree stores a record. It takes 48 bytes plus one allocation for its
// data.
type entry struct {
	revision uint64
	stamp    int64
	data     string // term 4 | flags 1 | scopes, 16 bytes each | body
	part     *part  // holds the body instead, if this is a live KindStaged record
}

// The layout of entry.data.
const (
	entryHeaderSize = 5
	entryDeleted    = 0x80 // bit in the flags byte; the other bits hold the number of scopes
)

func newEntry(revision uint64, term uint32, deleted bool, stamp int64, body []byte, scopes []ScopeID) *entry {
	flags := byte(len(scopes))
	if deleted {
		flags |= entryDeleted
	}
	head := [entryHeaderSize]byte{4: flags}
	binary.BigEndian.PutUint32(head[:], term)
	var data strings.Builder
	data.Grow(entryHeaderSize + len(scopes)*len(ScopeID{}) + len(body))
	data.Write(head[:])
	for i := range scopes {
		data.Write(scopes[i][:])
	}
	data.Write(body)
	return &entry{revision: revision, stamp: stamp, data: data.String()}
}

func (e *entry) term() uint32 {
	return uint32(e.data[0])<<24 | uint32(e.data[1])<<16 | uint32(e.data[2])<<8 | uint32(e.data[3])
}

func (e *entry) deleted() bool { return e.data[4]&entryDeleted != 0 }

func (e *entry) numScopes() int { return int(e.data[4] &^ entryDeleted) }

func (e *entry) scope(i int) (id ScopeID) {
	copy(id[:], e.data[entryHeaderSize+i*len(id):])
	return id
}

// numMemberships returns the number of scopes that the record is a member of. A tombstone's scope is only its owner.
func (e *entry) numMemberships() int {
	if e.deleted() {
		return 0
	}
	return e.numScopes()
}

func (e *entry) inScope(id ScopeID) bool {
	for i := range e.numMemberships() {
		if e.scope(i) == id {
			return true
		}
	}
	return false
}

// header returns the data before the body.
func (e *entry) header() string { return e.data[:entryHeaderSize+e.numScopes()*len(ScopeID{})] }

func (e *entry) body() string {
	if e.part != nil {
		return e.part.String()
	}
	return e.data[len(e.header()):]
}

// sameContent reports whether two entries are equal, apart from their revisions and timestamps.
func (e *entry) sameContent(other *entry) bool {
	return e.header() == other.header() && e.body() == other.body()
}

// liveSize returns the length of the body, or 0 for a tombstone.
func (e *entry) liveSize() int64 {
	if e.deleted() {
		return 0
	}
	return int64(len(e.body()))
}

func (e *entry) record() Record {
	r := Record{Revision: e.revision, Term: e.term(), Deleted: e.deleted(), Stamp: e.stamp, Body: []byte(e.body())}
	if n := e.numScopes(); n > 0 {
		r.Scopes = make([]ScopeID, n)
		for i := range r.Scopes {
			r.Scopes[i] = e.scope(i)
		}
	}
	return r
}

// append encodes the record: [kind, id, revision, term, deleted, stamp, body, [scope...]].
func (e *entry) append(b []byte, kind Kind, id ID) []byte {
	b = appendArray(b, 8)
	b = appendUint(b, uint64(kind))
	b = appendBytes(b, id)
	b = appendUint(b, e.revision)
	b = appendUint(b, uint64(e.term()))
	b = appendBool(b, e.deleted())
	b = appendUint(b, uint64(e.stamp))
	b = appendBytes(b, e.body())
	b = appendArray(b, e.numScopes())
	for i := range e.numScopes() {
		s := e.scope(i)
		b = appendBytes(b, s[:])
	}
	return b
}

// scope holds the revision and size of a scope (see ScopeID). An empty scope is not stored, and counts as revision 0.
// This is safe for guards. A guard that expects revision 0 was made for an empty scope, and passes only while the scope
// is empty. Records that came and went in between do not matter. Any other revision is a Raft index, so it never recurs
// after the scope has changed.
type scope struct {
	revision uint64 // index of the last command that wrote a record in the scope
	members  uint64 // number of live records in the scope
}

// append encodes the scope: [id 16, revision, members].
func (s scope) append(b []byte, id ScopeID) []byte {
	b = appendArray(b, 3)
	b = appendBytes(b, id[:])
	b = appendUint(b, s.revision)
	return appendUint(b, s.members)
}

// memo is what the state remembers of an applied transaction, so that a retry is not applied again. It is immutable.
type memo struct {
	id      TxnID
	request [32]byte
	index   uint64
	stamp   int64 // log time at which the transaction was applied
	long    bool
	refs    []Ref
}

// append encodes the memo: [id 16, request 32, index, stamp, long, [[kind, id]...]].
func (m *memo) append(b []byte) []byte {
	b = appendArray(b, 6)
	b = appendBytes(b, m.id[:])
	b = appendBytes(b, m.request[:])
	b = appendUint(b, m.index)
	b = appendUint(b, uint64(m.stamp))
	b = appendBool(b, m.long)
	b = appendArray(b, len(m.refs))
	for i := range m.refs {
		b = appendArray(b, 2)
		b = appendUint(b, uint64(m.refs[i].Kind))
		b = appendBytes(b, m.refs[i].ID)
	}
	return b
}

// repeatOutcome returns the outcome for a transaction that reuses the id of m at a later log index. The status is
// Repeated if the request is the same, and otherwise Mismatch.
func (m *memo) repeatOutcome(request [32]byte, index uint64) Outcome {
	if m.request != request {
		return Outcome{Status: Mismatch, Index: index, Detail: "the transaction id was used for another request"}
	}
	return Outcome{Status: Repeated, Index: m.index, Refs: m.refs}
}

// memoRetention returns how long a transaction is remembered, in ms of log time.
func memoRetention(long bool) int64 {
	if long {
		return LongMemory
	}
	return ShortMemory
}

// tombstone is the key of a tombstone in the tree that orders tombstones by age.
type tombstone struct {
	stamp int64
	kind  Kind
	id    ID
}

func tombstoneLess(a, b tombstone) bool {
	switch {
	case a.stamp != b.stamp:
		return a.stamp < b.stamp
	case a.kind != b.kind:
		return a.kind < b.kind
	}
	return a.id < b.id
}

func less16(a, b [16]byte) bool {
	x, y := binary.BigEndian.Uint64(a[:]), binary.BigEndian.Uint64(b[:])
	if x != y {
		return x < y
	}
	return binary.BigEndian.Uint64(a[8:]) < binary.BigEndian.Uint64(b[8:])
}

// queueChunkLen is the number of elements in each chunk of a queue.
const queueChunkLen = 128

// queue is a first-in-first-out list of remembered transactions. A copy of the struct is an unchanging snapshot of the
// queue, because a push never writes to a slot that an earlier copy reads, and a pop leaves the chunks unchanged.
type queue struct {
	head, tail *chunk
	headIndex  int // index of the first memo in head
	n          int
}

type chunk struct {
	memos [queueChunkLen]*memo
	next  *chunk // set when the chunk is full and another chunk follows
}

func (q *queue) push(m *memo) {
	end := (q.headIndex + q.n) % queueChunkLen
	switch {
	case q.head == nil:
		q.head = new(chunk)
		q.tail, q.headIndex, end = q.head, 0, 0
	case end == 0:
		q.tail.next = new(chunk)
		q.tail = q.tail.next
	}
	q.tail.memos[end] = m
	q.n++
}

func (q *queue) first() *memo {
	if q.n == 0 {
		return nil
	}
	return q.head.memos[q.headIndex]
}

func (q *queue) pop() {
	q.n--
	q.headIndex++
	switch {
	case q.n == 0:
		*q = queue{}
	case q.headIndex == queueChunkLen:
		q.head, q.headIndex = q.head.next, 0
	}
}

// all calls visit for every memo, oldest first, until it returns false.
func (q queue) all(visit func(*memo) bool) {
	for ; q.n > 0; q.pop() {
		if !visit(q.first()) {
			return
		}
	}
}

// state is the working copy of the tables, plus the data needed to apply commands. It is owned by Raft's apply
// goroutine.
type state struct {
	tables
	hasher
	pools    pools
	maxMemos int  // maximum number of transactions remembered for retries
	replaced bool // whether a restore has replaced the state since subscribers were last notified
}

func newState(limit int) *state {
	s := &state{maxMemos: limit, pools: newPools()}
	s.epoch = FirstEpoch
	for kind := range s.records {
		s.records[kind] = storage.NewTreeOfStrings[ID, *entry]()
	}
	s.scopes = storage.NewTreeFunc[ScopeID, scope](func(a, b ScopeID) bool { return less16(a, b) })
	s.memos = storage.NewTreeFunc[TxnID, *memo](func(a, b TxnID) bool { return less16(a, b) })
	s.recordsByTerm = storage.NewTree[uint32, uint64]()
	s.tombstonesByTerm = storage.NewTree[uint32, uint64]()
	s.tombstones = storage.NewTreeFunc[tombstone, struct{}](tombstoneLess)
	s.valueTombstones = storage.NewTreeFunc[tombstone, struct{}](tombstoneLess)
	s.secretBytes = storage.NewTreeFunc[ScopeID, int64](func(a, b ScopeID) bool { return less16(a, b) })
	return s
}

// snapshot returns an immutable copy, in O(1).
func (t *tables) snapshot() *View {
	v := &View{*t}
	for kind := range t.records {
		v.t.records[kind] = t.records[kind].Snapshot()
	}
	v.t.scopes = t.scopes.Snapshot()
	v.t.memos = t.memos.Snapshot()
	v.t.recordsByTerm = t.recordsByTerm.Snapshot()
	v.t.tombstonesByTerm = t.tombstonesByTerm.Snapshot()
	v.t.tombstones = t.tombstones.Snapshot()
	v.t.valueTombstones = t.valueTombstones.Snapshot()
	v.t.secretBytes = t.secretBytes.Snapshot()
	return v
}

// setEntry stores a record and returns the one that it replaces. It does not update the scopes.
func (s *state) setEntry(kind Kind, id ID, e *entry) (old *entry, replaced bool) {
	old, replaced = s.records[kind].Set(id, e)
	if replaced {
		s.removeDerived(kind, id, old)
	}
	s.addDerived(kind, id, e)
	if replaced && old.part != nil && s.stagedBytes == 0 {
		s.freeParts()
	}
	return old, replaced
}

// addDerived accounts for a record that has been added to s.records. It updates the digest, the list of tombstones, the
// counts by keyring term, the level, the oldest term and the bytes of secrets and staged parts. It does not update the
// scopes.
func (s *state) addDerived(kind Kind, id ID, e *entry) {
	s.addDerivedHashed(kind, id, e, s.hashRecord(kind, id, e))
}

func (s *state) addDerivedHashed(kind Kind, id ID, e *entry, hash [32]byte) {
	s.sum.add(hash)
	s.recordBytes += int64(len(id) + len(e.data))
	s.decryptedBytes += e.decryptedBytes(kind)
	if e.deleted() {
		s.tombstones.Set(tombstone{e.stamp, kind, id}, struct{}{})
	}
	s.countTerm(e, true)
	s.trackSecret(kind, id, e, true)
	s.trackTombstone(kind, id, e, 1)
	switch kind {
	case KindLevel:
		s.level = max(s.level, levelOf(id))
	case KindOldestTerm:
		s.oldestTerm = binary.BigEndian.Uint32([]byte(e.body()))
	case KindStaged:
		s.stagedBytes += e.liveSize()
	}
}

// removeDerived reverses addDerived for a record that is removed.
func (s *state) removeDerived(kind Kind, id ID, e *entry) {
	s.sum.sub(s.hashRecord(kind, id, e))
	s.recordBytes -= int64(len(id) + len(e.data))
	s.decryptedBytes -= e.decryptedBytes(kind)
	if e.deleted() {
		s.tombstones.Delete(tombstone{e.stamp, kind, id})
	}
	s.countTerm(e, false)
	s.trackSecret(kind, id, e, false)
	s.trackTombstone(kind, id, e, -1)
	if kind == KindStaged {
		s.stagedBytes -= e.liveSize()
	}
}

// putScope stores a scope's revision and size, or deletes the scope if it is empty.
func (s *state) putScope(id ScopeID, sc scope) {
	var old scope
	var had bool
	if sc.members == 0 {
		old, had = s.scopes.Delete(id)
	} else {
		old, had = s.scopes.Set(id, sc)
		s.sum.add(s.hashScope(id, sc))
	}
	if had {
		s.sum.sub(s.hashScope(id, old))
	}
}

// remember stores an applied transaction, so that its retries are recognized. m.stamp must not be lower than the stamp
// of the last transaction in its queue, because the queues are ordered by age.
func (s *state) remember(m *memo) {
	s.memos.Set(m.id, m)
	s.enqueue(m, s.hashMemo(m))
}

// enqueue adds m to its queue and to the digest. Unlike remember, it does not add m to the tree s.memos.
func (s *state) enqueue(m *memo, hash [32]byte) {
	s.queues[queueIndex(m.long)].push(m)
	s.sum.add(hash)
}

// queueIndex returns the index in tables.queues for a transaction with the given value of Txn.Long.
func queueIndex(long bool) int {
	if long {
		return 1
	}
	return 0
}
