package server

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/internal/phrase"
	"github.com/lockstep-kms/lockstep/server/memory"
)

const (
	watchInterval = 20 * time.Second
	shutdownWait  = 2 * time.Second // how long a stopping node waits for final background work
)

// problemWatcher periodically checks for problems that will cause harm unless an operator acts. It logs each problem
// once and shows it in the health response for as long as it lasts.
type problemWatcher struct {
	node     *node
	wakeUp   chan struct{}                  // capacity 1
	warnings atomic.Pointer[[]codedWarning] // warnings from the last check

	abandonment   abandonment
	config        atomic.Pointer[loadConfig]
	wouldNotStart atomic.Bool
}

// warning is one problem to report. A warning is logged if the previous check had no equal warning. Its fields must
// therefore stay the same while the problem lasts.
type warning struct {
	text   string // text appears in the unauthenticated health response, so it names no file, address or region.
	urgent bool
	detail string // appears only in the log
	limit  string // the name of the limit that it is about, if any
}

func (n warning) line() string {
	if n.detail == "" {
		return n.text
	}
	return n.text + ": " + n.detail
}

// codedWarning is a warning with the code of the check that found it. The watcher accepts no other kind.
type codedWarning struct {
	warning
	code wire.WarningCode
}

func withCode(code wire.WarningCode, found []warning) (all []codedWarning) {
	for _, w := range found {
		all = append(all, codedWarning{w, code})
	}
	return all
}

func newProblemWatcher(n *node) *problemWatcher {
	w := &problemWatcher{node: n, wakeUp: make(chan struct{}, 1)}
	w.warnings.Store(&[]codedWarning{})
	return w
}

// openWatch starts the periodic checks.
func (s *Server) openWatch() {
	stop := s.node.watch.start()
	s.closeOnShutdown("watch", func() error { stop(shutdownWait); return nil })
}

// start starts the periodic checks. The returned function stops them and waits for at most the given time, because a
// check may be stuck on a hung file system.
func (w *problemWatcher) start() (stop func(wait time.Duration)) {
	last, forget := context.WithCancel(context.Background())
	ctx, cancel := context.WithCancel(last)
	done := make(chan struct{})
	go func() { defer close(done); w.run(ctx, last) }()
	return func(wait time.Duration) {
		defer forget()
		cancel()
		select {
		case <-done:
		case <-time.After(wait):
		}
	}
}

// run checks periodically until ctx ends. It then checks once more for a renewed peer certificate, because the other
// members must know the key that this node will restart with. The second context limits that final check.
func (w *problemWatcher) run(ctx, last context.Context) {
	ticker := time.NewTicker(watchInterval)
	defer ticker.Stop()
	for {
		w.check(ctx, time.Now())
		select {
		case <-ctx.Done():
			if last.Err() == nil {
				w.node.renewPeer(last)
			}
			return
		case <-w.wakeUp:
		case <-ticker.C:
		}
	}
}

// wake triggers a check immediately.
func (w *problemWatcher) wake() {
	select {
	case w.wakeUp <- struct{}{}:
	default:
	}
}

func (w *problemWatcher) check(ctx context.Context, now time.Time) {
	notes := slices.Concat(
		withCode(wire.WarningTLSReload, w.node.reloadTLSFiles(ctx, now)),
		withCode(wire.WarningConfigInvalid, w.checkRestart()),
		withCode(wire.WarningCertificateExpiry, expiryWarnings(w.node.files.expiries(), now)),
		withCode(wire.WarningRegionMissing, w.node.regionWarnings()),
		withCode(wire.WarningMemoryLow, w.node.memoryWarnings()),
		withCode(wire.WarningConnectionsAbandoned, w.abandonment.check(w.node.doors.Connections(), now)),
		withCode(wire.WarningAccountFull, w.node.accountWarnings()),
		w.node.limitWarnings(),
		withCode(wire.WarningLimitReminder, w.node.recoveryWarnings()),
		withCode(wire.WarningKMIPClientExpiry, w.node.kmipClientWarnings(now)),
		withCode(wire.WarningAuditDegraded, w.node.auditWarnings()),
	)
	for _, n := range notes {
		if !slices.Contains(*w.warnings.Load(), n) {
			level := slog.LevelWarn
			if n.urgent {
				level = slog.LevelError
			}
			w.node.log.Log(context.Background(), level, n.line())
		}
	}
	w.warnings.Store(&notes)
}

// current returns the warnings of the last check, without the details that only the log may have.
func (w *problemWatcher) current() (all healthWarnings) {
	for _, n := range *w.warnings.Load() {
		all.addAbout(n.code, n.text, n.limit)
	}
	return all
}

// regionWarnings warns about regions that hold keys but that this node does not serve. A sealed node reports none.
func (n *node) regionWarnings() []warning {
	view := n.catalog.View()
	if view == nil {
		return nil
	}
	held := view.KeyRegions()
	lost := slices.DeleteFunc(slices.Sorted(maps.Keys(held)), func(r string) bool { return slices.Contains(n.cfg.Regions, r) })
	if len(lost) == 0 {
		return nil
	}
	return []warning{{text: "some keys cannot be reached on this node: their region is missing from the " +
		"'regions' setting", urgent: true, detail: strings.Join(lost, ", ")}}
}

// partitions returns the node's partition, and any other that stored policies name. A slow search is reused.
func (n *node) partitions() (own, foreign string) {
	last := n.partition.searched.Load()
	if view := n.catalog.View(); view != nil && (last == nil || time.Now().After(last.until)) {
		began := time.Now()
		last = &policySearch{foreign: view.ForeignARNs().Other}
		if took := time.Since(began); took > 10*time.Millisecond {
			last.until = began.Add(min(backgroundReuse*took, watchInterval))
		}
		n.partition.searched.Store(last)
	}
	return n.cfg.Partition, cmp.Or(last, &policySearch{}).foreign
}

type policySearch struct {
	foreign string
	until   time.Time
}

// memoryWarnings warns while the node is short of memory.
func (n *node) memoryWarnings() []warning {
	if !n.memory.Short() {
		return nil
	}
	return []warning{{text: phrase.MemoryLow + ": it cannot store new data and serves few requests at a " +
		"time until its memory limit is raised", urgent: true,
		detail: "the limit is GOMEMLIMIT, or the cgroup's memory limit if GOMEMLIMIT is not set"}}
}

// recoveryWarnings reminds the operator if the node lacks the memory for a drill of its own state.
func (n *node) recoveryWarnings() []warning {
	size := n.fsm.View().Size()
	if size.Bytes <= memory.SmallBackup {
		return nil
	}

	limit := memory.Expect(size).LimitToDrill(size)
	if limit == 0 {
		return nil
	}
	return []warning{{text: fmt.Sprintf("%s: a drill, merge or rollback needs a memory limit of up to %d MiB",
		phrase.RecoveryMemory, limit>>20), limit: limits.RecoveryMemory}}
}
