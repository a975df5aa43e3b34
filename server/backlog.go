package server

import (
	"slices"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/server/metrics"
	"github.com/lockstep-kms/lockstep/service/approval"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

// maxDueKeysScanned limits how many overdue keys one metrics scrape counts. A key is overdue if its rotation, deletion
// or expiry is late.
const maxDueKeysScanned = 10_000

// The metrics name the first maxExpiries keys whose imported material expires within expiryNotice.
const (
	expiryNotice = 30 * day
	maxExpiries  = 100
)

// backlogMeter measures the work that is waiting for the scheduler or for approvers.
type backlogMeter struct {
	mu        sync.Mutex
	until     time.Time
	due       []metrics.Due
	approvals *ceremony.ApprovalStatus
}

// measure examines every scheduled deletion while approvals are on, so it then reuses its result like limitUses.
func (m *backlogMeter) measure(view *catalog.View, now int64) ([]metrics.Due, *ceremony.ApprovalStatus) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if start := time.Now(); m.approvals == nil || !start.Before(m.until) {
		m.due = overdueWork(view, now)
		m.approvals, _ = approval.Status(view, now) // 'lockstep doctor' reports the error.
		m.until = time.Now().Add(min(backgroundReuse*time.Since(start), time.Minute))
	}
	return m.due, m.approvals
}

// expiries returns the keys whose imported material expires soon. Unless they may be named, it returns only the first.
func expiries(view *catalog.View, now int64, named bool) (all []metrics.Expiry) {
	for _, e := range view.Expiries(now+expiryNotice.Milliseconds(), maxExpiries) {
		if !named {
			return []metrics.Expiry{{Key: "other", At: time.UnixMilli(e.At)}}
		}
		// Replicas of a multi-Region key have the same ID.
		if !slices.ContainsFunc(all, func(other metrics.Expiry) bool { return other.Key == e.KeyID }) {
			all = append(all, metrics.Expiry{Key: e.KeyID, At: time.UnixMilli(e.At)})
		}
	}
	return all
}

func overdueWork(view *catalog.View, now int64) []metrics.Due {
	all := make([]metrics.Due, len(kms.ScheduledEvents))
	for i, event := range kms.ScheduledEvents {
		all[i].Event = event
	}
	waits := func(k *catalog.Key) bool { return !view.HasDueWork(k, now) }
	for _, k := range view.DueExcept(now, maxDueKeysScanned, waits) {
		if at, event := view.DueWork(k); at > 0 { // The node may have been sealed in between.
			due := &all[slices.Index(kms.ScheduledEvents, event)]
			due.Keys++
			due.Oldest = max(due.Oldest, time.Duration(now-at)*time.Millisecond)
		}
	}
	return all
}
