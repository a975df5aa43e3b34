package vaultdraft

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/hashicorp/hcl"
	"github.com/hashicorp/hcl/hcl/ast"

	"github.com/lockstep-kms/lockstep/kms"
)

// This file translates one policy that comes from a file instead of a Vault. No Vault has checked its spelling, or can
// tell which engines its paths belong to.

var (
	hclPath  = regexp.MustCompile(`(^|[\r\n])\s*(/\*.*\*/\s*)?path\s*["“{]`)
	jsonPath = regexp.MustCompile(`(?s)^\s*\{.*"path"\s*:`)
	iamName  = regexp.MustCompile(`"(Version|Statement|Effect)"\s*:`)
)

// IsPolicy reports whether text is meant as a Vault policy, in HCL or JSON, and not as an IAM document.
func IsPolicy(text string) bool {
	return hclPath.MatchString(text) || (jsonPath.MatchString(text) && !iamName.MatchString(text))
}

// Translation is the equivalent of a policy file.
type Translation struct {
	Document string
	Mounts   []Mount  // those in which it grants something, or denies something although they are not enabled
	Denials  []string // the paths that the file denies, unless no request has them
	Remarks  []string // where it differs from the file

	// KeyWildcards has the paths that allow keys of the mount transit/ without naming them. Every alias is such a key.
	KeyWildcards []string
	transit      area
	rules        []rule
}

// TranslateFile translates a policy for d.Mounts, and for the implicit KV mounts that it names. The error completes a
// sentence about the file.
func (d *Draft) TranslateFile(source string) (*Translation, error) {
	// To the parser, a comment that ends in a lone carriage return would include the rules after it.
	source = strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(source)
	rules, err := parseRules(source)
	if err == nil {
		err = checkSpelling(source, rules)
	}
	if err != nil {
		return nil, fmt.Errorf("is not a valid Vault policy: %w", err)
	}
	if rules = combine(rules); len(rules) > maxRules {
		return nil, errTooLong
	}
	result := &Translation{rules: rules}
	for _, r := range rules {
		if strings.Contains(r.path, "{{") {
			return nil, fmt.Errorf("has a template in the path %q: replace it with a name, or write an IAM policy "+
				"that uses a claim tag (see 'lockstep role create --help')", r.path)
		}
		d.addImplicitMount(r)
	}

	t, found := drafter{Draft: d, areas: d.areas(), hasDenials: true}, newDifferences()
	for _, r := range rules {
		t.checkFileRule(r, found)
		if r.isDenial() && t.mayDeny(r) {
			result.Denials = append(result.Denials, r.path)
		}
	}

	documents, fit := t.fileDocuments(rules)
	if !fit { // It may still fit without the outer mounts.
		result.Remarks = d.dropOuterMounts()
		t.areas = d.areas()
		documents, fit = t.fileDocuments(rules)
		if !fit || documents == nil {
			return nil, errTooLong
		}
	}
	usable := t.check(rules, documents, found)
	result.Remarks = append(result.Remarks, found.remarks()...)
	if slices.ContainsFunc(rules, grantsSecretIDs) { // A refusal shows only the first remarks.
		result.Remarks = slices.Insert(result.Remarks, 0, secretIDRemark)
	}
	if !usable || (result.Denials == nil && len(t.statements(rules)) == 0) {
		return nil, errors.New(strings.Join(append([]string{"grants nothing on keys or secrets. Skip it if it " +
			"only lets a token manage itself, which needs no policy."},
			result.Remarks[:min(3, len(result.Remarks))]...), " "))
	}

	for _, a := range t.areas[:len(d.Mounts)] {
		isDenied := func(path string) bool { return a.IsImplicit && a.whole.includes(parsePattern(path)) }
		grants := (&drafter{Draft: d, areas: []area{a}}).statements(rules)
		if len(grants) > 0 || slices.ContainsFunc(result.Denials, isDenied) {
			result.Mounts = append(result.Mounts, a.Mount)
		}
		if a.Path == kms.TransitMount {
			result.transit = a
			result.KeyWildcards = a.keyWildcards(rules)
		}
	}
	lines, _ := json.MarshalIndent(documents[0], "", "  ") // A Document has only strings.
	result.Document = string(lines)
	return result, nil
}

// fileDocuments returns the statements of a file as one document, or as none if it has none.
func (d *drafter) fileDocuments(rules []rule) (documents []*Document, fit bool) {
	all := append(d.denials(rules), d.statements(rules)...)
	return pack(all), fits(all...)
}

