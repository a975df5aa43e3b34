package vaultdraft

import "slices"

// deniedActions covers every engine, because another policy may allow the path in a mount that this one does not know.
var deniedActions = []string{"kv:*", "kms:*", "vault:UpdateMount", "vault:*Token", "iam:GetRole", "iam:*SecretID*"}

// isDenial reports whether the rule becomes a Deny. One with a template only narrows the rules of its own policy.
func (r rule) isDenial() bool { return slices.Contains(r.capabilities, "deny") && !r.hasTemplate }

// denials returns the statements by which the denials among the combined rules also limit other policies. Each leaves
// out the paths on which a more specific rule allows the capability.
func (d *drafter) denials(rules []rule) (list []Statement) {
	for _, capability := range allCapabilities {
		all := candidates(rules, capability)
		for i, c := range all {
			if !c.rule.isDenial() {
				continue
			}
			except := overriding(all, i, capability)
			alsoHere := slices.Clone(except) // The denial's own paths may cover those that a mount has here.
			for _, a := range d.areas {
				if a.IsVersion2Here && c.paths.overlaps(a.whole) {
					here := a.allHere(capability, except)
					list = append(list, deny(capability, a.here(capability, c.paths), here)...)
					alsoHere = append(alsoHere, here...)
				}
			}
			list = append(list, deny(capability, c.paths, alsoHere)...)
		}
	}
	return mergeAll(list)
}

// fittingDenials is denials for a draft whose Allow statements have their own exceptions. It remarks on what it leaves
// out.
func (d *drafter) fittingDenials(rules []rule, found *differences) []Statement {
	all := d.denials(rules)
	fitting := slices.DeleteFunc(slices.Clone(all), func(s Statement) bool { return !fits(s) })
	if len(fitting) < len(all) {
		found.add("a path with too many exceptions", onlyItsOwn, "deny")
	}
	for _, r := range rules {
		if r.hasTemplate && slices.Contains(r.capabilities, "deny") {
			found.add(r.written(), onlyItsOwn, "deny")
		}
	}
	return fitting
}

const onlyItsOwn = "does not limit the other policies of a user or role"

// overriding returns the paths of the rules that allow a capability in spite of the denial all[i].
func overriding(all []candidate, i int, capability string) (found []pattern) {
	for j, c := range all {
		isGranted := c.rule.allows(capability) && c.rule.limits == nil && (!c.rule.hasTemplate || c.rule.isBound())
		wins := j < i || (c.rule.hasTemplate && c.rule.mayOverride(*all[i].rule))
		if isGranted && wins && c.paths.overlaps(all[i].paths) {
			found = append(found, c.ownPaths())
		}
	}
	return found
}

func (a area) allHere(capability string, all []pattern) (found []pattern) {
	for _, p := range all {
		if p.overlaps(a.whole) {
			found = append(found, a.here(capability, p))
		}
	}
	return found
}

func deny(capability string, paths pattern, except []pattern) []Statement {
	key, value := paths.condition()
	condition := map[string]map[string][]string{opEquals: {capabilityKey: {capability}}, opLike: {key: {value}}}
	excepted := map[string][]string{}
	for _, p := range except {
		if p.includes(paths) {
			return nil
		}
		key, value := p.condition()
		excepted[key] = append(excepted[key], value)
		condition[opNotLike] = excepted
	}
	return []Statement{{Effect: "Deny", Action: deniedActions, Resource: []string{"*"}, Condition: condition}}
}

// mayDeny is false for a rule that lies within a mount, but matches none of its routes.
func (d *drafter) mayDeny(r rule) bool {
	isWithin := false
	for _, a := range d.areas {
		isWithin = isWithin || a.whole.includes(r.pattern)
		for _, c := range allCapabilities {
			if a.guarded.overlap(c, r.pattern) || (c == "list" && a.guarded.overlap(c, parsePattern(r.path+"/"))) {
				return true
			}
		}
	}
	return !isWithin
}
