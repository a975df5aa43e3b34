package migratecmd

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/migratecmd/vaultdraft"
	"github.com/lockstep-kms/lockstep/internal/listing"
	"github.com/lockstep-kms/lockstep/kms"
)

// mountHere returns the cluster's mount at path, or an empty one if there is none.
func (r *vaultRun) mountHere(ctx context.Context, path string) (*kms.MountAnswer, error) {
	here, err := r.cluster.DescribeMount(ctx, &kms.MountRequest{Path: path})
	if kms.CodeOf(err) == kms.CodeNotFound {
		return &kms.MountAnswer{}, nil
	}
	return here, err
}

// enableMount enables a mount unless the cluster has it already. Any path of one segment counts as a KV mount until it
// is enabled, so only the cluster can say whether it is free.
func (r *vaultRun) enableMount(ctx context.Context, q *kms.CreateMountRequest) error {
	here, err := r.mountHere(ctx, q.Path)
	switch {
	case err != nil:
		return err
	case here.EnabledAt != nil && here.Type != q.Type:
		return fmt.Errorf("the cluster already has a mount of type %s at this path", here.Type)
	case here.EnabledAt != nil:
		return nil
	case r.verify:
		r.report.addDifference("%s/ is not enabled in Lockstep.", q.Path)
		return nil
	}
	q.DryRun = r.dryRun
	if _, err = r.cluster.CreateMount(ctx, q); kms.CodeOf(err) == kms.CodeDryRun {
		return nil
	}
	return err
}

// kvConfig holds the settings of a mount of KV version 2.
type kvConfig struct {
	MaxVersions int  `json:"max_versions"`
	CASRequired bool `json:"cas_required"`
	isKnown     bool
}

func (r *vaultRun) readKVConfig(ctx context.Context, m *kvMigration) (config kvConfig) {
	if m.isVersion1 {
		return config
	}
	if err := m.server.get(ctx, "config", &config); err != nil {
		r.report.addDifference("The settings of %s/ are not copied: %s", m.server.mount, cli.OneLine(err))
		return kvConfig{MaxVersions: maxSecretVersions}
	}
	if config.MaxVersions > maxSecretVersions {
		r.report.addDifference("%s/ keeps %d versions in Vault, but only %d in Lockstep.", m.server.mount,
			config.MaxVersions, maxSecretVersions)
		config.MaxVersions = maxSecretVersions
	}
	config.isKnown = true
	return config
}

// enableKVMount enables a mount with Vault's settings. A mount that has secrets here keeps its own, since a limit of
// versions would destroy some of theirs at the next write, and another version of KV would change their paths.
func (r *vaultRun) enableKVMount(ctx context.Context, m *kvMigration, entry vaultMountEntry) error {
	mount, config := m.server.mount, r.readKVConfig(ctx, m)
	own, err := r.cluster.ListSecrets(ctx, &kms.ListSecretsRequest{Prefix: mount + "/", Limit: 1})
	if err != nil {
		return err
	}
	here, err := r.mountHere(ctx, mount)
	if err != nil {
		return err
	}
	q := &kms.CreateMountRequest{Path: mount, Type: kms.MountKV}
	switch {
	case len(own.Names) > 0 || here.EnabledAt != nil:
	case m.isVersion1:
		q.Description, q.KVVersion = &entry.Description, new(1)
		q.Tuning = map[string]string{"options.version": entry.Options.Version, refreshSetting: entry.refresh()}
		here = &kms.MountAnswer{KVVersion: 1, Tuning: q.Tuning}
	default:
		q.Description, q.DropOldest = &entry.Description, new(true)
		q.MaxVersions, q.CASRequired = &config.MaxVersions, &config.CASRequired
		here = &kms.MountAnswer{MaxVersions: config.MaxVersions, CASRequired: config.CASRequired}
	}
	m.keptThere = config.MaxVersions
	m.keptHere = here.MaxVersions
	if err := r.enableMount(ctx, q); err != nil {
		return err
	}
	r.compareKVMount(m, entry, config, here)
	return nil
}

// refreshSetting tells the clients of KV version 1 how often to read a value again.
const refreshSetting = "default_lease_ttl"

func (e vaultMountEntry) refresh() string {
	if e.Config.Refresh == 0 {
		return ""
	}
	return strconv.Itoa(e.Config.Refresh)
}

func (r *vaultRun) compareKVMount(m *kvMigration, entry vaultMountEntry, config kvConfig, here *kms.MountAnswer) {
	mount, theirs, ours := m.server.mount, 2, cmp.Or(here.KVVersion, 2)
	if m.isVersion1 {
		theirs = 1
	}
	switch {
	case theirs != ours:
		r.report.addDifference("%s/ is KV version %d in Vault, but version %d in Lockstep, so its clients need other "+
			"paths. If no client uses the Lockstep mount yet, run this command: 'lockstep "+
			"mount tune %[1]s --kv-version %[2]d'",
			mount, theirs, ours)
	case m.isVersion1 && here.Tuning[refreshSetting] != entry.refresh():
		r.report.addDifference("%s/ has a different %s in Lockstep, so agents refresh its values at a different "+
			"interval. Set it to %d with the Vault API.", mount, refreshSetting, entry.Config.Refresh)
	case config.isKnown && (here.MaxVersions != config.MaxVersions || here.CASRequired != config.CASRequired):
		r.report.addDifference("%s/ has different settings in Lockstep, which were not changed. In Vault, "+
			"max_versions is %d and cas_required is %t.",
			mount, config.MaxVersions, config.CASRequired)
	}
}