// dropOuterMounts removes the implicit mounts that contain another mount, and returns a remark on each.
func (d *Draft) dropOuterMounts() (remarks []string) {
	d.Mounts = slices.DeleteFunc(slices.Clone(d.Mounts), func(outer Mount) bool {
		isInside := func(m Mount) bool { return strings.HasPrefix(m.Path, outer.Path+"/") }
		if !outer.IsImplicit || !slices.ContainsFunc(d.Mounts, isInside) {
			return false
		}
		remarks = append(remarks, "All rules for the mount "+outer.Path+"/ are LEFT OUT, since the policy would be "+
			"too long. It gives no access to that mount until you split it or shorten it with wildcards.")
		return true
	})
	return remarks
}

// WildcardReaches reports whether one of the KeyWildcards allows a request to the key with an alias.
func (t *Translation) WildcardReaches(alias string) bool {
	mount, name := kms.SplitMountedAlias(alias)
	if mount != kms.TransitMount || kms.ValidateAliasName(alias) != nil {
		return false
	}

	isByWildcard := func(path string) bool { return slices.Contains(t.KeyWildcards, decidingRule(t.rules, path).path) }
	return slices.ContainsFunc(t.transit.keyRoutes(), func(r route) bool {
		return slices.ContainsFunc(t.transit.requestsTo(name, r, t.rules), isByWildcard)
	})
}

// keyWildcards returns the paths of the rules that allow something with a wildcard in the name of a key.
func (a area) keyWildcards(rules []rule) (paths []string) {
	for _, each := range rules {
		allowsManyKeys := func(r route) bool {
			return a.keyPosition(r) >= 0 && each.allows(r.capability) && each.pattern.overlaps(r.pattern) &&
				each.pattern.and(r.pattern).segments[a.keyPosition(r)].isPrefix
		}
		if each.limits == nil && slices.ContainsFunc(a.guarded, allowsManyKeys) {
			paths = append(paths, each.path)
		}
	}
	return paths
}

const secretIDRemark = "Rules for AppRole secret IDs are not translated. Write an IAM policy that allows " +
	"iam:CreateSecretID on the role, and as needed iam:GetRole (its role ID), iam:ImportSecretID, iam:ListSecretIDs " +
	"and iam:DeleteSecretID."

// grantsSecretIDs reports whether a rule is for secret IDs. A file does not say which auth mounts are AppRole.
func grantsSecretIDs(r rule) bool {
	isForSecretIDs := strings.Contains(r.path, "secret-id") ||
		r.pattern.overlaps(parsePattern("auth/approle/role/+/secret-id"))
	return strings.HasPrefix(r.path, "auth/") && isForSecretIDs && slices.ContainsFunc(allCapabilities, r.allows)
}

var errTooLong = errors.New("needs more than one managed policy: use wildcards, or split it by mount, so that each " +
	"file has all rules for its paths")

// The names that Vault or OpenBao accepts in a rule.
var (
	knownCapabilities = append(strings.Fields("deny sudo scan subscribe recover"), allCapabilities...)
	knownLimits       = strings.Fields(`allowed_parameters denied_parameters required_parameters min_wrapping_ttl
		max_wrapping_ttl mfa_methods control_group subscribe_event_types pagination_limit expiration
		list_scan_response_keys_filter_path`)
)

// checkSpelling refuses what Vault would, because a misspelled denial must not be skipped. parseRules has passed.
func checkSpelling(source string, rules []rule) error {
	if jsonPath.MatchString(source) { // The library accepts JSON that was cut short.
		if err := json.Unmarshal([]byte(source), new(any)); err != nil {
			return err
		}
	}
	file, err := hcl.Parse(source)
	if err != nil {
		return err
	}
	for _, item := range file.Node.(*ast.ObjectList).Items {
		if key := item.Keys[0].Token.Value(); key != "path" && key != "name" {
			return fmt.Errorf(`it has %q where "path" is expected`, key)
		}
	}
	for _, r := range rules {
		for _, c := range r.capabilities {
			if !slices.Contains(knownCapabilities, c) {
				return fmt.Errorf("the path %q has the unknown capability %q", r.path, c)
			}
		}
		for _, name := range slices.Concat(r.limits, r.unknown) {
			if !slices.Contains(knownLimits, name) {
				return fmt.Errorf("the path %q has the unknown setting %q", r.path, name)
			}
		}
		if strings.Contains(r.path, "+*") {
			return fmt.Errorf("the path %q contains +*", r.path)
		}
	}
	return nil
}

