package vaultdraft

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/kms"
)

// probe is a request on which the draft is compared with Vault's rules.
type probe struct{ capability, path string }

// maxShapes bounds the patterns from which probes are made, since rules can overlap in pairs.
const maxShapes = 4 * maxRules

// probes returns requests to a mount: within each rule, within each overlap of two rules, and just beside them.
func (a area) probes(rules []rule) (all []probe) {
	var shapes []pattern
	for _, r := range rules {
		for _, p := range []pattern{r.pattern, parsePattern(strings.TrimSuffix(r.path, "*") + "/")} {
			if p.overlaps(a.whole) {
				shapes = append(shapes, p)
			}
		}
	}
	for _, m := range a.nested {
		shapes = append(shapes, m.outerPaths)
	}
	for i, p := range shapes {
		for _, q := range shapes[:i] {
			if len(shapes) < maxShapes && p.overlaps(q) && !p.includes(q) && !q.includes(p) {
				shapes = append(shapes, p.and(q))
			}
		}
	}
	for _, r := range a.guarded {
		paths := map[string]bool{}
		for _, p := range shapes {
			if !p.overlaps(r.pattern) {
				continue
			}
			for _, filler := range []string{"", "NAME", "NAME/NAME"} {
				path := p.and(r.pattern).fill(filler)
				paths[path], paths[path+"/"], paths[path+"_"], paths[path+"/_"] = true, true, true, true
			}
		}
		for _, path := range slices.Sorted(maps.Keys(paths)) {
			if strings.HasSuffix(path, "/") == (r.capability == "list") && !strings.Contains(path, "//") &&
				r.overlaps(exactly(path)) {
				all = append(all, probe{r.capability, path})
			}
		}
	}
	return all
}

// facts are the condition keys of a probe.
type facts map[string]string

// Lookup implements policy.Context.
func (f facts) Lookup(name, sub string) (policy.Values, bool) {
	return policy.One(f[name+sub]), f[name+sub] != ""
}

// allowsHere decides on a probe with the cluster's own evaluator. All actions of an engine are in the same statements,
// so one stands for the others.
func (d *drafter) allowsHere(documents []*policy.Document, a area, q probe) bool {
	path := a.here(q.capability, exactly(q.path)).fill("")
	f := facts{"vault:capability": q.capability, "vault:path": path, "vault:numberedpath": policy.NumberSegments(path),
		"vault:kvversion1": strconv.FormatBool(a.isVersion1Here()), "aws:requestedregion": a.region}
	for key, value := range d.tags {
		f["aws:principaltag"+key] = value
	}
	if name := a.keyIn(q.path); name != "" {
		f["kms:requestalias"] = kms.MountedAlias(a.Path, name)
	}
	caller := policy.Caller{Kind: policy.User, Account: d.Account, ARN: d.arn("iam", "", "user/draft")}
	request := policy.Request{Action: engines[a.Engine].actions[0], Resource: "*", Caller: caller, Context: f}
	return policy.Evaluate(&policy.Query{Request: request, Identity: documents}).Effect == policy.Allowed
}

// check compares documents with the rules that they stand for, and remarks on each difference. It reports whether they
// can be used, which they cannot if they allow more.
func (d *drafter) check(rules []rule, documents []*Document, found *differences) (usable bool) {
	var parsed []*policy.Document
	for _, document := range documents {
		p, err := policy.Parse(policy.IdentityPolicy, compact(document))
		if err != nil {
			found.add("*", "is refused in Lockstep, since the draft is not valid: "+err.Error(), allCapabilities...)
			return false
		}
		parsed = append(parsed, p)
	}
	for _, a := range d.areas {
		for _, q := range a.probes(rules) {
			r := decidingRule(rules, q.path)
			nested := a.nestedAt(exactly(q.path))
			switch there, here := r.allows(q.capability), d.allowsHere(parsed, a, q); {
			case here && (!there || r.limits != nil || len(nested) > 0):
				found.add("*", "is refused in Lockstep, since the draft would also allow "+q.capability+" on "+q.path,
					allCapabilities...)
				return false
			case here == there, r.limits != nil: // Limits have a remark of their own.
			case len(nested) > 0:
				found.add(r.written(), "does not cover the nested mount "+nested[0].path+"/ as a folder of "+a.Path+
					"/. Only rules that match the nested mount's own paths apply to it", q.capability)
			case !found.isCopy(a, a.keyIn(q.path)):
				found.add(r.written(), whyNarrower(rules, q), q.capability)
			}
		}
	}
	return true
}

func whyNarrower(rules []rule, q probe) string {
	for _, c := range candidates(rules, q.capability) {
		if (c.rule.hasTemplate || c.rule.original != "") && c.paths.overlaps(exactly(q.path)) {
			return "is refused in Lockstep wherever " + c.rule.written() + " could match"
		}
	}
	return "is refused in Lockstep, wholly or in part, since the policies are too long"
}

const (
	outcomeNoEquivalent = "has no equivalent"
	outcomeSomeEngines  = "is drafted only for the engines that Lockstep supports"
)

