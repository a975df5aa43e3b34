package fairqueue

import (
	"context"
	"runtime"
	"sync"
)

// Cores keeps the long computations of one account from standing in front of everybody else. Go runs goroutines in the order in which
// they became ready, so a request would otherwise wait for all that came before it. An account alone still gets every core.
type Cores struct {
	each int
	mu   sync.Mutex
	of   map[string]*line // guarded by mu: by account
}

type line struct {
	running chan struct{} // a token for each that runs
	length  int           // guarded by Cores.mu: they, and those that wait
}

// NewCores lets each account run so many computations at a time.
func NewCores(each int) *Cores { return &Cores{each: each, of: map[string]*line{}} }

// Wait waits for a turn of the account, unless ctx ends first; leave gives it back.
func (c *Cores) Wait(ctx context.Context, account string) (leave func(), ok bool) {
	running := c.count(account, 1)
	select {
	case running <- struct{}{}: // even if ctx has ended, as it does when a client closes its direction
	default:
		select {
		case running <- struct{}{}:
		case <-ctx.Done():
			c.count(account, -1)
			return nil, false
		}
	}
	runtime.Gosched() // whatever else is ready goes first, and the account's other requests get in line
	return func() { <-running; c.count(account, -1) }, true
}

func (c *Cores) count(account string, more int) chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	l := c.of[account]
	if l == nil {
		l = &line{running: make(chan struct{}, c.each)}
		c.of[account] = l
	}
	if l.length += more; l.length == 0 {
		delete(c.of, account)
	}
	return l.running
}
