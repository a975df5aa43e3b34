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
		which := "a certificate of the KMIP client " + Label(m, "client") + " of account " + account
		added, ok := n.Sample.Value("lockstep_kmip_client_certificate_added_timestamp_seconds", "account", account)
		if ok && needsNotice(added, end, now) {
			r.warnOnce(kmipNotice, which+" expires on "+end.UTC().Format(time.DateOnly))
		}
		if end.Sub(now) < certificateProblem {
			verb := " expires on "
			if now.After(end) {
				verb = " expired on "
			}
			r.warnOnce("kmip_client", which+verb+end.UTC().Format(time.DateOnly))
		}
	})
	for _, w := range warningsOf(n.Health) {
		if n.Sample == nil && w.Code == wire.WarningKMIPClientExpiry {
			r.warnOnce("kmip_client", w.Text)
		}
	}
}
