package server

import (
	"math"
	"time"

	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/internal/phrase"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/metrics"
)

// reportedShare is the share of a limit from which an account is in the metrics. It bounds the number of series.
const reportedShare = 0.5

// accountUses returns the accounts that use much of a limit of bytes. A sealed node knows none.
func (n *node) accountUses() (all []metrics.AccountUse) {
	view := n.catalog.View()
	if view == nil {
		return nil
	}
	add := func(account, setting string, used, limit int64) {
		if share := float64(used) / float64(limit); share >= reportedShare {
			all = append(all, metrics.AccountUse{Account: account, Limit: setting, Share: share})
		}
	}
	most := n.cfg.Limits.OfAccounts()
	for _, a := range view.Accounts("", math.MaxInt) {
		add(a.ID, limits.KeyBytes.Setting, most.CountedKeyBytes(view, a.ID), most.MaxKeyBytes)
		add(a.ID, limits.SecretBytes.Setting, view.SecretBytes(a.ID), most.MaxSecretBytes)
	}
	return all
}

// accountWarnings warns about full accounts. Only the log names them, because anyone may read the health response.
func (n *node) accountWarnings() (all []warning) {
	for _, use := range n.accountUses() {
		if use.Share < limits.KeyBytes.Threshold() {
			continue
		}
		detail := use.Account + ", limits." + use.Limit
		if view := n.catalog.View(); view != nil && use.Limit == limits.KeyBytes.Setting {
			if above := n.cfg.Limits.OfAccounts().RaiseAbove(view, use.Account); above != "" {
				detail += "; raise it" + above
			}
		}
		all = append(all, warning{text: phrase.AccountFull + " or nearly so", detail: detail})
	}
	return all
}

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
			if user.KMIP == nil || user.Disabled || a.Stopped() {
				continue
			}
			for _, c := range user.KMIP.Certificates {
				if end := kms.Time(c.Expires); first.Name == "" || end.Before(first.NotAfter) {
					first = metrics.KMIPClient{Account: a.ID, Name: user.Name, Added: kms.Time(c.Added), NotAfter: end}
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
		w := warning{text: phrase.KMIPCertificate + " expires within 30 days", urgent: c.NotAfter.Sub(now) < 3*day,
			detail: c.Name + " of account " + c.Account + ", on " + c.NotAfter.UTC().Format(time.DateOnly)}
		if now.After(c.NotAfter) {
			w.text = phrase.KMIPCertificate + " is no longer valid"
		}
		if c.NotAfter.Sub(now) < 30*day {
			all = append(all, w)
		}
	}
	return all
}
