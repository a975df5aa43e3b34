package gate

import (
	"context"
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/internal/sitename"
	"github.com/lockstep-kms/lockstep/kms"
)

// awaitedSites describes the sites of the members that WaitAll has given up on.
func (r *Request) awaitedSites(ctx context.Context, awaiting []string) (awaited []kms.AwaitedSite) {
	if len(awaiting) == 0 {
		return nil
	}
	answer := r.sitesAfterWait(ctx)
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

// absentSites describes the sites with nodes that are out of contact, and may still serve.
func (r *Request) absentSites(ctx context.Context) (absent []kms.AwaitedSite) {
	for _, s := range r.sitesAfterWait(ctx).Sites {
		if s.ServesUntil != nil || len(s.Unfenced) > 0 {
			absent = append(absent, kms.AwaitedSite{Site: s.Name, ServesUntil: s.ServesUntil, Unfenced: s.Unfenced})
		}
	}
	return absent
}

// sitesAfterWait describes the sites, even if the wait has used up ctx.
func (r *Request) sitesAfterWait(ctx context.Context) *kms.SitesAnswer {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	return r.Cluster.Sites(ctx)
}

const backupWait = 5 * time.Second // see wouldWaitForever

// wouldWaitForever reports whether a merge or restore would wait for a node that was left behind. Without named
// sites, the commands of every release set no limit, even while they merge the directory of that very node.
func (r *Request) wouldWaitForever(ctx context.Context) bool {
	if !r.handler.recovers {
		return false
	}
	return slices.ContainsFunc(r.absentSites(ctx), func(s kms.AwaitedSite) bool {
		return s.Site == sitename.None && len(s.Unfenced) > 0
	})
}
