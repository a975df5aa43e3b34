package iamcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/migratecmd/vaultdraft"
	"github.com/lockstep-kms/lockstep/kms"
)

const vaultPolicyHelp = `

FILE can also be a Vault policy, in HCL or JSON. It is translated for the Vault
API, the enabled mounts, transit, and the KV version 2 mounts that it names. The
command lists the rules that it leaves out. Translating needs vault:ListMounts.`

var errVaultPolicy = errors.New("this is a Vault policy: translate it with 'lockstep policy create NAME FILE'")

// readManagedPolicy returns the document in a file, or the translation of the Vault policy in it.
func (a commands) readManagedPolicy(ctx context.Context, file string) (kms.PolicyDocument, error) {
	source, err := a.ReadPolicyFor(policy.IdentityPolicy, file)
	if err != nil || !vaultdraft.IsPolicy(string(source)) {
		return source, err
	}
	d, err := a.describeMounts(ctx)
	if err != nil {
		return "", fmt.Errorf("listing the mounts, to translate the Vault policy: %w", err)
	}
	t, err := d.TranslateFile(string(source))
	if err != nil {
		if file == "" || file == "-" {
			file = "the input"
		}
		return "", fmt.Errorf("nothing was stored, because %s %w", file, err)
	}

	var mounts []string
	for _, m := range t.Mounts {
		kind := map[vaultdraft.Engine]string{vaultdraft.KV: "KV version 2", vaultdraft.KVVersion1: "KV version 1"}
		name := cmp.Or(kind[m.Engine], "transit")
		if m.IsImplicit {
			name = "not enabled, so taken for " + name
		}
		mounts = append(mounts, m.Path+"/ ("+name+")")
	}
	none := "auth/token/ or sys/tools/"
	if len(t.Denials) > 0 {
		none = "the paths that it denies"
	}
	a.Remark(fmt.Sprintf("The Vault policy was translated for %s. Its permissions apply only to the Vault API, in %s. "+
		"After you enable or change a mount, translate the file again with 'lockstep policy version create "+
		"POLICY FILE --set-default'.", cmp.Or(strings.Join(mounts, ", "), none),
		cmp.Or(d.Region, "every region")))
	for _, remark := range t.Remarks {
		a.Warn("Warning: " + remark)
	}
	if len(t.KeyWildcards) > 0 {
		a.warnOfKeyWildcards(ctx, t)
	}
	if slices.ContainsFunc(t.Mounts, func(m vaultdraft.Mount) bool { return m.Engine != vaultdraft.Transit }) {
		a.Remark("Secrets that are encrypted with a key of your own also need 'lockstep key allow KEY --user NAME " +
			"--to decrypt' for their readers, and '--to encrypt' for their writers. For a role, use '--role NAME'.")
	}

	if len(t.Denials) > 0 {
		a.Warn("The denial of " + strings.Join(t.Denials, ", ") + " overrides every other attached policy. Unlike in " +
			"Vault, that includes a more specific path, so put exceptions in this file.")
	} else {
		a.Remark("Attached policies add up. Unlike in Vault, only a denial in one limits another, and a more " +
			"specific path with fewer capabilities does not.")
	}
	return kms.PolicyDocument(t.Document), nil
}

// warnOfKeyWildcards warns that transit/ has all keys with an alias, whereas in Vault it has only its own.
func (a commands) warnOfKeyWildcards(ctx context.Context, t *vaultdraft.Translation) {
	const shown = 3
	reach := "can reach key names of other applications"
	if names := a.keysReached(ctx, t, shown+1); len(names) > shown {
		reach = "reaches " + strings.Join(names[:shown], ", ") + " and more"
	} else if len(names) > 0 {
		reach = "reaches " + strings.Join(names, ", ")
	}

	a.Warn(fmt.Sprintf("Warning: transit/ contains every aliased key of the account, whichever API created it. The "+
		"wildcard in %s %s. Creating a key there claims an alias: kv.prod is alias/kv/prod, the key for new secrets "+
		"in prod/. To confine the policy, run 'lockstep mount enable PATH --type transit', and use that mount in "+
		"the policy and the application.", strings.Join(t.KeyWildcards, " or "), reach))
}

// keysReached names up to limit keys that the wildcards of a policy reach. They are only examples, so an error such as
// a missing permission just ends the search.
func (a commands) keysReached(ctx context.Context, t *vaultdraft.Translation, limit int) (names []string) {
	c, err := a.Connect()
	if err != nil {
		return nil
	}

	r := &kms.ListAliasesRequest{Limit: 100}
	next := func(page *kms.ListAliasesAnswer) string { return page.NextMarker }
	for page, err := range cli.Pages(ctx, c, (*client.Client).ListAliases, r, &r.Marker, next) {
		if err != nil || len(names) == limit {
			break
		}
		for _, alias := range page.Aliases {
			if len(names) < limit && t.WildcardReaches(alias.AliasName) {
				_, name := kms.SplitMountedAlias(alias.AliasName)
				names = append(names, name)
			}
		}
	}
	return names
}

// describeMounts returns a draft for the caller's account and region, with its enabled and transit mounts.
func (a commands) describeMounts(ctx context.Context) (*vaultdraft.Draft, error) {
	c, err := a.Connect()
	if err != nil {
		return nil, err
	}
	caller, err := c.GetCallerIdentity(ctx)
	if err != nil {
		return nil, err
	}
	d := &vaultdraft.Draft{Account: caller.Account, Region: caller.Region}
	d.Partition, _, _ = strings.Cut(strings.TrimPrefix(caller.ARN, "arn:"), ":")

	r := &kms.ListMountsRequest{}
	next := func(page *kms.ListMountsAnswer) string { return page.NextMarker }
	for page, err := range cli.Pages(ctx, c, (*client.Client).ListMounts, r, &r.Marker, next) {
		if err != nil {
			return nil, err
		}
		for _, m := range page.Mounts {
			switch {
			case m.Type == kms.MountTransit:
				d.Mounts = append(d.Mounts, vaultdraft.Mount{Path: m.Path, Engine: vaultdraft.Transit})
			case m.KVVersion == 1:
				d.Mounts = append(d.Mounts, vaultdraft.Mount{Path: m.Path, Engine: vaultdraft.KVVersion1})
			case m.EnabledAt != nil:
				d.Mounts = append(d.Mounts, vaultdraft.Mount{Path: m.Path, Engine: vaultdraft.KV})
			}
		}
	}
	return d, nil
}
