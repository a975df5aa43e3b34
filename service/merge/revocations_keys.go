package merge

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

func compareKey(c *comparison, ours, theirs *kms.Key) error {
	c.about("key", c.keyARN(ours), ours.Scope)
	why := whyUnusable(theirs)
	renewed := func(our kms.Material) bool {
		lost := func(their kms.Material) bool { return their.ID == our.ID && their.Missing }
		return !our.Missing && our.Created > c.parting.at && slices.ContainsFunc(theirs.Materials, lost)
	}
	switch {
	case why == "" || ours.Managed != "":
	case ours.State == kms.StateDisabled && (theirs == nil || theirs.State != kms.StateDisabled):
		c.p.noteSkipped(c.what, c.name, "%s, and is only disabled here", why)
	case ours.State != kms.StateEnabled:
	case theirs != nil && theirs.State == kms.StatePendingImport && slices.ContainsFunc(ours.Materials, renewed):
		c.missing("lost its imported material there, perhaps by its expiry, and was imported again here")
	case c.repeat(c.aliasesOf(ours)+why, "is disabled here", "'lockstep key enable "+ours.ID+"'"):
		ours.State = kms.StateDisabled
	}
	if theirs == nil {
		return nil
	}
	for _, their := range theirs.AllMaterials() {
		outlives := func(our kms.Material) bool {
			return our.ID == their.ID && !our.Missing &&
				(their.Missing || their.Expires > 0 && (our.Expires == 0 || our.Expires > their.Expires))
		}
		if why == "" && slices.ContainsFunc(ours.AllMaterials(), outlives) {
			c.missing(fmt.Sprintf("has an imported version %d that was deleted or expires sooner there", their.Version))
		}
	}
	c.compareTags(ours.Tags, theirs.Tags)
	return c.compareKeyPolicy(ours, theirs)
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

func (c *comparison) compareKeyPolicy(ours, theirs *kms.Key) error {
	ref := c.r.View.IDs().Policy(ours.Scope, ours.ID)
	forgotten := theirs.DefaultPolicy && c.parting.backup.LogTime()-c.parting.at > minDeletionWait
	if !c.parting.changedThere(c.state(), ref) && !forgotten {
		return nil
	}
	our, err := c.keyPolicy(c.r.View, ours)
	if err != nil {
		return err
	}
	their, err := c.keyPolicy(c.backup, theirs)
	if err != nil {
		return err
	}
	c.contested = c.parting.changedHere(c.state(), ref)
	narrowed, repeat := c.compareDocuments("a key policy", policy.KeyPolicy, our, their, "")
	if !repeat {
		return nil
	}
	ours.DefaultPolicy = false
	return c.p.Put(c.r, ref, &kms.Policy{Schema: 1, Scope: ours.Scope, KeyID: ours.ID, Document: narrowed})
}

func (c *comparison) keyPolicy(v *catalog.View, k *kms.Key) (string, error) {
	p, err := openLive[kms.Policy](v, v.IDs().Policy(k.Scope, k.ID))
	if p == nil {
		return auth.DefaultKeyPolicy(c.r.Partition, k.Scope.Account), err
	}
	return p.Document, nil
}

// compareMinVersions raises the minimum versions of a key that has just got the backup's material. A minimum must not
// shut out a version that only the cluster made, nor the one that encrypts.
func (m *merger) compareMinVersions(r *gate.Request, p *plan, ours, theirs *kms.Key) {
	if theirs.MinDecryption <= max(ours.MinDecryption, 1) && theirs.MinEncryption <= max(ours.MinEncryption, 1) {
		return
	}
	c := m.compare(r, p, r.View.IDs().Key(theirs.Scope, theirs.ID))
	if !m.parting.changedThere(c.state(), c.ref) {
		return
	}
	c.about("key", m.keyARN(ours), ours.Scope)
	const both = "min_decryption_version %d and min_encryption_version %d"
	there := fmt.Sprintf("has "+both+" there", theirs.MinDecryption, theirs.MinEncryption)
	onlyOurs := func(one kms.Material) bool { return int(one.Version) < theirs.MinDecryption && !theirs.Holds(one.ID) }
	if len(ours.Materials) == 0 || max(theirs.MinDecryption, theirs.MinEncryption) > int(ours.Current().Version) ||
		slices.ContainsFunc(ours.Materials, onlyOurs) {
		c.missing(there + ", which would shut out versions that are in use here: set that once they are not")
		return
	}
	undo := fmt.Sprintf("set "+both+" with Vault's API", ours.MinDecryption, ours.MinEncryption)
	if !c.repeat(there, "no less here", undo) {
		return
	}
	ours.MinDecryption = max(ours.MinDecryption, theirs.MinDecryption)
	if ours.MinEncryption+theirs.MinEncryption > 0 {
		ours.MinEncryption = max(ours.MinEncryption, theirs.MinEncryption, ours.MinDecryption)
	}
	if !slices.Contains(p.keys, ours) {
		p.keys = append(p.keys, ours)
	}
}

// compareTags removes from ours the tags that were removed there, unless a policy relies on them to refuse.
func (c *comparison) compareTags(ours, theirs map[string]string) {
	for _, name := range slices.Sorted(maps.Keys(theirs)) {
		our, has := ours[name]
		if has && our != theirs[name] || !has && c.refusesBy("tag/"+name) {
			c.missing(fmt.Sprintf("has the tag %s=%s there", name, theirs[name]) + couldWiden)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(ours)) {
		if _, kept := theirs[name]; kept {
			continue
		}
		there := "lacks the tag " + name + " there"
		if c.refusesBy("tag/" + name) {
			c.missing(there + couldWiden)
		} else if c.repeatUncontested(there, "loses it here", "add the tag "+name+"="+ours[name]) {
			delete(ours, name)
		}
	}
}

// wentWithKey reports whether the backup lacks a key. Its grants and aliases then stay, so that enabling it is enough.
func (c *comparison) wentWithKey(s kms.Scope, id string) bool {
	return !c.backup.Has(c.backup.IDs().Key(s, id))
}

func compareGrant(c *comparison, ours, theirs *kms.Grant) error {
	c.about("grant", ours.ID, ours.Scope)
	if theirs != nil || c.wentWithKey(ours.Scope, ours.KeyID) {
		return nil
	}
	again := kms.CreateGrantRequest{KeyID: c.keyARN(&kms.Key{Scope: ours.Scope, ID: ours.KeyID}), Name: ours.Name,
		GranteePrincipal: ours.GranteePrincipal, RetiringPrincipal: ours.RetiringPrincipal,
		Operations: ours.Operations, Constraints: ours.Constraints}
	c.contested = c.madeHere(ours)
	c.remove = c.repeatUncontested("of key "+ours.KeyID+" was revoked there", "is revoked here",
		"create the grant "+asJSON(again))
	return nil
}

func compareAlias(c *comparison, ours, theirs *kms.Alias) error {
	c.about("alias", kms.ARN(c.r.Partition, ours.Scope, ours.Name), ours.Scope)
	switch {
	case theirs != nil:
		// An alias that both sides made for keys of their own is a clash, which the key's step reports.
		if theirs.KeyID != ours.KeyID && !c.madeHere(ours) && !strings.HasPrefix(ours.Name, "alias/aws/") {
			c.missing("names the key " + theirs.KeyID + " there" + couldWiden)
		}
	case !c.contested && c.wentWithKey(ours.Scope, ours.KeyID):
	case c.refusesBy("kms:ResourceAliases"):
		c.missing(deletedThere + couldWiden)
	default:
		c.remove = c.repeatUncontested(deletedThere, "is deleted here", "create it for the key "+ours.KeyID)
	}
	return nil
}

func compareKeyStore(c *comparison, ours, theirs *kms.KeyStore) error {
	c.about("key store", ours.ID, ours.Scope)
	there := deletedThere
	if theirs != nil {
		if theirs.Endpoint != ours.Endpoint || theirs.Path != ours.Path || theirs.CredentialSet > ours.CredentialSet {
			c.missing("has another address or credential there: update it")
		}
		if theirs.State != kms.StoreDisconnected {
			return nil
		}
		there = "was disconnected there"
	}
	if ours.State != kms.StoreDisconnected && c.repeat(there, "is disconnected here", "connect it") {
		ours.State = kms.StoreDisconnected
		ours.ErrorCode = ""
		ours.ErrorMessage = ""
	}
	return nil
}

// compareMount repeats nothing, because a mount gives no access, and its settings may protect versions here.
func compareMount(c *comparison, ours, theirs *kms.Mount) error {
	c.about("mount", ours.Path, kms.Scope{Account: ours.Account})
	if theirs == nil {
		c.missing("of account " + ours.Account + " was disabled there: disable it if it is empty")
	} else if theirs.CASRequired && !ours.CASRequired {
		c.missing("of account " + ours.Account + " has cas_required there")
	}
	return nil
}
