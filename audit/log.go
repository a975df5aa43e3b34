package audit

import (
	"cmp"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockstep-kms/lockstep/audit/chain"
	"github.com/lockstep-kms/lockstep/kms"
)

const (
	defaultTimeout     = 2 * time.Second
	maxReusedLineBytes = 64 << 10 // bytes; the buffer of a longer line is not reused
	maxPendingBytes    = 8 << 20  // bytes of records that may wait while a batch is being written
)

// These errors explain why a sink or the log did not accept a record. Any other error comes from the sink itself.
var (
	ErrHung   = errors.New("a write to the audit sink is stalled")
	ErrBusy   = errors.New("too many records are queued for the audit sink")
	ErrFull   = errors.New("too many records are queued for the audit sinks")
	ErrClosed = errors.New("the audit log is closed")

	errBlocked = errors.New("records cannot be written")
)

// Batch is the unit that a sink accepts in one write. It holds complete records in chain order.
type Batch struct {
	Lines  []byte // the records, each with its newline
	Ends   []int  // offset in Lines just past each record's newline
	First  uint64 // sequence number of the first record; the rest are consecutive
	Rotate bool   // a file that is due for rotation is rotated after this batch
}

// Sink stores records. The Log calls Write from one goroutine at a time, and calls Close once, when no Write is
// running.
type Sink interface {
	// Name identifies the sink, for example "file:/var/log/lockstep/audit.jsonl".
	Name() string
	// Write returns nil once the batch is as durable as the sink can make it. After an error, any part of the batch may
	// be in the sink. Write may hang, because the Log enforces the timeout. It must not modify or retain b.
	Write(b *Batch) error
	Close() error
}

// rotator is a Sink that lets the Log choose when to rotate its file, so that the Log can end each file with a
// signature over the chain. WantsRotation is called before each batch, possibly while Write is running.
type rotator interface{ WantsRotation(now time.Time) bool }

// chainEndFinder is a Sink that knows the last record that it held when it was opened.
type chainEndFinder interface{ Last() Found }

// announcer is a Sink that writes audit records about its own actions, such as removing a file. The Log calls Announce
// to give the sink a function for that (see Log.announce). The function blocks until the sink has written the record,
// so the sink must not call it on the goroutine that runs Write.
type announcer interface{ Announce(record announce) }

// Found describes the last record that a sink held at startup, from which the hash chain continues. The zero value is
// the start of a new chain.
type Found struct {
	Seq   uint64     // sequence number of the last complete record; 0 if there is none
	Hash  chain.Hash // hash of the last record's line
	Clean bool       // the last record is AuditStopped, so the node shut down cleanly

	node string // the node that wrote the record, if known
	// beforeNotices is set if the file ends with AuditRecordsMissed. It is the file's last other record, or zero.
	beforeNotices *chainPos
}

// Signer signs a head of the hash chain: the sequence number and hash of the latest record. No record is written while
// Sign runs, and Sign must not call the Log.
type Signer interface {
	Sign(seq uint64, hash chain.Hash, at time.Time) (head chain.Head, public ed25519.PublicKey, sig []byte)
}

// Options configures New.
type Options struct {
	Sinks   []Sink
	Require int              // number of sinks that must accept each record; 0 means 1
	Timeout time.Duration    // a longer write counts as hung; 0 means 2 s
	Node    string           // this node's name, for the trail's own records
	Now     func() time.Time // nil means time.Now

	// RequireFile demands that a regular file is among the sinks that accept each record. It has no effect if no sink
	// is a regular file. It also makes a change wait until a file has its intent on disk; see Log.Intend.
	RequireFile bool
	// StateFile keeps the end of the chain and the progress of each sink across restarts. If it is empty, a start knows
	// only what the file sinks hold.
	StateFile string
	BootID    string // for tests: replaces platform.BootID

	// FoldAfter limits the individual records for refused requests of unauthenticated callers, per source address and
	// second. Further refusals are counted in a summary record. 0 means 10.
	FoldAfter int
	FoldOwn   int // like FoldAfter, but for all sources together; 0 means 100

	Logger *slog.Logger // nil disables logging

	// Observe, if not nil, is called with the duration and result of each write of a batch. It must not call the Log.
	Observe func(sink string, took time.Duration, err error)
}

