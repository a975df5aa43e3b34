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

// Table has all operations of a service. Each subject binds its own.
type Table struct {
	Handlers map[*kms.Operation]*Handler
	Parsers  map[string]FieldParser // of members by the names of their shapes
	Answers  map[uint64]answerer    // to questions of other members, by the numbers that these have between nodes of all releases
}

// NewTable returns a table that the subjects bind their operations in.
func NewTable() *Table {
	return &Table{Handlers: map[*kms.Operation]*Handler{}, Parsers: maps.Clone(takers), Answers: map[uint64]answerer{}}
}

// read reads the messages of all operations, once everything is bound.
func (t *Table) read() {
	for _, bound := range t.Handlers {
		for _, u := range slices.AppendSeq([]*Handler{bound}, maps.Values(bound.others)) {
			u.members = membersOf(u.message, func(shape string) FieldParser {
				if take := u.takers[shape]; take != nil {
					return take
				}
				return t.Parsers[shape]
			})
		}
	}
}

// Use is how one operation is served. Of Read, Change and act one is set.
type Handler struct {
	message reflect.Type              // of requests
	members []member                  // of the message
	takers  map[string]FieldParser    // of members that this operation takes in its own way
	others  map[reflect.Type]*Handler // for messages of other types
	// check refuses what is wrong with the request whatever the state and no rule on one member says. What it and the takers of
	// members note, the audit record shows: an allow-list, with no plaintext, ciphertext or secret on it.
	check func(*Request) error
	// Read authorizes, decides and answers on the request's view.
	Read func(*Request) (any, error)
	// Change authorizes and decides what to write on the request's view.
	Change func(*Request) (*Change, error)
	// replay authorizes and answers a change that an earlier request of the same id made.
	replay func(*Request, *Records) (any, error)
	// Authorize and act are for what is done by the cluster itself. act returns the index of what it
	// did, or 0.
	Authorize func(*Request) error
	act       func(context.Context, *Request) (answer any, index uint64, err error)

	urgent   bool // see Urgent
	lasting  bool // see Lasting
	fresh    bool // see Fresh
	itemized bool // see Itemized
	// First returns an *Unmade when what an alias names is made now that it is used first, else the refusal.
	First func(r *Request, alias string, refusal error) error

	// conditions are the condition keys that say what is asked for, beside the tags, which its member Tags has.
	conditions func(f *Facts, name string) (policy.Values, bool)
	within     func(message any, g *kms.Grant) bool // see Within
	// elements are the responseElements of the audit record; nil: the key's ARN of a change, and nothing of what changes nothing.
	elements func(r *Request, answer any) []audit.Pair
}

// Or binds the operation for another message than its own.
func (u *Handler) Or(other *Handler) {
	if u.others == nil {
		u.others = map[reflect.Type]*Handler{}
	}
	u.others[reflect.PointerTo(other.message)] = other
}

// Option is what is special to an operation.
type Option func(*Handler)

// Urgent is for operations that are done even without a quorum, and even if they cannot be recorded.
func Urgent(u *Handler) { u.urgent = true }

// Lasting is for answers that stay valid when the state changes, such as sessions. They are never made on a stale view.
func Lasting(u *Handler) { u.lasting = true }

// Fresh is for changes whose decision has side effects. Already the first decision is made on a view that is not older than the
// request.
func Fresh(u *Handler) { u.fresh = true }

// Takes binds the operation's own Taker for members of a shape.
func Takes(shape string, take FieldParser) Option {
	return func(u *Handler) {
		if u.takers == nil {
			u.takers = map[string]FieldParser{}
		}
		u.takers[shape] = take
	}
}

// Knows binds condition keys of the operation. Their names come in lower case.
func Conditions(conditions func(*Facts, string) (policy.Values, bool)) Option {
	return func(u *Handler) { u.conditions = conditions }
}

// Asks is Knows for condition keys that are read from the message.
func RequestConditions[Q any](conditions func(f *Facts, q *Q, name string) (policy.Values, bool)) Option {
	return Conditions(func(f *Facts, name string) (policy.Values, bool) {
		if q, ok := f.Message.(*Q); ok {
			return conditions(f, q, name)
		}
		return policy.Values{}, false
	})
}

