package wire

import "slices"

// NodeWarning is one problem that a node reports in its health response.
type NodeWarning struct {
	// Code identifies the kind of problem. Codes are never renamed, but a release may add new ones.
	Code WarningCode `json:"code"`
	// Text describes the problem to an operator. Its wording may change.
	Text string `json:"text"`
	// Limit is the name of the limit, if the warning is about one.
	Limit string `json:"limit,omitempty"`
}

// WarningCode identifies a kind of NodeWarning.
type WarningCode string

// The warning codes. docs/reference/warnings.md describes them.
const (
	WarningQuarantined       WarningCode = "quarantined"
	WarningDigestSplit       WarningCode = "digest_split"
	WarningMembership        WarningCode = "membership"
	WarningNotJoined         WarningCode = "not_joined"
	WarningReceivingSnapshot WarningCode = "receiving_snapshot"
	WarningCutOff            WarningCode = "cut_off"
	WarningScheduleHeld      WarningCode = "schedule_held"
	WarningTimeAhead         WarningCode = "time_ahead"
	WarningPeersIncomplete   WarningCode = "peers_incomplete"
	WarningTLSReload         WarningCode = "tls_reload"
	WarningCertificateExpiry WarningCode = "certificate_expiry"
	WarningRegionMissing     WarningCode = "region_missing"
	WarningMemoryLow         WarningCode = "memory_low"
	WarningAccountFull       WarningCode = "account_full"
	WarningKMIPClientExpiry  WarningCode = "kmip_client_expiry"
	WarningAuditDegraded     WarningCode = "audit_degraded"
	WarningLeftBehind        WarningCode = "left_behind"
	WarningOpenItems         WarningCode = "open_items"
	WarningNotCompared       WarningCode = "not_compared"
	WarningLimitNear         WarningCode = "limit_near"
	WarningLimitReminder     WarningCode = "limit_reminder"
	WarningLimitReached      WarningCode = "limit_reached"
	WarningDataDirMissing    WarningCode = "data_dir_missing"
	WarningWritesStalled     WarningCode = "writes_stalled"

	WarningConnectionsAbandoned WarningCode = "connections_abandoned"
	WarningPartition            WarningCode = "partition"
	WarningConfigInvalid        WarningCode = "config_invalid"
	WarningRestarting           WarningCode = "restarting"
	WarningOldPeer              WarningCode = "old_peer"
)

// IsReminder reports whether the warning only asks for a review. A reminder changes no command's exit status.
func (c WarningCode) IsReminder() bool {
	return c == WarningOpenItems || c == WarningNotCompared || c == WarningLimitNear || c == WarningLimitReminder
}

// ListsSites reports whether the node's cluster has named sites, or nodes that were left behind. ListSites then says
// more, and a wait for all nodes may take days. h may be nil.
func (h *HealthAnswer) ListsSites() bool {
	return h != nil && (h.Site != "" || h.Warnings != nil &&
		slices.ContainsFunc(*h.Warnings, func(w NodeWarning) bool { return w.Code == WarningLeftBehind }))
}
