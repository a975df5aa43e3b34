package kubecmd

import (
	"context"
	"net/http"
	"slices"

	"github.com/lockstep-kms/lockstep/api/client"
)

// siteOrder holds a client that only watches the nodes' health, to tell which of them serve at the plugin's site, and
// which a failover left behind.
type siteOrder struct {
	site   string
	addrs  []string
	client *client.Client
}

// tryOrder returns the addresses in the order in which a call tries them.
func (n *nodePool) tryOrder(ctx context.Context, cfg client.Config) ([]string, error) {
	o := n.siteOrder.Load()
	if o == nil || o.site != cfg.Site || !slices.Equal(o.addrs, cfg.Addrs) {
		c, err := client.New(client.Config{Addrs: cfg.Addrs, Site: cfg.Site, UserAgent: cfg.UserAgent,
			OnLeftBehind: func(addrs []string) {
				n.log.Warn("not using nodes that were left behind by a "+
					"failover", "addrs", addrs)
			},
			HTTP: &http.Client{Transport: healthTransport{n}, CheckRedirect: refuseRedirect}})
		if err != nil {
			return nil, err
		}
		o = &siteOrder{cfg.Site, cfg.Addrs, c}
		n.siteOrder.Store(o)
	}
	order := o.client.PreferredAddrs(ctx)
	if last := n.preferredNode.Load(); last != nil && cfg.Site == "" {
		first := max(0, slices.Index(order, *last))
		order = slices.Concat(order[first:], order[:first])
	}
	return order, nil
}

// healthTransport sends each request on a new connection, with the certificates that the plugin read last.
type healthTransport struct{ pool *nodePool }

// RoundTrip implements http.RoundTripper.
func (t healthTransport) RoundTrip(q *http.Request) (*http.Response, error) {
	transport := newTransport(*t.pool.lastGoodConfig.Load())
	transport.DisableKeepAlives = true
	defer transport.CloseIdleConnections() // This also ends a dial that the request gave up.
	return transport.RoundTrip(q)
}
