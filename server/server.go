// Package server is one node: it reads the configuration, wires every part, starts and stops them in
// order. Nothing is wired anywhere else; tests and 'lockstep dev' start nodes through New.
//
// It promises that a node which cannot protect key memory, read its certificates or own its data directory does not start, and that
// stopping loses nothing that was acknowledged. The invariant that matters most: the API opens only after Raft, catalog, audit and gate
// stand behind it.
package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"time"

	"github.com/gorilla/mux"

	_ "golang.org/x/crypto/x509roots/fallback" // root certificates where the image has none

	"github.com/lockstep-kms/lockstep/api/aws"
	"github.com/lockstep-kms/lockstep/api/awskms"
	"github.com/lockstep-kms/lockstep/api/awsquery"
	"github.com/lockstep-kms/lockstep/api/console"
	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/api/rest"
	"github.com/lockstep-kms/lockstep/api/status"
	"github.com/lockstep-kms/lockstep/api/sys"
	"github.com/lockstep-kms/lockstep/api/xks"
	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/audit/index"
	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/limit"
	"github.com/lockstep-kms/lockstep/auth/oidc"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/platform/socket"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/server/anchor"
	"github.com/lockstep-kms/lockstep/server/autounseal"
	"github.com/lockstep-kms/lockstep/server/backup"
	"github.com/lockstep-kms/lockstep/server/cluster"
	"github.com/lockstep-kms/lockstep/server/logs"
	"github.com/lockstep-kms/lockstep/service"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/storage"
	"github.com/lockstep-kms/lockstep/transport"
)

// Seams are what tests put in place of the outside world. The zero value is a real node.
type TestHooks struct {
	Version      string // of the product, shown in health and members
	Level        uint32 // the highest that the node admits to know
	Logger       *slog.Logger
	APIListener  net.Listener
	PeerListener net.Listener
	Dial         func(ctx context.Context, addr string) (net.Conn, error) // to other nodes
	Clock        cluster.Clock
	Log          storage.LogOptions    // the log store's fault seams
	Timing       func(*cluster.Timing) // faster clocks
	UnsealExpiry time.Duration         // of an unseal attempt
}

// Server is one node. Make it with New, run it once with Run.
type Server struct {
	node    *node
	http    *http.Server
	api     net.Listener
	scrapes net.Listener // of metrics_listen; nil without one
	scraped *http.Server // serves it
	logs    *logs.Logs
	log     *slog.Logger
	audit   *audit.Log
	fatal   chan error    // capacity 1: what stops the node
	hurry   chan struct{} // closed by StopNow
	hurried sync.Once
	closers []closer // in the order of opening

	vault     net.Listener // of vault_listen; nil without one
	vaultHTTP *http.Server // serves it
}

type closer struct {
	name  string
	close func() error
}

