// Package secrets has the operations on secrets: versioned values that are encrypted under a key and given back to who may read them.
// Databases that do their own encryption keep their keys so. Vault's door serves them as KV version 2.
//
// A database needs an old version for as long as a page or a backup is encrypted with it, and nobody here can tell how long that is. So the
// invariant that matters most: a value goes only on the word of somebody who may destroy it. A limit refuses the write instead, and a key
// cannot be deleted while a value is encrypted under it.
package secrets

import (
	"errors"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/paging"
	"github.com/lockstep-kms/lockstep/service/validate"
)

// Bind binds the operations on secrets.
func Bind(t *gate.Table) {
	t.Parsers["SecretName"] = gate.StringParser(takeName)
	t.Handlers[kms.OpGetSecret] = gate.Read(nil, get, gate.AuditResponse(gotElements))
	t.Handlers[kms.OpPutSecret] = gate.Write(checkPut, put, replayPut, gate.Takes("SecretVersion", takeCAS), gate.AuditResponse(putElements))
	t.Handlers[kms.OpDescribeSecret] = gate.Read(nil, describe)
	t.Handlers[kms.OpListSecrets] = gate.Read(nil, list)
	t.Handlers[kms.OpUpdateSecret] = gate.Write(checkUpdate, update, replay)
	t.Handlers[kms.OpDeleteSecretVersions] = gate.Write(checkVersions, eachVersion("secret.hidden", hide), replay)
	t.Handlers[kms.OpUndeleteSecretVersions] = gate.Write(checkVersions, eachVersion("secret.shown", show), replay)
	t.Handlers[kms.OpDestroySecretVersions] = gate.Write(checkVersions, eachVersion("secret.versions_destroyed", destroyValue), replay)
	t.Handlers[kms.OpDestroySecret] = gate.Write(nil, destroy, replay)
}

// typeSecret is the type of the resource in audit records.
const typeSecret = "Lockstep::Secret"

// Limits of a secret's metadata.
const (
	maxNotes     = 64
	maxNoteBytes = 8 << 10
)

// takeName refuses names that a URL would not carry as they are, or that a terminal would not show.
func takeName(r *gate.Request, member, name string) error {
	if err := validate.Named("SecretName").Refuse(member, name); err != nil {
		return err
	}
	parts := strings.Split(name, "/")
	if len(parts) < 2 || slices.ContainsFunc(parts, func(p string) bool { return p == "" || p == "." || p == ".." }) ||
		!utf8.ValidString(name) || strings.ContainsFunc(name, func(c rune) bool { return !unicode.IsPrint(c) }) {
		return kms.Errorf(kms.CodeValidation, "A secret's name is MOUNT/PATH, such as kv/shop/db: printable text, with no empty part and no part that is . or .. alone.")
	}
	switch strings.ToLower(parts[0]) {
	case "sys", "auth", "transit", "identity", "cubbyhole":
		return kms.Errorf(kms.CodeValidation, "%s/ means something else to Vault's clients: use another mount, such as kv/.", parts[0])
	}
	r.Note(member, name)
	return nil
}

// ARN returns the ARN of a secret.
func ARN(partition string, s kms.Scope, name string) string {
	return "arn:" + partition + ":kv:" + s.Region + ":" + s.Account + ":secret/" + name
}

func arnOf(r *gate.Request, name string) string { return ARN(r.Partition, r.Scope, name) }

// allow checks that the caller may do an operation with a name, whether or not there is such a secret.
func allow(r *gate.Request, op *kms.Operation, name string) error {
	return r.Allow(&auth.Query{Action: op.Action, Resource: arnOf(r, name), ResourceAccount: r.Scope.Account}, gate.Facts{})
}

// authorize checks the right to the request's own operation, and notes the secret for the audit record.
func authorize(r *gate.Request, name string) error {
	r.Resource(arnOf(r, name), typeSecret)
	return allow(r, r.Op, name)
}

// find authorizes the request and returns its secret.
func find(r *gate.Request, name string) (*kms.Secret, error) {
	if err := authorize(r, name); err != nil {
		return nil, err
	}
	s, err := r.View.Secret(r.Scope, name)
	return s, gate.NotFound(err, "There is no secret %s.", name)
}

// begin returns a change that guards a secret's record. Every change of a value writes that record, so values need no guards.
func begin(r *gate.Request, event, name string) *gate.Change {
	c := &gate.Change{Event: event, Answer: &kms.Empty{}}
	c.Guard(r.View.Guard(r.View.IDs().Secret(r.Scope, name)))
	return c
}

// findOrMake is find for a change that creates a missing secret.
func findOrMake(r *gate.Request, c *gate.Change, name string) (*kms.Secret, error) {
	if err := authorize(r, name); err != nil {
		return nil, err
	}
	if err := r.View.Allow(level.Secrets); err != nil {
		return nil, err
	}
	s, err := r.View.Secret(r.Scope, name)
	if !errors.Is(err, catalog.ErrNotFound) {
		return s, err
	}
	return &kms.Secret{Schema: 1, Scope: r.Scope, Name: name, Created: r.LogNow()},
		c.RequireBelow(r, r.View.IDs().SecretsOf(r.Scope.Account), r.MaxKeys(), "The account", "secrets")
}

