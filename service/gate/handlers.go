package gate

import (
	"context"
	"maps"
	"reflect"
	"slices"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/kms"
)

// Table holds the handlers of all operations of a service. Each package of operations registers its own handlers.
type Table struct {
	Handlers map[*kms.Operation]*Handler
	Parsers  map[string]FieldParser // field parsers by shape name
	// QuestionHandlers holds the handlers for the questions that other members send with AskMembers. The map key is a
	// number that identifies the kind of question. The numbers must be the same in all releases.
	QuestionHandlers map[uint64]questionHandler
	// DialectKeys lists the condition keys, in lower case, that only a call's Dialect supplies. They are absent from
	// other calls, even if a token has a claim of the same name.
	DialectKeys []string
}

// NewTable returns a table in which packages can register their operations.
func NewTable() *Table {
	return &Table{Handlers: map[*kms.Operation]*Handler{}, Parsers: maps.Clone(commonParsers),
		QuestionHandlers: map[uint64]questionHandler{}}
}

// prepareFields finds the fields and field parsers of every operation's message. It runs once, after all handlers are
// registered.
func (t *Table) prepareFields() {
	for _, bound := range t.Handlers {
		for _, u := range slices.AppendSeq([]*Handler{bound}, maps.Values(bound.alternates)) {
			u.fields = fieldsOf(u.message, func(shape string) FieldParser {
				if take := u.fieldParsers[shape]; take != nil {
					return take
				}
				return t.Parsers[shape]
			})
		}
	}
}

// Handler describes how one operation is served. Exactly one of Read, Change and act is set, except by ReadOrWrite.
type Handler struct {
	message      reflect.Type              // type of the request message
	fields       []messageField            // fields of the message
	fieldParsers map[string]FieldParser    // field parsers that override the table's for this operation
	alternates   map[reflect.Type]*Handler // handlers for other message types of the same operation
	// check validates the request message without reading the stored state. The audit record shows only the parameters
	// that this function and the field parsers add to it. They must never add plaintexts, ciphertexts or secrets.
	check func(*Request) error
	// Read authorizes the request and computes the response from the request's view.
	Read func(*Request) (any, error)
	// Change authorizes the request and decides what to write, based on the request's view.
	Change func(*Request) (*Change, error)
	// replay serves a change that is retried with the same idempotency key. It authorizes the caller again and rebuilds
	// the response of the first request.
	replay func(*Request, *Records) (any, error)
	// Authorize and act serve operations on the cluster itself. act returns the log index of its change, or 0.
	Authorize func(*Request) error
	act       func(context.Context, *Request) (answer any, index uint64, err error)

	urgent      bool // see Urgent
	lasting     bool // see Lasting
	whileCutOff bool // see WhileCutOff
	fresh       bool // see Fresh
	grows       bool // see Grows
	itemized    bool // see Itemized
	countsUse   bool // see CountsUse
	recovers    bool // see Recovers
	prepares    bool // see Prepares

	wait WaitMode // see Awaited
	// OnMissingAlias is called when the request names an alias that does not exist. It returns a *NeedsCreate if the
	// alias and its key should be created now. Otherwise it returns the refusal that it was given.
	OnMissingAlias func(r *Request, alias string, refusal error) error
	// NoteSubject adds the resource that a request names to the audit record, if an authenticated call fails before
	// it has one. The request may be invalid or nil.
	NoteSubject func(*Request)

	irreplaceable bool                         // see Table.Irreplaceable
	afterChange   func(r *Request, answer any) // see Table.Irreplaceable

	// conditions resolves the condition keys that describe the request. Tag condition keys are not included, because
	// they come from the message's Tags field.
	conditions  func(f *Facts, name string) (policy.Values, bool)
	withinGrant func(message any, g *kms.Grant) bool // see WithinGrant
	// auditResponse returns the responseElements of the audit record. If it is nil, a change records the key's ARN and
	// other operations record nothing.
	auditResponse func(r *Request, answer any) []audit.Pair
}

