package vaultdraft

import (
	"cmp"
	"errors"
	"maps"
	"math"
	"path"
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
	unknown      []string // a value of the member "policy" that Vault refuses
	hasTemplate  bool
	original     string // the path before its templates were bound, or ""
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
			return nil, errors.New("one of its paths has an unknown format")
		}
		path := strings.TrimPrefix(item.Keys[0].Token.Value().(string), "/")
		if strings.ContainsAny(path, tagStart+tagEnd) {
			return nil, errors.New("one of its paths has a control character")
		}
		r := rule{path: path, pattern: parsePattern(path),
			hasTemplate:  strings.Contains(markTemplates(path), templateMark),
			capabilities: slices.Concat(known.Capabilities, oldCapabilities[known.Policy])}
		if known.Policy != "" && oldCapabilities[known.Policy] == nil {
			r.unknown = []string{"policy = " + known.Policy}
		}
		for _, name := range slices.Sorted(maps.Keys(members)) {
			if name != "policy" && name != "capabilities" && name != "comment" {
				r.limits = append(r.limits, name)
			}
		}
		rules = append(rules, r)
	}
	return rules, nil
}

// ListFilter is the member of a rule with which OpenBao drops names from listings.
const ListFilter = "list_scan_response_keys_filter_path"

// FilteredPaths returns the paths of a policy that have a ListFilter and may match one of the folders, which end in a
// slash. It errs toward a match: only the text before the first wildcard or template is compared.
func FilteredPaths(source string, folders []string) (paths []string, _ error) {
	rules, err := parseRules(source)
	for _, r := range rules {
		start := r.path[:strings.IndexAny(r.path+"*", "*+{")]
		isFilter := func(name string) bool { return strings.EqualFold(name, ListFilter) }
		matches := func(folder string) bool { return strings.HasPrefix(folder, start) }
		if slices.ContainsFunc(r.limits, isFilter) && slices.ContainsFunc(folders, matches) {
			paths = append(paths, r.path)
		}
	}
	return paths, err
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

// mayOverride reports whether some value of the templates makes Vault use r instead of other, where both match.
func (r rule) mayOverride(other rule) bool {
	rank := r.bestRank(other)
	if rank == 0 { // The two blocks are united.
		return slices.Contains(r.capabilities, "deny") || r.limits != nil
	}
	return rank > 0
}

// bestRank is compareSpecificity for the values of the templates that favor r the most.
func (r rule) bestRank(other rule) int {
	// Vault prefers the longer path and then the greater one.
	long := strings.Repeat("\xff", len(r.path)+len(other.path))
	ours, theirs := r.segmentsWith(long), other.segmentsWith("\x00")
	sameEnd := path.Base(r.path) == path.Base(other.path)
	isOpen := func(all []string, i int) bool { return i == len(all)-1 && strings.HasSuffix(all[i], "*") }
	for i := range min(len(ours), len(theirs)) {
		switch {
		case ours[i] == "+" || theirs[i] == "+":
		case isOpen(ours, i) && isOpen(theirs, i):
			if sameEnd {
				ours[i] = theirs[i]
			}
		case isOpen(ours, i): // A prefix is at most as long as the whole segment.
			if strings.Contains(ours[i], long) || strings.Contains(theirs[i], "\x00") {
				ours[i] = theirs[i] + "*"
			}
		case isOpen(theirs, i):
			ours[i] += long
		default:
			ours[i] = theirs[i]
		}
	}
	return compareSpecificity(strings.Join(ours, "/"), strings.Join(theirs, "/"))
}

func (r rule) segmentsWith(value string) []string {
	return strings.Split(strings.ReplaceAll(markTemplates(r.path), templateMark, value), "/")
}
