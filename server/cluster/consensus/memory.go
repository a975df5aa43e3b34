package consensus

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"slices"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/storage"
)

// Raft is safe as long as no voter forgets what it acknowledged. A disk that is restored from an image, or a directory
// that is copied back, forgets. So members remember of each other how far each one was, durably, and a node tells the
// others where it stands before its vote counts for anything (DESIGN.md, "A node that forgot").

// memoryKey is where it stands in the stable store, in which releases that do not know it leave it alone.
const memoryKey = "lockstep.memory"

// memory is what this node knows of itself and remembers of the others.
//
//	{0: schema 1, 1: starts, 2: mark, 3: applied, 4: born ns, 5: doubt, 6: above, 7: [{1: node id, 2: starts, 3: mark, 4: applied}, ...]}
type memory struct {
	Schema  uint8        `cbor:"0,keyasint"`
	Starts  uint64       `cbor:"1,keyasint"` // of this node on this directory
	Mark    uint64       `cbor:"2,keyasint"` // random, of this start
	Applied uint64       `cbor:"3,keyasint"` // at least so much was applied here
	Born    int64        `cbor:"4,keyasint"` // when the log's file was made; 0: not known
	Doubt   Doubt        `cbor:"5,keyasint"`
	Above   uint64       `cbor:"6,keyasint"` // the most starts that another member remembers of this node
	Others  []remembered `cbor:"7,keyasint"`
}

// remembered is how far another node was when it was last heard of.
type remembered struct {
	ID      string `cbor:"1,keyasint"`
	Starts  uint64 `cbor:"2,keyasint"`
	Mark    uint64 `cbor:"3,keyasint"`
	Applied uint64 `cbor:"4,keyasint"`
}

const maxRemembered = 64 // incarnations; the ones heard of longest ago are forgotten first

// Doubt is why this node's own memory may be short of something that it acknowledged.
type Doubt uint8

const (
	Sure   Doubt = iota
	Copied       // the log's file is a copy: it may be an old one
	Forgot       // another member remembers more of this node than is here
)

func (d Doubt) String() string {
	switch d {
	case Copied:
		return "this node's data directory is a copy, which may be an old one; its vote counts only once every other voter was asked, or a leader has brought it up to date"
	case Forgot:
		return "this node's data directory lacks what this node had acknowledged (an old copy was put back); it has no vote until a leader that was elected without it has brought it up to date"
	}
	return ""
}

// keeper holds the memory and persists it. A hung disk blocks only the callers that need to save.
type keeper struct {
	store  *storage.LogStore
	saving chan struct{} // full while the one save is under way that can be; taken before mu
	closed bool          // guarded by saving

	mu    sync.Mutex
	m     memory        // guarded by mu
	dirty bool          // guarded by mu: m has more than the disk
	news  uint64        // guarded by mu: how many starts of others were noted
	kept  uint64        // guarded by mu: how many of them are on the disk
	since time.Duration // guarded by mu: boot time at which the doubt arose here
}

// openKeeper reads the memory and notes that the node has started once more.
func openKeeper(store *storage.LogStore, now time.Duration) (*keeper, error) {
	k := &keeper{store: store, since: now, saving: make(chan struct{}, 1)}
	body, err := store.Noted(memoryKey)
	if err != nil {
		return nil, err
	}
	if body != nil {
		if k.m, err = decodeMemory(body); err != nil {
			return nil, err
		}
	}
	born, err := store.Born()
	if err != nil {
		return nil, err
	}
	if k.m.Born != 0 && born != 0 && k.m.Born != born {
		k.m.Doubt = max(k.m.Doubt, Copied)
	}
	k.m.Schema, k.m.Born = 1, born
	k.m.Starts++
	k.m.Mark = randomMark()
	k.dirty = true
	return k, k.save(context.Background())
}

func decodeMemory(body []byte) (memory, error) {
	m, err := rpc.Decode[memory](body)
	if err != nil || m.Schema != 1 {
		return memory{}, rpc.Errorf(rpc.KindInvalid, "what this node remembers of the others does not decode")
	}
	return m, nil
}

