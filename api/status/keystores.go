package status

import dto "github.com/prometheus/client_model/go"

// judgeKeyStores warns about the external key stores whose keys a node cannot use, although nobody disconnected them.
func (r *Report) judgeKeyStores(n *Reported) {
	n.Sample.Each("lockstep_key_store_healthy", func(m *dto.Metric) {
		if Number(m) == 0 {
			r.Warn("key_store", "%s: the key store %s fails its health check", n.Health.Name, Label(m, "key_store"))
		}
	})
	if n.Health.Leader { // The state is the same on every node.
		n.Sample.Each("lockstep_key_store_info", func(m *dto.Metric) {
			r.Warn("key_store", "the key store %s could not be connected", Label(m, "key_store"))
		}, "state", "FAILED")
	}
}
