package operator

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/audit/index"
	"github.com/lockstep-kms/lockstep/internal/fairqueue"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/paging"
	"github.com/lockstep-kms/lockstep/service/validate"
)

// In a lookup, each node searches its own audit file, and the node that received the request merges the results. The
// caller's account determines which records the caller may see, and the other members are asked only for those records.

const (
	maxEvents     = 1000
	defaultEvents = 50
	// maxPageBytes limits the total size of the lines in a page, except that the first line is always included.
	// maxNodeBytes limits the lines in one node's response. The limits matter because every concurrent lookup holds a
	// page in memory and sends responses over the links between nodes.
	maxPageBytes = 2 << 20
	maxNodeBytes = 512 << 10
	// searchTimeout limits how long a node searches. A search that takes longer returns a short page, and the next page
	// continues from there. The timeout must be less than one second, which is how long the asking node waits for a
	// response.
	searchTimeout = 700 * time.Millisecond
)

func (c controls) eventHandlers(all map[*kms.Operation]*gate.Handler) {
	all[kms.OpLookupEvents] = gate.Read(checkLookupEvents, c.lookUp)
	all[kms.OpLookupEvents].AddAlternate(gate.Read(nil, c.lookUpAsCloudTrail))
	all[kms.OpDestructionStatus] = gate.Read(nil, c.destructionStatus)
}

// parseFilter validates a filter field of a LookupEvents request and adds it to the audit record. Errors use the
// filter's name in the query string.
func parseFilter(r *gate.Request, m *validate.Field, v reflect.Value) error {
	if err := m.Shape.CheckText(reflect.TypeFor[kms.LookupEventsRequest]().FieldByIndex(m.Index).Tag.Get("query"),
		v.String()); err != nil {
		return err
	}
	r.Note(m.Name, v.String())
	return nil
}

func checkLookupEvents(r *gate.Request, q *kms.LookupEventsRequest) error {
	from, err := parseEventTime("start_time", q.StartTime)
	if err != nil {
		return err
	}
	to, err := parseEventTime("end_time", q.EndTime)
	if err != nil {
		return err
	}
	if q.StartTime != "" && q.EndTime != "" && to < from {
		return validate.Refusal("end_time", "not be before start_time")
	}
	if _, err := strconv.ParseBool(cmp.Or(q.ReadOnly, "true")); err != nil {
		return validate.Refusal("read_only", "be true or false")
	}
	if _, err := strconv.ParseBool(cmp.Or(q.Failed, "true")); err != nil {
		return validate.Refusal("failed", "be true or false")
	}
	if q.AccountID != "" {
		if err := validate.AccountID(q.AccountID); err != nil {
			return err
		}
	}
	if q.KeyID != "" && q.Resource != "" {
		return validate.Refusal("resource", "not be combined with key")
	}
	if q.KeyID != "" && !strings.HasPrefix(q.KeyID, kms.KeyStorePrefix) && !isObjectARN(r, q.KeyID) {
		r.Key, err = kms.ParseKeyRef(q.KeyID)
	}
	return err
}

// parseEventTime parses an RFC 3339 time into Unix milliseconds, dropping fractions of a millisecond. It returns 0 if
// text is empty.
func parseEventTime(field, text string) (int64, error) {
	if text == "" {
		return 0, nil
	}
	t, err := time.Parse(time.RFC3339, text)
	if err != nil || t.UnixMilli() <= 0 {
		return 0, validate.Refusal(field, "be a time after 1970 in RFC 3339 format, such as 2026-11-26T20:53:13Z")
	}
	return t.UnixMilli(), nil
}