func randomMark() uint64 {
	var b [8]byte
	rand.Read(b[:])
	return binary.BigEndian.Uint64(b[:])
}

// save writes the memory as it is now, unless the disk has it.
func (k *keeper) save(ctx context.Context) error {
	select {
	case k.saving <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { <-k.saving }()
	if k.closed {
		return storage.ErrClosed
	}
	k.mu.Lock()
	if !k.dirty { // somebody else has just saved it
		k.mu.Unlock()
		return nil
	}
	body, news := rpc.Encode(k.m), k.news
	k.dirty = false
	k.mu.Unlock()
	err := k.store.Note(memoryKey, body)
	k.mu.Lock()
	defer k.mu.Unlock()
	if err != nil {
		k.dirty = true
	} else {
		k.kept = news
	}
	return err
}

// close waits for a save that is under way and lets no other begin.
func (k *keeper) close() {
	k.saving <- struct{}{}
	defer func() { <-k.saving }()
	k.closed = true
}

func (k *keeper) doubt() Doubt {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.m.Doubt
}

// open reports whether there is a doubt, and since when.
func (k *keeper) open() (since time.Duration, open bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.since, k.m.Doubt != Sure
}

// applied notes how far this node is, and returns the furthest that it ever was.
func (k *keeper) applied(index uint64) uint64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	if index > k.m.Applied {
		k.m.Applied, k.dirty = index, true
	}
	return k.m.Applied
}

// pace is what this node tells of itself.
func (k *keeper) pace() recallRequest {
	k.mu.Lock()
	defer k.mu.Unlock()
	return recallRequest{Starts: k.m.Starts, Mark: k.m.Mark, Applied: k.m.Applied}
}

// recall compares what node id tells of itself with what is remembered of it, and remembers what is new. With unsaved the answer
// has to wait for save: a start is not on the disk yet.
func (k *keeper) recall(id string, q recallRequest) (a recallAnswer, unsaved bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	was := remembered{ID: id}
	at := slices.IndexFunc(k.m.Others, func(o remembered) bool { return o.ID == id })
	if at >= 0 {
		was = k.m.Others[at]
	}
	restored := q.Starts < was.Starts || q.Starts == was.Starts && q.Mark != was.Mark
	if restored || q.Last < was.Applied {
		return recallAnswer{Forgot: true, Starts: was.Starts}, false
	}
	is := remembered{ID: id, Starts: q.Starts, Mark: q.Mark, Applied: max(was.Applied, q.Applied)}
	if is == was {
		return recallAnswer{}, k.kept != k.news
	}
	if at >= 0 {
		k.m.Others = slices.Delete(k.m.Others, at, at+1)
	} else if len(k.m.Others) >= maxRemembered {
		k.m.Others = slices.Delete(k.m.Others, 0, 1)
	}
	k.m.Others = append(k.m.Others, is)
	k.dirty = true
	if is.Starts != was.Starts {
		k.news++
	}
	return recallAnswer{}, k.kept != k.news
}

// objection notes that another member remembers more than q told, and reports whether that is news.
func (k *keeper) objection(q recallRequest, starts uint64, now time.Duration) (news bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if q.Mark != k.m.Mark {
		return false // this node has caught up since it asked
	}
	if news = k.m.Doubt != Forgot; news {
		k.since = now
	}
	if news || starts > k.m.Above {
		k.m.Doubt, k.m.Above, k.dirty = Forgot, max(k.m.Above, starts), true
	}
	return news
}

// settle ends a doubt: from here on this node has whatever it acknowledged. It begins a start that is later than all
// that others remember. It holds once it is saved.
func (k *keeper) settle() error {
	k.mu.Lock()
	was := k.m.Doubt
	if was == Forgot {
		k.m.Starts, k.m.Mark = max(k.m.Starts, k.m.Above)+1, randomMark()
	}
	k.m.Doubt, k.dirty = Sure, true
	k.mu.Unlock()
	err := k.save(context.Background())
	if err != nil {
		k.mu.Lock()
		k.m.Doubt = max(k.m.Doubt, was)
		k.mu.Unlock()
	}
	return err
}
