package kubecmd

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/internal/dial"
	"github.com/lockstep-kms/lockstep/kms"
)

const (
	defaultTimeout = 3 * time.Second        // the API server's default timeout, used for calls without a deadline
	retryPause     = 100 * time.Millisecond // between two rounds of callCluster
)

// cluster keeps a client in step with a configuration that is read again for every call.
type cluster struct {
	loadConfig func() (client.Config, error)
	log        *slog.Logger
	current    atomic.Pointer[connection] // from the last configuration that loaded successfully
}

type connection struct {
	cfg    client.Config
	client *client.Client
}

func newCluster(load func() (client.Config, error), log *slog.Logger) (*cluster, error) {
	n := &cluster{loadConfig: load, log: log}
	return n, n.reload()
}

// reload keeps the client, and so what it knows about the nodes, unless the addresses or the site have changed.
func (n *cluster) reload() error {
	cfg, err := n.loadConfig()
	if err != nil {
		return err
	}
	if old := n.current.Load(); old != nil && old.cfg.Site == cfg.Site && slices.Equal(old.cfg.Addrs, cfg.Addrs) {
		n.current.Store(&connection{cfg, old.client})
		return nil
	}
	cfg.HTTP = &http.Client{Transport: n, CheckRedirect: refuseRedirect}
	cfg.OnLeftBehind = func(addrs []string) {
		n.log.Warn("not using nodes that were left behind by a failover", "addrs", addrs)
	}
	c, err := client.New(cfg)
	if err == nil {
		n.current.Store(&connection{cfg, c})
	}
	return err
}

// RoundTrip sends each request on a new connection. Calls are rare, and a reused connection could have died silently
// or still use a replaced certificate.
func (n *cluster) RoundTrip(q *http.Request) (*http.Response, error) {
	cfg := n.current.Load().cfg
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: cfg.TLS.Clone(),
		DialContext: dial.Dialer{}.DialContext, TLSHandshakeTimeout: cfg.Timeout, DisableKeepAlives: true}
	defer transport.CloseIdleConnections() // This also ends a dial that the request gave up.
	return transport.RoundTrip(q)
}

// callCluster runs f against the nodes until one of them succeeds or returns a final refusal (see isFinalRefusal). If
// the key is given as an ARN, the requests go to the key's region. The label is added to the user agent, so that it
// appears in the audit trail.
func callCluster[T any](ctx context.Context, n *cluster, key, label string,
	f func(context.Context, *client.Client) (T, error)) (T, error) {
	timeout := defaultTimeout
	if deadline, ok := ctx.Deadline(); ok {
		timeout = time.Until(deadline)
	}
	// Give up after 90% of the timeout, so that the API server gets the plugin's error instead of timing out.
	ctx, cancel := context.WithTimeout(ctx, timeout/10*9)
	defer cancel()
	if err := n.reload(); err != nil { // A file may have been read while it was being replaced.
		n.log.Warn("keeping the previous credentials", "error", err)
	}
	current := n.current.Load()
	cfg := current.cfg
	cfg.UserAgent += " (" + label + ")"
	if ref, err := kms.ParseKeyRef(key); err == nil && ref.Scope.Region != "" {
		cfg.Region = ref.Scope.Region
	}
	c := current.client.As(cfg)
	for rounds := max(4, len(cfg.Addrs)); ; rounds-- {
		answer, err := f(ctx, c)
		if err == nil || isFinalRefusal(err) || rounds == 1 {
			return answer, err
		}
		if e, ok := errors.AsType[*client.Error](err); ok {
			c.Avoid(e.Addr) // The client stays with a node that throttles or fails, but the API server cannot wait.
		}
		select {
		case <-ctx.Done():
			return answer, err
		case <-time.After(retryPause):
		}
	}
}

func refuseRedirect(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }

// isFinalRefusal reports whether err is a refusal that every node would repeat, so that trying another node is
// pointless. One node's refusal is enough, because a node checks with the leader before it refuses. An error page
// from a proxy is not final. Such a page is recognized by its missing request id.
func isFinalRefusal(err error) bool {
	e, ok := errors.AsType[*client.Error](err)
	if !ok || e.RequestID == "" {
		return false
	}
	_, final := finalRefusalCodes[kms.CodeOf(e).Class()]
	return final
}
