package merge

import (
	"encoding/json"
	"fmt"
	"iter"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

const (
	currentVersion = "2012-10-17"

	denyAll      = `{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Action":"*","Resource":"*"}]}`
	allowNothing = `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","NotAction":"*","Resource":"*"}]}`
	trustNobody  = `{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Principal":"*","Action":"sts:*"}]}`
)

// policyField completes a field that holds policy documents by name. An absent document is "".
func policyField[T any](f field, kind policy.Kind, get func(*T) map[string]string, set func(_ *T, _, _ string)) field {
	f.values = listing(func(body *T, into map[string]any) {
		for key, text := range get(body) {
			if text != "" {
				into[key] = phrase(parseDocument(text).canonical())
			}
		}
	})
	write := func(to, from *T, key, text string) {
		old := get(to)[key]
		set(to, key, text)
		carryBindings(kind, to, from, old, text)
	}
	f.copy = copying(func(to, from *T, key string) { write(to, from, key, get(from)[key]) })
	first := f.decide
	f.decide = on(func(d *difference, ours, theirs *T) {
		if first != nil {
			if first(d); d.irrelevant {
				return
			}
		}
		if base, ok := d.base.(*T); ok && d.contested && !d.unsure && !d.same(base, ours) {
			both, clean := combine(kind, get(base)[d.key], get(ours)[d.key], get(theirs)[d.key])
			if clean { // The item then offers the other history's statements without undoing the cluster's.
				c := *d.comparison
				combined := new(T)
				write(combined, theirs, d.key, both)
				theirs = combined
				c.theirs = theirs
				d.comparison = &c
				d.conflict = false
				d.untouched = true
			} else if common, _ := narrow(kind, get(ours)[d.key], get(theirs)[d.key]); common == "" && both != "" {
				if text, ok := d.narrow(kind, get(ours)[d.key], both, d.key); ok {
					write(ours, theirs, d.key, text)
				}
			}
		}
		ask(d)
		if text, ok := d.narrow(kind, get(ours)[d.key], get(theirs)[d.key], d.key); ok {
			write(ours, theirs, d.key, text)
		}
	})
	return f
}

// narrow returns the document that is to replace ours, if theirs has a revocation that is to be repeated.
func (d *difference) narrow(kind policy.Kind, ours, theirs, inlineName string) (string, bool) {
	narrowed, revokes := narrow(kind, ours, theirs)
	there := "is more restricted there by the " + d.label()
	if theirs == "" {
		there = "has the " + d.label() + ", which does not exist there"
	}
	undo := "put " + oneLine(ours)
	managed, _ := d.ours.(*kms.ManagedPolicy)
	if managed != nil {
		undo = fmt.Sprintf("make v%d its default version", managed.Default)
	} else if ours == "" {
		undo = "delete the inline policy " + inlineName
	}
	switch {
	case !revokes:
	case d.unsure:
		d.missing(there + bothChanged + thereItIs(theirs))
	case narrowed == "":
		d.missing(there + couldWiden + thereItIs(theirs))
	case managed != nil && len(managed.Versions) >= maxPolicyVersions &&
		versionWith(managed, versionKey(narrowed)) == nil:
		d.missing("allows less there, and has no room for another version here" + thereItIs(theirs))
	case !hasRoom(d.ours, kind, inlineName, narrowed):
		d.missing(there + ", and has no room for it here" + thereItIs(theirs))
	case !d.edits:
		d.missing(there + thereItIs(theirs))
	default:
		return narrowed, d.repeat(there, "loses that access here", undo)
	}
	return "", false
}

// hasRoom is false for an identity that would exceed its size limits with a policy. Its record could then not be
// written, which would also block its other revocations.
func hasRoom(body any, kind policy.Kind, inlineName, text string) bool {
	old, ok := body.(*kms.Identity)
	if !ok {
		return true
	}
	next := *old
	if kind == policy.TrustPolicy {
		next.Trust = text
	} else {
		next.Inline = maps.Clone(old.Inline)
		putInline(&next, inlineName, text)
	}
	return limits.Outgrown(limits.IdentitySize(old), &next) == nil
}

// combine returns a document with the statements that both sides kept or either side added, or "" if that is unusable.
// It is not clean if a statement that one side added may allow what the other side has removed.
func combine(kind policy.Kind, base, ours, theirs string) (text string, clean bool) {
	was, our, their := parseDocument(base), parseDocument(ours), parseDocument(theirs)
	if ours == trustNobody {
		our.Statement = nil
	}
	added := func(side, other document) []statement { return except(except(side.Statement, was), other) }
	reopens := func(side, other document) bool {
		return slices.ContainsFunc(added(side, other), func(s statement) bool {
			return s["Effect"] == "Allow" && slices.ContainsFunc(except(was.Statement, other), s.mayOverlap)
		})
	}
	clean = !reopens(our, their) && !reopens(their, our)
	kept := except(their.Statement, document{Statement: except(was.Statement, our)})
	text = document{their.Version, append(kept, added(our, their)...)}.String()
	allows, _ := byEffect(text)
	if _, err := policy.Parse(kind, text); err != nil || ours != "" && our.Version != their.Version ||
		kind == policy.KeyPolicy && !slices.ContainsFunc(allows, manages.mayOverlap) {
		return "", false
	}
	return text, clean
}

var manages = statement{"Action": "kms:PutKeyPolicy"}

// except returns the statements that a document lacks. A different Sid does not count.
func except(all []statement, d document) []statement {
	return slices.DeleteFunc(slices.Clone(all), func(s statement) bool {
		return slices.ContainsFunc(d.Statement, func(other statement) bool {
			return s["Effect"] == other["Effect"] && s.within(other) && other.within(s)
		})
	})
}

func thereItIs(theirs string) string {
	if theirs == "" {
		return ""
	}
	return ". There it is " + oneLine(theirs)
}

// narrow reports whether theirs may refuse something that ours allows. If so, it returns a document that allows exactly
// what both allow, or "" if it finds none.
func narrow(kind policy.Kind, ours, theirs string) (narrowed string, revokes bool) {
	if ours == theirs || ours == trustNobody {
		return "", false
	}
	our := parseDocument(ours)
	their := parseDocument(theirs)
	if ours != "" && theirs != "" && our.Version != their.Version && strings.Contains(ours+theirs, "${") {
		return "", true // The version decides whether variables are replaced.
	}
	ourAllows, ourDenies := byEffect(ours)
	theirAllows, theirDenies := byEffect(theirs)
	stay, lost := splitCovered(ourAllows, theirAllows)
	if _, added := splitCovered(theirDenies, ourDenies); len(lost)+len(added) == 0 {
		return "", false
	}
	common, gained := splitCovered(theirAllows, ourAllows)
	_, lifted := splitCovered(ourDenies, theirDenies)
	if len(gained)+len(lifted) == 0 && theirs != "" {
		return theirs, true
	}
	for _, s := range lost {
		// Without either statement, a caller that both sides allow would be refused, or nobody might manage the key.
		if slices.ContainsFunc(gained, s.mayOverlap) ||
			kind == policy.KeyPolicy && slices.ContainsFunc(gained, manages.mayOverlap) {
			return "", true
		}
	}
	_, stay = splitCovered(stay, common)
	both := document{max(our.Version, their.Version), slices.Concat(common, stay, theirDenies, lifted)}
	if len(both.Statement) == 0 {
		return map[policy.Kind]string{policy.IdentityPolicy: allowNothing, policy.TrustPolicy: trustNobody}[kind], true
	}
	if _, err := policy.Parse(kind, both.String()); err != nil {
		return "", true
	}
	return both.String(), true
}

// document and statement hold a policy as plain JSON, so that statements can be moved between documents.
type (
	document struct {
		Version   string `json:",omitempty"`
		Statement []statement
	}
	statement map[string]any
)

// parseDocument reads a stored policy, which is valid.
func parseDocument(text string) (d document) {
	var root map[string]any
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()
	if decoder.Decode(&root) != nil {
		return d
	}
	d.Version, _ = root["Version"].(string)
	list, isList := root["Statement"].([]any)
	if !isList {
		list = []any{root["Statement"]}
	}
	for _, one := range list {
		if s, _ := one.(map[string]any); s["NotAction"] != "*" {
			d.Statement = append(d.Statement, s)
		}
	}
	return d
}

// String returns the document's text. A statement loses a Sid that an earlier one has.
func (d document) String() string {
	seen := map[any]bool{}
	for _, s := range d.Statement {
		if seen[s["Sid"]] {
			delete(s, "Sid")
		}
		seen[s["Sid"]] = true
	}
	return asJSON(d)
}

// canonical returns a text that does not depend on white space or the order of statements.
func (d document) canonical() string {
	slices.SortFunc(d.Statement, func(a, b statement) int { return strings.Compare(asJSON(a), asJSON(b)) })
	return asJSON(d)
}

func byEffect(documents ...string) (allows, denies []statement) {
	for _, text := range documents {
		for _, s := range parseDocument(text).Statement {
			if s["Effect"] == "Allow" {
				allows = append(allows, s)
			} else {
				denies = append(denies, s)
			}
		}
	}
	return allows, denies
}

func splitCovered(all, by []statement) (covered, others []statement) {
	for _, s := range all {
		if slices.ContainsFunc(by, s.within) {
			covered = append(covered, s)
		} else {
			others = append(others, s)
		}
	}
	return covered, others
}

var elements = []string{"Principal", "Action", "Resource"}

// within reports whether wide certainly applies to every request to which s applies.
func (s statement) within(wide statement) bool {
	for _, name := range elements {
		if s[name] == nil || wide[name] == nil {
			if wide[name] != "*" && !reflect.DeepEqual(s["Not"+name], wide["Not"+name]) {
				return false
			}
			continue
		}
		patterns := wide.patterns(name)
		for _, value := range s.patterns(name) {
			if !slices.ContainsFunc(patterns, func(pattern string) bool {
				prefix, open := strings.CutSuffix(pattern, "*")
				return pattern == value || open && strings.HasPrefix(value, prefix)
			}) {
				return false
			}
		}
	}
	for operator, keys := range asObject(wide["Condition"]) {
		for key, values := range asObject(keys) {
			own := asObject(asObject(s["Condition"])[operator])[key]
			extra := without(flatten(own), flatten(values))
			if strings.Contains(operator, "Not") {
				extra = without(flatten(values), flatten(own))
			}
			if own == nil || len(extra) > 0 {
				return false
			}
		}
	}
	return true
}

// mayOverlap is false only if no request matches both statements.
func (s statement) mayOverlap(other statement) bool {
	for _, name := range elements {
		overlaps := s[name] == nil || other[name] == nil
		others := other.patterns(name)
		for _, value := range s.patterns(name) {
			overlaps = overlaps || slices.ContainsFunc(others, func(o string) bool {
				a := fixedStart(name, value)
				b := fixedStart(name, o)
				return strings.HasPrefix(a, b) || strings.HasPrefix(b, a)
			})
		}
		if !overlaps {
			return false
		}
	}
	for key, values := range asObject(asObject(s["Condition"])["StringEquals"]) {
		own, others := flatten(values), flatten(asObject(asObject(other["Condition"])["StringEquals"])[key])
		if len(others) > 0 && len(without(own, others)) == len(own) &&
			!strings.Contains(fmt.Sprint(own, others), "${") {
			return false
		}
	}
	return true
}

// fixedStart returns the text with which every match of a pattern begins. A line feed marks the end of a whole name.
func fixedStart(element, pattern string) string {
	if element == "Principal" && !strings.Contains(pattern, ":user/") && !strings.Contains(pattern, ":role/") {
		return "" // An account stands for its identities, and a session for its role.
	}
	if at := strings.IndexAny(pattern, "*?$"); at >= 0 {
		return pattern[:at]
	}
	return pattern + "\n"
}

func (s statement) patterns(element string) []string {
	all := flatten(s[element])
	if element == "Action" {
		for i := range all {
			all[i] = strings.ToLower(all[i])
		}
	}
	return all
}

// flatten lists the values in a JSON value. Those in an object begin with their key, as in "AWS 111122223333".
func flatten(v any) (all []string) {
	switch v := v.(type) {
	case nil:
	case []any:
		for _, one := range v {
			all = append(all, flatten(one)...)
		}
	case map[string]any:
		for key, values := range v {
			for _, one := range flatten(values) {
				all = append(all, key+" "+one)
			}
		}
	default:
		all = []string{fmt.Sprint(v)}
	}
	return all
}

// negation matches the elements and operators by which a statement can apply because something is absent.
var negation = regexp.MustCompile(`Not|Null|IfExists|ForAllValues|\$\{[^}]*,`)

// conditionTexts returns, in lower case, the statements of both histories that have a condition or a variable, and
// those of them that can refuse because a tag or alias exists.
func conditionTexts(views ...*catalog.View) (all, refusing string) {
	found, refuses := map[string]bool{}, map[string]bool{}
	add := func(documents ...string) {
		allows, denies := byEffect(documents...)
		for i, s := range slices.Concat(allows, denies) {
			text := asJSON(s)
			if s["Condition"] == nil && !strings.Contains(text, "${") {
				continue
			}
			found[strings.ToLower(text)] = true
			if i >= len(allows) || negation.MatchString(text) {
				refuses[strings.ToLower(text)] = true
			}
		}
	}
	for _, v := range views {
		forEachRecord(v, fsm.KindPolicy, nil, func(p *kms.Policy) { add(p.Document) })
		forEachRecord(v, fsm.KindManagedPolicy, nil, func(p *kms.ManagedPolicy) { add(p.Document()) })
		forEachRecord(v, fsm.KindIdentity, nil, func(i *kms.Identity) {
			add(slices.AppendSeq([]string{i.Trust}, maps.Values(i.Inline))...)
		})
	}
	return strings.Join(sortedKeys(found), ""), strings.Join(sortedKeys(refuses), "")
}

// reliesOn reports whether a policy may use a condition key, so that its value can give access.
func (c *comparison) reliesOn(key string) bool {
	c.conditionsOnce.Do(func() {
		now := c.r.View.Peek("a policy that is put meanwhile counts as put afterwards")
		c.conditions, c.refusing = conditionTexts(now, c.backup)
	})
	return strings.Contains(c.conditions, strings.ToLower(key))
}

// refusesBy reports whether a policy may refuse because of a condition key, so that taking its value could give access.
func (c *comparison) refusesBy(key string) bool {
	return c.reliesOn(key) && strings.Contains(c.refusing, strings.ToLower(key))
}

func asObject(v any) map[string]any {
	object, _ := v.(map[string]any)
	return object
}

func asJSON(v any) string {
	text, _ := json.Marshal(v) // All callers pass plain data.
	return string(text)
}

func oneLine(document string) string { return asJSON(json.RawMessage(document)) }

// without returns the elements of all that are not among the others.
func without(all, others []string) []string {
	return slices.DeleteFunc(slices.Clone(all), func(s string) bool { return slices.Contains(others, s) })
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

func union(a, b iter.Seq[string]) []string {
	all := slices.AppendSeq(slices.Collect(a), b)
	slices.Sort(all)
	return slices.Compact(all)
}
