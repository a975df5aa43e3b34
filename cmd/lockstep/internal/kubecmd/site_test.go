package kubecmd

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/internal/testutil/wait"
	"github.com/lockstep-kms/lockstep/kms"
)

func health(ctx context.Context, c *client.Client) (*client.Health, error) {
	return c.ClusterHealth(ctx)
}

func TestAsksItsOwnSiteFirst(t *testing.T) {
	var cfg client.Config
	for _, site := range []string{"a", "b"} {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintf(w, `{"can_serve_crypto":true,"site":%q}`, site)
		}))
		defer node.Close()
		cfg.Addrs = append(cfg.Addrs, node.URL)
	}
	pool, err := newCluster(func() (client.Config, error) { return cfg, nil }, slog.New(slog.DiscardHandler))
	check(t, err)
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
		d := door.New(door.Config{MissesSite: func() bool { return true }})
		node := httptest.NewServer(d.Handler(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintf(w, `{"can_serve_crypto":true,"misses_site":true,"epoch":%d,"site":%q,"key_id":%[2]q}`,
				i+1, site)
		})))
		defer node.Close()
		cfg.Addrs = append(cfg.Addrs, node.URL)
	}
	pool, err := newCluster(func() (client.Config, error) { return cfg, nil }, slog.New(slog.DiscardHandler))
	check(t, err)
	for _, cfg.Site = range []string{"", "a"} {
		wait.Until(t, "only site b is tried", func() bool {
			answer, err := callCluster(t.Context(), pool, "alias/k8s", "test",
				func(ctx context.Context, c *client.Client) (*kms.DecryptAnswer, error) {
					return c.Decrypt(ctx, &kms.DecryptRequest{})
				})
			return err == nil && answer.KeyID == "b"
		})
	}
}
