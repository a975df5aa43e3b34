package server

import (
	"fmt"
	"time"

	"github.com/lockstep-kms/lockstep/server/cluster/membership"
)

const (
	// heldScanLimit is the maximum number of keys that a health check examines for held deletions. The keys are
	// examined in the order of their due dates, so overdue deletions come first.
	heldScanLimit  = 1000
	releaseCommand = "'lockstep operator snapshot release'"
)

// countHeldDeletions counts the key deletions that are on hold until an operator releases them. It returns 0 on a
// sealed node.
func (n *node) countHeldDeletions() int {
	if n.service == nil {
		return 0
	}
	return n.service.Held(heldScanLimit)
}

func (n *node) hasUnmerged() bool {
	v := n.fsm.View()
	return len(membership.Unmerged(v, membership.All(v))) > 0
}

// safeReleaseCommand keeps deletions on hold while a node that was left behind may have cancelled them.
func (n *node) safeReleaseCommand() string {
	if n.hasUnmerged() {
		return "'lockstep operator snapshot release --hold-deletions'"
	}
	return releaseCommand
}

// onHoldWarning returns a warning if scheduled rotations or deletions are on hold, and otherwise "".
func (n *node) onHoldWarning() string {
	v := n.fsm.View()
	if v.Held() {
		return "the cluster was restored from a backup, and no key is rotated or deleted automatically until you run " +
			n.safeReleaseCommand()
	}
	held := n.countHeldDeletions()
	if held == 0 && !v.DeletionsHeld() {
		return ""
	}
	if held == 0 { // No deletion is held, or the node is sealed and cannot count them.
		first := "Merge any backup or saved state that you still need"
		if n.hasUnmerged() {
			first = "Rejoin the nodes that were left behind, and merge any backup or saved state that you still need"
		}
		return fmt.Sprintf("an operator used --hold-deletions after the last restore, so saved states do not expire. "+
			"%s. Then run %s, which resumes any held key deletions and deletes expired saved states",
			first, releaseCommand)
	}
	why := "the clocks jumped or the cluster was off or sealed during the keys' waiting period"
	if n.cluster.Seen(v).Recovered > 0 {
		why = "the cluster was recovered or restored, and the deletions may have been cancelled, or an operator " +
			"used --hold-deletions"
	}
	if n.hasUnmerged() {
		return fmt.Sprintf("deletions of keys are held (%d), since nodes that a failover or recovery excluded may "+
			"have cancelled the deletions: rejoin those nodes first, then run %s", held, releaseCommand)
	}
	return fmt.Sprintf("deletions of keys are held (%d), since %s. %s resumes the deletions; add --dry-run to "+
		"review them first", held, why, releaseCommand)
}

// timeAheadWarning returns a warning if the cluster's time is ahead of the nodes' clocks, and otherwise "".
func (n *node) timeAheadWarning() string {
	ahead := n.cluster.LogTimeAhead()
	if ahead <= 0 {
		return ""
	}
	return fmt.Sprintf("the cluster's time is %s ahead of the nodes' clocks. Either the clocks were ahead earlier, "+
		"or they are behind now: once the clocks are correct, %s sets the "+
		"cluster's time back", roughDuration(ahead), n.safeReleaseCommand())
}

// roughDuration formats a duration of a minute or more as whole days, hours or minutes.
func roughDuration(d time.Duration) string {
	switch {
	case d >= 48*time.Hour:
		return fmt.Sprintf("%.0f days", d.Hours()/24)
	case d >= 2*time.Hour:
		return fmt.Sprintf("%.0f hours", d.Hours())
	}
	return fmt.Sprintf("%.0f min", d.Minutes())
}
