package migratecmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/listing"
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
	cluster        *client.Client
	server         *vaultServer
	isVersion1     bool
	dryRun, verify bool
	source         string // identifies the Vault; "" if it does not tell
	isGone         bool   // whether Vault no longer has the mount
	planned        *plannedSecrets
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
	Hidden  []int  `json:"versions_hidden,omitempty"`
	Expires bool   `json:"expires,omitempty"` // Vault will hide a version later, and the cluster will not.
	Error   string `json:"error,omitempty"`
	// Removed lists the versions that this run hides here, because Vault no longer serves them.
	Removed     []int    `json:"versions_removed,omitempty"`
	Differences []string `json:"differences,omitempty"` // what is still not as in Vault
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

func (v kvVersion) isServed() bool { return !v.Destroyed && v.deletedAt() == nil }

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

// pathsHere returns the paths of the cluster's secrets that begin with prefix. Vault may have removed some of them.
func (m *kvMigration) pathsHere(ctx context.Context, prefix string) (paths []string, _ error) {
	q := &kms.ListSecretsRequest{Prefix: m.name(prefix), Limit: 1000}
	for page, err := range listing.Pages(&q.Marker, func(a *kms.ListSecretsAnswer) string { return a.NextMarker },
		func() (*kms.ListSecretsAnswer, error) { return m.cluster.ListSecrets(ctx, q) }) {
		if err != nil {
			return nil, err
		}
		for _, name := range page.Names {
			paths = append(paths, strings.TrimPrefix(name, m.name("")))
		}
	}
	return paths, nil
}

// describe reads an entry in Vault, and returns nil if there is none. Version 1 has a value and no metadata.
func (m *kvMigration) describe(ctx context.Context, path string) (_ *kvMetadata, value kms.Sensitive, err error) {
	there := &kvMetadata{}
	switch {
	case m.isGone:
		return nil, nil, nil
	case m.isVersion1:
		err = m.server.get(ctx, escapePath(path), (*json.RawMessage)(&value))
	default:
		err = m.server.get(ctx, "metadata/"+escapePath(path), there)
		if err == nil && there.Created.IsZero() { // An entry without versions would hide all that are here.
			err = errors.New("the Vault response has no metadata")
		}
	}
	if e, ok := errors.AsType[*vaultError](err); ok && e.isAbsence {
		return nil, nil, nil
	} else if err != nil {
		return nil, nil, err
	}
	return there, value, nil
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

// run brings one entry up to date. The result is "" for a secret that does not concern the move.
func (m *kvMigration) run(ctx context.Context, path string) kvOutcome {
	e := &kvEntry{kvMigration: m, path: path, kvOutcome: kvOutcome{Name: m.name(path), Mount: m.server.mount}}
	switch err := e.move(ctx); {
	case errors.Is(err, errNotOfThisMove):
	case err != nil:
		e.Result, e.Error = "failed", cli.OneLine(err)
	case e.Differences != nil:
		e.Result = "differs"
	case e.there == nil && !e.changes:
		e.Result = "only here"
	case !e.changes:
		e.Result = "already here"
	default:
		if e.Result = "moved"; e.there == nil {
			e.Result = "hidden"
		}
		if m.dryRun {
			e.Result = "to be " + e.Result
		}
	}
	return e.kvOutcome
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