func (r *vaultRun) newKVMigration(mount string) *kvMigration {
	return &kvMigration{cluster: r.cluster, server: r.server.at(mount), dryRun: r.dryRun, verify: r.verify,
		source: r.source, planned: &r.planned}
}

func (r *vaultRun) moveKVMount(ctx context.Context, mount string, entry vaultMountEntry, parts []string) error {
	m := r.newKVMigration(mount)
	m.isVersion1 = entry.engine() == vaultdraft.KVVersion1
	fmt.Fprintf(r.progress, "Listing %s/\n", cli.Cell(mount))
	var paths []string
	for _, part := range parts {
		found, err := r.findEntries(ctx, m, part)
		if err != nil {
			return err
		}
		paths = append(paths, found...)
	}
	if err := r.enableKVMount(ctx, m, entry); err != nil {
		return err
	}
	r.moveEntries(ctx, m, paths)
	return nil
}

// findInFolder returns the paths that either side has below a folder.
func (r *vaultRun) findInFolder(ctx context.Context, m *kvMigration, folder string) ([]string, error) {
	theirs, failed, err := m.walk(ctx, folder)
	if err != nil {
		return nil, err
	}
	r.report.Secrets = append(r.report.Secrets, failed...)
	ours, err := m.pathsHere(ctx, folder)
	return append(theirs, ours...), err
}

// findEntries returns the paths that a part of a mount names: a folder and, without a final slash, also the entry of
// that name. The part "" is the whole mount.
func (r *vaultRun) findEntries(ctx context.Context, m *kvMigration, part string) ([]string, error) {
	if part == "" {
		return r.findInFolder(ctx, m, "")
	}
	path, isFolder := strings.CutSuffix(part, "/")
	paths, err := r.findInFolder(ctx, m, path+"/")
	switch {
	case vaultStatus(err) == http.StatusForbidden:
		r.report.addDifference("Folder %s/ is NOT copied, because the token lacks permission to list it.", m.name(path))
	case err != nil, isFolder && paths != nil:
		return paths, err
	}
	there, value, err := m.describe(ctx, path)
	clear(value)
	if vaultStatus(err) == http.StatusForbidden && paths != nil {
		r.report.addDifference("Entry %s is NOT copied, because the token lacks permission to read it.", m.name(path))
		return paths, nil
	}
	if there == nil && err == nil {
		_, err = r.cluster.DescribeSecret(ctx, &kms.SecretRequest{Name: m.name(path)})
		if code := kms.CodeOf(err); code == kms.CodeNotFound || code == kms.CodeAccessDenied {
			if paths == nil {
				r.report.Secrets = append(r.report.Secrets, kvOutcome{Name: m.name(path), Mount: m.server.mount,
					Result: "failed", Error: "Vault has no such entry or folder"})
			}
			return paths, nil
		}
	}
	return append(paths, path), nil // Moving the entry reports any other error.
}

func (r *vaultRun) moveEntries(ctx context.Context, m *kvMigration, paths []string) {
	paths = slices.Compact(slices.Sorted(slices.Values(paths)))
	done := 0
	m.moveAll(ctx, paths, func(o kvOutcome) {
		if o.Result != "" {
			r.report.Secrets = append(r.report.Secrets, o)
		}
		if done++; !m.isGone && (done%100 == 0 || done == len(paths)) {
			fmt.Fprintf(r.progress, "[%d/%d] %s/\n", done, len(paths), cli.Cell(m.server.mount))
		}
	})
}

// followRemovedMounts deals with what earlier runs have brought from mounts that Vault no longer has.
func (r *vaultRun) followRemovedMounts(ctx context.Context, theirs map[string]vaultMountEntry) error {
	q := &kms.ListMountsRequest{Limit: 1000}
	for page, err := range listing.Pages(&q.Marker, func(a *kms.ListMountsAnswer) string { return a.NextMarker },
		func() (*kms.ListMountsAnswer, error) { return r.cluster.ListMounts(ctx, q) }) {
		if err != nil {
			return err
		}
		for _, here := range page.Mounts {
			switch {
			case theirs[here.Path+"/"].engine() != "":
			case here.Type == kms.MountTransit:
				r.nameRemovedKeys(ctx, here.Path, nil)
			case here.EnabledAt != nil:
				m := r.newKVMigration(here.Path)
				m.isGone = true
				paths, err := m.pathsHere(ctx, "")
				if err != nil {
					return err
				}
				// Vault may have a mount around this path or inside it by now, and then that one counts.
				r.moveEntries(ctx, m, slices.DeleteFunc(paths, func(path string) bool {
					_, err := selectParts(theirs, []string{m.name(path)})
					return err == nil
				}))
			}
		}
	}
	return nil
}

// adviseOnSecrets says what the cluster's settings mean for the secrets of this run.
func (r *vaultRun) adviseOnSecrets(ctx context.Context) {
	a, err := r.cluster.GetSetting(ctx, &kms.SettingRequest{Name: kms.SettingRequireMounts})
	if err != nil || a.Value != "true" { // Only operators may read the setting.
		r.report.addNote("Vault refuses a write to a mistyped mount. To make Lockstep refuse such writes in all " +
			"accounts, run: 'lockstep setting put require_mounts true'")
	}
}
