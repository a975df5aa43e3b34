package server

import (
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/sitename"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/server/cluster"
)

// healthWarnings is the source of both warning fields of a health response, so no text is reported without a code.
type healthWarnings []wire.NodeWarning

// add appends a warning, unless its text is empty or it is already listed.
func (all *healthWarnings) add(code wire.WarningCode, text string) { all.addAbout(code, text, "") }

func (all *healthWarnings) addAbout(code wire.WarningCode, text, limit string) {
	w := wire.NodeWarning{Code: code, Text: strings.ToValidUTF8(text, "?"), Limit: limit}
	if text != "" && !slices.Contains(*all, w) {
		*all = append(*all, w)
	}
}

// fields returns the values of HealthAnswer.Warning and HealthAnswer.Warnings.
func (all healthWarnings) fields() (string, *[]wire.NodeWarning) {
	if len(all) == 0 {
		return "", nil
	}
	var texts []string
	for _, w := range all {
		if !w.Code.IsReminder() {
			texts = append(texts, w.Text)
		}
	}
	return strings.Join(texts, "; "), (*[]wire.NodeWarning)(&all)
}

// warnings returns the node's current warnings.
func (n *node) warnings(st cluster.Status, initialized bool) healthWarnings {
	all := clusterWarnings(st, initialized)
	all.add(wire.WarningPartition, n.partition.problem())
	for _, refusal := range n.cluster.OldPeers() {
		all.add(wire.WarningOldPeer, refusal)
	}
	all.add(wire.WarningRestarting, n.restartWarning())
	all.add(wire.WarningCutOff, n.cutOffWarning())
	all.add(wire.WarningScheduleHeld, n.onHoldWarning())
	all.add(wire.WarningTimeAhead, n.timeAheadWarning())
	all.add(wire.WarningPeersIncomplete, n.peersWarning())
	all.add(wire.WarningLeftBehind, n.leftBehindWarning())
	all.add(wire.WarningAuditDegraded, n.auditFailure())
	if count := n.countOpenItems(); count > 0 {
		all.add(wire.WarningOpenItems, "a rejoin left "+text.Count(count, "open item")+
			": 'lockstep operator open-item list'")
	}
	if sites := n.cluster.Uncompared(); len(sites) > 0 {
		all.add(wire.WarningNotCompared, "a merge below level 5 of the data format may have omitted changes: "+
			"run '"+sitename.Rejoin(sites[0])+" --unseal'")
	}
	return append(all, n.watch.current()...)
}

// clusterWarnings returns the warnings about replication and membership.
func clusterWarnings(st cluster.Status, initialized bool) (all healthWarnings) {
	switch {
	case st.Quarantined != "":
		all.add(wire.WarningQuarantined, st.Advice)
	case st.Split:
		all.add(wire.WarningDigestSplit, st.Advice)
	default:
		all.add(wire.WarningMembership, st.Advice)
	}
	all.add(wire.WarningReceivingSnapshot, st.Receiving)
	if st.FilesMissing {
		all.add(wire.WarningDataDirMissing, "the data directory was deleted, moved or replaced while the node was "+
			"running, so a restart would lose this node's data")
	}
	if st.Stalled {
		all.add(wire.WarningWritesStalled, "no change is being committed, because the voters are not storing this "+
			"leader's entries")
	}
	// The cluster has not formed yet, so report why it is waiting.
	if !initialized && len(all) == 0 && st.LeaderName == "" {
		all.add(wire.WarningNotJoined, st.Reason)
	}
	return all
}

// countOpenItems works while the node is sealed. View.Count would include closed items.
func (n *node) countOpenItems() (count int) {
	n.fsm.View().Ascend(fsm.KindOpenItem, "", func(fsm.ID, fsm.Record) bool {
		count++
		return true
	})
	return count
}
