package merge

import (
	"cmp"
	"errors"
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
	if err != nil && !m.selected.secrets[arn] { // Naming the object replaces a record that does not open.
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
	case m.previewed[ref]: // It takes over its name; see heirOf.
		p.noteAdded(whatObject, arn, "comes back")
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
	case isDeleted(now, now.IDs().Object(o.Account, o.ID)), o.Erasure() != 0 && earliest <= now.LogTime():
		p.noteSkipped(whatObject, arn, "was destroyed on purpose"+remedy)
	case earliest+epochStartSlack < deletionsKnownSince(now.State(), fsm.KindObject),
		now.MayHaveForgotten(fsm.KindObject, o.Account, earliest) && earliest <= now.LogTime():
		p.noteStranded(whatObject, arn, "may have been destroyed on purpose since this old backup"+remedy)
	default:
		return false
	}
	return true
}

// compareObject hides what was destroyed there. It follows the name, state and attributes if only the other history
// has changed them, because a client finds its key by these.
func compareObject(c *comparison, ours, theirs *kms.Object) error {
	c.about(whatObject, ours.ARN(c.r.Partition), kms.Scope{Account: ours.Account})
	there := c.describeObject(ours, theirs)
	if there == "" {
		return nil
	}
	heir, ok, err := c.heirOf(ours)
	if err != nil {
		return err
	}
	if heir != nil {
		defer secret.Wipe(heir.Value)
	}
	undo := fmt.Sprintf("'lockstep kmip rename' gives back the name %q, and 'lockstep kmip restore --active' "+
		"makes it Active",
		ours.Attributes.Name)
	switch {
	case !ok:
		c.missing(there + "; its name belongs to " + heir.ID + " there: see 'lockstep kmip rename'")
	case theirs == nil || theirs.Destroyed != 0:
		if c.repeat(there, "is hidden here", "'lockstep kmip restore "+ours.ID+"'") {
			ours.Destroyed = c.r.LogNow()
			ours.Kept = true
			return c.passName(heir)
		}
	case c.r.View.CheckObjectName(theirs) != nil:
		c.missing(there + "; another object has that name here")
	case c.repeatUncontested(there, "is the same here", undo):
		ours.State = theirs.State
		ours.Attributes = theirs.Attributes
		ours.Revocation = theirs.Revocation
		ours.ReplacedBy = theirs.ReplacedBy
		ours.Changed = c.r.LogNow()
		return c.passName(heir)
	}
	return nil
}

// describeObject says what the other history has done to an object, or "" if there is nothing to follow.
func (c *comparison) describeObject(ours, theirs *kms.Object) string {
	switch {
	case ours.Destroyed != 0:
		return ""
	case theirs == nil || theirs.Destroyed != 0:
		if ours.Restored > c.parting.at && (theirs == nil || ours.Restored > theirs.Destroyed) {
			return ""
		}
		return "was destroyed there"
	}
	attributes := theirs.Attributes
	if ours.Attributes.Name == "" && ours.Created > c.parting.at { // The merge that added it has named the clash.
		attributes.Name = ""
	}
	if ours.State == theirs.State && ours.ReplacedBy == theirs.ReplacedBy &&
		reflect.DeepEqual(ours.Attributes, attributes) {
		return ""
	}
	return fmt.Sprintf("was changed there, where it is %s and named %q", theirs.State, theirs.Attributes.Name)
}

// heirOf returns the other object that has ours's name in the backup, if there is one, and whether it can take the name
// here. The name must pass in one transaction: a client that found no object by it in between might make a new key.
func (c *comparison) heirOf(ours *kms.Object) (heir *kms.Object, ok bool, err error) {
	named, err := c.backup.NamedObject(ours.Account, ours.Scope, ours.Attributes.Name)
	if errors.Is(err, catalog.ErrNotFound) || err == nil && named.ID == ours.ID {
		return nil, true, nil
	} else if err != nil {
		return nil, false, err
	}
	ref := c.r.View.IDs().Object(named.Account, named.ID)
	if heir, err = openLive[kms.Object](c.r.View, ref); err != nil {
		return nil, false, err
	}
	if heir == nil {
		heir, err = openLive[kms.Object](c.backup, ref)
		return heir, !c.mayBeErased(c.r.View, &plan{}, named), err
	}
	ok = heir.Attributes.Name == "" && heir.Destroyed == 0
	heir.Attributes.Name = named.Attributes.Name
	return heir, ok, nil
}

// passName stores the result of heirOf. A preview leaves it to planObject to list an object that is added.
func (c *comparison) passName(heir *kms.Object) error {
	if heir == nil {
		return nil
	}
	ref := c.r.View.IDs().Object(heir.Account, heir.ID)
	if c.previewing() {
		c.previewed[ref] = true
	} else if !c.r.View.Has(ref) {
		c.p.noteAdded(whatObject, heir.ARN(c.r.Partition), "comes back")
	}
	return c.p.Put(c.r, ref, heir)
}

// compareCertificates revokes the certificates of a KMIP client that both histories had, and the other has revoked.
func (c *comparison) compareCertificates(ours, theirs *kms.Identity) {
	if ours.KMIP == nil || theirs.KMIP == nil {
		return
	}
	here := "loses it here"
	if len(catalog.CertificatesOnlyIn(theirs, ours)) > 0 {
		here += ", WITHOUT GETTING THE RENEWED ONE"
	}
	ours.KMIP.Certificates = slices.DeleteFunc(ours.KMIP.Certificates, func(one kms.PinnedCertificate) bool {
		return one.Added <= c.parting.at && !slices.ContainsFunc(theirs.KMIP.Certificates, one.Is) &&
			c.repeat(fmt.Sprintf("had its certificate %x revoked there", one.SHA256[:6]), here,
				"'lockstep kmip client renew "+ours.Name+" --out DIR' makes another")
	})
}
