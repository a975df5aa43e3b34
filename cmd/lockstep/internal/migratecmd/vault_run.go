package migratecmd

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/migratecmd/vaultdraft"
	"github.com/lockstep-kms/lockstep/kms"
)

// vaultRun is one run of 'migrate vault'. It finds Vault's mounts, and has each of them moved.
type vaultRun struct {
	vaultOptions
	cluster  *client.Client
	server   *vaultServer // nil if the keys come from files
	progress io.Writer
	report   vaultReport
	// source identifies the Vault and its namespace, so that a run against another one changes nothing that came from
	// this one. It is the accessor of sys/, or "" if that is not listed.
	source        string
	seesAllMounts bool
	planned       plannedSecrets
}

// vaultMountEntry is an entry in Vault's lists of secrets engines and auth methods.
type vaultMountEntry struct {
	Type        string
	Description string
	Options     struct{ Version string }
	Accessor    string
	Config      struct {
		Refresh int `json:"default_lease_ttl"`
	}
}

// engine returns "" for an engine that has no equivalent.
func (e vaultMountEntry) engine() vaultdraft.Engine {
	switch {
	case e.Type == "transit":
		return vaultdraft.Transit
	case e.Type == "kv" && e.Options.Version == "2":
		return vaultdraft.KV
	case e.Type == "kv", e.Type == "generic":
		return vaultdraft.KVVersion1
	}
	return ""
}

// isBuiltIn reports whether every Vault has the mount.
func (e vaultMountEntry) isBuiltIn() bool {
	return slices.Contains([]string{"system", "identity", "cubbyhole", "agent_registry"},
		strings.TrimPrefix(e.Type, "ns_"))
}

// listMounts returns the secrets engines by their paths, which end in a slash.
func (r *vaultRun) listMounts(ctx context.Context) (map[string]vaultMountEntry, error) {
	var all map[string]vaultMountEntry
	err := r.server.at("sys").get(ctx, "mounts", &all)
	if vaultStatus(err) != http.StatusForbidden {
		r.seesAllMounts = true
		return all, err
	}
	// Every token may list the mounts in which it has some right.
	var own struct{ Secret map[string]vaultMountEntry }
	if r.server.at("sys").get(ctx, "internal/ui/mounts", &own) != nil {
		return nil, err
	}
	if r.only == nil {
		r.report.addDifference("The token cannot read sys/mounts, so only mounts in which it has permissions were " +
			"found. If those are all that you need, name them with --only.")
	}
	return own.Secret, nil
}

// moveEverything moves the mounts, or the parts of them that --only names, and drafts the policies and roles.
func (r *vaultRun) moveEverything(ctx context.Context) error {
	mounts, err := r.listMounts(ctx)
	if status := vaultStatus(err); status/100 == 4 && r.only == nil {
		if err := r.moveKeys(ctx, r.newMigration(kms.TransitMount, kms.TransitMount), nil); err != nil {
			return err
		}
		r.report.addDifference("Only transit/ was checked, because the Vault mounts could not be listed (%s). "+
			"If you need nothing else, name the keys in the command.", cli.OneLine(err))
		return nil
	} else if err != nil {
		return fmt.Errorf("cannot list Vault mounts: %w", err)
	}
	r.source = mounts["sys/"].Accessor
	r.report.Source = r.source
	parts, err := selectParts(mounts, r.only)
	if err != nil {
		return err
	}
	for _, path := range slices.Sorted(maps.Keys(mounts)) {
		entry, mount := mounts[path], strings.Trim(path, "/")
		if entry.engine() != "" {
			r.report.Mounts = append(r.report.Mounts, vaultdraft.Mount{Path: mount, Engine: entry.engine()})
		}
		switch {
		case ctx.Err() != nil, parts[path] == nil, entry.isBuiltIn():
		case entry.engine() == "":
			r.report.addNote("%s stays in Vault: Lockstep has no engine of type %s.", path, entry.Type)
		default:
			r.moveMount(ctx, mount, entry, parts[path])
		}
	}
	if r.only == nil && r.seesAllMounts && r.source != "" {
		if err := r.followRemovedMounts(ctx, mounts); err != nil {
			r.report.addGap("Could not check for mounts that were removed from Vault: %s", cli.OneLine(err))
		}
	}
	if r.report.Secrets != nil {
		r.adviseOnSecrets(ctx)
	}
	if ctx.Err() == nil && (r.only == nil || r.draftFile != "") {
		r.readPolicies(ctx)
		r.readAuthMethods(ctx)
		if r.checksAccess() {
			r.takeInventory(ctx)
		}
	}
	return nil
}

