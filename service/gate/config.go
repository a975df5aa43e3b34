package gate

import (
	"context"
	"log/slog"
	"time"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/audit/index"
	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/limit"
	"github.com/lockstep-kms/lockstep/auth/oidc"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/seal/provider"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

// Replica is the node's place in the cluster. Errors are *kms.Error.
type Node interface {
	// Propose returns when this node's catalog opened the index of the outcome. An error is
	// CodeOutcomeUnknown unless the transaction surely was not and will not be applied.
	Propose(ctx context.Context, t *fsm.Txn) (fsm.Outcome, error)
	// Confirm returns when the catalog opened a read index whose poll was sent after the call
	// began; else CodeCannotConfirm within 1 s.
	Confirm(ctx context.Context) error
	// Lease returns nil while the freshness lease holds, else CodeNoLease with a reason. It is
	// called twice for each operation that is not confirmed and must cost next to nothing.
	Lease() error
	// AwaitAll returns when every member opened the index, sealed itself or is past its last
	// possible lease; when ctx ends first, with the members still awaited and no error.
	AwaitAll(ctx context.Context, index uint64) (awaiting []string, err error)
	// Clock returns the node's reading of the voters' median clock, in ms.
	Clock() int64
	// Due reports, on the leader, whether a majority of the voters say that t, in ms, has passed, and no
	// election or clock jump is recent: what the scheduler does asks it.
	Due(t int64) bool
	// Seen returns what a state says of the time that the cluster has seen pass.
	Seen(v *fsm.View) fsm.Clock
}

// Cluster is the membership as operations see it. Errors are *kms.Error.
type Cluster interface {
	Members(ctx context.Context) ([]kms.Member, error)
	// AllowMember, AllowKey and RemoveMember return the index at which the change was applied. AllowKey also allows the
	// certificate key of a removed node, by its fingerprint.
	AllowMember(ctx context.Context, name string) (index uint64, err error)
	AllowKey(ctx context.Context, name, key string) (index uint64, err error)
	RemoveMember(ctx context.Context, name string) (index uint64, err error)
	// SetVote gives a member a vote, or takes it, and returns the index at which that was applied.
	SetVote(ctx context.Context, name string, vote bool) (index uint64, err error)
	// TransferLeadership has a member lead, or with "" the fittest other one, and returns who leads then.
	TransferLeadership(ctx context.Context, name string) (leader string, err error)
	// Level says how the cluster stands between two releases.
	Level(ctx context.Context) *kms.LevelAnswer
	// TakeLevel takes the newest level that every member knows, and HoldLevel keeps the cluster from doing so by itself, or
	// lets it. They return an index at which that holds.
	TakeLevel(ctx context.Context) (index uint64, err error)
	HoldLevel(ctx context.Context, hold bool) (index uint64, err error)
	// SaveSnapshot returns a backup of the state that this node has now.
	SaveSnapshot() *ceremony.SnapshotAnswer
	// OpenPrevious returns the backup of that file name which this node saved before a restore.
	OpenPrevious(file string) (*ceremony.SnapshotAnswer, error)
	// ReadStaged opens a staged backup with its key shares and calls read with it. Then it forgets what was staged,
	// unless read wants to keep it.
	ReadStaged(ctx context.Context, q *ceremony.MergeSnapshotRequest,
		read func(*catalog.View) (keep bool, err error)) (index uint64, err error)
	// StageSnapshot brings a part of a backup to the cluster.
	// RestoreSnapshot puts the staged state in the place of the cluster's.
	StageSnapshot(ctx context.Context, q *ceremony.StageSnapshotRequest) (index uint64, err error)
	RestoreSnapshot(ctx context.Context, q *ceremony.RestoreSnapshotRequest) (answer *ceremony.RestoreSnapshotAnswer, index uint64, err error)
	// Copies says how far back the copies of records go that this node keeps.
	Copies() ceremony.Copies
	// Ask puts a question to the other members, whose services answer it with Gate.Answer, and returns what
	// they answered within a second, and how many did not.
	Ask(ctx context.Context, question []byte) (answers [][]byte, silent int)
	// Seal seals this node or all; it returns after this node's catalog is wiped.
	Seal(ctx context.Context, cluster bool) (kms.SealAnswer, error)
}

// Trail is this node's part of the audit trail.
type Trail interface {
	// Search finds records, as index.Index does. An error says that not all of them can be seen now.
	Search(ctx context.Context, q index.Query) (index.Page, error)
}

// Watch knows how this node is, and judges the cluster.
type Watch interface {
	// Report returns what this node says of itself, for the Judge of any node.
	Report() ([]byte, error)
	// Judge says how the cluster is, by the reports of the members that gave one.
	Judge(members []kms.Member, reports [][]byte) *kms.ClusterStatusAnswer
}

// Observer is told what the service does, for metrics. It is called on the way of every request, so it costs next to nothing and
// does not wait.
type Observer interface {
	// Request tells of a call that Do is about to answer: code is "" when it was done.
	Request(op *kms.Operation, door string, code kms.Code, took time.Duration)
	// Used tells of a key that a cryptographic operation has used, once the operation is done.
	Used(op *kms.Operation, spec kms.KeySpec, keyID string)
	// PendingDeletion tells of a caller who may use a key and was refused because it is to be deleted.
	PendingDeletion(arn string)
	// Scheduled tells of scheduled work, one of kms.ScheduledEvents, that was done (code "") or failed.
	Scheduled(event string, code kms.Code)
}

// unobserved is the observer of a service that nobody observes.
type unobserved struct{}

func (unobserved) Request(*kms.Operation, string, kms.Code, time.Duration) {}
func (unobserved) Used(*kms.Operation, kms.KeySpec, string)                {}
func (unobserved) PendingDeletion(string)                                  {}
func (unobserved) Scheduled(string, kms.Code)                              {}

// Config makes a Gate. Catalog, Replica, Cluster, Watch, Authenticator and Audit are required.
type Config struct {
	Catalog       *catalog.Catalog
	Node          Node
	Cluster       Cluster
	Authenticator auth.Authenticator
	Audit         *audit.Log
	Trail         Trail             // nil: this node writes its records to no file
	Provider      provider.Provider // that unseals this node by itself; nil: none
	ProviderAt    string            // the setting auto_unseal that names it
	Collector     Collector         // nil: key shares are only taken all at once

	Partition string   // of ARNs; default "aws". The catalog must have the same.
	Regions   []string // served; the first one is the default; default us-east-1
	NodeName  string   // this node's name, for audit records

	MaxKeys uint64 // of an account, default 100,000

	Backoff *limit.Backoff // delays the answers to failed authentications; nil does not
	Quota   *limit.Quota   // bounds the requests of each identity; nil does not

	Observer Observer // nil: nobody
	Watch    Watch    // for GetClusterStatus

	OIDC            *oidc.Verifier // of web identities; nil takes none
	LoopbackIssuers bool           // issuers may be reached over HTTP on loopback

	Now    func() time.Time // default time.Now; for audit records only
	Logger *slog.Logger     // nil: silent
}