// Log numbers and chains records, passes them to its sinks, and requires a minimum number of sinks to accept each
// record. It is safe for concurrent use.
type Log struct {
	options      Options // immutable, with defaults filled in
	logger       *slog.Logger
	runID        uint64                        // random and immutable; the first half of every event ID
	eventCounter atomic.Uint64                 // counter for the second half of event IDs
	linePool     sync.Pool                     // of *chain.Unlinked
	blocked      atomic.Pointer[blockedPeriod] // nil unless records cannot be written; changed only under mu
	refusedAt    atomic.Int64                  // when Intend last failed to sync, in Unix ns
	refusals     refusalCounter
	state        *stateFile
	running      runningChanges

	resumedFrom Found          // owned by the commit goroutine: the record from which this run continues the chain
	cleanStart  uint64         // owned by the commit goroutine: the number of AuditStarted if no file has a gap
	seq         uint64         // owned by the commit goroutine: sequence number of the last record
	hash        chain.Hash     // owned by the commit goroutine: hash of the last record's line
	noticeBuf   chain.Unlinked // owned by the commit goroutine: buffer for rendering a notice

	work         chan struct{} // buffered 1: wakes the commit goroutine; closed by Close
	goroutines   sync.WaitGroup
	timeoutTimer *time.Timer // calls expire, which fails the writes that have timed out

	mu            sync.Mutex
	sinks         []*sinkQueue      // the slice is immutable
	foundChainEnd Found             // guarded by mu: the highest record found in the files at startup
	chainStarted  bool              // guarded by mu: the first batch has been built
	pending       *group            // guarded by mu: collects new records; never nil
	pendingBytes  int               // guarded by mu: bytes in pending
	notices       []notice          // guarded by mu: records about the log itself that wait to be written
	lateRecords   []notice          // guarded by mu: records queued by Later
	numDropped    int64             // guarded by mu: records that Later dropped and that are not yet reported
	spareLines    []*chain.Unlinked // guarded by mu: a slice to reuse for the next pending group
	freeBatches   []*batch          // guarded by mu: free list
	busy          bool              // guarded by mu: the commit goroutine is working on a batch
	timerArmed    bool              // guarded by mu: timeoutTimer is set
	hungErr       error             // guarded by mu: non-nil while hung writes leave too few sinks
	signer        Signer            // guarded by mu
	closed        bool              // guarded by mu
	commitExited  bool              // guarded by mu: the commit goroutine has ended
	closeErr      error             // guarded by mu
	ackedSeq      uint64            // guarded by mu: sequence number of the last record that enough sinks have
	headSeq       uint64            // guarded by mu: last record covered by a signature that enough sinks have
	headTime      time.Time         // guarded by mu
}

// blockedPeriod is a period during which too few sinks accept records.
type blockedPeriod struct{ since time.Time }

