package audit

import (
	"bytes"
	"encoding/hex"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/audit/chain"
	"github.com/lockstep-kms/lockstep/kms"
)

// EventStateChanged is the event of a transaction that has no more specific one.
const EventStateChanged = "StateChanged"

// intentOverhead bounds the bytes that an intent has in addition to its event.
const intentOverhead = 2 << 10

// IsBookkeeping reports whether transactions with this event name go unrecorded. They store only what the audit log
// already shows, or the temporary parts of an upload.
func IsBookkeeping(transaction string) bool {
	switch transaction {
	case "audit.anchored", "key.usage_noted", "access_key.usage_noted", "object.usage_noted",
		"restore.staged", "restore.dropped", "backups.marked":
		return true
	}
	return false
}

// runningChanges holds the IDs of the events that have an intent, and whose outcome is still to be written. Each has
// the syncs of its intent.
type runningChanges struct {
	mu  sync.Mutex
	ids map[[16]byte][]*syncRequest
}

// Intend assigns IDs to the events of a change and writes their intents. If it fails, the change must not be made.
// Otherwise each event must later be passed, with its ID and time unchanged, to Conclude or Withdraw. The
// transaction ID is nil for a call that takes several steps.
//
// The intents are synced while the change is made, and Conclude waits for that. After a sync has failed, Intend itself
// waits, so that a broken disk stops changes before they are made.
func (l *Log) Intend(transaction []byte, events ...*Record) error {
	if len(events) == 0 {
		return nil
	}
	if err := l.Healthy(); err != nil {
		return err
	}
	l.running.mu.Lock()
	if l.running.ids == nil {
		l.running.ids = map[[16]byte][]*syncRequest{}
	}
	for _, e := range events {
		e.EventID = l.nextID()
		l.running.ids[e.EventID] = nil
	}
	l.running.mu.Unlock()

	intents := make([]Record, len(events))
	for i, e := range events {
		intents[i] = l.holding(chain.EventIntent, e)
		intents[i].Details = AppendTexts(intents[i].Details, "transaction", hex.EncodeToString(transaction))
	}
	syncs, err := l.appendAll(intents, l.options.RequireFile && !events[0].NoSync)
	if len(syncs) > 0 && l.SyncFailure() != nil {
		err = l.syncFirst(events[0].Sealing, syncs)
	}

	l.running.mu.Lock()
	for _, e := range events {
		l.running.ids[e.EventID] = syncs
	}
	l.running.mu.Unlock()
	for i, e := range events {
		if e.Size = intents[i].Size; err != nil { // A sink may have the intent although the write failed.
			l.Later(l.holding(chain.EventWithdrawn, e))
			l.endChange(e.EventID)
			e.EventID = [16]byte{}
		}
	}
	return err
}

func (l *Log) syncFirst(sealing <-chan struct{}, syncs []*syncRequest) error {
	err := l.awaitSyncs(sealing, syncs...)
	if err == nil {
		return nil
	}
	l.refusedAt.Store(l.options.Now().UnixNano())
	return kms.Errorf(kms.CodeAuditBlocked, "The node cannot sync its audit records to disk, so it refuses changes. "+
		"Try another node.").RetryIn(time.Second).WithCause(err)
}

// RefusedChangeWithin reports whether Intend has recently refused a change, because no file could be synced.
func (l *Log) RefusedChangeWithin(d time.Duration) bool {
	return l.options.Now().Sub(time.Unix(0, l.refusedAt.Load())).Abs() < d
}

// Conclude is like Append, for an event that has an intent or has changed something. If the record cannot be written
// now, it is also queued for later. For a successful event, Conclude also waits until a file has the intent on disk, or
// the record if there is no intent.
func (l *Log) Conclude(event *Record) error {
	syncs, err := l.conclude(event)
	if err != nil {
		return err
	}
	if err := l.awaitSyncs(event.Sealing, syncs...); err != nil {
		return kms.Errorf(kms.CodeAuditBlocked, "The change was made, but the node cannot sync its audit record to "+
			"disk, so the response is withheld.").RetryIn(time.Second).WithCause(err)
	}
	return nil
}

