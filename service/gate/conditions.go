package gate

import (
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

// Facts supplies the condition keys of one authorization decision, other than those of the principal. A value is looked
// up only when a policy asks for it. See https://docs.aws.amazon.com/kms/latest/developerguide/policy-conditions.html
type Facts struct {
	Request           *Request
	Op                *kms.Operation    // the operation being authorized; defaults to the call's operation
	Message           any               // that operation's request message; defaults to the call's message
	Action            string            // the action as named in policies
	Owner             string            // account that owns the resource
	Region            string            // region in which the action takes place
	Key               *catalog.Key      // nil if the action does not involve a key
	Alias             string            // the alias by which the request named the key
	EncryptionContext map[string]string // read it only through the context method
	Tags              map[string]string // tags of the resource, if it is not an existing key
	Extra             ConditionValues   // additional condition keys of this decision
	Simulated         bool              // whether the decision is about a simulated request rather than the call
	// Overrides holds the condition keys that the caller of a policy simulation supplied. The map keys are case-folded
	// names. These values override all other values, except for the condition keys that describe the principal.
	Overrides map[string][]string
	Err       error // set if a condition key could not be read, which prevents a decision

	cachedTags map[string]string // cached result of requestTags
	tagsRead   bool

	// cached holds values that are expensive to compute, because policies may ask for them thousands of times.
	cached []cachedValues

	contextKeyNames, requestTagNames, resourceTagNames auth.Names
}

// context returns the encryption context and records that the decision depends on it.
func (f *Facts) context() map[string]string {
	f.Request.sawContext = true
	return f.EncryptionContext
}

// ConditionValues maps the lower-case names of condition keys, as policies request them, to their values.
type ConditionValues map[string][]string

// cachedValues is the cached result of looking up one condition key. Condition keys with a variable suffix, such as
// aws:ResourceTag/NAME, are not cached.
type cachedValues struct {
	name   string
	values policy.Values
	ok     bool
}

// Cache caches the values of a condition key for later lookups, and returns them.
func (f *Facts) Cache(name string, v policy.Values, ok bool) (policy.Values, bool) {
	f.cached = append(f.cached, cachedValues{name, v, ok})
	return v, ok
}

// Lookup implements policy.Context.
func (f *Facts) Lookup(name, sub string) (policy.Values, bool) {
	for i := range f.cached {
		if k := &f.cached[i]; k.name == name && sub == "" {
			return k.values, k.ok
		}
	}
	if v, ok := f.lookupSimulated(name, sub); ok {
		return v, true
	}
	r := f.Request
	switch name {
	case "aws:sourceip", "aws:securetransport", "aws:useragent":
		return f.lookupCall(name)
	case "aws:currenttime":
		return policy.One(r.started.UTC().Format(time.RFC3339)), true
	case "aws:epochtime":
		return policy.One(strconv.FormatInt(r.started.Unix(), 10)), true
	case "aws:requestedregion":
		return One(f.Region)
	case "aws:resourceaccount":
		return One(f.Owner)
	case "aws:requesttag":
		return lookupNamed(&f.requestTagNames, f.requestTags(), sub)
	case "aws:tagkeys":
		v, ok := Many(f.tagKeys())
		return f.Cache(name, v, ok)
	case "aws:resourcetag":
		if f.Key != nil {
			return lookupNamed(&f.resourceTagNames, f.Key.Tags, sub)
		}
		return lookupNamed(&f.resourceTagNames, f.Tags, sub)
	}
	if slices.Contains(r.gate.DialectKeys, name) {
		if r.Call.Dialect == nil || f.Simulated {
			return policy.Values{}, false
		}
		return r.Call.Dialect.Condition(f, name)
	}
	if v := f.Extra[name]; len(v) > 0 && sub == "" {
		return policy.Many(v), true
	}
	if f.Key != nil {
		if v, ok, known := f.lookupKey(name, sub); known {
			return v, ok
		}
	}
	handler := r.handler
	if f.Op != nil {
		handler = r.gate.Handlers[f.Op]
	}
	if handler != nil && handler.conditions != nil && sub == "" {
		return handler.conditions(f, name)
	}
	return policy.Values{}, false
}

// lookupCall returns the condition keys that describe how the request arrived. A simulated request has no such keys.
func (f *Facts) lookupCall(name string) (policy.Values, bool) {
	switch c := f.Request.Call; {
	case f.Simulated:
		return policy.Values{}, false
	case name == "aws:sourceip":
		return One(c.Source)
	case name == "aws:useragent":
		return One(c.UserAgent)
	default:
		return policy.One(strconv.FormatBool(c.TLS)), true
	}
}

// lookupSimulated returns the values that a simulation supplies for a condition key. Names are case-insensitive.
func (f *Facts) lookupSimulated(name, sub string) (policy.Values, bool) {
	if len(f.Overrides) == 0 {
		return policy.Values{}, false
	}
	full := name
	switch {
	case sub != "" && strings.HasSuffix(name, "encryptioncontext"):
		full += ":" + sub
	case sub != "":
		full += "/" + sub
	}
	values, ok := f.Overrides[auth.Fold(full)]
	if len(values) == 1 {
		return policy.One(values[0]), true
	}
	return policy.Many(values), ok
}

// lookupKey returns the condition keys that depend on the KMS key. known is false if name is not such a condition key.
func (f *Facts) lookupKey(name, sub string) (v policy.Values, ok, known bool) {
	k := f.Key
	known = true
	switch name {
	case "kms:keyspec", "kms:customermasterkeyspec":
		v, ok = One(string(k.Spec))
	case "kms:keyusage", "kms:customermasterkeyusage":
		v, ok = One(string(k.Usage))
	case "kms:keyorigin":
		v, ok = One(string(k.Origin))
	case "kms:multiregion":
		v, ok = policy.One(strconv.FormatBool(k.MultiRegion != nil)), true
	case "kms:multiregionkeytype":
		switch {
		case k.Primary():
			v, ok = policy.One("PRIMARY"), true
		case k.Replica():
			v, ok = policy.One("REPLICA"), true
		}
	case "kms:requestalias":
		v, ok = One(f.Alias)
	case "kms:resourcealiases":
		v, ok = Many(f.aliases())
		f.Cache(name, v, ok)
	case "kms:encryptioncontext":
		v, ok = lookupNamed(&f.contextKeyNames, f.context(), sub)
	case "kms:encryptioncontextkeys":
		v, ok = Many(slices.Sorted(maps.Keys(f.context())))
		f.Cache(name, v, ok)
	default:
		known = false
	}
	return v, ok, known
}

// MaxAliasesOfKey is the maximum number of aliases of one key.
const MaxAliasesOfKey = limits.MaxAliasesOfKey

// aliases returns the names of the key's aliases. If an alias cannot be decrypted, aliases sets f.Err, which fails the
// authorization.
func (f *Facts) aliases() []string {
	r := f.Request
	scope := r.View.IDs().AliasesOf(f.Key.Scope, f.Key.ID)
	all := r.View.AliasesOf(f.Key.Scope, f.Key.Raw, "", MaxAliasesOfKey)
	if uint64(len(all)) != r.View.Members(scope) {
		f.Err = kms.Errorf(kms.CodeUnavailable, "An alias of the key cannot be read on this node.")
	}
	names := make([]string, len(all))
	for i, a := range all {
		names[i] = a.Name
	}
	return names
}

// requestTags returns the tags that the request sets, from the message's Tags field.
func (f *Facts) requestTags() map[string]string {
	if !f.tagsRead {
		f.tagsRead, f.cachedTags = true, FieldOf[map[string]string](f.Message, "Tags")
	}
	return f.cachedTags
}

// tagKeys returns the keys of the tags that the request removes (its TagKeys field) or sets.
func (f *Facts) tagKeys() []string {
	if gone := FieldOf[[]string](f.Message, "TagKeys"); gone != nil {
		return gone
	}
	return slices.Sorted(maps.Keys(f.requestTags()))
}

// FieldOf returns the named field of a message, or the zero value if the message has no field of that name and type.
func FieldOf[T any](message any, name string) (value T) {
	if v := reflect.Indirect(reflect.ValueOf(message)); v.Kind() == reflect.Struct {
		if m := v.FieldByName(name); m.IsValid() {
			value, _ = m.Interface().(T)
		}
	}
	return value
}

// lookupNamed looks up the variable part of a condition key's name, such as a tag name, in a map.
func lookupNamed(n *auth.Names, all map[string]string, name string) (policy.Values, bool) {
	v, ok := n.Find(all, name)
	return policy.One(v), ok
}

// One returns v as the single value of a condition key. An empty v counts as absent.
func One(v string) (policy.Values, bool) { return policy.One(v), v != "" }

// When resolves a single condition key. The parameter name is the key that a policy asks for, and the parameter want is
// the key that has the value. When reports the key as absent if the two differ or the value is empty.
func When(name, want, value string) (policy.Values, bool) {
	if name != want {
		return policy.Values{}, false
	}
	return One(value)
}

// Many returns v as the set of values of a condition key. An empty set counts as absent.
func Many(v []string) (policy.Values, bool) { return policy.Many(v), len(v) > 0 }
