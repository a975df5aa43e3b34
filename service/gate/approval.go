package gate

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/kms"
)

// approvalLifetime is how long a request can be approved and repeated. It spans a weekend.
const approvalLifetime = 72 * time.Hour

// unapproved is the cause of a refusal whose request may not be stored yet.
type unapproved struct{ request *kms.Approval }

func (*unapproved) Error() string { return "the change is not approved" }

func newApprovalID() string {
	var id [8]byte
	rand.Read(id[:])
	return hex.EncodeToString(id[:])
}

// requireApproval refuses an irreversible change unless it is approved. It adds the deletion of the approval to the
// change, so the approval is used exactly once. See service/approval/DESIGN.md.
func (r *Request) requireApproval(c *Change) error {
	r.ReplaceNote("approvalRequest", "") // An earlier attempt may have found one.
	found, err := r.View.EffectsOf(c.Writes, r.Scope, r.Regions(), r.LogNow())
	effects := slices.Concat(c.effects, found.Destroys)
	if !c.MergedWithShares {
		effects = append(effects, found.Endangers...)
	}
	if err != nil || len(effects)+len(found.Cancels) == 0 {
		return err
	}
	p, err := r.View.Approvers()
	if p == nil {
		return err
	}
	if err := r.voidApprovals(c, p, found.Cancels); err != nil || len(effects) == 0 {
		return err
	}
	request := r.approvalRequest(effects)
	ref := r.View.ApprovalRef(p, request)
	a, err := r.View.Approval(ref, r.LogNow())
	if err != nil {
		return err
	}
	if a == nil || !p.Approves(a) {
		return kms.Errorf(kms.CodeApprovalRequired, "This change needs approval.").WithCause(&unapproved{request})
	}
	r.Note("approvalRequest", a.ID)
	if len(c.Audit) == 0 {
		c.Audit = append(c.Audit, r.StateChanged(c))
	}
	c.Audit[0].Details = append(c.Audit[0].Details, audit.Texts("approvalRequest", a.ID)...)
	return c.Delete(r, ref, &kms.Approval{Schema: 1})
}

// voidApprovals gives cancelled deletions a new ID, so old signatures fail even if the same date is scheduled again.
func (r *Request) voidApprovals(c *Change, p *kms.Approvers, cancelled []string) error {
	for _, effect := range cancelled {
		void := &kms.Approval{Schema: 1, ID: newApprovalID(), Effects: []string{effect}}
		ref := r.View.ApprovalRef(p, void)
		if old, _ := r.View.Approval(ref, 0); old != nil { // An unreadable record approves nothing.
			void.Date = old.Date
			if err := c.Put(r, ref, void); err != nil {
				return err
			}
		}
	}
	return nil
}

func (r *Request) approvalRequest(effects []string) *kms.Approval {
	a := &kms.Approval{Schema: 1, Effects: effects}
	if p := r.Principal; p != nil {
		a.Account, a.Caller, a.Requester = p.Account, p.StableID(), r.requester()
		a.Operation = r.Call.Operation.Name
		if r.Op != nil {
			a.Operation = r.Op.Name
		}
	}
	return a
}

// requester names the caller for approvers.
func (r *Request) requester() string {
	name := kms.Printable(r.Principal.ARN)
	if o := originOf(r.Principal); o.Name != "" {
		name += ", signed in as " + kms.Printable(o.Name)
	}
	return name
}

// DeletionNote returns the note for a deletion that the caller schedules. Approvals may be turned on later, so
// every deletion has one.
func (r *Request) DeletionNote() *kms.DeletionNote {
	return &kms.DeletionNote{Requester: r.requester(), Name: r.Key.Alias}
}

// fileRequest stores the request behind a refusal of requireApproval, and returns an error that names it. It returns
// other errors unchanged.
func (r *Request) fileRequest(ctx context.Context, refusal error) error {
	u, ok := errors.AsType[*unapproved](refusal)
	if !ok || u.request.IsHeld() {
		return refusal
	}
	var p *kms.Approvers
	var a *kms.Approval
	_, err := r.Commit(ctx, func() (c *Change, err error) {
		if p, err = r.View.Approvers(); p == nil {
			return nil, cmp.Or(err, errContended())
		}
		ref := r.View.ApprovalRef(p, u.request)
		if a, err = r.View.Approval(ref, r.LogNow()); a != nil || err != nil {
			return nil, err
		}
		a = u.request
		return r.planRequest(ref, a)
	})
	if kms.CodeOf(err) == kms.CodeOutcomeUnknown { // Only the request's fate is unknown, not the change's.
		return kms.Errorf(kms.CodeUnavailable, "Nothing was changed. The change needs approval, but the approval "+
			"request could not be stored. Try again.").RetryIn(time.Second)
	}
	if err != nil {
		return err
	}
	return kms.Errorf(kms.CodeApprovalRequired, "This change needs approval. Approval request %s has %d of %d "+
		"approvals. Ask the approvers to run 'lockstep approval approve %[1]s', then repeat the change before %[4]s.",
		a.ID, len(a.ApprovedBy), p.Required, audit.Stamp(kms.Time(a.Date).Truncate(time.Second)))
}

func (r *Request) planRequest(ref fsm.Ref, a *kms.Approval) (*Change, error) {
	scopes := r.View.IDs().ApprovalsOf(a.Account, a.Caller)
	err := r.RequireBelow(scopes[0], limits.CallerApprovals, "The caller")
	if err == nil {
		err = r.RequireBelow(scopes[1], limits.AccountApprovals, "The account")
	}
	if err != nil { // AWS clients would retry limit_exceeded.
		return nil, kms.Errorf(kms.CodeApprovalRequired,
			"This change needs approval, but the approval request could not be created. %s", kms.AsError(err).Message)
	}
	a.ID = newApprovalID()
	a.Date = r.LogNow() + approvalLifetime.Milliseconds()
	event := r.Event("ApprovalRequested", audit.Pair{Key: "approvalRequest", Value: a.ID},
		audit.Document("effects", strings.Join(a.Effects, "\n")))
	c := &Change{Event: "approval.requested", Audit: []*audit.Record{event}}
	return c, c.Put(r, ref, a, scopes...)
}

// UseApproval is for an irreversible action that is not a transaction of the gate, such as a restore. Call it just
// before the action. It does nothing while approvals are off.
func (r *Request) UseApproval(ctx context.Context, effects ...string) error {
	b, err := r.BackgroundForCaller(ctx)
	if err != nil {
		return err
	}
	defer b.Release()
	b.Scope = r.Scope
	_, err = b.Commit(ctx, func() (*Change, error) {
		if p, err := b.View.Approvers(); p == nil {
			return nil, err
		}
		return &Change{Event: "approval.used", effects: effects}, nil
	})
	for _, p := range b.parameters.pairs {
		r.NotePair(p)
	}
	return err
}