// mountName does not match the placeholders of a guide, such as <mount>.
var mountName = regexp.MustCompile(`^\w[\w.@=-]*$`)

// otherEngines matches the usual paths of the engines that are not KV.
var otherEngines = regexp.MustCompile(`^(pki|database|db|ssh|aws|azure|gcp|gcpkms|alicloud|consul|nomad|rabbitmq|` +
	`totp|ldap|openldap|ad|kubernetes|kmip|keymgmt|transform|transit|terraform|mongodbatlas)([-_\d].*)?$`)

// addImplicitMount adds the KV mount that a rule names literally, unless the rule is for a known mount.
func (d *Draft) addImplicitMount(r rule) {
	first := r.pattern.segments[0]
	hasRule := func(m Mount) bool { return strings.HasPrefix(r.path+"/", m.Path+"/") }
	if first.isPrefix || kms.IsReservedMount(first.text) || slices.ContainsFunc(d.Mounts, hasRule) {
		return
	}
	rest := strings.TrimPrefix(r.path, first.text)
	looksLikeKV := strings.HasPrefix(rest, "/data/") || strings.HasPrefix(rest, "/metadata/")
	if mountName.MatchString(first.text) && (looksLikeKV || !otherEngines.MatchString(first.text)) {
		d.Mounts = append(d.Mounts, Mount{Path: first.text, Engine: KV, IsImplicit: true})
	}
}

// fileWording replaces the outcomes that speak of a migration.
var fileWording = map[string]string{
	outcomeNoEquivalent: "is left out, since no KV or transit mount has that capability on that path",
	outcomeSomeEngines:  "applies only to the KV and transit mounts that are enabled or named in the file",
}

// alwaysAllowed adds to unguarded the paths on which a migration does not remark.
var alwaysAllowed = append(routeTable{{"read", "sys/internal/ui/mounts sys/internal/ui/mounts/*"},
	{"update", "sys/leases/renew sys/leases/renew/* sys/leases/revoke sys/leases/revoke/*"}}.below(nil), unguarded...)

// checkFileRule is checkRule for a file. It also remarks on a rule that matches nothing, which in a migration would
// have matched nothing before.
func (d *drafter) checkFileRule(r rule, found *differences) {
	isGuarded := func(c string) bool {
		return slices.ContainsFunc(d.areas, func(a area) bool {
			return a.guarded.overlap(c, r.pattern) || (c == "list" && a.guarded.overlap(c, parsePattern(r.path+"/")))
		})
	}
	isOpen := func(c string) bool { return d.openPaths(c, r) != nil }
	denies := slices.Contains(r.capabilities, "deny")
	concerned := slices.DeleteFunc(slices.Clone(allCapabilities),
		func(c string) bool { return !denies && !r.allows(c) })

	own := newDifferences()
	if r.limits == nil || slices.ContainsFunc(concerned, isGuarded) { // Otherwise no limit leads to a refusal.
		d.checkRule(r, own)
	}
	for _, c := range concerned {
		if (denies || r.limits != nil) && isOpen(c) {
			own.add(r.path, d.outcomeAlwaysAllowed(c, r), c)
		}
	}
	for at, capabilities := range own.capabilities {
		if at[1] == outcomeNoEquivalent {
			capabilities = slices.DeleteFunc(capabilities, isOpen) // Those work without a rule.
		}
		if len(capabilities) > 0 {
			found.add(at[0], cmp.Or(fileWording[at[1]], at[1]), capabilities...)
		}
	}
	if len(own.capabilities) > 0 || len(concerned) == 0 || slices.ContainsFunc(concerned, isGuarded) ||
		slices.ContainsFunc(concerned, isOpen) {
		return
	}

	if denies {
		concerned = []string{"deny"}
	}
	i := slices.IndexFunc(d.areas, func(a area) bool { return a.whole.includes(r.pattern) })
	switch {
	case i >= 0 && d.areas[i].Engine == KV:
		found.add(r.path, "has NO EFFECT, since Lockstep serves "+d.areas[i].Path+"/ as KV version 2, whose paths "+
			"continue with data/ or metadata/. For KV version 1 or transit, first run 'lockstep mount enable'",
			concerned...)
	case !denies && (!strings.HasPrefix(r.path, "sys/") || strings.HasPrefix(r.path, "sys/wrapping/")):
		found.add(r.path, fileWording[outcomeNoEquivalent], concerned...)
	}
}
