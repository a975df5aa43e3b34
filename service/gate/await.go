package gate

import (
	"context"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
)

// awaitMembers waits until the other members have applied the request's change. Call.Wait selects whether and how long
// it waits. With WaitAll it returns the members that have not applied the change yet. In every mode that waits, it
// returns the sites that may still serve without the change.
func (r *Request) awaitMembers(ctx context.Context) ([]string, []kms.AwaitedSite) {
	var limit time.Duration
	switch r.Call.Wait {
	case WaitNone:
		return nil, nil
	case WaitDefault:
		if !r.Op.Revokes {
			return nil, nil
		}
		limit = revokeWait
	case WaitPresent:
		limit = revokeWait
	case WaitAll:
		if limit = r.Call.Timeout; (limit == 0 || limit > backupWait) && r.wouldWaitForever(ctx) {
			limit = backupWait
		}
	}
	if limit > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, limit)
		defer cancel()
	}
	if r.Call.Wait != WaitAll {
		if r.gate.Node.AwaitPresent(ctx, r.index) {
			return nil, nil
		}
		return nil, r.absentSites(ctx)
	}
	awaiting, err := r.awaitAll(ctx)
	if err == nil && len(awaiting) == 0 {
		return nil, nil
	}
	return append([]string{}, awaiting...), r.awaitedSites(ctx, awaiting)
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
