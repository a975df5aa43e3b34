package gate

import (
	"cmp"
	"context"
	"time"
)

// awaitMembers waits until the other members have applied the request's change. Call.Wait selects whether and how long
// it waits. It notes in result which members and sites may still serve without the change.
func (r *Request) awaitMembers(ctx context.Context, result *Result) {
	var limit time.Duration
	switch cmp.Or(r.Call.Wait, r.handler.wait) {
	case WaitNone:
		return
	case WaitDefault:
		if !r.Op.Revokes {
			return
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
		if unconfirmed, all := r.awaitPresent(ctx); !all {
			result.Unconfirmed, result.AwaitingSites = unconfirmed, r.absentSites(ctx)
		}
	} else if awaiting, err := r.awaitAll(ctx); err != nil || len(awaiting) > 0 {
		result.Awaiting, result.AwaitingSites = append([]string{}, awaiting...), r.awaitedSites(ctx, awaiting)
	}
}

// awaitPresent waits for the members that are in contact. If one has just hung, the request frees its slot. Without a
// place in the waiting room, it keeps the slot and goes on waiting, because the change has been made.
func (r *Request) awaitPresent(ctx context.Context) (unconfirmed []string, all bool) {
	await := func(context.Context) { unconfirmed, all = r.gate.Node.AwaitPresent(ctx, r.index) }
	r.Wait(ctx, await, r.Scope.Account, r.Scope.Account+"/"+r.identity())
	return unconfirmed, all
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
