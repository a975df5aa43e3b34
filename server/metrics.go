package server

import (
	"crypto/fips140"
	"fmt"
	"maps"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/api/status"
	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/audit/sink"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/internal/version"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/config"
	"github.com/lockstep-kms/lockstep/server/disk"
	"github.com/lockstep-kms/lockstep/server/memory"
	"github.com/lockstep-kms/lockstep/server/metrics"
	"github.com/lockstep-kms/lockstep/storage"
)

// newMetrics creates the node's metrics. It may be called before the node is fully assembled, because the node's state
// is not read until the first scrape.
func (n *node) newMetrics(lostLines func() uint64) *metrics.Metrics {
	logSize := &disk.Probe[int64]{Read: func() (int64, error) { return storage.LogSize(n.cfg.DataDir) }}
	n.disks = disk.New(writtenPaths(n.cfg))
	started := time.Now()
	return metrics.New(metrics.Options{
		Node: n.cfg.Name, Version: n.version, Commit: version.Recorded().Commit,
		FIPS: fips140.Enabled(), Keys: n.cfg.MetricsKeys,
		Doors:       door.Names,
		LostLines:   lostLines,
		ToBeDeleted: n.isPendingDeletion,
		State: func() metrics.State {
			s := n.metricsState()
			s.Certificates, s.Audit = n.files.expiries(), n.auditMetrics(started)
			if size := logSize.Now(); size != nil {
				s.Bolt.FileBytes = *size
			}
			s.Disks = n.disks.Now()
			return s
		},
	})
}

// metricsState returns the node's current state for the metrics.
func (n *node) metricsState() metrics.State {
	st, seals, stats := n.cluster.Status(), n.SealStatus(), n.cluster.Stats()
	health, log := n.health(st), stats.Log
	s := metrics.State{
		Initialized: health.Initialized, Sealed: health.Sealed, UnsealProgress: seals.Progress, UnsealThreshold: seals.Threshold,
		CanServeCrypto: health.CanServeCrypto, CanWrite: health.CanWrite, AuditBlocked: n.audit.Blocked(),
		Quarantined: st.Quarantined != "", DigestSplit: st.Split, LogTrouble: st.DiskTrouble != "", ClockOK: st.ClockOK, ClockOffset: st.ClockOffset,
		LeaseLeft: st.Lease, RevocationBound: n.revocationBound(), Lag: st.Lag, Applied: st.Applied, Opened: st.Opened,
		Unreadable: -1, OldKeys: -1, Backup: n.Backups.State(), AutoUnseal: health.AutoUnseal,
		Cluster: metrics.Cluster{Leader: st.Leader, LeaderKnown: st.LeaderName != "", Members: stats.Members, Voters: stats.Voters,
			Healthy: stats.Healthy, HealthyVoters: stats.HealthyVoters, Sealed: stats.Sealed},
		Raft: metrics.Raft{State: stats.State, Term: stats.Term, LeaderChanges: stats.LeaderChanges, LastContact: stats.LastContact,
			LastLog: stats.LastLog, Commit: stats.Commit, Applied: stats.Applied, LastSnapshot: stats.LastSnapshot, FSMPending: stats.FSMPending},
		Bolt: metrics.Bolt{FileBytes: -1, FreePages: log.FreePageN, PendingPages: log.PendingPageN, FreelistBytes: log.FreelistInuse,
			Reads: log.TxN, OpenReads: log.OpenTxN, Writes: log.TxStats.GetWrite(), WriteTime: log.TxStats.GetWriteTime(),
			SpillTime: log.TxStats.GetSpillTime(), RebalanceTime: log.TxStats.GetRebalanceTime(), PageBytes: log.TxStats.GetPageAlloc()},
		Gossip: metrics.Gossip{Members: len(n.gossip.Members()), Score: n.gossip.Score()},
	}
	s.DataDirMissing = st.FilesMissing
	for _, code := range status.WarningCodes() {
		s.Warnings = append(s.Warnings, metrics.Warning{Code: string(code), Active: status.HasWarning(&health, code)})
	}
	for _, r := range n.cluster.Reach() {
		s.Peers = append(s.Peers, metrics.Peer{Name: r.Name, Reachable: r.Failure == ""})
	}
	if s.Sealed {
		s.LeaseLeft = 0 // A sealed node serves nothing, whatever its lease.
	}
	for _, name := range slices.Sorted(maps.Keys(n.limiters)) {
		g := n.limiters[name]
		s.Queues = append(s.Queues, metrics.Queue{Name: name, Depth: g.InUse(), Limit: g.Limit(), Refused: g.Refused()})
	}
	for _, q := range stats.Queues {
		s.Queues = append(s.Queues, metrics.Queue{Name: q.Name, Depth: q.Depth, Limit: q.Limit, Refused: q.Refused})
	}
	usage := n.memory.Usage()
	s.Memory = metrics.Memory{Limit: usage.Limit, Used: usage.Used, Shed: n.memory.Refused(), Swap: memory.Swap()}
	if n.doors != nil {
		s.Memory.Shed += n.doors.Shed()
		s.Connections = n.doors.Connections()
		s.FailedHandshakes, _ = n.doors.FailedHandshakes()
	}
	n.addKeyMetrics(&s)
	s.OpenItems = n.countOpenItems()
	s.Uncompared = len(n.cluster.Uncompared())
	s.Site, s.CutOff = health.Site, health.CutOff
	n.addSiteMetrics(&s)
	return s
}

