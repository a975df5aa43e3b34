package status

import (
	"cmp"
	"slices"
	"time"

	dto "github.com/prometheus/client_model/go"
)

// maxExpiriesNamed limits the reminders about imported material.
const maxExpiriesNamed = 5

// judgeKeys warns about keys that are about to become unusable.
func (r *Report) judgeKeys(n *Reported, now time.Time) {
	n.Sample.Each("lockstep_key_pending_deletion_last_request_timestamp_seconds", func(m *dto.Metric) {
		if ago := now.Sub(time.Unix(int64(Number(m)), 0)); ago < time.Hour {
			r.Warn(deletion, Label(m, "key_id"), n.Health.Name, countOf(ago.Minutes(), "minute"))
		}
	})

	var expiries []*dto.Metric
	n.Sample.Each("lockstep_key_material_expiry_timestamp_seconds", func(m *dto.Metric) {
		expiries = append(expiries, m)
	})
	slices.SortStableFunc(expiries, func(a, b *dto.Metric) int { return cmp.Compare(Number(a), Number(b)) })
	for i, m := range expiries {
		key := "key " + Label(m, "key_id")
		switch {
		case i > maxExpiriesNamed:
			return
		case i == maxExpiriesNamed:
			key = "another key"
		case Label(m, "key_id") == "other": // The metrics are set to name no keys.
			key = "a key"
		}
		at, expires := time.Unix(int64(Number(m)), 0), "expires"
		if at.Before(now) {
			expires = "expired"
		}
		r.warnOnce(materialExpiry.With(key, expires, at.UTC().Format(time.RFC3339)))
	}
}

// RequestedDeletions returns the IDs of the keys that are pending deletion, but were requested.
func (r *Report) RequestedDeletions() (keys []string) {
	for _, f := range r.Findings {
		if f.is(deletion) && !slices.Contains(keys, f.Args["key"]) {
			keys = append(keys, f.Args["key"])
		}
	}
	return keys
}

// DescribeDeletion adds the aliases of such a key, and who scheduled its deletion, to its findings.
func (r *Report) DescribeDeletion(key, about string) {
	for i, f := range r.Findings {
		if f.is(deletion) && f.Args["key"] == key {
			r.Findings[i] = describedDeletion.With(key, f.Args["where"], f.Args["minutes"], about)
		}
	}
}
