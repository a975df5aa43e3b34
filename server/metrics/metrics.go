package metrics

import (
	"runtime"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/lockstep-kms/lockstep/kms"
)

// Options configures a Metrics. State is required.
type Options struct {
	Node    string // this node's name
	Version string // the product's version
	Commit  string // the commit that the binary was built from
	FIPS    bool   // whether FIPS 140-3 mode is on

	Doors []string // door names as in gate.Call.Door; any other door counts as "other"
	Keys  int      // number of keys that get their own series

	// State returns the node's current state. It is called at each scrape, possibly concurrently, and must not block.
	State func() State

	// ToBeDeleted reports whether the key with the given ARN is still pending deletion. The default always returns
	// true.
	ToBeDeleted func(arn string) bool

	// LostLines returns the number of lines lost from the node's own log. The default returns 0.
	LostLines func() uint64

	Now func() time.Time // default time.Now
}

// Metrics holds the metrics of one node. It is safe for concurrent use.
type Metrics struct {
	registry *prometheus.Registry
	now      func() time.Time
	requests *requests
	crypto   *cryptoCounters
	uses     *keyUses
	pending  *pendingUses
	stores   *keyStores

	doorRefused    *prometheus.CounterVec
	scheduled      *prometheus.CounterVec
	appendDuration prometheus.Histogram
	appendEntries  prometheus.Counter
	auditDuration  *prometheus.HistogramVec
	auditFailed    *prometheus.CounterVec
	pendingRefused prometheus.Counter
	withoutSite    prometheus.Counter
}

// Classic histogram buckets, in seconds. Every histogram is also a native histogram, and a Prometheus that requests
// native histograms gets that form instead.
var (
	requestBuckets = []float64{.00025, .0005, .001, .0025, .005, .01, .025, .05, .1, .25, 1, 5}
	diskBuckets    = []float64{.0001, .00025, .0005, .001, .0025, .005, .01, .025, .05, .1, .5, 2.5}
)

// histogram returns the options for a histogram that is served in both classic and native form. If the native form
// would exceed 100 buckets, both forms are reset, but at most once an hour. Until a reset is allowed, the native
// buckets are doubled in width instead.
func histogram(name, help string, buckets []float64) prometheus.HistogramOpts {
	return prometheus.HistogramOpts{Name: name, Help: help, Buckets: buckets,
		NativeHistogramBucketFactor: 1.1, NativeHistogramMaxBucketNumber: 100, NativeHistogramMinResetDuration: time.Hour}
}

// New returns the metrics of a node.
func New(o Options) *Metrics {
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.ToBeDeleted == nil {
		o.ToBeDeleted = func(string) bool { return true }
	}
	if o.LostLines == nil {
		o.LostLines = func() uint64 { return 0 }
	}
	m := &Metrics{
		registry: prometheus.NewRegistry(), now: o.Now, stores: newKeyStores(),
		requests: newRequests(o.Doors), crypto: newCryptoCounters(), uses: newKeyUses(o.Keys, o.Now),
		pending: newPendingUses(min(o.Keys, 1)*maxPendingDeletionSeries, o.ToBeDeleted),
		doorRefused: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "lockstep_door_refused_total",
			Help: "Requests rejected before being dispatched to an operation, by API (the door label) " +
				"and outcome."}, []string{"door", "outcome"}),
		scheduled: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "lockstep_scheduler_done_total",
			Help: "Number of scheduled key operations that this node ran as the leader, by CloudTrail event name " +
				"and outcome."},
			[]string{"event", "outcome"}),
		appendDuration: prometheus.NewHistogram(histogram("lockstep_log_append_duration_seconds",
			"Time to append a batch of entries to the Raft log and make it durable.", diskBuckets)),
		appendEntries: prometheus.NewCounter(prometheus.CounterOpts{Name: "lockstep_log_append_entries_total", Help: "Entries appended to the Raft log."}),
		auditDuration: prometheus.NewHistogramVec(histogram("lockstep_audit_write_duration_seconds",
			"Time that an audit sink took to write a batch of records at the configured durability, or to fail.",
			diskBuckets), []string{"sink"}),
		auditFailed: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "lockstep_audit_write_errors_total",
			Help: "Batches of records that an audit sink could not write."}, []string{"sink"}),
		pendingRefused: prometheus.NewCounter(prometheus.CounterOpts{Name: "lockstep_pending_deletion_requests_total",
			Help: "Authorized requests that were refused because the key is pending deletion."}),
		withoutSite: prometheus.NewCounter(prometheus.CounterOpts{Name: "lockstep_key_versions_without_site_total",
			Help: "Number of new key versions that this node activated while a site was unreachable. " +
				"That site may not have these versions."}),
	}
	// Create the series up front, so that the first event shows as an increase.
	for _, event := range kms.ScheduledEvents {
		m.scheduled.WithLabelValues(event, outcomeOK)
		m.scheduled.WithLabelValues(event, outcomeError)
	}
	m.registry.MustRegister(m.requests.total, m.requests.duration, m.crypto.total, m.uses, m.pending, m.doorRefused,
		m.scheduled, m.withoutSite, m.stores, m.stores.calls, m.stores.duration,
		m.appendDuration, m.appendEntries, m.auditDuration, m.auditFailed, m.pendingRefused,
		&stateCollector{read: o.State, now: o.Now}, buildInfo(o), lostLines(o),
		collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return m
}

