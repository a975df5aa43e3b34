package client

import (
	"context"

	"github.com/lockstep-kms/lockstep/kms"
)

// withSession adds the token of Config.Session to p and calls send. If the token is rejected, it tries one other token.
func (c *Client) withSession(ctx context.Context, p *preparedRequest, o *options, send func() error) (err error) {
	if c.cfg.Session == nil || p.open {
		return send()
	}
	token := ""
	for range 2 {
		token, err = c.cfg.Session(ctx, c, token)
		if err != nil {
			return err
		}
		p.header.Set("Authorization", "Bearer "+token)
		err = send()
		// An earlier attempt may have applied a write, and the next token may belong to another caller.
		inDoubt := o.idempotencyKey != "" && o.meta.Attempts-o.busyAttempts > 1
		if kms.CodeOf(err) != kms.CodeUnauthenticated || inDoubt {
			break
		}
	}
	return err
}
