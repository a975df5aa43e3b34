// Package server runs one node. It wires the components together, and starts and stops them in
// order. All wiring happens here; tests and 'lockstep dev' also start nodes through New.
//
// A node does not start if it cannot protect key memory, read its certificates or lock its data directory. Stopping a
// node loses nothing that was acknowledged. The most important invariant is that the API opens only after Raft, the
// catalog, the audit log and the gate are ready.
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

	"github.com/lockstep-kms/lockstep/api/status"
	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/auth/limit"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/anchor"
	"github.com/lockstep-kms/lockstep/server/autounseal"
	"github.com/lockstep-kms/lockstep/server/cluster"
	"github.com/lockstep-kms/lockstep/server/cluster/consensus"
	"github.com/lockstep-kms/lockstep/server/config"
	"github.com/lockstep-kms/lockstep/server/logs"
	"github.com/lockstep-kms/lockstep/server/memory"
	"github.com/lockstep-kms/lockstep/storage"
	"github.com/lockstep-kms/lockstep/transport"
)

// TestHooks lets tests replace a node's environment. The zero value gives a real node.
type TestHooks struct {
	Version       string // product version, shown in health and member listings
	Level         uint32 // highest format level that the node claims to support
	Logger        *slog.Logger
	APIListener   net.Listener
	PeerListener  net.Listener
	VaultListener net.Listener
	KMIPListener  net.Listener
	Dial          func(ctx context.Context, addr string) (net.Conn, error) // dials other nodes
	Clock         cluster.Clock
	Log           storage.LogOptions    // fault injection for the log store
	Timing        func(*cluster.Timing) // shortens timeouts and intervals
	UnsealExpiry  time.Duration         // lifetime of an unseal attempt
	Probe         consensus.Probe       // watches Raft
	Intercept     transport.Intercept   // makes the calls to other nodes

	DialCollector func() (net.Conn, error) // connects the syslog sinks
	Applied       func(*fsm.Txn)           // see fsm.Options
	BootID        string                   // see audit.Options
	SharesProcess bool                     // a seal forces no garbage collection, which would stall the other nodes
}

// Server is one node. Create it with New, then call Run once.
type Server struct {
	node            *node
	http            *http.Server
	api             net.Listener
	metricsListener net.Listener // listener for metrics_listen; nil if unset
	metricsHTTP     *http.Server // serves metricsListener
	logs            *logs.Logs
	log             *slog.Logger
	audit           *audit.Log
	fatal           chan error    // capacity 1; the error that stops the node
	refuseQueued    func()        // ends gate.Config.Closing
	stopNow         chan struct{} // closed by StopNow
	stopNowOnce     sync.Once
	closers         []closer // in the order of opening; closed in reverse

	vault     net.Listener // listener for vault_listen; nil if unset
	vaultHTTP *http.Server // serves the vault listener

	kmip net.Listener // listener for kmip_listen; nil if unset

	hooks TestHooks
}

type closer struct {
	name  string
	close func() error
}

// New builds a node and joins it to its cluster. The API starts serving when Run is called.
func New(cfg config.Node, hooks TestHooks) (_ *Server, err error) {
	s := &Server{logs: logs.Open(cfg.Log, cfg.Name, hooks.Logger), fatal: make(chan error, 1),
		stopNow: make(chan struct{}), hooks: hooks}
	s.log = s.logs.Of("node")
	// The log is closed last, so that it receives the final lines of all other components.
	s.closeOnShutdown("log", s.logs.Close)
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
	if err := checkVoters(context.Background(), cfg, files, hooks, true); err != nil {
		return nil, err
	}
	if hooks.Version == "" {
		hooks.Version = "dev"
	}
	n := &node{cfg: cfg, version: hooks.Version, log: s.log, files: files, barrierLock: make(chan struct{}, 1),
		refusalLogLimit: limit.NewQuota(limit.QuotaConfig{PerSecond: 10, Entries: 1})}
	n.anchors, n.watch, n.memory = anchor.New(), newProblemWatcher(n), memory.NewMonitor()
	n.partition = newPartitionGuard()
	s.node = n
	n.metrics = n.newMetrics(s.logs.Lost)
	// Lock the data directory first, so that a second process with the same configuration fails before it touches any
	// file.
	if err := s.openDir(cfg); err != nil {
		return nil, err
	}
	s.closeOnShutdown("audit key", func() error { n.anchors.Forget(); return nil })
	// The audit log is closed after the components below, so that their last actions are recorded.
	auditLog, err := s.openAudit(cfg)
	if err != nil {
		return nil, err
	}
	watching, cancel := context.WithCancel(context.Background())
	go n.disks.Run(watching)
	s.closeOnShutdown("disks", func() error { cancel(); return nil })
	n.events = newEventRecorder(auditLog.Append)
	s.closeOnShutdown("events", n.events.close)
	n.recordEvent(eventStarted, audit.Pair{Key: "version", Value: hooks.Version})
	if err := s.openState(cfg, hooks); err != nil {
		return nil, err
	}
	unsealing, err := autounseal.Provider(cfg.AutoUnseal, cfg.Name, cfg.DataDir, n.peerUnsealProvider)
	if err != nil {
		return nil, err
	}
	watch := status.NewWatch(n.healthForOperators, n.metrics.Gather, time.Now)
	watch.Limits, watch.Settings, watch.Partitions = n.limitUsage, cfg.Alike(), n.partitions
	watch.FailedHandshakes = func() []kms.FailedHandshake {
		_, latest := n.doors.FailedHandshakes()
		return latest
	}
	s.openCeremonies()
	svc, err := s.newService(hooks, auditLog, unsealing, watch)
	if err != nil {
		return nil, err
	}
	n.service = svc
	n.Keeper = s.newBackupKeeper()
	s.openRejoins()
	n.ceremonies.Service = svc
	n.ceremonies.Backups = n.Keeper
	n.ceremonies.Rejoins = n.rejoins
	s.managePreRestoreBackups()
	s.startPeerUnsealer(cfg)
	n.registerPeerHandlers() // Peer calls need the audit log and the service, so they are registered only now.
	n.cluster.Schedule("keys that are due", svc.RunDue)
	n.cluster.Schedule("re-encrypting records", svc.Reseal)
	n.cluster.Schedule("revoked sessions that expired", svc.SweepRevocations)
	n.cluster.Schedule("open items that are resolved", svc.SweepOpenItems)
	n.cluster.Schedule("expired approval requests", svc.SweepApprovals)
	n.cluster.Schedule("restores that were given up", n.DropAbandoned)
	if err := s.openBackups(cfg); err != nil {
		return nil, err
	}
	s.startUsageWriter()
	s.startActivator()
	s.closeOnShutdown("audit anchors", n.anchors.Start(anchor.Node{Name: cfg.Name, Audit: auditLog, Catalog: n.catalog,
		Service: svc, Log: s.log, ID: n.dir.NodeID(),
		CanWrite: func() bool { return n.cluster.Status().CanWrite }}))
	s.openAutoUnseal(cfg, unsealing)
	if err := s.openAPI(cfg, hooks, svc); err != nil {
		return s, err
	}
	s.openWatch()
	s.runInBackground("counts of the last hour", watch.Run)
	return s, nil
}