// New builds a node and joins it to its cluster; the API answers once Run is called.
func New(cfg Config, hooks TestHooks) (_ *Server, err error) {
	s := &Server{logs: logs.Open(cfg.Log, cfg.Name, hooks.Logger), fatal: make(chan error, 1), hurry: make(chan struct{})}
	s.log = s.logs.Of("node")
	s.closeLater("log", s.logs.Close) // last, with the lines of all others
	defer func() {
		if err != nil {
			err = errors.Join(err, s.close())
		}
	}()
	if err := secret.Harden(cfg.AllowUnlockedMemory); err != nil {
		return nil, err
	}
	files, err := readFiles(cfg)
	if err != nil {
		return nil, err
	}
	for _, text := range files.warnings(cfg, time.Now()) {
		s.log.Warn(text)
	}
	if hooks.Version == "" {
		hooks.Version = "dev"
	}
	n := &node{cfg: cfg, version: hooks.Version, log: s.log, files: files, opening: make(chan struct{}, 1),
		refusals: limit.NewQuota(limit.QuotaConfig{PerSecond: 10, Entries: 1})}
	n.anchors, n.watch = anchor.New(), newWatch(n)
	s.node = n
	n.metrics = n.newMetrics(s.logs.Lost)
	if err := s.openDir(cfg); err != nil { // first: its lock keeps a second node from this one's files
		return nil, err
	}
	s.closeLater("audit key", func() error { n.anchors.Forget(); return nil })
	auditLog, err := s.openAudit(cfg) // closed after the parts: what they do until then is recorded
	if err != nil {
		return nil, err
	}
	watching, cancel := context.WithCancel(context.Background())
	go n.disks.Run(watching)
	s.closeLater("disks", func() error { cancel(); return nil })
	n.events = newEvents(auditLog.Append)
	s.closeLater("events", n.events.close)
	n.tell(eventStarted, audit.Pair{Key: "version", Value: hooks.Version})
	if err := s.openState(cfg, hooks); err != nil {
		return nil, err
	}
	reach, err := n.issuers()
	if err != nil {
		return nil, err
	}
	unsealing, err := autounseal.Provider(cfg.AutoUnseal, cfg.Name, n.applicant)
	if err != nil {
		return nil, err
	}
	now := time.Now
	if hooks.Clock != nil {
		now = hooks.Clock.Wall
	}
	watch := status.NewWatch(n.Health, n.metrics.Gather, time.Now)
	s.openCollector()
	svc := service.New(gate.Config{Watch: watch, Catalog: n.catalog, Node: gateNode{n.cluster}, Cluster: n, Authenticator: auth.NewAuthenticator(auth.Options{Regions: cfg.Regions, OperatorAccount: cfg.OperatorAccountID, Certificates: cfg.ClientCertificates, Now: now}), Audit: auditLog, Trail: s.openTrail(cfg), Provider: unsealing,
		ProviderAt: cfg.AutoUnseal, Collector: n.collector,
		Backoff: limit.NewBackoff(limit.BackoffConfig{Waiting: max(1, cfg.Limits.MaxConcurrent/4)}), OIDC: oidc.New(oidc.Config{Reach: reach, AllowLoopbackHTTP: cfg.Dev, Now: now, Logger: s.logs.Of("oidc")}), LoopbackIssuers: cfg.Dev,
		Quota:     limit.NewQuota(limit.QuotaConfig{PerSecond: float64(cfg.Limits.RequestsPerSecond), Burst: cfg.Limits.RequestsBurst}),
		Partition: cfg.Partition, Regions: cfg.Regions, NodeName: cfg.Name, MaxKeys: uint64(cfg.Limits.MaxKeysPerAccount), Observer: n.metrics, Logger: s.logs.Of("service")})
	n.service = svc
	n.Keeper = &backup.Keeper{FSM: n.fsm, Catalog: n.catalog, Propose: gateNode{n.cluster}.Propose, LogNow: n.cluster.LogNow, ClusterID: n.dir.ClusterID, Reach: n.cluster.Reach,
		Name: cfg.Name, Version: n.version, Partition: cfg.Partition, AllowUnlocked: cfg.AllowUnlockedMemory, Logger: s.logs.Of("service")}
	n.Keeper.Clock = n.cluster.Clock
	s.keepPreviousStates()
	s.openSponsor(cfg)
	n.handlePeers() // whose calls are audited, and answered by the service
	n.cluster.Schedule("keys that are due", svc.RunDue)
	n.cluster.Schedule("sealing records anew", svc.Reseal)
	n.cluster.Schedule("restores that were given up", n.DropAbandoned)
	if err := s.openBackups(cfg); err != nil {
		return nil, err
	}
	s.openUsage()
	s.closeLater("audit anchors", n.anchors.Start(anchor.Node{Name: cfg.Name, Audit: auditLog, Catalog: n.catalog, Service: svc, Log: s.log,
		CanWrite: func() bool { return n.cluster.Status().CanWrite }}))
	s.openAutoUnseal(cfg, unsealing)
	if err := s.openAPI(cfg, hooks, svc); err != nil {
		return s, err
	}
	s.openWatch()
	s.background("counts of the last hour", watch.Run)
	return s, nil
}

// openDir locks the data directory.
func (s *Server) openDir(cfg Config) error {
	dir, err := storage.Open(cfg.DataDir)
	if err != nil {
		return err
	}
	s.node.dir = dir
	s.closeLater("data directory", dir.Close)
	return nil
}

