package merge

import (
	"slices"

	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/keys"
)

// carryBindings updates the bindings of a record whose policy has changed from one text to another. An ARN that the
// record had keeps its binding, and a new one takes that of the other history. So a merge binds no Allow to a namesake.
func carryBindings(kind policy.Kind, to, from any, oldText, text string) {
	if kind == policy.IdentityPolicy {
		return
	}
	if role, ok := to.(*kms.Identity); ok {
		role.StrictTags = role.StrictTags || from.(*kms.Identity).StrictTags
	}

	ours := gate.FieldOf[map[string]string](to, "Bindings")
	theirs := gate.FieldOf[map[string]string](from, "Bindings")
	if len(ours)+len(theirs) == 0 { // The level may not have the field.
		return
	}

	had := allowedIn(kind, oldText)
	all := map[string]string{}
	for _, arn := range allowedIn(kind, text) {
		all[arn] = theirs[arn]
		if slices.Contains(had, arn) {
			all[arn] = ours[arn]
		}
	}
	setBindings(to, all)
}

func allowedIn(kind policy.Kind, text string) []string {
	d, err := policy.Parse(kind, text)
	if err != nil {
		return nil
	}
	return d.AllowedIdentities()
}

// bindingIn returns the binding of an ARN in a key policy, trust policy or grant, if that allows the ARN anything.
func bindingIn(body any, arn string) (b policy.Binding, allowed bool) {
	var d *catalog.Document
	switch body := body.(type) {
	case *kms.Grant:
		return policy.Binding(body.Bindings[arn]), true
	case *kms.Policy:
		d = catalog.KeyDocument(body)
	case *kms.Identity:
		d = catalog.TrustDocument(body)
	}
	if d.Policy() == nil {
		return "", false
	}
	return d.Binding(arn), slices.Contains(d.Policy().AllowedIdentities(), arn)
}

func setBindings(body any, all map[string]string) {
	if p, ok := body.(*kms.Policy); ok {
		p.Bindings = all
	} else {
		body.(*kms.Identity).Bindings = all
	}
}

// bindingsField offers a policy or grant that was written again there for a new holder of a name. Every other
// difference comes with the policy's text, or changes nothing.
var bindingsField = field{of: "Bindings", noun: "holder of", secret: true, decide: func(d *difference) {
	holder, exists := catalog.HolderOf(d.backup, d.key)
	ours, namedHere := bindingIn(d.ours, d.key)
	theirs, namedThere := bindingIn(d.theirs, d.key)
	if !exists || !namedHere || !namedThere || ours.Admits(holder) || !theirs.Admits(holder) {
		ignore(d)
		return
	}

	ask(d)
	d.text = "allows " + d.key + " with the ID " + holder.ID + " there, and an earlier identity of that name here"
	d.advice = "If it should have access, write the policy or grant again"
}}

// noteIfLocked names a key from the backup whose policy lets no identity of the cluster manage it.
func (m *merger) noteIfLocked(r *gate.Request, p *plan, k *kms.Key) {
	stored, _ := openLive[kms.Policy](m.backup, r.View.IDs().Policy(k.Scope, k.ID)) // It has just been copied.
	if stored != nil && keys.IsLocked(r, k, stored) {
		p.remind(keySubject(r.Partition, k.Scope, k.ID), "has a policy that lets nobody here manage it, even an "+
			"identity that is created again. Unless another item restores that identity, run 'lockstep operator "+
			"reset-key-policy "+k.ID+"'")
	}
}
