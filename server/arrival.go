package server

import (
	"context"
	"time"

	"github.com/lockstep-kms/lockstep/internal/tick"
	"github.com/lockstep-kms/lockstep/server/kmserr"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// activationInterval is the interval at which the leader looks after key versions that wait for other sites.
const activationInterval = time.Second

// gateSites adapts a node to the gate.Sites interface.
type gateSites struct{ n *node }

// Count implements gate.Sites.
func (s gateSites) Count() int { return s.n.cluster.CountSites() }

// UsedWithout implements gate.Sites.
func (s gateSites) UsedWithout(versions int) { s.n.metrics.UsedWithoutSite(versions) }

// Arrivals implements gate.Sites.
func (s gateSites) Arrivals(ctx context.Context, index uint64, enough int, wait time.Duration) (
	all []gate.Arrival, err error) {
	sites, err := s.n.cluster.Arrivals(ctx, index, enough, wait)
	for _, a := range sites {
		all = append(all, gate.Arrival(a))
	}
	return all, kmserr.From(err)
}

// startActivator starts the task with which the leader activates waiting key versions. It is no scheduled job, because
// those first run a minute after an election, so that frequent elections would starve it.
func (s *Server) startActivator() {
	n := s.node
	s.runInBackground("waiting key versions", func(ctx context.Context) {
		for failing := false; tick.Wait(ctx, activationInterval); {
			if view := n.catalog.View(); view == nil || !view.AnyWaiting() || !n.cluster.Status().Leader {
				continue
			}
			err := n.service.ActivateArrived(ctx)
			if err != nil && !failing && ctx.Err() == nil {
				n.log.Warn("key versions that were waiting for other sites could not be "+
					"activated; retrying", "error", err)
			}
			failing = err != nil
		}
	})
}

// countWaitingVersions counts the key versions that wait for other sites, those of a multi-Region key only once.
func countWaitingVersions(view *catalog.View) (count int) {
	for k := range view.Waiting() {
		if !k.Replica() {
			count += len(k.WaitingVersions())
		}
	}
	return count
}
