package server

import (
	"slices"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/usage"
)

// Metrics and warnings reuse a measurement for a multiple of the time that it took, up to watchInterval.
const backgroundReuse = 200

// limitMeter holds the last measurement of the limits.
type limitMeter struct {
	mu    sync.Mutex
	state [2]uint64 // epoch and index
	at    time.Time
	took  time.Duration
	uses  []limits.Use
}

// limitUses returns the highest use of each limit, or nil while the node is sealed. Time alone only lowers a use, so an
// idle node measures again only while it warns.
func (n *node) limitUses(reuse time.Duration) []limits.Use {
	m := &n.limitMeter
	m.mu.Lock()
	defer m.mu.Unlock()
	view := n.catalog.View()
	if view == nil {
		m.uses = nil
		return nil
	}
	state := [2]uint64{view.Epoch(), view.Index()}
	stale := state != m.state || slices.ContainsFunc(m.uses, limits.Use.Warns)
	if start := time.Now(); m.uses == nil || stale && start.Sub(m.at) >= min(reuse*m.took, watchInterval) {
		m.uses = usage.Measure(usage.Source{View: view, Limits: n.cfg.Limits.OfAccounts(), Regions: n.cfg.Regions,
			Members: n.cluster.CountMembers(), Now: n.cluster.Clock()})
		m.state, m.at, m.took = state, time.Now(), time.Since(start)
	}
	return m.uses
}

// limitWarnings names the holders only in the log. accountWarnings covers the limits of bytes, for every account.
func (n *node) limitWarnings() (all []codedWarning) {
	for _, u := range n.limitUses(backgroundReuse) {
		if u.Warns() && u.Limit.Code != limits.AccountFull {
			w := warning{text: u.Limit.Warning(), detail: u.Owner(), limit: u.Limit.Name}
			all = append(all, codedWarning{w, wire.WarningCode(u.Code())})
		}
	}
	return all
}

// limitUsage is for callers in the operator account, who may not learn the names of other accounts' resources.
func (n *node) limitUsage() (all []kms.LimitUsage) {
	view := n.catalog.View()
	if view == nil {
		return nil
	}
	for _, u := range n.limitUses(0) {
		if a, err := view.Account(u.Scope.Account); err != nil || !a.Operator {
			u.Holder = ""
		}
		all = append(all, kms.LimitUsage{Limit: u.Limit.Name, Used: u.Used, Max: u.Max, Account: u.Scope.Account,
			Holder: u.Holder})
	}
	return all
}
