package gate

import (
	"context"
	"errors"
	"slices"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/internal/sitename"
	"github.com/lockstep-kms/lockstep/kms"
)

// This file holds what the gate does differently while the node's site is cut off. That may last for days, so nothing
// that an application needs in order to decrypt may depend on the leader.

// noticeAttempts is how many failed confirmations outlast the seconds that a node takes to count as cut off.
const noticeAttempts = 6

// mayBeCutOff reports whether the cluster has sites and no leader responds. It is slow, but unlike IsCutOff it holds
// from the first moment of a cut.
func (r *Request) mayBeCutOff(ctx context.Context) bool {
	seen := r.Cluster.Sites(ctx)
	return slices.ContainsFunc(seen.Sites, func(s kms.Site) bool { return s.Name != sitename.None }) &&
		seen.Leader == ""
}

// confirmOrLease prepares the view for a Lasting operation. It catches up with the leader if it can. A node that is cut
// off serves from its own state instead, and sets ValidUntil.
func (r *Request) confirmOrLease(ctx context.Context) error {
	for attempt := 1; !r.useLeaseIfCutOff(); attempt++ {
		err := r.confirm(ctx)
		if err == nil || attempt == noticeAttempts || !r.mayBeCutOff(ctx) || r.gate.Node.Lease() != nil {
			return err
		}
	}
	return nil
}

func (r *Request) useLeaseIfCutOff() bool {
	now := r.gate.Node.Clock() // The clock is read first, so that a pause here can only make the end earlier.
	left, cutOff := r.gate.Node.CutOff()
	if !cutOff || left <= 0 {
		return false
	}
	r.leased, r.validUntil = true, now+left.Milliseconds()
	r.refreshView() // A valid lease proves only that the latest view is recent enough.
	return true
}

// ValidUntil returns the time, in Unix ms, by which the credentials that the request issues must end. That is the end
// of the lease if the node is cut off, because the caller's right to them may have been revoked. A session that
// was issued so passes the limit on. Without a limit it returns 0.
func (r *Request) ValidUntil() int64 {
	if s := r.Principal.Session; s != nil && s.NotAfter != 0 && (r.validUntil == 0 || s.NotAfter < r.validUntil) {
		return s.NotAfter
	}
	return r.validUntil
}

// ErrSessionEnds is the cause of a refusal that follows from the age of the caller's session alone.
var ErrSessionEnds = errors.New("the session is about to expire")

// standsWithoutLeader reports whether a node that is cut off may return a refusal unconfirmed. Clients log in again
// when they are told that their session has ended, but not when a node is unavailable.
func (r *Request) standsWithoutLeader(refusal error) bool {
	f, failed := errors.AsType[*auth.Failure](refusal)
	return (failed && f.Kind == auth.FailureExpired || errors.Is(refusal, ErrSessionEnds)) && r.IsCutOff()
}