// selectParts returns the paths to move below each mount. The path "" is the whole mount.
func selectParts(mounts map[string]vaultMountEntry, only []string) (map[string][]string, error) {
	parts := map[string][]string{}
	paths := slices.Sorted(maps.Keys(mounts))
	for _, want := range only {
		isFolder := strings.HasSuffix(want, "/")
		want = strings.Trim(want, "/") + "/"
		i := slices.IndexFunc(paths, func(path string) bool { return strings.HasPrefix(want, path) })
		if i < 0 || mounts[paths[i]].engine() == "" {
			return nil, fmt.Errorf("--only %s is not in a transit or KV mount that the token can see", want)
		}
		part := want[len(paths[i]):]
		if !isFolder || mounts[paths[i]].engine() == vaultdraft.Transit {
			part = strings.TrimSuffix(part, "/")
		}
		parts[paths[i]] = append(parts[paths[i]], part)
	}
	for _, path := range paths {
		if only == nil || slices.Contains(parts[path], "") {
			parts[path] = []string{""}
		}
	}
	return parts, nil
}

func (r *vaultRun) moveMount(ctx context.Context, mount string, entry vaultMountEntry, parts []string) {
	move := r.moveKVMount
	if entry.engine() == vaultdraft.Transit {
		move = r.moveTransitMount
	}
	if err := move(ctx, mount, entry, parts); err != nil && ctx.Err() == nil {
		why := cli.OneLine(err)
		if r.only == nil && (vaultStatus(err) == http.StatusForbidden || kms.CodeOf(err) == kms.CodeAccessDenied) {
			why += "; add the permission, or name the other mounts with --only"
		}
		r.report.FailedMounts = append(r.report.FailedMounts, vaultMountFailure{mount, why})
	}
}

func (r *vaultRun) newMigration(from, to string) *vaultMigration {
	m := &vaultMigration{vaultOptions: r.vaultOptions, cluster: r.cluster, targetMount: to, source: r.source}
	if m.mount = from; r.server != nil {
		m.server = r.server.at(from)
	}
	return m
}

func (r *vaultRun) moveTransitMount(ctx context.Context, mount string, entry vaultMountEntry,
	names []string) (err error) {
	m := r.newMigration(mount, mount)
	if names[0] == "" {
		if names, err = m.names(ctx); err != nil {
			return err
		}
		r.nameRemovedKeys(ctx, mount, names)
	}
	if mount != kms.TransitMount {
		q := &kms.CreateMountRequest{Path: mount, Type: kms.MountTransit}
		q.Description = &entry.Description
		if err := r.enableMount(ctx, q); err != nil {
			return err
		}
	}
	if len(names) == 0 {
		return nil
	}
	return r.moveKeys(ctx, m, names)
}

// moveKeys moves the named transit keys, or all if there are no names.
func (r *vaultRun) moveKeys(ctx context.Context, m *vaultMigration, names []string) (err error) {
	if len(names) == 0 {
		if names, err = m.names(ctx); err != nil {
			return err
		} else if len(names) == 0 {
			return fmt.Errorf("no transit keys were found in %s/. For a KV mount, use --only", m.mount)
		}
	}
	m.selectedNames = names
	for i, name := range names {
		if ctx.Err() != nil {
			break
		}
		fmt.Fprintf(r.progress, "[%d/%d] %s\n", i+1, len(names), cli.Cell(keyPath(m.targetMount, name)))
		o := m.run(ctx, name)
		o.Mount = m.targetMount
		r.report.Keys = append(r.report.Keys, o)
	}
	return nil
}
