package client

import (
	"cmp"
	"context"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// CollectKeyShares submits key shares for one ceremony. Once a threshold is reached the answer has a ticket, which the
// ceremony's own method takes as its only key share.
func (c *Client) CollectKeyShares(ctx context.Context, r ceremony.CollectRequest) (*ceremony.CollectAnswer, error) {
	r.Region = cmp.Or(r.Region, c.cfg.Region)
	pinned := r.Ceremony == ceremony.KindAutoUnsealAdd // Another node would name its own provider.
	return collectCall[ceremony.CollectAnswer](ctx, c, wire.Collect, &r, pinned)
}

// CancelCollect wipes the key shares that were collected for a ceremony, and returns what the collection was.
func (c *Client) CancelCollect(ctx context.Context, id string) (*ceremony.Collection, error) {
	return collectCall[ceremony.Collection](ctx, c, wire.CancelCollect, &ceremony.CancelCollectRequest{ID: id}, false)
}

// collectCall fails over between the nodes, since each of them finds every collection and a share counts once.
func collectCall[Answer any](ctx context.Context, c *Client, route string, request any, pinned bool) (*Answer, error) {
	o, answer := collect(nil), new(Answer)
	send, err := c.prepare(wire.SystemRoute(route), request, o)
	if err != nil {
		return nil, err
	}
	err = c.overNodes(ctx, target{pinned: pinned, again: anytime}, o, func(ctx context.Context, n *node) error {
		return c.attempt(ctx, n, send, o, answer)
	})
	if err != nil {
		return nil, err
	}
	return answer, nil
}
