package merge

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// maxTags is the most tags that a resource can have.
const maxTags = 50

var descriptionField = field{of: "Description", noun: "description", decide: apply}

// A tag is a permission if a policy, the Vault API or the console relies on it.
var tagsField = field{of: "Tags", noun: "tag", decide: func(d *difference) {
	condition := "tag/" + d.key
	names := sortedKeys(d.field.valuesOf(d.ours))
	sameName := func(name string) bool { return strings.EqualFold(name, d.key) }
	switch here := d.value(d.ours); {
	case here == nil && (len(names) >= maxTags || slices.ContainsFunc(names, sameName)):
		d.advice = "Remove another tag to add it"
	case d.refusesBy(condition):
		askAndWarn(d)
	case d.value(d.theirs) == nil && d.key != kms.TagDerived:
		d.revoke("lacks the tag "+d.key+" there", "loses it here", fmt.Sprintf("add the tag %s=%s", d.key, here))
	case !d.reliesOn(condition) && !strings.HasPrefix(d.key, "vault:") && d.key != kms.ConsoleTag:
		apply(d)
	case here != nil:
		askAndWarn(d)
	default:
		ask(d)
	}
}}

func date(ms int64) any {
	if ms == 0 {
		return nil
	}
	return phrase(kms.Time(ms).Format(time.RFC3339))
}

func keySubject(partition string, s kms.Scope, id string) subject {
	return subject{"key", kms.ARN(partition, s, "key/"+id), s}
}

var keyRule = rule{
	about:   named(func(partition string, k *kms.Key) subject { return keySubject(partition, k.Scope, k.ID) }),
	ignored: "Scope ID Created DefaultPolicy OnDemand Destroying Merged Pinned",
	ended:   func(_ *gate.Request, body any) bool { return isPending(body.(*kms.Key)) },
	added:   leftInSource("--key"),
	deleted: on(decideKeyState),
	fields: []field{
		descriptionField, tagsField,
		{of: "State", noun: "state", toggle: true, decide: on(decideKeyState), values: reading(func(k *kms.Key) any {
			if isPending(k) {
				return phrase(kms.StatePendingDeletion)
			}
			return phrase(k.State)
		})},
		{of: "Deletion Window", noun: "deletion date",
			values: reading(func(k *kms.Key) any { return date(k.Deletion) }),
			decide: on(func(d *difference, ours, theirs *kms.Key) {
				if ours.Deletion != 0 && ours.Deletion < theirs.Deletion && !ours.Destroying {
					protect(d)
				}
				// The state stands for a new or cancelled deletion.
				d.irrelevant = ours.Deletion == 0 || theirs.Deletion == 0 || !d.onlyThere()
			})},
		rejectionField(func(k *kms.Key) (**kms.DeletionNote, int64) { return &k.Note, k.Deletion }),
		{of: "Rotation", noun: "automatic rotation", values: reading(rotationOf),
			decide: on(func(d *difference, ours, theirs *kms.Key) {
				if ours.Replica() == theirs.Replica() {
					apply(d)
				}
			})},
		{of: "MultiRegion", noun: "primary region", values: reading(func(k *kms.Key) any {
			return cmp.Or(k.MultiRegion, &kms.MultiRegion{}).Primary
		})},
		{of: "MinDecryption", noun: "min_decryption_version", decide: on(decideRetirement)},
		{of: "MinEncryption", noun: "min_encryption_version", decide: decideMinimum},
		{of: "Transit", noun: "keeping its own minimum versions in a migration", decide: apply,
			values: reading(func(k *kms.Key) any { return k.Transit != nil && k.Transit.OwnMinimums })},
		{of: "Materials Announced", noun: "imported material", values: listing(listImports),
			copy: copying(copyImport), decide: on(decideImport)},
	},
}

