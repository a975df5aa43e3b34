package client

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
)

// busyNodes holds the refusals that one call got from nodes without capacity. Such a node is healthy, so later calls
// do not avoid it.
type busyNodes struct {
	client *Client

	mu      sync.Mutex
	readyAt map[*node]time.Time // the end of each node's Retry-After; guarded by mu
	last    error               // guarded by mu
}

// isBusy reports whether a node refused a request for lack of capacity.
func isBusy(err error) bool {
	e, answered := errors.AsType[*Error](err)
	return answered && e.Err.Code == kms.CodeThrottled && e.Err.Reason == kms.ReasonBusy
}

// pace wraps ask so that it notes the refusals, and so that hedges honor Retry-After too.
func (b *busyNodes) pace(ask askFunc) askFunc {
	return func(ctx context.Context, n *node, o *options) error {
		if !b.await(ctx, n) {
			return b.refusal()
		}

		err := ask(ctx, n, o)
		if isBusy(err) {
			b.mu.Lock()
			defer b.mu.Unlock()
			b.readyAt[n] = time.Now().Add(max(pauseMin, kms.AsError(err).RetryAfter))
			b.last = err
		}
		return err
	}
}

// await waits until n may be asked again. It returns false at once if that would outlast ctx or Config.Timeout.
func (b *busyNodes) await(ctx context.Context, n *node) bool {
	b.mu.Lock()
	wait := time.Until(b.readyAt[n])
	b.mu.Unlock()
	return wait <= 0 || (wait < b.client.timeLeft(ctx) && sleep(ctx, wait))
}

// refusal returns the latest refusal, or nil.
func (b *busyNodes) refusal() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.last
}
