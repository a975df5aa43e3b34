package replica

import (
	"github.com/lockstep-kms/lockstep/server/replica/propose"
	"github.com/lockstep-kms/lockstep/server/replica/rpc"
)

// Deprecated: use package rpc.
type (
	Error = rpc.Error
	Kind  = rpc.Kind
)

// Deprecated: use package rpc.
const (
	KindCannotConfirm  = rpc.KindCannotConfirm
	KindClosed         = rpc.KindClosed
	KindDisk           = rpc.KindDisk
	KindInvalid        = rpc.KindInvalid
	KindNoLease        = rpc.KindNoLease
	KindNoQuorum       = rpc.KindNoQuorum
	KindNotFound       = rpc.KindNotFound
	KindNotLeader      = rpc.KindNotLeader
	KindOutcomeUnknown = rpc.KindOutcomeUnknown
	KindQuarantined    = rpc.KindQuarantined
	KindRefused        = rpc.KindRefused
	KindSplit          = rpc.KindSplit
	KindThrottled      = rpc.KindThrottled
	KindTooLarge       = rpc.KindTooLarge
)

// Deprecated: use package rpc.
var (
	KindOf = rpc.KindOf
)

// Deprecated: use package propose.
type (
	Queue = propose.Queue
)
