package ceremonies

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/api/sys"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// RestoreSnapshot wraps Keeper.RestoreSnapshot. In place of the key shares, it also accepts
// a ticket, a token that stands in for shares collected earlier.
func (n *Node) RestoreSnapshot(ctx context.Context, q *ceremony.RestoreSnapshotRequest, approve gate.Approve) (
	*ceremony.RestoreSnapshotAnswer, uint64, error) {
	shares, spend, err := n.redeemBackupTicket(ctx, q.KeyShares,
		ceremony.CollectRequest{Ceremony: ceremony.KindRestore, Proof: q.Proof, Drill: q.Drill})
	if err != nil {
		return nil, 0, err
	}
	redeemed := *q
	redeemed.KeyShares = shares
	answer, index, err := n.Backups.RestoreSnapshot(ctx, &redeemed, approve)
	// Invalidate the ticket only after a restore or a trial run. In all other cases the caller may repeat the request
	// with the same ticket, for example to confirm the restore.
	if err == nil && (answer.Restored || q.Drill) {
		spend()
	}
	return answer, index, err
}

// ReadStaged wraps Keeper.ReadStaged. In place of the key shares, it also accepts a ticket,
// a token that stands in for shares collected earlier.
func (n *Node) ReadStaged(ctx context.Context, q *ceremony.MergeSnapshotRequest,
	read func(*catalog.View) (keep bool, err error)) (uint64, error) {
	shares, spend, err := n.redeemBackupTicket(ctx, q.KeyShares, ceremony.CollectRequest{
		Ceremony: ceremony.KindMerge, Proof: q.Proof, Drill: q.DryRun, Keys: q.Keys, Secrets: q.Secrets,
		RepeatRevocations: q.RepeatRevocations})
	if err != nil {
		return 0, err
	}
	redeemed := *q
	redeemed.KeyShares = shares
	return n.Backups.ReadStaged(ctx, &redeemed, func(backup *catalog.View) (keep bool, err error) {
		if keep, err = read(backup); err == nil && !keep {
			spend()
		}
		return keep, err
	})
}

// checkBackupShares accepts the shares of a backup. They are checked against the seal
// configuration that the holder read from the backup file. A forged configuration is harmless: its shares are collected
// apart from the shares of any other configuration, and they cannot decrypt a real backup.
func checkBackupShares(_ context.Context, s *submission) error {
	n := s.node
	switch {
	case !n.HasNoKeys():
	case s.q.Ceremony == ceremony.KindMerge:
		return n.ErrNoSealConfig()
	default:
		if err := n.CheckInitToken(s.who, &sys.InitRequest{InitToken: s.q.InitToken}); err != nil {
			return err
		}
	}
	set, err := seal.DecodeConfig(s.q.SealConfig)
	if err != nil {
		return kms.Errorf(kms.CodeValidation, "The backup's seal configuration cannot be read.").WithCause(err)
	}
	bound := n.Backups.ClusterID()
	if bound != "" && bound != hex.EncodeToString(set.ClusterID[:]) {
		return kms.Errorf(kms.CodeConflict,
			"This backup is from another cluster: restore it on nodes that are not initialized.")
	}
	if err := s.takeShares(set); err != nil {
		return err
	}
	if own, _, err := n.SealConfig(); err != nil || shareSetDigest(own) != s.Subject {
		s.Source = cmp.Or(s.who.Addr, "unknown")
	}
	return nil
}

// backupTerms returns the parameters that share holders agree to for a restore or a merge. The backup is identified by
// the hash of its manifest, which in turn contains the hash of the backup's state.
func backupTerms(q *ceremony.CollectRequest) (ceremony.Terms, error) {
	m, err := archive.ManifestOf(q.Proof)
	if errors.Is(err, archive.ErrLater) {
		return ceremony.Terms{}, kms.Errorf(kms.CodeValidation, "Nothing was changed: %v on the nodes.", err)
	}
	if err != nil {
		return ceremony.Terms{}, kms.Errorf(kms.CodeValidation, "The backup's manifest cannot be read.").WithCause(err)
	}
	effect := "replaces the state of the cluster"
	switch {
	case q.Drill:
		effect = "none: it is only tried"
	case q.Ceremony == ceremony.KindMerge && q.RepeatRevocations:
		effect = "adds what the cluster lacks, and repeats revocations"
	case q.Ceremony == ceremony.KindMerge:
		effect = "adds what the cluster lacks"
	}
	sum := sha256.Sum256(q.Proof)
	t := ceremony.Terms{Kind: q.Ceremony, List: []ceremony.Term{
		{Name: "backup", Value: hex.EncodeToString(sum[:])},
		{Name: "cluster", Value: hex.EncodeToString(m.ClusterID[:])},
		{Name: "state of", Value: fmt.Sprintf("%s, index %d.%d", m.Time().Format(time.RFC3339), m.Epoch, m.Index)},
		{Name: "keys", Value: fmt.Sprint(m.Keys)},
		{Name: "effect", Value: effect},
	}}
	for _, key := range slices.Compact(slices.Sorted(slices.Values(q.Keys))) {
		t.List = append(t.List, ceremony.Term{Name: "key", Value: key})
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(q.Secrets))) {
		t.List = append(t.List, ceremony.Term{Name: "secret", Value: name})
	}
	return t, nil
}

// redeemBackupTicket is like redeemTicket, but for a restore or a merge. Shares collected for a real run also authorize
// a drill (a trial run), which does not use them up. Shares collected for a drill authorize only a drill.
func (n *Node) redeemBackupTicket(ctx context.Context, given []kms.SensitiveString, q ceremony.CollectRequest) (
	shares []kms.SensitiveString, spend func(), err error) {
	if gate.Ticket(given) == "" {
		return given, func() {}, nil
	}
	t, err := backupTerms(&q)
	if err != nil {
		return nil, nil, err
	}
	if shares, spend, err = n.redeemTicket(ctx, given, t); q.Drill && kms.CodeOf(err) == kms.CodeConflict {
		q.Drill = false
		shares, _, err = n.redeemBackupTicket(ctx, given, q)
		spend = func() {}
	}
	return shares, spend, err
}
