package merge

import (
	"path"
	"reflect"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// A rule says how the records of one kind are merged. Whatever it does not mention becomes an open item. Its functions
// are optional, and get pointers to the kind's body.
type rule struct {
	about  func(partition string, body any) subject
	fields []field
	// ignored names the struct fields that identify the record, that only date a change, or that another step merges.
	ignored string

	added   func(d *difference) // decides on a record that only the other history has created
	deleted func(d *difference) // repeats a deletion in a way that can be undone

	// empty returns the body that applies while there is no record.
	empty func(r *gate.Request, s subject) any
	// ended reports whether a record has no effect any more, so that its creation or deletion does not matter.
	ended func(r *gate.Request, body any) bool
	// namesakes reports whether two bodies are different resources with one name.
	namesakes func(ours, theirs any) bool
}

// subject names a resource for the report, and its owner for the audit log.
type subject struct {
	what, name string
	owner      kms.Scope
}

// A field is a part of a record that changes as one. A map or a list of strings is compared element by element.
type field struct {
	of     string // its struct fields; the first one names it in stored open items
	noun   string
	decide func(d *difference)

	values   func(body any) map[string]any  // by element, or under ""; the default reads the struct fields
	copy     func(to, from any, key string) // the default assigns the struct fields, or the element
	secret   bool                           // its value is never shown
	toggle   bool                           // it switches access off and on, so a write that changes nothing may matter
	together bool                           // removing one element may be meant to revoke all
	part     string                         // its name in kms.Identity.Changed
}

var rules map[fsm.Kind]*rule

func init() {
	rules = map[fsm.Kind]*rule{
		fsm.KindAccount: &accountRule, fsm.KindIdentity: &identityRule, fsm.KindCredential: &accessKeyRule,
		fsm.KindManagedPolicy: &managedPolicyRule, fsm.KindProvider: &providerRule, fsm.KindAuthMount: &authMountRule,
		fsm.KindRevocations: &sessionsRule, fsm.KindSecretID: &secretIDRule, fsm.KindStoredToken: &tokenRule,
		fsm.KindKey: &keyRule, fsm.KindPolicy: &keyPolicyRule, fsm.KindGrant: &grantRule, fsm.KindAlias: &aliasRule,
		fsm.KindKeyStore: &keyStoreRule, fsm.KindSecret: &secretRule, fsm.KindMount: &mountRule,
		fsm.KindObject: &objectRule, fsm.KindSetting: &settingRule, fsm.KindSuspension: &suspensionRule,
	}
	for _, kind := range fsm.Kinds() {
		if rules[kind] == nil {
			rules[kind] = &rule{}
		}
		if !kind.Clear() {
			rules[kind].complete(catalog.KindOf(kind).NewBody())
		}
	}
}

// complete adds a field without a decision for each struct field that the rule does not mention.
func (u *rule) complete(body any) {
	known := strings.Fields("Schema " + u.ignored)
	for _, f := range u.fields {
		known = append(known, strings.Fields(f.of)...)
	}
	for f := range reflect.TypeOf(body).Elem().Fields() {
		if !slices.Contains(known, f.Name) {
			u.fields = append(u.fields, field{of: f.Name, noun: "field " + f.Name, secret: true})
		}
	}
}

func (f *field) path(key string) string { return strings.Fields(f.of)[0] + ":" + key }

// changedAt returns the time at which a request last changed this part of an identity, or 0.
func (f *field) changedAt(i *kms.Identity, key string) int64 {
	part := f.part
	if key != "" {
		part += " " + path.Base(key)
	}
	return max(i.Changed[part], i.Changed[""])
}

// fieldAt is the inverse of field.path. It returns nil for the record as a whole.
func (u *rule) fieldAt(path string) (f *field, key string) {
	for i := range u.fields {
		if key, ok := strings.CutPrefix(path, u.fields[i].path("")); ok {
			return &u.fields[i], key
		}
	}
	return nil, ""
}

// valueAt returns the value of a field, or for the path "" those of all fields. It is nil for what does not exist.
func (u *rule) valueAt(body any, path string) any {
	if body == nil {
		return nil
	}
	if f, key := u.fieldAt(path); f != nil {
		return f.valuesOf(body)[key]
	}
	all := map[string]any{}
	for _, f := range u.fields {
		for key, value := range f.valuesOf(body) {
			all[f.path(key)] = value
		}
	}
	return all
}

// guardAt returns what must not change between opening and accepting an item.
func (u *rule) guardAt(body any, path string) any {
	if f, _ := u.fieldAt(path); f != nil && f.together && body != nil {
		return f.valuesOf(body)
	}
	return u.valueAt(body, path)
}

func (f *field) valuesOf(body any) map[string]any {
	if f.values != nil {
		return f.values(body)
	}
	var parts []any
	for name := range strings.FieldsSeq(f.of) {
		parts = append(parts, structField(body, name).Interface())
	}
	if len(parts) > 1 {
		return single(parts)
	}
	all := map[string]any{}
	switch v := parts[0].(type) {
	case map[string]string:
		for key, value := range v {
			all[key] = value
		}
	case []string:
		for _, key := range v {
			all[key] = present
		}
	default:
		all[""] = v
	}
	return all
}

func (f *field) assign(to, from any, key string) {
	if f.copy != nil {
		f.copy(to, from, key)
		return
	}
	for name := range strings.FieldsSeq(f.of) {
		target, source := structField(to, name), structField(from, name)
		switch v := source.Interface().(type) {
		case map[string]string:
			if target.IsNil() {
				target.Set(reflect.ValueOf(map[string]string{}))
			}
			target.SetMapIndex(reflect.ValueOf(key), source.MapIndex(reflect.ValueOf(key)))
		case []string:
			list := without(target.Interface().([]string), []string{key})
			if slices.Contains(v, key) {
				at, _ := slices.BinarySearch(list, key)
				list = slices.Insert(list, at, key)
			}
			target.Set(reflect.ValueOf(list))
		default:
			target.Set(source)
		}
	}
}

func structField(body any, name string) reflect.Value {
	return reflect.ValueOf(body).Elem().FieldByName(name)
}

// phrase is a value that the report shows without quotes.
type phrase string

const present phrase = "present"

func single(value any) map[string]any { return map[string]any{"": value} }

// The following functions let a rule use the type of its body.

func named[T any](f func(partition string, body *T) subject) func(string, any) subject {
	return func(partition string, body any) subject { return f(partition, body.(*T)) }
}

func on[T any](f func(d *difference, ours, theirs *T)) func(*difference) {
	return func(d *difference) {
		ours, _ := d.ours.(*T)
		theirs, _ := d.theirs.(*T)
		f(d, ours, theirs)
	}
}

func reading[T any](f func(body *T) any) func(any) map[string]any {
	return func(body any) map[string]any { return single(f(body.(*T))) }
}

func listing[T any](f func(body *T, into map[string]any)) func(any) map[string]any {
	return func(body any) map[string]any {
		all := map[string]any{}
		f(body.(*T), all)
		return all
	}
}

func copying[T any](f func(to, from *T, key string)) func(_, _ any, _ string) {
	return func(to, from any, key string) { f(to.(*T), from.(*T), key) }
}
