package merge

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

const (
	// deletedPolicy names the inline policy that stands for the deletion of a user or role.
	deletedPolicy = "deleted-at-other-site"
	// copiedDenies begins the name of an inline policy with the Deny statements of a policy or group gained there.
	copiedDenies = "denies-of-"
	// maxPolicyVersions is IAM's limit on the versions of a managed policy.
	maxPolicyVersions = 5
)

func ofAccount(what, name, account string) subject {
	return subject{what, name, kms.Scope{Account: account}}
}

var accountRule = rule{
	about:   named(func(_ string, a *kms.Account) subject { return ofAccount("account", a.ID, a.ID) }),
	ignored: "ID Created",
	added:   ask,
	fields: []field{
		{of: "Name", noun: "name"},
		{of: "Alias", noun: "alias", decide: apply},
		{of: "Suspended", noun: "suspended", toggle: true, decide: on(decideAccountSuspension)},
		{of: "Disabled", noun: "suspended", toggle: true, decide: on(decideAccountSuspension)},
	},
}

var identityRule = rule{
	about: named(func(partition string, i *kms.Identity) subject {
		nouns := map[string]string{kms.TypeRoot: "root", kms.TypeUser: "user", kms.TypeGroup: "group",
			kms.TypeRole: "role"}
		return ofAccount(nouns[i.Type], i.ARN(partition), i.Account)
	}),
	ignored: "Account ID Type Created Name Changed Predecessor StrictTags",
	added:   ask,
	deleted: on(deleteIdentity),
	namesakes: func(ours, theirs any) bool {
		return ours.(*kms.Identity).Type != kms.TypeGroup && ours.(*kms.Identity).ID != theirs.(*kms.Identity).ID
	},
	fields: []field{
		{of: "Path", noun: "path", secret: true}, // The ARN shows it.
		descriptionField, tagsField, inlineField, attachedField, suspendedField,
		{of: "Groups", noun: "group", part: "group", decide: decideSource(groupDocuments)},
		{of: "Boundary", noun: "permissions boundary", part: "boundary", decide: on(decideBoundary)},
		policyField(field{of: "Trust", noun: "trust policy", part: "trust"}, policy.TrustPolicy,
			func(i *kms.Identity) map[string]string { return map[string]string{"": i.Trust} },
			func(i *kms.Identity, _, text string) { i.Trust = text }),
		bindingsField,
		{of: "ClaimTags", noun: "claim tag", decide: askAndWarn},
		{of: "MaxSession", noun: "maximum session seconds", decide: on(decideMaxSession)},
		{of: "Logins", noun: "Vault login configuration", decide: askAndWarn,
			values: reading(func(i *kms.Identity) any { return i.LoginSettings() })},
		{of: "Generation ValidFrom", noun: "session revocation", secret: true, decide: on(decideSessions)},
		{of: "KMIP", noun: "KMIP certificate", values: listing(listCertificates), copy: copying(copyCertificate),
			decide: on(decideCertificate), together: true},
	},
}

var attachedField = field{of: "Attached", noun: "policy", part: "policy", decide: decideSource(policyDocuments)}

var inlineField = policyField(field{of: "Inline", noun: "inline policy", part: "inline",
	decide: func(d *difference) { d.irrelevant = strings.HasPrefix(d.key, copiedDenies) && d.value(d.theirs) == nil },
}, policy.IdentityPolicy,
	func(i *kms.Identity) map[string]string { return i.Inline }, putInline)

func putInline(i *kms.Identity, name, text string) {
	if i.Inline == nil {
		i.Inline = map[string]string{}
	}
	if i.Inline[name] = text; text == "" || text == allowNothing {
		delete(i.Inline, name)
	}
}

func deleteIdentity(d *difference, ours, _ *kms.Identity) {
	switch {
	case d.unsure:
		d.missing(deletedThere + ", unless that was a different identity with the same name")
	case ours.Type != kms.TypeGroup:
		d.lockOut(ours)
		if ours.Inline[deletedPolicy] == denyAll {
			d.text += ", where it is denied everything"
			d.advice = "To delete it, first remove its credentials, groups and policies, and " + deletedPolicy + " last"
		}
	default: // A Deny would also take from the members what they have from elsewhere.
		d.clear(inlineField, attachedField)
	}
}

// lockOut denies everything to a user or role that was deleted there.
func (c *comparison) lockOut(ours *kms.Identity) {
	undo := "delete its inline policy " + deletedPolicy
	if ours.Type == kms.TypeRole {
		undo += ", and put the trust policy " + oneLine(ours.Trust)
	}
	if ours.Inline[deletedPolicy] == denyAll || !c.repeat(deletedThere, "is denied everything here", undo) {
		return
	}
	putInline(ours, deletedPolicy, denyAll)
	if ours.Type == kms.TypeRole {
		ours.Trust = trustNobody
	}
}