// New starts a Log, which takes ownership of the sinks and closes them. The hash chain continues from the highest
// record in any file or in the state file. The first new record, AuditStarted, names that position. New returns once
// AuditStarted has been written or has failed; Healthy reports a failure. A sink of type *Opening is used as soon as it
// has opened.
func New(o Options) (*Log, error) {
	if o.Require == 0 {
		o.Require = 1
	}
	if o.Require < 0 || o.Require > len(o.Sinks) {
		return nil, fmt.Errorf("audit: cannot require %d sinks when %d are configured", o.Require, len(o.Sinks))
	}
	if o.Timeout == 0 {
		o.Timeout = defaultTimeout
	}
	if o.FoldAfter == 0 {
		o.FoldAfter = defaultRefusalsPerSource
	}
	if o.FoldOwn == 0 {
		o.FoldOwn = defaultRefusalsTotal
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	var seed [8]byte
	rand.Read(seed[:])
	l := &Log{options: o, logger: o.Logger, runID: binary.BigEndian.Uint64(seed[:]), work: make(chan struct{}, 1)}
	l.linePool.New = func() any { return new(chain.Unlinked) }
	l.renewPending()
	l.addSinks(o.Sinks)
	if err := l.sharedError(); err != nil {
		return nil, err
	}
	l.state = openState(o)
	l.resumeChain()
	l.hungErr = l.hungError()
	l.timeoutTimer = time.AfterFunc(time.Hour, l.expire)
	l.refusals.init(l)
	for i, m := range l.sinks {
		l.connectAnnouncer(m, o.Sinks[i])
	}
	l.start()
	for i, m := range l.sinks {
		if late, ok := o.Sinks[i].(*Opening); ok {
			go l.attachWhenOpen(m, late)
		}
	}
	if err := l.writeNotices(l.startedRecord); err != nil {
		l.markBlocked(err)
	}
	return l, nil
}

// Append writes a record and returns nil once enough sinks have it. Otherwise it returns a *kms.Error with
// CodeAuditBlocked, and the caller must not send the response that the record describes. Append assigns an event ID if
// the record has no ID. It does not retain r.
//
// A refusal of an unauthenticated caller may be counted instead of written; see refusalCounter.
func (l *Log) Append(r *Record) error {
	if r.EventID == ([16]byte{}) {
		r.EventID = l.nextID()
	}
	if r.ErrorCode != "" && r.Identity.Type == "" {
		if folded, err := l.refusals.tryCount(r); folded || err != nil {
			return err
		}
	}
	return l.append(r)
}

func (l *Log) append(r *Record) error {
	line := l.linePool.Get().(*chain.Unlinked)
	line.Set(r.appendUnclosed(line.Text[:0]))
	r.Size = len(line.Text)
	g, err := l.enqueue(line)
	if err == nil {
		<-g.settled
		err = g.err
	}
	if cap(line.Text) <= maxReusedLineBytes {
		l.linePool.Put(line)
	}
	if err != nil {
		return l.markBlocked(err)
	}
	return nil
}

// AppendAll is like Append, for several records of one authenticated call. It queues several records at once, so that
// they share a write. After about maxDocument bytes, it waits for them to be written, so that one call cannot fill the
// queue.
func (l *Log) AppendAll(records []Record) error {
	_, err := l.appendAll(records, false)
	return err
}

// appendAll is AppendAll. With sync, it also starts to sync the records, and returns the requests to wait for.
func (l *Log) appendAll(records []Record, sync bool) (syncs []*syncRequest, err error) {
	var groups []*group
	for i, waiting := 0, 0; i < len(records) && err == nil; i++ {
		records[i].EventID = l.nextID()
		line := records[i].appendUnclosed(make([]byte, 0, 2<<10))
		records[i].Size = len(line)
		unlinked := new(chain.Unlinked).Set(line)

		var g *group
		l.mu.Lock()
		if g, err = l.enqueueLocked(unlinked); err == nil {
			groups = append(groups, g)
		}
		if err == nil && sync {
			syncs = append(syncs, g.requestSync(false))
		}
		l.mu.Unlock()

		if waiting += len(line); waiting >= maxDocument || i == len(records)-1 {
			for _, g := range groups {
				<-g.settled
				err = cmp.Or(err, g.err)
			}
			groups, waiting = groups[:0], 0
		}
	}
	if err != nil {
		return nil, l.markBlocked(err)
	}
	return syncs, nil
}

// markBlocked marks the log as blocked after a write failed with err, and returns the error for the caller. It queues
// the AuditResumed record in advance, so that the next successful batch reports the outage.
func (l *Log) markBlocked(err error) error {
	l.mu.Lock()
	first := l.blocked.Load() == nil
	if first {
		b := &blockedPeriod{since: l.options.Now()}
		l.blocked.Store(b)
		l.notices = append(l.notices, func(uint64, chain.Hash) Record {
			return l.serviceRecord(eventResumed, Pair{Key: "blockedSince", Value: string(appendTime(nil, b.since))})
		})
	}
	l.mu.Unlock()
	if first {
		l.logger.Error("audit records cannot be written; requests are refused until they can", "error", err)
	}
	return blockedError(err)
}

func blockedError(cause error) error {
	e := kms.Errorf(kms.CodeAuditBlocked, "The node cannot write its audit records, so it refuses all requests.")
	e.RetryAfter = time.Second
	return e.WithCause(cause)
}

// Blocked reports whether the last attempt to write records failed.
func (l *Log) Blocked() bool { return l.blocked.Load() != nil }

// Healthy returns nil if a record could be written now, and otherwise the error that Append would return. If the log is
// blocked, Healthy tests the sinks with two batches. The first holds the log's own queued records, including
// AuditResumed, and the second holds the records queued by Later.
func (l *Log) Healthy() error {
	if l.blocked.Load() == nil {
		return nil
	}
	for range 2 {
		if err := l.writeNotices(); err != nil {
			return l.markBlocked(err)
		}
	}
	return nil
}

// Event appends a record about the node itself: an AwsServiceEvent with source "lockstep" and the given details.
func (l *Log) Event(name string, details ...Pair) error {
	r := l.serviceRecord(name, details...)
	return l.Append(&r)
}

// Found returns the last record that the files held at startup. The boolean is false while a file is still being
// opened, because the result may then change. The state file is no evidence that records exist, so it counts only if
// no sink is a file.
func (l *Log) Found() (Found, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.hasFile() {
		return l.state.previous.end, true
	}
	return l.foundChainEnd, !l.isOpeningFile()
}

// Inherited reports whether the files held the given record at startup, in a chain that is older than the state file.
func (l *Log) Inherited(seq uint64, hash chain.Hash) bool {
	if found, _ := l.Found(); found.Seq < seq || l.state.began.Load() != 0 {
		return false
	}
	l.mu.Lock()
	own, isFile := l.sinks[0].sink.(*FileSink)
	isFile = isFile && l.sinks[0].file
	l.mu.Unlock()
	// A new chain is older than the state file too, if the data directory was emptied again.
	return !isFile || !own.hasOtherRecord(seq, hash)
}

// SetSigner sets the Signer for future AuditHead records. A nil s disables signing.
func (l *Log) SetSigner(s Signer) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.signer = s
}

