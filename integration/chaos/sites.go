package chaos

import (
	"context"
	"errors"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/chaos/check"
	"github.com/lockstep-kms/lockstep/internal/sitename"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/transport"
)

// place is where a node stands, and how it is configured there.
type place struct {
	site    string
	replica bool
}

var layoutPattern = regexp.MustCompile(`^[1-3]((\+[1-3]r?){1,2}|(/[1-3]r?){1,2})$`)

// places returns the place of each node for a value of Schedule.Sites, or nil if the value is invalid.
func places(layout string) (all []place) {
	if !layoutPattern.MatchString(layout) {
		return nil
	}
	for i, site := range strings.Split(strings.ReplaceAll(layout, "/", "+"), "+") {
		for range site[0] - '0' {
			all = append(all, place{[]string{"east", "west", "north"}[i], strings.HasSuffix(site, "r")})
		}
	}
	return all
}

// siteState is what the goroutine that performs the steps knows about the sites.
type siteState struct {
	roundTrip time.Duration
	bandwidth int           // see Link.Rate
	calm      bool          // There was no fault since the cluster was last whole.
	wholeAt   time.Duration // Every node has the changes from before this time.
	// voting lists the sites that may have the votes, where "" stands for the nodes that were configured as voters. It
	// has one entry unless a switchover may be in progress.
	voting []string
	// bounds has the bound of each site whose nodes are known to have it.
	bounds map[string]time.Duration
	// briefLeases lists the sites that were given a bound which need not outlast a change of the leader.
	briefLeases []string

	spares, revoked []*right     // the spare rights that are still granted, and those that are not
	resources       []*resource  // of the current or next failover
	retiring        *retiringKey // likewise, or nil

	awayAfter         time.Duration
	acknowledgesAtTwo bool
	probe             ciphertext // immutable after prepareSites
}

func (r *run) hasSites() bool { return r.schedule.Sites != "" }

// unnamed reports whether the sites only fail together, and the nodes are not configured with them.
func (r *run) unnamed() bool { return strings.Contains(r.schedule.Sites, "/") }

// apiName returns the name under which the cluster knows a site.
func (r *run) apiName(site string) string {
	if r.unnamed() {
		return sitename.None
	}
	return site
}

func withSites(do action) action {
	return func(r *run, n *node, amount int) error {
		if !r.hasSites() {
			return errSkip
		}
		return do(r, n, amount)
	}
}

func (r *run) prepareSites() error {
	r.sites = siteState{voting: []string{""}, bounds: map[string]time.Duration{}, awayAfter: time.Hour}
	sites := map[string]string{}
	for _, n := range r.members() {
		sites[n.name], r.sites.bounds[n.site] = n.site, r.users.bound
	}
	r.withLock(func(h *check.History) { h.Sites = sites })
	err := r.retryUntilOK("encrypting", func(ctx context.Context) error {
		return r.users.encrypt(ctx, r.rng, r.nodes[0], r.users.root, r.users.probeKey)
	})
	if err != nil {
		return err
	}
	r.sites.probe = r.users.ciphertexts[0]
	return r.healAll()
}

// divide returns the members at a site, and the other members.
func (r *run) divide(site string) (here, elsewhere []*node) {
	for _, n := range r.members() {
		if n.site == site {
			here = append(here, n)
		} else {
			elsewhere = append(elsewhere, n)
		}
	}
	return here, elsewhere
}

func where(nodes []*node, is func(*node) bool) []*node {
	return slices.DeleteFunc(slices.Clone(nodes), func(n *node) bool { return !is(n) })
}

func names(nodes []*node) (all []string) {
	for _, n := range nodes {
		all = append(all, n.name)
	}
	return all
}

func (r *run) haveMajority(nodes []*node) bool {
	votes := func(n *node) bool { return n.votes }
	return 2*len(where(nodes, votes)) > len(where(r.members(), votes))
}

// stranded reports whether a site can neither reach another site nor elect a leader.
func (r *run) stranded(site string) bool {
	here, elsewhere := r.divide(site)
	for _, n := range here {
		for _, m := range elsewhere {
			if !r.links[[2]int{n.index, m.index}].Cut || !r.links[[2]int{m.index, n.index}].Cut {
				return false
			}
		}
	}
	return len(r.sites.voting) == 1 && !r.haveMajority(here)
}

func borderOf(site string) func(from, to *node) bool {
	return func(from, to *node) bool { return (from.site == site) != (to.site == site) }
}

// setDistance sets the round trip between any two sites, and ends the network's faults.
func setDistance(r *run, _ *node, ms int) error {
	r.sites.roundTrip = time.Duration(ms) * time.Millisecond
	return r.setLinks(Link{}, func(_, _ *node) bool { return true })
}

// setBandwidth limits the bandwidth between any two sites, and ends the network's faults.
func setBandwidth(r *run, _ *node, kbit int) error {
	r.sites.bandwidth = kbit
	return r.setLinks(Link{}, func(_, _ *node) bool { return true })
}