// openPaths returns the paths of a rule on which every token has a capability.
func (d *drafter) openPaths(capability string, r rule) (paths []string) {
	all := slices.Clone(alwaysAllowed)
	for _, a := range d.areas {
		all = append(all, a.open...)
	}
	for _, open := range all {
		if open.capability == capability && open.overlaps(r.pattern) {
			paths = append(paths, open.and(r.pattern).fill("*"))
		}
	}
	return paths
}

func (d *drafter) outcomeAlwaysAllowed(capability string, r rule) string {
	return "is ALLOWED in Lockstep only on " + strings.Join(d.openPaths(capability, r), ", ") +
		", which every token may use"
}

// checkRule remarks on what no probe shows: the parts of a rule that have no equivalent.
func (d *drafter) checkRule(r rule, found *differences) {
	r.path = r.written()
	i := slices.IndexFunc(d.areas, func(a area) bool { return a.whole.includes(r.pattern) || a.Path == r.path })
	for _, c := range append(slices.Clone(allCapabilities), "scan") {
		isUsual := func(u route) bool { return u.capability == c && u.includes(r.pattern) }
		switch {
		case slices.Contains(r.limits, "expiration"):
			found.add(r.path, "is refused in Lockstep, before and after its expiration", c)
		case !r.allows(c):
			isOpen := unguarded.overlap(c, r.pattern) || i >= 0 && d.areas[i].singlesOut(d.areas[i].open, c, r)
			if isOpen && slices.Contains(r.capabilities, "deny") {
				found.add(r.path, d.outcomeAlwaysAllowed(c, r), c)
			}
		case r.limits != nil:
			found.add(r.path, "is refused in Lockstep, since it has "+strings.Join(r.limits, " and "), c)
		case slices.ContainsFunc(unremarkable, isUsual):
		case r.hasTemplate && !r.isBound():
			found.add(r.path, "is refused in Lockstep, since it has a template that could not be translated. If a "+
				"claim without slashes has the value, use 'lockstep role update --claim-tag' and "+
				"${aws:PrincipalTag/TAG}", c)
		case i < 0 && slices.ContainsFunc(d.areas, func(a area) bool { return a.guarded.overlap(c, r.pattern) }):
			found.add(r.path, outcomeSomeEngines, c)
		case i >= 0 && d.areas[i].Engine == appRoles && r.pattern.overlaps(parsePattern(d.areas[i].Path+"/role/+")):
			found.add(r.path, "does not manage the roles themselves in Lockstep", c)
		case i >= 0 && d.areas[i].Engine == tokenStore && d.areas[i].missing.overlap(c, r.pattern):
			found.add(r.path, "does not cover token roles, orphans, tidying or listing accessors in Lockstep", c)
		case i < 0, c == "scan", d.areas[i].singlesOut(d.areas[i].missing, c, r):
			found.add(r.path, outcomeNoEquivalent, c)
		}
	}
}

// checkOtherSecrets remarks on the rules that reach a secret that did not come from Vault.
func (a area) checkOtherSecrets(rules []rule, found *differences) {
	examples := map[string]string{}
	for _, r := range a.guarded {
		mayReach := func(each rule) bool { return each.allows(r.capability) && each.pattern.overlaps(r.pattern) }
		if !r.isOpen || r.capability == "create" || !slices.ContainsFunc(rules, mayReach) {
			continue
		}
		for _, name := range a.OtherSecrets {
			path := r.fill(name)
			if r.capability == "list" {
				path = path[:strings.LastIndexByte(path, '/')+1]
			}
			if by := decidingRule(rules, path); by.allows(r.capability) && by.limits == nil {
				examples[by.path] = cmp.Or(examples[by.path], a.Path+"/"+name)
				found.add(by.path, "ALSO applies to Lockstep secrets that did not come from "+
					"Vault, such as "+examples[by.path],
					r.capability)
			}
		}
	}
}

// singlesOut reports whether a rule is about some routes in particular, and does not merely cover them with the rest.
func (a area) singlesOut(some routes, capability string, r rule) bool {
	isExport := strings.HasPrefix(r.path, a.Path+"/export")
	return some.overlap(capability, r.pattern) && (isExport || !a.guarded.overlap(capability, r.pattern))
}

// differences collects the remarks on one draft.
type differences struct {
	capabilities map[[2]string][]string // by the path and what happens to it
	fenced       map[[2]string]bool     // the mounts and names of the keys whose copies are denied
}

func newDifferences() *differences {
	return &differences{map[[2]string][]string{}, map[[2]string]bool{}}
}

func (f *differences) add(path, outcome string, capabilities ...string) {
	at := [2]string{path, outcome}
	f.capabilities[at] = union(f.capabilities[at], capabilities)
}

func (f *differences) remarks() (all []string) {
	byPath := func(a, b [2]string) int { return slices.Compare(a[:], b[:]) }
	for _, at := range slices.SortedFunc(maps.Keys(f.capabilities), byPath) {
		all = append(all, strings.Join(f.capabilities[at], ", ")+" on "+at[0]+" "+at[1]+".")
	}
	return all
}
