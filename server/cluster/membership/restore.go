package membership

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
)

// RestoreNote says what becomes of an operator's decision in a backup's record of kind node, when the backup is
// restored into the empty cluster v. It returns "" if the record holds no such decision.
func RestoreNote(v *fsm.View, id fsm.ID, body []byte) string {
	if site, ok := strings.CutPrefix(string(id), fsm.SiteBoundPrefix); ok {
		return boundNote(v, site, body)
	}
	if name, ok := strings.CutPrefix(string(id), keysPrefix); ok {
		if slices.ContainsFunc(decodeKeys(body).Keys, func(k formerKey) bool { return k.Removed }) {
			return removalNote(name)
		}
		return ""
	}
	n, err := decodeNode(body)
	if err != nil {
		return ""
	}
	note := memberNote(n)
	if slices.ContainsFunc(n.FormerStates(v), func(f Former) bool { return f.Settled == 0 }) {
		note = strings.TrimPrefix(note+"; ", "; ") + "the old data directory of " + n.Name + " was not merged, and " +
			"no further reminder follows: 'lockstep operator snapshot merge DIR'"
	}
	return note
}

func memberNote(n Node) string {
	switch {
	case n.Removed:
		return removalNote(n.Name)
	case n.Demoted:
		return fmt.Sprintf("the demotion of %s is not restored: 'lockstep operator demote %[1]s'", n.Name)
	case n.Vote == VoteGiven && n.Site != "":
		return fmt.Sprintf("site %s was the voting site; the nodes' configuration now determines the voters", n.Site)
	}
	return ""
}

func removalNote(name string) string {
	return "the certificate of the removed node " + name + " is no longer refused: keep that machine off"
}

func boundNote(v *fsm.View, site string, body []byte) string {
	b, err := rpc.Decode[Bound](body)
	if err != nil || b.Value == 0 {
		return ""
	}
	bound := time.Duration(b.Value) * time.Millisecond
	return fmt.Sprintf("the revocation bound of site %s is restored to %v", site, bound)
}
