package status

import (
	"time"

	dto "github.com/prometheus/client_model/go"

	"github.com/lockstep-kms/lockstep/api/wire"
)

// judgeKMIP warns of the end of a client's certificate. Only the metrics name the client.
func (r *Report) judgeKMIP(n *Reported, now time.Time) {
	n.Sample.Each("lockstep_kmip_client_certificate_expiry_timestamp_seconds", func(m *dto.Metric) {
		if end := time.Unix(int64(Number(m)), 0); end.Sub(now) < 30*day {
			verb := " expires on "
			if now.After(end) {
				verb = " expired on "
			}
			r.warnOnce("kmip_client", "a certificate of the KMIP client "+Label(m, "client")+" of account "+
				Label(m, "account")+verb+end.UTC().Format(time.DateOnly))
		}
	})
	for _, w := range warningsOf(n.Health) {
		if n.Sample == nil && w.Code == wire.WarningKMIPClientExpiry {
			r.warnOnce("kmip_client", w.Text)
		}
	}
}
