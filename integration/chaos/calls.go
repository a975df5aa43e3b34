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

const timeout = 5 * time.Second // of one call

// identity is an access key, with a client for each node. The clients repeat nothing by themselves.
type identity struct {
	id, secret string
	clients    []*client.Client
}

func (i *identity) at(n *node) *client.Client { return i.clients[n.index] }

func (r *run) identity(id, secret string) *identity {
	i := &identity{id: id, secret: secret}
	for _, n := range r.nodes {
		i.clients = append(i.clients, r.connect(n, id, secret))
	}
	return i
}

func (r *run) connect(n *node, id, secret string) *client.Client {
	c, err := client.New(client.Config{Addrs: []string{n.api}, AccessKeyID: id, SecretAccessKey: secret, HTTP: r.http, Attempts: 1, Timeout: timeout})
	if err != nil {
		panic(err) // the world's address is no URL
	}
	return c
}

// anyWell picks a node as a load balancer does, by what its health last said.
func (r *run) anyWell(rng *mathrand.Rand) *node {
	all := r.members()
	rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all[max(0, slices.IndexFunc(all, func(n *node) bool { h := n.health.Load(); return h != nil && h.CanWrite }))]
}

// codeOf is the code of a node's refusal, or "".
func codeOf(err error) kms.Code {
	if e, ok := errors.AsType[*kms.Error](err); ok {
		return e.Code
	}
	return ""
}

// outcome sorts what a caller is told. Every error that is not named says that nothing happened and nothing will: the cluster is held to that.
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
	case kms.CodeNotFound, kms.CodeAlreadyExists, kms.CodeKeyDisabled, kms.CodeAccessDenied, kms.CodeUnauthenticated, kms.CodeInvalidCiphertext:
		return check.Refused
	}
	return check.Failed
}

// final reports whether a call succeeded, or was refused for a reason that waiting does not change.
func final(err error) bool {
	return err == nil || outcome(err) == check.Refused || codeOf(err) == kms.CodeInvalidState
}

// onlyToKnownCallers are the failures that cannot come before authentication.
var onlyToKnownCallers = []kms.Code{kms.CodeOutcomeUnknown, kms.CodeNoQuorum, kms.CodeConflict, kms.CodeLimitExceeded}

// answered notes how a call ended. The audit trail must show every answer of a node, except the one that says that it cannot.
func (r *run) answered(n *node, begin time.Duration, requestID string, err error) {
	if err != nil {
		r.say("%s, asked at %.4f: %v", n.name, begin.Seconds(), err)
	}
	how, code := outcome(err), codeOf(err)
	known := how == check.Done || how == check.Refused && code != kms.CodeUnauthenticated || slices.Contains(onlyToKnownCallers, code)
	r.note(func(h *check.History) {
		if code == kms.CodeInternal {
			h.Internal = n.name + " answers: " + err.Error()
		}
		if r.counts["call "+string(how)]++; err == nil || code != "" && code != kms.CodeAuditBlocked {
			h.Answers = append(h.Answers, check.Answer{Node: n.name, RequestID: requestID, Begin: begin, End: r.now(), Stranger: !known})
		}
	})
}

// call makes one call at the REST door.
func (r *run) call(n *node, f func(...client.Option) error, options ...client.Option) (meta client.Meta, err error) {
	begin := r.now()
	err = f(append(options, client.WithMeta(&meta))...)
	r.answered(n, begin, meta.RequestID, err)
	return meta, err
}

// record adds an operation that ends now to the history.
func (r *run) record(op *check.Op) {
	op.End = r.now()
	r.say("%v", op)
	r.note(func(h *check.History) { h.Ops = append(h.Ops, *op) })
}

// once does an operation by one call. f fills in the value that it has read.
func (r *run) once(n *node, op *check.Op, f func(...client.Option) error) error {
	op.Begin, op.Node = r.now(), n.name
	_, err := r.call(n, f)
	op.Outcome = outcome(err)
	r.record(op)
	return err
}

// change is the call for an operation that changes something.
type change func(context.Context, *client.Client, ...client.Option) error

// insist makes a change as a careful client does: it repeats the call with the same idempotency key at any node, so many times at most.
func (r *run) insist(ctx context.Context, rng *mathrand.Rand, attempts int, op *check.Op, f change) error {
	wait := pick(rng, client.WaitNone(), client.MinIndex("")) // the second is the default wait
	if op.WaitAll {
		wait = client.WaitAll(20 * time.Second)
	}
	key, open := client.IdempotencyKey(rand.Text()), false
	op.Begin = r.now()
	for {
		n := r.anyWell(rng)
		meta, err := r.call(n, func(o ...client.Option) error { return f(ctx, r.users.root.at(n), o...) }, key, wait)
		op.Node, op.Outcome = n.name, outcome(err)
		open = open || op.Outcome == check.Unknown
		if attempts--; !final(err) && attempts > 0 && transport.Pause(ctx, 2*look) {
			continue
		}
		if err != nil && open { // an earlier attempt may still be on its way
			op.Outcome = check.Unknown
		}
		if op.WaitAll = op.WaitAll && meta.Awaiting == nil; op.Object != "" {
			r.record(op)
		}
		return err
	}
}
