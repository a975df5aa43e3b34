package ceremonies

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/api/sys"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/server/collect"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/operator"
)

// maxTermsBytes limits the size of a ceremony's parameters (its terms), because they are kept in memory and written to
// audit records.
const maxTermsBytes = 64 << 10

// submission holds the key shares that one holder submits, and the terms of the ceremony that they are meant for.
type submission struct {
	collect.Submission
	node *Node
	who  sys.Caller
	q    *ceremony.CollectRequest

	// The check of the shares leaves the state that it used, so that the terms come from the same state.
	request *gate.Request
	logged  *fsm.View
	pending *ceremony.PendingRekey
}

// prepare validates the key shares and computes the terms, to which the holder agrees by submitting the shares. The
// shares come first, so that a caller without a valid one learns nothing from the other errors.
func (s *submission) prepare(ctx context.Context) (err error) {
	defer func() {
		if s.request != nil {
			s.request.Release()
		}
	}()
	k, known := kinds[s.q.Ceremony]
	if !known {
		k = unknownKind
	}
	if err := k.checkShares(ctx, s); err != nil {
		return err
	}
	if s.Terms, err = k.terms(s); err != nil {
		return err
	}
	if k.concurrent {
		s.Subject += s.Terms.String()
	}
	if k.admit != nil {
		if err := k.admit(ctx, s); err != nil {
			return err
		}
	}
	if len(s.Terms.String()) > maxTermsBytes {
		return kms.Errorf(kms.CodeValidation, "The parameters of a ceremony can have at most %d bytes.", maxTermsBytes)
	}
	if len(s.q.AgreedTerms) > 0 && !slices.Equal(s.q.AgreedTerms, s.Terms.List) {
		return kms.Errorf(kms.CodeConflict, "The operation's details have changed since you saw them, so your share "+
			"was not counted. Run the command again to review the new details.")
	}
	return nil
}

// openView gives s a request whose view the leader has confirmed.
func (s *submission) openView(ctx context.Context) (err error) {
	if err := s.node.confirm(ctx); err != nil {
		return err
	}
	s.request, err = s.node.Service.Background(ctx)
	return err
}

// checkClusterShares accepts the shares that unseal the cluster.
func checkClusterShares(ctx context.Context, s *submission) error {
	if err := s.openView(ctx); err != nil {
		return err
	}
	set, err := s.request.View.SealConfig()
	if err != nil {
		return err
	}
	return s.takeShares(set)
}

// checkNewShares accepts the shares that a pending rekey has handed out.
func checkNewShares(ctx context.Context, s *submission) error {
	if err := s.openView(ctx); err != nil {
		return err
	}
	pending, set, err := operator.PendingRekey(s.request.View)
	if err != nil {
		return err
	}
	s.pending = pending
	return s.takeShares(set)
}

// takeShares accepts the submitted shares if all of them belong to the set.
func (s *submission) takeShares(set seal.Config) error {
	shares := map[int]kms.SensitiveString{}
	for _, share := range s.q.KeyShares {
		number, err := set.ShareNumber(string(share))
		if err != nil {
			return err
		}
		shares[number] = kms.SensitiveString(strings.TrimSpace(string(share)))
	}
	s.Submission = collect.Submission{Subject: shareSetDigest(set), Threshold: int(set.Threshold), Shares: shares}
	return nil
}

// shareSetDigest returns a hash of c's set of shares. If two seal configurations have the same hash, they accept the
// same shares.
func shareSetDigest(c seal.Config) string {
	sum := sha256.Sum256(fmt.Append(nil, c.ClusterID, c.SetID, c.Threshold, c.ShareSalt, c.ShareMACs))
	return hex.EncodeToString(sum[:])
}

// warning returns a message that lists which of a rekey's new shares may be lost. These are the shares that no holder
// has shown yet, either to 'rekey prove' or for this ceremony. It returns "" if there are none.
func (s *submission) warning(submitted []int) string {
	if s.pending == nil {
		return ""
	}
	var missing []string
	for _, number := range s.pending.Missing {
		if s.Shares[number] == "" && !slices.Contains(submitted, number) {
			missing = append(missing, fmt.Sprint(number))
		}
	}
	if len(missing) == 0 {
		return ""
	}
	return "'rekey prove' has not seen share " + strings.Join(missing, ", ") + ". A lost share cannot be recreated."
}