// buildInfo returns the collector for the facts that never change while a node runs.
func buildInfo(o Options) prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "lockstep_build_info",
		Help: "Always 1. The labels give the node's name, version, commit, Go version and FIPS 140-3 mode.",
		ConstLabels: prometheus.Labels{"node": o.Node, "version": o.Version, "commit": o.Commit, "go_version": runtime.Version(),
			"fips": strconv.FormatBool(o.FIPS)}}, func() float64 { return 1 })
}

func lostLines(o Options) prometheus.Collector {
	return prometheus.NewCounterFunc(prometheus.CounterOpts{Name: "lockstep_stderr_lost_lines_total",
		Help: "Log lines that this node dropped because its standard error was blocked or unwritable."},
		func() float64 { return float64(o.LostLines()) })
}

// Request counts a call that the service has completed. code is "" on success. It is called once for each call.
func (m *Metrics) Request(op *kms.Operation, door string, code kms.Code, took time.Duration) {
	c := m.requests.cell(op, door, code)
	c.count.Inc()
	c.duration.Observe(took.Seconds())
}

// DoorRefused counts a request that a door rejected without calling the service. door must be one of the product's door
// names.
func (m *Metrics) DoorRefused(door string, code kms.Code) {
	m.doorRefused.WithLabelValues(door, outcomes[outcomeOf(code)]).Inc()
}

// Used counts the use of a key by a successful operation.
func (m *Metrics) Used(op *kms.Operation, spec kms.KeySpec, keyID string) {
	m.crypto.counter(op, spec).Inc()
	m.uses.add(keyID)
}

// PendingDeletion counts an authorized request that was refused because the key is pending deletion.
func (m *Metrics) PendingDeletion(arn string) {
	m.pendingRefused.Inc()
	m.pending.add(arn, m.now())
}

// Scheduled counts the outcome of scheduled work. event is one of kms.ScheduledEvents, and code is "" on success.
func (m *Metrics) Scheduled(event string, code kms.Code) {
	outcome := outcomeOK
	if code != "" {
		outcome = outcomeError
	}
	m.scheduled.WithLabelValues(event, outcome).Inc()
}

// UsedWithoutSite counts key versions that were put to use although a site may lack them.
func (m *Metrics) UsedWithoutSite(versions int) { m.withoutSite.Add(float64(versions)) }

// LogAppended records that a batch of entries was appended to the Raft log.
func (m *Metrics) LogAppended(took time.Duration, entries int) {
	m.appendDuration.Observe(took.Seconds())
	m.appendEntries.Add(float64(entries))
}

// AuditWritten records the duration and result of writing a batch of records to an audit sink.
func (m *Metrics) AuditWritten(sink string, took time.Duration, err error) {
	m.auditDuration.WithLabelValues(sink).Observe(took.Seconds())
	// Create the series at the first write, so that the first failure shows as an increase.
	failed := m.auditFailed.WithLabelValues(sink)
	if err != nil {
		failed.Inc()
	}
}
