package audit

import (
	"bytes"
	"encoding/hex"
	"sync"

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

// runningChanges holds the IDs of the events that have an intent, and whose outcome is still to be written.
type runningChanges struct {
	mu  sync.Mutex
	ids map[[16]byte]struct{}
}

// Intend assigns IDs to the events of a change and writes their intents. If it fails, the change must not be made.
// Otherwise each event must later be passed, with its ID and time unchanged, to Conclude or Withdraw. The
// transaction ID is nil for a call that takes several steps.
func (l *Log) Intend(transaction []byte, events ...*Record) error {
	if len(events) == 0 {
		return nil
	}
	if err := l.Healthy(); err != nil {
		return err
	}
	l.running.mu.Lock()
	if l.running.ids == nil {
		l.running.ids = map[[16]byte]struct{}{}
	}
	for _, e := range events {
		e.EventID = l.nextID()
		l.running.ids[e.EventID] = struct{}{}
	}
	l.running.mu.Unlock()

	intents := make([]Record, len(events))
	for i, e := range events {
		intents[i] = l.holding(chain.EventIntent, e)
		intents[i].Details = AppendTexts(intents[i].Details, "transaction", hex.EncodeToString(transaction))
	}
	var err error
	if len(intents) == 1 {
		err = l.Append(&intents[0])
	} else {
		err = l.AppendAll(intents)
	}
	for i, e := range events {
		if e.Size = intents[i].Size; err != nil { // A sink may have the intent although the write failed.
			l.Later(l.holding(chain.EventWithdrawn, e))
			l.endChange(e.EventID)
			e.EventID = [16]byte{}
		}
	}
	return err
}

// Conclude is like Append, for an event that has an intent or has changed something. If the record cannot be written
// now, it is also queued for later.
func (l *Log) Conclude(event *Record) error {
	if event.EventID == ([16]byte{}) {
		event.EventID = l.nextID()
	}
	defer l.endChange(event.EventID)
	err := l.append(event) // Never counted in a summary, which would leave the intent without its outcome.
	if err != nil {
		l.Later(*event)
	}
	return err
}

// Withdraw records that the change of the given events was certainly not applied. Searches then omit them.
func (l *Log) Withdraw(events ...*Record) {
	for _, e := range events {
		withdrawal := l.holding(chain.EventWithdrawn, e)
		_ = l.Conclude(&withdrawal) // Until it is written, the event has an unknown outcome.
		l.endChange(e.EventID)
	}
}

// Change writes the intents of the events, calls propose, and records the result. If the change may have been applied,
// propose must return kms.CodeOutcomeUnknown. Change returns an error only if it did not call propose.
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
	for _, e := range events {
		if !applied {
			e.ErrorCode, e.ErrorMessage = string(kms.CodeOutcomeUnknown), kms.AsError(err).Message
		}
		_ = l.Conclude(e) // The intent stands in for it until it is written.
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
