package client

import (
	"context"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
)

// longWait is the time after which a call with WaitAll first looks for a reason to give to Config.OnLongWait.
const longWait = 3 * time.Second

// watchWait runs explainWait beside an attempt at node n, until stop is called.
func (c *Client) watchWait(ctx context.Context, n *node) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() {
		for gap := longWait; ; gap = min(2*gap, time.Minute) {
			select {
			case <-ctx.Done():
				return
			case <-time.After(gap):
			}
			if c.explainWait(ctx, n) {
				return
			}
		}
	})
	return func() { cancel(); running.Wait() }
}

// explainWait calls Config.OnLongWait if a site may be what n waits for. It returns false if it should be tried again.
func (c *Client) explainWait(ctx context.Context, n *node) (done bool) {
	if h, err := c.healthOf(ctx, n); err != nil || !h.ListsSites() {
		return err == nil
	}
	var answer kms.SitesAnswer
	o := applyOptions(nil)
	send, err := c.prepare(c.routes[kms.OpListSites.Name][0], nil, o)
	if err == nil {
		err = c.withSession(ctx, send, func() error { return c.attempt(ctx, n, send, o, &answer) })
	}
	var away []kms.AwaitedSite
	for _, s := range answer.Sites {
		if s.ServesUntil != nil || len(s.Unfenced) > 0 {
			away = append(away, kms.AwaitedSite{Site: s.Name, ServesUntil: s.ServesUntil, Unfenced: s.Unfenced})
		}
	}
	if ctx.Err() != nil || err == nil && away == nil {
		return false
	}
	c.cfg.OnLongWait(away)
	return true
}
