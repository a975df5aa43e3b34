package gate

import (
	"context"
	"time"
)

// await waits after a change until the members know it, for as long as the call says. By default it waits only if the change takes
// rights away. It returns the members that WaitAll still awaits, or nil.
func (r *Request) await(ctx context.Context) []string {
	var limit time.Duration
	switch r.Call.Wait {
	case WaitNone:
		return nil
	case WaitDefault:
		if !r.Op.Revokes {
			return nil
		}
		limit = revokeWait
	case WaitAll:
		limit = r.Call.Timeout
	}
	if limit > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, limit)
		defer cancel()
	}
	awaiting, err := r.awaitAll(ctx)
	if r.Call.Wait != WaitAll || err == nil && len(awaiting) == 0 {
		return nil
	}
	return append([]string{}, awaiting...)
}

// awaitAll asks the leader who has not seen the change. With WaitAll it tries again while there is no leader.
func (r *Request) awaitAll(ctx context.Context) ([]string, error) {
	const pause = 100 * time.Millisecond
	for {
		awaiting, err := r.gate.Node.AwaitAll(ctx, r.index)
		if err == nil || r.Call.Wait != WaitAll || ctx.Err() != nil {
			return awaiting, err
		}
		select {
		case <-ctx.Done():
			return nil, err
		case <-time.After(pause):
		}
	}
}
