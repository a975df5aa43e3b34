package client

import (
	"context"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// FailoverSite makes the nodes of a site the cluster's voters, when the majority of the voters is lost. It requires a
// threshold of the key shares, and no identity. It is refused while any node that can be reached hears a leader.
func (c *Client) FailoverSite(ctx context.Context, r ceremony.FailoverRequest) (*ceremony.FailoverAnswer, error) {
	return do[ceremony.FailoverAnswer](ctx, c, wire.SystemRoute(wire.Failover), &r, nil)
}