// openState opens what holds and moves records: state machine, catalog, transport,
// replica, gossip.
func (s *Server) openState(cfg Config, hooks TestHooks) error {
	n, dir := s.node, s.node.dir
	n.fsm = fsm.New(fsm.Options{Fatal: s.stop, Logger: s.logs.Of("fsm")})
	n.catalog = catalog.New(n.fsm, cfg.Partition, s.logs.Of("catalog"))
	n.catalog.KeysLost(func(err error) {
		if errors.Is(err, catalog.ErrRestored) {
			n.replaced()
			return
		}
		n.log.Error("the cluster went on to keys that this node does not have", "error", err)
		n.sealLocal(context.Background(), "the cluster, whose rekey was finished without this node")
	})
	s.closeLater("catalog", func() error { n.closed.Store(true); n.catalog.Seal(); return nil })

	peer := n.files.peer.Load()
	identity := cluster.NewIdentity(cluster.IdentityConfig{Name: cfg.Name, APIAddr: cfg.APIAddr, PeerAddr: cfg.PeerAddr, Version: hooks.Version, Level: hooks.Level,
		Peers: expectedPeers(cfg), Replica: cfg.Replica, Dir: dir, FSM: n.fsm, KeyHash: keyOf(peer.cert)})
	var err error
	n.transport, err = transport.New(transport.Config{Listen: cfg.PeerListen, Listener: hooks.PeerListener, Cert: peer.cert, CA: peer.pool, Name: cfg.Name,
		MaxFrame: maxFrame, Local: identity.Hello, Check: identity.Check, Ready: identity.Ready, Resolve: identity.Resolve, Dial: hooks.Dial, Logger: s.logs.Of("transport")})
	if err != nil {
		return fmt.Errorf("peer_listen: %w", err)
	}
	s.closeLater("transport", n.transport.Close)
	timing := cluster.Timing{HeartbeatTimeout: cfg.Raft.HeartbeatTimeout, ElectionTimeout: cfg.Raft.ElectionTimeout, CommitTimeout: cfg.Raft.CommitTimeout,
		TrailingBytes: cfg.Raft.TrailingBytes, SnapshotBytes: cfg.Raft.SnapshotBytes,
		TrailingLogs: cfg.Raft.TrailingLogs, SnapshotThreshold: cfg.Raft.SnapshotThreshold, SnapshotInterval: cfg.Raft.SnapshotInterval, Checkpoint: cfg.Raft.CheckpointInterval, Soak: cfg.LevelSoak}
	if hooks.Timing != nil {
		hooks.Timing(&timing)
	}
	logOptions := hooks.Log
	logOptions.Logger, logOptions.OnAppend = s.logs.Of("storage"), n.metrics.LogAppended
	n.cluster, err = cluster.Open(cluster.Config{Identity: identity, Transport: n.transport, Opened: n.catalog, Bound: n.bound, Longest: n.longestBound, Unfit: n.unfit,
		Clock: hooks.Clock, Timing: timing, Log: logOptions, Logger: s.logs.Of("replica"), RaftLogger: s.logs.Of("raft"), Events: n.heard})
	if err != nil {
		return err
	}
	s.closeLater("replica", n.cluster.Close)
	n.unsealer = seal.NewUnsealer(hooks.UnsealExpiry, cfg.AllowUnlockedMemory)
	s.closeLater("unsealer", func() error { n.unsealer.Close(); return nil })
	n.relay = seal.NewRelay(seal.RelayConfig{Members: n.otherMembers, Sealed: n.askSealed, Deliver: n.deliver, Expiry: hooks.UnsealExpiry,
		AllowUnlocked: cfg.AllowUnlockedMemory, Logger: s.logs.Of("seal")})
	s.closeLater("relay", func() error { n.relay.Close(); return nil })
	s.background("binding of the data directory", n.bindDirectory)
	gossip, err := transport.NewGossip(n.transport, transport.GossipConfig{Name: cfg.Name, Advertise: cfg.PeerAddr,
		Seeds: func() []string { return gossipSeeds(cfg) }, Logger: s.logs.Of("gossip")})
	if err != nil {
		return err
	}
	n.gossip = gossip
	identity.Hint(gossip.Addr)
	s.closeLater("gossip", gossip.Close)
	return nil
}

// openTrail follows the audit file, if there is one, so that its records are found.
func (s *Server) openTrail(cfg Config) gate.Trail {
	if cfg.Audit.File == "" {
		return nil
	}
	trail := index.Open(index.Options{Path: cfg.Audit.File, Logger: s.logs.Of("audit")})
	s.closeLater("index of the audit trail", trail.Close)
	return trail
}

