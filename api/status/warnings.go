package status

import (
	"slices"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/kms"
)

// knownWarnings lists the codes of this release. Any other code comes from a newer node.
var knownWarnings = []wire.WarningCode{
	wire.WarningQuarantined, wire.WarningDigestSplit, wire.WarningMembership, wire.WarningNotJoined,
	wire.WarningReceivingSnapshot, wire.WarningCutOff, wire.WarningScheduleHeld, wire.WarningTimeAhead,
	wire.WarningPeersIncomplete, wire.WarningTLSReload, wire.WarningCertificateExpiry, wire.WarningRegionMissing,
	wire.WarningMemoryLow, wire.WarningAccountFull, wire.WarningKMIPClientExpiry, wire.WarningAuditDegraded,
	wire.WarningLeftBehind, wire.WarningOpenItems, wire.WarningNotCompared, wire.WarningLimitNear,
	wire.WarningLimitReminder, wire.WarningLimitReached, wire.WarningDataDirMissing,
}

// OpenTrust is the check for roles that strangers can assume. It is a reminder, because that can be intended.
const OpenTrust = "open_trust"

// UnapprovedRetention is the check for mounts whose retention limit bypasses approvals. It is a reminder too.
const UnapprovedRetention = "unapproved_retention"

// IsReminder reports whether a finding only asks for a review, and so must not change an exit status.
func IsReminder(f kms.Finding) bool {
	if slices.Contains(backupReminders, f.Check) {
		return true
	}
	if isNotice(f) || f.Check == "audit_missed" { // A sink that still fails is reported as audit_sink.
		return true
	}
	return f.Check == OpenTrust || f.Check == UnapprovedRetention || f.Check == connectionsFull ||
		f.Check == throttled || f.Check == noPeers || wire.WarningCode(f.Check).IsReminder()
}

// warningsOf returns the warnings of a node of any release.
func warningsOf(h *wire.HealthAnswer) []wire.NodeWarning {
	if h.Warnings == nil || len(*h.Warnings) == 0 {
		return legacyWarnings(h.Warning)
	}
	return *h.Warnings
}

// LacksDataDir reports whether a restart would lose a node's data.
func LacksDataDir(h *wire.HealthAnswer) bool { return hasWarning(h, wire.WarningDataDirMissing) }

// judgeDataDir also applies to a node that was left behind, because it may have the only copy of some keys.
func (r *Report) judgeDataDir(h *wire.HealthAnswer) {
	for _, w := range warningsOf(h) {
		if w.Code == wire.WarningDataDirMissing {
			r.Warn(dataDirMissing, "%s: %s", h.Name, w.Text)
		}
	}
}

func hasWarning(h *wire.HealthAnswer, code wire.WarningCode) bool {
	return slices.ContainsFunc(warningsOf(h), func(w wire.NodeWarning) bool { return w.Code == code })
}

func isUnknown(code wire.WarningCode) bool {
	return code != "" && !slices.Contains(knownWarnings, code)
}

// judgeUnknownWarnings reports the warnings of a newer release. It applies even to a node that was left behind, because
// this release cannot tell whether they matter.
func (r *Report) judgeUnknownWarnings(h *wire.HealthAnswer) {
	for _, w := range warningsOf(h) {
		if isUnknown(w.Code) {
			r.Warn("told", "%s: %s (%s)", h.Name, w.Text, w.Code)
		}
	}
}

// judgeWarnings adds a finding for each of a node's warnings that no other check reports.
func (r *Report) judgeWarnings(h *wire.HealthAnswer) {
	for _, w := range warningsOf(h) {
		switch {
		case isUnknown(w.Code): // judgeUnknownWarnings reports it.
		case w.Code == wire.WarningCutOff && isCutOff(h): // judgeCutOff reports it.
		case w.Code == wire.WarningMemoryLow, w.Code == wire.WarningAccountFull: // judgeStorage reports them.
		case w.Code == wire.WarningKMIPClientExpiry: // judgeKMIP reports it.
		case w.Code == wire.WarningDataDirMissing: // judgeDataDir reports it.
		case w.Code == wire.WarningLeftBehind:
			if len(r.sites()) == 0 && !slices.Contains(r.Warnings, w.Text) { // Otherwise JudgeSites names the nodes.
				r.Warn("left_behind", "%s", w.Text)
				r.adviseRejoin(r.anySite())
			}
		case w.Code == wire.WarningLimitNear, w.Code == wire.WarningLimitReminder, w.Code == wire.WarningLimitReached:
			r.judgeLimitWarning(w)
		case w.Code.IsReminder(): // Every node reports it, and their counts may differ briefly.
			if !slices.ContainsFunc(r.Findings, func(f kms.Finding) bool { return f.Check == string(w.Code) }) {
				r.Warn(string(w.Code), "%s", w.Text)
			}
		default:
			r.Warn("told", "%s: %s", h.Name, w.Text)
			r.setLastTopic("told:" + string(w.Code))
			if w.Code == wire.WarningCertificateExpiry {
				r.replaceLastAdvice("certificate")
			} else if w.Code == wire.WarningRegionMissing {
				r.replaceLastAdvice("region_missing")
			}
		}
	}
}
