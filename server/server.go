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
	"sync"
	"time"

	_ "golang.org/x/crypto/x509roots/fallback" // root certificates where the image has none

	"github.com/lockstep-kms/lockstep/api/status"
	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/auth/limit"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/server/anchor"
	"github.com/lockstep-kms/lockstep/server/autounseal"
	"github.com/lockstep-kms/lockstep/server/cluster"
	"github.com/lockstep-kms/lockstep/server/logs"
	"github.com/lockstep-kms/lockstep/storage"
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
	unsealing, err := autounseal.Provider(cfg.AutoUnseal, cfg.Name, n.applicant)
	if err != nil {
		return nil, err
	}
	watch := status.NewWatch(n.Health, n.metrics.Gather, time.Now)
	s.openCollector()
	svc, err := s.newService(hooks, auditLog, unsealing, watch)
	if err != nil {
		return nil, err
	}
	n.service, n.Keeper = svc, s.newKeeper()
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

// Run serves until ctx ends or the node has to stop, then closes everything.
func (s *Server) Run(ctx context.Context) error {
	served := make(chan error, 3)
	api, drain := s.apiListener()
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
	drain(grace)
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