// addSiteMetrics adds the bound of this node's site, and on the leader the state of all sites.
func (n *node) addSiteMetrics(s *metrics.State) {
	seen := sitesAnswer(n.cluster.SitesSeen())
	for _, site := range seen.Sites {
		if site.Name == s.Site && site.OwnBound {
			s.RevocationBound = time.Duration(site.BoundSeconds * float64(time.Second))
		}
	}
	if s.Cluster.Leader && seen.Leader != "" {
		s.Sites = seen.Sites
	}
}

// auditMetrics returns the current state of the audit trail. This includes when the trail was last signed, and when a
// signature was last stored in the cluster (anchored). If either has not happened yet, the node's start time is
// reported instead, so that the metric shows a growing age.
func (n *node) auditMetrics(started time.Time) metrics.Audit {
	stats := n.audit.Stats()
	a := metrics.Audit{Sequence: stats.Seq, Folded: stats.Folded, Head: stats.HeadTime, Anchor: started}
	if a.Head.IsZero() {
		a.Head = started
	}
	if head := n.anchors.Anchored(); head.Seq > 0 {
		a.Anchor = time.UnixMilli(head.Time)
	}
	for _, k := range stats.Sinks {
		a.Sinks = append(a.Sinks, metrics.Sink{Name: k.Name, Healthy: k.Healthy, Records: k.Records, Missed: k.Missed, Queue: k.Queue, Trouble: k.LastError != nil})
	}
	return a
}

// isPendingDeletion reports whether a key is still pending deletion. A sealed node cannot check. It returns true, so
// that the metrics go on showing the key as pending deletion.
func (n *node) isPendingDeletion(arn string) bool {
	view := n.catalog.View()
	if view == nil {
		return true
	}
	ref, err := kms.ParseKeyRef(arn)
	if err != nil {
		return false
	}
	raw, _ := kms.KeyIDBytes(ref.ID) // ParseKeyRef has validated the ID.
	k, err := view.Key(ref.Scope, raw)
	return err == nil && (k.State == kms.StatePendingDeletion || k.State == kms.StatePendingReplicaDeletion)
}

// addKeyMetrics adds the metrics that come from the catalog. It adds nothing while the node is sealed.
func (n *node) addKeyMetrics(s *metrics.State) {
	view := n.catalog.View()
	if view == nil {
		return
	}
	s.Unreadable = view.Unreadable()
	_, old := view.SealedRecords()
	s.OldKeys = int(old)
	s.Accounts = n.accountUses()
	s.Limits = n.limitUses(backgroundReuse)
	s.KMIPClients = n.kmipClientEnds()
	s.Waiting = countWaitingVersions(view)
	for kind, count := range view.KeyKinds() {
		s.Keys = append(s.Keys, metrics.KeyCount{Spec: string(kind.Spec), State: string(kind.State), Keys: count})
	}
	s.Held, s.TimeAhead = n.countHeldDeletions(), n.cluster.LogTimeAhead()
	s.Scheduler, s.Approvals = n.backlog.measure(view, n.cluster.Clock())
	s.Expiries = expiries(view, n.cluster.Clock(), n.cfg.MetricsKeys > 0)
}

// checkMetricsToken checks that the bearer token allows the caller to read the metrics on the API address.
func (n *node) checkMetricsToken(bearer string) error {
	switch {
	case n.cfg.MetricsToken == "" && n.cfg.Dev:
		return nil
	case n.cfg.MetricsToken == "":
		return kms.Errorf(kms.CodeNotFound, "This node has no metrics_token in its configuration, so it serves no metrics at this address.")
	case !secret.Equal([]byte(bearer), []byte(n.cfg.MetricsToken)):
		return kms.Errorf(kms.CodeUnauthenticated,
			"Metrics require the metrics_token from the node's configuration as a bearer token.")
	}
	return nil
}

// openMetricsListener opens the separate listener for metrics, if metrics_listen is set.
func (s *Server) openMetricsListener(cfg config.Node, scrapes http.Handler) error {
	if cfg.MetricsListen == "" {
		return nil
	}
	l, err := net.Listen("tcp", cfg.MetricsListen)
	if err != nil {
		return fmt.Errorf("metrics_listen: %w", err)
	}
	s.metricsListener = s.node.doors.Metered(l)
	s.closeOnShutdown("metrics listener", func() error { return ignoreClosed(l.Close()) })
	rt := wire.SystemRoute(wire.Metrics)
	mux := http.NewServeMux()
	mux.Handle(rt.Method+" "+rt.Path, scrapes)
	s.metricsHTTP = s.node.doors.Server(mux)
	return nil
}

// writtenPaths returns the directories that the node writes to, and the audit trail files in them. The data directory
// comes first. The directories of audit.file and of any further file sinks follow, without duplicates.
func writtenPaths(cfg config.Node) (directories []disk.Directory, trails []disk.Trail) {
	directories, seen := []disk.Directory{{Name: "data", Path: cfg.DataDir}}, map[string]bool{}
	add := func(name, file string) {
		if dir := filepath.Dir(file); !seen[dir] {
			seen[dir] = true
			directories = append(directories, disk.Directory{Name: name, Path: dir})
		}
		a := cfg.Audit
		if a.MaxSize == 0 && a.MaxAge == 0 { // Retention removes only rotated files.
			a.Retain, a.RetainSize = 0, 0
		}
		trails = append(trails, disk.Trail{Path: file, Node: cfg.Name, Compress: a.Compress, Retain: a.Retain,
			RetainSize: a.RetainSize})
	}
	if cfg.Audit.File != "" {
		add("audit", cfg.Audit.File)
	}
	for _, text := range cfg.Audit.Sinks {
		if u, err := sink.Parse(text); err == nil && u.Kind == sink.File {
			add("audit:"+filepath.Dir(u.Path), u.Path)
		}
	}
	return directories, trails
}
