package merge

import (
	"slices"
	"strings"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/seal"
)

// The revocations in this file are only named. They decide whether nodes serve, and were chosen for other nodes.

func compareSetting(c *comparison, _, theirs *kms.Setting) error {
	c.about("setting", theirs.Name, kms.Scope{})
	if theirs.Name == kms.SettingRevocationBound && c.backup.RevocationBound() < c.r.View.RevocationBound() {
		c.missing("was lowered to " + theirs.Value + " there")
	}
	return nil
}

// bodies returns the cluster's and the backup's body of a record in clear text, if the backup's was written after the
// histories parted.
func (c *comparison) bodies() (ours, theirs []byte, changed bool) {
	our, _ := c.state().Get(c.ref.Kind, c.ref.ID)
	their, _ := c.backup.State().Get(c.ref.Kind, c.ref.ID)
	return our.Body, their.Body, their.Stamp > c.parting.at
}

func compareSealConfig(c *comparison) error {
	if _, _, changed := c.bodies(); !changed {
		return nil
	}
	ours, err := c.r.View.SealConfig()
	if err != nil {
		return err
	}
	theirs, err := c.backup.SealConfig()
	if err != nil {
		return err
	}
	if rekey := c.backup.IDs().Rekey(); ours.SetID != theirs.SetID && c.parting.changedThere(c.state(), rekey) {
		c.p.noteMissing("key shares", "of the cluster", "were replaced there: rekey, unless you have since")
	}
	for _, w := range ours.Wrappers {
		kept := slices.ContainsFunc(theirs.Wrappers, func(other seal.Wrapper) bool { return other.Name == w.Name })
		if !kept && w.Made <= c.parting.at {
			c.p.noteMissing("auto-unseal key", w.Name, "was removed there")
		}
	}
	return nil
}

// compareNode reads the two fields that can revoke from the records of package membership.
func compareNode(c *comparison) error {
	ours, theirs, changed := c.bodies()
	if !changed || c.state().Began() == c.backup.State().Began() { // A restore keeps these records.
		return nil
	}
	if site, isBound := strings.CutPrefix(string(c.ref.ID), "#"); isBound {
		usual := c.r.View.RevocationBound()
		if their := siteBound(theirs, usual); their < siteBound(ours, usual) {
			c.p.noteMissing("site", site, "had its bound lowered to %s there", kms.ShortDuration(their))
		}
		return nil
	}
	var our, their level.Node
	if cbor.Unmarshal(ours, &our) == nil && cbor.Unmarshal(theirs, &their) == nil && their.Removed && !our.Removed {
		c.p.noteMissing("node", our.Name, "was removed there")
	}
	return nil
}

func siteBound(body []byte, otherwise time.Duration) time.Duration {
	var bound struct {
		Milliseconds int64 `cbor:"1,keyasint"`
	}
	if cbor.Unmarshal(body, &bound) != nil || bound.Milliseconds == 0 {
		return otherwise
	}
	return time.Duration(bound.Milliseconds) * time.Millisecond
}
