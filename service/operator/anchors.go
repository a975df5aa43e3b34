package operator

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/audit/chain"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// bindAnchorHandlers registers the operations on audit anchors. An anchor is a replicated record that holds the latest
// head (sequence number and hash) of one node's audit trail. If an attacker can change only the audit files, any change
// to the records up to that head is detectable.
func bindAnchorHandlers(all map[*kms.Operation]*gate.Handler) {
	all[kms.OpGetAuditCheckpoint] = gate.Read(nil, auditCheckpoint)
}

// auditCheckpoint returns the head (sequence number and hash) of each node's audit trail, as the node last stored it in
// the replicated state.
func auditCheckpoint(r *gate.Request, _ *kms.Empty) (any, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	members, _ := r.Cluster.Members(r.Ctx) // Without the list, no node counts as removed, so every log is required.
	isRemoved := func(name string) bool {
		return len(members) > 0 && !slices.ContainsFunc(members, func(m kms.Member) bool { return m.Name == name })
	}

	anchors, err := r.View.AuditAnchors()
	answer := &kms.AuditCheckpointAnswer{ClusterID: r.View.ClusterID(), Anchors: []kms.AuditAnchorEntry{}}
	for _, a := range anchors {
		if a.Seq > 0 {
			key := a.Key()
			list := &answer.Anchors
			name, _, former := strings.Cut(a.Node, chain.FormerSeparator)
			if former {
				list = &answer.Former
			}
			*list = append(*list, kms.AuditAnchorEntry{Node: name, PublicKey: key.Public().(ed25519.PublicKey),
				Seq: a.Seq, Hash: chain.Hash(a.Hash).String(), Time: kms.Time(a.Signed), Removed: isRemoved(name)})
			clear(key)
		}
		clear(a.Seed)
	}
	return answer, err
}

// AuditAnchor returns this node's anchor: the replicated record that holds the node's audit signing key and the latest
// head of its trail. The first call creates the record and the key. The caller must wipe the result's Seed.
func AuditAnchor(ctx context.Context, s *gate.Gate) (*kms.AuditAnchor, error) {
	r, err := s.Background(ctx)
	if err != nil {
		return nil, err
	}
	defer r.Release()
	if a, err := r.View.AuditAnchor(s.NodeName); a != nil || err != nil {
		return a, err // A node signs its trail even without a leader.
	}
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
		return nil, kms.Errorf(kms.CodeNotFound, "The node's audit key no longer exists.")
	}
	return a, err
}

// RetireAuditAnchor sets aside the anchor of this node's predecessor, which had the given id and was replaced at the
// given log time. The node keeps the key, and starts without an anchored record. The result is the predecessor's last
// head, whose Seq is 0 if it has none. Later calls return the same head and change nothing.
//
// If the node has inherited the chain up to the anchored record, the anchor stays. Otherwise a log cut back to the
// replacement would pass for the predecessor's complete log.
func RetireAuditAnchor(ctx context.Context, s *gate.Gate, id string, at int64,
	inherited func(uint64, chain.Hash) bool) (last chain.Head, err error) {
	r, err := s.Background(ctx)
	if err != nil {
		return last, err
	}
	defer r.Release()
	name := s.NodeName + chain.FormerSeparator + id
	plan := func() (*gate.Change, error) {
		last = chain.Head{}
		a, err := r.View.AuditAnchor(name)
		retired := a != nil
		if !retired && err == nil {
			a, err = r.View.AuditAnchor(s.NodeName)
		}
		if a == nil {
			return nil, err
		}
		defer clear(a.Seed)
		// Under releases 1 to 4, this node has overwritten the anchor. Neither time alone shows that: a rekey renews
		// the record's, and the predecessor's clock may have been ahead.
		ref := r.View.IDs().AuditAnchor(s.NodeName)
		if a.Seq == 0 || !retired && (min(a.Signed, r.View.Stamp(ref)) > at || inherited(a.Seq, chain.Hash(a.Hash))) {
			return nil, nil
		}
		if last = (chain.Head{Seq: a.Seq, Hash: chain.Hash(a.Hash), Time: a.Signed}); retired {
			return nil, nil
		}
		c, err := anchorChange(r, "audit.anchor_retired", &kms.AuditAnchor{Schema: 1, Node: s.NodeName, Seed: a.Seed})
		if err != nil {
			return nil, err
		}
		a.Node = name
		return c, c.Put(r, r.View.IDs().AuditAnchor(name), a)
	}
	if c, err := plan(); c == nil || err != nil {
		return last, err // A node signs its trail even without a leader.
	}
	_, err = r.Commit(ctx, plan)
	return last, err
}

// AnchorAudit stores head, the latest position and hash of this node's audit trail, in the replicated state.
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
			return nil, kms.Errorf(kms.CodeNotFound, "The node's audit key no longer exists.")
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
	return c, c.Put(r, ref, a)
}