// lookUp returns one page of the audit records that the caller may see.
func (c controls) lookUp(r *gate.Request, q *kms.LookupEventsRequest) (any, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	ask, err := newEventsQuestion(r, q)
	if err != nil {
		return nil, err
	}
	var resource *kms.AuditResource
	if q.Resource != "" {
		if resource, err = c.resolveResource(r, ask, q.Resource); err != nil {
			return nil, err
		}
	} else if ask.Query.Key != "" {
		resource = meaningOf(r, ask.Query.Key, ask.Query.All).describe(r, ask.Query.All)
	}
	unasked, err := c.addSubjects(r, ask, q.UserName)
	if err != nil {
		return nil, err
	}
	ask.Query.Cover = q.Marker == ""
	found, silent, err := c.searchTrails(r, ask)
	if err != nil {
		return nil, err
	}
	silent = max(silent, unasked)
	hits, next := pageOfEvents(found, ask.Query.Limit)
	answer := &kms.LookupEventsAnswer{Events: make([]json.RawMessage, len(hits)), SilentNodes: silent,
		Resource: resource, OwnAccountOnly: !ask.Query.All}
	for _, a := range found {
		if a.Page.Partial {
			answer.UnreadableNodes = append(answer.UnreadableNodes, a.Node)
		}
	}
	slices.Sort(answer.UnreadableNodes)
	if ask.Query.Cover {
		answer.Coverage = coverage(r, &ask.Query, found, silent)
	}
	for i, h := range hits {
		answer.Events[i] = h.Line
	}
	if next != nil {
		answer.NextMarker = paging.Marker(r, next.encode())
	}
	return answer, nil
}

// addSubjects extends a search by name to the subjects that last used the name, because not all their tokens carry it.
func (c controls) addSubjects(r *gate.Request, ask *eventsQuestion, name string) (silent int, err error) {
	if name = strings.ToLower(name); name == "" {
		return 0, nil
	}
	q, a := &ask.Query, ask.Query.Attributes
	found, silent, err := c.searchTrails(r, &eventsQuestion{Account: ask.Account,
		Query: index.Query{Principal: name, Account: q.Account, Visible: q.Visible, All: q.All, Limit: defaultEvents}})
	for _, node := range found {
		for _, h := range node.Page.Hits {
			s, _ := index.Summarize(h.Line) // An unreadable record has no origin.
			if o := s.UserIdentity.Origin; o.Name == name && !slices.Contains(a.OrSubjects, o.Subject) {
				a.OrSubjects = append(a.OrSubjects, o.Subject)
			}
		}
	}
	return silent, err
}

// pageOfEvents returns a page of the nodes' results, newest first, and the position of the next page, if any.
func pageOfEvents(found []eventsAnswer, limit int) ([]index.Hit, *eventPosition) {
	hits, next := mergeEvents(found, limit, maxPageBytes)
	// Sort by time, because a node may have written the records of concurrent calls in a different order.
	slices.SortStableFunc(hits, func(a, b index.Hit) int { return cmp.Compare(b.Time, a.Time) })
	return hits, next
}

// searchTrails waits for the caller's turn in the queue, and then searches the trails of all nodes.
func (c controls) searchTrails(r *gate.Request, ask *eventsQuestion) (found []eventsAnswer, silent int, err error) {
	if c.Trail == nil {
		return nil, 0, kms.Errorf(kms.CodeUnsupported, "This node has no audit file to search.")
	}
	if err := r.AwaitSearch(); err != nil { // Further searches of the request use the same turn.
		return nil, 0, err
	}
	return c.findEvents(r, ask)
}

