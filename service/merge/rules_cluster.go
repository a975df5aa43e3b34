package merge

import (
	"bytes"
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// Changes that decide whether nodes serve are never applied, because they were chosen for other nodes.

var settingRule = rule{
	about:   named(func(_ string, s *kms.Setting) subject { return subject{what: "setting", name: s.Name} }),
	ignored: "Name Longest Changed",
	empty: func(_ *gate.Request, s subject) any {
		return &kms.Setting{Schema: 1, Name: s.name, Value: kms.Settings[s.name].Default}
	},
	fields: []field{{of: "Value", noun: "value", decide: on(func(d *difference, _, theirs *kms.Setting) {
		d.advice = "To repeat it, run 'lockstep setting put " + theirs.Name + " " + theirs.Value + "'"
		switch theirs.Name {
		case kms.SettingRequireMounts, kms.SettingSiteAwayAfter:
			apply(d)
		case kms.SettingRevocationBound:
			if d.backup.RevocationBound() < d.r.View.RevocationBound() {
				d.missing("was lowered to " + theirs.Value + " there")
			}
		}
	})}},
}

// compareClear compares a record in clear text, if the other history wrote it after the parting.
func (c *comparison) compareClear() {
	ours, _ := c.parting.start.Get(c.ref.Kind, c.ref.ID)
	theirs, _ := c.backup.State().GetAny(c.ref.Kind, c.ref.ID)
	switch {
	case !c.final || theirs.Stamp <= c.parting.at || bytes.Equal(ours.Body, theirs.Body):
	case c.ref.Kind == fsm.KindSealConfig:
		c.compareSealConfig()
	case c.ref.Kind != fsm.KindNode:
		c.p.remind(c.subject, "was changed there")
	case c.parting.start.Began() != c.backup.State().Began(): // A restore keeps these records.
		c.compareNode(ours.Body, theirs.Body)
	}
}

// rekeyedThere reports whether the other history has run a rekey since the parting. Once the rekey's tombstone has
// expired, the evidence is that every account was encrypted again.
func (m *merger) rekeyedThere() (rekeyed bool) {
	if m.parting.changedThere(m.backup.IDs().Rekey()) {
		return true
	}
	if m.parting.mayHaveForgotten(fsm.KindRekey) {
		m.backup.State().Ascend(fsm.KindAccount, "", func(id fsm.ID, r fsm.Record) bool {
			rekeyed = r.Term > 1 && m.parting.changedThere(fsm.Ref{Kind: fsm.KindAccount, ID: id})
			return rekeyed
		})
	}
	return rekeyed
}

func (c *comparison) compareSealConfig() {
	ours, errOurs := c.r.View.SealConfig()
	theirs, errTheirs := c.backup.SealConfig()
	if !c.check(cmp.Or(errOurs, errTheirs)) {
		return
	}
	if ours.SetID != theirs.SetID && c.rekeyedThere() {
		c.report(subject{what: "key shares", name: "of the cluster"},
			"were replaced there: rekey, unless you have already done so")
	}
	for _, w := range slices.Concat(ours.Wrappers, theirs.Wrappers) {
		is := func(other seal.Wrapper) bool { return other.Name == w.Name }
		switch s := (subject{what: "auto-unseal key", name: w.Name}); {
		case w.Made <= c.parting.at && !slices.ContainsFunc(theirs.Wrappers, is):
			c.report(s, "was removed there")
		case w.Made > c.parting.at && !slices.ContainsFunc(ours.Wrappers, is):
			c.p.remind(s, "was added there. To repeat that, run 'lockstep operator auto-unseal add'")
		}
	}
}

// compareNode reads the bounds of sites and the removals from the records of package membership. The failover has
// decided on the votes, and package rejoin accounts for new members.
func (c *comparison) compareNode(ours, theirs []byte) {
	if site, isBound := strings.CutPrefix(string(c.ref.ID), fsm.SiteBoundPrefix); isBound {
		s := subject{what: "site", name: site}
		usual := c.r.View.RevocationBound()
		switch our, their := siteBound(ours, usual), siteBound(theirs, usual); {
		case their < our:
			c.report(s, "had its revocation bound lowered to "+kms.ShortDuration(their)+" there")
		case their > our && site != "":
			c.p.remind(s, "had its revocation bound raised to "+kms.ShortDuration(their)+" there")
		}
		return
	}
	var our, their level.Node
	if cbor.Unmarshal(ours, &our) == nil && cbor.Unmarshal(theirs, &their) == nil && their.Removed && !our.Removed {
		c.report(subject{what: "node", name: our.Name}, "was removed there")
	}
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