// rejectionField takes over an approver's rejection of a deletion that both histories have. The function returns a
// body's note, and the date of its deletion.
func rejectionField[T any](of func(*T) (**kms.DeletionNote, int64)) field {
	rejection := func(body *T) string {
		note, _ := of(body)
		return (*note).Rejection()
	}
	return field{of: "Note", noun: "approver who rejected the deletion",
		values: reading(func(body *T) any { return rejection(body) }),
		copy: copying(func(to, from *T, _ string) {
			if note, due := of(to); due != 0 && rejection(from) != "" {
				*note = (*note).WithRejection(rejection(from))
			}
		}),
		decide: on(func(d *difference, ours, theirs *T) {
			_, due := of(ours)
			_, theirDue := of(theirs)
			replaced := false // The rejected deletion was cancelled here, and this is another.
			if base, known := d.base.(*T); known && due != theirDue {
				_, baseDue := of(base)
				replaced = baseDue != 0 && baseDue != due
			}
			if d.irrelevant = due == 0 || replaced || rejection(ours) != "" || rejection(theirs) == ""; !d.irrelevant {
				protect(d)
			}
		})}
}

// leftInSource decides on a key, secret or KMIP object that its own step has not added.
func leftInSource(flag string) func(*difference) {
	return func(d *difference) {
		d.advice = "To bring it back, merge the old data directory with 'lockstep operator snapshot merge DIR " +
			flag + " NAME' before the node removes that directory"
	}
}

func isPending(k *kms.Key) bool {
	return k.State == kms.StatePendingDeletion || k.State == kms.StatePendingReplicaDeletion
}

// hasNewMaterial reports whether two bodies are keys, and the second has a version that the first lacks.
func hasNewMaterial(base, theirs any) bool {
	k, ok := base.(*kms.Key)
	return ok && len(theirs.(*kms.Key).AllMaterials()) > len(k.AllMaterials())
}

func decideKeyState(d *difference, ours, theirs *kms.Key) {
	renewed := func(our kms.Material) bool {
		lost := func(their kms.Material) bool { return their.ID == our.ID && their.Missing }
		if base, ok := d.base.(*kms.Key); ok {
			if was := importOf(base, our.ID); was != nil && (was.Expires == 0 || was.Expires > d.backup.LogTime()) {
				return false // It cannot have expired there.
			}
		}
		return !our.Missing && our.Created > d.parting.at && slices.ContainsFunc(theirs.Materials, lost)
	}
	unimported := theirs != nil && theirs.State == kms.StatePendingImport
	switch why := whyUnusable(theirs); {
	case isPending(ours):
		d.cancelDeletion(ours)
		d.irrelevant = isPending(ours) && d.base != nil && !isPending(d.base.(*kms.Key)) && why != ""
		return
	case why == "" && ours.State == kms.StateDisabled && !unimported:
		d.advice = "To use it, run 'lockstep key enable " + ours.ID + "'"
		if !d.justAdded { // Otherwise the merge had a reason to disable it.
			ask(d)
		}
	case why == "" || ours.Managed != "" || ours.State != kms.StateEnabled:
	case unimported && slices.ContainsFunc(ours.Materials, renewed):
		d.missing("lost its imported material there, perhaps because it expired, and was imported again here")
	case d.repeat(d.aliasesOf(ours)+why, "is disabled here", "'lockstep key enable "+ours.ID+"'"):
		ours.State = kms.StateDisabled
	}
	d.irrelevant = unimported // The material has its own item.
}

// cancelDeletion cancels a deletion that the other history has cancelled, even if it was scheduled again here.
func (d *difference) cancelDeletion(ours *kms.Key) {
	d.advice = "To keep it, run 'lockstep key cancel-deletion " + ours.ID + "', or if it is too late, " +
		"merge the old data directory with --key"
	scheduled := ours.Deletion - (time.Duration(ours.Window) * 24 * time.Hour).Milliseconds()
	shared := ours.Deletion != 0 && scheduled <= d.parting.at
	base, _ := d.base.(*kms.Key)
	if base != nil {
		shared = isPending(base)
	}
	if !shared || ours.Destroying || !d.mayProtect(base == nil || base.Deletion == ours.Deletion) {
		return
	}
	if base != nil && base.Deletion != 0 && base.Deletion != ours.Deletion {
		d.p.remind(d.subject, "had its deletion cancelled there and scheduled again here. The cancellation wins: "+
			"schedule the deletion again if that is wrong")
	}
	d.unsure = false
	ours.State = ours.AfterCancel()
	ours.Deletion, ours.Window, ours.Note = 0, 0, nil
	d.p.noteAdded(d.what, d.name, "%shas its deletion cancelled, and is %s", d.aliasesOf(ours), ours.State)
}

