package server

import (
	"context"
	"errors"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/cluster"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
)

// gateNode adapts a cluster.Node to the gate.Node interface. It converts the errors of the methods to *kms.Error.
type gateNode struct{ *cluster.Node }

// Propose implements gate.Node.
func (r gateNode) Propose(ctx context.Context, t *fsm.Txn) (fsm.Outcome, error) {
	out, err := r.Node.Propose(ctx, t)
	return out, kmsError(err)
}

// Confirm implements gate.Node.
func (r gateNode) Confirm(ctx context.Context) error { return kmsError(r.Node.Confirm(ctx)) }

// Lease implements gate.Node.
func (r gateNode) Lease() error {
	if err := r.Node.Lease(); err != nil {
		return kmsError(err)
	}
	return nil
}

// AwaitAll implements gate.Node.
func (r gateNode) AwaitAll(ctx context.Context, index uint64) ([]string, error) {
	awaiting, err := r.Node.AwaitAll(ctx, index)
	return awaiting, kmsError(err)
}

// rpcErrorCodes maps each kind of cluster error to its public error code and retry delay. A test checks that no kind is
// missing.
var rpcErrorCodes = map[rpc.Kind]struct {
	code  kms.Code
	retry time.Duration
}{
	rpc.KindNoQuorum:       {kms.CodeNoQuorum, time.Second},
	rpc.KindOutcomeUnknown: {kms.CodeOutcomeUnknown, 0},
	rpc.KindCannotConfirm:  {kms.CodeCannotConfirm, time.Second},
	rpc.KindNoLease:        {kms.CodeNoLease, time.Second},
	rpc.KindQuarantined:    {kms.CodeUnavailable, 30 * time.Second},
	rpc.KindSplit:          {kms.CodeUnavailable, 30 * time.Second},
	rpc.KindDisk:           {kms.CodeUnavailable, 5 * time.Second},
	rpc.KindThrottled:      {kms.CodeThrottled, time.Second},
	rpc.KindTooLarge:       {kms.CodeTooLarge, 0},
	rpc.KindInvalid:        {kms.CodeInvalidRequest, 0},
	rpc.KindRefused:        {kms.CodeConflict, 0},
	rpc.KindNoMember:       {kms.CodeUnavailable, time.Second},
	rpc.KindNotFound:       {kms.CodeNotFound, 0},
	rpc.KindClosed:         {kms.CodeUnavailable, time.Second},
	rpc.KindNotLeader:      {kms.CodeNoQuorum, time.Second},
}

// kmsError converts an error of package cluster to a *kms.Error. It returns nil if err is nil.
func kmsError(err error) error {
	if err == nil {
		return nil
	}
	var already *kms.Error
	if errors.As(err, &already) {
		return already
	}
	kind := rpc.KindOf(err)
	k, ok := rpcErrorCodes[kind]
	if !ok {
		return kms.AsError(err)
	}
	message := "The cluster could not do this now."
	var e *rpc.Error
	if errors.As(err, &e) && e.Msg != "" {
		message = e.Msg
	}
	out := kms.Errorf(k.code, "%s", message).WithCause(err)
	out.RetryAfter = k.retry
	if k.code.Class() == kms.ClassUnavailable {
		out.Reason = string(kind)
	}
	return out
}
