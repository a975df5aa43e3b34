package auditcheck

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"

	"github.com/lockstep-kms/lockstep/audit/chain"
	"github.com/lockstep-kms/lockstep/audit/index"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
)

// Change is a transaction that a state machine has applied.
type Change struct {
	ID, Event string
	Kinds     []fsm.Kind // of the records that it wrote
}

// bookkeeping lists the transactions that need no audit record. It is independent of the product's list on purpose.
var bookkeeping = []string{"audit.anchored", "time.noted", "restore.staged", "restore.dropped",
	"key.usage_noted", "access_key.usage_noted", "object.usage_noted", "backups.marked"}

// IsIntent reports whether a line is the record that precedes a proposal, or its withdrawal.
func IsIntent(line []byte) bool { return bytes.Contains(line, []byte(`"eventName":"AuditIntent`)) }

type intent struct{ Event, Request, Transaction, Operation string }

// intents returns the intents among some lines that were not withdrawn.
func intents(lines []byte) []intent {
	withdrawn := details[intent](lines, "AuditIntentWithdrawn")
	all := slices.DeleteFunc(details[intent](lines, "AuditIntent"), func(in intent) bool {
		return slices.ContainsFunc(withdrawn, func(w intent) bool { return w.Event == in.Event })
	})
	for i := range all {
		if all[i].Operation == "FailoverSite" {
			all[i].Transaction = failover
		}
	}
	return all
}

// failover is the only transaction that is not proposed: a survivor writes it into its Raft log. The intent of the call
// therefore cannot name it.
const failover = "site.failover"

// lostIntents returns the excused intents that are in no file.
func (l Log) lostIntents() []intent {
	lost := intents(l.Excused())
	for _, c := range l.Copies {
		if c.isFile() && len(lost) > 0 {
			kept := intents(c.Lines)
			lost = slices.DeleteFunc(lost, func(in intent) bool { return slices.Contains(kept, in) })
		}
	}
	return lost
}

// LostRequests returns the ids of the requests that have an intent which is in no file.
func (l Log) LostRequests() (ids []string) {
	for _, in := range l.lostIntents() {
		ids = append(ids, in.Request)
	}
	return ids
}

// CheckChanges returns an error unless a search finds each change.
func (r *Run) CheckChanges(changes []Change) error {
	// A retry proposes the same transaction in another call, so a transaction can have several events.
	events, excused := map[string][]*chain.Record{}, map[string]bool{}
	adopted := r.adopted()
	for i, log := range r.Logs {
		for _, in := range log.lostIntents() {
			excused[in.Transaction] = true
		}
		for sink, c := range log.Copies {
			if err := c.addEvents(events); err != nil {
				return fmt.Errorf("%s: %w", r.fileName(i, sink), err)
			}
		}
	}
	for _, c := range changes {
		if slices.Contains(bookkeeping, c.Event) {
			continue
		}
		if c.Event == failover {
			c.ID = failover
		}
		if err := r.checkChange(c, events[c.ID], excused[c.ID]); err != nil && adopted[c.ID] {
			r.Count("change-adopted")
		} else if err != nil {
			return fmt.Errorf("%s was applied as transaction %s, but %w", c.Event, c.ID, err)
		}
	}
	return nil
}

// adopted returns the transactions that a failover's record lists, and whose intent was withdrawn.
func (r *Run) adopted() map[string]bool {
	var lines []byte
	for _, log := range r.Logs {
		lines = append(lines, log.Excused()...)
		for _, c := range log.Copies {
			if c.isFile() {
				lines = append(append(lines, c.Lines...), '\n')
			}
		}
	}

	all := map[string]bool{}
	for _, record := range details[struct{ Transactions []string }](lines, "FailoverAdopted") {
		for _, id := range record.Transactions {
			all[id] = false
		}
	}
	if len(all) == 0 {
		return all
	}

	standing := intents(lines)
	for _, in := range details[intent](lines, "AuditIntent") {
		if _, listed := all[in.Transaction]; listed && !slices.Contains(standing, in) {
			all[in.Transaction] = true
		}
	}
	return all
}

func (r *Run) checkChange(c Change, events []*chain.Record, excused bool) error {
	err := errors.New("no file has its intent")
	for _, e := range events {
		switch code := kms.Code(e.ErrorCode); {
		case code != "" && code != kms.CodeOutcomeUnknown:
			err = fmt.Errorf("its event %s (%s) reports the failure %s", e.EventID, e.Name, code)
		case len(e.Name) == 0 || !namesCaller(e):
			return fmt.Errorf("its event %s (%s) lacks the caller or the operation", e.EventID, e.Name)
		case !r.namesResource(c, e):
			err = fmt.Errorf("its event %s (%s) does not name the resource", e.EventID, e.Name)
		case code == "":
			r.Count("change-found")
			return nil
		default:
			r.Count("change-outcome-unknown")
			return nil
		}
	}
	if !excused {
		return err
	}
	r.Count("change-excused")
	return nil
}

// namesCaller accepts an address for a ceremony, which key shares or the init token may authorize without an identity.
func namesCaller(e *chain.Record) bool {
	ceremonies := []string{"FailoverSite", "RestoreSnapshot", "CreateRootAccessKey"}
	return len(e.PrincipalID) > 0 || len(e.Address) > 0 && slices.Contains(ceremonies, string(e.Name))
}

func (r *Run) namesResource(c Change, e *chain.Record) bool {
	if names, known := r.Resources[string(e.Name)]; known {
		return slices.ContainsFunc(names, func(name string) bool {
			return bytes.HasSuffix(e.Resources[0].ARN, []byte(name)) ||
				bytes.HasSuffix(e.Resources[1].ARN, []byte(name))
		})
	}
	// Resealing encrypts many records again, and changes none of them.
	return len(e.Resources[0].ARN) > 0 || c.Event == "records.resealed" ||
		!slices.ContainsFunc(c.Kinds, func(k fsm.Kind) bool {
			return k == fsm.KindKey || k == fsm.KindSecret || k == fsm.KindObject
		})
}

// addEvents adds the event that a search of a file returns for each of its intents, by transaction.
func (c Copy) addEvents(events map[string][]*chain.Record) error {
	if !c.isFile() || len(c.Lines) == 0 {
		return nil
	}
	hits, err := search(c.Lines)
	if err != nil {
		return err
	}
	byID := map[string][]*chain.Record{}
	for _, hit := range hits {
		e := new(chain.Record)
		if e.Read(hit.Line) != nil || IsIntent(hit.Line) {
			return fmt.Errorf("a search returns %s", hit.Line)
		}
		byID[string(e.EventID)] = append(byID[string(e.EventID)], e)
	}
	for _, in := range intents(c.Lines) {
		if n := len(byID[in.Event]); n != 1 {
			return fmt.Errorf("a search returns the event %s of transaction %s %d times", in.Event, in.Transaction, n)
		}
		events[in.Transaction] = append(events[in.Transaction], byID[in.Event][0])
	}
	return nil
}

// search indexes a file, and returns all its events.
func search(lines []byte) (hits []index.Hit, err error) {
	dir, err := os.MkdirTemp("", "lockstep-audit-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	path := filepath.Join(dir, "audit.jsonl")
	if err := os.WriteFile(path, lines, 0o600); err != nil {
		return nil, err
	}
	x := index.Open(index.Options{Path: path})
	defer x.Close()
	for q := (index.Query{All: true, Limit: 50, Bytes: math.MaxInt32}); ; {
		page, err := x.Search(context.Background(), q)
		hits = append(hits, page.Hits...)
		if err != nil || page.More == nil {
			return hits, err
		}
		q.After = page.More
	}
}
