package merge

import (
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

const (
	// deletedPolicy names the inline policy that stands for the deletion of a user or role.
	deletedPolicy = "deleted-at-other-site"
	// maxPolicyVersions is IAM's limit on the versions of a managed policy.
	maxPolicyVersions = 5
)

// compareAccount repeats nothing, because no operation enables an account again.
func compareAccount(c *comparison, ours, theirs *kms.Account) error {
	c.about("account", ours.ID, kms.Scope{Account: ours.ID})
	if theirs != nil && theirs.Disabled && !ours.Disabled {
		c.missing("was disabled there. That cannot be undone, so it is left to you: " +
			"'lockstep account disable " + ours.ID + "'")
	}
	return nil
}

func compareAccessKey(c *comparison, ours, theirs *kms.Credential) error {
	c.about("access key", ours.AccessKeyID, kms.Scope{Account: ours.Account})
	if ours.Disabled || theirs != nil && !theirs.Disabled {
		return nil
	}
	holder := ours.Holder
	if who, err := c.r.View.Peek("the holder is only reported").Identity(ours.Account, ours.Holder); err == nil {
		holder = who.ARN(c.r.Partition)
	}
	there := "of " + holder + " " + deletedThere
	if theirs != nil {
		there = "of " + holder + " was deactivated there"
	}
	if ours.Identity == ours.Account && !c.rootKeepsAccessKey(ours.Account) {
		c.missing(there + ", but the root would have none left here: create another, and deactivate this one")
		return nil
	}
	name := path.Base(holder)
	if ours.Identity == ours.Account {
		name = "--root"
	}
	ours.Disabled = c.repeat(there, "is deactivated here",
		"'lockstep access-key activate "+name+" "+ours.AccessKeyID+"'")
	return nil
}

// rootKeepsAccessKey reports whether an account's root has an access key that neither history has revoked.
func (c *comparison) rootKeepsAccessKey(account string) bool {
	return slices.ContainsFunc(c.r.View.Credentials(account, account), func(ours *catalog.Credential) bool {
		theirs, err := c.backup.AccessKey(ours.AccessKeyID)
		return !ours.Disabled && (err == nil && !theirs.Disabled || err != nil && c.madeHere(&ours.Credential))
	})
}

func compareIdentity(c *comparison, ours, theirs *kms.Identity) error {
	nouns := map[string]string{kms.TypeRoot: "root", kms.TypeUser: "user", kms.TypeGroup: "group", kms.TypeRole: "role"}
	c.about(nouns[ours.Type], ours.ARN(c.r.Partition), kms.Scope{Account: ours.Account})
	if ours.Inline == nil {
		ours.Inline = map[string]string{}
	}
	if theirs == nil || theirs.ID != ours.ID {
		switch {
		case c.madeHere(ours): // The other history knew only a namesake, if it is certain when the two parted.
			if n := c.r.View.Numbering(); ours.Created < n.Since && isDeleted(c.backup, c.ref) {
				c.missing(deletedThere + ", unless that was another of this name")
			}
			return nil
		case ours.Type != kms.TypeGroup:
			c.lockOut(ours)
			return nil
		case theirs == nil: // A Deny would also take from the members what they have from elsewhere.
			theirs = &kms.Identity{}
			c.contested = false
		}
	}
	for _, name := range union(maps.Keys(ours.Inline), maps.Keys(theirs.Inline)) {
		c.part(ours, "inline "+name).compareInline(ours, name, "an inline policy "+name, theirs.Inline[name])
	}
	if err := c.compareSources(ours, &ours.Attached, theirs.Attached, "policy", policyDocuments); err != nil {
		return err
	}
	if err := c.compareSources(ours, &ours.Groups, theirs.Groups, "group", groupDocuments); err != nil {
		return err
	}
	c.part(ours, "boundary").compareBoundary(ours, theirs.Boundary)
	c.compareCertificates(ours, theirs)
	c.compareTags(ours.Tags, theirs.Tags)
	if ours.Type == kms.TypeRole {
		c.compareRole(ours, theirs)
	}
	return nil
}

// part returns the comparison for one part of an identity, which is contested only if the cluster has changed it.
func (c *comparison) part(ours *kms.Identity, name string) *comparison {
	narrow := *c
	if c.r.View.Numbering().Epoch != 0 && !c.madeHere(ours) {
		narrow.contested = c.contested && max(ours.Changed[name], ours.Changed[""]) >= c.parting.at
	}
	return &narrow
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
	ours.Inline[deletedPolicy] = denyAll
	if ours.Type == kms.TypeRole {
		ours.Trust = trustNobody
	}
}

func (c *comparison) compareInline(ours *kms.Identity, name, noun, theirs string) {
	undo := ""
	if ours.Inline[name] == "" {
		undo = "delete the inline policy " + name
	}
	narrowed, repeat := c.compareDocuments(noun, policy.IdentityPolicy, ours.Inline[name], theirs, undo)
	if repeat && narrowed == allowNothing {
		delete(ours.Inline, name)
	} else if repeat {
		ours.Inline[name] = narrowed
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

// compareSources compares the managed policies or the groups of an identity. Losing one revokes what it allows, and
// gaining one revokes what it denies. Those statements are copied inline, because the rest would give access.
func (c *comparison) compareSources(who *kms.Identity, ours *[]string, theirs []string, noun string,
	read documentsOf) error {
	for _, source := range without(theirs, *ours) {
		c := c.part(who, noun+" "+path.Base(source))
		documents, err := read(c.backup, who.Account, source)
		if err != nil {
			return err
		}
		if _, denies := byEffect(documents...); len(denies) > 0 {
			name := fmt.Sprintf("denies-of-%s-%.100s", noun, path.Base(source))
			c.compareInline(who, name, "the "+noun+" "+source, document{currentVersion, denies}.String())
		}
	}
	for _, source := range without(*ours, theirs) {
		c := c.part(who, noun+" "+path.Base(source))
		documents, err := read(c.r.View, who.Account, source)
		if err != nil {
			return err
		}
		there := "lacks the " + noun + " " + source + " there"
		allows, denies := byEffect(documents...)
		if len(denies) > 0 && len(allows) > 0 {
			c.missing(there + couldWiden)
		} else if len(denies) == 0 && c.repeatUncontested(there, "loses it here", "give it that "+noun+" again") {
			*ours = without(*ours, []string{source})
		}
	}
	return nil
}

func (c *comparison) compareBoundary(ours *kms.Identity, theirs string) {
	if theirs == "" || theirs == ours.Boundary {
		return
	}
	there := "has the permissions boundary " + theirs + " there"
	switch _, err := c.r.View.PolicyByARN(ours.Account, theirs); {
	case err != nil:
		c.missing(there + ", which does not exist here")
	case ours.Boundary != "":
		c.missing(there + couldWiden)
	case c.repeatUncontested(there, "gets it here", "delete its boundary"):
		ours.Boundary = theirs
	}
}

func (c *comparison) compareRole(ours, theirs *kms.Identity) {
	trust := c.part(ours, "trust")
	narrowed, repeat := trust.compareDocuments("a trust policy", policy.TrustPolicy, ours.Trust, theirs.Trust, "")
	if repeat {
		ours.Trust = narrowed
	}
	if theirs.MaxSession < ours.MaxSession && c.repeatUncontested("has shorter sessions there", "gets them here",
		fmt.Sprintf("set its longest session to %d seconds", ours.MaxSession)) {
		ours.MaxSession = theirs.MaxSession
	}
	if ours.LoginSettings() != theirs.LoginSettings() {
		c.missing("has other settings for Vault's logins there: " + asJSON(theirs.LoginSettings()) + couldWiden)
	}
	if (theirs.Generation > ours.Generation || theirs.ValidFrom > ours.ValidFrom) &&
		c.repeat("had its sessions revoked there", "has them revoked here", "assume it again") {
		ours.Generation = max(ours.Generation, theirs.Generation)
		ours.ValidFrom = max(ours.ValidFrom, theirs.ValidFrom)
	}
}

// compareManagedPolicy repeats a change or a deletion as a new version, so that the former one stays at hand.
func compareManagedPolicy(c *comparison, ours, theirs *kms.ManagedPolicy) error {
	c.about("policy", ours.ARN(c.r.Partition), kms.Scope{Account: ours.Account})
	their := ""
	if theirs != nil {
		their = theirs.Document()
		c.compareTags(ours.Tags, theirs.Tags)
	}
	if len(ours.Versions) >= maxPolicyVersions {
		if _, revokes := narrow(policy.IdentityPolicy, ours.Document(), their); revokes {
			c.missing("allows less there, and has no room for another version here" + thereItIs(their))
		}
		return nil
	}
	undo := fmt.Sprintf("make v%d its default version", ours.Default)
	if narrowed, repeat := c.compareDocuments("a document", policy.IdentityPolicy, ours.Document(), their,
		undo); repeat {
		ours.Last++
		ours.Default = ours.Last
		ours.Updated = c.r.LogNow()
		ours.Versions = append(ours.Versions,
			kms.PolicyVersion{Number: ours.Last, Document: narrowed, Created: ours.Updated})
	}
	return nil
}

// compareProvider repeats a deletion by taking all client ids or mappings, without which a provider admits nobody.
func compareProvider(c *comparison, ours, theirs *kms.Provider) error {
	c.about("identity provider", ours.ARN(c.r.Partition), kms.Scope{Account: ours.Account})
	there := func(lost string) string { return "lacks " + lost + " there" }
	if theirs == nil {
		theirs = &kms.Provider{CA: ours.CA, Keys: ours.Keys, Tags: ours.Tags}
		there = func(lost string) string { return deletedThere + " with " + lost }
		c.contested = c.madeHere(ours)
	}
	if lost := without(ours.Audiences, theirs.Audiences); len(lost) > 0 &&
		c.repeatUncontested(there("the client ids "+strings.Join(lost, ", ")), "loses them here", "add them") {
		ours.Audiences = without(ours.Audiences, lost)
	}
	// The first mapping that matches wins, so only the last ones can go without giving a certificate another role.
	switch n := min(len(ours.Mappings), len(theirs.Mappings)); {
	case !slices.Equal(ours.Mappings[:n], theirs.Mappings[:n]):
		c.missing("has the mappings " + asJSON(theirs.Mappings) + " there" + couldWiden)
	case n < len(ours.Mappings) &&
		c.repeatUncontested(there("the mappings "+asJSON(ours.Mappings[n:])), "loses them here", "add them"):
		ours.Mappings = ours.Mappings[:n]
	}
	if ours.CA != theirs.CA || ours.Keys != theirs.Keys {
		c.missing("trusts other certificates or keys there: update it")
	}
	c.compareTags(ours.Tags, theirs.Tags)
	return nil
}

// compareAuthMount repeats nothing. An auth mount only chooses a role, and the role's trust policy admits the caller.
func compareAuthMount(c *comparison, ours, theirs *kms.AuthMount) error {
	c.about("auth mount", ours.Path, kms.Scope{Account: ours.Account})
	if theirs == nil {
		c.missing(deletedThere + couldWiden)
	} else if *theirs != *ours {
		c.missing("leads to other roles there" + couldWiden)
	}
	return nil
}

func compareRevokedSessions(c *comparison, ours, theirs *kms.Revocations) error {
	c.about("session list", c.name[:8], kms.Scope{})
	now := c.r.LogNow()
	all, added := auth.Revoked(ours.Entries).Unexpired(now).Union(auth.Revoked(theirs.Entries).Unexpired(now))
	if added > 0 && c.repeat("revokes "+text.Count(added, "more session")+" there", "does so here", "log in again") {
		*ours = kms.Revocations{Schema: 1, Entries: all}
	}
	return nil
}

// compareSecretID leaves alone those with counted uses, which work in one epoch only.
func compareSecretID(c *comparison, ours, theirs *kms.SecretID) error {
	c.about("secret id", ours.Role+" "+ours.Accessor, kms.Scope{Account: ours.Account})
	expired := ours.Expires != 0 && ours.Expires <= c.r.LogNow()
	if ours.UsesLeft > 0 || expired || theirs != nil && (theirs.Created == ours.Created || c.madeHere(ours)) {
		return nil
	}
	c.remove = c.repeat(deletedThere, "is deleted here", "'lockstep role secret-id import "+ours.Role+"'")
	*ours = kms.SecretID{Schema: 1}
	return nil
}

// compareStoredToken cannot tell a revocation there from an expiry there, and ends the token in both cases.
func compareStoredToken(c *comparison, ours, theirs *kms.StoredToken) error {
	_, s, err := c.r.View.StoredToken(c.ref)
	if theirs != nil || errors.Is(err, catalog.ErrNotFound) || ours.Expires <= c.r.LogNow() {
		return nil
	}
	if err != nil {
		return err
	}
	c.about("token", s.Role+" "+s.AccessKeyID, kms.Scope{Account: s.Account})
	c.remove = c.repeat("has ended there", "is revoked here", "log in again")
	return nil
}
