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

// Raft is safe only as long as no voter forgets the entries and votes that it acknowledged. A node does forget them if
// its disk is restored from an image or its directory is replaced by an old copy. To detect this, members durably
// record each other's progress. A node reports its own progress to the others before its vote counts (DESIGN.md, "A
// node that forgot").

// progressKey is the key under which the record of the nodes' progress is saved in Raft's stable store. Older releases
// ignore this key.
const progressKey = "lockstep.memory"

// progressRecord is the durable record of this node's own progress and of the progress that other nodes have reported
// to it. A node's progress is how often it has started and how far it has applied the log.
//
//	{0: schema 1, 1: starts, 2: mark, 3: applied, 4: born ns, 5: doubt, 6: above,
//	 7: [{1: node id, 2: starts, 3: mark, 4: applied}, ...], 8: log lost, 9: heard}
type progressRecord struct {
	Schema  uint8          `cbor:"0,keyasint"`
	Starts  uint64         `cbor:"1,keyasint"` // number of times this node has started on this directory
	Mark    uint64         `cbor:"2,keyasint"` // random value that identifies the current start
	Applied uint64         `cbor:"3,keyasint"` // lower bound of the index applied on this node
	Born    int64          `cbor:"4,keyasint"` // creation time of the log file; 0 if unknown
	Doubt   Doubt          `cbor:"5,keyasint"`
	Above   uint64         `cbor:"6,keyasint"` // highest start count that another member has recorded for this node
	Others  []peerProgress `cbor:"7,keyasint"`
	LogLost bool           `cbor:"8,keyasint,omitempty"` // see Node.LogLost
	Heard   uint64         `cbor:"9,keyasint,omitempty"` // the highest index that Node.ForgetApplied has dropped
}

// heard returns the highest index that another node has ever reported as applied.
func (m *progressRecord) heard() uint64 {
	index := m.Heard
	for _, other := range m.Others {
		index = max(index, other.Applied)
	}
	return index
}

// peerProgress is the progress that another node last reported.
type peerProgress struct {
	ID      string `cbor:"1,keyasint"`
	Starts  uint64 `cbor:"2,keyasint"`
	Mark    uint64 `cbor:"3,keyasint"`
	Applied uint64 `cbor:"4,keyasint"`
}

const maxTrackedPeers = 64 // maximum number of node IDs; the least recently updated are dropped first

// Doubt is the reason why this node may have lost data that it acknowledged.
type Doubt uint8

const (
	NoDoubt       Doubt = iota
	DoubtCopied         // the log file is a copy, which may be outdated
	DoubtDataLost       // another member has recorded more progress than this node has, or the log is lost
)

func (d Doubt) String() string {
	switch d {
	case DoubtCopied:
		return "this node's data directory is a copy, which may be outdated. The node's vote counts only once every " +
			"other voter has been contacted, or a leader has brought the node up to date"
	case DoubtDataLost:
		return "this node's data directory lacks writes that this node had acknowledged (an old copy was put back, " +
			"or the Raft log was lost). The node has no vote until the other nodes elect a leader and that leader " +
			"brings it up to date"
	}
	return ""
}

// progressStore holds and persists the record of the nodes' progress, which is used to detect a node that has lost
// data. A hung disk blocks only the callers that need to save.
type progressStore struct {
	store  *storage.LogStore
	saving chan struct{} // capacity 1; lock held during a save, acquired before mu
	closed bool          // guarded by saving

	mu              sync.Mutex
	m               progressRecord // guarded by mu
	dirty           bool           // guarded by mu: m has unsaved changes
	peerStarts      uint64         // guarded by mu: number of peer starts recorded
	savedPeerStarts uint64         // guarded by mu: number of peer starts saved to disk
	doubtRaisedAt   time.Duration  // guarded by mu: Config.Boot when m.Doubt was raised
	confirmedTerm   uint64         // guarded by mu: the latest term whose leader was confirmed since then, or 0
}

// openProgressStore reads the record of the nodes' progress, increments this node's start count, and saves the record.
// wasMember says that the directory has belonged to a cluster, and so must have had a term.
func openProgressStore(store *storage.LogStore, logLost, wasMember bool, now time.Duration) (*progressStore, error) {
	k := &progressStore{store: store, doubtRaisedAt: now, saving: make(chan struct{}, 1)}
	body, err := store.GetNote(progressKey)
	if err != nil {
		return nil, err
	}
	if body != nil {
		if k.m, err = decodeProgress(body); err != nil {
			return nil, err
		}
	}
	born, err := store.BirthTime()
	if err != nil {
		return nil, err
	}
	if k.m.Born != 0 && born != 0 && k.m.Born != born {
		k.m.Doubt = max(k.m.Doubt, DoubtCopied)
	}
	if logLost {
		k.m.Doubt, k.m.LogLost = DoubtDataLost, true
	}
	if term, _ := store.GetUint64([]byte(storage.CurrentTermKey)); term == 0 && wasMember {
		k.m.Doubt = DoubtDataLost
	}
	k.m.Schema, k.m.Born = 1, born
	k.m.Starts++
	k.m.Mark = randomMark()
	k.dirty = true
	return k, k.save(context.Background())
}

