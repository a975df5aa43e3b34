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
	defaultPatience = 3 * time.Second        // the API server's default; for calls without a deadline
	headStart       = 300 * time.Millisecond // that a node gets before the next one is asked too

	firstPause, lastPause = 100 * time.Millisecond, 400 * time.Millisecond // between rounds in which every node failed
)

// nodes finds a node that answers in time. The client's own failover waits for one node after the other, so within three seconds it would
// have to give up either on slow nodes or on the last ones. Here a slow node stays in the race.
type nodes struct {
	load func() (client.Config, error)
	log  *slog.Logger

	good      atomic.Pointer[client.Config] // the last that could be loaded
	preferred atomic.Int64                  // position of the node that answered last
}

func newNodes(load func() (client.Config, error), log *slog.Logger) (*nodes, error) {
	cfg, err := load()
	if err != nil {
		return nil, err
	}
	n := &nodes{load: load, log: log}
	n.good.Store(&cfg)
	return n, nil
}

// config falls back on the last good settings, since a file may be caught while it is being replaced.
func (n *nodes) config() client.Config {
	cfg, err := n.load()
	if err != nil {
		n.log.Warn("keeping the previous credentials", "error", err)
		return *n.good.Load()
	}
	n.good.Store(&cfg)
	return cfg
}

// ask returns the first answer or refusal that f gets from a node, in the region of key. The audit trail shows label in the user agent.
func ask[T any](ctx context.Context, n *nodes, key, label string, f func(context.Context, *client.Client) (T, error)) (T, error) {
	patience := defaultPatience
	if deadline, ok := ctx.Deadline(); ok {
		patience = time.Until(deadline)
	}
	ctx, cancel := context.WithTimeout(ctx, patience/10*9) // so that the caller gets our reasons instead of its own timeout
	defer cancel()
	cfg := n.config()
	cfg.UserAgent += " (" + label + ")"
	if ref, err := kms.ParseKeyRef(key); err == nil && ref.Scope.Region != "" {
		cfg.Region = ref.Scope.Region
	}
	for pause := firstPause; ; pause *= 2 {
		answer, err := race(ctx, n, cfg, patience, f)
		if err == nil || refused(err) || pause > lastPause {
			return answer, err
		}
		select {
		case <-ctx.Done():
			return answer, err
		case <-time.After(pause):
		}
	}
}

// race is one round over the nodes.
func race[T any](ctx context.Context, n *nodes, cfg client.Config, patience time.Duration, f func(context.Context, *client.Client) (T, error)) (T, error) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	defer running.Wait() // no loser of the race may touch the view or the plaintext afterwards
	defer cancel()

	type result struct {
		node   int
		answer T
		err    error
	}
	first := int(n.preferred.Load())
	attempts := max(len(cfg.Addrs), 2) // a single address may be a load balancer
	results := make(chan result, attempts)
	var failed client.Unanswered
	for started := 0; len(failed.Nodes) < attempts; {
		var next <-chan time.Time
		if started < attempts {
			node := (first + started) % len(cfg.Addrs)
			running.Go(func() {
				answer, err := askOne(ctx, cfg, node, f)
				results <- result{node, answer, err}
			})
			started++
			next = time.After(min(headStart, patience/time.Duration(attempts+1)))
		}
		select {
		case <-next:
		case r := <-results:
			if r.err == nil || refused(r.err) {
				n.preferred.Store(int64(r.node))
				return r.answer, r.err
			}
			failed.Nodes = append(failed.Nodes, client.NodeError{Addr: cfg.Addrs[r.node], Err: r.err})
		}
	}
	var none T
	return none, &failed
}

// askOne uses a new connection. Calls are rare, and a kept connection could have died silently or carry a replaced certificate.
func askOne[T any](ctx context.Context, cfg client.Config, node int, f func(context.Context, *client.Client) (T, error)) (answer T, err error) {
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: cfg.TLS, TLSHandshakeTimeout: cfg.Timeout}
	defer transport.CloseIdleConnections()
	cfg.HTTP = &http.Client{Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	cfg.Addrs, cfg.Attempts = cfg.Addrs[node:node+1], 1
	c, err := client.New(cfg)
	if err != nil {
		return answer, err
	}
	return f(ctx, c)
}

// refused reports whether every node would answer err. A node confirms a refusal with the leader; a proxy's page has no request id.
func refused(err error) bool {
	e, ok := errors.AsType[*client.Error](err)
	if !ok || e.RequestID == "" {
		return false
	}
	_, final := refusals[kms.CodeOf(e).Class()]
	return final
}