func rotationOf(k *kms.Key) any {
	switch {
	case k.Rotation == nil:
		return phrase("off")
	case k.Rotation.Seconds != 0:
		return phrase("every " + kms.ShortDuration(k.Rotation.Interval()))
	}
	return phrase(fmt.Sprintf("every %d days", k.Rotation.Period))
}

func listImports(k *kms.Key, into map[string]any) {
	if k.Origin != kms.OriginExternal {
		return
	}
	for _, m := range k.AllMaterials() {
		state := "imported"
		switch {
		case m.Missing:
			state = "deleted"
		case m.Expires != 0:
			state = fmt.Sprint("valid until ", date(m.Expires))
		}
		if m.Description != "" {
			state += fmt.Sprintf(" (%q)", m.Description)
		}
		if k.Announced != nil && k.Announced.ID == m.ID {
			state += " and pending rotation"
		}
		into[m.ID] = phrase(state)
	}
}

func importOf(k *kms.Key, id string) *kms.Material {
	for _, list := range [][]kms.Material{k.Materials, k.Merged} {
		if at := slices.IndexFunc(list, func(m kms.Material) bool { return m.ID == id }); at >= 0 {
			return &list[at]
		}
	}
	if k.Announced != nil && k.Announced.ID == id {
		return k.Announced
	}
	return nil
}

func copyImport(to, from *kms.Key, id string) {
	our, their := importOf(to, id), importOf(from, id)
	our.Expires = their.Expires
	our.Description = their.Description
}

func decideImport(d *difference, ours, theirs *kms.Key) {
	gone := func(m *kms.Material) bool {
		return m == nil || m.Missing || m.Expires != 0 && m.Expires <= d.r.LogNow()
	}
	switch our, their := importOf(ours, d.key), importOf(theirs, d.key); {
	case gone(our) && gone(their), their == nil && our != ours.Announced, our == nil && their != theirs.Announced:
		ignore(d) // The key's own step merges new versions.
	case gone(our):
		d.advice = "Import it here if it is needed"
	case gone(their) || their.Expires != 0 && (our.Expires == 0 || our.Expires > their.Expires):
		if whyUnusable(theirs) == "" {
			d.missing(fmt.Sprintf("has an imported version %d that was deleted or expires sooner there", our.Version))
		}
	case d.onlyThere() && d.edits:
		protect(d)
	}
}

// aliasesOf returns the beginning of a text about a key, with a name that people know it by, or "".
func (c *comparison) aliasesOf(k *kms.Key) string {
	raw, _ := kms.KeyIDBytes(k.ID) // The catalog has checked the id.
	if some := c.backup.AliasesOf(k.Scope, raw, "", 1); len(some) > 0 {
		return "(" + some[0].Name + ") "
	}
	return ""
}

// whyUnusable says how the backup's history has taken a key out of use, or returns "".
func whyUnusable(theirs *kms.Key) string {
	switch {
	case theirs == nil:
		return "was destroyed there"
	case theirs.State == kms.StateDisabled:
		return "was disabled there"
	case theirs.State == kms.StatePendingDeletion || theirs.State == kms.StatePendingReplicaDeletion:
		return "was scheduled for deletion there"
	case slices.ContainsFunc(theirs.Materials, func(m kms.Material) bool { return m.Missing }):
		return "had its imported material deleted there"
	}
	return ""
}

var keyPolicyRule = rule{
	about:   named(func(partition string, p *kms.Policy) subject { return keySubject(partition, p.Scope, p.KeyID) }),
	ignored: "Scope KeyID",
	empty: func(r *gate.Request, s subject) any {
		return &kms.Policy{Schema: 1, Scope: s.owner, KeyID: path.Base(s.name),
			Document: auth.DefaultKeyPolicy(r.Partition, s.owner.Account)}
	},
	fields: []field{policyField(field{of: "Document", noun: "key policy",
		decide: on(func(d *difference, ours, _ *kms.Policy) {
			d.irrelevant = d.wentWithKey(ours.Scope, ours.KeyID) ||
				!d.has(d.r, d.backup.IDs().Key(ours.Scope, ours.KeyID))
		})}, policy.KeyPolicy,
		func(p *kms.Policy) map[string]string { return map[string]string{"": p.Document} },
		func(p *kms.Policy, _, text string) { p.Document = text }), bindingsField},
}

