package vaultdraft

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// A template that refers to the alias of the role's own auth method becomes a claim tag and a policy variable. In the
// path of such a bound rule, the template holds the tag's key between tagStart and tagEnd.
const (
	aliasTemplates   = "identity.entity.aliases."
	tagStart, tagEnd = "\x01", "\x02"
)

var (
	boundTemplate = regexp.MustCompile(`\{\{(\x01.*?\x02)\}\}`)
	tagVariables  = strings.NewReplacer(tagStart, "${aws:PrincipalTag/", tagEnd, "}")
	tagKey        = regexp.MustCompile(`^[\w.-]{1,128}$`)
)

// kubernetesMetadata is the alias metadata of Kubernetes auth, in the form of claim_mappings.
var kubernetesMetadata = map[string]string{
	"/kubernetes.io/namespace":           "service_account_namespace",
	"/kubernetes.io/serviceaccount/name": "service_account_name",
	"/kubernetes.io/serviceaccount/uid":  "service_account_uid",
}

// pathClaims are claims of GitHub and GitLab that always contain a slash. As claim tags, they would fail every login.
var pathClaims = []string{"repository", "workflow_ref", "job_workflow_ref", "project_path", "ref_path"}

// aliasTags returns the claims behind the fields of a role's alias by tag key, and the tags that make up its name.
func (r *Role) aliasTags(m *Method) (claims map[string]string, name []string) {
	c, mappings := r.Config, r.Config.ClaimMappings
	claims, name = map[string]string{}, []string{"alias.name"}
	switch {
	case m.Type == kubernetes && c.AliasSource == "serviceaccount_name":
		mappings, name = kubernetesMetadata, []string{"service_account_namespace", "service_account_name"}
	case m.Type == kubernetes:
		mappings, name = kubernetesMetadata, []string{"service_account_uid"}
	case c.UserIsPointer || !strings.HasPrefix(c.UserClaim, "/"):
		claims[name[0]] = c.UserClaim
	}
	for claim, key := range mappings {
		for other := range claims {
			if strings.EqualFold(key, other) { // Tag keys ignore case, so neither can be used.
				claims[other], claim = "", ""
			}
		}
		claims[key] = claim
	}
	issuer := m.Config.BoundIssuer + m.Config.DiscoveryURL
	hasPathSubject := strings.Contains(issuer, "github") || strings.Contains(issuer, "gitlab")
	maps.DeleteFunc(claims, func(key, claim string) bool {
		claim = strings.TrimPrefix(claim, "/")
		return !tagKey.MatchString(key) || slices.Contains(pathClaims, claim) || claim == "sub" && hasPathSubject
	})
	return claims, name
}

// bindPath returns a path with its templates bound, and their claim tags. These are nil unless all can be bound.
func (r *Role) bindPath(path string) (string, map[string]string) {
	claims, name := r.aliasTags(r.method)
	alias, tags := aliasTemplates+r.method.Accessor, map[string]string{}
	path = template.ReplaceAllStringFunc(path, func(t string) string {
		selector, keys := strings.TrimSpace(t[2:len(t)-2]), []string{""}
		if key, ok := strings.CutPrefix(selector, alias+".metadata."); ok && key != "alias.name" {
			keys[0] = key
		} else if selector == alias+".name" {
			keys = slices.Clone(name)
		}
		for i, key := range keys {
			tags[key] = claims[key]
			keys[i] = "{{" + tagStart + key + tagEnd + "}}"
		}
		return strings.Join(keys, "/")
	})
	if slices.Contains(slices.Collect(maps.Values(tags)), "") {
		return "", nil
	}
	return path, tags
}

// bind binds the templates that a role's claims can fill, and returns the claim tags for them. Mappings that no policy
// uses are left out, since a claim tag makes its claim mandatory.
func (d *Draft) bind(r *Role, blocks []rule) (bound []rule, claimTags map[string]string) {
	bound, claimTags = slices.Clone(blocks), map[string]string{}
	areas := d.areas()
	for i, b := range blocks {
		if !b.hasTemplate || r.method == nil {
			continue
		}
		at := slices.IndexFunc(areas, func(a area) bool { return a.whole.includes(b.pattern) })
		// A denial of a key stays unbound, so that it also covers the key's copies.
		if at < 0 || areas[at].Engine == Transit && slices.Contains(b.capabilities, "deny") {
			continue
		}
		if path, tags := r.bindPath(b.path); len(tags) > 0 {
			bound[i].original, bound[i].path, bound[i].pattern = b.path, path, parsePattern(path)
			maps.Copy(claimTags, tags)
		}
	}
	return bound, claimTags
}

