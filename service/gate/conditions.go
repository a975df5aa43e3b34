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
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

// Facts are the condition keys of one decision, beside those of the principal. Nothing is looked up before a policy
// asks. https://docs.aws.amazon.com/kms/latest/developerguide/policy-conditions.html
type Facts struct {
	Request           *Request
	Op                *kms.Operation      // the operation that is decided on; by default that of the call
	Message           any                 // its message; by default that of the call
	Action            string              // of the policy language
	Owner             string              // account of the resource
	Region            string              // of the action
	Key               *catalog.Key        // nil: the action is not about a key
	Alias             string              // by which the request named the key
	EncryptionContext map[string]string   // of this part of the request; read it with context
	Tags              map[string]string   // of a resource that is not a key
	Known             Known               // further condition keys of this decision
	Simulated         bool                // the decision is about another request than the call
	Given             map[string][]string // condition keys of a simulation, by folded names; only the principal's go before them
	Err               error               // a condition key could not be read, so there is no decision

	tagsAsked map[string]string // see requestTags
	tagsRead  bool

	kept []keptValues // values that are expensive to find: policies may ask for them thousands of times

	pairNames, requestTagNames, resourceTagNames auth.Names
}

// context returns the encryption context, and notes that the decision depends on it.
func (f *Facts) context() map[string]string {
	f.Request.sawContext = true
	return f.EncryptionContext
}

// Known are values of condition keys by their names in lower case, as policies ask for them.
type Known map[string][]string

// keptValues are the values of a condition key whose name has no variable part.
type keptValues struct {
	name   string
	values policy.Values
	ok     bool
}

// Keep returns the values of a condition key, and keeps them for the next time.
func (f *Facts) Keep(name string, v policy.Values, ok bool) (policy.Values, bool) {
	f.kept = append(f.kept, keptValues{name, v, ok})
	return v, ok
}

// Lookup implements policy.Context.
func (f *Facts) Lookup(name, sub string) (policy.Values, bool) {
	for i := range f.kept {
		if k := &f.kept[i]; k.name == name && sub == "" {
			return k.values, k.ok
		}
	}
	if v, ok := f.ofSimulation(name, sub); ok {
		return v, true
	}
	r := f.Request
	switch name {
	case "aws:sourceip", "aws:securetransport", "aws:useragent":
		return f.ofCall(name)
	case "aws:currenttime":
		return policy.One(r.started.UTC().Format(time.RFC3339)), true
	case "aws:epochtime":
		return policy.One(strconv.FormatInt(r.started.Unix(), 10)), true
	case "aws:requestedregion":
		return One(f.Region)
	case "aws:resourceaccount":
		return One(f.Owner)
	case "aws:requesttag":
		return named(&f.requestTagNames, f.requestTags(), sub)
	case "aws:tagkeys":
		v, ok := Many(f.tagKeys())
		return f.Keep(name, v, ok)
	case "aws:resourcetag":
		if f.Key != nil {
			return named(&f.resourceTagNames, f.Key.Tags, sub)
		}
		return named(&f.resourceTagNames, f.Tags, sub)
	}
	if v := f.Known[name]; len(v) > 0 && sub == "" {
		return policy.Many(v), true
	}
	if f.Key != nil {
		if v, ok, known := f.ofKey(name, sub); known {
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

// ofCall returns condition keys that say how the request came. A simulated request has none.
func (f *Facts) ofCall(name string) (policy.Values, bool) {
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

// ofSimulation returns the values that a simulation gives for a condition key. Case does not matter in names.
func (f *Facts) ofSimulation(name, sub string) (policy.Values, bool) {
	if len(f.Given) == 0 {
		return policy.Values{}, false
	}
	full := name
	switch {
	case sub != "" && strings.HasSuffix(name, "encryptioncontext"):
		full += ":" + sub
	case sub != "":
		full += "/" + sub
	}
	values, ok := f.Given[auth.Fold(full)]
	if len(values) == 1 {
		return policy.One(values[0]), true
	}
	return policy.Many(values), ok
}

// ofKey returns condition keys that come from the key.
func (f *Facts) ofKey(name, sub string) (v policy.Values, ok, known bool) {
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
		f.Keep(name, v, ok)
	case "kms:encryptioncontext":
		v, ok = named(&f.pairNames, f.context(), sub)
	case "kms:encryptioncontextkeys":
		v, ok = Many(slices.Sorted(maps.Keys(f.context())))
		f.Keep(name, v, ok)
	default:
		known = false
	}
	return v, ok, known
}

// MaxAliasesOfKey is how many aliases one key has at most.
const MaxAliasesOfKey = 50

// aliases returns the names of the key's aliases. A change guards that they stay the same. If one cannot be opened, there is no
// decision.
func (f *Facts) aliases() []string {
	r := f.Request
	scope := r.View.IDs().AliasesOf(f.Key.Scope, f.Key.ID)
	all := r.View.AliasesOf(f.Key.Scope, f.Key.Raw, "", MaxAliasesOfKey)
	if uint64(len(all)) != r.View.Members(scope) {
		f.Err = kms.Errorf(kms.CodeUnavailable, "An alias of the key cannot be read on this node.")
	}
	if r.guarding {
		r.scanned = append(r.scanned, r.View.Unchanged(scope))
	}
	names := make([]string, len(all))
	for i, a := range all {
		names[i] = a.Name
	}
	return names
}

// requestTags returns the tags that the message sets: its member Tags.
func (f *Facts) requestTags() map[string]string {
	if !f.tagsRead {
		f.tagsRead, f.tagsAsked = true, MemberOf[map[string]string](f.Message, "Tags")
	}
	return f.tagsAsked
}

// tagKeys returns the keys of tags that the message sets, or takes off: its member TagKeys.
func (f *Facts) tagKeys() []string {
	if gone := MemberOf[[]string](f.Message, "TagKeys"); gone != nil {
		return gone
	}
	return slices.Sorted(maps.Keys(f.requestTags()))
}

// MemberOf returns a member of a message, or the zero value if the message has none of that name and type.
func MemberOf[T any](message any, name string) (value T) {
	if v := reflect.Indirect(reflect.ValueOf(message)); v.Kind() == reflect.Struct {
		if m := v.FieldByName(name); m.IsValid() {
			value, _ = m.Interface().(T)
		}
	}
	return value
}

// named returns the value of a map for the variable part of a condition key's name.
func named(n *auth.Names, all map[string]string, name string) (policy.Values, bool) {
	v, ok := n.Find(all, name)
	return policy.One(v), ok
}

// One returns a value that is absent when it is empty.
func One(v string) (policy.Values, bool) { return policy.One(v), v != "" }

// When returns value if the requested condition key is the given one. An empty value counts as absent.
func When(name, is, value string) (policy.Values, bool) {
	if name != is {
		return policy.Values{}, false
	}
	return One(value)
}

// Many returns a set that is absent when it is empty.
func Many(v []string) (policy.Values, bool) { return policy.Many(v), len(v) > 0 }
