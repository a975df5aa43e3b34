package gate

import (
	"context"
	"log/slog"
	"time"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/limit"
	"github.com/lockstep-kms/lockstep/auth/oidc"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/keystore"
)

// Node is the gate's interface to this node's consensus layer. Errors are *kms.Error.
type Node interface {
	// Propose submits a transaction and returns once this node's catalog has reached the outcome's index. If the
	// transaction may have been applied, or may yet be, the error is CodeOutcomeUnknown.
	Propose(ctx context.Context, t *fsm.Txn) (fsm.Outcome, error)
	// Confirm returns once the catalog includes every change that was committed before the call (a Raft read index). If
	// that takes more than 1 s, it returns CodeCannotConfirm.
	Confirm(ctx context.Context) error
	// Lease returns nil while the freshness lease is valid, and otherwise CodeNoLease with a reason. It is called twice
	// for every cryptographic operation, so it must be very cheap.
	Lease() error
	// AwaitAll blocks until every member has reached the index in its catalog, has sealed itself, or can no longer hold
	// a lease. If ctx ends first, it returns the members that are still awaited and no error.
	AwaitAll(ctx context.Context, index uint64) (awaiting []string, err error)
	// AwaitPresent is like AwaitAll, but skips nodes that are out of contact or cannot apply changes. Unless all nodes
	// were covered, it names those that may still serve without the change, if they are known.
	AwaitPresent(ctx context.Context, index uint64) (unconfirmed []string, all bool)
	// CutOff reports whether this node has a site and serves without contact to the leader, and for how much longer.
	CutOff() (leaseLeft time.Duration, cutOff bool)
	// Clock returns the node's reading of the voters' median clock, in ms.
	Clock() int64
	// Due reports whether time t, in ms, has safely passed: a majority of the voters agree that it has, and there was
	// no recent election or clock jump. Only the leader can tell. The scheduler checks Due before it acts.
	Due(t int64) bool
	// Seen returns the clock record of v. The record says which intervals of time the cluster observed and which it
	// missed, for example because it was down.
	Seen(v *fsm.View) fsm.Clock
}

// Cluster tells every operation about the other nodes. Its controls belong to packages operator and merge. Errors are
// *kms.Error.
type Cluster interface {
	Members(ctx context.Context) ([]kms.Member, error)
	// Sites describes the sites as the leader sees them, or as this node does if no leader responds.
	Sites(ctx context.Context) *kms.SitesAnswer
	// LeftBehindUntil returns the time in ms until which nodes that a failover or recovery left behind may have served.
	LeftBehindUntil(v *fsm.View) int64
	// Absent returns, by name, the time in ms until which nodes may serve without contact: the members that are out of
	// contact, and all former members. The time is math.MaxInt64 if there is no limit.
	Absent(ctx context.Context, v *catalog.View) (members, former map[string]int64)
	// Ask sends a question to the other members, which handle it with Gate.Answer. It returns the responses that
	// arrived within the timeout, and the number of members that did not respond.
	Ask(ctx context.Context, timeout time.Duration, question []byte) (answers [][]byte, silent int)
}

// Approve is Request.UseApproval of the request that asks for an action.
type Approve func(ctx context.Context, effects ...string) error

// Observer receives the service's events for metrics. It is called during every request, so its methods must be very
// cheap and must not block.
type Observer interface {
	// Request reports a call that Do is about to return from. code is "" if the call succeeded.
	Request(op *kms.Operation, door string, code kms.Code, took time.Duration)
	// Used reports that a cryptographic operation succeeded with the given key.
	Used(op *kms.Operation, spec kms.KeySpec, keyID string)
	// PendingDeletion reports that an authorized caller was refused because the key is pending deletion.
	PendingDeletion(arn string)
	// Scheduled reports the outcome of scheduled work. event is one of kms.ScheduledEvents, and code is "" on success.
	Scheduled(event string, code kms.Code)
}

// nopObserver is an Observer that ignores all events.
type nopObserver struct{}

func (nopObserver) Request(*kms.Operation, string, kms.Code, time.Duration) {}
func (nopObserver) Used(*kms.Operation, kms.KeySpec, string)                {}
func (nopObserver) PendingDeletion(string)                                  {}
func (nopObserver) Scheduled(string, kms.Code)                              {}

// Config configures a Gate. The catalog, the consensus node, Cluster, Authenticator and Audit are required.
type Config struct {
	Catalog       *catalog.Catalog
	Node          Node
	Cluster       Cluster
	Authenticator auth.Authenticator
	Audit         *audit.Log
	Collector     Collector // if nil, all key shares must be submitted at once

	Partition string   // ARN partition, default "aws"; must match the catalog's partition
	Regions   []string // served regions, of which the first is the default; us-east-1 if empty
	NodeName  string   // this node's name, for audit records

	Limits  Limits
	Backoff *limit.Backoff // delays responses to failed authentications; nil means no delay
	Quota   *limit.Quota   // limits the request rate of each identity; nil means no limit

	// CheckGrowth returns an error while the node has no memory for further stored data; see Grows. It may be nil.
	CheckGrowth func() error
	// Closing, if set, ends shortly before the node closes its connections. Queued requests are then refused.
	Closing context.Context

	Observer Observer // may be nil
	Sites    Sites    // nil for a cluster that never has sites

	OIDC      *oidc.Verifier   // verifies web identity tokens; nil accepts none
	KeyStores *keystore.Client // calls the proxies of external key stores; nil reaches none

	Now    func() time.Time // default time.Now; for audit records only
	Logger *slog.Logger     // nil discards all output
}
