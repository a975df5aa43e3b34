package server

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/api/door/costtest"
	"github.com/lockstep-kms/lockstep/api/sys"
	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/internal/testutil/wait"
	"github.com/lockstep-kms/lockstep/server/cluster/rafttest"
	"github.com/lockstep-kms/lockstep/server/config"
)

// startAlone runs a cluster of one node until the test ends.
func startAlone(t *testing.T, changes ...func(*TestHooks)) *Server {
	t.Helper()
	listen := func() net.Listener {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		return l
	}
	_, cfg := nodeFiles(t)
	hooks := TestHooks{Logger: slog.New(slog.DiscardHandler), APIListener: listen(), PeerListener: listen()}
	hooks.Probe = rafttest.Watch(t).Probe(cfg.Name)
	cfg.PeerAddr, cfg.StopDelay, cfg.AllowUnlockedMemory = hooks.PeerListener.Addr().String(), 0, true
	cfg.Peers = []config.Peer{{Name: cfg.Name, Addr: cfg.PeerAddr}}
	for _, change := range changes {
		change(&hooks)
	}
	s, err := New(cfg, hooks)
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	stopped := make(chan error)
	go func() { stopped <- s.Run(ctx) }()
	t.Cleanup(func() { stop(); <-stopped })
	wait.Until(t, "a leader", func() bool { return s.node.cluster.Status().CanWrite })
	return s
}

// The system routes take no identity, and what they do depends on the node's state. So they are walked on a real node,
// before it is initialized, while it is sealed, and once it is unsealed.
func TestEveryRouteHasABoundedCost(t *testing.T) {
	s := startAlone(t)
	// Each request comes from another address, because the node delays an address that fails to authenticate often.
	source := netip.MustParseAddr("198.18.0.0")
	handler := http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		source = source.Next()
		q.RemoteAddr = netip.AddrPortFrom(source, 1234).String()
		s.http.Handler.ServeHTTP(w, q)
	})
	m := costtest.Meter{Handler: handler, AuditBytes: func() int {
		info, err := os.Stat(s.node.cfg.Audit.File)
		if err != nil {
			t.Fatal(err)
		}
		return int(info.Size())
	}}
	routes := []costtest.Route{{Name: "OPTIONS /", Request: costtest.JSON("OPTIONS", "/")}}
	for _, rt := range wire.Routes() {
		if rt.Name != wire.OpenAPI && (rt.Operation == nil || strings.HasPrefix(rt.Path, "/v1/sys/snapshot/")) {
			routes = append(routes, costtest.Route{Name: rt.Method + " " + rt.Path,
				Fields: costtest.FieldsOf(rt.Request), Request: costtest.JSON(rt.Method, rt.Path)})
		}
	}
	m.Walk(t, routes)

	local := sys.Caller{Addr: "127.0.0.1", Loopback: true}
	a, err := s.node.Init(t.Context(), local, &sys.InitRequest{Shares: 2, Threshold: 2})
	if err != nil {
		t.Fatal(err)
	}
	m.Walk(t, routes)

	for _, share := range a.Shares {
		if _, err := s.node.Unseal(t.Context(), local, string(share), false, ""); err != nil {
			t.Fatal(err)
		}
	}
	m.Walk(t, routes)
}

// Every package with a door has its walk.
func TestEveryDoorHasAWalkOfCosts(t *testing.T) {
	files, _ := filepath.Glob("../api/*/*.go")
	doors := map[string]bool{}
	for _, file := range files {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		dir := filepath.Dir(file)
		isDoor := strings.Contains(string(source), "\ntype Door struct {") ||
			strings.Contains(string(source), ".AdmitMessage(")
		if name := filepath.Base(dir); !isDoor || name == "door" || name == "sys" {
			continue
		}
		doors[dir] = true
		if walk, _ := os.ReadFile(filepath.Join(dir, "cost_test.go")); !strings.Contains(string(walk), ".Walk") {
			t.Errorf("%s has no cost_test.go that walks its routes with package costtest", dir)
		}
	}
	if len(doors) < 7 {
		t.Errorf("only these doors were found: %v", doors)
	}
}
