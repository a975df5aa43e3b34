package migratecmd

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/parallel"
	"github.com/lockstep-kms/lockstep/internal/retention"
	"github.com/lockstep-kms/lockstep/kms"
)

// A folder with a longer path can hold no name that the cluster takes. The limit also ends a listing that never would.
const vaultMaxFolderBytes = 1024

const (
	maxSecretVersions    = 250 // the number of versions that a secret can have in the cluster
	vaultDefaultVersions = 10  // the number that Vault keeps if neither the entry nor its mount says
)

// kvMigration copies the entries of one KV mount. Like a vaultMigration, it keeps no record of its progress.
type kvMigration struct {
	cluster    *client.Client
	server     *vaultServer
	isVersion1 bool
	dryRun     bool
	// keptThere and keptHere are the mount's max_versions in Vault and in the cluster.
	keptThere, keptHere int
}

// kvOutcome is the result of migrating one KV entry, or of a folder that could not be listed.
type kvOutcome struct {
	Name    string `json:"name"` // MOUNT/PATH
	Mount   string `json:"mount"`
	Result  string `json:"result"`
	Moved   int    `json:"versions_moved"`
	Present int    `json:"versions_present"`
	// Hidden lists the soft-deleted versions, whose values Vault does not hand out.
	Hidden  []int    `json:"versions_hidden,omitempty"`
	Expires bool     `json:"expires,omitempty"` // Vault will hide a version later, and the cluster will not.
	Error   string   `json:"error,omitempty"`
	Notes   []string `json:"notes,omitempty"`
}

// kvMetadata is Vault's description of an entry.
type kvMetadata struct {
	Created     time.Time         `json:"created_time"`
	MaxVersions int               `json:"max_versions"`
	CASRequired bool              `json:"cas_required"`
	Custom      map[string]string `json:"custom_metadata"`
	Versions    map[int]kvVersion `json:"versions"`
}

type kvVersion struct {
	Created   time.Time `json:"created_time"`
	Deletion  string    `json:"deletion_time"` // empty, or a time that may lie ahead
	Destroyed bool      `json:"destroyed"`
}

// deletedAt returns the time at which the version was hidden, or nil if it is visible.
func (v kvVersion) deletedAt() *time.Time {
	if at, err := time.Parse(time.RFC3339Nano, v.Deletion); err == nil && !at.After(time.Now()) {
		return &at
	}
	return nil
}

func (m *kvMigration) name(path string) string { return m.server.mount + "/" + path }

func (m *kvMigration) listFolder(ctx context.Context, folder string) ([]string, error) {
	switch {
	case len(folder) > vaultMaxFolderBytes:
		return nil, errors.New("the path is too long")
	case m.isVersion1:
		return m.server.listNames(ctx, escapePath(folder))
	}
	return m.server.listNames(ctx, "metadata/"+escapePath(folder))
}

// find returns the entries below a path, or the path itself if it is no folder. The path "" is the whole mount.
func (m *kvMigration) find(ctx context.Context, path string) (paths []string, failed []kvOutcome, err error) {
	if path == "" {
		return m.walk(ctx, "")
	}
	paths, failed, err = m.walk(ctx, path+"/")
	if paths == nil && failed == nil && (err == nil || vaultStatus(err) == http.StatusForbidden) {
		return []string{path}, nil, nil
	}
	return paths, failed, err
}

// walk returns the paths of the entries below a folder, and an outcome for each folder below it that cannot be listed.
func (m *kvMigration) walk(ctx context.Context, folder string) (paths []string, failed []kvOutcome, err error) {
	names, err := m.listFolder(ctx, folder)
	for _, name := range names {
		if !strings.HasSuffix(name, "/") {
			paths = append(paths, folder+name)
			continue
		}
		more, moreFailed, err := m.walk(ctx, folder+name)
		if ctx.Err() != nil {
			return nil, nil, ctx.Err()
		} else if err != nil {
			failed = append(failed, kvOutcome{Name: m.name(folder + name), Mount: m.server.mount, Result: "failed",
				Error: cli.OneLine(err)})
		}
		paths, failed = append(paths, more...), append(failed, moreFailed...)
	}
	return paths, failed, err
}

// moveAll copies the entries at paths, a few at a time, and calls done with each outcome.
func (m *kvMigration) moveAll(ctx context.Context, paths []string, done func(kvOutcome)) {
	for o := range parallel.Map(slices.Values(paths), func(path string) kvOutcome { return m.run(ctx, path) }) {
		if ctx.Err() != nil {
			return
		}
		done(o)
	}
}