// documentsOf returns the policy documents that an identity gets from a managed policy or a group.
type documentsOf func(v *catalog.View, account, source string) ([]string, error)

func policyDocuments(v *catalog.View, account, arn string) ([]string, error) {
	p, err := v.PolicyByARN(account, arn)
	if err != nil {
		return nil, err
	}
	return []string{p.ManagedPolicy.Document()}, nil
}

func groupDocuments(v *catalog.View, account, name string) (all []string, err error) {
	g, err := v.Identity(account, kms.IdentityKey(kms.TypeGroup, name))
	if err != nil {
		return nil, err
	}
	for _, arn := range g.Attached {
		one, err := policyDocuments(v, account, arn)
		if err != nil {
			return nil, err
		}
		all = append(all, one...)
	}
	return append(all, slices.Sorted(maps.Values(g.Inline))...), nil
}

// decideSource decides on a source of permissions, a managed policy or a group, that an identity has gained or lost in
// the other history. A merge may take access away but never give it, so the source's statements decide:
//
//	gained, with denials      the denials are copied into an inline policy; the rest is left to the operator
//	gained, without denials   left to the operator
//	lost, without denials     removed here too
//	lost, allows and denies   reported as a missing revocation, because removing it would lift the denials
//	lost, only denies         left to the operator
func decideSource(read documentsOf) func(*difference) {
	return on(func(d *difference, ours, _ *kms.Identity) {
		ask(d)
		gained := d.value(d.ours) == nil
		from := d.r.View
		if gained {
			from = d.backup
		}
		documents, err := read(from, ours.Account, d.key)
		if !d.check(err) {
			return
		}
		there := "lacks the " + d.label() + " there"
		switch allows, denies := byEffect(documents...); {
		case gained && len(denies) > 0:
			name := fmt.Sprintf(copiedDenies+"%s-%.100s", d.field.noun, path.Base(d.key))
			theirs := document{currentVersion, denies}.String()
			if text, ok := d.narrow(policy.IdentityPolicy, ours.Inline[name], theirs, name); ok {
				putInline(ours, name, text)
			}
		case gained:
		case len(denies) == 0:
			d.revoke(there, "loses it here", "give it that "+d.field.noun+" again")
		case len(allows) > 0:
			d.missing(there + couldWiden)
		}
	})
}

func decideBoundary(d *difference, ours, theirs *kms.Identity) {
	if ask(d); theirs.Boundary == "" {
		return
	}
	there := "has the permissions boundary " + theirs.Boundary + " there"
	switch _, err := d.r.View.PolicyByARN(ours.Account, theirs.Boundary); {
	case err != nil:
		d.missing(there + ", which does not exist here")
	case ours.Boundary != "":
		d.missing(there + couldWiden)
	default:
		d.revoke(there, "gets it here", "delete its boundary")
	}
}

func decideMaxSession(d *difference, ours, theirs *kms.Identity) {
	if ask(d); theirs.MaxSession < ours.MaxSession {
		d.revoke("has a shorter maximum session duration there", "gets it here",
			fmt.Sprintf("set its maximum session duration to %d seconds", ours.MaxSession))
	}
}

func decideSessions(d *difference, ours, theirs *kms.Identity) {
	d.text = "had its sessions revoked there"
	if theirs.Generation <= ours.Generation && theirs.ValidFrom <= ours.ValidFrom ||
		d.repeat(d.text, "has them revoked here", "assume it again") {
		ours.Generation = max(ours.Generation, theirs.Generation)
		ours.ValidFrom = max(ours.ValidFrom, theirs.ValidFrom)
		ignore(d)
	}
}

func certificateKey(c kms.PinnedCertificate) string { return hex.EncodeToString(c.SHA256[:]) }

func listCertificates(i *kms.Identity, into map[string]any) {
	if i.KMIP != nil {
		for _, c := range i.KMIP.Certificates {
			into[certificateKey(c)] = phrase("valid for the scope " + i.KMIP.Scope)
		}
	}
}

func copyCertificate(to, from *kms.Identity, key string) {
	is := func(c kms.PinnedCertificate) bool { return certificateKey(c) == key }
	if to.KMIP == nil {
		to.KMIP = &kms.KMIPClient{Scope: from.KMIP.Scope}
	}
	to.KMIP.Certificates = slices.DeleteFunc(to.KMIP.Certificates, is)
	if at := slices.IndexFunc(from.KMIP.Certificates, is); at >= 0 {
		to.KMIP.Certificates = append(to.KMIP.Certificates, from.KMIP.Certificates[at])
	}
}

