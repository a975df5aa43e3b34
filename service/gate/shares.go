package gate

import (
	"context"
	"strings"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// Collector keeps the key shares that their holders submit one at a time. The shares for one ceremony form a
// collection. A request can carry a ticket, a string that refers to a collection, in place of the shares. Errors are
// *kms.Error.
type Collector interface {
	// Redeem returns the shares that ticket refers to, and the label of their collection. The shares must have been
	// submitted for the ceremony and parameters that t describes.
	Redeem(ctx context.Context, ticket string, t ceremony.Terms) (shares []kms.SensitiveString, label string, err error)
	// Spend wipes the shares that ticket refers to, once they have been used.
	Spend(ctx context.Context, ticket string)
}

// Ticket returns the ticket that a request carries in place of key shares, or "" if it carries actual shares. A ticket
// is a string that refers to the shares that a Collector has gathered.
func Ticket(given []kms.SensitiveString) string {
	if len(given) == 1 && strings.HasPrefix(string(given[0]), ceremony.TicketPrefix) {
		return string(given[0])
	}
	return ""
}

// redeemedShares holds the key shares that a request fetched from the Collector, and the arguments of that fetch.
type redeemedShares struct {
	ticket string
	terms  ceremony.Terms
	shares []kms.SensitiveString
}

// KeyShares returns the key shares that authorize a change. If the request supplied the shares themselves, it returns
// them. If the request supplied a ticket (see Ticket), it fetches the shares that were collected for the ceremony t.
// Fetched shares are wiped once the change is applied. In both cases the caller must verify the shares with
// ProveShares.
func (r *Request) KeyShares(given []kms.SensitiveString, t ceremony.Terms) ([]kms.SensitiveString, error) {
	ticket := Ticket(given)
	if ticket == "" || r.gate.Collector == nil {
		return given, nil
	}
	if r.redeemed == nil || !r.redeemed.terms.Equal(t) { // t may differ when the handler runs again.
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

// ProveShares verifies that shares contains at least a threshold of the cluster's current key shares.
func (r *Request) ProveShares(shares []kms.SensitiveString) error {
	present, err := r.View.SealConfig()
	if err != nil {
		return err
	}
	texts := make([]string, len(shares))
	for i, s := range shares {
		texts[i] = string(s)
	}
	return r.View.Barrier().Prove(present, texts)
}