func (m *kvMigration) run(ctx context.Context, path string) kvOutcome {
	o := kvOutcome{Name: m.name(path), Mount: m.server.mount}
	move := m.move
	if m.isVersion1 {
		move = m.moveVersion1
	}
	switch changes, err := move(ctx, path, &o); {
	case err != nil:
		o.Result, o.Error = "failed", cli.OneLine(err)
	case !changes:
		o.Result = "already here"
	case m.dryRun:
		o.Result = "to be moved"
	default:
		o.Result = "moved"
	}
	return o
}

// move copies the versions that the cluster lacks, and reports whether there was anything to copy.
func (m *kvMigration) move(ctx context.Context, path string, o *kvOutcome) (bool, error) {
	var there kvMetadata
	if err := m.server.get(ctx, "metadata/"+escapePath(path), &there); err != nil {
		return false, err
	}
	here, err := m.cluster.DescribeSecret(ctx, &kms.SecretRequest{Name: o.Name})
	isNew := kms.CodeOf(err) == kms.CodeNotFound
	if isNew {
		here = &kms.SecretAnswer{}
	} else if err != nil {
		return false, err
	}
	if there.MaxVersions > maxSecretVersions {
		o.Notes = append(o.Notes, fmt.Sprintf("It keeps %d versions in Vault, and only %d here.", there.MaxVersions,
			maxSecretVersions))
	}
	there.MaxVersions = m.maxVersions(there.MaxVersions)
	missing, err := compareVersions(&there, here, o)
	if err != nil {
		return false, err
	}
	if !isNew && (!maps.Equal(there.Custom, here.Metadata) || there.MaxVersions != here.MaxVersions ||
		there.CASRequired != here.CASRequired) {
		o.Notes = append(o.Notes, "Its settings or metadata differ from Vault's, and are kept. "+
			"'lockstep secret update' changes them.")
	}
	if !isNew && missing == nil {
		return false, nil
	}
	if n := countValues(&there, here, missing); n > maxSecretVersions {
		return false, fmt.Errorf("it would have %d versions, and a secret has at most %d. Nothing was changed: "+
			"destroy versions in Vault that are no longer needed", n, maxSecretVersions)
	}
	q := &kms.ImportSecretRequest{Name: o.Name, CreatedAt: &there.Created, MaxVersions: &there.MaxVersions,
		CASRequired: &there.CASRequired, Metadata: there.Custom}
	if missing == nil && !m.dryRun { // Vault has only its metadata.
		_, err = m.cluster.ImportSecret(ctx, q)
	}
	for _, n := range missing {
		if err := m.moveVersion(ctx, path, q, n, there.Versions[n], o); err != nil {
			if o.Moved+o.Present > 0 {
				return false, fmt.Errorf("AN OLD VALUE IS CURRENT HERE until a run gets past version %d: %w", n, err)
			}
			return false, fmt.Errorf("version %d: %w", n, err)
		}
		o.Moved++
	}
	return true, err
}

// maxVersions returns the max_versions for an entry that has the given one in Vault. On both sides the higher of the
// entry's and the mount's numbers holds, so the entry makes up for a lower number of the mount here. Otherwise the next
// write would destroy versions that Vault keeps.
func (m *kvMigration) maxVersions(own int) int {
	own = min(own, maxSecretVersions)
	there := cmp.Or(max(own, m.keptThere), vaultDefaultVersions)
	if retention.Of(own, &kms.Mount{MaxVersions: m.keptHere}).DestroysMore(retention.Limit(there)) {
		return there
	}
	return own
}

// countValues returns the number of values that the secret in the cluster has once the missing versions are added.
func countValues(there *kvMetadata, here *kms.SecretAnswer, missing []int) (n int) {
	for _, v := range here.Versions {
		if !v.Destroyed {
			n++
		}
	}
	for _, version := range missing {
		if v := there.Versions[version]; !v.Destroyed && v.deletedAt() == nil {
			n++
		}
	}
	return n
}

