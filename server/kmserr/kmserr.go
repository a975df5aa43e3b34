// Package kmserr translates the errors of package cluster, which knows no API, into those that callers get.
package kmserr

import (
	"errors"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
)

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

// From converts an error of package cluster to a *kms.Error. It returns nil if err is nil.
func From(err error) error {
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
	message := "The cluster is temporarily unable to complete the request."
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
