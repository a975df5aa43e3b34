package keys

import (
	"cmp"
	"errors"
	"net/url"
	"reflect"
	"strings"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/paging"
	"github.com/lockstep-kms/lockstep/service/validate"
)

func aliasHandlers(all map[*kms.Operation]*gate.Handler) {
	all[kms.OpCreateAlias] = gate.Write(nil, createAlias, gate.Replay(replayedAlias, aliasAnswer))
	all[kms.OpUpdateAlias] = gate.Write(nil, updateAlias, gate.Replay(replayedAlias, aliasAnswer))
	all[kms.OpDeleteAlias] = gate.Write(nil, deleteAlias, gate.Replay(replayedAlias, gate.Nothing))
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

func takeAliasName(r *gate.Request, member, name string) error {
	if err := kms.ValidateAliasName(name); err != nil {
		return err
	}
	r.Note(member, name)
	return nil
}

// takeTarget refuses targets that are aliases.
func takeTarget(r *gate.Request, m *validate.Field, v reflect.Value) error {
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
	k, c, err := begin(r, "alias.created")
	if err != nil {
		return nil, err
	}
	return writeNewAlias(r, c, q.AliasName, k)
}

func writeNewAlias(r *gate.Request, c *gate.Change, name string, k *catalog.Key) (*gate.Change, error) {
	arn := aliasResource(r, name)
	_, err := r.View.Alias(r.Scope, name)
	if err := c.Absent(err, r.View.IDs().Alias(r.Scope, name), "An alias with the name %s already exists", arn); err != nil {
		return nil, err
	}
	now := r.LogNow()
	return writeAlias(r, c, &kms.Alias{Schema: 1, Scope: r.Scope, Name: name, KeyID: k.ID, Created: now, Updated: now}, k, true)
}

// nameNewKey adds an alias to the change that makes the key k, if the caller could also create the alias right afterwards.
func nameNewKey(r *gate.Request, c *gate.Change, k *kms.Key, document, name string) error {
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
	f := gate.Facts{Op: kms.OpCreateAlias, Message: &kms.CreateAliasRequest{AliasName: name, TargetKeyID: k.ID}, Alias: name}
	if err := r.Allow(&q, f); err != nil {
		return err
	}
	q.Resource, q.Key, q.Policy, f.Key = key.ARN, true, parsed, key
	if err := r.Allow(&q, f); err != nil {
		return err
	}
	_, err = writeNewAlias(r, c, name, key)
	return err
}

// aliasMeant returns the name of the alias that a request is about, if the caller may change it, and guards for the records that decide
// that. If a path can mean two aliases, it means the one that exists; if both exist, the request is refused.
func aliasMeant(r *gate.Request, name string) (string, []fsm.Guard, error) {
	or := r.Call.OrAlias
	if or == "" {
		return name, nil, r.AllowAlias(name)
	}
	there := func(name string) bool {
		_, err := r.View.Alias(r.Scope, name)
		return !errors.Is(err, catalog.ErrNotFound)
	}
	if !there(name) {
		name, or = or, name
		if err := kms.ValidateAliasName(name); err != nil {
			return "", nil, err
		}
	}
	err := r.AllowAlias(name)
	if err == nil && there(or) {
		short, long := strings.TrimPrefix(r.Call.OrAlias, kms.AliasPrefix), kms.AliasPrefix+r.Call.OrAlias
		err = kms.Errorf(kms.CodeValidation, "There are both %s and %s, and the path can mean either. It ends in %s for the first and in %s for the second.",
			r.Call.OrAlias, long, url.PathEscape(short), url.PathEscape(long))
	}
	return name, []fsm.Guard{catalog.Absent(r.View.IDs().Alias(r.Scope, or))}, err
}

func updateAlias(r *gate.Request, q *kms.UpdateAliasRequest) (*gate.Change, error) {
	name, others, err := aliasMeant(r, q.AliasName)
	if err != nil {
		return nil, err
	}
	to, c, err := begin(r, "alias.updated")
	if err != nil {
		return nil, err
	}
	c.Guard(others...)
	old, err := findAlias(r, c, name)
	if err != nil {
		return nil, err
	}
	if err := sameKind(r, old, to); err != nil {
		return nil, err
	}
	alias := old.Alias
	alias.KeyID, alias.Updated = to.ID, r.LogNow()
	return writeAlias(r, c, &alias, to, old.KeyID != to.ID)
}

// sameKind refuses to move an alias between keys of different kinds: whoever uses it would do so with the
// wrong algorithms. An alias whose key is gone goes anywhere.
func sameKind(r *gate.Request, alias *catalog.Alias, to *catalog.Key) error {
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
		return kms.Errorf(kms.CodeValidation, "An alias moves between keys of one type and usage: %s is of key spec %s for %s, %s of key spec %s for %s.",
			from.ARN, from.Spec, from.Usage, to.ARN, to.Spec, to.Usage)
	}
	return nil
}