// newEventsQuestion converts a request into the question that is sent to the members.
func newEventsQuestion(r *gate.Request, q *kms.LookupEventsRequest) (*eventsQuestion, error) {
	all, err := seesAllEvents(r)
	if err != nil {
		return nil, err
	}
	ask := &eventsQuestion{Account: r.Scope.Account, Query: index.Query{Principal: q.Principal, Event: q.EventName, Source: q.SourceIPAddress, Error: q.ErrorCode,
		RequestID: q.RequestID, EventID: q.EventID, Account: q.AccountID, Limit: cmp.Or(q.Limit, defaultEvents)}}
	if ask.Query.All = all; !all {
		ask.Query.Visible = r.Scope.Account
	}
	ask.Query.From, _ = parseEventTime("", q.StartTime) // already validated
	ask.Query.To, _ = parseEventTime("", q.EndTime)
	if q.ReadOnly != "" {
		readOnly, _ := strconv.ParseBool(q.ReadOnly)
		ask.Query.ReadOnly = &readOnly
	}
	if failed, err := strconv.ParseBool(q.Failed); err == nil {
		ask.Query.Failed, ask.Query.Succeeded = failed, !failed
	}
	if strings.HasPrefix(q.KeyID, kms.KeyStorePrefix) || isObjectARN(r, q.KeyID) || isObjectID(r, q.KeyID) {
		ask.Query.Attributes = &index.Attributes{ResourceName: strings.TrimPrefix(q.KeyID, "arn:")}
	} else if q.KeyID != "" {
		if ask.Query.Key, err = eventKeyARN(r, all); err != nil {
			return nil, err
		}
	}
	if q.UserName != "" {
		ask.Query.Attributes = cmp.Or(ask.Query.Attributes, &index.Attributes{})
		ask.Query.Attributes.Username = q.UserName
		ask.Query.Attributes.OrOrigin = true
	}
	p, err := paging.Of(r, q.Marker, q.Limit, defaultEvents)
	if err != nil || q.Marker == "" {
		return ask, err
	}
	ask.After, err = decodeEventPosition(p.After)
	return ask, err
}

func isObjectARN(r *gate.Request, name string) bool {
	return strings.HasPrefix(name, "arn:"+r.Partition+":kmip::")
}

// isObjectID tells a KMIP object's id from a key's, which has the same form. An erased object may need its ARN.
func isObjectID(r *gate.Request, id string) bool {
	ref := r.View.IDs().Object(r.Scope.Account, id)
	_, stored := r.View.State().Get(ref.Kind, ref.ID)
	return stored
}

// seesAllEvents reports whether the caller may see the records of all accounts, not only of its own account.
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

