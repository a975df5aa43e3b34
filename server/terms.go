package server

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/api/sys"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/server/collect"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/keys"
	"github.com/lockstep-kms/lockstep/service/operator"
)

// maxTermsBytes limits the size of a ceremony's parameters (its terms), because they are kept in memory and written to
// audit records.
const maxTermsBytes = 64 << 10

// shareSubmission holds the key shares that one holder submits, together with the parameters of the ceremony that they
// are meant for.
type shareSubmission struct {
	collect.Submission
	unprovenShares []int // numbers of a rekey's new shares that still lack proof of receipt
}

// prepareSubmission validates a holder's key shares and computes the ceremony's parameters (its terms). By submitting
// the shares, the holder agrees to these terms.
func (n *node) prepareSubmission(ctx context.Context, who sys.Caller,
	q *ceremony.CollectRequest) (p *shareSubmission, err error) {
	switch q.Ceremony {
	case ceremony.KindRestore, ceremony.KindMerge:
		p, err = n.prepareBackupSubmission(who, q)
	case ceremony.KindFailover:
		p, err = n.prepareFailoverSubmission(ctx, q)
	case ceremony.KindRejoin:
		p, err = n.prepareRejoinSubmission(ctx, q)
	default:
		p, err = n.prepareClusterSubmission(ctx, q)
	}
	if err == nil && len(p.Terms.String()) > maxTermsBytes {
		err = kms.Errorf(kms.CodeValidation, "The parameters of a ceremony have at most %d bytes.", maxTermsBytes)
	}
	if err == nil && len(q.AgreedTerms) > 0 && !slices.Equal(q.AgreedTerms, p.Terms.List) {
		err = kms.Errorf(kms.CodeConflict, "The terms have changed since you saw them, so your share was not counted. "+
			"Run the command again to see the new ones.")
	}
	return p, err
}

// prepareClusterSubmission implements prepareSubmission for the cluster's own shares. The shares are validated first,
// so that a caller without a valid share learns nothing from the other errors.
func (n *node) prepareClusterSubmission(ctx context.Context, q *ceremony.CollectRequest) (*shareSubmission, error) {
	if n.clusterHasNoKeys() {
		return nil, n.errNoSealConfig()
	}
	if err := (gateNode{n.cluster}).Confirm(ctx); err != nil {
		return nil, err
	}
	r, err := n.service.Background(ctx)
	if err != nil {
		return nil, err
	}
	defer r.Release()
	var pending *ceremony.PendingRekey
	set, err := r.View.SealConfig()
	if q.Ceremony == ceremony.KindRekeyFinish {
		pending, set, err = operator.PendingRekey(r.View)
	}
	if err != nil {
		return nil, err
	}
	p, err := validateShares(set, q.KeyShares)
	if err != nil {
		return nil, err
	}
	switch q.Ceremony {
	case ceremony.KindRekey:
		p.Terms, err = operator.RekeyTerms(r, &ceremony.RekeyRequest{
			Shares: q.Shares, Threshold: q.Threshold, SharesOnly: q.SharesOnly, Recipients: q.Recipients})
	case ceremony.KindRekeyFinish:
		p.Terms, p.unprovenShares = ceremony.FinishTerms(pending), pending.Missing
	case ceremony.KindRootAccessKey:
		p.Terms = ceremony.RootAccessKeyTerms(n.cfg.OperatorAccountID)
	case ceremony.KindAutoUnsealAdd:
		p.Terms, err = operator.AutoUnsealTerms(r)
	case ceremony.KindResetKeyPolicy:
		r.Scope = kms.Scope{Account: n.cfg.OperatorAccountID, Region: cmp.Or(q.Region, n.cfg.Regions[0])}
		p.Terms, err = keys.ResetTerms(r, q.KeyID)
		// Include the key in the subject, so that shares can be collected for several keys at the same time.
		p.Subject += p.Terms.String()
	default:
		err = kms.Errorf(kms.CodeValidation, "There is no ceremony %s.", kms.Printable(string(q.Ceremony)))
	}
	return p, err
}

