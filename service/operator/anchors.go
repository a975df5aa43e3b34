package operator

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"

	"github.com/lockstep-kms/lockstep/audit/chain"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// anchorHandlers registers the operations on audit anchors. Each node signs the head of its audit trail and stores it
// in the replicated state, in one record that the next head overwrites. An attacker who has only the audit files
// therefore cannot change the records up to that head without being detected.

func anchorHandlers(all map[*kms.Operation]*gate.Handler) {
	all[kms.OpGetAuditCheckpoint] = gate.Read(nil, auditCheckpoint)
}

// auditCheckpoint returns the latest head of every node that has ever anchored its trail.
func auditCheckpoint(r *gate.Request, _ *kms.Empty) (any, error) {
	if err := r.AllowAll(); err != nil {
		return nil, err
	}
	anchors, err := r.View.AuditAnchors()
	answer := &kms.AuditCheckpointAnswer{ClusterID: r.View.ClusterID(), Anchors: []kms.AuditAnchorEntry{}}
	for _, a := range anchors {
		if a.Seq > 0 {
			key := a.Key()
			answer.Anchors = append(answer.Anchors, kms.AuditAnchorEntry{Node: a.Node, PublicKey: key.Public().(ed25519.PublicKey),
				Seq: a.Seq, Hash: chain.Hash(a.Hash).String(), Time: kms.Time(a.Signed)})
			clear(key)
		}
		clear(a.Seed)
	}
	return answer, err
}

// AuditAnchor returns the cluster's anchor for this node's audit trail. The first call creates the node's audit key.
// The caller must wipe the seed.
func AuditAnchor(ctx context.Context, s *gate.Gate) (*kms.AuditAnchor, error) {
	r, err := s.Background(ctx)
	if err != nil {
		return nil, err
	}
	defer r.Release()
	_, err = r.Commit(ctx, func() (*gate.Change, error) {
		a, err := r.View.AuditAnchor(s.NodeName)
		if err != nil || a != nil {
			if a != nil {
				clear(a.Seed)
			}
			return nil, err
		}
		a = &kms.AuditAnchor{Schema: 1, Node: s.NodeName, Seed: make(kms.Sensitive, ed25519.SeedSize)}
		defer clear(a.Seed)
		rand.Read(a.Seed)
		return anchorChange(r, "audit.key_created", a)
	})
	if err != nil {
		return nil, err
	}
	a, err := r.View.AuditAnchor(s.NodeName)
	if err == nil && a == nil { // A backup older than this node's key was restored in the meantime.
		return nil, kms.Errorf(kms.CodeNotFound, "The node's audit key is gone.")
	}
	return a, err
}

// AnchorAudit replaces the head in this node's anchor with a later head of its trail.
func AnchorAudit(ctx context.Context, s *gate.Gate, head chain.Head) error {
	r, err := s.Background(ctx)
	if err != nil {
		return err
	}
	defer r.Release()
	_, err = r.Commit(ctx, func() (*gate.Change, error) {
		a, err := r.View.AuditAnchor(s.NodeName)
		if err != nil {
			return nil, err
		}
		if a == nil {
			return nil, kms.Errorf(kms.CodeNotFound, "The node's audit key is gone.")
		}
		defer clear(a.Seed)
		a.Seq, a.Hash, a.Signed = head.Seq, head.Hash[:], head.Time
		return anchorChange(r, "audit.anchored", a)
	})
	return err
}

// anchorChange returns the change that writes an anchor.
func anchorChange(r *gate.Request, event string, a *kms.AuditAnchor) (*gate.Change, error) {
	ref := r.View.IDs().AuditAnchor(a.Node)
	c := &gate.Change{Event: event}
	c.Guard(r.View.Guard(ref))
	return c, c.Put(r, ref, a)
}
