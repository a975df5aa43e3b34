package gate

import (
	"context"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

// Limits on the wait for a second site that is in contact.
const (
	contactWait     = time.Second     // before a change, for a site that a new leader has not heard from yet
	acknowledgeWait = 2 * time.Second // after the change
)

// Sites tells which sites have a change. Errors are *kms.Error.
type Sites interface {
	// Count returns the number of sites, without those that a failover left behind. It asks no other node.
	Count() int
	// Arrivals reports for each site whether it has the log up to index on disk. It returns once enough sites have
	// (0 means all), when no further site is in contact, or after the wait. Every site in contact has index 0.
	Arrivals(ctx context.Context, index uint64, enough int, wait time.Duration) ([]Arrival, error)
	// UsedWithout counts key versions that were put to use although a site may lack them.
	UsedWithout(versions int)
}

// Arrival says whether a change has reached a site.
type Arrival struct {
	Site string
	Has  bool
	Away time.Duration // how long the site has been out of contact, at least
}

// Lacking returns the names of the sites that are not known to have the change.
func Lacking(sites []Arrival) (names []string) {
	for _, s := range sites {
		if !s.Has {
			names = append(names, s.Site)
		}
	}
	return names
}

// noSites is the Sites of a cluster without sites.
type noSites struct{}

func (noSites) Count() int      { return 0 }
func (noSites) UsedWithout(int) {}

func (noSites) Arrivals(context.Context, uint64, int, time.Duration) ([]Arrival, error) {
	return nil, nil
}

// Irreplaceable marks operations that store what nobody could make again after the loss of a site. The setting
// acknowledge_sites applies to all their messages. If then is not nil, it runs after such a change has been made or
// replayed, and may update the response.
func (t *Table) Irreplaceable(then func(r *Request, answer any), ops ...*kms.Operation) {
	for _, op := range ops {
		t.Handlers[op].irreplaceable, t.Handlers[op].afterChange = true, then
	}
}

// Sites returns the cluster's sites.
func (r *Request) Sites() Sites {
	if r.gate.Sites.Count() > 0 { // Without sites, no change pays a round trip, and the lease bounds the lag.
		r.View.ReadUnguarded("the sites")
	}
	return r.gate.Sites
}

// NeedsTwoSites reports whether the setting acknowledge_sites asks for a second site. An unreadable setting does. A
// cluster without sites ignores the setting, which may have come with a backup.
func (r *Request) NeedsTwoSites() bool {
	return r.gate.Sites.Count() > 0 && catalog.AcknowledgeSites.In(r.View) > 1
}

// SecondSiteRemedy ends the errors that the setting acknowledge_sites causes.
const SecondSiteRemedy = "Bring a second site back, or accept the risk of storing new data at only one site by " +
	"running 'lockstep setting put acknowledge_sites 1'."

// CheckSecondSite returns an error if a second site is needed and none is in contact.
func (r *Request) CheckSecondSite(ctx context.Context) error {
	if !r.NeedsTwoSites() {
		return nil
	}
	if ok, err := r.twoSitesHave(ctx, 0, contactWait); ok || err != nil {
		return err
	}
	return kms.Errorf(kms.CodeUnavailable, "New keys, key material and secrets must be replicated to a second site, "+
		"and none is reachable; nothing was changed. %s", SecondSiteRemedy).RetryIn(time.Second)
}

func (r *Request) twoSitesHave(ctx context.Context, index uint64, wait time.Duration) (bool, error) {
	sites, err := r.gate.Sites.Arrivals(ctx, index, 2, wait)
	return len(sites)-len(Lacking(sites)) >= 2, err
}

// acknowledge holds back the response to an applied or replayed change until enough sites have it.
func (r *Request) acknowledge(ctx context.Context, answer any) error {
	h := r.gate.Handlers[r.Op]
	if h.irreplaceable && r.NeedsTwoSites() {
		if ok, err := r.twoSitesHave(ctx, r.index, acknowledgeWait); !ok {
			return kms.Errorf(kms.CodeOutcomeUnknown, "The change was made, but no second site has confirmed it, so "+
				"it may be lost if this site fails. %s Then repeat the request with the same idempotency key.",
				SecondSiteRemedy).WithCause(err)
		}
	}
	if h.afterChange != nil {
		h.afterChange(r, answer)
	}
	return nil
}

// Aside runs work as a request of the node itself, whose changes do not depend on the caller's permissions. Then r
// switches to the latest view, so that its response covers those changes.
func (r *Request) Aside(work func(*Request) error) error {
	b, err := r.BackgroundForCaller(r.Ctx)
	if err != nil {
		return err
	}
	defer r.refreshView()
	defer b.Release()
	return work(b)
}