// SignHead appends an AuditHead record, which signs all records before it. It returns the signed position once enough
// sinks have the record and one file sink has synced it to disk. That sync happens even if FileOptions.Fsync is off. It
// returns false if there is no signer.
func (l *Log) SignHead() (chain.Head, bool, error) {
	var synced *syncRequest
	g, err := l.updatePending(func(g *group) {
		g.wantHead = true
		synced = g.requestSync(true)
	})
	if err != nil {
		return chain.Head{}, false, l.markBlocked(err)
	}
	<-g.settled
	switch {
	case g.err != nil:
		return chain.Head{}, false, l.markBlocked(g.err)
	case g.signedHead == nil:
		return chain.Head{}, false, nil
	}
	// The record was written, so this failure does not block the log.
	if err := l.awaitSyncs(nil, synced); err != nil {
		return chain.Head{}, false, err
	}
	return *g.signedHead, true, nil
}

// Reopen makes the file sinks reopen their files before their next batch.
func (l *Log) Reopen() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range l.sinks {
		if f, ok := m.sink.(interface{ Reopen() }); ok {
			f.Reopen()
		}
	}
}

// Close writes AuditStopped after all earlier records and closes the sinks. It waits at most three times the timeout.
func (l *Log) Close() error {
	l.refusals.close()
	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		return nil
	}
	l.closed = true
	g, err := l.pending, l.hungErr
	if err == nil {
		g.wantStop = true
		l.wake()
	}
	l.mu.Unlock()
	if err == nil {
		<-g.settled
		err = g.err
	}
	return errors.Join(err, l.waitClosed())
}

// nextID returns a unique version 8 UUID (RFC 9562), built from this run's random number and a counter.
func (l *Log) nextID() (id [16]byte) {
	binary.BigEndian.PutUint64(id[:8], l.runID)
	binary.BigEndian.PutUint64(id[8:], l.eventCounter.Add(1))
	id[6] = id[6]&0x0f | 0x80
	id[8] = id[8]&0x3f | 0x80
	return id
}
