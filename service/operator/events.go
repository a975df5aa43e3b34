package operator

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"reflect"
	"runtime"
	"slices"
	"strconv"
	"time"

	"github.com/lockstep-kms/lockstep/audit/index"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/fairqueue"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/paging"
	"github.com/lockstep-kms/lockstep/service/validate"
)

// Each node searches its own file, and the node that got the request merges the results. It also decides what the caller may see, by the
// caller's account, and asks the members for no more than that.

const (
	maxEvents     = 1000
	defaultEvents = 50
	// eventBytes bounds the lines of a page, but for the first one, and memberBytes those of one node's answer: a page is
	// held, and an answer stands in the link between nodes, as often as there are turns.
	eventBytes  = 2 << 20
	memberBytes = 512 << 10
	// eventTime is how long a node looks; a page that took longer is cut short, and the next one goes on from there. It is
	// less than the second for which members are waited.
	eventTime = 700 * time.Millisecond

	eventsAll     = 32 // look-ups that run or wait
	eventsAccount = 8  // of them from one account
)

// lookups bound how many look-ups run at a time, in all and for one account, since each costs every node disk and memory. Asking and
// answering have separate queues: in a common one, nodes could wait for each other's answers for ever.
type lookups struct {
	asking    *fairqueue.Queue // in the audit trails of all nodes
	answering *fairqueue.Queue // in this node's, for other members
}

func newLookups() *lookups {
	return &lookups{fairqueue.NewQueue(eventsRunning(), eventsAll, eventsAccount), fairqueue.NewQueue(eventsRunning(), eventsAll, eventsAccount)}
}

func eventsRunning() int { return max(2, runtime.GOMAXPROCS(0)) }

func tooManyEvents() error {
	return kms.Errorf(kms.CodeThrottled, "Too many look-ups in the audit trail are under way; try again later.").RetryIn(time.Second)
}

func (l *lookups) bind(all map[*kms.Operation]*gate.Handler) {
	all[kms.OpLookupEvents] = gate.Read(checkLookupEvents, l.lookUp)
	all[kms.OpDestructionStatus] = gate.Read(nil, l.destructionStatus)
}

// takeFilter reads a filter. Refusals name it as the query string does.
func takeFilter(r *gate.Request, m *validate.Field, v reflect.Value) error {
	if err := m.Shape.Refuse(reflect.TypeFor[kms.LookupEventsRequest]().FieldByIndex(m.Index).Tag.Get("query"), v.String()); err != nil {
		return err
	}
	r.Note(m.Name, v.String())
	return nil
}

func checkLookupEvents(r *gate.Request, q *kms.LookupEventsRequest) error {
	from, err := eventMilli("start_time", q.StartTime)
	if err != nil {
		return err
	}
	to, err := eventMilli("end_time", q.EndTime)
	if err != nil {
		return err
	}
	if q.StartTime != "" && q.EndTime != "" && to < from {
		return validate.Refusal("end_time", "not be before start_time")
	}
	if _, err := strconv.ParseBool(cmp.Or(q.ReadOnly, "true")); err != nil {
		return validate.Refusal("read_only", "be true or false")
	}
	if q.AccountID != "" {
		if err := validate.AccountID(q.AccountID); err != nil {
			return err
		}
	}
	if q.KeyID != "" {
		r.Key, err = kms.ParseKeyRef(q.KeyID)
	}
	return err
}

// eventMilli reads a time in ms since 1970, 0 when none is given. What a fraction of a millisecond says is left out.
func eventMilli(field, text string) (int64, error) {
	if text == "" {
		return 0, nil
	}
	t, err := time.Parse(time.RFC3339, text)
	if err != nil || t.UnixMilli() <= 0 {
		return 0, validate.Refusal(field, "be a time after 1970 as in RFC 3339, such as 2026-11-26T20:53:13Z")
	}
	return t.UnixMilli(), nil
}

// lookUp answers one page of the records that the caller may see.
func (l *lookups) lookUp(r *gate.Request, q *kms.LookupEventsRequest) (any, error) {
	if err := r.AllowAll(); err != nil {
		return nil, err
	}
	ask, err := eventsAskedFor(r, q)
	if err != nil {
		return nil, err
	}
	found, silent, err := l.find(r, ask)
	if err != nil {
		return nil, err
	}
	hits, next := mergeEvents(found, ask.Query.Limit, eventBytes)
	answer := &kms.LookupEventsAnswer{Events: make([]json.RawMessage, len(hits)), SilentNodes: silent}
	slices.SortStableFunc(hits, func(a, b index.Hit) int { return cmp.Compare(b.Time, a.Time) }) // calls that overlap
	for i, h := range hits {
		answer.Events[i] = h.Line
	}
	if next != nil {
		answer.NextMarker = paging.Marker(r, next.encode())
	}
	return answer, nil
}

