package gate

import (
	"context"
	"time"
)

// awaitMembers waits until the other members have applied the request's change. Call.Wait selects whether and how long
// it waits. With WaitAll it returns the members that have not applied the change yet. In the other modes it returns
// nil.
func (r *Request) awaitMembers(ctx context.Context) []string {
	var limit time.Duration
	switch r.Call.Wait {
	case WaitNone:
		return nil
	case WaitDefault:
		if !r.Op.Revokes {
			return nil
		}
		limit = revokeWait
	case WaitPresent:
		limit = revokeWait
	case WaitAll:
		limit = r.Call.Timeout
	}
	if limit > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, limit)
		defer cancel()
	}
	if r.Call.Wait != WaitAll {
		r.gate.Node.AwaitPresent(ctx, r.index)
		return nil
	}
	awaiting, err := r.awaitAll(ctx)
	if err == nil && len(awaiting) == 0 {
		return nil
	}
	return append([]string{}, awaiting...)
}

// awaitAll waits until every member has applied the request's change or ctx ends, and returns the members that are
// still behind. It retries after an error, such as the lack of a leader.
func (r *Request) awaitAll(ctx context.Context) ([]string, error) {
	const pause = 100 * time.Millisecond
	for {
		awaiting, err := r.gate.Node.AwaitAll(ctx, r.index)
		if err == nil || ctx.Err() != nil {
			return awaiting, err
		}
		select {
		case <-ctx.Done():
			return nil, err
		case <-time.After(pause):
		}
	}
}
