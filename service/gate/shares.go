package gate

import (
	"context"
	"strings"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// Collector keeps the key shares that holders submitted one by one. Errors are *kms.Error.
type Collector interface {
	// Redeem returns the shares of a ticket and the label of their collection, if they were submitted for these terms.
	Redeem(ctx context.Context, ticket string, t ceremony.Terms) (shares []kms.SensitiveString, label string, err error)
	// Spend wipes the shares of a ticket.
	Spend(ctx context.Context, ticket string)
	// Collections lists the collections of some kinds.
	Collections(ctx context.Context, kinds ...ceremony.Kind) []ceremony.Collection
	// Cancel wipes the shares of a collection.
	Cancel(ctx context.Context, id string) (*ceremony.Collection, error)
}

// Ticket returns the ticket that a request has in the place of key shares, or "".
func Ticket(given []kms.SensitiveString) string {
	if len(given) == 1 && strings.HasPrefix(string(given[0]), ceremony.TicketPrefix) {
		return string(given[0])
	}
	return ""
}

// redeemed are the shares that a request got for its ticket.
type redeemed struct {
	ticket string
	terms  ceremony.Terms
	shares []kms.SensitiveString
}

// KeyShares returns the shares of a change: those that it was given, or those that were collected for its terms. The
// caller still has to prove them. Collected shares are wiped once the change is made.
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
		r.redeemed = &redeemed{ticket, t, shares}
	}
	return r.redeemed.shares, nil
}

// spendShares ends the collection of a change that was made.
func (r *Request) spendShares() {
	if r.redeemed != nil && r.applied {
		r.gate.Collector.Spend(r.Ctx, r.redeemed.ticket)
	}
}

// ProveShares refuses anything less than a threshold of the cluster's present key shares. The guard holds for as long
// as they are the present ones.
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