// find searches the trails of all nodes, once it is the caller's turn.
func (l *lookups) find(r *gate.Request, ask *eventsQuestion) (found []eventsAnswer, silent int, err error) {
	if r.Trail() == nil {
		return nil, 0, kms.Errorf(kms.CodeUnsupported, "This node keeps its audit records in no file, so there is nothing to look in.")
	}
	leave, ok := l.asking.Wait(r.Ctx, r.Scope.Account)
	if !ok {
		return nil, 0, tooManyEvents()
	}
	defer leave()
	if err := r.CheckSealed(); err != nil { // sealed while it waited
		return nil, 0, err
	}
	return findEvents(r, ask)
}

// eventsAskedFor turns a request into the question to the members.
func eventsAskedFor(r *gate.Request, q *kms.LookupEventsRequest) (*eventsQuestion, error) {
	all, err := seesAllEvents(r)
	if err != nil {
		return nil, err
	}
	ask := &eventsQuestion{Account: r.Scope.Account, Query: index.Query{Principal: q.Principal, Event: q.EventName, Source: q.SourceIPAddress, Error: q.ErrorCode,
		RequestID: q.RequestID, EventID: q.EventID, Account: q.AccountID, Limit: cmp.Or(q.Limit, defaultEvents)}}
	if ask.Query.All = all; !all {
		ask.Query.Visible = r.Scope.Account
	}
	ask.Query.From, _ = eventMilli("", q.StartTime) // checked
	ask.Query.To, _ = eventMilli("", q.EndTime)
	if q.ReadOnly != "" {
		readOnly, _ := strconv.ParseBool(q.ReadOnly)
		ask.Query.ReadOnly = &readOnly
	}
	if q.KeyID != "" {
		if ask.Query.Key, err = eventKey(r, all); err != nil {
			return nil, err
		}
	}
	p, err := paging.Of(r, q.Marker, q.Limit, defaultEvents)
	if err != nil || q.Marker == "" {
		return ask, err
	}
	ask.After, err = decodePlace(p.After)
	return ask, err
}

// seesAllEvents reports whether the caller sees the records of all accounts, and not those of its own only.
func seesAllEvents(r *gate.Request) (bool, error) {
	if !r.Principal.Operator {
		return false, nil
	}
	err := r.AllowAction(kms.ActionReadAudit)
	if kms.CodeOf(err) == kms.CodeAccessDenied {
		return false, nil
	}
	return err == nil, err
}

// eventKey returns the ARN of the key in the request. The key may be deleted, but an alias has to exist. An alias of another account is
// resolved only for callers who see all records.
func eventKey(r *gate.Request, all bool) (string, error) {
	ref, s := r.Key, r.Scope
	if ref.Scope.Region != "" {
		s = ref.Scope
	}
	id := ref.ID
	if ref.Alias != "" {
		unknown := kms.Errorf(kms.CodeNotFound, "Alias %s is not found.", kms.ARN(r.Partition, s, ref.Alias))
		if !all && s.Account != r.Scope.Account {
			return "", unknown
		}
		alias, err := r.View.Alias(s, ref.Alias)
		if gate.NotFound(err, "") != err {
			return "", unknown
		}
		if err != nil {
			return "", err
		}
		id = alias.KeyID
	}
	return kms.ARN(r.Partition, s, "key/"+id), nil
}

// findEvents looks in this node's file while the others look in theirs. A node that cannot read all of its trail counts as silent,
// and what it found is shown.
func findEvents(r *gate.Request, q *eventsQuestion) (found []eventsAnswer, silent int, err error) {
	type own struct {
		answer eventsAnswer
		err    error
	}
	ownPart := make(chan own, 1)
	go func() {
		answer, err := answerEvents(r.Ctx, r.NodeName(), r.Trail(), q)
		ownPart <- own{answer, err}
	}()
	silent, err = gate.AskMembers(r, questionEvents, q, func(a eventsAnswer) bool {
		known := slices.ContainsFunc(found, func(b eventsAnswer) bool { return a.Node == b.Node })
		if known || a.Node == "" || a.Node == r.NodeName() {
			return false
		}
		hits := a.Page.Hits[:0]
		for _, h := range a.Page.Hits { // a node of an earlier release shows more than the caller may see
			if h.Line = q.Query.Show(h.Line); h.Line != nil {
				hits = append(hits, h)
			}
		}
		a.Page.Hits = hits
		found = append(found, a)
		return !a.Page.Partial
	})
	o := <-ownPart
	if o.answer.Page.Partial {
		silent++
	}
	if err == nil {
		err = o.err
	}
	return append(found, o.answer), silent, err
}

const questionEvents = 3

