package merge

import (
	"cmp"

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
		defer secret.Wipe(o.Value)
		arn := o.ARN(m.request.Partition)
		if m.selected.selectsAll() && !m.isObjectAhead(o) || m.selected.secrets[arn] {
			ref := now.IDs().Object(o.Account, o.ID)
			steps = append(steps, func(r *gate.Request) (*plan, error) { return m.planObject(r, ref, arn) })
			accounts = append(accounts, o.Account)
		}
	})
	return steps, accounts
}

// planObject plans to add an object that the cluster lacks. It never replaces a value that can be read.
func (m *merger) planObject(r *gate.Request, ref fsm.Ref, arn string) (*plan, error) {
	p := &plan{Change: gate.Change{Event: "object.merged"}}
	o, err := openLive[kms.Object](m.backup, ref)
	if err != nil {
		return m.skipUnreadable(p, whatObject, arn, err)
	}
	defer secret.Wipe(o.Value)
	ours, err := current[kms.Object](m, r, ref)
	if err != nil && !m.selected.secrets[arn] { // Naming the object replaces a record that does not open.
		return m.skipUnreadable(p, whatObject, arn, err)
	}
	if ours != nil {
		defer secret.Wipe(ours.Value)
		if !secret.Equal(ours.Value, o.Value) {
			p.noteStranded(whatObject, arn, "has another value here, which was imported with the same ID %q",
				o.ImportedID)
		} else if ours.Destroyed != 0 && o.Destroyed == 0 {
			p.noteSkipped(whatObject, arn, "is destroyed here: 'lockstep kmip restore %s' restores it", o.ID)
		}
		return p, nil
	}
	if !m.selected.secrets[arn] && m.mayBeErased(r.View, p, o) {
		return p, nil
	}
	switch err := r.View.CheckObjectName(o); {
	case kms.CodeOf(err) == kms.CodeAlreadyExists:
		p.noteAdded(whatObject, arn,
			"is restored without its name %q, which another object uses: see 'lockstep kmip rename'", o.Attributes.Name)
		o.Attributes.Name = ""
	case err != nil:
		return m.skipUnreadable(p, whatObject, arn, err)
	case o.Destroyed != 0:
		o.Destroyed = r.LogNow() // The cluster has seen nothing of the waiting period.
		p.noteAdded(whatObject, arn, "is recovered in the destroyed state; to use it, run 'lockstep kmip restore %s'",
			o.ID)
	default:
		p.noteAdded(whatObject, arn, "is restored")
	}
	return p, p.Put(r, ref, o)
}

// mayBeErased reports whether the cluster may lack an object because a client destroyed it, and notes that in p.
func (m *merger) mayBeErased(now *catalog.View, p *plan, o *kms.Object) bool {
	const remedy = "; to recover it, merge it with --secret"
	arn := o.ARN(m.request.Partition)
	earliest := cmp.Or(o.Erasure(), m.backup.LogTime()+kms.ObjectWait.Milliseconds())
	approvers := fsm.Ref{Kind: fsm.KindApprovers, ID: fsm.ApproversID}
	held := now.Has(approvers) || m.backup.Has(approvers) // The erasure may never have been approved.
	switch {
	case isDeleted(now, now.IDs().Object(o.Account, o.ID)), o.Erasure() != 0 && earliest <= now.LogTime() && !held:
		p.noteSkipped(whatObject, arn, "was destroyed on purpose"+remedy)
	case earliest+epochStartSlack < deletionsKnownSince(now.State(), fsm.KindObject),
		now.MayHaveForgotten(fsm.KindObject, o.Account, earliest) && earliest <= now.LogTime():
		p.noteStranded(whatObject, arn, "may have been destroyed on purpose since this old backup"+remedy)
	case m.mayBeUndoneBeside(now.IDs().Object(o.Account, o.ID)) && earliest <= now.LogTime():
		p.noteStranded(whatObject, arn, destroyedBeside+remedy)
	default:
		return false
	}
	return true
}