// compareVersions returns Vault's versions that are newer than all in the cluster. It fails if the two sides have
// different histories, since their version numbers would then mean different values.
func compareVersions(there *kvMetadata, here *kms.SecretAnswer, o *kvOutcome) (missing []int, err error) {
	var newest, common int
	for _, v := range here.Versions {
		newest = v.Version
		original, ok := there.Versions[v.Version]
		if !ok {
			continue
		}
		if original.Created.UnixMilli() != v.CreatedAt.UnixMilli() {
			return nil, fmt.Errorf("version %d here is not Vault's version %[1]d, so both sides have written it. "+
				"Nothing was changed: compare the values, and write the right one here", v.Version)
		}
		o.Present++
		common = v.Version
		switch isVisible := !original.Destroyed && original.deletedAt() == nil; {
		case !isVisible && !v.Destroyed && v.DeletedAt == nil:
			o.Notes = append(o.Notes, fmt.Sprintf("Vault has deleted version %d, which is still served here. "+
				"To hide it: 'lockstep secret delete %s %[1]d'", v.Version, o.Name))
		case isVisible && v.Destroyed:
			o.Notes = append(o.Notes, fmt.Sprintf("Only Vault has the value of version %d.", v.Version))
		case !original.Destroyed && v.Destroyed:
			o.Hidden = append(o.Hidden, v.Version)
		}
	}
	for _, n := range slices.Sorted(maps.Keys(there.Versions)) {
		if n > newest {
			missing = append(missing, n)
		} else if n > common && common > 0 { // A write here has skipped this number.
			return nil, fmt.Errorf("version %d is only in Vault and version %d only here, so both sides have written "+
				"it. Nothing was changed: compare the values, and write the right one here", n, newest)
		}
	}
	// Without a version in common, only the creation time tells that this is the same entry.
	if newest > 0 && o.Present == 0 && there.Created.UnixMilli() != here.CreatedAt.UnixMilli() {
		return nil, errors.New("another secret has this name here. Nothing was changed: compare the values, and " +
			"write the right one here")
	}
	return missing, nil
}

// moveVersion imports one version with the settings in q. One request for each keeps every request small.
func (m *kvMigration) moveVersion(ctx context.Context, path string, q *kms.ImportSecretRequest, n int, v kvVersion,
	o *kvOutcome) error {
	imported := kms.ImportedSecretVersion{Version: n, CreatedAt: v.Created, DeletedAt: v.deletedAt(),
		Destroyed: v.Destroyed}
	hasValue := !v.Destroyed && imported.DeletedAt == nil
	if !v.Destroyed && !hasValue {
		o.Hidden = append(o.Hidden, n)
	}
	if o.Expires = o.Expires || hasValue && v.Deletion != ""; m.dryRun {
		return nil
	}
	if hasValue {
		var data struct{ Data json.RawMessage }
		defer func() { clear(data.Data) }()
		if err := m.server.get(ctx, fmt.Sprintf("data/%s?version=%d", escapePath(path), n), &data); err != nil {
			return err
		}
		if imported.Value = kms.Sensitive(data.Data); !bytes.HasPrefix(data.Data, []byte("{")) {
			return fmt.Errorf("%s has no value in Vault's answer", o.Name)
		}
	}
	q.Versions = []kms.ImportedSecretVersion{imported}
	_, err := m.cluster.ImportSecret(ctx, q)
	return err
}

// moveVersion1 copies an entry of KV version 1, which has a value and nothing else.
func (m *kvMigration) moveVersion1(ctx context.Context, path string, o *kvOutcome) (bool, error) {
	if m.dryRun {
		_, err := m.cluster.DescribeSecret(ctx, &kms.SecretRequest{Name: o.Name})
		if kms.CodeOf(err) == kms.CodeNotFound {
			o.Moved = 1
			return true, nil
		}
		o.Present = 1
		return false, err
	}
	var value json.RawMessage
	defer func() { clear(value) }()
	if err := m.server.call(ctx, http.MethodGet, escapePath(path), nil, &value); err != nil {
		return false, err
	}
	here, err := m.cluster.GetSecret(ctx, &kms.GetSecretRequest{Name: o.Name})
	switch {
	case kms.CodeOf(err) == kms.CodeNotFound:
		_, err = m.cluster.PutSecret(ctx, &kms.PutSecretRequest{Name: o.Name, Value: kms.Sensitive(value), CAS: new(0)})
		o.Moved = 1
		return true, err
	case err != nil:
		return false, err
	}
	defer clear(here.Value)
	if o.Present = 1; !bytes.Equal(here.Value, value) {
		return false, errors.New("it has another value here. Nothing was changed: compare the values, and write " +
			"the right one here")
	}
	return false, nil
}