// eventsQuestion asks what a member finds in its own file. Its Query's bounds, and where it begins, are the member's to fill in.
type eventsQuestion struct {
	Query index.Query `cbor:"0,keyasint"`
	After *eventPlace `cbor:"1,keyasint,omitempty"` // where the page before ended
	// Account is the caller's, whose turn it is.
	Account string `cbor:"2,keyasint,omitempty"`
}

// eventsAnswer is what a node found.
type eventsAnswer struct {
	Node string     `cbor:"0,keyasint"`
	Page index.Page `cbor:"1,keyasint"`
}

// answerMember looks in this node's file for another member, when it is the caller's turn.
func (l *lookups) answerMember(ctx context.Context, s *gate.Gate, _ *catalog.View, q *eventsQuestion) (any, error) {
	leave, ok := l.answering.Wait(ctx, q.Account)
	if !ok {
		return nil, tooManyEvents()
	}
	defer leave()
	return answerEvents(ctx, s.NodeName, s.Trail, q)
}

// answerEvents looks in this node's file.
func answerEvents(ctx context.Context, node string, trail gate.Trail, q *eventsQuestion) (eventsAnswer, error) {
	if trail == nil {
		return eventsAnswer{}, kms.Errorf(kms.CodeUnsupported, "%s keeps its audit records in no file.", node)
	}
	ctx, cancel := context.WithTimeout(ctx, eventTime)
	defer cancel()
	query := q.Query
	query.Limit, query.Bytes = min(query.Limit, maxEvents), memberBytes
	if a := q.After; a != nil && a.Node == node {
		query.After = &a.Position
	} else if a != nil {
		query.After = &index.Position{Time: a.Position.Time, With: node > a.Node}
	}
	page, err := trail.Search(ctx, query)
	if err != nil {
		return eventsAnswer{}, kms.Errorf(kms.CodeUnavailable, "The audit trail of %s cannot be searched now: its index is being made, or its files cannot be read.", node).
			RetryIn(time.Second).WithCause(err)
	}
	return eventsAnswer{Node: node, Page: page}, nil
}

// eventPlace is a position among the records of all nodes: by time, the later first, then by node, then as the node has them.
type eventPlace struct {
	Node     string         `cbor:"0,keyasint"`
	Position index.Position `cbor:"1,keyasint"`
}

// compare is less than 0 when p comes before o.
func (p eventPlace) compare(o eventPlace) int {
	return cmp.Or(cmp.Compare(o.Position.Time, p.Position.Time), cmp.Compare(p.Node, o.Node))
}

// encode writes the place into a marker: time 8 | file 8 | offset 8 | node, integers big-endian.
func (p eventPlace) encode() string {
	b := binary.BigEndian.AppendUint64(nil, uint64(p.Position.Time))
	b = binary.BigEndian.AppendUint64(b, p.Position.File)
	b = binary.BigEndian.AppendUint64(b, uint64(p.Position.Offset))
	return string(append(b, p.Node...))
}

const placeSize = 24

// decodePlace reads what encode wrote. One that names no place of any trail does no harm: places are compared, no more.
func decodePlace(s string) (*eventPlace, error) {
	if len(s) <= placeSize || len(s) > placeSize+256 {
		return nil, paging.ErrMarker()
	}
	n := func(i int) uint64 { return binary.BigEndian.Uint64([]byte(s[i:])) }
	return &eventPlace{Node: s[placeSize:], Position: index.Position{Time: int64(n(0)), File: n(8), Offset: int64(n(16))}}, nil
}

// mergeEvents makes a page of what nodes found, and says where the next one begins; nil when there is none. Where a node
// stopped before it had looked at everything, the page ends: what other nodes have beyond may come after what that one
// has not found yet.
func mergeEvents(found []eventsAnswer, limit, bytes int) (hits []index.Hit, next *eventPlace) {
	size := 0
	for {
		best, at, stopped := -1, eventPlace{}, false
		for i := range found {
			f := &found[i]
			head := eventPlace{Node: f.Node}
			switch {
			case len(f.Page.Hits) > 0:
				head.Position = f.Page.Hits[0].At
			case f.Page.More != nil:
				head.Position = *f.Page.More
			default:
				continue
			}
			if best < 0 || head.compare(at) < 0 {
				best, at, stopped = i, head, len(f.Page.Hits) == 0
			}
		}
		if best < 0 {
			return hits, nil
		}
		if stopped {
			return hits, &at
		}
		hit := found[best].Page.Hits[0]
		if len(hits) == limit || len(hits) > 0 && size+len(hit.Line) > bytes {
			return hits, next
		}
		found[best].Page.Hits = found[best].Page.Hits[1:]
		hits, next, size = append(hits, hit), &at, size+len(hit.Line)
	}
}
