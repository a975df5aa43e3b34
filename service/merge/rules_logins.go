package merge

import (
	"path"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

var accessKeyRule = rule{
	about: named(func(_ string, c *kms.Credential) subject {
		return ofAccount("access key", c.AccessKeyID, c.Account)
	}),
	ignored: "AccessKeyID Account Identity Secret Created Holder CreatedBy",
	added: on(func(d *difference, _, theirs *kms.Credential) {
		d.text = "of " + d.holder(d.backup, theirs) + " " + d.text
		d.irrelevant = d.conflict && theirs.Disabled
		ask(d)
	}),
	deleted: on(decideAccessKey),
	fields:  []field{{of: "Disabled", noun: "inactive", toggle: true, decide: on(decideAccessKey)}},
}

func (c *comparison) holder(v *catalog.View, key *kms.Credential) string {
	if who, err := v.Peek("the holder is only reported").Identity(key.Account, key.Holder); err == nil {
		return who.ARN(c.r.Partition)
	}
	return key.Holder
}

func decideAccessKey(d *difference, ours, theirs *kms.Credential) {
	holder := d.holder(d.r.View, ours)
	name := path.Base(holder)
	if ours.Identity == ours.Account {
		name = "--root"
	}
	switch {
	case theirs == nil:
		d.text = "of " + holder + " " + deletedThere
		d.advice = "To delete it, run 'lockstep access-key delete " + name + " " + ours.AccessKeyID + "'"
	case theirs.Disabled:
		d.text = "of " + holder + " was deactivated there"
	default:
		d.text = "of " + holder + " is active there"
		ask(d)
	}
	switch {
	case ours.Disabled:
		d.text += ", and is inactive here"
	case name == "--root" && !d.rootKeepsAccessKey(ours.Account):
		d.text += ", but the root user would have none left here"
		d.advice = "Create or accept another, and then deactivate this one"
		d.missing(d.text + ". " + d.advice)
	default:
		ours.Disabled = d.repeat(d.text, "is deactivated here",
			"'lockstep access-key activate "+name+" "+ours.AccessKeyID+"'")
	}
}

// rootKeepsAccessKey reports whether an account's root has an access key that neither history has revoked.
func (c *comparison) rootKeepsAccessKey(account string) bool {
	return slices.ContainsFunc(c.r.View.Credentials(account, account), func(ours *catalog.Credential) bool {
		theirs, err := c.backup.AccessKey(ours.AccessKeyID)
		return !ours.Disabled && (err == nil && !theirs.Disabled || err != nil && c.madeHere(&ours.Credential))
	})
}

var providerRule = rule{
	about: named(func(partition string, p *kms.Provider) subject {
		return ofAccount("identity provider", p.ARN(partition), p.Account)
	}),
	ignored: "Account Type Name Created",
	added:   ask,
	deleted: func(d *difference) { d.clear(audiencesField, mappingsField) }, // Without these it admits nobody.
	fields: []field{
		tagsField, audiencesField, mappingsField,
		{of: "URL CA Keys", noun: "set of trusted certificates or keys", secret: true, decide: askAndWarn},
		{of: "ClientSecret Scope", noun: "client secret or scope", secret: true, decide: ask},
		{of: "Thumbprints", noun: "thumbprint", decide: apply},
	},
}

var audiencesField = field{of: "Audiences", noun: "client ID", decide: func(d *difference) {
	if ask(d); d.value(d.theirs) == nil {
		d.revoke("lacks the "+d.label()+" there", "loses it here", "add it")
	}
}}

// The first mapping that matches wins, so only the last ones can go without giving a certificate another role.
var mappingsField = field{of: "Mappings", noun: "list of mappings",
	decide: on(func(d *difference, ours, theirs *kms.Provider) {
		switch n := min(len(ours.Mappings), len(theirs.Mappings)); {
		case !slices.Equal(ours.Mappings[:n], theirs.Mappings[:n]):
			askAndWarn(d)
		case n < len(ours.Mappings):
			d.revoke("lacks the mappings "+asJSON(ours.Mappings[n:])+" there", "loses them here", "add them")
		default:
			ask(d)
		}
	})}

// An auth mount only chooses a role, and the role's trust policy admits the caller, so nothing is repeated.
var authMountRule = rule{
	about:   named(func(_ string, m *kms.AuthMount) subject { return ofAccount("auth mount", m.Path, m.Account) }),
	ignored: "Path",
	added:   ask,
	deleted: func(d *difference) { d.missing(deletedThere + couldWiden) },
	fields: []field{{of: "Account Issuer RolePrefix DefaultRole", decide: askAndWarn,
		noun: "configuration (account, issuer, role prefix, default role)"}},
}

var sessionsRule = rule{
	about: func(string, any) subject { return subject{what: "session list", name: "of an account"} },
	empty: func(*gate.Request, subject) any { return &kms.Revocations{Schema: 1} },
	fields: []field{{of: "Entries", secret: true, decide: on(func(d *difference, ours, theirs *kms.Revocations) {
		now := d.r.LogNow()
		all, added := auth.Revoked(ours.Entries).Unexpired(now).Union(auth.Revoked(theirs.Entries).Unexpired(now))
		d.text = "revokes " + text.Count(added, "more session") + " there"
		if added == 0 || d.repeat(d.text, "revokes the same sessions here", "log in again") {
			ours.Entries = all
			ignore(d)
		}
	})}},
}

// A secret id or token with counted uses works in one epoch only.
var secretIDRule = rule{
	about: named(func(_ string, s *kms.SecretID) subject {
		return ofAccount("secret id", s.Role+" "+s.Accessor, s.Account)
	}),
	ignored:   "Account Role Identity Accessor Created UsesLeft Epoch Seed CreatedBy",
	namesakes: func(ours, theirs any) bool { return origin(ours) != origin(theirs) },
	ended: func(r *gate.Request, body any) bool {
		s := body.(*kms.SecretID)
		return s.Expires != 0 && s.Expires <= r.LogNow()
	},
	added: on(func(d *difference, _, theirs *kms.SecretID) {
		if d.advice = "Create another if it is needed"; theirs.UsesLeft == 0 {
			ask(d)
		}
	}),
	deleted: on(func(d *difference, ours, _ *kms.SecretID) {
		if ours.UsesLeft > 0 {
			ignore(d)
		} else if d.repeat(deletedThere, "is deleted here", "'lockstep role secret-id import "+ours.Role+"'") {
			d.remove = true
			*ours = kms.SecretID{Schema: 1}
		}
	}),
	fields: []field{{of: "Metadata", noun: "metadata"}},
}

var tokenRule = rule{
	about: named(func(_ string, t *kms.StoredToken) subject {
		s, err := auth.DecodeSession(t.Session)
		if err != nil {
			return subject{what: "token"}
		}
		return ofAccount("token", strings.TrimSpace(s.Role+" "+s.AccessKeyID), s.Account)
	}),
	ignored: "Session Created NotAfter UsesLeft Epoch",
	ended:   func(r *gate.Request, body any) bool { return body.(*kms.StoredToken).Expires <= r.LogNow() },
	added: on(func(d *difference, _, theirs *kms.StoredToken) {
		if d.advice = "Its client must log in again"; d.isUsable(theirs) {
			ask(d)
		}
	}),
	// A revocation there looks like an expiry there, so the token ends in both cases.
	deleted: on(func(d *difference, ours, _ *kms.StoredToken) {
		d.irrelevant = !d.isUsable(ours)
		d.remove = !d.irrelevant && d.repeat("has ended there", "is revoked here", "log in again")
	}),
	fields: []field{{of: "Expires", noun: "expiry",
		values: reading(func(t *kms.StoredToken) any { return date(t.Expires) }),
		decide: on(func(d *difference, ours, theirs *kms.StoredToken) {
			// A client that has renewed its token here no longer relies on the renewal there.
			d.irrelevant = d.contested || d.hasEnded(theirs) || !d.isUsable(ours)
			if d.advice = "Its client must log in again"; !d.irrelevant && !d.hasEnded(ours) {
				apply(d)
			}
		})}},
}

func (c *comparison) isUsable(t *kms.StoredToken) bool {
	s, err := auth.DecodeSession(t.Session)
	return err == nil && !c.r.View.TokenEpochEnded(t.Epoch, s.Counted) && t.Created >= c.r.View.Discard().Began
}
