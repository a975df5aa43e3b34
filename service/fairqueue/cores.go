package fairqueue

import (
	"context"
	"runtime"
	"sync"
)

// Cores limits how many long computations each account runs at once, so that one account cannot delay all others. Go
// runs goroutines in the order in which they became ready. Without the limit, a request would wait behind all the
// requests that a busy account sent earlier. If the limit is the number of cores, one account can still use them all.
type Cores struct {
	perAccount int
	mu         sync.Mutex
	byAccount  map[string]*accountQueue // guarded by mu
}

type accountQueue struct {
	running chan struct{} // holds one token per running computation
	length  int           // guarded by Cores.mu: running plus waiting computations
}

// NewCores returns a Cores that lets each account run the given number of computations at once.
func NewCores(perAccount int) *Cores {
	return &Cores{perAccount: perAccount, byAccount: map[string]*accountQueue{}}
}

// Wait blocks until the account may start another computation. The caller must call leave when the computation ends. ok
// is false if ctx ends first.
func (c *Cores) Wait(ctx context.Context, account string) (leave func(), ok bool) {
	running := c.addToQueue(account, 1)
	select {
	case running <- struct{}{}:
		// A slot is free, so take it even if ctx has ended. The client may still be waiting for the response: ctx also
		// ends when a client closes only the sending half of its connection.
	default:
		select {
		case running <- struct{}{}:
		case <-ctx.Done():
			c.addToQueue(account, -1)
			return nil, false
		}
	}
	// Yield, so that other ready goroutines run first and the account's other requests join the queue.
	runtime.Gosched()
	return func() { <-running; c.addToQueue(account, -1) }, true
}

func (c *Cores) addToQueue(account string, delta int) chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	l := c.byAccount[account]
	if l == nil {
		l = &accountQueue{running: make(chan struct{}, c.perAccount)}
		c.byAccount[account] = l
	}
	if l.length += delta; l.length == 0 {
		delete(c.byAccount, account)
	}
	return l.running
}
