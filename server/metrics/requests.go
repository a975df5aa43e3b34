package metrics

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/lockstep-kms/lockstep/kms"
)

const (
	outcomeOK    = "ok"
	outcomeError = "error"
	other        = "other"
)

// outcomes holds the values of the outcome label: "ok" at index 0, and a name for each error class at that class's
// number.
var outcomes = [...]string{
	0:                        outcomeOK,
	kms.ClassInvalid:         "invalid",
	kms.ClassUnauthenticated: "unauthenticated",
	kms.ClassDenied:          "denied",
	kms.ClassNotFound:        "not_found",
	kms.ClassMethod:          "method_not_allowed",
	kms.ClassState:           "state",
	kms.ClassPrecondition:    "precondition",
	kms.ClassTooLarge:        "too_large",
	kms.ClassThrottled:       "throttled",
	kms.ClassInternal:        "internal",
	kms.ClassUnavailable:     "unavailable",
	kms.ClassUnknown:         "outcome_unknown",
}

// failureClasses lists the error classes that are the cluster's fault rather than the caller's.
var failureClasses = [...]kms.Class{kms.ClassInternal, kms.ClassUnavailable, kms.ClassUnknown}

func outcomeOf(code kms.Code) int {
	if code == "" {
		return 0
	}
	return int(code.Class())
}

// requests counts calls by operation, door and outcome. There are over 10,000 combinations but a cluster sees only a
// few dozen, so each series is created on first use. The failure counters of an operation and door are created along
// with their first series. Finding an existing series takes three lookups and no lock.
type requests struct {
	operations labelIndex[*kms.Operation]
	doors      labelIndex[string]
	cells      []atomic.Pointer[cell] // indexed by operation, door and outcome
	total      *prometheus.CounterVec
	duration   *prometheus.HistogramVec
}

// cell holds the metrics for one combination of operation, door and outcome.
type cell struct {
	count    prometheus.Counter
	duration prometheus.Observer
}

// labelIndex numbers the values of a label, starting at 1. Index 0 stands for any unknown value. A labelIndex is
// immutable.
type labelIndex[T comparable] struct {
	indexOf map[T]int
	names   []string
}

func newLabelIndex[T comparable](values []T, name func(T) string) labelIndex[T] {
	p := labelIndex[T]{indexOf: make(map[T]int, len(values)), names: []string{other}}
	for _, v := range values {
		p.indexOf[v] = len(p.names)
		p.names = append(p.names, name(v))
	}
	return p
}

func operations() labelIndex[*kms.Operation] {
	return newLabelIndex(kms.AllOperations(), func(o *kms.Operation) string { return o.Name })
}

func newRequests(doors []string) *requests {
	labels := []string{"operation", "door", "outcome"}
	r := &requests{
		operations: operations(),
		doors:      newLabelIndex(doors, func(s string) string { return s }),
		total: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "lockstep_requests_total",
			Help: "Completed requests, by operation (AWS name), API (the door label) and outcome (ok or " +
				"error class)."}, labels),
		duration: prometheus.NewHistogramVec(histogram("lockstep_request_duration_seconds",
			"Time to serve a request, including the time spent writing its audit record and waiting for other "+
				"nodes.",
			requestBuckets), labels),
	}
	r.cells = make([]atomic.Pointer[cell], len(r.operations.names)*len(r.doors.names)*len(outcomes))
	return r
}

func (r *requests) cell(op *kms.Operation, door string, code kms.Code) *cell {
	o, d, c := r.operations.indexOf[op], r.doors.indexOf[door], outcomeOf(code)
	place := &r.cells[(o*len(r.doors.names)+d)*len(outcomes)+c]
	if found := place.Load(); found != nil {
		return found
	}
	labels := []string{r.operations.names[o], r.doors.names[d], outcomes[c]}
	place.CompareAndSwap(nil, &cell{count: r.total.WithLabelValues(labels...),
		duration: r.duration.WithLabelValues(labels...)})
	// Create the failure series now, so that a failure after the next scrape shows as an increase.
	for _, class := range failureClasses {
		r.total.WithLabelValues(labels[0], labels[1], outcomes[class])
	}
	return place.Load()
}

// cryptoCounters counts uses of keys by operation and key spec. Like requests, it creates each series on first use.
type cryptoCounters struct {
	operations labelIndex[*kms.Operation]
	specs      labelIndex[kms.KeySpec]
	cells      []atomic.Pointer[prometheus.Counter]
	total      *prometheus.CounterVec
}

func newCryptoCounters() *cryptoCounters {
	c := &cryptoCounters{
		operations: operations(),
		specs:      newLabelIndex(kms.KeySpecs, func(s kms.KeySpec) string { return string(s) }),
		total: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "lockstep_crypto_operations_total",
			Help: "Number of times that keys were used in successful cryptographic operations, by operation and key " +
				"spec. ReEncrypt counts as two uses."}, []string{"operation", "key_spec"}),
	}
	c.cells = make([]atomic.Pointer[prometheus.Counter], len(c.operations.names)*len(c.specs.names))
	return c
}

func (c *cryptoCounters) counter(op *kms.Operation, spec kms.KeySpec) prometheus.Counter {
	o, s := c.operations.indexOf[op], c.specs.indexOf[spec]
	place := &c.cells[o*len(c.specs.names)+s]
	found := place.Load()
	if found == nil {
		made := c.total.WithLabelValues(c.operations.names[o], c.specs.names[s])
		place.CompareAndSwap(nil, &made)
		found = place.Load()
	}
	return *found
}
