// Package service registers the operations of packages keys, crypto, secrets, iam, operator and merge with the gate. It
// also provides a node's background tasks.
package service

import (
	"context"

	"github.com/lockstep-kms/lockstep/audit/chain"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/approval"
	"github.com/lockstep-kms/lockstep/service/crypto"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/iam"
	"github.com/lockstep-kms/lockstep/service/keys"
	"github.com/lockstep-kms/lockstep/service/keys/schedule"
	"github.com/lockstep-kms/lockstep/service/merge"
	"github.com/lockstep-kms/lockstep/service/mounts"
	"github.com/lockstep-kms/lockstep/service/objects"
	"github.com/lockstep-kms/lockstep/service/operator"
	"github.com/lockstep-kms/lockstep/service/review"
	"github.com/lockstep-kms/lockstep/service/secrets"
	"github.com/lockstep-kms/lockstep/service/vaultrules"
)

// Service serves every operation. It is safe for concurrent use.
type Service struct {
	*gate.Gate
	Controls    *Controls
	revocations iam.Sweeper
}

// Cluster has the controls that only packages operator and merge receive.
type Cluster interface {
	operator.Cluster
	merge.Cluster
}

// Controls holds what the gate withholds from handlers. Each package receives its part in Bind.
type Controls struct {
	Cluster
	operator.Parts
	Doors iam.Doors
}

// New returns a Service.
func New(c gate.Config, controls *Controls) *Service {
	t := gate.NewTable()
	keys.Bind(t)
	schedule.Bind(t)
	iam.Bind(t, controls.Doors)
	review.Bind(t)
	crypto.Bind(t)
	operator.Bind(t, controls, &controls.Parts)
	secrets.Bind(t)
	mounts.Bind(t)
	vaultrules.Bind(t)
	objects.Bind(t)
	merge.Bind(t, controls)
	approval.Bind(t)
	return &Service{Gate: gate.New(c, t), Controls: controls}
}

// RunDue carries out the key rotations, expiries and deletions that are due. The leader calls it periodically; on other
// nodes it does nothing. If a key fails, RunDue continues with the other keys and returns the first error.
func (s *Service) RunDue(ctx context.Context) error { return schedule.RunDue(ctx, s.Gate) }

// ActivateArrived puts the key versions to use that no longer need to wait for other sites. The leader calls it
// periodically.
func (s *Service) ActivateArrived(ctx context.Context) error {
	return schedule.ActivateArrived(ctx, s.Gate)
}

// Held returns the number of deletions that are waiting for an operator's release. It examines at most limit keys, in
// order of due time, and returns 0 while the node is sealed.
func (s *Service) Held(limit int) int {
	view := s.Catalog.View()
	if view == nil {
		return 0
	}
	clock := s.Node.Seen(view.State())
	count := 0
	for _, k := range schedule.HeldDeletions(view, clock, s.Node.Clock(), limit) {
		// Any outage holds the deletions that are past their date. That matters only once they are approved.
		if !k.NeedsApproval || view.Held() || clock.Recovered > 0 {
			count++
		}
	}
	return count
}

// Reseal re-encrypts records that are still encrypted under keys that a rekey replaced. The leader calls it
// periodically.
func (s *Service) Reseal(ctx context.Context) error { return operator.Reseal(ctx, s.Gate, s.Controls) }

// SweepRevocations forgets revoked sessions that have expired. The leader calls it periodically.
func (s *Service) SweepRevocations(ctx context.Context) error {
	return s.revocations.Sweep(ctx, s.Gate)
}

// SweepOpenItems closes the open items whose change the cluster now has. The leader calls it periodically.
func (s *Service) SweepOpenItems(ctx context.Context) error { return merge.Sweep(ctx, s.Gate) }

// SweepApprovals deletes the approval requests that have ended. The leader calls it periodically.
func (s *Service) SweepApprovals(ctx context.Context) error { return approval.Sweep(ctx, s.Gate) }

// WriteUsage stores the usage of keys and access keys that this node has recorded since the last call. A node calls it
// hourly, and before it is sealed or stopped. Usage that cannot be written, or that occurs during the write, is kept
// for the next call.
func (s *Service) WriteUsage(ctx context.Context) error {
	if err := keys.WriteUsage(ctx, s.Gate); err != nil {
		return err
	}
	if err := iam.WriteUsage(ctx, s.Gate); err != nil {
		return err
	}
	return objects.WriteFetches(ctx, s.Gate)
}

// NewRootAccessKey replaces all access keys of an account's root user with one new access key. The caller must present
// a threshold of the cluster's key shares.
func (s *Service) NewRootAccessKey(ctx context.Context, account string, shares []string, begin func() error) (
	string, secret.Bytes, error) {
	return iam.NewRootAccessKey(ctx, s.Gate, account, shares, begin)
}

// AuditAnchor returns the cluster's record of this node's audit trail. The first call creates the node's audit key. The
// caller must wipe the result's Seed, from which that key is derived.
func (s *Service) AuditAnchor(ctx context.Context) (*kms.AuditAnchor, error) {
	return operator.AuditAnchor(ctx, s.Gate)
}

// RetireAuditAnchor sets aside the anchor of the node that this one has replaced, and returns that node's last head.
func (s *Service) RetireAuditAnchor(ctx context.Context, id string, at int64,
	inherited func(uint64, chain.Hash) bool) (chain.Head, error) {
	return operator.RetireAuditAnchor(ctx, s.Gate, id, at, inherited)
}

// AnchorAudit stores a newer head of this node's audit trail in the replicated state. A head is the signed position of
// an audit record.
func (s *Service) AnchorAudit(ctx context.Context, head chain.Head) error {
	return operator.AnchorAudit(ctx, s.Gate, head)
}
