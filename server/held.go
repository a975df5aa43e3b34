package server

import (
	"fmt"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/fsm/level"
)

const (
	heldLooked     = 1000 // keys that a health check looks at; a held key is among them once its date has passed
	releaseCommand = "'lockstep operator snapshot release'"
)

// heldDeletions counts the deletions that wait for a release. A sealed node knows of none.
func (n *node) heldDeletions() int {
	if n.service == nil {
		return 0
	}
	return n.service.Held(heldLooked)
}

// awaitsRelease says what waits for a release, and why.
func (n *node) awaitsRelease() string {
	v := n.fsm.View()
	var says []string
	switch held := n.heldDeletions(); {
	case v.Held():
		says = append(says, "the cluster was restored from a backup, and no key is rotated or deleted by itself "+
			"before "+releaseCommand)
	case held > 0:
		why := "the clocks jumped or the cluster was off or sealed during their waiting period"
		if n.cluster.Seen(v).Recovered > 0 {
			why = "the cluster was recovered and they may have been cancelled"
		}
		says = append(says, fmt.Sprintf("deletions of keys are held (%d), since %s: %s shows them and asks",
			held, why, releaseCommand))
	}
	if ahead := n.cluster.Ahead(); ahead > 0 {
		when := "once the clocks are right"
		if !level.Taken(v, level.SeenTime) {
			when += " and level 3 is taken"
		}
		says = append(says, fmt.Sprintf("the cluster's time is %s ahead of the nodes' clocks, which were ahead or are "+
			"behind: %s, %s sets it back", roughly(ahead), when, releaseCommand))
	}
	return strings.Join(says, "; ")
}

// roughly names a duration of a minute or more in the unit that fits it.
func roughly(d time.Duration) string {
	switch {
	case d >= 48*time.Hour:
		return fmt.Sprintf("%.0f days", d.Hours()/24)
	case d >= 2*time.Hour:
		return fmt.Sprintf("%.0f hours", d.Hours())
	}
	return fmt.Sprintf("%.0f min", d.Minutes())
}
