package gate

import (
	"context"
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
)

// awaitedSites describes the sites of the members that WaitAll has given up on.
func (r *Request) awaitedSites(ctx context.Context, awaiting []string) (awaited []kms.AwaitedSite) {
	if len(awaiting) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	answer := r.Cluster.Sites(ctx)
	known := answer.Unplaced
	for _, s := range answer.Sites {
		known = slices.Concat(known, s.Nodes, s.LeftBehind)
	}
	// A removed member is listed at no site, but the ServesUntil of its site still covers it.
	removed := slices.ContainsFunc(awaiting, func(name string) bool { return !slices.Contains(known, name) })
	isAwaited := func(name string) bool { return slices.Contains(awaiting, name) }
	for _, s := range answer.Sites {
		if slices.ContainsFunc(slices.Concat(s.Nodes, s.LeftBehind), isAwaited) || removed && s.ServesUntil != nil {
			awaited = append(awaited, kms.AwaitedSite{Site: s.Name, ServesUntil: s.ServesUntil, Unfenced: s.Unfenced})
		}
	}
	return awaited
}
