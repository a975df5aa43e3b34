package keys

import (
	"cmp"
	"errors"
	"net/url"
	"reflect"
	"strings"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/paging"
	"github.com/lockstep-kms/lockstep/service/validate"
)

func aliasHandlers(all map[*kms.Operation]*gate.Handler) {
	all[kms.OpCreateAlias] = gate.Write(nil, createAlias, gate.Replay(replayedAlias, aliasAnswer), gate.Grows)
	all[kms.OpUpdateAlias] = gate.Write(nil, updateAlias, gate.Replay(replayedAlias, aliasAnswer))
	all[kms.OpDeleteAlias] = gate.Write(nil, deleteAlias, gate.Replay(replayedAlias, gate.EmptyResponse))
	all[kms.OpListAliases] = gate.Read(nil, listAliases)
}

func aliasEntry(r *gate.Request, a *kms.Alias) kms.AliasEntry {
	return kms.AliasEntry{
		AliasName: a.Name, AliasARN: kms.ARN(r.Partition, a.Scope, a.Name), TargetKeyID: a.KeyID,
		CreationDate: kms.Time(a.Created), LastUpdatedDate: kms.Time(a.Updated),
	}
}

func aliasAnswer(r *gate.Request, a *kms.Alias) *kms.AliasAnswer {
	return &kms.AliasAnswer{Alias: aliasEntry(r, a)}
}

func parseAliasName(r *gate.Request, member, name string) error {
	if err := kms.ValidateAliasName(name); err != nil {
		return err
	}
	r.Note(member, name)
	return nil
}

// parseTargetKey parses the target key of an alias. It rejects a target that is itself an alias.
func parseTargetKey(r *gate.Request, m *validate.Field, v reflect.Value) error {
	var err error
	if r.Key, err = r.ParseKey(v.String()); err != nil {
		return err
	}
	if r.Key.Alias != "" {
		return kms.Errorf(kms.CodeValidation, "Aliases must refer to keys. Not aliases")
	}
	r.Note(m.Name, v.String())
	return nil
}

func createAlias(r *gate.Request, q *kms.CreateAliasRequest) (*gate.Change, error) {
	if err := r.AllowAlias(q.AliasName); err != nil {
		return nil, err
	}
	k, c, err := beginKeyChange(r, "alias.created")
	if err != nil {
		return nil, err
	}
	return writeNewAlias(r, c, q.AliasName, k)
}

func writeNewAlias(r *gate.Request, c *gate.Change, name string, k *catalog.Key) (*gate.Change, error) {
	arn := noteAliasResource(r, name)
	if path, _ := kms.SplitMountedAlias(name); path != kms.TransitMount {
		m, err := r.View.Mount(r.Scope, path)
		if errors.Is(err, catalog.ErrNotFound) || err == nil && m.Type != kms.MountTransit {
			err = kms.Errorf(kms.CodeInvalidAliasName,
				"The alias needs a transit mount at %s: see 'lockstep mount enable'.", path)
		}
		if err != nil {
			return nil, err
		}
	}
	_, err := r.View.Alias(r.Scope, name)
	if err := gate.RequireAbsent(err, "An alias with the name %s already exists",
		arn); err != nil {
		return nil, err
	}
	now := r.LogNow()
	return writeAlias(r, c, &kms.Alias{Schema: 1, Scope: r.Scope, Name: name, KeyID: k.ID, Created: now, Updated: now}, k, true)
}

// aliasNewKey adds an alias to the change that creates key k. The caller needs the same permissions as for creating the
// alias in a separate request.
func aliasNewKey(r *gate.Request, c *gate.Change, k *kms.Key, document, name string) error {
	parsed, err := gate.ParsePolicy(policy.KeyPolicy, kms.PolicyDocument(cmp.Or(document, defaultPolicy(r))))
	if err != nil {
		return err
	}
	raw, err := kms.KeyIDBytes(k.ID)
	if err != nil {
		return err
	}
	key := &catalog.Key{Key: *k, ARN: kms.ARN(r.Partition, k.Scope, "key/"+k.ID), Raw: raw}
	q := auth.Query{Action: kms.OpCreateAlias.Action, Resource: kms.ARN(r.Partition, r.Scope, name), ResourceAccount: k.Scope.Account}
	f := gate.Facts{Op: kms.OpCreateAlias, Message: &kms.CreateAliasRequest{AliasName: name, TargetKeyID: k.ID},
		Alias: name}
	if err := r.Allow(&q, f); err != nil {
		return err
	}
	q.Resource, q.Key, q.Policy, f.Key = key.ARN, true, parsed, key
	if err := r.Allow(&q, f); err != nil {
		return err
	}
	r.NoteIncluded(kms.OpCreateAlias, audit.Texts("aliasName", name, "targetKeyId", k.ID))
	_, err = writeNewAlias(r, c, name, key)
	return err
}

// resolveAliasName returns the name of the alias that a request refers to, after checking that the caller may change
// it. A REST path can mean either the given name or r.Call.FallbackAlias. In that case the alias that exists is chosen,
// and the request is rejected if both exist.
func resolveAliasName(r *gate.Request, name string) (string, error) {
	other := r.Call.FallbackAlias
	if other == "" {
		return name, r.AllowAlias(name)
	}
	exists := func(name string) bool {
		_, err := r.View.Alias(r.Scope, name)
		return !errors.Is(err, catalog.ErrNotFound)
	}
	if !exists(name) {
		name, other = other, name
		if err := kms.ValidateAliasName(name); err != nil {
			return "", err
		}
	}
	err := r.AllowAlias(name)
	if err == nil && exists(other) {
		short, long := strings.TrimPrefix(r.Call.FallbackAlias, kms.AliasPrefix), kms.AliasPrefix+r.Call.FallbackAlias
		err = kms.Errorf(kms.CodeValidation, "The path is ambiguous, because both %s and %s exist. End the path with "+
			"%s for the first alias or %s for the second.",
			r.Call.FallbackAlias, long, url.PathEscape(short), url.PathEscape(long))
	}
	return name, err
}