// reviewClaimTags remarks on the claims that are not known to be plain names in every token.
func (r *Role) reviewClaimTags() {
	for _, claim := range slices.Sorted(maps.Values(r.ClaimTags)) {
		name := strings.TrimPrefix(claim, "/")
		if kubernetesMetadata[claim] == "" && name != "nomad_namespace" && name != "nomad_job_id" {
			review(&r.Review, "A login fails in Lockstep if its claim %s is missing, or contains a slash or wildcard.",
				claim)
		}
	}
}

func (r rule) isBound() bool { return r.hasTemplate && r.original != "" }

// written returns the rule's path as it is in Vault.
func (r rule) written() string { return cmp.Or(r.original, r.path) }

// ownPaths returns the paths that a candidate matches for one session, with its tags as text.
func (c candidate) ownPaths() pattern {
	if !c.rule.isBound() {
		return c.paths
	}
	own := parsePattern(boundTemplate.ReplaceAllString(c.rule.path, "$1"))
	own.segments = append(own.segments, c.paths.segments[len(own.segments):]...) // the slash of a listing
	return own
}

// forAnyTags returns the paths that p matches for some values of its tags.
func (p pattern) forAnyTags() pattern {
	p.segments = slices.Clone(p.segments)
	for i, s := range p.segments {
		if start, _, hasTag := strings.Cut(s.text, tagStart); hasTag {
			p.segments[i] = segment{start, true}
		}
	}
	return p
}

// fillTemplates returns the combined rules that Vault has for a token with some tags.
func fillTemplates(rules []rule, tags map[string]string) []rule {
	rules = slices.Clone(rules)
	for i := range rules {
		if r := &rules[i]; r.isBound() {
			r.path = boundTemplate.ReplaceAllStringFunc(r.path, func(t string) string { return tags[t[3:len(t)-3]] })
			r.pattern, r.hasTemplate = parsePattern(r.path), false
		}
	}
	return combine(rules)
}

const maxSamples = 32

// sampleTags returns the tag values to check a draft with: unique ones, and those that make a rule meet another.
func sampleTags(rules []rule, claimTags map[string]string) []map[string]string {
	samples := []map[string]string{{}}
	for key := range claimTags {
		samples[0][key] = strings.ToUpper(key)
	}
	for _, r := range rules {
		for _, other := range rules {
			if !r.isBound() || len(samples) == maxSamples {
				break
			}
			tags, theirs := maps.Clone(samples[0]), other.pattern.segments
			for i, s := range strings.Split(r.path, "/") {
				start, rest, hasTag := strings.Cut(s, "{{"+tagStart)
				if key, _, _ := strings.Cut(rest, tagEnd); hasTag && i < len(theirs) {
					tags[key] = cmp.Or(strings.Trim(strings.TrimPrefix(theirs[i].text, start), "*+"), tags[key])
				}
			}
			isSame := func(s map[string]string) bool { return maps.Equal(s, tags) }
			if r.pattern.overlaps(other.pattern) && !slices.ContainsFunc(samples, isSame) {
				samples = append(samples, tags)
			}
		}
	}
	return samples
}

// checkBoundRules remarks on the differences that only some values of a claim would show.
func (a area) checkBoundRules(rules []rule, found *differences) {
	for _, r := range rules {
		for _, other := range rules {
			if r.isBound() || other.isBound() {
				checkOrder(r, other, found)
			}
		}
		if !r.isBound() {
			continue
		}
		if a.Engine == Transit {
			found.add(r.original, "ALSO applies to a key that did not come from Vault, or a copy NAME-vN or "+
				"NAME-hmac, if a claim has its name", r.capabilities...)
		}
		r.path, r.hasTemplate = r.original, false
		a.checkOtherSecrets([]rule{r}, found)
	}
}

// checkOrder remarks on two rules whose order in Vault depends on a claim. The draft lets the stricter one win.
func checkOrder(r, other rule, found *differences) {
	if !r.pattern.overlaps(other.pattern) || r.bestRank(other) <= 0 || other.bestRank(r) <= 0 {
		return
	}
	for _, c := range allCapabilities {
		if r.allows(c) && (!other.allows(c) || other.limits != nil) {
			found.add(r.written(), "is refused in Lockstep wherever "+other.written()+" could match", c)
		}
	}
}
