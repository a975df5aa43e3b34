package operator

import (
	"context"
	"time"

	"github.com/lockstep-kms/lockstep/audit/index"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/seal/provider"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// Cluster has the controls that only this package's operations may use. Errors are *kms.Error.
type Cluster interface {
	// AllowMember lets the named node join the cluster, and RemoveMember removes it. AdmitCertificateKey is like
	// AllowMember, but also readmits the certificate key of a removed node, given by its fingerprint. Each returns the
	// log index at which the change was applied.
	AllowMember(ctx context.Context, name string) (index uint64, err error)
	AdmitCertificateKey(ctx context.Context, name, key string) (index uint64, err error)
	RemoveMember(ctx context.Context, name string) (index uint64, err error)
	// SetVote grants or removes a member's vote, and returns the index at which the change was applied.
	SetVote(ctx context.Context, name string, vote bool) (index uint64, err error)
	// TransferLeadership transfers leadership to the named member, or to the most suitable other member if name is "".
	// It returns the new leader.
	TransferLeadership(ctx context.Context, name string) (leader string, err error)
	// SetSiteBound sets the revocation bound of a site, or removes it if bound is 0. Switchover records that the votes
	// belong to a site, and the leader then moves them. Both return the index at which the change was applied.
	SetSiteBound(ctx context.Context, site string, bound time.Duration) (index uint64, err error)
	Switchover(ctx context.Context, site string) (index uint64, err error)
	// Level reports the cluster's format level and the progress of an upgrade between releases.
	Level(ctx context.Context) *kms.LevelAnswer
	// TakeLevel moves the cluster to the newest format level that every member supports. HoldLevel stops or resumes
	// doing so automatically. Both return an index at which the change is in effect.
	TakeLevel(ctx context.Context) (index uint64, err error)
	HoldLevel(ctx context.Context, hold bool) (index uint64, err error)
	// SaveSnapshot returns a backup of this node's current state, in a form that the client with this User-Agent keeps.
	SaveSnapshot(ctx context.Context) (*ceremony.SnapshotAnswer, error)
	// OpenPrevious returns the backup with the given file name, which this node saved before a restore. It also takes
	// the name of a state that a rejoin has set aside.
	OpenPrevious(ctx context.Context, file string) (*ceremony.SnapshotAnswer, error)
	// StageSnapshot uploads one part of a backup to the cluster. RestoreSnapshot replaces the cluster's state with the
	// uploaded backup.
	StageSnapshot(ctx context.Context, q *ceremony.StageSnapshotRequest) (index uint64, err error)
	RestoreSnapshot(ctx context.Context, q *ceremony.RestoreSnapshotRequest, approve gate.Approve) (
		answer *ceremony.RestoreSnapshotAnswer, index uint64, err error)
	// Copies reports the age of the oldest copies of records that this node keeps.
	Copies() ceremony.Copies
	// Ancestor describes the metadata that is kept for a rejoin, or returns nil if there is none.
	Ancestor() *ceremony.AncestorState
	// Seal seals this node, or all nodes if cluster is true. It returns after this node's catalog has been wiped.
	Seal(ctx context.Context, cluster bool) (kms.SealAnswer, error)
}

// Parts holds the parts of a node that only this package's operations may use.
type Parts struct {
	Watch       Watch
	Trail       Trail       // nil if this node does not write audit records to a file
	Collections Collections // nil if all key shares must be submitted at once

	Provider        provider.Provider // auto-unseal provider of this node; nil if there is none
	ProviderSetting string            // value of the auto_unseal setting that selected Provider
}

// Trail is this node's part of the audit trail.
type Trail interface {
	// Search finds audit records, as index.Index does. An error means that some records cannot be searched at the
	// moment.
	Search(ctx context.Context, q index.Query) (index.Page, error)
}

// Watch reports this node's health and assesses the health of the cluster.
type Watch interface {
	// Report returns this node's health report, which any node can pass to Judge.
	Report() ([]byte, error)
	// Judge computes the cluster's status from the reports of the members that sent one.
	Judge(members []kms.Member, sites *kms.SitesAnswer, reports [][]byte) *kms.ClusterStatusAnswer
}

// Collections manages the key shares that a gate.Collector has gathered. Errors are *kms.Error.
type Collections interface {
	// Collections lists the collections of the given kinds.
	Collections(ctx context.Context, kinds ...ceremony.Kind) []ceremony.Collection
	// Cancel wipes the shares of a collection.
	Cancel(ctx context.Context, id string) (*ceremony.Collection, error)
}

// controls has the handlers that need the Cluster or the Parts.
type controls struct {
	cluster Cluster
	*Parts
}