// AddAlternate adds a handler that serves the same operation for a different message type.
func (u *Handler) AddAlternate(other *Handler) {
	if u.alternates == nil {
		u.alternates = map[reflect.Type]*Handler{}
	}
	u.alternates[reflect.PointerTo(other.message)] = other
}

// Option configures a Handler.
type Option func(*Handler)

// Urgent marks an operation that runs even without a quorum, and even if it cannot be audited.
func Urgent(u *Handler) { u.urgent = true }

// Lasting marks an operation whose response stays usable after the state changes, such as the credentials of a session.
// The gate catches up with the leader before it serves such an operation, even if Call.AllowStale is set. Only a node
// that is cut off does not; see Request.ValidUntil.
func Lasting(u *Handler) { u.lasting = true }

// Awaited marks a change that revokes nothing, but that callers expect on every node once it has succeeded. Its default
// is WaitPresent.
func Awaited(u *Handler) { u.wait = WaitPresent }

// WhileCutOff marks an operation that a node serves on its lease if it has a site and cannot reach the leader.
func WhileCutOff(u *Handler) { u.whileCutOff = true }

// CountsUse marks the change that takes one use of a counted token, and so comes before Dialect.CountedUse.
func CountsUse(u *Handler) { u.countsUse = true }

// Recovers marks a merge or restore, which does not wait indefinitely for nodes that were left behind.
func Recovers(u *Handler) { u.recovers = true }

// Prepares marks an operation that changes nothing until a later call uses its result, so its intent is not synced.
func Prepares(u *Handler) { u.prepares = true }

// Fresh marks a change whose handler has side effects that no guard takes back, such as fetching key shares. The gate
// catches up with the leader before it runs such a handler.
func Fresh(u *Handler) { u.fresh = true }

// Grows marks a change that can add much to the stored data. A node refuses it while it has no spare memory, because
// every node keeps the data in memory and could not even be unsealed with too much of it.
func Grows(u *Handler) { u.grows = true }

// WithFieldParser overrides a FieldParser for one operation. It applies to the fields whose `is` struct tag names
// shape.
func WithFieldParser(shape string, take FieldParser) Option {
	return func(u *Handler) {
		if u.fieldParsers == nil {
			u.fieldParsers = map[string]FieldParser{}
		}
		u.fieldParsers[shape] = take
	}
}

// Conditions sets the function that resolves the operation's condition keys. The function receives key names in lower
// case.
func Conditions(conditions func(*Facts, string) (policy.Values, bool)) Option {
	return func(u *Handler) { u.conditions = conditions }
}

// RequestConditions is like Conditions, for condition keys that are read from the request message.
func RequestConditions[Q any](conditions func(f *Facts, q *Q, name string) (policy.Values, bool)) Option {
	return Conditions(func(f *Facts, name string) (policy.Values, bool) {
		if q, ok := f.Message.(*Q); ok {
			return conditions(f, q, name)
		}
		return policy.Values{}, false
	})
}

// ConditionKey defines a single condition key that is read from the request message. The key is absent if its value is
// empty.
func ConditionKey[Q any](key string, says func(*Q) string) Option {
	return RequestConditions(func(_ *Facts, q *Q, name string) (policy.Values, bool) {
		return When(name, key, says(q))
	})
}

// WithinGrant is an option for CreateGrant, which a grantee may call to pass its permissions on. An existing grant
// authorizes such a request only if the new grant allows no more than the existing one. The given function reports
// whether that is so.
func WithinGrant[Q any](within func(*Q, *kms.Grant) bool) Option {
	return func(u *Handler) {
		u.withinGrant = func(message any, g *kms.Grant) bool { return within(message.(*Q), g) }
	}
}

// AuditResponse sets the function that returns the responseElements of the audit record. The function is an allow-list
// and must leave out secrets, tokens, ciphertexts and documents. Times are written in RFC 3339 format.
func AuditResponse[A any](elements func(*Request, *A) []audit.Pair) Option {
	return func(u *Handler) {
		u.auditResponse = func(r *Request, answer any) []audit.Pair { return elements(r, answer.(*A)) }
	}
}

func (u *Handler) with(options []Option) *Handler {
	for _, o := range options {
		o(u)
	}
	return u
}

