package vaultdraft

import (
	"cmp"
	"errors"
	"maps"
	"math"
	"regexp"
	"slices"
	"strings"

	"github.com/hashicorp/hcl"
	"github.com/hashicorp/hcl/hcl/ast"
)

// The parser recurses into brackets, so a policy is bounded. Vault stores none of this size.
const (
	maxPolicyBytes    = 1 << 20
	maxPolicyBrackets = 20_000
)

// rule is one "path" block of a policy.
type rule struct {
	path         string
	pattern      pattern
	capabilities []string
	limits       []string // the names of the block's other members, each of which narrows what it allows
	hasTemplate  bool
}

var allCapabilities = []string{"create", "read", "update", "patch", "delete", "list"}

// oldCapabilities translates the member "policy", which is older than "capabilities" and than patch.
var oldCapabilities = map[string][]string{
	"deny": {"deny"}, "read": {"read", "list"},
	"write": {"create", "read", "update", "delete", "list"}, "sudo": {"create", "read", "update", "delete", "list"},
}

func parseRules(text string) (rules []rule, err error) {
	if len(text) > maxPolicyBytes || strings.Count(text, "{")+strings.Count(text, "[") > maxPolicyBrackets {
		return nil, errors.New("it is too large")
	}
	defer func() {
		if recover() != nil { // The library panics at some malformed strings.
			rules, err = nil, errors.New("it is not HCL or JSON")
		}
	}()
	file, err := hcl.Parse(text)
	if err != nil {
		return nil, err
	}
	for _, item := range file.Node.(*ast.ObjectList).Filter("path").Items {
		var members map[string]any
		var known struct {
			Policy       string   `hcl:"policy"`
			Capabilities []string `hcl:"capabilities"`
		}
		if len(item.Keys) != 1 || hcl.DecodeObject(&members, item.Val) != nil ||
			hcl.DecodeObject(&known, item.Val) != nil {
			return nil, errors.New("one of its paths has an unknown form")
		}
		path := strings.TrimPrefix(item.Keys[0].Token.Value().(string), "/")
		r := rule{path: path, pattern: parsePattern(path),
			hasTemplate:  strings.Contains(markTemplates(path), templateMark),
			capabilities: slices.Concat(known.Capabilities, oldCapabilities[known.Policy])}
		for _, name := range slices.Sorted(maps.Keys(members)) {
			if name != "policy" && name != "capabilities" && name != "comment" {
				r.limits = append(r.limits, name)
			}
		}
		rules = append(rules, r)
	}
	return rules, nil
}

func (r rule) allows(capability string) bool {
	return slices.Contains(r.capabilities, capability) && !slices.Contains(r.capabilities, "deny")
}

// combine returns the rules of a token, the most specific first. Vault unites the blocks of one path, whichever
// policies they are in.
func combine(blocks []rule) []rule {
	byPath := map[string]rule{}
	for _, r := range blocks {
		r.capabilities = union(r.capabilities, byPath[r.path].capabilities)
		r.limits = union(r.limits, byPath[r.path].limits)
		byPath[r.path] = r
	}
	return slices.SortedFunc(maps.Values(byPath), func(a, b rule) int { return compareSpecificity(b.path, a.path) })
}

func union(a, b []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}

const noWildcard = math.MaxInt

// firstWildcard returns the position that Vault takes for that of a path's first wildcard.
func firstWildcard(path string) int {
	switch {
	case strings.Contains(path, "/+"), strings.HasPrefix(path+"/", "+/"):
		return strings.IndexByte(path, '+')
	case strings.HasSuffix(path, "*"):
		return len(path) - 1
	}
	return noWildcard
}

// compareSpecificity is positive if Vault prefers the path a to b where both match.
func compareSpecificity(a, b string) int {
	rank := func(path string) []int {
		literal, pluses := strings.TrimSuffix(path, "*"), 0
		for s := range strings.SplitSeq(literal, "/") {
			if s == "+" {
				pluses++
			}
		}
		stars := len(path) - len(literal)
		return []int{firstWildcard(path), -stars, -pluses, len(literal)}
	}
	return cmp.Or(slices.Compare(rank(a), rank(b)), strings.Compare(a, b))
}

// decidingRule returns the one of the combined rules by which Vault decides on a path, or the zero rule. Only the path
// of a listing ends in a slash, and a rule may name it without. Templates count as unresolved.
func decidingRule(rules []rule, path string) rule {
	spellings := []pattern{exactly(path), exactly(strings.TrimSuffix(path, "/"))}
	for _, exact := range []bool{true, false} {
		for _, spelling := range spellings {
			for _, r := range rules {
				if r.pattern.overlaps(spelling) && !r.hasTemplate && exact == (firstWildcard(r.path) == noWildcard) {
					return r
				}
			}
		}
	}
	return rule{}
}

var template = regexp.MustCompile(`(?s)\{\{.*?\}\}`)

const templateMark = "\x00"

func markTemplates(path string) string { return template.ReplaceAllString(path, templateMark) }

// mayOverride reports whether some value of r's templates makes Vault use r instead of other.
func (r rule) mayOverride(other rule) bool {
	literal, isOpen := strings.CutSuffix(markTemplates(r.path), "*")
	segments, others := strings.Split(literal, "/"), other.pattern.segments
	for i, s := range segments {
		switch {
		case !strings.Contains(s, templateMark):
		case i < len(others) && !others[i].isPrefix:
			segments[i] = others[i].text
		default: // A longer value is more specific.
			segments[i] = strings.Repeat("x", len(other.path)+1)
		}
	}
	path := strings.Join(segments, "/")
	if isOpen {
		path += "*"
	}
	if path == other.path { // The two blocks are united.
		return slices.Contains(r.capabilities, "deny") || r.limits != nil
	}
	return compareSpecificity(path, other.path) > 0
}
