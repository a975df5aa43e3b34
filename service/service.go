// Package service puts the operations of all subjects (packages keys, crypto, secrets, identities and cluster) behind the gate, and does what a node
// does by itself.
package service

import (
	"context"

	"github.com/lockstep-kms/lockstep/audit/chain"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/crypto"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/iam"
	"github.com/lockstep-kms/lockstep/service/keys"
	"github.com/lockstep-kms/lockstep/service/merge"
	"github.com/lockstep-kms/lockstep/service/operator"
	"github.com/lockstep-kms/lockstep/service/secrets"
)

// Service serves every operation. It is safe for concurrent use.
type Service struct{ *gate.Gate }

// New returns a Service.
func New(c gate.Config) *Service {
	t := gate.NewTable()
	keys.Bind(t)
	iam.Bind(t)
	crypto.Bind(t)
	operator.Bind(t)
	secrets.Bind(t)
	merge.Bind(t)
	return &Service{gate.New(c, t)}
}

// RunDue does what is due of keys. The leader calls it again and again; a node that does not lead does nothing. It
// returns the first error, after it has tried the other keys.
func (s *Service) RunDue(ctx context.Context) error { return keys.RunDue(ctx, s.Gate) }

// Held counts the deletions that wait for a release, among the limit keys that are due first. It is 0 while sealed.
func (s *Service) Held(limit int) int {
	view := s.Catalog.View()
	if view == nil {
		return 0
	}
	return len(keys.Held(view, s.Node.Seen(view.State()), s.Node.Clock(), limit))
}

// Reseal seals records anew that are sealed under keys which a rekey has replaced. The leader calls it again and again.
func (s *Service) Reseal(ctx context.Context) error { return operator.Reseal(ctx, s.Gate) }

// WriteUsage writes what this node remembers of the use of keys and access keys since it was last called. A node calls it once
// an hour and before it is sealed or stops. What could not be written is remembered for the next time, and so
// are uses that come while it writes.
func (s *Service) WriteUsage(ctx context.Context) error {
	if err := keys.WriteUsage(ctx, s.Gate); err != nil {
		return err
	}
	return iam.WriteUsage(ctx, s.Gate)
}

// NewRootAccessKey gives the root of an account an access key in the place of all that it had, for callers with a threshold of the
// cluster's key shares.
func (s *Service) NewRootAccessKey(ctx context.Context, account string, shares []string) (string, secret.Bytes, error) {
	return iam.NewRootAccessKey(ctx, s.Gate, account, shares)
}

// AuditAnchor returns what the cluster keeps of this node's audit trail. The first time, it makes the node's audit key.
// The caller wipes the seed.
func (s *Service) AuditAnchor(ctx context.Context) (*kms.AuditAnchor, error) {
	return operator.AuditAnchor(ctx, s.Gate)
}

// AnchorAudit replaces this node's anchor by a later head of its trail.
func (s *Service) AnchorAudit(ctx context.Context, head chain.Head) error {
	return operator.AnchorAudit(ctx, s.Gate, head)
}