func decodeProgress(body []byte) (progressRecord, error) {
	m, err := rpc.Decode[progressRecord](body)
	if err != nil || m.Schema != 1 {
		return progressRecord{}, rpc.Errorf(rpc.KindInvalid, "this node's saved information about the other nodes "+
			"cannot be decoded")
	}
	return m, nil
}

func randomMark() uint64 {
	var b [8]byte
	rand.Read(b[:])
	return binary.BigEndian.Uint64(b[:])
}

// save writes k.m to disk if it has unsaved changes.
func (k *progressStore) save(ctx context.Context) error {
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
	if !k.dirty { // Another caller has just saved the record.
		k.mu.Unlock()
		return nil
	}
	body, news := rpc.Encode(k.m), k.peerStarts
	k.dirty = false
	k.mu.Unlock()
	err := k.store.SetNote(progressKey, body)
	k.mu.Lock()
	defer k.mu.Unlock()
	if err != nil {
		k.dirty = true
	} else {
		k.savedPeerStarts = news
	}
	return err
}

// close waits for a save in progress and prevents further saves.
func (k *progressStore) close() {
	k.saving <- struct{}{}
	defer func() { <-k.saving }()
	k.closed = true
}

func (k *progressStore) doubt() Doubt {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.m.Doubt
}

// doubtSince reports whether this node may have lost acknowledged data (open), and since when it has suspected so.
func (k *progressStore) doubtSince() (since time.Duration, open bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.doubtRaisedAt, k.m.Doubt != NoDoubt
}

// standing returns this node's doubt, and the term that noteConfirmed has recorded for it.
func (k *progressStore) standing() (d Doubt, confirmedTerm uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.m.Doubt, k.confirmedTerm
}

// noteConfirmed records the term of a confirmed leader, if this node has a doubt that was raised by the given time.
func (k *progressStore) noteConfirmed(term uint64, raisedBy time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.m.Doubt != NoDoubt && k.doubtRaisedAt <= raisedBy {
		k.confirmedTerm = max(k.confirmedTerm, term)
	}
}

// noteApplied records that this node has applied index, and returns the highest index that it has ever applied.
func (k *progressStore) noteApplied(index uint64) uint64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	if index > k.m.Applied {
		k.m.Applied, k.dirty = index, true
	}
	return k.m.Applied
}

// ownProgress returns the progress that this node reports to others.
func (k *progressStore) ownProgress() progressReport {
	k.mu.Lock()
	defer k.mu.Unlock()
	return progressReport{Starts: k.m.Starts, Mark: k.m.Mark, Applied: k.m.Applied}
}

// checkPeerProgress compares the progress that node id reports with the progress recorded for it. If the node has gone
// backwards, the answer has Forgot set. Otherwise the new progress is recorded. If unsaved is true, a peer's start
// count is not on disk yet, and the caller must call save before it responds.
func (k *progressStore) checkPeerProgress(id string, q progressReport) (a progressAnswer, unsaved bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	was := peerProgress{ID: id}
	at := slices.IndexFunc(k.m.Others, func(o peerProgress) bool { return o.ID == id })
	if at >= 0 {
		was = k.m.Others[at]
	}
	restored := q.Starts < was.Starts || q.Starts == was.Starts && q.Mark != was.Mark
	if restored || q.Last < was.Applied {
		return progressAnswer{Forgot: true, Starts: was.Starts}, false
	}
	is := peerProgress{ID: id, Starts: q.Starts, Mark: q.Mark, Applied: max(was.Applied, q.Applied)}
	if is == was {
		return progressAnswer{}, k.savedPeerStarts != k.peerStarts
	}
	if at >= 0 {
		k.m.Others = slices.Delete(k.m.Others, at, at+1)
	} else if len(k.m.Others) >= maxTrackedPeers {
		k.m.Others = slices.Delete(k.m.Others, 0, 1)
	}
	k.m.Others = append(k.m.Others, is)
	k.dirty = true
	if is.Starts != was.Starts {
		k.peerStarts++
	}
	return progressAnswer{}, k.savedPeerStarts != k.peerStarts
}

// recordDataLoss records that this node has lost data: another member remembers more progress than this node reported
// in q. The parameter starts is the start count that the member remembers. The result is true if the loss was not known
// before.
func (k *progressStore) recordDataLoss(q progressReport, starts uint64, now time.Duration) (news bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if q.Mark != k.m.Mark {
		return false // This node has caught up since it sent q.
	}
	if news = k.m.Doubt != DoubtDataLost; news {
		k.doubtRaisedAt = now
		k.confirmedTerm = 0
	}
	if news || starts > k.m.Above {
		k.m.Doubt, k.m.Above, k.dirty = DoubtDataLost, max(k.m.Above, starts), true
	}
	return news
}

// clearDoubt declares that this node again has all the data that it acknowledged. If the node had forgotten data, its
// start count is raised above any count that other members have recorded. If the record cannot be saved, the node keeps
// its previous Doubt.
func (k *progressStore) clearDoubt() error {
	k.mu.Lock()
	was := k.m.Doubt
	if was == DoubtDataLost {
		k.m.Starts, k.m.Mark = max(k.m.Starts, k.m.Above)+1, randomMark()
	}
	k.m.Doubt, k.dirty = NoDoubt, true
	k.mu.Unlock()
	err := k.save(context.Background())
	if err != nil {
		k.mu.Lock()
		k.m.Doubt = max(k.m.Doubt, was)
		k.mu.Unlock()
	}
	return err
}
