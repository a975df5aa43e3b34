package kubecmd

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/internal/testutil/wait"
)

func TestAsksItsOwnSiteFirst(t *testing.T) {
	var cfg client.Config
	for _, site := range []string{"a", "b"} {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintf(w, `{"can_serve_crypto":true,"site":%q}`, site)
		}))
		defer node.Close()
		cfg.Addrs = append(cfg.Addrs, node.URL)
	}
	pool, err := newNodePool(func() (client.Config, error) { return cfg, nil }, slog.New(slog.DiscardHandler))
	check(t, err)
	health := func(ctx context.Context, c *client.Client) (*client.Health, error) { return c.Health(ctx) }
	for _, cfg.Site = range []string{"b", "a"} {
		wait.Until(t, "a call goes to site "+cfg.Site, func() bool {
			h, err := callCluster(t.Context(), pool, "alias/k8s", "test", health)
			return err == nil && h.Site == cfg.Site
		})
	}
}

func TestAvoidsTheSiteThatWasLeftBehind(t *testing.T) {
	var cfg client.Config
	for i, site := range []string{"a", "b"} {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintf(w, `{"can_serve_crypto":true,"misses_site":true,"site":%q,"epoch":%d}`, site, i+1)
		}))
		defer node.Close()
		cfg.Addrs = append(cfg.Addrs, node.URL)
	}
	pool, err := newNodePool(func() (client.Config, error) { return cfg, nil }, slog.New(slog.DiscardHandler))
	check(t, err)
	for _, cfg.Site = range []string{"", "a"} {
		wait.Until(t, "only site b is tried", func() bool {
			order, err := pool.tryOrder(t.Context(), cfg)
			return err == nil && len(order) == 1 && order[0] == cfg.Addrs[1]
		})
	}
}
