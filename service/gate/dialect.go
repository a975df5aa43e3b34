package gate

import (
	"context"

	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

// Dialect holds the rules that an API adds to a call because they depend on stored state, which a door cannot read. The
// gate consults it in every attempt, in the order of the methods. It reads the attempt's view, so a change guards those
// reads like its own.
type Dialect interface {
	// LoginAccount returns the account in which to look up a client certificate, or "" to keep Call.Auth.Account.
	LoginAccount(*catalog.View) (string, error)
	// CountedUse reports whether the door has taken one use of the caller's token for this request.
	CountedUse() bool
	// Resolve runs after authentication. It returns a route if the request means another operation in the caller's
	// account, and otherwise nil. It may return a route only once for a call.
	Resolve(*Request) (*Route, error)
	// Check runs after validation, and its error takes precedence over a validation error.
	Check(*Request) error
	// Condition returns the value of one of Table.DialectKeys.
	Condition(f *Facts, name string) (policy.Values, bool)
}

// Route replaces the fields of a Call that depend on its operation.
type Route struct {
	Operation  *kms.Operation
	Request    any
	Malformed  error
	AllowStale bool
	Wait       WaitMode
}

// errRerouted ends the attempt in which a dialect returned a route. A caller sees it only if the dialect is faulty.
var errRerouted error = kms.Errorf(kms.CodeInternal, "The requested operation could not be determined.")

// resolveOperation asks the dialect for a route. Once there is one, every attempt of the original operation fails.
func (r *Request) resolveOperation() (err error) {
	if d := r.Call.Dialect; d != nil && r.route == nil {
		r.route, err = d.Resolve(r)
	}
	if r.route != nil {
		return errRerouted
	}
	return err
}

// runRoute serves the call as the operation that its dialect resolved. That operation may need a more recent view, so
// nothing of the earlier decision is kept.
func (r *Request) runRoute(ctx context.Context) (any, error) {
	to := r.route
	if r.applied || r.gate.Handlers[to.Operation] == nil {
		return nil, errRerouted
	}
	r.generatedMaterial.Wipe()
	r.Release()
	c := r.Call
	c.Operation = to.Operation
	c.Request = to.Request
	c.Malformed = to.Malformed
	c.AllowStale = to.AllowStale
	c.Wait = to.Wait
	fresh := r.gate.newRequest(ctx, c)
	fresh.started = r.started
	fresh.traceID = r.traceID
	*r = *fresh
	r.bind(to.Operation)
	return r.run(ctx)
}