// findAlias returns an alias that the caller may change, and guards what it read: the key
// it names must allow it too, unless that key is gone.
func findAlias(r *gate.Request, c *gate.Change, name string) (*catalog.Alias, error) {
	arn := aliasResource(r, name)
	old, err := r.View.Alias(r.Scope, name)
	if err != nil {
		return nil, gate.NotFound(err, "Alias %s is not found.", arn)
	}
	c.Guard(old.Guard())
	from, err := r.View.Key(r.Scope, old.Target)
	switch {
	case err == nil:
		c.Guard(from.Guard())
		r.Resource(from.ARN, gate.TypeKey)
		err = r.AllowKey(from, r.Op.Action, name, nil)
	case errors.Is(err, catalog.ErrNotFound):
		c.Guard(catalog.Absent(r.View.IDs().Key(r.Scope, old.KeyID)))
		err = nil
	}
	return old, err
}

// aliasResource notes an alias for the audit record and returns its ARN.
func aliasResource(r *gate.Request, name string) string {
	arn := kms.ARN(r.Partition, r.Scope, name)
	r.Resource(arn, gate.TypeAlias)
	return arn
}

// writeAlias writes an alias of a key; one that the key does not have yet, within the key's limit.
func writeAlias(r *gate.Request, c *gate.Change, alias *kms.Alias, k *catalog.Key, another bool) (*gate.Change, error) {
	ids := r.View.IDs()
	scope := ids.AliasesOf(k.Scope, k.ID)
	if another {
		if err := c.RequireBelow(r, scope, gate.MaxAliasesOfKey, "The key "+k.ARN, "aliases"); err != nil {
			return nil, err
		}
	}
	c.Answer = aliasAnswer(r, alias)
	return c, c.Put(r, ids.Alias(alias.Scope, alias.Name), alias, scope)
}

// replayedAlias returns the alias that an earlier request wrote, as it is now or was last.
func replayedAlias(r *gate.Request, rs *gate.Records) (*kms.Alias, error) {
	a, err := gate.Record[kms.Alias](rs, fsm.KindAlias)
	if err != nil {
		return nil, err
	}
	aliasResource(r, a.Name)
	return a, r.AllowAlias(a.Name)
}

func deleteAlias(r *gate.Request, q *kms.DeleteAliasRequest) (*gate.Change, error) {
	name, others, err := aliasMeant(r, q.AliasName)
	if err != nil {
		return nil, err
	}
	c := &gate.Change{Event: "alias.deleted", Answer: &kms.Empty{}}
	c.Guard(others...)
	old, err := findAlias(r, c, name)
	if err != nil {
		return nil, err
	}
	return c, c.Delete(r, fsm.Ref{Kind: fsm.KindAlias, ID: old.Record}, &old.Alias)
}

func listAliases(r *gate.Request, q *kms.ListAliasesRequest) (any, error) {
	if err := r.AllowAll(); err != nil {
		return nil, err
	}
	p, err := paging.Of(r, q.Marker, q.Limit, 50)
	if err != nil {
		return nil, err
	}
	var all []*catalog.Alias
	if q.KeyID == "" {
		all = r.View.Aliases(r.Scope, p.After, p.Read)
	} else {
		k, err := r.FindKey(r.Key, r.Op.Action)
		if err != nil {
			return nil, err
		}
		all = r.View.AliasesOf(r.Scope, k.Raw, p.After, p.Read)
	}
	shown, next := paging.Cut(p, all, func(a *catalog.Alias) string { return a.Name })
	return &kms.ListAliasesAnswer{NextMarker: next,
		Aliases: paging.Each(shown, func(a *catalog.Alias) kms.AliasEntry { return aliasEntry(r, &a.Alias) })}, nil
}
