package status

import (
	"slices"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/internal/sitename"
)

// LacksDataDir reports whether a restart would lose a node's data.
func LacksDataDir(h *wire.HealthAnswer) bool { return HasWarning(h, wire.WarningDataDirMissing) }

// judgeDataDir also applies to a node that was left behind, because it may have the only copy of some keys.
func (r *Report) judgeDataDir(h *wire.HealthAnswer) {
	for _, w := range warningsOf(h) {
		if w.Code == wire.WarningDataDirMissing {
			r.Warn(dataDirMissing, h.Name, w.Text)
		}
	}
}

// HasWarning reports whether a node of any release has a warning with this code.
func HasWarning(h *wire.HealthAnswer, code wire.WarningCode) bool {
	return slices.ContainsFunc(warningsOf(h), func(w wire.NodeWarning) bool { return w.Code == code })
}

// judgeUnknownWarnings reports the warnings of a newer release. It applies even to a node that was left behind, because
// this release cannot tell whether they matter.
func (r *Report) judgeUnknownWarnings(h *wire.HealthAnswer) {
	for _, w := range warningsOf(h) {
		if warningKinds[w.Code] == nil {
			r.Warn(unknownWarning, h.Name, w.Text, w.Code)
		}
	}
}

// judgeWarnings adds a finding for each of a node's warnings that no other check reports.
func (r *Report) judgeWarnings(h *wire.HealthAnswer) {
	for _, w := range warningsOf(h) {
		switch k := warningKinds[w.Code]; k {
		case nil, memoryFull, someAccountFull, toldKMIPClient, dataDirMissing: // Other checks report them.
		case stalled:
			r.judgeStall(h, w.Text)
		case toldLeftBehind:
			if len(r.sites()) == 0 { // Otherwise JudgeSites names the nodes.
				r.warnOnce(k.With(w.Text, sitename.Rejoin(r.anySite())))
			}
		case oldPeer: // Every node that refuses it says the same.
			r.warnOnce(k.With(w.Text))
		case limitNear, limitReminder, limitReached:
			r.warnOnce(limitWarning(k, w))
		case openItems, notCompared: // Every node reports them, and their counts may differ briefly.
			if !r.Has(k) {
				r.Warn(k, w.Text)
			}
		default:
			if k != toldCutOff || !isCutOff(h) { // judgeCutOff reports that.
				r.Warn(k, h.Name, w.Text)
			}
		}
	}
}