// warning returns a message that lists which of a rekey's new shares may be lost. These are the shares that no holder
// has shown yet, either to 'rekey prove' or for this ceremony. It returns "" if there are none.
func (p *shareSubmission) warning(submitted []int) string {
	var missing []string
	for _, number := range p.unprovenShares {
		if p.Shares[number] == "" && !slices.Contains(submitted, number) {
			missing = append(missing, fmt.Sprint(number))
		}
	}
	if len(missing) == 0 {
		return ""
	}
	return "'rekey prove' has not seen share " + strings.Join(missing, ", ") + ". A lost one cannot be made again."
}

// prepareBackupSubmission implements prepareSubmission for the shares of a backup. They are checked against the seal
// configuration that the holder read from the backup file. A forged configuration is harmless: its shares are collected
// apart from the shares of any other configuration, and they cannot decrypt a real backup.
func (n *node) prepareBackupSubmission(who sys.Caller, q *ceremony.CollectRequest) (*shareSubmission, error) {
	switch {
	case !n.clusterHasNoKeys():
	case q.Ceremony == ceremony.KindMerge:
		return nil, n.errNoSealConfig()
	default:
		if err := n.checkInitToken(who, &sys.InitRequest{InitToken: q.InitToken}); err != nil {
			return nil, err
		}
	}
	set, err := seal.DecodeConfig(q.SealConfig)
	if err != nil {
		return nil, kms.Errorf(kms.CodeValidation, "The backup's seal configuration cannot be read.").WithCause(err)
	}
	bound := n.dir.ClusterID()
	if bound != "" && bound != hex.EncodeToString(set.ClusterID[:]) {
		return nil, kms.Errorf(kms.CodeConflict, "This backup is of another cluster: restore it on nodes that are not "+
			"initialized.")
	}
	p, err := validateShares(set, q.KeyShares)
	if err != nil {
		return nil, err
	}
	if own, _, err := n.sealConfig(); err != nil || shareSetDigest(own) != p.Subject {
		p.Source = cmp.Or(who.Addr, "unknown")
	}
	p.Terms, err = backupTerms(q)
	return p, err
}

// backupTerms returns the parameters that share holders agree to for a restore or a merge. The backup is identified by
// the hash of its manifest, which in turn contains the hash of the backup's state.
func backupTerms(q *ceremony.CollectRequest) (ceremony.Terms, error) {
	m, err := archive.ManifestOf(q.Proof)
	if errors.Is(err, archive.ErrWrapped) {
		return ceremony.Terms{}, kms.Errorf(kms.CodeValidation, "Nothing was changed: %v.", err)
	}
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
func (n *node) redeemBackupTicket(ctx context.Context, given []kms.SensitiveString, q ceremony.CollectRequest) (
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

// validateShares checks that the given shares belong to the given seal configuration. If one share is invalid, it
// rejects them all.
func validateShares(set seal.Config, given []kms.SensitiveString) (*shareSubmission, error) {
	p := &shareSubmission{Submission: collect.Submission{
		Subject: shareSetDigest(set), Threshold: int(set.Threshold), Shares: map[int]kms.SensitiveString{}}}
	for _, share := range given {
		number, err := set.ShareNumber(string(share))
		if err != nil {
			return nil, err
		}
		p.Shares[number] = kms.SensitiveString(strings.TrimSpace(string(share)))
	}
	return p, nil
}

// shareSetDigest returns a hash of c's set of shares. If two seal configurations have the same hash, they accept the
// same shares.
func shareSetDigest(c seal.Config) string {
	sum := sha256.Sum256(fmt.Append(nil, c.ClusterID, c.SetID, c.Threshold, c.ShareSalt, c.ShareMACs))
	return hex.EncodeToString(sum[:])
}