func updateAlias(r *gate.Request, q *kms.UpdateAliasRequest) (*gate.Change, error) {
	name, err := resolveAliasName(r, q.AliasName)
	if err != nil {
		return nil, err
	}
	to, c, err := beginKeyChange(r, "alias.updated")
	if err != nil {
		return nil, err
	}
	old, err := findAlias(r, name)
	if err != nil {
		return nil, err
	}
	if err := checkSameKind(r, old, to); err != nil {
		return nil, err
	}
	r.Note("previousKeyId", old.KeyID)
	alias := old.Alias
	alias.KeyID, alias.Updated = to.ID, r.LogNow()
	return writeAlias(r, c, &alias, to, old.KeyID != to.ID)
}

// checkSameKind rejects moving an alias to a key of a different type or usage, because the alias's users would then
// call it with the wrong algorithms. An alias whose key no longer exists can be moved to any key.
func checkSameKind(r *gate.Request, alias *catalog.Alias, to *catalog.Key) error {
	from, err := r.View.Key(r.Scope, alias.Target)
	if errors.Is(err, catalog.ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	asymmetric := func(k *catalog.Key) bool {
		spec, known := k.Spec.Spec()
		return known && spec.Asymmetric
	}
	if from.Usage != to.Usage || asymmetric(from) != asymmetric(to) {
		return kms.Errorf(kms.CodeValidation, "An alias can only move between keys of the same type and usage: %s "+
			"has key spec %s for %s, but %s has key spec %s for %s.",
			from.ARN, from.Spec, from.Usage, to.ARN, to.Spec, to.Usage)
	}
	return nil
}

// findAlias returns an alias. If the target key still exists, it also checks that the caller may perform the operation
// on that key.
func findAlias(r *gate.Request, name string) (*catalog.Alias, error) {
	arn := noteAliasResource(r, name)
	old, err := r.View.Alias(r.Scope, name)
	if err != nil {
		return nil, gate.NotFound(err, "Alias %s is not found.", arn)
	}
	from, err := r.View.Key(r.Scope, old.Target)
	switch {
	case err == nil:
		r.NoteResource(from.ARN, gate.TypeKey)
		err = r.AllowKey(from, r.Op.Action, name, nil)
	case errors.Is(err, catalog.ErrNotFound):
		err = nil
	}
	return old, err
}

// noteAliasResource adds an alias to the resources of the audit record and returns its ARN.
func noteAliasResource(r *gate.Request, name string) string {
	arn := kms.ARN(r.Partition, r.Scope, name)
	r.NoteResource(arn, gate.TypeAlias)
	return arn
}

// writeAlias adds to c the write of an alias that points to key k. isNew reports that the alias did not point to k
// before. In that case the limit on the aliases of k is enforced.
func writeAlias(r *gate.Request, c *gate.Change, alias *kms.Alias, k *catalog.Key, isNew bool) (*gate.Change, error) {
	ids := r.View.IDs()
	scope := ids.AliasesOf(k.Scope, k.ID)
	if isNew {
		if err := r.RequireBelow(scope, limits.Aliases, "The key "+k.ARN); err != nil {
			return nil, err
		}
	}
	c.Answer = aliasAnswer(r, alias)
	return c, c.Put(r, ids.Alias(alias.Scope, alias.Name), alias, scope)
}

// replayedAlias returns the current state of the alias that an earlier request wrote. For a deleted alias, it returns
// the last state.
func replayedAlias(r *gate.Request, rs *gate.Records) (*kms.Alias, error) {
	a, err := gate.Record[kms.Alias](rs, fsm.KindAlias)
	if err != nil {
		return nil, err
	}
	noteAliasResource(r, a.Name)
	return a, r.AllowAlias(a.Name)
}

func deleteAlias(r *gate.Request, q *kms.DeleteAliasRequest) (*gate.Change, error) {
	name, err := resolveAliasName(r, q.AliasName)
	if err != nil {
		return nil, err
	}
	c := &gate.Change{Event: "alias.deleted", Answer: &kms.Empty{}}
	old, err := findAlias(r, name)
	if err != nil {
		return nil, err
	}
	return c, c.Delete(r, fsm.Ref{Kind: fsm.KindAlias, ID: old.Record}, &old.Alias)
}

func listAliases(r *gate.Request, q *kms.ListAliasesRequest) (any, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	p, err := paging.Of(r, q.Marker, q.Limit, 50)
	if err != nil {
		return nil, err
	}
	var all []*catalog.Alias
	if q.KeyID == "" {
		all = r.View.Aliases(r.Scope, p.After, p.ReadLimit)
	} else {
		k, err := r.FindKey(r.Key, r.Op.Action)
		if err != nil {
			return nil, err
		}
		all = r.View.AliasesOf(r.Scope, k.Raw, p.After, p.ReadLimit)
	}
	shown, next := paging.Cut(p, all, func(a *catalog.Alias) string { return a.Name })
	return &kms.ListAliasesAnswer{NextMarker: next,
		Aliases: paging.Each(shown, func(a *catalog.Alias) kms.AliasEntry { return aliasEntry(r, &a.Alias) })}, nil
}
