package status

import (
	"strings"

	dto "github.com/prometheus/client_model/go"

	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

// judgeKeyStores warns about the external key stores whose keys a node cannot use, although nobody disconnected them.
func (r *Report) judgeKeyStores(n *Reported) {
	n.Sample.Each("lockstep_key_store_healthy", func(m *dto.Metric) {
		if Number(m) == 0 {
			r.Warn(keyStore, n.Health.Name, Label(m, "key_store"))
		}
	})
	if n.Health.Leader { // The state is the same on every node.
		n.Sample.Each("lockstep_key_store_info", func(m *dto.Metric) {
			r.Warn(keyStoreFailed, Label(m, "key_store"))
		}, "state", "FAILED")
	}
}

// judgeUnavailableKeys warns about the keys in stores that are not connected. A store without keys may stay so.
func (r *Report) judgeUnavailableKeys(s *Sample) {
	keys := r.Keys[string(kms.StateUnavailable)]
	if keys == 0 {
		return
	}
	var stores []string
	s.Each("lockstep_key_store_info", func(m *dto.Metric) {
		if Label(m, "state") != string(kms.StoreConnected) {
			stores = append(stores, Label(m, "key_store"))
		}
	})
	r.Warn(keyStoreOff, text.Count(keys, "key"), text.Plural(keys, "is", "are"), strings.Join(stores, ", "))
}
