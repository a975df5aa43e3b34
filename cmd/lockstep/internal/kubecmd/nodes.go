package kubecmd

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/kms"
)

const (
	defaultTimeout = 3 * time.Second        // the API server's default timeout, used for calls without a deadline
	hedgeDelay     = 300 * time.Millisecond // how long to wait for a node before also trying the next

	// range of the backoff between rounds in which every node failed
	minPause, maxPause = 100 * time.Millisecond, 400 * time.Millisecond
)

// nodePool sends each call to the cluster's nodes until one responds. If a node is slow, its request keeps running
// while the next node is tried.
//
// The failover in package client does not suit the API server's timeout of three seconds, because it tries one node
// at a time. To reach the last nodes in time, it would have to cut slow nodes short.
type nodePool struct {
	loadConfig func() (client.Config, error)
	log        *slog.Logger

	lastGoodConfig atomic.Pointer[client.Config] // the last configuration that loaded successfully
	preferredNode  atomic.Pointer[string]        // address of the node that responded last; ignored with a site
	siteOrder      atomic.Pointer[siteOrder]
}

func newNodePool(load func() (client.Config, error), log *slog.Logger) (*nodePool, error) {
	cfg, err := load()
	if err != nil {
		return nil, err
	}
	n := &nodePool{loadConfig: load, log: log}
	n.lastGoodConfig.Store(&cfg)
	return n, nil
}

// config reloads the client configuration. If that fails, it returns the last good configuration, because a file may
// have been read while it was being replaced.
func (n *nodePool) config() client.Config {
	cfg, err := n.loadConfig()
	if err != nil {
		n.log.Warn("keeping the previous credentials", "error", err)
		return *n.lastGoodConfig.Load()
	}
	n.lastGoodConfig.Store(&cfg)
	return cfg
}

// callCluster runs f against the nodes until one of them succeeds or returns a final refusal (see isFinalRefusal). If
// the key is given as an ARN, the requests go to the key's region. The label is added to the user agent, so that it
// appears in the audit trail.
func callCluster[T any](ctx context.Context, n *nodePool, key, label string,
	f func(context.Context, *client.Client) (T, error)) (T, error) {
	timeout := defaultTimeout
	if deadline, ok := ctx.Deadline(); ok {
		timeout = time.Until(deadline)
	}
	// Give up after 90% of the timeout, so that the API server gets the plugin's error instead of timing out.
	ctx, cancel := context.WithTimeout(ctx, timeout/10*9)
	defer cancel()
	cfg := n.config()
	cfg.UserAgent += " (" + label + ")"
	if ref, err := kms.ParseKeyRef(key); err == nil && ref.Scope.Region != "" {
		cfg.Region = ref.Scope.Region
	}
	for pause := minPause; ; pause *= 2 {
		answer, err := raceNodes(ctx, n, cfg, timeout, f)
		if err == nil || isFinalRefusal(err) || pause > maxPause {
			return answer, err
		}
		select {
		case <-ctx.Done():
			return answer, err
		case <-time.After(pause):
		}
	}
}

// raceNodes runs f against one node after another, and starts the next attempt after a short delay even if the previous
// one is still running. It returns the first success or the first final refusal (see isFinalRefusal).
func raceNodes[T any](ctx context.Context, n *nodePool, cfg client.Config, timeout time.Duration,
	f func(context.Context, *client.Client) (T, error)) (T, error) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	// Wait for the canceled attempts too, because f may use the plugin's state or a plaintext that the caller is
	// about to wipe.
	defer running.Wait()
	defer cancel()

	type result struct {
		addr   string
		answer T
		err    error
	}
	var none T
	order, err := n.tryOrder(ctx, cfg)
	if err != nil {
		return none, err
	}
	attempts := max(len(order), 2) // Try at least twice, because a single address may be a load balancer.
	results := make(chan result, attempts)
	var failed client.Unanswered
	for started := 0; len(failed.Nodes) < attempts; {
		var next <-chan time.Time
		if started < attempts {
			addr := order[started%len(order)]
			running.Go(func() {
				answer, err := callNode(ctx, cfg, addr, f)
				results <- result{addr, answer, err}
			})
			started++
			next = time.After(min(hedgeDelay, timeout/time.Duration(attempts+1)))
		}
		select {
		case <-next:
		case r := <-results:
			if r.err == nil || isFinalRefusal(r.err) {
				n.preferredNode.Store(&r.addr)
				return r.answer, r.err
			}
			failed.Nodes = append(failed.Nodes, client.NodeError{Addr: r.addr, Err: r.err})
		}
	}
	return none, &failed
}

// callNode runs f against one node on a new connection. Calls are rare, and a reused connection could have died
// silently or still use a replaced certificate.
func callNode[T any](ctx context.Context, cfg client.Config, addr string,
	f func(context.Context, *client.Client) (T, error)) (answer T, err error) {
	transport := newTransport(cfg)
	defer transport.CloseIdleConnections()
	cfg.HTTP = &http.Client{Transport: transport, CheckRedirect: refuseRedirect}
	cfg.Addrs, cfg.Attempts = []string{addr}, 1
	c, err := client.New(cfg)
	if err != nil {
		return answer, err
	}
	return f(ctx, c)
}

func newTransport(cfg client.Config) *http.Transport {
	return &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: cfg.TLS.Clone(),
		TLSHandshakeTimeout: cfg.Timeout}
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
