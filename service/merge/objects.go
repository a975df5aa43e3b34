package merge

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

const whatObject = "KMIP object"

// objectSteps returns a step for each KMIP object that differs in the backup, and the accounts that own them.
func (m *merger) objectSteps(now *catalog.View) (steps []step, accounts []string) {
	forEachRecord(m.backup, fsm.KindObject, now, func(o *kms.Object) {
		secret.Wipe(o.Value)
		if arn := o.ARN(m.request.Partition); m.selected.selectsAll() || m.selected.secrets[arn] {
			ref := now.IDs().Object(o.Account, o.ID)
			steps = append(steps, func(r *gate.Request) (*plan, error) { return m.planObject(r, ref, arn) })
			accounts = append(accounts, o.Account)
		}
	})
	return steps, accounts
}

// planObject plans to add an object that the cluster lacks. A value never changes, so one that both have needs nothing.
func (m *merger) planObject(r *gate.Request, ref fsm.Ref, arn string) (*plan, error) {
	p := &plan{Change: gate.Change{Event: "object.merged"}}
	o, err := openLive[kms.Object](m.backup, ref)
	if err != nil {
		return m.skipUnreadable(p, whatObject, arn, err)
	}
	defer secret.Wipe(o.Value)
	ours, err := openLive[kms.Object](r.View, ref)
	if err != nil {
		return m.skipUnreadable(p, whatObject, arn, err)
	}
	if ours != nil {
		secret.Wipe(ours.Value)
		if ours.Destroyed != 0 && o.Destroyed == 0 {
			p.noteSkipped(whatObject, arn, "is destroyed here: 'lockstep kmip restore %s' brings it back", o.ID)
		}
		return p, nil
	}
	if !m.selected.secrets[arn] && m.mayBeErased(r.View, p, o) {
		return p, nil
	}
	switch err := r.View.CheckObjectName(o); {
	case kms.CodeOf(err) == kms.CodeAlreadyExists:
		p.noteAdded(whatObject, arn, "comes back without its name %q, which another object has: see "+
			"'lockstep kmip rename'", o.Attributes.Name)
		o.Attributes.Name = ""
	case err != nil:
		return m.skipUnreadable(p, whatObject, arn, err)
	case o.Destroyed != 0:
		o.Destroyed = r.LogNow() // The cluster has seen nothing of the waiting period.
		p.noteAdded(whatObject, arn, "comes back as destroyed, which 'lockstep kmip restore %s' undoes", o.ID)
	default:
		p.noteAdded(whatObject, arn, "comes back")
	}
	return p, p.Put(r, ref, o)
}

// mayBeErased reports whether the cluster may lack an object because a client destroyed it, and notes that in p.
func (m *merger) mayBeErased(now *catalog.View, p *plan, o *kms.Object) bool {
	const remedy = "; name it (--secret) to bring it back"
	arn := o.ARN(m.request.Partition)
	earliest := cmp.Or(o.Erasure(), m.backup.LogTime()+kms.ObjectWait.Milliseconds())
	switch {
	case isDeleted(now, now.IDs().Object(o.Account, o.ID)), o.Destroyed != 0 && earliest <= now.LogTime():
		p.noteSkipped(whatObject, arn, "was destroyed on purpose"+remedy)
	case earliest+epochStartSlack < deletionsKnownSince(now.State(), fsm.KindObject),
		now.MayHaveForgotten(fsm.KindObject, o.Account, earliest) && earliest <= now.LogTime():
		p.noteStranded(whatObject, arn, "may have been destroyed on purpose since this old backup"+remedy)
	default:
		return false
	}
	return true
}

// compareObject repeats a destruction, and follows the name, state and attributes if only the other history has changed
// them. A client finds its key by these, and ReKey there has moved the name to an object that the merge is to add.
func compareObject(c *comparison, ours, theirs *kms.Object) error {
	c.about(whatObject, ours.ARN(c.r.Partition), kms.Scope{Account: ours.Account})
	if ours.Destroyed != 0 {
		return nil
	}
	if theirs == nil || theirs.Destroyed != 0 {
		undone := ours.Restored > c.parting.at && (theirs == nil || ours.Restored > theirs.Destroyed)
		if !undone && c.repeat("was destroyed there", "is destroyed here", "'lockstep kmip restore "+ours.ID+"'") {
			ours.Destroyed = c.r.LogNow()
		}
		return nil
	}
	if ours.State == theirs.State && reflect.DeepEqual(ours.Attributes, theirs.Attributes) {
		return nil
	}
	there := fmt.Sprintf("was changed there, where it is %s and named %q", theirs.State, theirs.Attributes.Name)
	undo := fmt.Sprintf("'lockstep kmip rename' gives back the name %q; every state can be fetched",
		ours.Attributes.Name)
	if c.r.View.CheckObjectName(theirs) != nil {
		c.missing(there + "; another object has that name here")
	} else if c.repeatUncontested(there, "is the same here", undo) {
		ours.State = theirs.State
		ours.Attributes = theirs.Attributes
		ours.Revocation = theirs.Revocation
		ours.ReplacedBy = theirs.ReplacedBy
		ours.Changed = c.r.LogNow()
	}
	return nil
}

// compareCertificates revokes the certificates of a KMIP client that both histories had, and the other has revoked.
func (c *comparison) compareCertificates(ours, theirs *kms.Identity) {
	if ours.KMIP == nil || theirs.KMIP == nil {
		return
	}
	ours.KMIP.Certificates = slices.DeleteFunc(ours.KMIP.Certificates, func(one kms.PinnedCertificate) bool {
		return one.Added <= c.parting.at && !slices.ContainsFunc(theirs.KMIP.Certificates, one.Is) &&
			c.repeat(fmt.Sprintf("had its certificate %x revoked there", one.SHA256[:8]), "loses it here",
				"'lockstep kmip client renew "+ours.Name+" --out DIR' makes another")
	})
}