// Has binds one condition key that is read from the message. It is absent when the value is empty.
func ConditionKey[Q any](key string, says func(*Q) string) Option {
	return RequestConditions(func(_ *Facts, q *Q, name string) (policy.Values, bool) { return When(name, key, says(q)) })
}

// Within is for the operation that passes a grant on. A grant allows it only for messages that stay within that grant.
func Within[Q any](within func(*Q, *kms.Grant) bool) Option {
	return func(u *Handler) {
		u.within = func(message any, g *kms.Grant) bool { return within(message.(*Q), g) }
	}
}

// Tells binds the responseElements: an allow-list, without secrets, tokens, ciphertexts and documents. Times are written as
// RFC 3339 has them.
func AuditResponse[A any](elements func(*Request, *A) []audit.Pair) Option {
	return func(u *Handler) {
		u.elements = func(r *Request, answer any) []audit.Pair { return elements(r, answer.(*A)) }
	}
}

func (u *Handler) with(options []Option) *Handler {
	for _, o := range options {
		o(u)
	}
	return u
}

// Reading binds an operation that answers from the view.
func Read[Q any](check func(*Request, *Q) error, read func(*Request, *Q) (any, error), options ...Option) *Handler {
	u := &Handler{
		message: reflect.TypeFor[Q](),
		check:   typed(check),
		Read:    func(r *Request) (any, error) { return read(r, r.Call.Request.(*Q)) },
	}
	return u.with(options)
}

// Changing binds an operation that proposes a transaction.
func Write[Q any](check func(*Request, *Q) error, decide func(*Request, *Q) (*Change, error), replay func(*Request, *Records) (any, error), options ...Option) *Handler {
	u := &Handler{
		message: reflect.TypeFor[Q](),
		check:   typed(check),
		Change:  func(r *Request) (*Change, error) { return decide(r, r.Call.Request.(*Q)) },
		replay:  replay,
	}
	return u.with(options)
}

// Replay makes the answer to a repeated change: find authorizes the request again and returns what the first one wrote, and answer
// describes that.
func Replay[T, Answer any](find func(*Request, *Records) (*T, error), answer func(*Request, *T) Answer) func(*Request, *Records) (any, error) {
	return func(r *Request, rs *Records) (any, error) {
		written, err := find(r, rs)
		if err != nil {
			return nil, err
		}
		return answer(r, written), nil
	}
}

// Nothing is the answer of Replay for a change with an empty answer.
func Nothing[T any](*Request, *T) *kms.Empty { return &kms.Empty{} }

// Acting binds an operation of the cluster.
func Admin[Q any](check func(*Request, *Q) error, act func(context.Context, *Request, *Q) (any, uint64, error), options ...Option) *Handler {
	u := &Handler{
		message:   reflect.TypeFor[Q](),
		check:     typed(check),
		Authorize: (*Request).AllowAll,
		act: func(ctx context.Context, r *Request) (any, uint64, error) {
			return act(ctx, r, r.Call.Request.(*Q))
		},
	}
	return u.with(options)
}

// typed refuses a request of another type, or with members that do not fit their tags. So check, and what runs after it, can rely on
// both. Rules between members are left to check, which may be nil.
func typed[Q any](check func(*Request, *Q) error) func(*Request) error {
	return func(r *Request) error {
		q, ok := r.Call.Request.(*Q)
		if !ok || q == nil {
			return kms.Errorf(kms.CodeInvalidRequest, "The request is not one of %s.", r.Op.Name)
		}
		var first error // all members are read, so that the audit record shows those that are right
		for i := range r.handler.members {
			m := &r.handler.members[i]
			if v := reflect.ValueOf(q).Elem().FieldByIndex(m.Index); m.Required || !v.IsZero() { // an empty one counts as not given
				if err := m.take(r, &m.Field, v); first == nil {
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

// OrElse returns a number of the request, or the default.
func OrElse(given *int, otherwise int) int {
	if given == nil {
		return otherwise
	}
	return *given
}
