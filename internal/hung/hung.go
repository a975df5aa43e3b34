// Package hung makes calls that cannot be interrupted and may never return, such as those to a file system or a device.
package hung

import (
	"context"
	"errors"
	"sync"
	"time"
)

// pausePerStuckCall keeps the stuck calls of one sequential caller below 60 in a day, and 1,100 in a year.
const pausePerStuckCall = time.Minute

// A Guard limits the stuck calls to one file system, each of which holds a thread. After a call times out, further
// calls fail at once until it returns. They also resume after a pause that grows with each stuck call, because a call
// can stay stuck even after its file system is mounted again. The zero value is ready to use.
type Guard struct {
	mu     sync.Mutex
	stuck  int
	resume time.Time
}

// Call returns the results of f. If ctx ends first, it returns ctx.Err() and leaves f running; a late result that has a
// Wipe method is wiped. While g pauses calls, it returns context.DeadlineExceeded. A nil g sets no limit.
func Call[T any](ctx context.Context, g *Guard, f func() (T, error)) (T, error) {
	var none T
	began := time.Now()
	if g.pauses(began) {
		return none, context.DeadlineExceeded
	}

	var value T
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		value, err = f()
	}()

	select {
	case <-done:
		return value, err
	case <-ctx.Done():
	}

	g.abandon(began, errors.Is(ctx.Err(), context.DeadlineExceeded))
	go func() {
		<-done
		if secret, ok := any(value).(interface{ Wipe() }); ok {
			secret.Wipe()
		}
		g.returned()
	}()
	return none, ctx.Err()
}

// Within is Call with a timeout in place of a context.
func Within[T any](timeout time.Duration, g *Guard, f func() (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return Call(ctx, g, f)
}

func (g *Guard) pauses(now time.Time) bool {
	if g == nil {
		return false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return now.Before(g.resume)
}

func (g *Guard) abandon(began time.Time, timedOut bool) {
	if g == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.stuck++
	if timedOut { // A caller that has left shows nothing about the file system.
		g.resume = began.Add(time.Duration(g.stuck) * pausePerStuckCall)
	}
}

func (g *Guard) returned() {
	if g == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.stuck--
	g.resume = time.Time{}
}
