package servicetest

import (
	"context"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
)

// AwaitPresent implements gate.Node.
func (r gateNode) AwaitPresent(ctx context.Context, index uint64) ([]string, bool) {
	awaiting, err := r.AwaitAll(ctx, index)
	return awaiting, err == nil && len(awaiting) == 0
}

// CutOff implements gate.Node.
func (r gateNode) CutOff() (time.Duration, bool) {
	if f := r.currentFaults(); f.CutOff != nil {
		return f.CutOff()
	}
	return 0, false
}

// Sites implements gate.Cluster.
func (m fakeCluster) Sites(context.Context) *kms.SitesAnswer {
	if f := m.countCall(func(c *Counts) { c.ClusterOps++ }); f.Sites != nil {
		return f.Sites
	}
	return &kms.SitesAnswer{Sites: []kms.Site{}}
}

// SetSiteBound implements service.Cluster.
func (m fakeCluster) SetSiteBound(ctx context.Context, site string, _ time.Duration) (uint64, error) {
	return m.AllowMember(ctx, site)
}

// Switchover implements service.Cluster.
func (m fakeCluster) Switchover(ctx context.Context, site string) (uint64, error) {
	return m.AllowMember(ctx, site)
}
