package server

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"time"

	"github.com/gorilla/mux"

	"github.com/lockstep-kms/lockstep/api/aws"
	"github.com/lockstep-kms/lockstep/api/awskms"
	"github.com/lockstep-kms/lockstep/api/awsquery"
	"github.com/lockstep-kms/lockstep/api/console"
	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/api/rest"
	"github.com/lockstep-kms/lockstep/api/sys"
	"github.com/lockstep-kms/lockstep/api/xks"
	"github.com/lockstep-kms/lockstep/auth/limit"
	"github.com/lockstep-kms/lockstep/server/config"
	"github.com/lockstep-kms/lockstep/service"
)

// queueTime lets a node work off a burst of requests, and still refuses quickly under lasting overload.
const queueTime = time.Second

// openAPI registers the routes of all doors and opens the API listener. The system door (init, unseal and health) is
// registered first. It shares some routes with another door, and must handle those routes while the node is sealed.
func (s *Server) openAPI(cfg config.Node, hooks TestHooks, svc *service.Service) error {
	index := func() (uint64, uint64) { v := s.node.fsm.View(); return v.Epoch(), v.Index() }
	d := door.New(door.Config{Index: index, Logger: s.logs.Of("api"), BodyLimit: cfg.Limits.MaxBodyBytes,
		Source:         sourceResolver(cfg.TrustedProxies),
		MaxConnections: s.connectionLimit(cfg.Limits.MaxConnections),
		MinConnections: connectionFloor(cfg.Limits.MaxConnections),
		MissesSite:     s.node.cluster.MissesSite,
		CanServe:       s.node.canServe,
		Concurrency:    cfg.Limits.MaxConcurrent, Refused: s.node.metrics.DoorRefused,
		SpareMemory: s.node.memory.Spare, QueueTime: queueTime})
	s.node.doors = d
	router := d.Router()
	scrapes := s.node.metrics.Handler(s.logs.Of("api"))
	system := sys.New(sys.Config{Node: s.node, Door: d, Metrics: scrapes, MayScrape: s.node.checkMetricsToken})
	system.Mount(router)
	if cfg.Console {
		console.New(console.Config{Service: svc, Door: d, System: system, Node: s.node, Partition: cfg.Partition,
			Regions: cfg.Regions, Operator: cfg.OperatorAccountID, Dev: cfg.Dev, Sites: s.node.Sites}).Mount(router)
	}
	operations := mountOperationDoors(router, d, cfg, hooks.Version, svc, s.node.isOwnHost)
	s.node.limiters = map[string]*door.Limiter{"serving": d.Serving, "waiting": operations.Waiting(),
		"system": system.Limiter()}
	s.http = d.Server(d.Handler(door.Routed(router)))

	s.api = hooks.APIListener
	if s.api == nil {
		var err error
		if s.api, err = net.Listen("tcp", cfg.APIListen); err != nil {
			return fmt.Errorf("api_listen: %w", err)
		}
	}
	s.closeOnShutdown("API listener", func() error { return ignoreClosed(s.api.Close()) })
	if err := s.openMetricsListener(cfg, scrapes); err != nil {
		return err
	}
	if files := s.node.files.api.Load(); files != nil {
		s.node.useAPICertificate(files)
	}
	s.api = s.node.clientListener(s.api, &s.node.apiTLS)
	if err := s.openKMIP(cfg, hooks.KMIPListener); err != nil {
		return err
	}
	return s.openVault(cfg, hooks.VaultListener, d, svc)
}

// leanListener returns the listener for an API's HTTP server. With lean_http, the listener serves simple requests
// itself, so http.Server.Shutdown does not wait for them. The returned function drain waits for them.
func (s *Server) leanListener(inner net.Listener, h *http.Server) (_ net.Listener, drain func(context.Context)) {
	if inner == nil || !s.node.cfg.LeanHTTP {
		return inner, func(context.Context) {}
	}
	l := door.Lean(inner, h)
	return l, l.Drain
}

// mountOperationDoors adds the routes of the AWS, REST and XKS doors to router, and returns the REST door.
func mountOperationDoors(router *mux.Router, d *door.Door, cfg config.Node, version string, svc rest.Service,
	named func(host string) bool) *rest.Door {
	operations := rest.New(rest.Config{Service: svc, Door: d, Version: version, MaxPlaintext: cfg.Limits.MaxPlaintextBytes})
	edge := aws.New(aws.Config{Service: svc, Door: d, Named: named})
	keys := awskms.New(edge)
	router.MatcherFunc(door.Path("/")).Handler(d.Methods(
		map[string]http.HandlerFunc{http.MethodPost: awsDispatcher(keys, awsquery.New(edge, cfg.Regions))}))
	operations.Mount(router) // Routes are tried in order, so these come after the main AWS route.
	router.MatcherFunc(door.Path(awskms.CBORPath)).Handler(d.Methods(
		map[string]http.HandlerFunc{http.MethodPost: keys.ServeCBOR}))
	xks.New(xks.Config{Edge: edge, Regions: cfg.Regions, Version: version}).Mount(router)
	return operations
}

// awsDispatcher returns the handler for POST /, where AWS clients send the requests of every service. The AWS JSON
// protocol names the operation in a header, and the query protocol names it in the form.
func awsDispatcher(kms, query http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, q *http.Request) {
		if len(q.Header["X-Amz-Target"]) > 0 {
			kms.ServeHTTP(w, q)
			return
		}
		query.ServeHTTP(w, q)
	}
}

// sourceResolver returns a function that finds a request's source address behind trusted proxies. It returns nil if no
// proxies are configured.
func sourceResolver(proxies []string) func(peer string, forwarded []string) string {
	if len(proxies) == 0 {
		return nil
	}
	trusted := make([]netip.Prefix, len(proxies))
	for i, p := range proxies {
		trusted[i], _ = config.ParseProxy(p) // The configuration has been validated.
	}
	return func(peer string, forwarded []string) string { return limit.Source(peer, forwarded, trusted) }
}