// Read returns the handler of an operation that changes nothing. The function check, which may be nil, validates the
// request message. The function read authorizes the request and computes the response.
func Read[Q any](check func(*Request, *Q) error, read func(*Request, *Q) (any, error), options ...Option) *Handler {
	u := &Handler{
		message: reflect.TypeFor[Q](),
		check:   typedCheck(check),
		Read:    func(r *Request) (any, error) { return read(r, r.Call.Request.(*Q)) },
	}
	return u.with(options)
}

// Write returns the handler of an operation that changes the state. The function check, which may be nil, validates the
// request message. The function decide authorizes the request and returns what to write. The function replay responds
// to a retry with the same idempotency key.
func Write[Q any](check func(*Request, *Q) error, decide func(*Request, *Q) (*Change, error),
	replay func(*Request, *Records) (any, error), options ...Option) *Handler {
	u := &Handler{
		message: reflect.TypeFor[Q](),
		check:   typedCheck(check),
		Change:  func(r *Request) (*Change, error) { return decide(r, r.Call.Request.(*Q)) },
		replay:  replay,
	}
	return u.with(options)
}

// ReadOrWrite returns the handler of an operation that writes only in some states, such as a login. It is served as a
// read, and starts over as a change if decide returns writes. Its door must send no idempotency key.
func ReadOrWrite[Q any](check func(*Request, *Q) error, decide func(*Request, *Q) (*Change, error),
	options ...Option) *Handler {
	u := Write(check, decide, nil, options...)
	u.Read = func(r *Request) (any, error) {
		c, err := u.Change(r)
		if err != nil {
			return nil, err
		}
		if len(c.Writes) > 0 {
			return c, nil
		}
		return c.Answer, nil
	}
	return u
}

// Replay returns a function that builds the response to a retried change. The function find authorizes the request
// again and returns the record that the first request wrote. The function answer turns that record into the response.
func Replay[T, Answer any](find func(*Request, *Records) (*T, error), answer func(*Request, *T) Answer) func(*Request, *Records) (any, error) {
	return func(r *Request, rs *Records) (any, error) {
		written, err := find(r, rs)
		if err != nil {
			return nil, err
		}
		return answer(r, written), nil
	}
}

// EmptyResponse is the response function to pass to Replay for a change that returns no data.
func EmptyResponse[T any](*Request, *T) *kms.Empty { return &kms.Empty{} }

// Admin returns the handler of an operation on the cluster itself.
func Admin[Q any](check func(*Request, *Q) error, act func(context.Context, *Request, *Q) (any, uint64, error),
	options ...Option) *Handler {
	u := &Handler{
		message:   reflect.TypeFor[Q](),
		check:     typedCheck(check),
		Authorize: (*Request).AllowOperation,
		act: func(ctx context.Context, r *Request) (any, uint64, error) {
			return act(ctx, r, r.Call.Request.(*Q))
		},
	}
	return u.with(options)
}

// typedCheck returns a function that validates a request in three steps. It checks that the message has type *Q, parses
// each field according to its struct tag, and finally calls check for the rules that span several fields. check may be
// nil.
func typedCheck[Q any](check func(*Request, *Q) error) func(*Request) error {
	return func(r *Request) error {
		q, ok := r.Call.Request.(*Q)
		if !ok || q == nil {
			return kms.Errorf(kms.CodeInvalidRequest, "The request type does not match the operation %s.", r.Op.Name)
		}
		var first error // Parse every field even after an error, so that the audit record shows the valid fields.
		for i := range r.handler.fields {
			m := &r.handler.fields[i]
			if v := reflect.ValueOf(q).Elem().FieldByIndex(m.Index); !m.Omitted(v) {
				if err := m.parse(r, &m.Field, v); first == nil {
					first = err
				}
			}
		}
		if first != nil || check == nil {
			return first
		}
		return check(r, q)
	}
}

// OrElse dereferences its first argument, or returns the second if the first is nil.
func OrElse(given *int, otherwise int) int {
	if given == nil {
		return otherwise
	}
	return *given
}
