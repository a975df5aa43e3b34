package gate

import (
	"context"
	"strings"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// Collector keeps the key shares that holders submit one at a time. Its errors are of type *kms.Error.
type Collector interface {
	// Redeem returns the shares of a ticket and the label of their collection. The shares must have been submitted for
	// the terms t.
	Redeem(ctx context.Context, ticket string, t ceremony.Terms) (shares []kms.SensitiveString, label string, err error)
	// Spend wipes the shares of a ticket.
	Spend(ctx context.Context, ticket string)
	// Collections lists the collections of the given kinds.
	Collections(ctx context.Context, kinds ...ceremony.Kind) []ceremony.Collection
	// Cancel wipes the shares of a collection.
	Cancel(ctx context.Context, id string) (*ceremony.Collection, error)
}

// Ticket returns the ticket that a request carries in place of key shares, or "" if there is none.
func Ticket(given []kms.SensitiveString) string {
	if len(given) == 1 && strings.HasPrefix(string(given[0]), ceremony.TicketPrefix) {
		return string(given[0])
	}
	return ""
}

// redeemedShares holds the shares that a request obtained with its ticket.
type redeemedShares struct {
	ticket string
	terms  ceremony.Terms
	shares []kms.SensitiveString
}

// KeyShares returns the key shares for a change. If given is a ticket, these are the shares collected for the terms t;
// otherwise they are given itself. The caller must still verify them with ProveShares. Collected shares are wiped once
// the change is applied.
func (r *Request) KeyShares(given []kms.SensitiveString, t ceremony.Terms) ([]kms.SensitiveString, error) {
	ticket := Ticket(given)
	if ticket == "" || r.gate.Collector == nil {
		return given, nil
	}
	if r.redeemed == nil || !r.redeemed.terms.Equal(t) { // The terms may differ when the change is decided again.
		shares, label, err := r.gate.Collector.Redeem(r.Ctx, ticket, t)
		if err != nil {
			return nil, err
		}
		r.Note("collection", label)
		r.redeemed = &redeemedShares{ticket, t, shares}
	}
	return r.redeemed.shares, nil
}

// spendShares wipes the collected shares once their change has been applied.
func (r *Request) spendShares() {
	if r.redeemed != nil && r.applied {
		r.gate.Collector.Spend(r.Ctx, r.redeemed.ticket)
	}
}

// ProveShares verifies that shares contains at least a threshold of the cluster's current key shares. The returned
// guard holds for as long as those shares remain current.
func (r *Request) ProveShares(shares []kms.SensitiveString) (fsm.Guard, error) {
	present, guard, err := r.View.SealConfig()
	if err != nil {
		return guard, err
	}
	texts := make([]string, len(shares))
	for i, s := range shares {
		texts[i] = string(s)
	}
	return guard, r.View.Barrier().Prove(present, texts)
}
