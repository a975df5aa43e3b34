package server

import (
	"math"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/metrics"
)

// kmipClientEnds returns, for each account, the unrevoked client certificate that ends first. A renewal alone does not
// change that, because nothing shows that the new files have reached the product. A sealed node knows none.
func (n *node) kmipClientEnds() (all []metrics.KMIPClient) {
	view := n.catalog.View()
	if view == nil {
		return nil
	}
	for _, a := range view.Accounts("", math.MaxInt) {
		var first metrics.KMIPClient
		for _, user := range view.Identities(a.ID, kms.TypeUser, "", math.MaxInt) {
			if user.KMIP == nil || user.Disabled || a.Disabled {
				continue
			}
			for _, c := range user.KMIP.Certificates {
				if end := kms.Time(c.Expires); first.Name == "" || end.Before(first.NotAfter) {
					first = metrics.KMIPClient{Account: a.ID, Name: user.Name, NotAfter: end}
				}
			}
		}
		if first.Name != "" {
			all = append(all, first)
		}
	}
	return all
}

// kmipClientWarnings names the clients only in the log, because anyone may read the health response.
func (n *node) kmipClientWarnings(now time.Time) (all []warning) {
	for _, c := range n.kmipClientEnds() {
		w := warning{text: "a KMIP client's certificate expires within 30 days", urgent: c.NotAfter.Sub(now) < 3*day,
			detail: c.Name + " of account " + c.Account + ", on " + c.NotAfter.UTC().Format(time.DateOnly)}
		if now.After(c.NotAfter) {
			w.text = "a KMIP client's certificate is no longer valid"
		}
		if c.NotAfter.Sub(now) < 30*day {
			all = append(all, w)
		}
	}
	return all
}
