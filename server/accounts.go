package server

import (
	"math"

	"github.com/lockstep-kms/lockstep/server/metrics"
)

const (
	// reportedShare is the share of a limit from which an account is in the metrics. It bounds the number of series.
	reportedShare = 0.5
	// fullShare is the share from which an account is called full. A secret that does not fit is refused before the
	// account has reached its limit.
	fullShare = 0.95
)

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
	limits := n.cfg.Limits.OfAccounts()
	for _, a := range view.Accounts("", math.MaxInt) {
		add(a.ID, "max_key_bytes_per_account", view.KeyBytes(a.ID), limits.MaxKeyBytes)
		add(a.ID, "max_secret_bytes_per_account", view.SecretBytes(a.ID), limits.MaxSecretBytes)
	}
	return all
}

// accountWarnings warns about full accounts. Only the log names them, because anyone may read the health response.
func (n *node) accountWarnings() (all []warning) {
	for _, use := range n.accountUses() {
		if use.Share >= fullShare {
			all = append(all, warning{text: "an account is full or nearly so",
				detail: use.Account + ", limits." + use.Limit})
		}
	}
	return all
}
