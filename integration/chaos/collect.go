package chaos

import (
	"context"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// collectingHolders simulates holders of key shares who submit their shares one by one, each to any node. The cluster
// returns a ticket for the collected shares, and the ticket is passed to the call in their place. Both holders make a
// mistake: the first submits the same share twice, and the second first submits a share for a rekey with other
// parameters.
func (r *run) collectingHolders(ctx context.Context, terms ceremony.CollectRequest) shareHolders {
	rng := forkRand(r.rng)
	submit := func(q ceremony.CollectRequest, share kms.SensitiveString) (*ceremony.CollectAnswer, error) {
		q.KeyShares = []kms.SensitiveString{share}
		return r.pickHealthyNode(rng).anonymousClient.CollectKeyShares(ctx, q)
	}
	return func(call func([]kms.SensitiveString) error) error {
		return r.withCorrectShares(func(shares []kms.SensitiveString) error {
			if _, err := submit(terms, shares[0]); err != nil {
				return err
			}
			_, _ = submit(terms, shares[0]) // The ceremony must succeed regardless of the responses to these two calls.
			_, _ = submit(ceremony.CollectRequest{Ceremony: ceremony.KindRekey, Shares: 5, Threshold: 4}, shares[1])
			a, err := submit(terms, shares[1])
			if err != nil {
				return err
			}
			if a.Ticket == "" { // The node that held the first share is gone.
				return kms.Errorf(kms.CodeUnavailable, "The collection has %d of its shares.", a.Progress)
			}
			return call([]kms.SensitiveString{a.Ticket})
		})
	}
}

// maybeCollectShares returns do unchanged, unless how is collected. In that case it returns a command that runs do with
// the key shares of collectingHolders.
func (r *run) maybeCollectShares(how mistake, terms ceremony.CollectRequest, do command) command {
	if how != collected {
		return do
	}
	return func(ctx context.Context, _ shareHolders) error { return do(ctx, r.collectingHolders(ctx, terms)) }
}
