package status

import (
	"time"

	dto "github.com/prometheus/client_model/go"

	"github.com/lockstep-kms/lockstep/api/wire"
)

// judgeKMIP warns of the end of a client's certificate. Only the metrics name the client.
func (r *Report) judgeKMIP(n *Reported, now time.Time) {
	n.Sample.Each("lockstep_kmip_client_certificate_expiry_timestamp_seconds", func(m *dto.Metric) {
		end, account := time.Unix(int64(Number(m)), 0), Label(m, "account")
		client, date := Label(m, "client"), end.UTC().Format(time.DateOnly)
		added, ok := n.Sample.Value("lockstep_kmip_client_certificate_added_timestamp_seconds", "account", account)
		switch {
		case ok && needsNotice(added, end, now):
			r.warnOnce(kmipNotice.With(client, account, "expires", date))
		case now.After(end):
			r.warnOnce(kmipClient.With(client, account, "expired", date))
		case end.Sub(now) < certificateProblem:
			r.warnOnce(kmipClient.With(client, account, "expires", date))
		}
	})
	for _, w := range warningsOf(n.Health) {
		if n.Sample == nil && w.Code == wire.WarningKMIPClientExpiry {
			r.warnOnce(toldKMIPClient.With(w.Text))
		}
	}
}
