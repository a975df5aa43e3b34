package servicetest

import (
	"bytes"
	"cmp"
	"crypto/ed25519"
	"crypto/sha256"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/hiddeco/sshsig"
	"golang.org/x/crypto/ssh"

	"github.com/lockstep-kms/lockstep/internal/approver"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/gate"
)

func approverKey(name string) ssh.Signer {
	seed := sha256.Sum256([]byte(name))
	signer, _ := ssh.NewSignerFromKey(ed25519.NewKeyFromSeed(seed[:])) // Every Ed25519 key is supported.
	return signer
}

// EnableApprovalsRequest requires two of the approvers "a", "b" and "c".
func EnableApprovalsRequest(shares ...kms.SensitiveString) *ceremony.EnableApprovalsRequest {
	q := &ceremony.EnableApprovalsRequest{Required: 2, KeyShares: shares}
	for _, name := range []string{"a", "b", "c"} {
		key := approver.Format(approverKey(name).PublicKey())
		q.Approvers = append(q.Approvers, ceremony.Approver{Name: name, PublicKey: key})
	}
	return q
}

// SignApprovals returns the named approver's decision on all of a.Requests.
func SignApprovals(a *ceremony.ApprovalsAnswer, name string, approve bool) *ceremony.SignApprovalsRequest {
	s, err := sshsig.Sign(bytes.NewReader(a.Statement(approve)), approverKey(name), sshsig.HashSHA512,
		ceremony.ApprovalNamespace)
	if err != nil {
		panic(err)
	}
	q := &ceremony.SignApprovalsRequest{Signature: string(sshsig.Armor(s))}
	for _, p := range a.Requests {
		q.IDs = append(q.IDs, p.ID)
	}
	return q
}

// DropApprovers turns approvals off as release 9 did, without cancelling rejected deletions. A rejoin can do the same.
func (w *World) DropApprovers(t *testing.T) {
	t.Helper()
	r, err := w.Gate.Background(t.Context())
	Want(t, "a request", err, "")
	defer r.Release()

	_, err = r.Commit(t.Context(), func() (*gate.Change, error) {
		writes, err := r.View.PutApprovers(nil)
		return &gate.Change{Event: "approval.disabled", Writes: writes}, err
	})
	Want(t, "turning approvals off", err, "")
}

// EnableApprovals turns approvals on with EnableApprovalsRequest.
func (w *World) EnableApprovals(t testing.TB) *ceremony.ApprovalsAnswer {
	t.Helper()
	return w.As(w.Root).Must(t, kms.OpEnableApprovals, EnableApprovalsRequest(w.KeyShare())).(*ceremony.ApprovalsAnswer)
}

// Approvals lists the pending requests.
func (do Caller) Approvals(t testing.TB) *ceremony.ApprovalsAnswer {
	t.Helper()
	return do.Must(t, kms.OpListApprovals, &ceremony.ListApprovalsRequest{}).(*ceremony.ApprovalsAnswer)
}

// Approve has the named approvers sign a request.
func (do Caller) Approve(t testing.TB, id string, names ...string) {
	t.Helper()
	a := do.Must(t, kms.OpDescribeApproval, &ceremony.DescribeApprovalRequest{ID: id}).(*ceremony.ApprovalsAnswer)
	for _, name := range names {
		do.Must(t, kms.OpApproveRequests, SignApprovals(a, name, true))
	}
}

// ApprovalID returns the request that a refusal names.
func ApprovalID(t testing.TB, err error) string {
	t.Helper()
	if kms.CodeOf(err) != kms.CodeApprovalRequired {
		t.Fatalf("got %v, want approval_required", err)
	}
	return regexp.MustCompile(`\b[0-9a-f]{16}\b`).FindString(err.Error())
}

func prepareShare(t *testing.T, w *World, who Credentials, s *Subject) {
	s.share = w.KeyShare()
}

func prepareHeldDeletion(t *testing.T, w *World, who Credentials, s *Subject) {
	prepareShare(t, w, who, s)
	if !w.As(w.Root).Approvals(t).Enabled {
		w.EnableApprovals(t)
	}
	w.Must(t, who, kms.OpScheduleKeyDeletion, &kms.ScheduleKeyDeletionRequest{KeyID: s.ID})
	s.approvals = w.As(w.Root).Approvals(t)
	s.approvals.Requests = slices.DeleteFunc(s.approvals.Requests, func(p ceremony.PendingApproval) bool {
		return !strings.HasSuffix(p.Effects[0], s.ID)
	})
}

func (s *Subject) signApprovals(approve bool) *ceremony.SignApprovalsRequest {
	none := &ceremony.ApprovalsAnswer{Requests: []ceremony.PendingApproval{{ID: "5d41402abc4b2a76"}}}
	return SignApprovals(cmp.Or(s.approvals, none), "a", approve)
}

var approvalRequests = map[*kms.Operation]ValidRequest{
	kms.OpEnableApprovals: {prepare: prepareShare, Request: func(s *Subject) any {
		return EnableApprovalsRequest(cmp.Or(s.share, "lockstep1qqq"))
	}},
	kms.OpDisableApprovals: {prepare: prepareHeldDeletion, Request: func(s *Subject) any {
		return &ceremony.KeySharesRequest{KeyShares: []kms.SensitiveString{cmp.Or(s.share, "lockstep1qqq")}}
	}},
	kms.OpListApprovals: {Request: func(*Subject) any { return &ceremony.ListApprovalsRequest{} }},
	kms.OpDescribeApproval: {prepare: prepareHeldDeletion, Request: func(s *Subject) any {
		return &ceremony.DescribeApprovalRequest{ID: s.signApprovals(true).IDs[0]}
	}},
	kms.OpApproveRequests: {prepare: prepareHeldDeletion, Request: func(s *Subject) any {
		return s.signApprovals(true)
	}},
	kms.OpRejectRequests: {prepare: prepareHeldDeletion, Request: func(s *Subject) any {
		return s.signApprovals(false)
	}},
}