// Run serves until ctx ends or the node has to stop, then closes everything.
func (s *Server) Run(ctx context.Context) error {
	served := make(chan error, 3)
	api, drainAPI := s.leanListener(s.api, s.http)
	vault, drainVault := s.leanListener(s.vault, s.vaultHTTP)
	go func() { served <- s.http.Serve(api) }()
	if vault != nil {
		go func() { served <- s.vaultHTTP.Serve(vault) }()
	}
	if s.metricsListener != nil {
		go func() { served <- s.metricsHTTP.Serve(s.metricsListener) }()
	}
	stopKMIP := s.serveKMIP()
	stoppedOnRequest := s.node.recordRun()
	s.log.Info("the node is up", "api", s.node.cfg.APIAddr, "peers", s.node.cfg.PeerAddr, "version", s.node.version)
	var err error
	select {
	case <-ctx.Done():
		s.log.Info("stopping", "api_served_for", s.node.cfg.StopDelay)
		s.node.recordEvent(eventStopping)
		stoppedOnRequest()
	case err = <-s.fatal:
		if errors.Is(err, ErrRestart) {
			s.log.Warn("the node is saving its old state and restarting as a new member")
		} else {
			s.log.Error("the node is stopping because of an error", "error", err)
		}
		s.node.recordEvent(eventStopping, audit.Pair{Key: "reason", Value: err.Error()})
	case err = <-served:
		err = fmt.Errorf("serving the API or the metrics: %w", err)
		s.node.recordEvent(eventStopping, audit.Pair{Key: "reason", Value: err.Error()})
	}
	s.node.stopping.Store(true)
	shutdownCtx, cancel := s.shutdownContext()
	defer cancel()
	// Give up leadership while the API is still served, so that running requests complete through the next leader.
	s.node.cluster.Resign(shutdownCtx)
	if err == nil {
		err = s.serveDuringStopDelay(served)
	}
	grace, cancel := context.WithTimeout(shutdownCtx, 5*time.Second)
	defer cancel()
	defer time.AfterFunc(3*time.Second, s.refuseQueued).Stop() // Clients can retry a refusal safely.
	kmipStopped := stopKMIP()
	for _, h := range []*http.Server{s.http, s.vaultHTTP, s.metricsHTTP} {
		if h != nil && h.Shutdown(grace) != nil {
			h.Close()
		}
	}
	drainAPI(grace)
	drainVault(grace)
	select {
	case <-kmipStopped:
	case <-grace.Done():
	}
	return errors.Join(err, s.close())
}

// shutdownContext returns a context that is cancelled when StopNow is called.
func (s *Server) shutdownContext() (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		select {
		case <-s.stopNow:
			cancel()
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}

// serveDuringStopDelay keeps serving for the configured stop delay. This gives load balancers time to see from the
// health check that the node is stopping.
func (s *Server) serveDuringStopDelay(served <-chan error) error {
	delay := time.NewTimer(s.node.cfg.StopDelay)
	defer delay.Stop()
	select {
	case <-delay.C:
	case <-s.stopNow:
	case err := <-s.fatal:
		return err
	case err := <-served:
		return fmt.Errorf("serving the API or the metrics: %w", err)
	}
	return nil
}

// StopNow makes a stopping node shut down without waiting for load balancers or running requests.
func (s *Server) StopNow() { s.stopNowOnce.Do(func() { close(s.stopNow) }) }

// ReopenAudit makes the node reopen its audit file before the next record. Call it after the file has been rotated.
func (s *Server) ReopenAudit() { s.audit.Reopen() }

// Renew makes the node check immediately for renewed certificates.
func (s *Server) Renew() { s.node.watch.wake() }

// stop makes Run return err. Only the first call has an effect.
func (s *Server) stop(err error) {
	select {
	case s.fatal <- err:
	default:
	}
}

func (s *Server) closeOnShutdown(name string, close func() error) {
	s.closers = append(s.closers, closer{name, close})
}

// runInBackground runs f in a goroutine. Closing the server cancels f's context and waits for f to return.
func (s *Server) runInBackground(name string, f func(context.Context)) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { defer close(done); f(ctx) }()
	s.closeOnShutdown(name, func() error { cancel(); <-done; return nil })
}

// close closes all opened components in reverse order.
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