// setSiteBound gives a site a bound of its own, or the default if ms is 0.
func setSiteBound(r *run, n *node, ms int) error {
	bound, rng := time.Duration(ms)*time.Millisecond, forkRand(r.rng)
	if bound > 0 && bound < 2*time.Second {
		r.sites.briefLeases = append(r.sites.briefLeases, n.site)
	}
	op := check.Op{Object: check.SiteBound(n.site), Verb: check.Write, Value: bound.String(),
		WaitAll: r.sites.calm || rng.IntN(2) == 0}
	if ms == 0 {
		op.Value = "default"
	}
	call := func(ctx context.Context, c *client.Client, o ...client.Option) error {
		_, err := c.SetSiteBound(ctx, &kms.SetSiteBoundRequest{Site: n.site, Bound: op.Value}, o...)
		return err
	}
	set := func(ctx context.Context) error { return r.retryChange(ctx, rng, someAttempts, &op, call) }
	if delete(r.sites.bounds, n.site); !r.sites.calm {
		return r.inBackground("site-bound", set)
	}
	err := set(context.Background())
	if err == nil && op.WaitAll && ms > 0 {
		r.sites.bounds[n.site] = bound
	}
	return err
}

// putSetting changes a setting while there are no faults, so that its value is certain.
func (r *run) putSetting(name, value string) error {
	if !r.sites.calm {
		return errSkip
	}
	return r.retryChange(context.Background(), r.rng, someAttempts, &check.Op{WaitAll: true},
		func(ctx context.Context, c *client.Client, o ...client.Option) error {
			_, err := c.PutSetting(ctx, &kms.PutSettingRequest{Name: name, Value: value}, o...)
			return err
		})
}

func setAwayAfter(r *run, _ *node, ms int) error {
	after := time.Duration(ms) * time.Millisecond
	err := r.putSetting(kms.SettingSiteAwayAfter, after.String())
	if err == nil {
		r.sites.awayAfter = after
	}
	return err
}

func acknowledgeAtTwoSites(r *run, _ *node, _ int) error {
	if err := r.putSetting(kms.SettingAcknowledgeSites, "2"); err != nil {
		return err
	}
	r.sites.acknowledgesAtTwo = true
	return r.healAll() // The keys from before the setting must arrive too.
}

// addAutoUnseal adds the key that all nodes of a schedule with this step are configured with.
func addAutoUnseal(r *run, n *node, _ int) error {
	if !r.sites.calm {
		return errSkip
	}
	return r.withCorrectShares(func(shares []kms.SensitiveString) error {
		q := &ceremony.AddAutoUnsealRequest{KeyShares: shares}
		_, err := r.users.root.clientFor(n).AddAutoUnseal(context.Background(), q)
		return err
	})
}

// rotateInBackground rotates the users' key several times, and encrypts with it at n after each rotation.
func rotateInBackground(r *run, n *node, times int) error {
	rng, u := forkRand(r.rng), &r.users
	u.do(func(ctx context.Context) {
		for ; times > 0 && transport.Pause(ctx, time.Duration(rng.IntN(40))*time.Millisecond); times-- {
			_, _ = u.rotate(ctx, rng) // The history has the results.
			_ = u.encrypt(ctx, rng, n, u.root, u.key)
		}
	})
	return nil
}

func cutSite(r *run, n *node, _ int) error { return r.isolate(n.site, nil) }

// loseSite cuts the power of a site, and with it the links.
func loseSite(r *run, n *node, _ int) error {
	here, _ := r.divide(n.site)
	return r.isolate(n.site, here)
}

// isolate cuts a site off, and cuts the power of the nodes in dead. With no other fault, sites without a majority
// must serve for their bounds, and a majority must go on without a person.
func (r *run) isolate(site string, dead []*node) error {
	begin, calm := r.now(), r.sites.calm
	r.sites.calm = false
	for _, n := range dead {
		n.keptDown = true
		r.endDuties(begin, func(d check.Duty) bool { return d.Node == n.name })
	}
	if err := errors.Join(r.setLinks(Link{Cut: true}, borderOf(site)), r.halt(PowerCut, dead...)); err != nil || !calm {
		return err
	}
	for _, n := range r.members() {
		if bound, known := r.sites.bounds[n.site]; known && !n.keptDown && r.stranded(n.site) {
			r.impose(n, check.WithinBound, begin, begin+bound-check.ReportAge)
			r.impose(n, check.PastBound, r.now()+bound+bound/1000, check.Never)
		}
	}
	here, elsewhere := r.divide(site)
	if !r.haveMajority(elsewhere) || !slices.ContainsFunc(here, func(n *node) bool { return n.votes }) {
		return nil
	}
	r.count("site outlived-by-majority")
	return r.awaitChange("going on without a site", elsewhere[0])
}

func (r *run) awaitChange(what string, n *node) error {
	return r.retryUntilOK(what, func(ctx context.Context) error { return r.users.touch(ctx, n) })
}

// returnSite gives a site its links and its power back.
func returnSite(r *run, n *node, _ int) error {
	here, _ := r.divide(n.site)
	for _, m := range here {
		m.keptDown = false
	}
	return errors.Join(r.setLinks(Link{}, borderOf(n.site)), r.superviseNodes())
}