// conclude writes or queues the record of an event, and returns the syncs that its response must wait for.
func (l *Log) conclude(event *Record) (syncs []*syncRequest, err error) {
	l.running.mu.Lock()
	syncs, intended := l.running.ids[event.EventID]
	l.running.mu.Unlock()
	defer l.endChange(event.EventID)
	waits := l.options.RequireFile && !event.NoSync && event.ErrorCode == ""

	if waits && !intended {
		own := []Record{*event}
		syncs, err = l.appendAll(own, true)
		*event = own[0]
	} else {
		if event.EventID == ([16]byte{}) {
			event.EventID = l.nextID()
		}
		err = l.append(event) // Never counted in a summary, which would leave the intent without its outcome.
	}
	if err != nil {
		l.Later(*event)
	}
	if !waits {
		return nil, err
	}
	return syncs, err
}

// Withdraw records that the change of the given events was certainly not applied. Searches then omit them.
func (l *Log) Withdraw(events ...*Record) {
	for _, e := range events {
		withdrawal := l.holding(chain.EventWithdrawn, e)
		withdrawal.NoSync = true
		_ = l.Conclude(&withdrawal) // Until it is written, the event has an unknown outcome.
		l.endChange(e.EventID)
	}
}

// Change writes the intents of the events, calls propose, and records the result. If the change may have been applied,
// propose must return kms.CodeOutcomeUnknown. Change returns that code if the change was applied, but its intents
// could not be synced. After any other error, it has not called propose.
func (l *Log) Change(transaction []byte, events []*Record, propose func() (applied bool, err error)) error {
	if err := l.Intend(transaction, events...); err != nil {
		return err
	}
	defer func() { // After a panic, searches must show the intents.
		for _, e := range events {
			l.endChange(e.EventID)
		}
	}()
	applied, err := propose()
	if !applied && kms.CodeOf(err) != kms.CodeOutcomeUnknown {
		l.Withdraw(events...)
		return nil
	}
	var syncs []*syncRequest
	var sealing <-chan struct{}
	for _, e := range events {
		sealing = e.Sealing
		if !applied {
			e.ErrorCode, e.ErrorMessage = string(kms.CodeOutcomeUnknown), kms.AsError(err).Message
		}
		syncs, _ = l.conclude(e) // The intent stands in for it until it is written. All events have the same syncs.
	}
	if err := l.awaitSyncs(sealing, syncs...); err != nil {
		return kms.Errorf(kms.CodeOutcomeUnknown, "A change was made, but the node could not sync its audit record to "+
			"disk. Retry on another node.").WithCause(err)
	}
	return nil
}

// Running returns a function that reports whether an event's change is in progress now, or begins later. A search must
// call Running before it reads the files: it then takes no intent for interrupted whose outcome is about to be written.
func (l *Log) Running() func(eventID []byte) bool {
	l.running.mu.Lock()
	defer l.running.mu.Unlock()
	now := make(map[string]bool, len(l.running.ids))
	for id := range l.running.ids {
		now[kms.UUID(id)] = true
	}
	next := appendUUID(nil, l.nextID())
	run := next[:bytes.LastIndexByte(next, '-')]
	return func(id []byte) bool {
		return now[string(id)] || bytes.HasPrefix(id, run) && bytes.Compare(id, next) > 0
	}
}

func (l *Log) endChange(id [16]byte) {
	l.running.mu.Lock()
	defer l.running.mu.Unlock()
	delete(l.running.ids, id)
}

// holding returns the intent or the withdrawal of an event. It has the event's time, by which a search pairs the two,
// and is read-only so that programs do not count it as a change.
func (l *Log) holding(name string, event *Record) Record {
	scratch := l.linePool.Get().(*chain.Unlinked)
	defer l.linePool.Put(scratch)
	scratch.Text = append(event.appendAtMost(scratch.Text[:0], maxRecord-intentOverhead), "}}"...)
	details := make([]Pair, 0, 16)
	for key, value := range chain.IntentDetails(scratch.Text) {
		details = append(details, Pair{Key: key, Value: string(value), unquoted: true})
	}
	r := l.serviceRecord(name, details...)
	r.Time, r.ReadOnly = event.Time, true
	return r
}
