package gate

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"reflect"
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/internal/trace"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/keystore"
)

// Limits and timeouts of the gate.
const (
	conflictRetryTimeout = 5 * time.Second // how long a conflicting change is retried before it fails with CodeConflict
	maxAttempts          = 16              // attempts per Commit; the scheduler retries failed work later anyway
	leaderWait           = 5 * time.Second // longest wait for a leader to confirm the view of a change
	indexWait            = 2 * time.Second // longest wait for Call.MinIndex
	revokeWait           = 2 * time.Second // longest wait for the other members under WaitDefault
)

// Gate serves every operation. It is safe for concurrent use and immutable after New.
type Gate struct {
	Config
	*Table
	queues
	refusalLog *refusalLogLimiter
}

// New returns a gate that serves the operations bound in t.
func New(c Config, t *Table) *Gate {
	if c.Partition == "" {
		c.Partition = "aws"
	}
	if len(c.Regions) == 0 {
		c.Regions = []string{"us-east-1"}
	}
	c.Limits = c.Limits.WithDefaults()
	if c.Now == nil {
		c.Now = time.Now
	}
	if c.Closing == nil {
		c.Closing = context.Background()
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Observer == nil {
		c.Observer = nopObserver{}
	}
	if c.Sites == nil {
		c.Sites = noSites{}
	}
	if c.KeyStores == nil {
		c.KeyStores = keystore.New(keystore.Config{})
	}
	t.prepareFields()
	return &Gate{Config: c, Table: t, queues: newQueues(c.KeyStores), refusalLog: newRefusalLogLimiter(c.Now)}
}

// Do serves one call: it authenticates the caller, authorizes and carries out the operation, and writes the audit
// record. Errors are *kms.Error. On error, the Result holds only the epoch and index of the state that the call read.
// It is nil if the call failed before it read any state.
func (s *Gate) Do(ctx context.Context, c *Call) (*Result, error) {
	traced := trace.From(ctx).Trace
	ctx = trace.With(ctx, trace.Request{ID: c.RequestID, Trace: traced})
	op := c.Operation.For(c.Request)
	if s.Handlers[op] == nil {
		return nil, kms.Errorf(kms.CodeUnsupported, "This release does not support the operation.")
	}
	r := s.newRequest(ctx, c)
	r.traceID = traced
	r.bind(op)
	ended := false
	defer func() {
		if !ended {
			r.finishAfterPanic()
		}
	}()
	result, err := s.do(ctx, r)
	ended = true
	r.observe(err)
	return result, err
}

// bind prepares a new request to serve its call as op, which must have a handler.
func (r *Request) bind(op *kms.Operation) {
	s := r.gate
	handler := s.Handlers[op]
	r.Op = op
	r.handler = cmp.Or(handler.alternates[reflect.TypeOf(r.Call.Request)], handler)
	r.parameters.pairs = r.parameterBuf[:0]
	if region := cmp.Or(r.Call.Region, s.Regions[0]); slices.Contains(s.Regions, region) {
		r.Scope.Region, r.malformed = region, r.Call.Malformed
	} else {
		r.malformed = kms.Errorf(kms.CodeValidation, "The region %s is not served.", kms.Printable(region))
	}
}

func (s *Gate) do(ctx context.Context, r *Request) (*Result, error) {
	var answer any
	err := r.Call.Refused
	if err == nil {
		answer, err = r.run(ctx)
	}
	if r.route != nil {
		answer, err = r.runRoute(ctx)
	}
	if err == nil && r.applied {
		err = r.acknowledge(ctx, answer)
	}
	if err != nil && !r.HasResource() && r.Scope.Account != "" && s.Handlers[r.Op].NoteSubject != nil {
		s.Handlers[r.Op].NoteSubject(r)
	}
	answer, err = r.finish(answer, err)
	r.generatedMaterial.Wipe()
	if err == nil {
		r.noteUse()
	}
	r.noteMaterialUses(err == nil)
	if r.Call.Auth.KMIP {
		r.noteCertificate(err)
	}
	r.Release()
	r.spendShares()
	if err = s.backOff(ctx, r, err); err != nil {
		r.logRefusal(err)
		if r.epoch == 0 {
			return nil, err
		}
		return &Result{Epoch: r.epoch, Index: r.index}, err
	}
	result := &Result{Answer: answer, Epoch: r.epoch, Index: r.index, SkippedVersions: r.skipped, Warning: r.warning}
	if r.Op.Mutates && !r.handler.urgent {
		r.awaitMembers(ctx, result)
	}
	return result, nil
}

// backOff delays the response to a failed authentication. The delay grows with each failure from the same source and
// identity. A correct credential is never delayed, so an attacker cannot lock out another caller. Neither is a session
// token, which cannot be guessed.
func (s *Gate) backOff(ctx context.Context, r *Request, err error) error {
	c := r.Call
	if kms.CodeOf(err) != kms.CodeUnauthenticated {
		if p := r.Principal; p != nil && p.AccessKeyID != "" {
			s.Backoff.Succeeded(c.Source, p.AccessKeyID)
		}
		return err
	}
	if f, ok := errors.AsType[*auth.Failure](err); ok && f.Session { // The holder must learn to log in again.
		return err
	}

	wait := s.Backoff.Failed(c.Source, auth.ClaimedIdentity(err))
	ctx, cancel := untilCanceled(ctx)
	defer cancel()
	began := s.Now()
	defer func() { r.delayed = s.Now().Sub(began) }()
	if wait == 0 || s.Backoff.Wait(ctx, c.Source, wait) {
		return err
	}
	return kms.Errorf(kms.CodeThrottled,
		"Too many unauthenticated requests from this address; try again later.").RetryIn(wait)
}

// untilCanceled returns a context that ends when ctx is canceled, but ignores ctx's deadline. It is used for the delay
// after a failed authentication. Some doors put a deadline on every request. If that deadline cut the delay short, an
// attacker could guess secrets faster through those doors.
func untilCanceled(ctx context.Context) (context.Context, context.CancelFunc) {
	longer, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		if errors.Is(ctx.Err(), context.Canceled) {
			cancel()
		}
	})
	return longer, func() { stop(); cancel() }
}