// openAPI mounts the doors, the system door first: on a sealed node it answers what both know.
func (s *Server) openAPI(cfg Config, hooks TestHooks, svc *service.Service) error {
	index := func() (uint64, uint64) { v := s.node.fsm.View(); return v.Epoch(), v.Index() }
	d := door.New(door.Config{Index: index, Logger: s.logs.Of("api"), BodyLimit: cfg.Limits.MaxBodyBytes, Source: sourceOf(cfg.TrustedProxies),
		Concurrency: cfg.Limits.MaxConcurrent, Refused: s.node.metrics.DoorRefused})
	router := d.Router()
	scrapes := s.node.metrics.Handler(s.logs.Of("api"))
	system := sys.New(sys.Config{Node: s.node, Door: d, Metrics: scrapes, MayScrape: s.node.mayScrape})
	system.Mount(router)
	if cfg.Console {
		console.New(console.Config{Service: svc, Door: d, System: system, Node: s.node, Partition: cfg.Partition, Regions: cfg.Regions, Operator: cfg.OperatorAccountID}).Mount(router)
	}
	operations := mount(router, d, cfg, hooks.Version, svc, s.node.named)
	s.node.gates = map[string]*door.Limiter{"serving": d.Serving, "waiting": operations.Waiting(), "system": system.Gate()}
	s.http = door.Server(d.Handler(door.Routed(router)), s.logs.Of("api"))

	s.api = hooks.APIListener
	if s.api == nil {
		l, err := net.Listen("tcp", cfg.APIListen)
		if err != nil {
			return fmt.Errorf("api_listen: %w", err)
		}
		s.api = socket.Listener{Listener: l}
	}
	s.closeLater("API listener", func() error { return ignoreClosed(s.api.Close()) })
	if err := s.openScrapes(cfg, scrapes); err != nil {
		return err
	}
	if files := s.node.files.api.Load(); files != nil {
		s.node.apiTLS.Store(apiTLS(files, cfg.ClientCertificates))
		s.api = renewable{s.api, &s.node.apiTLS}
	}
	return s.openVault(cfg, d, svc)
}

// mount adds the doors for operations to a router.
func mount(router *mux.Router, d *door.Door, cfg Config, version string, svc rest.Service, named func(host string) bool) *rest.Door {
	operations := rest.New(rest.Config{Service: svc, Door: d, Version: version, MaxPlaintext: cfg.Limits.MaxPlaintextBytes})
	edge := aws.New(aws.Config{Service: svc, Door: d, Named: named})
	router.MatcherFunc(door.Path("/")).Handler(d.Methods(map[string]http.HandlerFunc{http.MethodPost: forAWS(awskms.New(edge), awsquery.New(edge, cfg.Regions))}))
	operations.Mount(router) // after that one route: they are tried in turn
	xks.New(xks.Config{Edge: edge, Regions: cfg.Regions, Version: version}).Mount(router)
	return operations
}

// forAWS is POST /, where AWS's clients look for every service: AWS JSON names the operation in a header, the query
// protocol in its form.
func forAWS(kms, query http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, q *http.Request) {
		if len(q.Header["X-Amz-Target"]) > 0 {
			kms.ServeHTTP(w, q)
			return
		}
		query.ServeHTTP(w, q)
	}
}

// sourceOf returns what tells where a request comes from behind trusted proxies; nil when there are none.
func sourceOf(proxies []string) func(peer string, forwarded []string) string {
	if len(proxies) == 0 {
		return nil
	}
	trusted := make([]netip.Prefix, len(proxies))
	for i, p := range proxies {
		trusted[i], _ = parseProxy(p) // validated
	}
	return func(peer string, forwarded []string) string { return limit.Source(peer, forwarded, trusted) }
}

