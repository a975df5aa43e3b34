package vaultdraft

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strconv"
)

// The condition keys of Vault's door, and the operators that the draft uses.
const (
	capabilityKey   = "vault:Capability"
	pathKey         = "vault:Path"
	numberedPathKey = "vault:NumberedPath"
	version1Key     = "vault:KVVersion1"
	regionKey       = "aws:RequestedRegion"

	opEquals  = "StringEquals"
	opLike    = "StringLike"
	opNotLike = "StringNotLike"
	anyLike   = "ForAnyValue:StringLike"
)

// The cluster's limits on managed policies.
const (
	maxDocumentSize = 6144
	maxDocuments    = 10
)

// candidate is one way in which a rule matches requests.
type candidate struct {
	rule  *rule
	paths pattern
	round int // Vault looks at a later round only if nothing has matched.
}

// candidates returns the combined rules in the order in which Vault tries them for a capability.
func candidates(rules []rule, capability string) (all []candidate) {
	for i, r := range rules {
		round := 0
		if firstWildcard(r.path) != noWildcard {
			round = 2
		}
		all = append(all, candidate{&rules[i], r.pattern, round})
		if capability == "list" && !r.pattern.isOpen {
			folder := pattern{segments: append(slices.Clone(r.pattern.segments), segment{})}
			all = append(all, candidate{&rules[i], folder, round + 1})
		}
	}
	slices.SortStableFunc(all, func(a, b candidate) int { return cmp.Compare(a.round, b.round) })
	return slices.DeleteFunc(all, func(c candidate) bool { // The path of a listing ends in a slash.
		return capability == "list" && !c.paths.isOpen && c.paths.segments[len(c.paths.segments)-1].text != ""
	})
}

// exceptions returns the patterns that take a capability away from some of the paths of all[i].
func (d *drafter) exceptions(all []candidate, i int, capability string, paths pattern) (found []pattern) {
	for j, c := range all {
		if c.rule.allows(capability) && c.rule.limits == nil || !c.paths.overlaps(paths) {
			continue
		}
		if d.hasDenials && c.rule.isDenial() {
			continue
		}
		wins := j < i
		if (c.rule.hasTemplate || all[i].rule.hasTemplate) && c.round == all[i].round {
			wins = c.rule.mayOverride(*all[i].rule)
		}
		if wins {
			found = append(found, c.ownPaths())
		}
	}
	return found
}

// statements translates combined rules. Vault uses only the most specific rule that matches, where statements add up.
// So each statement excepts the paths of the more specific rules that lack its capability.
func (d *drafter) statements(rules []rule) (list []Statement) {
	for _, capability := range allCapabilities {
		all := candidates(rules, capability)
		for i, c := range all {
			if !c.rule.allows(capability) || c.rule.limits != nil || c.rule.hasTemplate && !c.rule.isBound() {
				continue
			}
			for _, a := range d.areas {
				if !a.guarded.overlap(capability, c.paths) {
					continue
				}
				except := d.exceptions(all, i, capability, c.paths.and(a.whole))
				for _, m := range a.nestedAt(c.paths) {
					except = append(except, m.outerPaths)
				}
				list = append(list, a.allow(capability, c.ownPaths().and(a.whole), except)...)
			}
		}
	}
	return mergeAll(list)
}

func mergeAll(list []Statement) []Statement {
	return merge(merge(merge(list, opEquals, capabilityKey), opLike, pathKey), opLike, numberedPathKey)
}

// allow returns the statements that allow a capability on some paths of a mount.
func (a area) allow(capability string, paths pattern, except []pattern) []Statement {
	s, excepted := a.statement("Allow", capability, paths), map[string][]string{}
	for _, p := range except {
		if p.includes(paths) {
			return nil
		}
		key, value := a.here(capability, p).condition()
		excepted[key] = append(excepted[key], value)
		s.Condition[opNotLike] = excepted
	}
	if fits(s) {
		return []Statement{s}
	}
	// Denials can be spread over several documents. They also override more specific rules, which the check reports.
	delete(s.Condition, opNotLike)
	all := []Statement{s}
	for _, p := range except {
		all = append(all, a.statement("Deny", capability, p.forAnyTags().and(paths)))
	}
	return all
}

func (a area) statement(effect, capability string, paths pattern) Statement {
	key, value := a.here(capability, paths).condition()
	condition := map[string]map[string][]string{opEquals: {capabilityKey: {capability}}, opLike: {key: {value}}}
	if effect == "Allow" && a.region != "" { // Another region has other keys and secrets at the same paths.
		condition[opEquals][regionKey] = []string{a.region}
	}
	if a.Engine == KV || a.Engine == KVVersion1 {
		// In the other version of KV, an entry has another path, which would lead around its exception.
		condition["Bool"] = map[string][]string{version1Key: {strconv.FormatBool(a.isVersion1Here())}}
	}
	return Statement{Effect: effect, Action: engines[a.Engine].actions, Resource: []string{"*"}, Condition: condition}
}

// with returns a copy of s that has other values for one of its conditions.
func (s Statement) with(operator, key string, values []string) Statement {
	s.Condition = maps.Clone(s.Condition)
	s.Condition[operator] = maps.Clone(s.Condition[operator])
	s.Condition[operator][key] = values
	return s
}

// merge unites the statements that differ only in the values of one condition, as far as each fits into a document.
func merge(all []Statement, operator, key string) (merged []Statement) {
	latest := map[string]int{}
	for _, s := range all {
		if values := s.Condition[operator][key]; values != nil {
			rest := compact(s.with(operator, key, nil))
			if i, ok := latest[rest]; ok {
				if both := s.with(operator, key, union(merged[i].Condition[operator][key], values)); fits(both) {
					merged[i] = both
					continue
				}
			}
			latest[rest] = len(merged)
		}
		merged = append(merged, s)
	}
	return merged
}

func compact(v any) string {
	text, _ := json.Marshal(v) // Documents have only strings.
	return string(text)
}

func fits(statements ...Statement) bool {
	return len(compact(newDocument(statements))) <= maxDocumentSize
}

// pack spreads statements over documents, up to the first that finds no room. Denials come first, so that an identity
// that gets only the first documents has too few rights and not too many.
func pack(all []Statement) (documents []*Document) {
	slices.SortStableFunc(all, func(a, b Statement) int { return cmp.Compare(b.Effect, a.Effect) })
	for _, s := range all {
		switch n := len(documents); {
		case n > 0 && fits(append(documents[n-1].Statement, s)...):
			documents[n-1].Statement = append(documents[n-1].Statement, s)
		case n < maxDocuments && fits(s):
			documents = append(documents, newDocument([]Statement{s}))
		default:
			return documents
		}
	}
	return documents
}
