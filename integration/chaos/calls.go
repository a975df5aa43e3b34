package chaos

import (
	"context"
	"crypto/rand"
	"errors"
	mathrand "math/rand/v2"
	"net"
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/chaos/check"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/transport"
)

const callTimeout = 5 * time.Second // timeout of one call

// identity is an access key, with a client for each node. The clients never retry by themselves.
type identity struct {
	id, secret string
	clients    []*client.Client
}

func (i *identity) clientFor(n *node) *client.Client { return i.clients[n.index] }

func (r *run) identity(id, secret string) *identity {
	i := &identity{id: id, secret: secret}
	for _, n := range r.nodes {
		i.clients = append(i.clients, r.connect(n, id, secret))
	}
	return i
}

func (r *run) connect(n *node, id, secret string) *client.Client {
	c, err := client.New(client.Config{Addrs: []string{n.api}, AccessKeyID: id, SecretAccessKey: secret, HTTP: r.http,
		Attempts: 1, Timeout: callTimeout})
	if err != nil {
		panic(err) // The world's address is not a URL.
	}
	return c
}

// pickHealthyNode picks a node as a load balancer would, based on the node's last health report.
func (r *run) pickHealthyNode(rng *mathrand.Rand) *node {
	all := r.members()
	rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all[max(0, slices.IndexFunc(all, func(n *node) bool { h := n.health.Load(); return h != nil && h.CanWrite }))]
}

// codeOf returns the code of a node's error response, or "".
func codeOf(err error) kms.Code {
	if e, ok := errors.AsType[*kms.Error](err); ok && e.Reason != "response_lost" { // The client adds that one.
		return e.Code
	}
	return ""
}

// outcome classifies the result of a call. For an error code that is not listed here, the API promises that the call
// had no effect and never will. Such a call counts as Failed, and package check verifies the promise.
func outcome(err error) check.Outcome {
	if err == nil {
		return check.Done
	}
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "dial" {
		return check.Failed
	}
	switch codeOf(err) {
	case "", kms.CodeOutcomeUnknown, kms.CodeInternal, kms.CodeAuditBlocked:
		return check.Unknown
	case kms.CodeNotFound, kms.CodeAlreadyExists, kms.CodeKeyDisabled, kms.CodeAccessDenied, kms.CodeUnauthenticated,
		kms.CodeInvalidCiphertext, kms.CodeInvalidSignature:
		return check.Refused
	}
	return check.Failed
}

// isFinal reports whether a call succeeded, or was rejected for a reason that a retry would not change.
func isFinal(err error) bool {
	return err == nil || outcome(err) == check.Refused || slices.Contains(finalCodes, codeOf(err))
}

// finalCodes lists the errors that a retry would not change, beside those that count as check.Refused.
var finalCodes = []kms.Code{kms.CodeInvalidState, kms.CodeValidation, kms.CodeExpiredImportToken,
	kms.CodeInvalidImportToken}

// postAuthCodes lists the error codes that a well-formed call can get only after authentication.
var postAuthCodes = []kms.Code{kms.CodeOutcomeUnknown, kms.CodeConflict, kms.CodeLimitExceeded,
	kms.CodeInvalidState, kms.CodeValidation}

// recordResponse adds a node's response to the history, so that package check can look for its audit record. It leaves
// out a response with CodeAuditBlocked, which cannot have an audit record.
func (r *run) recordResponse(n *node, begin time.Duration, requestID string, err error) {
	if err != nil {
		r.tracef("%s, asked at %.4f: %v", n.name, begin.Seconds(), err)
	}
	how, code := outcome(err), codeOf(err)
	known := how == check.Done || how == check.Refused && code != kms.CodeUnauthenticated ||
		slices.Contains(postAuthCodes, code)
	r.withLock(func(h *check.History) {
		if r.hasSites() && isOutage(err) {
			h.Outages = append(h.Outages, check.Attempt{Node: n.name, Begin: begin, End: r.now(), Error: err.Error()})
		}
		if code == kms.CodeInternal {
			h.InternalError = n.name + " answers: " + err.Error()
		}
		if r.counts["call "+string(how)]++; err == nil || code != "" && code != kms.CodeAuditBlocked {
			h.Answers = append(h.Answers, check.Answer{Node: n.name, RequestID: requestID, Begin: begin, End: r.now(),
				MaybeUnauthenticated: !known, OutcomeUnknown: code == kms.CodeOutcomeUnknown, Succeeded: err == nil})
		}
	})
}

// call makes one call to the REST door.
func (r *run) call(n *node, f func(...client.Option) error, options ...client.Option) (meta client.Meta, err error) {
	begin := r.now()
	r.withLock(func(*check.History) { r.openCalls = append(r.openCalls, begin) })
	defer r.withLock(func(*check.History) {
		i := slices.Index(r.openCalls, begin)
		r.openCalls = slices.Delete(r.openCalls, i, i+1)
	})
	err = f(append(options, client.WithMeta(&meta))...)
	r.recordResponse(n, begin, meta.RequestID, err)
	return meta, err
}

// forRead drops those of the options from call that only a change accepts.
func forRead(options []client.Option) []client.Option { return options[len(options)-1:] }

// record adds an operation to the history, with the current time as its end.
func (r *run) record(op *check.Op) {
	op.End = r.now()
	r.tracef("%v", op)
	r.withLock(func(h *check.History) { h.Ops = append(h.Ops, *op) })
	// Simulated time stands still while code runs. Without a pause, the caller's next operation would begin at this
	// one's end, and count as concurrent with it.
	time.Sleep(time.Microsecond)
}

// callOnce performs an operation with a single call. For a read, f stores the value in op.
func (r *run) callOnce(n *node, op *check.Op, f func(...client.Option) error) error {
	op.Begin, op.Node = r.now(), n.name
	_, err := r.call(n, f)
	op.Outcome = outcome(err)
	r.record(op)
	return err
}

// change is a function that makes one mutating call.
type change func(context.Context, *client.Client, ...client.Option) error

// retryChange makes a change as a careful client would. It repeats the call with the same idempotency key, on any node,
// up to the given number of attempts.
func (r *run) retryChange(ctx context.Context, rng *mathrand.Rand, attempts int, op *check.Op, f change) error {
	// Choose at random between not waiting and the default wait. MinIndex("") is an option that changes nothing.
	wait := pick(rng, client.WaitNone(), client.MinIndex(""))
	if op.WaitAll && r.hasSites() { // A site's lease may last for days, so the limit must be seen to expire.
		wait = client.WaitAll(3 * time.Second)
	} else if op.WaitAll {
		wait = client.WaitAll(20 * time.Second)
	}
	key, open := client.IdempotencyKey(rand.Text()), false
	op.Begin = r.now()
	for {
		n := r.pickHealthyNode(rng)
		meta, err := r.call(n, func(o ...client.Option) error { return f(ctx, r.users.root.clientFor(n), o...) }, key,
			wait)
		op.Node, op.Outcome, op.Repeated = n.name, outcome(err), open
		open = open || op.Outcome == check.Unknown
		if attempts--; !isFinal(err) && attempts > 0 && transport.Pause(ctx, 2*pollInterval) {
			continue
		}
		if err != nil && open { // An earlier attempt may still take effect.
			op.Outcome = check.Unknown
		}
		if op.WaitAll = op.WaitAll && meta.Awaiting == nil; op.Object != "" {
			r.record(op)
		}
		return err
	}
}