// Run serves until ctx ends or the node has to stop, then closes everything.
func (s *Server) Run(ctx context.Context) error {
	served := make(chan error, 3)
	api := door.Lean(s.api, s.http)
	go func() { served <- s.http.Serve(api) }()
	if s.vault != nil {
		go func() { served <- s.vaultHTTP.Serve(s.vault) }()
	}
	if s.scrapes != nil {
		go func() { served <- s.scraped.Serve(s.scrapes) }()
	}
	s.log.Info("the node is up", "api", s.node.cfg.APIAddr, "peers", s.node.cfg.PeerAddr, "version", s.node.version)
	var err error
	select {
	case <-ctx.Done():
		s.log.Info("stopping", "api_served_for", s.node.cfg.StopDelay)
		s.node.tell(eventStopping)
	case err = <-s.fatal:
		s.log.Error("the node stops", "error", err)
		s.node.tell(eventStopping, audit.Pair{Key: "reason", Value: err.Error()})
	case err = <-served:
		err = fmt.Errorf("serving the API or the metrics: %w", err)
		s.node.tell(eventStopping, audit.Pair{Key: "reason", Value: err.Error()})
	}
	s.node.stopping.Store(true)
	patient, cancel := s.patience()
	defer cancel()
	s.node.cluster.Resign(patient) // while it serves: what runs here goes on through the next leader
	if err == nil {
		err = s.serveOn(served)
	}
	grace, cancel := context.WithTimeout(patient, 5*time.Second)
	defer cancel()
	for _, h := range []*http.Server{s.http, s.vaultHTTP, s.scraped} {
		if h != nil && h.Shutdown(grace) != nil {
			h.Close()
		}
	}
	api.Drain(grace)
	return errors.Join(err, s.close())
}

// patience ends when the node is told to wait for nobody.
func (s *Server) patience() (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		select {
		case <-s.hurry:
			cancel()
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}

// serveOn goes on serving until load balancers, which health tells that the node is stopping, send no more.
func (s *Server) serveOn(served <-chan error) error {
	delay := time.NewTimer(s.node.cfg.StopDelay)
	defer delay.Stop()
	select {
	case <-delay.C:
	case <-s.hurry:
	case err := <-s.fatal:
		return err
	case err := <-served:
		return fmt.Errorf("serving the API or the metrics: %w", err)
	}
	return nil
}

// StopNow makes a node that is stopping wait for nobody: neither for load balancers nor for requests that run.
func (s *Server) StopNow() { s.hurried.Do(func() { close(s.hurry) }) }

// ReopenAudit makes the node open its audit file again for the next record, after a rotation.
func (s *Server) ReopenAudit() { s.audit.Reopen() }

// Renew has the node look now whether its certificates were renewed.
func (s *Server) Renew() { s.node.watch.wake() }

// stop ends Run with err; only the first call counts.
func (s *Server) stop(err error) {
	select {
	case s.fatal <- err:
	default:
	}
}

func (s *Server) closeLater(name string, close func() error) {
	s.closers = append(s.closers, closer{name, close})
}

// background runs f until the node closes, which waits for it.
func (s *Server) background(name string, f func(context.Context)) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { defer close(done); f(ctx) }()
	s.closeLater(name, func() error { cancel(); <-done; return nil })
}

// close closes what was opened, last first.
func (s *Server) close() error {
	var errs []error
	for i := len(s.closers) - 1; i >= 0; i-- {
		if err := s.closers[i].close(); err != nil {
			errs = append(errs, fmt.Errorf("closing the %s: %w", s.closers[i].name, err))
		}
	}
	s.closers = nil
	return errors.Join(errs...)
}

func ignoreClosed(err error) error {
	if errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}

func expectedPeers(cfg Config) []cluster.Peer {
	peers := make([]cluster.Peer, 0, len(cfg.Peers))
	for _, p := range cfg.Peers {
		peers = append(peers, cluster.Peer{Name: p.Name, Addr: p.Addr})
	}
	return peers
}

func gossipSeeds(cfg Config) []string {
	var seeds []string
	for _, p := range cfg.Peers {
		if p.Name != cfg.Name {
			seeds = append(seeds, p.Name+"="+p.Addr)
		}
	}
	return seeds
}

// bound returns the revocation bound that this node knows; a sealed node knows the default only.
func (n *node) bound() time.Duration {
	if v := n.catalog.View(); v != nil {
		return v.RevocationBound()
	}
	return kms.DefaultRevocationBound
}

// longestBound returns the longest revocation bound that a lease may still have somewhere; a sealed
// node cannot know.
func (n *node) longestBound() time.Duration {
	if v := n.catalog.View(); v != nil {
		return v.LongestRevocationBound(min(v.LogTime(), n.cluster.Clock()))
	}
	return kms.MaxRevocationBound
}
