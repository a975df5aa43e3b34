package metrics

import (
	"cmp"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/keystore"
)

// KeyStore is an external key store, with the result of this node's last health check.
type KeyStore struct {
	*kms.KeyStore
	keystore.Status
}

// keyStores collects the metrics of external key stores.
type keyStores struct {
	read     atomic.Pointer[func() []KeyStore]
	counted  sync.Map // the ids that have series in calls
	calls    *prometheus.CounterVec
	duration *prometheus.HistogramVec

	state, healthy, managers, certificate, credential *prometheus.Desc
}

func newKeyStores() *keyStores {
	gauge := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc(name, help, append([]string{"key_store"}, labels...), nil)
	}
	return &keyStores{
		calls: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "lockstep_key_store_requests_total",
			Help: "Requests for the proxy of an external key store, by operation and outcome."},
			[]string{"key_store", "operation", "outcome"}),
		duration: prometheus.NewHistogramVec(histogram("lockstep_key_store_request_duration_seconds",
			"Time that the proxy of an external key store took to respond, or to fail.", requestBuckets),
			[]string{"key_store", "operation"}),
		state: gauge("lockstep_key_store_info",
			"Always 1. The state label gives the connection state of an external key store.", "state"),
		healthy: gauge("lockstep_key_store_healthy",
			"1 if a connected key store passed this node's last health check."),
		managers: gauge("lockstep_key_store_managers",
			"Number of external key managers in each state, as reported by the proxy of a connected key "+
				"store.", "state"),
		certificate: gauge("lockstep_key_store_certificate_expiry_timestamp_seconds",
			"Expiry time of the TLS certificate of an external key store proxy. Exported only for connected "+
				"key stores."),
		credential: gauge("lockstep_key_store_credential_timestamp_seconds",
			"Time of the last change to an external key store's credential."),
	}
}

// WatchKeyStores sets the function that lists the key stores at each scrape.
func (m *Metrics) WatchKeyStores(read func() []KeyStore) { m.stores.read.Store(&read) }

// KeyStoreCall counts a call to the proxy of a key store.
func (m *Metrics) KeyStoreCall(store, operation string, fault keystore.Fault, took time.Duration) {
	m.stores.counted.LoadOrStore(store, nil)
	m.stores.calls.WithLabelValues(store, operation, cmp.Or(string(fault), outcomeOK)).Inc()
	if fault != keystore.Busy && fault != keystore.Suspended {
		m.stores.duration.WithLabelValues(store, operation).Observe(took.Seconds())
	}
}

// ForgetDeletedKeyStores drops the series of key stores that no longer exist.
func (m *Metrics) ForgetDeletedKeyStores() {
	exists := map[any]bool{}
	for _, s := range m.stores.list() {
		exists[s.ID] = true
	}
	for id := range m.stores.counted.Range {
		if !exists[id] {
			m.stores.counted.Delete(id)
			m.stores.calls.DeletePartialMatch(prometheus.Labels{"key_store": id.(string)})
			m.stores.duration.DeletePartialMatch(prometheus.Labels{"key_store": id.(string)})
		}
	}
}

func (k *keyStores) list() []KeyStore {
	if read := k.read.Load(); read != nil {
		return (*read)()
	}
	return nil
}

// Describe implements prometheus.Collector.
func (k *keyStores) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{k.state, k.healthy, k.managers, k.certificate, k.credential} {
		out <- d
	}
}

// Collect implements prometheus.Collector.
func (k *keyStores) Collect(out chan<- prometheus.Metric) {
	for _, s := range k.list() {
		gauge := func(d *prometheus.Desc, value float64, labels ...string) {
			out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, append([]string{s.ID}, labels...)...)
		}
		gauge(k.state, 1, string(s.State))
		gauge(k.credential, float64(s.CredentialSet/1000))
		if s.State != kms.StoreConnected || !s.Checked {
			continue
		}
		if s.Healthy {
			gauge(k.healthy, 1)
		} else {
			gauge(k.healthy, 0)
		}
		gauge(k.managers, float64(s.Managers.Active), "active")
		gauge(k.managers, float64(s.Managers.Degraded), "degraded")
		gauge(k.managers, float64(s.Managers.Unavailable), "unavailable")
		if !s.CertificateEnd.IsZero() {
			gauge(k.certificate, float64(s.CertificateEnd.Unix()))
		}
	}
}
