// Package approval implements the operations that configure two-person approval and that list and sign requests. The
// gate enforces approvals. See DESIGN.md.
package approval

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/crypto/ssh"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/internal/approver"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

const (
	maxApprovers         = 20
	maxExceptionsListed  = 10_000
	maxExceptionsInTerms = 20
)

var approverName = regexp.MustCompile(`^\w[\w.@+-]{0,63}$`)

// Bind registers the handlers for the operations on approvals.
func Bind(t *gate.Table) {
	t.Handlers[kms.OpEnableApprovals] = gate.Write(nil, enable, replay, gate.Fresh)
	t.Handlers[kms.OpDisableApprovals] = gate.Write(nil, disable, replay, gate.Fresh)
	t.Handlers[kms.OpListApprovals] = gate.Read(nil, list)
	t.Handlers[kms.OpDescribeApproval] = gate.Read(nil, describe)
	t.Handlers[kms.OpApproveRequests] = gate.Write(nil, sign, replay, gate.Fresh)
	t.Handlers[kms.OpRejectRequests] = gate.Write(nil, sign, replay, gate.Fresh)
}

// parseApprovers validates a configuration, and describes it for the holders of key shares.
func parseApprovers(approvers []ceremony.Approver, required int) (*kms.Approvers, []ceremony.Term, error) {
	invalid := func(format string, args ...any) (*kms.Approvers, []ceremony.Term, error) {
		return nil, nil, kms.Errorf(kms.CodeValidation, format, args...)
	}
	if len(approvers) < catalog.MinApprovals || len(approvers) > maxApprovers {
		return invalid("Specify %d to %d approvers.", catalog.MinApprovals, maxApprovers)
	}
	if required < catalog.MinApprovals || required > len(approvers) {
		return invalid("The required number of approvals must be at least %d, and at most the number of approvers.",
			catalog.MinApprovals)
	}
	p := &kms.Approvers{Schema: 1, ID: rand.Text(), Required: required, Keys: map[string]string{}}
	var terms []ceremony.Term
	for _, a := range approvers {
		if !approverName.MatchString(a.Name) || p.Keys[a.Name] != "" {
			return invalid("Each approver needs a unique name of up to 64 letters, digits and the characters _.@+-.")
		}
		key, err := approver.ParseKey(a.PublicKey)
		if err != nil {
			return invalid("The key of approver %s is invalid: %v.", a.Name, err)
		}
		for other, text := range p.Keys {
			if text == approver.Format(key) {
				return invalid("The approvers %s and %s have the same key. Each needs their own.", other, a.Name)
			}
		}
		p.Keys[a.Name] = approver.Format(key)
		terms = append(terms, ceremony.Term{Name: "approver", Value: a.Name + " " + ssh.FingerprintSHA256(key)})
	}
	slices.SortFunc(terms, func(a, b ceremony.Term) int { return strings.Compare(a.Value, b.Value) })
	return p, append(terms, ceremony.Term{Name: "required", Value: fmt.Sprint(required)}), nil
}

func exceptions(v *catalog.View) (*ceremony.ApprovalExceptions, error) {
	all, err := v.Peek("the response lists the exceptions again once approvals are on").ApprovalExceptions()
	if err != nil {
		return nil, err
	}
	sum := sha256.Sum256([]byte(strings.Join(all, "\n")))
	return &ceremony.ApprovalExceptions{Items: append([]string{}, all[:min(len(all), maxExceptionsListed)]...),
		Count: len(all), Digest: hex.EncodeToString(sum[:16])}, nil
}

// EnableTerms returns the configuration that q asks for, and the terms that the holders of key shares agree to.
func EnableTerms(r *gate.Request, q *ceremony.EnableApprovalsRequest) (p *kms.Approvers, t ceremony.Terms, err error) {
	t.Kind = ceremony.KindEnableApprovals
	if p, t.List, err = parseApprovers(q.Approvers, q.Required); err != nil {
		return nil, t, err
	}
	e, err := exceptions(r.View)
	if err != nil {
		return nil, t, err
	}
	if q.Agreed != "" && q.Agreed != e.Digest {
		return nil, t, kms.Errorf(kms.CodeInvalidState, "The retention limits or expiry dates changed after you "+
			"reviewed them. Nothing was changed. Run the command again.")
	}
	t.List = append(t.List, ceremony.Term{Name: "exceptions", Value: fmt.Sprintf("%d (digest %s)", e.Count, e.Digest)})
	for _, item := range e.Items[:min(e.Count, maxExceptionsInTerms)] {
		t.List = append(t.List, ceremony.Term{Name: "exception", Value: item})
	}
	return p, t, nil
}

// DisableTerms returns the terms for turning approvals off.
func DisableTerms() ceremony.Terms {
	return ceremony.Terms{Kind: ceremony.KindDisableApprovals, List: []ceremony.Term{
		{Name: "approvals", Value: "are turned off"},
		{Name: "held deletions", Value: "are cancelled if they were rejected, and otherwise proceed"}}}
}

func enable(r *gate.Request, q *ceremony.EnableApprovalsRequest) (*gate.Change, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	p, terms, err := EnableTerms(r, q)
	if err != nil {
		return nil, err
	}
	r.NotePair(audit.Document("terms", strings.Join(terms.Lines(), "\n")))
	c, err := configure(r, "approval.enabled", p, q.KeyShares, terms)
	if err != nil {
		return nil, err
	}
	c.AnswerAfter = func() any {
		a := answer(r, p, nil)
		a.Exceptions, _ = exceptions(r.View) // The change is made, so the call must succeed.
		return a
	}
	return c, nil
}

func disable(r *gate.Request, q *ceremony.KeySharesRequest) (*gate.Change, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	return configure(r, "approval.disabled", nil, q.KeyShares, DisableTerms())
}

func configure(r *gate.Request, event string, p *kms.Approvers, given []kms.SensitiveString, t ceremony.Terms) (
	*gate.Change, error) {
	shares, err := r.KeyShares(given, t)
	if err != nil {
		return nil, err
	}
	if err := r.ProveShares(shares); err != nil {
		return nil, err
	}
	if p == nil {
		if err := cancelRejectedFirst(r); err != nil {
			return nil, err
		}
	}
	writes, err := r.View.PutApprovers(p)
	return &gate.Change{Event: event, Writes: writes, Answer: answer(r, p, nil)}, err
}

func answer(r *gate.Request, p *kms.Approvers, requests []catalog.Pending) *ceremony.ApprovalsAnswer {
	a := &ceremony.ApprovalsAnswer{Enabled: p != nil, ClusterID: r.View.ClusterID(), Epoch: r.View.Epoch(),
		Approvers: []ceremony.Approver{}, Requests: []ceremony.PendingApproval{}}
	for _, one := range requests {
		a.Requests = append(a.Requests, entry(r.View, p, one))
	}
	if p == nil {
		return a
	}
	a.Required = p.Required
	for _, name := range slices.Sorted(maps.Keys(p.Keys)) {
		a.Approvers = append(a.Approvers, ceremony.Approver{Name: name, PublicKey: p.Keys[name]})
	}
	return a
}