// wentWithKey reports whether the backup lacks a key. Its grants and aliases then stay, so that enabling it is enough.
func (c *comparison) wentWithKey(s kms.Scope, id string) bool {
	return !c.backup.Has(c.backup.IDs().Key(s, id))
}

// A grant never changes. Named grants with the same parameters share one record.
var grantRule = rule{
	about:   named(func(_ string, g *kms.Grant) subject { return subject{"grant", g.ID, g.Scope} }),
	ignored: "Scope ID Issuer IssuingAccount Created",
	added:   ask,
	deleted: on(func(d *difference, ours, _ *kms.Grant) {
		again := kms.CreateGrantRequest{KeyID: d.keyARN(&kms.Key{Scope: ours.Scope, ID: ours.KeyID}), Name: ours.Name,
			GranteePrincipal: ours.GranteePrincipal, RetiringPrincipal: ours.RetiringPrincipal,
			Operations: ours.Operations, Constraints: ours.Constraints}
		if d.irrelevant = d.wentWithKey(ours.Scope, ours.KeyID); !d.irrelevant {
			d.revoke("of key "+ours.KeyID+" was revoked there", "is revoked here", "create the grant "+asJSON(again))
		}
	}),
	fields: []field{{of: "KeyID", noun: "key"}, {of: "Name", noun: "name"}, {of: "GranteePrincipal", noun: "grantee"},
		{of: "RetiringPrincipal", noun: "retiring principal"}, {of: "Operations", noun: "operations"},
		{of: "Constraints", noun: "constraints"}, bindingsField},
}

var aliasRule = rule{
	about: named(func(partition string, a *kms.Alias) subject {
		return subject{"alias", kms.ARN(partition, a.Scope, a.Name), a.Scope}
	}),
	ignored: "Scope Name Created Updated",
	added: func(d *difference) {
		byName := []string{"kms:ResourceAliases", "kms:RequestAlias", "vault:path", "vault:numberedPath"}
		if ask(d); !slices.ContainsFunc(byName, d.reliesOn) && d.checkFits(d.r, d.theirs) == nil {
			apply(d)
		}
	},
	deleted: on(func(d *difference, ours, _ *kms.Alias) {
		d.unsure = d.unsure || d.contested // Applications here may rely on its new target.
		switch {
		case !d.contested && d.wentWithKey(ours.Scope, ours.KeyID):
			ignore(d)
		case d.refusesBy("kms:ResourceAliases"):
			d.missing(deletedThere + couldWiden)
		default:
			d.revoke(deletedThere, "is deleted here", "create it for the key "+ours.KeyID)
		}
		d.unsure = false
	}),
	// Whoever controls an alias's new target can read what applications encrypt from then on.
	fields: []field{{of: "KeyID", noun: "target key", decide: on(func(d *difference, ours, _ *kms.Alias) {
		d.irrelevant = strings.HasPrefix(ours.Name, "alias/aws/") // Ciphertexts name their managed key.
		if !d.irrelevant && !d.madeHere(ours) {
			askAndWarn(d)
		}
	})}},
}

var keyStoreRule = rule{
	about:   named(func(_ string, s *kms.KeyStore) subject { return subject{"key store", s.ID, s.Scope} }),
	ignored: "Scope ID Created ErrorCode ErrorMessage CredentialSet",
	added:   ask,
	deleted: on(disconnect),
	fields: []field{
		{of: "Name", noun: "name", decide: func(d *difference) {
			if d.checkFits(d.r, d.theirs) == nil {
				apply(d)
			}
		}},
		{of: "State", noun: "state", toggle: true, decide: on(disconnect)},
		{of: "Endpoint Path", noun: "address", decide: warn}, // Only an update checks these with the proxy.
		{of: "AccessKeyID Secret", noun: "credential", secret: true, decide: warn},
	},
}

func disconnect(d *difference, ours, theirs *kms.KeyStore) {
	there := deletedThere
	if theirs != nil {
		there = "was disconnected there"
	}
	if (theirs == nil || theirs.State == kms.StoreDisconnected) && ours.State != kms.StoreDisconnected &&
		d.repeat(there, "is disconnected here", "connect it") {
		ours.State = kms.StoreDisconnected
		ours.ErrorCode = ""
		ours.ErrorMessage = ""
	}
}
