package merge

import (
	"context"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// Cluster reads the states to merge, and records what was merged. Errors are *kms.Error.
type Cluster interface {
	// ReadStaged uses a backup's key shares to decrypt the backup that StageSnapshot uploaded. It passes the contents
	// to the function read. Afterwards it discards the upload, unless that function asks to keep it.
	ReadStaged(ctx context.Context, q *ceremony.MergeSnapshotRequest,
		read func(*catalog.View) (keep bool, err error)) (index uint64, err error)
	// AfterMerge asks for a backup after any merge. If the merge was complete, retention may remove its source.
	AfterMerge(ctx context.Context, from *fsm.View, complete bool)
	// NoteMerged records that all of a data directory was merged. The proof is that of the directory's backup.
	NoteMerged(ctx context.Context, proof []byte) error
	// MergedUpTo returns the highest index of a state of the epoch that was left behind and merged whole, or 0.
	MergedUpTo(epoch uint64) uint64
	// Rejoin reads the states that were left behind at a site, passes them to merge, and lets their nodes join.
	Rejoin(ctx context.Context, q *ceremony.RejoinSiteRequest, merge Func, remind Remind, approve gate.Approve) (
		answer *ceremony.RejoinSiteAnswer, index uint64, err error)
}

// controls has the handlers that need the Cluster.
type controls struct{ cluster Cluster }

// Func merges a state that was left behind into the cluster's. Of the request, only the options count.
// If record is true, it stores the changes that it does not apply as open items.
type Func func(from *catalog.View, q *ceremony.MergeSnapshotRequest, record bool, beside Siblings) (
	*ceremony.MergeSnapshotAnswer, error)

// Remind opens an item for the former state with the given ID, or closes that item if how is empty. It returns the item
// if that is open afterwards.
type Remind func(ctx context.Context, id, node, how string) ([]ceremony.OpenItem, error)

// Siblings relates a state that a rejoin merges to the other states of its epoch.
type Siblings struct {
	Ahead, Behind []*catalog.View // the states that are merged and take precedence, and the others
	Covered       bool            // the state may be an earlier one of a merged log
	Unread        bool            // a state that belongs in Ahead cannot be read
}
