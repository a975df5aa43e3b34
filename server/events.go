package server

import (
	"cmp"
	"context"
	"encoding/hex"
	"slices"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/cluster"
	"github.com/lockstep-kms/lockstep/server/kmserr"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// These are the names of the audit events that the server emits about this node. Package cluster defines further
// events.
const (
	eventStarted  = "NodeStarted"
	eventStopping = "NodeStopping"
	eventUnsealed = "NodeUnsealed"
	eventSealed   = "NodeSealed"
	eventDropped  = "EventsDropped"
	eventAdopted  = "FailoverAdopted"
)

// changeActivated is the transaction of a cluster's first unseal.
const changeActivated = "seal.activated"

const (
	eventQueueSize     = 256             // events that may wait to be recorded
	eventRetryInterval = time.Second     // pause between attempts to record an event
	eventFlushTimeout  = 2 * time.Second // time allowed for queued events when the node stops
)

// eventRecorder writes audit records for things that happen without a request, such as a node starting. It writes them
// in order and in the background, so the action itself never waits for its record or fails because of it. While writes
// fail, events wait in the queue. Events that do not fit in the queue are dropped and counted.
type eventRecorder struct {
	write  func(*audit.Record) error
	queue  chan *audit.Record
	cancel context.CancelFunc
	done   chan struct{}

	mu      sync.Mutex
	dropped int64 // guarded by mu
}

// newEventRecorder starts a goroutine that records events with the given write function.
func newEventRecorder(write func(*audit.Record) error) *eventRecorder {
	ctx, end := context.WithCancel(context.Background())
	e := &eventRecorder{write: write, queue: make(chan *audit.Record, eventQueueSize), cancel: end,
		done: make(chan struct{})}
	go e.run(ctx)
	return e
}

// enqueue queues an event without blocking. If the queue is full, it counts the event as dropped.
func (e *eventRecorder) enqueue(rec *audit.Record) {
	select {
	case e.queue <- rec:
	default:
		e.mu.Lock()
		e.dropped++
		e.mu.Unlock()
	}
}

// run records events until ctx ends, and then drains the queue.
func (e *eventRecorder) run(ctx context.Context) {
	defer close(e.done)
	for {
		select {
		case rec := <-e.queue:
			e.record(ctx, rec)
		case <-ctx.Done():
			for {
				select {
				case rec := <-e.queue:
					e.record(ctx, rec)
				default:
					return
				}
			}
		}
	}
}

// record writes one event, retrying until it succeeds or ctx ends. If events were dropped in the meantime, it then
// records their number.
func (e *eventRecorder) record(ctx context.Context, rec *audit.Record) {
	for e.write(rec) != nil {
		select {
		case <-ctx.Done():
			return
		case <-time.After(eventRetryInterval):
		}
	}
	e.mu.Lock()
	dropped := e.dropped
	e.dropped = 0
	e.mu.Unlock()
	if dropped > 0 {
		late := *rec
		late.EventID, late.Time, late.Name, late.Details = [16]byte{}, time.Now(), eventDropped, []audit.Pair{audit.Int("events", dropped)}
		e.record(ctx, &late)
	}
}

// close stops the recorder, and waits up to eventFlushTimeout for queued events to be written.
func (e *eventRecorder) close() error {
	e.cancel()
	select {
	case <-e.done:
	case <-time.After(eventFlushTimeout): // Stop waiting, because an audit sink may hang.
	}
	return nil
}

// recordEvent queues an audit event about this node. The event is written as soon as the audit trail accepts records.
func (n *node) recordEvent(name string, details ...audit.Pair) {
	if details == nil {
		details = []audit.Pair{}
	}
	rec := n.newEventRecord(name)
	rec.Details = details
	n.events.enqueue(rec)
}

// newEventRecord returns an audit record for an event, with the common fields filled in.
func (n *node) newEventRecord(name string) *audit.Record {
	rec := &audit.Record{Time: time.Now(), Source: kms.OpSeal.Source, Name: name, Region: n.cfg.Regions[0], SourceIP: "lockstep", UserAgent: "lockstep",
		Identity: audit.Identity{Type: "Service", PrincipalID: n.cfg.Name}, Node: n.cfg.Name, Service: true}
	if n.fsm != nil {
		v := n.fsm.View()
		rec.Epoch, rec.Index = v.Epoch(), v.Index()
	}
	return rec
}

// onClusterEvent records an event from package cluster. It also seals this node if the cluster has removed it.
func (n *node) onClusterEvent(e cluster.Event) {
	if e.Name == cluster.EventRemoved {
		defer func() { go n.sealOnPurpose(context.Background(), "the cluster, which has removed this node", false) }()
	}
	n.recordEvent(e.Name, clusterEventDetails(e)...)
}

// recordChange audits a change that does not pass the gate. It is a callback in cluster.Config.
func (n *node) recordChange(e cluster.Event, transaction []byte, propose func() (bool, error)) error {
	var events []*audit.Record
	if !audit.IsBookkeeping(e.Change) {
		rec := n.newEventRecord(cmp.Or(e.Name, audit.EventStateChanged))
		rec.Details = clusterEventDetails(e)
		rec.NoSync = e.Change == changeActivated // Unsealing never waits for the audit disk.
		if e.Member != "" {
			rec.Resources = []audit.Resource{{ARN: e.Member, Type: gate.TypeMember}}
		}
		events = append(events, rec)
	}
	return n.audit.Change(transaction, events, func() (bool, error) {
		applied, err := propose()
		return applied, kmserr.From(err)
	})
}

// recordAdopted is a callback in cluster.Config. The node that proposed such a transaction may have withdrawn its
// intent, because a later leader refused the transaction. A blocked audit log does not stop the failover.
func (n *node) recordAdopted(unconfirmed []fsm.Txn) {
	var ids []string
	for _, t := range unconfirmed {
		if !audit.IsBookkeeping(t.Event) {
			ids = append(ids, hex.EncodeToString(t.ID[:]))
		}
	}

	const perRecord = 200 // A longer list would be shortened.
	blocked := false
	for some := range slices.Chunk(ids, perRecord) {
		rec := n.newEventRecord(eventAdopted)
		rec.Details = []audit.Pair{audit.List("transactions", some)}
		if blocked = blocked || n.audit.Append(rec) != nil; blocked {
			n.audit.Later(*rec)
		}
	}
}

func clusterEventDetails(e cluster.Event) []audit.Pair {
	details := audit.AppendTexts([]audit.Pair{}, "change", e.Change, "member", e.Member)
	if e.Term != 0 {
		details = append(details, audit.Int("term", int64(e.Term)))
	}
	if e.Offset != 0 {
		details = append(details, audit.Int("offsetMilliseconds", e.Offset.Milliseconds()))
	}
	if e.Reason != "" {
		details = append(details, audit.Pair{Key: "reason", Value: e.Reason})
	}
	return details
}