// decideCertificate needs no ancestor, because a certificate's date shows whether both histories had it.
func decideCertificate(d *difference, ours, theirs *kms.Identity) {
	if ours.KMIP == nil || theirs.KMIP == nil {
		return
	}
	all := slices.Concat(ours.KMIP.Certificates, theirs.KMIP.Certificates)
	one := all[slices.IndexFunc(all, func(c kms.PinnedCertificate) bool { return certificateKey(c) == d.key })]
	gained := d.value(ours) == nil
	d.irrelevant = d.unsure && gained == (one.Added <= d.parting.at)
	d.unsure = false
	switch {
	case d.irrelevant:
	case gained:
		ask(d)
	default:
		here := "loses it here"
		if len(catalog.CertificatesOnlyIn(theirs, ours)) > 0 {
			here += ", WITHOUT GETTING THE RENEWED ONE"
		}
		d.revoke(fmt.Sprintf("had its certificate %.12s revoked there", d.key), here,
			"'lockstep kmip client renew "+ours.Name+" --out DIR' issues a new one")
		renewed := func(c kms.PinnedCertificate) bool { return c.Added > d.parting.at }
		if d.edits && len(theirs.KMIP.Certificates) == 0 && slices.IndexFunc(ours.KMIP.Certificates, renewed) == 0 {
			d.p.remind(d.subject, "had all its KMIP certificates revoked there, but has a new one here. To revoke "+
				"that too, run 'lockstep kmip client revoke "+ours.Name+"'")
		}
	}
}

var managedPolicyRule = rule{
	about: named(func(partition string, p *kms.ManagedPolicy) subject {
		return ofAccount("policy", p.ARN(partition), p.Account)
	}),
	ignored: "Account ID Name Created Updated Last",
	added:   ask,
	deleted: func(d *difference) { d.clear(defaultVersionField) },
	fields: []field{
		{of: "Path", noun: "path", secret: true},
		descriptionField, tagsField, defaultVersionField,
		{of: "Versions", noun: "version", secret: true, values: listing(listVersions), decide: on(decideVersion)},
	},
}

// defaultVersionField changes a managed policy by a new version, so that the former one stays at hand.
var defaultVersionField = policyField(field{of: "Default", noun: "document"}, policy.IdentityPolicy,
	func(p *kms.ManagedPolicy) map[string]string { return map[string]string{"": p.Document()} },
	func(p *kms.ManagedPolicy, _, text string) {
		if v := versionWith(p, versionKey(text)); v != nil {
			p.Default = v.Number
		} else if addVersion(p, kms.PolicyVersion{Document: text, Created: p.Updated}) {
			p.Default = p.Last
		}
	})

// versionKey identifies a version by its document, because both histories use the same numbers.
func versionKey(text string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(text))) }

func listVersions(p *kms.ManagedPolicy, into map[string]any) {
	for _, v := range p.Versions {
		count, _ := into[versionKey(v.Document)].(int)
		into[versionKey(v.Document)] = count + 1
	}
}

func versionWith(p *kms.ManagedPolicy, key string) *kms.PolicyVersion {
	for i, v := range slices.Backward(p.Versions) {
		if versionKey(v.Document) == key {
			return &p.Versions[i]
		}
	}
	return nil
}

func addVersion(p *kms.ManagedPolicy, v kms.PolicyVersion) bool {
	if len(p.Versions) >= maxPolicyVersions {
		return false
	}
	p.Last = max(p.Last+1, v.Number)
	v.Number = p.Last
	p.Versions = append(p.Versions, v)
	return true
}

func decideVersion(d *difference, ours, theirs *kms.ManagedPolicy) {
	here, _ := d.value(ours).(int)
	if there, _ := d.value(theirs).(int); here > there {
		number := versionWith(ours, d.key).Number
		d.text = fmt.Sprintf("has a version v%d that does not exist there", number)
		// Numbers are not reused, so a version was deleted there only if its number is a gap there.
		d.irrelevant = d.unsure && !d.continuesMerged() && (number > theirs.Last ||
			slices.ContainsFunc(theirs.Versions, func(v kms.PolicyVersion) bool { return v.Number == number }))
		return
	}
	v := *versionWith(theirs, d.key)
	d.text = fmt.Sprintf("has a version v%d only there: %s", v.Number, oneLine(v.Document))
	if v.Number == theirs.Default && here == 0 {
		ignore(d) // It is the policy's document.
	} else if d.edits && d.onlyThere() && !d.isSuperseded() && addVersion(ours, v) {
		d.p.noteAdded(d.what, d.name, "gets the version v%d from there as v%d", v.Number, ours.Last)
	}
}