// eventKeyARN returns the ARN of the key in the request. A key ID may refer to a deleted key, but an alias must exist.
// An alias of another account is resolved only for callers who see all records.
func eventKeyARN(r *gate.Request, all bool) (string, error) {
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

// findEvents searches this node's trail while the other members search theirs. silent is the number of nodes that did
// not respond or could not read all of their trail. The records that such a node did find are still returned.
func (c controls) findEvents(r *gate.Request, q *eventsQuestion) (found []eventsAnswer, silent int, err error) {
	type own struct {
		answer eventsAnswer
		err    error
	}
	ownPart := make(chan own, 1)
	go func() {
		answer, err := searchOwnTrail(r.Ctx, r.NodeName(), c.Trail, q)
		ownPart <- own{answer, err}
	}()
	silent, err = gate.AskMembers(r, questionEvents, q, func(a eventsAnswer) bool {
		known := slices.ContainsFunc(found, func(b eventsAnswer) bool { return a.Node == b.Node })
		if known || a.Node == "" || a.Node == r.NodeName() {
			return false
		}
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

// questionEvents is the message type of eventsQuestion. See gate.AskMembers.
const questionEvents = 3

// eventsQuestion asks a member to search its own audit file. The member fills in the size limits and the start position
// of Query.
type eventsQuestion struct {
	Query index.Query    `cbor:"0,keyasint"`
	After *eventPosition `cbor:"1,keyasint,omitempty"` // where the previous page ended
	// Account is the caller's account. The member queues the search under this account.
	Account string `cbor:"2,keyasint,omitempty"`
}

// eventsAnswer is the search result of one node.
type eventsAnswer struct {
	Node string     `cbor:"0,keyasint"`
	Page index.Page `cbor:"1,keyasint"`
}

// peerSearches queues the searches that this node runs for other members. If they shared the gate's queue, two nodes
// could fill their queues and then wait for each other forever.
type peerSearches struct {
	turns *fairqueue.Set
	*Parts
}

// handleEventsQuestion searches this node's audit file for another member, after waiting for the caller's turn in the
// queue.
func (p peerSearches) handleEventsQuestion(ctx context.Context, s *gate.Gate, _ *catalog.View,
	q *eventsQuestion) (any, error) {
	turn := p.turns.Join(q.Account, "", gate.MaxSearches)
	if turn == nil {
		return nil, gate.ErrTooManySearches()
	}
	defer turn.End(ctx)

	select {
	case <-turn.Ready():
		return searchOwnTrail(ctx, s.NodeName, p.Trail, q)
	case <-ctx.Done():
		return nil, gate.ErrTooManySearches()
	}
}

// searchOwnTrail searches this node's audit file.
func searchOwnTrail(ctx context.Context, node string, trail Trail, q *eventsQuestion) (eventsAnswer, error) {
	if trail == nil {
		return eventsAnswer{}, kms.Errorf(kms.CodeUnsupported, "Node %s has no audit file.", node)
	}
	ctx, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()
	query := q.Query
	query.Limit, query.Bytes = min(query.Limit, maxEvents), maxNodeBytes
	if a := q.After; a != nil && a.Node == node {
		query.After = &a.Position
	} else if a != nil {
		query.After = &index.Position{Time: a.Position.Time, With: node > a.Node}
	}
	page, err := trail.Search(ctx, query)
	if err != nil {
		return eventsAnswer{}, kms.Errorf(kms.CodeUnavailable,
			"The audit log of node %s cannot be searched now: its index is being built, or its files "+
				"cannot be read.", node).
			RetryIn(time.Second).WithCause(err)
	}
	return eventsAnswer{Node: node, Page: page}, nil
}

// eventPosition is a position among the records of all nodes. Records are ordered by time (newest first), then by node,
// then by their order on the node.
type eventPosition struct {
	Node     string         `cbor:"0,keyasint"`
	Position index.Position `cbor:"1,keyasint"`
}

// compare returns a negative number if p comes before o.
func (p eventPosition) compare(o eventPosition) int {
	return cmp.Or(cmp.Compare(o.Position.Time, p.Position.Time), cmp.Compare(p.Node, o.Node))
}

// encode encodes the position for a page marker: time 8 | file 8 | offset 8 | node, with big-endian integers.
func (p eventPosition) encode() string {
	b := binary.BigEndian.AppendUint64(nil, uint64(p.Position.Time))
	b = binary.BigEndian.AppendUint64(b, p.Position.File)
	b = binary.BigEndian.AppendUint64(b, uint64(p.Position.Offset))
	return string(append(b, p.Node...))
}

const positionFixedSize = 24

// decodeEventPosition parses the output of eventPosition.encode. It does not check that the position exists in a trail.
// That is safe, because positions are used only in comparisons.
func decodeEventPosition(s string) (*eventPosition, error) {
	if len(s) <= positionFixedSize || len(s) > positionFixedSize+256 {
		return nil, paging.ErrMarker()
	}
	n := func(i int) uint64 { return binary.BigEndian.Uint64([]byte(s[i:])) }
	return &eventPosition{Node: s[positionFixedSize:], Position: index.Position{Time: int64(n(0)), File: n(8),
		Offset: int64(n(16))}}, nil
}

// mergeEvents merges the nodes' results into a page. It also returns the position where the following page begins, or
// nil after the last page. A node may have stopped its search early. The page then ends where that node stopped,
// because the part that it did not search may hold the records that come next.
func mergeEvents(found []eventsAnswer, limit, bytes int) (hits []index.Hit, next *eventPosition) {
	size := 0
	for {
		best, at, stopped := -1, eventPosition{}, false
		for i := range found {
			f := &found[i]
			head := eventPosition{Node: f.Node}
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
