package merge

import (
	"crypto/rand"

	"github.com/lockstep-kms/lockstep/service/approval"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

// compareApprovers can only turn approvals on. The other history's record is not authenticated, and its key shares may
// be retired, so it must not replace or remove approvers.
func (c *comparison) compareApprovers() {
	c.subject = subject{what: "approvals", name: "of the cluster"}
	ours, _ := c.parting.start.GetAny(c.ref.Kind, c.ref.ID)
	theirs, found := c.backup.State().GetAny(c.ref.Kind, c.ref.ID)
	if ours.Deleted {
		ours.Body = nil
	}
	if theirs.Deleted {
		theirs.Body = nil
	}
	changedThere := theirs.Stamp > c.parting.at || !found && ours.Stamp < c.parting.at // Tombstones expire.
	setting := approval.DescribeSetting(theirs.Body)
	there := "are " + setting + " there"
	switch {
	case !changedThere || setting == approval.DescribeSetting(ours.Body):
	case theirs.Body == nil:
		if c.final {
			c.p.remind(c.subject, there+", and stay on here. To turn them off, run 'lockstep approval disable'")
		}
	case ours.Body != nil || ours.Stamp > theirs.Stamp || !c.rejoining:
		c.report(c.subject, there+". To use that setting here, run 'lockstep approval enable'")
	case !c.has(c.r, c.ref): // Otherwise an earlier step has turned them on.
		p, err := catalog.DecodeApprovers(theirs.Body)
		if !c.check(err) {
			return
		}
		p.ID = rand.Text()
		c.p.Writes, err = c.r.View.PutApprovers(p)
		c.check(err)
		c.p.noteUndoable(c.what, c.name, there+", and are turned on here. Existing retention limits and expiry "+
			"dates still apply", "'lockstep approval disable'")
	}
}
