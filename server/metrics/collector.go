package metrics

import (
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// stateCollector converts a State to metrics, using stateMetrics.
type stateCollector struct {
	read func() State
	now  func() time.Time
}

// Describe implements prometheus.Collector.
func (c *stateCollector) Describe(to chan<- *prometheus.Desc) {
	for i := range stateMetrics {
		to <- stateMetrics[i].desc
	}
}

// Collect implements prometheus.Collector.
func (c *stateCollector) Collect(to chan<- prometheus.Metric) {
	s := c.read()
	now := c.now()
	for i := range stateMetrics {
		row := &stateMetrics[i]
		row.read(&s, now, func(value float64, labels ...string) {
			to <- prometheus.MustNewConstMetric(row.desc, row.kind, value, labels...)
		})
	}
}

// emit receives each value of a metric, with its label values.
type emit func(value float64, labels ...string)

// metricDef defines one metric and how to read it from a State.
type metricDef struct {
	desc *prometheus.Desc
	kind prometheus.ValueType
	read func(*State, time.Time, emit)
}

// stateMetrics lists every metric that is read at a scrape. It is immutable.
var stateMetrics = concat(nodeMetrics, clusterMetrics, storageMetrics, backupMetrics, workMetrics, auditMetrics,
	siteMetrics)

func concat(parts ...[]metricDef) (all []metricDef) {
	for _, p := range parts {
		all = append(all, p...)
	}
	return all
}

// gauge defines a metric that can rise and fall. Helpers such as number, seconds and boolean build the read function.
func gauge(name, help string, read func(*State, time.Time, emit), labels ...string) metricDef {
	return metricDef{prometheus.NewDesc("lockstep_"+name, help, labels, nil), prometheus.GaugeValue, read}
}

func counter(name, help string, read func(*State, time.Time, emit), labels ...string) metricDef {
	return metricDef{prometheus.NewDesc("lockstep_"+name, help, labels, nil), prometheus.CounterValue, read}
}

// number emits a number. A negative number means unknown and is skipped.
func number[N int | int64 | uint64](read func(*State) N) func(*State, time.Time, emit) {
	return func(s *State, _ time.Time, to emit) {
		if n := read(s); n >= 0 {
			to(float64(n))
		}
	}
}

// seconds emits a duration in seconds. A negative duration means unknown and is skipped.
func seconds(read func(*State) time.Duration) func(*State, time.Time, emit) {
	return func(s *State, _ time.Time, to emit) {
		if d := read(s); d >= 0 {
			to(d.Seconds())
		}
	}
}

// secondsSince emits the seconds that have passed since a time. A zero time is skipped.
func secondsSince(read func(*State) time.Time) func(*State, time.Time, emit) {
	return func(s *State, now time.Time, to emit) {
		if at := read(s); !at.IsZero() {
			to(max(0, now.Sub(at).Seconds()))
		}
	}
}

// boolean emits 1 for true and 0 for false.
func boolean(read func(*State) bool) func(*State, time.Time, emit) {
	return func(s *State, _ time.Time, to emit) { to(oneIf(read(s))) }
}

func oneIf(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// each emits a value for each element of a list.
func each[E any](list func(*State) []E, value func(E) float64, labels func(E) []string) func(*State, time.Time, emit) {
	return func(s *State, _ time.Time, to emit) {
		for _, e := range list(s) {
			to(value(e), labels(e)...)
		}
	}
}

var nodeMetrics = []metricDef{
	gauge("initialized", "1 when the cluster has been initialized.",
		boolean(func(s *State) bool { return s.Initialized })),
	gauge("sealed", "1 while this node is sealed.", boolean(func(s *State) bool { return s.Sealed })),
	gauge("unseal_progress_shares", "Key shares given in the current unseal attempt.", number(func(s *State) int { return s.UnsealProgress })),
	gauge("unseal_threshold_shares", "Key shares needed to unseal; 0 before init.", number(func(s *State) int { return s.UnsealThreshold })),
	gauge("can_serve_crypto",
		"1 while this node can serve cryptographic requests: it is unsealed, has a lease and can write audit records.",
		boolean(func(s *State) bool { return s.CanServeCrypto })),
	gauge("can_write", "1 while this node can accept writes: it knows a leader and has no fault that blocks writes.",
		boolean(func(s *State) bool { return s.CanWrite })),
	gauge("audit_blocked",
		"1 while this node refuses all requests because too few audit sinks are accepting records.",
		boolean(func(s *State) bool { return s.AuditBlocked })),
	gauge("quarantined",
		"1 while this node is quarantined because its copy of the replicated data differs from the copy "+
			"on a majority of nodes.",
		boolean(func(s *State) bool { return s.Quarantined })),
	gauge("digest_split",
		"1 while all writes are blocked because the nodes' copies of the replicated data differ and no "+
			"majority agrees on one copy.",
		boolean(func(s *State) bool { return s.DigestSplit })),
	gauge("log_trouble",
		"1 while the Raft log cannot be written because of an error, a stalled write or too little free "+
			"space.",
		boolean(func(s *State) bool { return s.LogTrouble })),
	gauge("data_dir_missing",
		"1 if the data directory was deleted, moved or replaced while this node was running.",
		boolean(func(s *State) bool { return s.DataDirMissing })),
	gauge("health_warning", "1 while this node's health response has a warning with this code, otherwise 0.",
		each(func(s *State) []Warning { return s.Warnings }, func(w Warning) float64 { return oneIf(w.Active) },
			func(w Warning) []string { return []string{w.Code} }), "code"),
	gauge("peer_reachable", "0 while this node cannot open new connections to another member, otherwise 1.",
		each(func(s *State) []Peer { return s.Peers }, func(p Peer) float64 { return oneIf(p.Reachable) },
			func(p Peer) []string { return []string{p.Name} }), "peer"),
	gauge("clock_synchronized", "1 while this node's clock is known to be within 10 seconds of the voters' median.",
		boolean(func(s *State) bool { return s.ClockOK })),
	gauge("clock_offset_seconds",
		"Offset of this node's clock from the voters' median; positive when ahead, 0 when unknown.",
		func(s *State, _ time.Time, to emit) { to(s.ClockOffset.Seconds()) }),
	gauge("time_ahead_seconds",
		"How far the timestamps in the Raft log are ahead of the voters' clocks. The value is 0 if the "+
			"difference is a minute or less, or if this node is sealed.",
		seconds(func(s *State) time.Duration { return s.TimeAhead })),
	gauge("deletions_held",
		"Number of scheduled deletions of keys or imported key material that are paused, for example "+
			"after a restore, until an operator releases them. The value is 0 while this node is sealed.",
		number(func(s *State) int { return s.Held })),
	gauge("approvals_waiting",
		"Number of changes waiting for two-person approval. The kind label is \"request\" for approval "+
			"requests, \"deletion\" for scheduled deletions that are not yet due, or \"due_deletion\" for "+
			"deletions that are due. Omitted while approvals are off or this node is sealed.",
		func(s *State, _ time.Time, to emit) {
			if a := s.Approvals; a != nil {
				to(float64(a.Pending), "request")
				to(float64(a.Held-a.Overdue), "deletion")
				to(float64(a.Overdue), "due_deletion")
			}
		}, "kind"),
	gauge("approvers", "Number of approvers (kind=\"configured\") and number of approvals that a change needs "+
		"(kind=\"required\"). Omitted while two-person approval is off or this node is sealed.",
		func(s *State, _ time.Time, to emit) {
			if a := s.Approvals; a != nil {
				to(float64(a.Approvers), "configured")
				to(float64(a.Required), "required")
			}
		}, "kind"),
	gauge("key_versions_waiting",
		"Number of new key versions that must replicate to other sites before they are used for "+
			"encryption; 0 while this node is sealed.",
		number(func(s *State) int { return s.Waiting })),
	gauge("lease_remaining_seconds",
		"Time left on this node's lease, which is its permission from the leader to serve requests. The "+
			"value is 0 if the node has no lease or is sealed.",
		seconds(func(s *State) time.Duration { return s.LeaseLeft })),
	gauge("revocation_bound_seconds",
		"How long this node can keep serving requests without contact with the leader. This is the "+
			"revocation_bound setting, unless the node's site has its own value.",
		seconds(func(s *State) time.Duration { return s.RevocationBound })),
	gauge("lag_seconds", "Time since the leader last confirmed that this node was up to date.",
		seconds(func(s *State) time.Duration { return s.Lag })),
	gauge("applied_index", "Raft index of the last command that this node has applied.", number(func(s *State) uint64 { return s.Applied })),
	gauge("opened_index", "Raft index up to which this node has decrypted the state; 0 while it is sealed.",
		number(func(s *State) uint64 { return s.Opened })),
	gauge("unreadable_records",
		"Stored records that this node cannot decrypt, excluding deleted ones; omitted while sealed.",
		number(func(s *State) int { return s.Unreadable })),
	gauge("old_key_records",
		"Number of stored records that have not yet been re-encrypted after a rekey; omitted while sealed.",
		number(func(s *State) int { return s.OldKeys })),
	gauge("certificate_not_after_timestamp_seconds",
		"Expiry time of the TLS certificates and CAs that this node uses. Covers the API, the peer port, "+
			"syslog collectors, KMIP and the client certificate for external key stores.",
		each(func(s *State) []Certificate { return s.Certificates }, func(c Certificate) float64 { return float64(c.NotAfter.Unix()) },
			func(c Certificate) []string { return []string{c.Name} }), "certificate"),
	gauge("certificate_not_before_timestamp_seconds",
		"Start of the validity of each certificate whose expiry time is reported.",
		each(func(s *State) []Certificate { return s.Certificates },
			func(c Certificate) float64 { return float64(c.NotBefore.Unix()) },
			func(c Certificate) []string { return []string{c.Name} }), "certificate"),
	gauge("kmip_client_certificate_added_timestamp_seconds",
		"Time at which an account's first-expiring KMIP client certificate was added.",
		each(func(s *State) []KMIPClient { return s.KMIPClients },
			func(c KMIPClient) float64 { return float64(c.Added.Unix()) },
			func(c KMIPClient) []string { return []string{c.Account, c.Name} }), "account", "client"),
	gauge("kmip_client_certificate_expiry_timestamp_seconds",
		"Earliest expiry time among the unrevoked certificates of an account's KMIP clients.",
		each(func(s *State) []KMIPClient { return s.KMIPClients },
			func(c KMIPClient) float64 { return float64(c.NotAfter.Unix()) },
			func(c KMIPClient) []string { return []string{c.Account, c.Name} }), "account", "client"),
}

var raftStates = []string{"Follower", "Candidate", "Leader", "Shutdown"}

var clusterMetrics = []metricDef{
	gauge("leader", "1 while this node is the leader and has applied all previously acknowledged changes.",
		boolean(func(s *State) bool { return s.Cluster.Leader })),
	gauge("leader_known", "1 while this node knows of a leader.",
		boolean(func(s *State) bool { return s.Cluster.LeaderKnown })),
	gauge("members", "Members of the cluster.", number(func(s *State) int { return s.Cluster.Members })),
	gauge("voters", "Members of the cluster with a vote.", number(func(s *State) int { return s.Cluster.Voters })),
	gauge("members_healthy", "Members that recently reported to the leader as healthy; exported by the leader only.", number(func(s *State) int { return s.Cluster.Healthy })),
	gauge("voters_healthy", "Members with a vote that recently reported to the leader as healthy; exported by the leader only.", number(func(s *State) int { return s.Cluster.HealthyVoters })),
	gauge("members_sealed", "Members that report that they are sealed; exported by the leader only.",
		number(func(s *State) int { return s.Cluster.Sealed })),
	gauge("gossip_members", "Number of nodes that are up according to the gossip protocol, including this node.",
		number(func(s *State) int { return s.Gossip.Members })),
	gauge("gossip_health_score", "This node's gossip health score: 0 is healthy, higher is worse.", number(func(s *State) int { return s.Gossip.Score })),
	gauge("raft_state", "1 for the current Raft state of this node, 0 for the other states.",
		func(s *State, _ time.Time, to emit) {
			for _, name := range raftStates {
				to(oneIf(s.Raft.State == name), name)
			}
		}, "state"),
	gauge("raft_term", "Raft's current term.", number(func(s *State) uint64 { return s.Raft.Term })),
	counter("raft_leader_changes_total",
		"Leader changes seen by this node.", number(func(s *State) uint64 { return s.Raft.LeaderChanges })),
	gauge("raft_last_contact_seconds",
		"Time since the last contact with the leader; 0 on the leader, omitted before the first contact.",
		seconds(func(s *State) time.Duration { return s.Raft.LastContact })),
	gauge("raft_last_log_index", "Index of the last entry in this node's log.", number(func(s *State) uint64 { return s.Raft.LastLog })),
	gauge("raft_commit_index", "Highest index that this node knows to be committed.",
		number(func(s *State) uint64 { return s.Raft.Commit })),
	gauge("raft_applied_index", "Index of the last entry that Raft passed to the "+
		"state machine.", number(func(s *State) uint64 { return s.Raft.Applied })),
	gauge("raft_last_snapshot_index", "Index of the last entry in this node's newest snapshot.", number(func(s *State) uint64 { return s.Raft.LastSnapshot })),
	gauge("raft_fsm_pending_batches",
		"Batches of entries queued for the state machine.", number(func(s *State) int { return s.Raft.FSMPending })),
}

var storageMetrics = []metricDef{
	gauge("bolt_file_bytes", "Size of the Raft log file.", number(func(s *State) int64 { return s.Bolt.FileBytes })),
	gauge("bolt_free_pages",
		"Free pages in the Raft log file.", number(func(s *State) int { return s.Bolt.FreePages })),
	gauge("bolt_pending_pages", "Pages in the Raft log file that will be freed when older read transactions end.",
		number(func(s *State) int { return s.Bolt.PendingPages })),
	gauge("bolt_freelist_bytes",
		"Memory used by the list of free pages.", number(func(s *State) int { return s.Bolt.FreelistBytes })),
	counter("bolt_read_transactions_total",
		"Read transactions on the Raft log file.", number(func(s *State) int { return s.Bolt.Reads })),
	gauge("bolt_open_read_transactions", "Open read transactions on the Raft log file.",
		number(func(s *State) int { return s.Bolt.OpenReads })),
	counter("bolt_writes_total", "Writes to the Raft log file.", number(func(s *State) int64 { return s.Bolt.Writes })),
	counter("bolt_write_seconds_total",
		"Time spent writing to the Raft log file.", seconds(func(s *State) time.Duration { return s.Bolt.WriteTime })),
	counter("bolt_spill_seconds_total", "Time spent splitting pages of the Raft log file.",
		seconds(func(s *State) time.Duration { return s.Bolt.SpillTime })),
	counter("bolt_rebalance_seconds_total", "Time spent merging pages of the Raft log file.",
		seconds(func(s *State) time.Duration { return s.Bolt.RebalanceTime })),
	counter("bolt_page_allocated_bytes_total",
		"Bytes of pages allocated in the Raft log file.", number(func(s *State) int64 { return s.Bolt.PageBytes })),
	gauge("disk_free_bytes", "Free bytes of the file system that holds the directory.",
		each(disks, func(d Disk) float64 { return float64(d.Free) }, diskLabels), "directory"),
	gauge("disk_size_bytes", "Size of the file system that holds the directory.",
		each(disks, func(d Disk) float64 { return float64(d.Size) }, diskLabels), "directory"),
	gauge("disk_free_inodes", "Free inodes of the file system that holds the directory, if it counts inodes.",
		each(disksWithInodes, func(d Disk) float64 { return float64(d.FreeInodes) }, diskLabels), "directory"),
	gauge("disk_inodes", "All inodes of the file system that holds the directory, if it counts inodes.",
		each(disksWithInodes, func(d Disk) float64 { return float64(d.Inodes) }, diskLabels), "directory"),
	gauge("disk_remaining_seconds",
		"Estimated time until the directory's file system is full, based on the last 6 hours of growth. "+
			"The value is +Inf if usage is not growing, and NaN during the first half hour of measurement.",
		each(disks, func(d Disk) float64 { return d.Left }, diskLabels), "directory"),
	gauge("disk_sustained_remaining_seconds",
		"Estimated time until the directory's file system is full, based on the median growth of up to 7 days, "+
			"which ignores bursts. The value is +Inf if usage is not growing, and NaN during the first 6 hours.",
		each(disks, func(d Disk) float64 { return d.SustainedLeft }, diskLabels), "directory"),
}

func disksWithInodes(s *State) []Disk {
	return slices.DeleteFunc(slices.Clone(s.Disks), func(d Disk) bool { return d.Inodes == 0 })
}

// backupValue emits a value only on a node that makes scheduled backups.
func backupValue(read func(*ceremony.BackupAnswer) float64) func(*State, time.Time, emit) {
	return func(s *State, _ time.Time, to emit) {
		if s.Backup != nil {
			to(read(s.Backup))
		}
	}
}

var backupMetrics = []metricDef{
	gauge("auto_unseal_ready",
		"1 while this node could unseal itself after a restart; exported only by nodes that have "+
			"auto_unseal set.",
		func(s *State, _ time.Time, to emit) {
			if s.AutoUnseal != "" {
				to(oneIf(s.AutoUnseal == ceremony.AutoUnsealReady))
			}
		}),
	gauge("backup_last_timestamp_seconds", "Time of the newest backup that this node has seen at its backup destination; 0 while there is none.",
		backupValue(func(b *ceremony.BackupAnswer) float64 {
			if b.Made == nil {
				return 0
			}
			return float64(b.Made.Unix())
		})),
	gauge("backup_last_size_bytes", "Size of the newest backup that this node knows of; 0 while there is none.",
		backupValue(func(b *ceremony.BackupAnswer) float64 { return float64(b.Bytes) })),
	gauge("backup_overdue_seconds", "How long this node's scheduled backup has been overdue; 0 when none is due.",
		backupValue(func(b *ceremony.BackupAnswer) float64 { return b.OverdueSeconds })),
	gauge("backup_failed", "1 if this node's last scheduled backup failed and no newer backup exists.",
		backupValue(func(b *ceremony.BackupAnswer) float64 { return oneIf(b.Failure != "") })),
}

func disks(s *State) []Disk        { return s.Disks }
func diskLabels(d Disk) []string   { return []string{d.Directory} }
func queues(s *State) []Queue      { return s.Queues }
func queueLabels(q Queue) []string { return []string{q.Name} }
func dueWork(s *State) []Due       { return s.Scheduler }
func dueLabels(d Due) []string     { return []string{d.Event} }
func sinks(s *State) []Sink        { return s.Audit.Sinks }
func sinkLabels(k Sink) []string   { return []string{k.Name} }

var workMetrics = []metricDef{
	gauge("queue_depth", "Number of requests or "+
		"entries in a queue.", each(queues, func(q Queue) float64 { return float64(q.Depth) }, queueLabels), "queue"),
	gauge("queue_limit", "Capacity of a queue.", each(queues, func(q Queue) float64 { return float64(q.Limit) }, queueLabels), "queue"),
	counter("queue_refused_total", "Requests refused because a queue was full.", each(queues, func(q Queue) float64 { return float64(q.Refused) }, queueLabels), "queue"),
	gauge("connections_open", "Number of open client connections, on all ports.",
		number(func(s *State) int { return s.Connections.Open })),
	gauge("connections_limit", "Number of client connections at which this node begins to evict them.",
		number(func(s *State) int { return s.Connections.Limit })),
	counter("connections_evicted_total", "Client connections that were closed to make room for new ones.",
		number(func(s *State) uint64 { return s.Connections.Evicted })),
	counter("connections_refused_total",
		"New client connections that were closed because none could be evicted, or KMIP clients held half the limit.",
		number(func(s *State) uint64 { return s.Connections.Refused })),
	counter("tls_handshakes_total", "TLS handshakes that this node has begun with clients.",
		number(func(s *State) uint64 { return s.Connections.Handshakes })),
	counter("tls_handshake_failures_total",
		"Failed TLS handshakes of clients that sent data. The reason is certificate (the client rejected this "+
			"node's), not_tls, protocol, closed or timeout.",
		func(s *State, _ time.Time, to emit) {
			for reason := range kms.HandshakeReasons {
				to(float64(s.FailedHandshakes[reason]), reason)
			}
		}, "reason"),
	counter("connections_abandoned_total",
		"TLS connections whose client sent data, but gave up before this node could begin the handshake.",
		number(func(s *State) uint64 { return s.Connections.Abandoned })),
	gauge("memory_limit_bytes",
		"Memory use above which this node refuses to store new data; 0 without a limit.",
		number(func(s *State) int64 { return s.Memory.Limit })),
	gauge("memory_used_bytes", "Memory in use after the last garbage collection.",
		number(func(s *State) int64 { return s.Memory.Used })),
	gauge("memory_swap_bytes",
		"Size of the swap space that could expose this node's memory on disk. Excludes dm-crypt and zram "+
			"devices; Linux only.",
		number(func(s *State) int64 { return s.Memory.Swap })),
	counter("memory_shed_total", "Requests refused because this node was short of memory.",
		number(func(s *State) uint64 { return s.Memory.Shed })),
	gauge("scheduler_due_keys",
		"Number of keys for which a scheduled operation is due but has not run; omitted while this node "+
			"is sealed.",
		each(dueWork, func(d Due) float64 { return float64(d.Keys) }, dueLabels), "event"),
	gauge("scheduler_overdue_seconds", "How long the oldest scheduled work has been due; 0 when no work is due.",
		each(dueWork, func(d Due) float64 { return d.Oldest.Seconds() }, dueLabels), "event"),
	gauge("key_material_expiry_timestamp_seconds",
		"Time at which the imported material of a key expires. Exported for the first 100 keys whose material "+
			"expires within 30 days; omitted while this node is sealed.",
		each(func(s *State) []Expiry { return s.Expiries }, func(e Expiry) float64 { return float64(e.At.Unix()) },
			func(e Expiry) []string { return []string{e.Key} }), "key_id"),
	gauge("account_used_ratio", "Fraction of a storage limit that an account uses; omitted below 0.5.",
		each(func(s *State) []AccountUse { return s.Accounts }, func(a AccountUse) float64 { return a.Share },
			func(a AccountUse) []string { return []string{a.Account, a.Limit} }), "account", "limit"),
	gauge("limit_used_ratio",
		"Fraction of each limit that is used by the resource closest to that limit; omitted while this node is sealed.",
		each(func(s *State) []limits.Use { return s.Limits }, limits.Use.Ratio,
			func(u limits.Use) []string { return []string{u.Limit.Name, u.Limit.Code} }), "limit", "warning"),
	gauge("keys",
		"Keys by spec and state; omitted while this node is sealed.", each(func(s *State) []KeyCount { return s.Keys },
			func(k KeyCount) float64 { return float64(k.Keys) }, func(k KeyCount) []string { return []string{k.Spec, k.State} }), "key_spec", "key_state"),
}

var auditMetrics = []metricDef{
	counter("audit_records_total", "Records that an audit sink has accepted.",
		each(sinks, func(k Sink) float64 { return float64(k.Records) }, sinkLabels), "sink"),
	counter("audit_missed_records_total", "Records that an audit sink has missed.",
		each(sinks, func(k Sink) float64 { return float64(k.Missed) }, sinkLabels), "sink"),
	gauge("audit_queue_records", "Records queued for an audit sink.",
		each(sinks, func(k Sink) float64 { return float64(k.Queue) }, sinkLabels), "sink"),
	gauge("audit_sink_healthy", "1 while an audit sink accepts records.",
		each(sinks, func(k Sink) float64 { return oneIf(k.Healthy) }, sinkLabels), "sink"),
	gauge("audit_sink_trouble", "1 while an audit sink's last write has failed, or its files cannot be synced, rotated, compressed or removed.", each(sinks, func(k Sink) float64 { return oneIf(k.Trouble) }, sinkLabels), "sink"),
	gauge("audit_sequence", "Sequence number of this node's last audit record.", number(func(s *State) uint64 { return s.Audit.Sequence })),
	counter("audit_folded_refusals_total",
		"Number of refused unauthenticated requests that were audited in a summary record instead of "+
			"individually.", number(func(s *State) uint64 { return s.Audit.Folded })),
	gauge("audit_head_age_seconds",
		"Time since this node last signed the hash chain of its audit log. Before the first signature, "+
			"the value is the node's uptime.", secondsSince(func(s *State) time.Time { return s.Audit.Head })),
	gauge("audit_anchor_age_seconds",
		"Age of this node's latest audit anchor, which is a checkpoint of its audit log stored in the "+
			"cluster. If no anchor is known, the value is the node's uptime.",
		secondsSince(func(s *State) time.Time { return s.Audit.Anchor })),
}