// finish writes a secret's record. It comes first among the writes, because changes that meet take turns by their first write.
func finish(r *gate.Request, c *gate.Change, s *kms.Secret) (*gate.Change, error) {
	ids := r.View.IDs()
	s.Updated = r.LogNow()
	w, err := r.View.Put(ids.Secret(s.Scope, s.Name), s, ids.SecretsOf(s.Scope.Account))
	c.Writes = slices.Insert(c.Writes, 0, w)
	return c, err
}

// replay answers a repeated change whose answer is empty.
func replay(r *gate.Request, _ *gate.Records) (any, error) {
	return &kms.Empty{}, authorize(r, gate.MemberOf[string](r.Call.Request, "Name"))
}

func entry(r *gate.Request, v kms.SecretVersion) kms.SecretVersionEntry {
	return kms.SecretVersionEntry{Version: v.Version, KeyID: kms.ARN(r.Partition, r.Scope, "key/"+v.KeyID),
		CreatedAt: kms.Time(v.Created), DeletedAt: kms.When(v.Deleted), Destroyed: v.Destroyed}
}

func describe(r *gate.Request, q *kms.SecretRequest) (any, error) {
	s, err := find(r, q.Name)
	if err != nil {
		return nil, err
	}
	return &kms.SecretAnswer{Name: s.Name, ARN: arnOf(r, s.Name), CreatedAt: kms.Time(s.Created), UpdatedAt: kms.Time(s.Updated),
		Versions:    paging.Each(s.Versions, func(v kms.SecretVersion) kms.SecretVersionEntry { return entry(r, v) }),
		MaxVersions: s.MaxVersions, CASRequired: s.CASRequired, Metadata: s.Metadata}, nil
}

// list is authorized on the prefix. With a key, a page looks at as many secrets as any other, so it may have fewer names or none.
func list(r *gate.Request, q *kms.ListSecretsRequest) (any, error) {
	if err := allow(r, r.Op, q.Prefix); err != nil {
		return nil, err
	}
	p, err := paging.Of(r, q.Marker, q.Limit, 100)
	if err != nil {
		return nil, err
	}
	all, err := r.View.SecretNames(r.Scope, q.Prefix, p.After, q.Delimiter != "" && q.KeyID == "")
	if err != nil {
		return nil, err
	}
	names := []string{}
	for name := range all {
		if names = append(names, name); len(names) == p.Read {
			break
		}
	}
	names, next := paging.Cut(p, names, func(name string) string { return name })
	if q.KeyID != "" {
		if names, err = underKey(r, names); err != nil {
			return nil, err
		}
	}
	return &kms.ListSecretsAnswer{Names: names, NextMarker: next}, nil
}

// underKey keeps the names of secrets that have a value under the request's key.
func underKey(r *gate.Request, names []string) ([]string, error) {
	k, err := r.UseKey(r.Key, kms.OpDescribeKey.Action, nil)
	if err != nil {
		return nil, err
	}
	kept := names[:0]
	for _, name := range names {
		s, err := r.View.Secret(r.Scope, name)
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(s.Versions, func(v kms.SecretVersion) bool { return v.KeyID == k.ID && !v.Destroyed }) {
			kept = append(kept, name)
		}
	}
	return kept, nil
}

func checkUpdate(r *gate.Request, q *kms.UpdateSecretRequest) error {
	size, text := 0, true
	for name, note := range q.Metadata {
		size += len(name) + len(note)
		text = text && name != "" && utf8.ValidString(name) && utf8.ValidString(note)
	}
	if len(q.Metadata) > maxNotes || size > maxNoteBytes || !text {
		return kms.Errorf(kms.CodeValidation, "A secret's metadata has at most %d named entries, with %d bytes of UTF-8 in all.", maxNotes, maxNoteBytes)
	}
	r.NoteMap("metadata", q.Metadata)
	if q.CASRequired != nil {
		r.NotePair(audit.Bool("casRequired", *q.CASRequired))
	}
	return nil
}

func update(r *gate.Request, q *kms.UpdateSecretRequest) (*gate.Change, error) {
	c := begin(r, "secret.updated", q.Name)
	s, err := findOrMake(r, c, q.Name)
	if err != nil {
		return nil, err
	}
	keep := gate.OrElse(q.MaxVersions, s.MaxVersions)
	if keep != 0 && keep != s.MaxVersions { // later writes destroy versions on this caller's word
		if err := allow(r, kms.OpDestroySecretVersions, q.Name); err != nil {
			return nil, err
		}
	}
	s.MaxVersions = keep
	if q.CASRequired != nil {
		s.CASRequired = *q.CASRequired
	}
	if q.Metadata != nil {
		s.Metadata = q.Metadata
	}
	return finish(r, c, s)
}
