package chaos

import (
	"context"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// collectingHolders simulates holders of key shares who submit their shares one by one, each to any node. The cluster
// returns a ticket for the collected shares, and the call receives that ticket instead of the shares. Both holders make
// a mistake: one submits the same share twice, and the other begins by submitting a share to a rekey with different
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

// maybeCollectShares wraps a command so that it takes its key shares from collectingHolders. It does so only for the
// mistake named collected, and returns the command unchanged for any other.
func (r *run) maybeCollectShares(how mistake, terms ceremony.CollectRequest, do command) command {
	if how != collected {
		return do
	}
	return func(ctx context.Context, _ shareHolders) error { return do(ctx, r.collectingHolders(ctx, terms)) }
}
