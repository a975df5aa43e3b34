package vaultdraft

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/kms"
)

// A path can reach a key here that it did not reach in Vault: one that the cluster had before, or a copy of another
// key's material, NAME-vN or NAME-hmac. Any later run may make copies, so the draft does not ask which ones exist.

var copySuffix = regexp.MustCompile(`(-hmac|-v[1-9]\d*|-hmac-v[1-9]\d*)$`)

// keyPosition returns which segment of a route is the name of a key, or -1.
func (a area) keyPosition(r route) int {
	if a.Engine != Transit || a.operation(r) == "random" {
		return -1
	}
	return slices.IndexFunc(r.segments, func(s segment) bool { return s.isPrefix })
}

// operation returns the first segment of a route below its mount.
func (a area) operation(r route) string { return r.segments[len(a.whole.segments)-1].text }

// keyIn returns the name of the key in a path, or "".
func (a area) keyIn(path string) string {
	p := exactly(path)
	for _, r := range a.guarded {
		if at := a.keyPosition(r); at >= 0 && r.overlaps(p) {
			return p.segments[at].text
		}
	}
	return ""
}

// requestsTo returns the paths of a route for one key that the rules allow.
func (a area) requestsTo(name string, r route, rules []rule) (paths []string) {
	r.segments = slices.Clone(r.segments)
	r.segments[a.keyPosition(r)] = segment{text: name}
	for _, each := range rules {
		if each.pattern.overlaps(r.pattern) {
			if path := each.pattern.and(r.pattern).fill("sha2-256"); decidingRule(rules, path).allows(r.capability) {
				paths = append(paths, path)
			}
		}
	}
	return paths
}

// keyRoutes returns the routes that use a key that exists.
func (a area) keyRoutes() routes {
	return slices.DeleteFunc(slices.Clone(a.guarded),
		func(r route) bool { return a.keyPosition(r) < 0 || r.capability == "create" })
}

// checkOtherKeys remarks on the rules that reach a key that did not come from Vault.
func (a area) checkOtherKeys(rules []rule, found *differences) {
	routes, remarked := a.keyRoutes(), map[[2]string]bool{}
	for _, name := range a.KeysHere {
		if a.hasKey(name) || a.hasKey(copySuffix.ReplaceAllString(name, "")) {
			continue
		}
		for _, r := range routes {
			for _, path := range a.requestsTo(name, r, rules) {
				if at := [2]string{decidingRule(rules, path).path, r.capability}; !remarked[at] {
					remarked[at] = true
					found.add(at[0], "ALSO applies to Lockstep keys that did not come from Vault, such as "+name, at[1])
				}
			}
		}
	}
}

func (a area) hasKey(name string) bool {
	_, ok := a.Keys[name]
	return ok
}

// possibleCopies returns names that copies could get, with the names of their originals. Those are Vault's keys, and
// the keys that the rules name, which Vault may have by the last run.
func (a area) possibleCopies(rules []rule) map[string]string {
	originals, copies := slices.Sorted(maps.Keys(a.Keys)), map[string]string{}
	for _, r := range a.keyRoutes() {
		for _, each := range rules {
			if !each.pattern.overlaps(r.pattern) {
				continue
			}
			s := each.pattern.and(r.pattern).segments[a.keyPosition(r)]
			if !s.isPrefix {
				originals = append(originals, s.text)
			}
			if original := copySuffix.ReplaceAllString(s.text, ""); a.hasKey(original) {
				copies[s.text] = original
			}
		}
	}
	for _, original := range union(originals, nil) {
		for _, suffix := range []string{"-v1", "-hmac", "-hmac-v1"} {
			name := original + suffix
			for a.hasKey(name) && suffix != "-hmac" { // Another version can still get a copy.
				name += "1"
			}
			copies[name] = original
		}
	}
	maps.DeleteFunc(copies, func(name, _ string) bool { return a.hasKey(name) })
	return copies
}

// copyServes reports whether a copy would let a route use the material of its original.
func (a area) copyServes(r route, name, original string) bool {
	kind, operations := a.Keys[original], ""
	switch {
	case kind == "hmac", strings.HasPrefix(name, original+"-hmac"):
		operations = "hmac verify"
	case kind == "ed25519", strings.HasPrefix(kind, "ecdsa-"):
		operations = "sign verify keys export"
	case kind == "", strings.HasPrefix(kind, "rsa-"):
		return true
	}
	return slices.Contains(strings.Fields(operations), a.operation(r))
}

// fenceCopies returns a Deny for the copies of each key with which the rules would allow more than with the key.
func (a area) fenceCopies(rules []rule, found *differences) (denials []Statement) {
	copies, routes := a.possibleCopies(rules), a.keyRoutes()
	for _, name := range slices.Sorted(maps.Keys(copies)) {
		original := copies[name]
		for _, r := range routes {
			for _, path := range a.requestsTo(name, r, rules) {
				direct := exactly(path)
				direct.segments[a.keyPosition(r)].text = original
				there, key := decidingRule(rules, direct.fill("")), [2]string{a.Path, original}
				if there.allows(r.capability) && there.limits == nil || found.fenced[key] ||
					!a.copyServes(r, name, original) {
					continue
				}
				found.fenced[key] = true
				found.add(path, "is refused in Lockstep, like every use of "+original+"-vN and "+original+"-hmac: a "+
					"migration can copy the key "+original+" to these names", r.capability)
				denials = append(denials, a.denyCopies(original))
			}
		}
	}
	return denials
}

func (a area) denyCopies(original string) Statement {
	const requestAlias = "kms:RequestAlias"
	alias := literals.Replace(kms.MountedAlias(a.Path, original))
	names := []string{alias + "-hmac", alias + "-hmac-v*"}
	for _, digit := range "123456789" {
		names = append(names, alias+"-v"+string(digit)+"*")
	}
	s := Statement{Effect: "Deny", Action: engines[Transit].actions, Resource: []string{"*"},
		Condition: map[string]map[string][]string{opLike: {requestAlias: names, pathKey: {"*"}}}}
	var own []string
	for _, name := range slices.Sorted(maps.Keys(a.Keys)) {
		if strings.HasPrefix(name, original+"-v") || strings.HasPrefix(name, original+"-hmac") {
			own = append(own, literals.Replace(kms.MountedAlias(a.Path, name)))
			s.Condition[opNotLike] = map[string][]string{requestAlias: own}
		}
	}
	return s
}

var deniedSuffix = regexp.MustCompile(`^(-hmac$|-hmac-v|-v[1-9])`)

// isCopy reports whether a remark has said that a key's name is denied.
func (f *differences) isCopy(a area, name string) bool {
	for key := range f.fenced {
		if suffix, ok := strings.CutPrefix(name, key[1]); ok && key[0] == a.Path && deniedSuffix.MatchString(suffix) {
			return !a.hasKey(name)
		}
	}
	return false
}
