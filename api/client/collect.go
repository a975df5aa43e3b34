package client

import (
	"cmp"
	"context"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// CollectKeyShares submits key shares for one ceremony. Once the threshold is reached, the response contains a ticket.
// Pass the ticket as the only key share to the method that performs the ceremony.
func (c *Client) CollectKeyShares(ctx context.Context, r ceremony.CollectRequest) (*ceremony.CollectAnswer, error) {
	r.Region = cmp.Or(r.Region, c.cfg.Region)
	// Stay on one node, because each node has its own auto-unseal provider.
	pinned := r.Ceremony == ceremony.KindAutoUnsealAdd
	return collectCall[ceremony.CollectAnswer](ctx, c, wire.Collect, &r, pinned)
}

// CancelCollect wipes the key shares that were collected for a ceremony, and returns the cancelled collection.
func (c *Client) CancelCollect(ctx context.Context, id string) (*ceremony.Collection, error) {
	return collectCall[ceremony.Collection](ctx, c, wire.CancelCollect, &ceremony.CancelCollectRequest{ID: id}, false)
}

// collectCall calls a route that collects key shares or cancels a collection. Retrying on another node is safe, because
// every node can find every collection, and a share that is sent twice counts only once. If pinned is true, only the
// first address is used.
func collectCall[Answer any](ctx context.Context, c *Client, route string, request any, pinned bool) (*Answer, error) {
	o, answer := applyOptions(nil), new(Answer)
	send, err := c.prepare(wire.SystemRoute(route), request, o)
	if err != nil {
		return nil, err
	}
	err = c.tryNodes(ctx, target{firstAddrOnly: pinned, retry: retryAlways}, o,
		func(ctx context.Context, n *node, o *options) error {
			return c.attempt(ctx, n, send, o, answer)
		})
	if err != nil {
		return nil, err
	}
	return answer, nil
}
