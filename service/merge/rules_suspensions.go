package merge

import (
	"cmp"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

const (
	suspendedThere = "was suspended there"
	resumedThere   = "is not suspended there"
	resumeCommand  = "'lockstep access resume'"
)

// A user or role is suspended in two records, so only ResumeAccess ends that, and no open item can be accepted.
var suspendedField = field{of: "Disabled", noun: "suspended", toggle: true,
	decide: on(func(d *difference, ours, _ *kms.Identity) {
		if ours.Disabled {
			d.text, d.advice = resumedThere, "If it should have access, run "+resumeCommand
			return
		}
		d.text = suspendedThere
		ours.Disabled = d.repeat(d.text, "is suspended here", resumeCommand)
	})}

var suspensionRule = rule{
	about: named(func(_ string, s *kms.Suspension) subject {
		return ofAccount("identity", catalog.SuspendedName(s), s.Account)
	}),
	ignored: "Account Issuer Name FirstID LastID",
	added: on(func(d *difference, _, theirs *kms.Suspension) {
		if d.repeatSuspension(theirs) {
			d.ours = theirs
		}
	}),
	deleted: on(func(d *difference, ours, _ *kms.Suspension) { d.noteResumed(ours) }),
	fields:  []field{{of: "Generation Since", noun: "suspension", secret: true, decide: on(decideSuspension)}},
}

func decideSuspension(d *difference, ours, theirs *kms.Suspension) {
	later := theirs.Generation > ours.Generation
	if later || theirs.Since != 0 && ours.Since == 0 {
		if !d.repeatSuspension(theirs) {
			return
		}
		// If either side remains suspended, a third generation ends the sessions of both.
		if ours.Generation = max(ours.Generation, theirs.Generation); !later || ours.Since != 0 {
			ours.Generation++
		}
		ours.Since = cmp.Or(ours.Since, theirs.Since)
		ours.FirstID = cmp.Or(ours.FirstID, theirs.FirstID)
		ours.LastID = cmp.Or(ours.LastID, theirs.LastID)
	}
	if ignore(d); theirs.Since == 0 {
		d.noteResumed(ours)
	}
}

func (d *difference) repeatSuspension(theirs *kms.Suspension) bool {
	d.text = suspendedThere
	if theirs.Since == 0 && theirs.Issuer == "" { // The record does not say which.
		d.text = "was deleted or suspended there"
	} else if theirs.Issuer != "" && theirs.Name == "" {
		d.text = "lost that provider there"
	}
	if theirs.Since == 0 || theirs.Issuer == "" {
		return d.repeat(d.text, "loses its sessions here", "log in again")
	}
	return d.repeat(d.text, "is suspended here", resumeCommand)
}

// noteResumed opens an item for a federated identity. For a user or role, suspendedField does.
func (d *difference) noteResumed(ours *kms.Suspension) {
	d.irrelevant = ours.Since == 0 || ours.Issuer == ""
	d.text, d.advice = resumedThere, "If it should have access, run "+resumeCommand
}

// decideAccountSuspension decides on either field that can hold the suspension of an account.
func decideAccountSuspension(d *difference, ours, theirs *kms.Account) {
	resume := "'lockstep account resume " + ours.ID + "'"
	switch {
	case ours.Stopped() == theirs.Stopped():
		ignore(d)
	case ours.Stopped():
		d.text, d.advice = resumedThere, "If it should have access, run "+resume
		ask(d)
	default:
		d.text = suspendedThere
		if d.repeat(d.text, "is suspended here", resume) {
			d.field.assign(ours, theirs, d.key)
		}
	}
}
