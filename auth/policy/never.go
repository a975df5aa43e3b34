package policy

import (
	"slices"
	"strings"
)

// This file has the Lint checks for statements that look selective, but never apply or always apply.

// Vocabulary describes the actions and condition values that Lint knows.
type Vocabulary struct {
	Actions []Action
	Words   map[string][]string // all possible values of a condition key, by the key's name in lower case
}

// Action is an action of a service.
type Action struct {
	Name string // "kms:Encrypt"
	// On lists the types of resource that the action applies to, each as the start of an ARN's last part, such as
	// "key/". The type "*" means that the action has no resource. If On is nil, Lint does not check the action's
	// resources.
	On []string
}

// These are the values of Action.On for the resources of package kms.
const (
	OnKeys    = "key/"
	OnAliases = "alias/"
	OnNothing = "*"
)

// checkActionResources warns about a resource that fits none of the statement's actions, and about an action that fits
// none of the statement's resources.
func (l *linter) checkActionResources(actions, resources *jsonField) {
	var all []string // the resource types of all the actions
	judged, impossible := true, false
	for _, v := range actions.value.list() {
		on := l.resourceTypesOf(v.text)
		judged = judged && on != nil
		all = append(all, on...)
	}
	for _, v := range resources.value.list() {
		switch wrong := invalidARNReason(v.text); {
		case wrong != "":
			l.warn(v.offset, quote(v.text)+wrong)
		case judged && !canMatchAnyType(v.text, all) && canMatchType(v.text, OnAliases) &&
			!canMatchType(v.text, OnKeys):
			l.warn(v.offset, "An alias is not a valid resource for these actions: specify the key by its ARN, or "+
				"use \"*\" and a condition on kms:RequestAlias or kms:ResourceAliases.")
		default:
			continue
		}
		impossible = true
	}
	if impossible {
		return // A resource already has a warning. Warning about the actions too would repeat it.
	}
	for _, v := range actions.value.list() {
		on := l.resourceTypesOf(v.text)
		reached := func(resource node) bool { return canMatchAnyType(resource.text, on) }
		switch {
		case on != nil && len(on) == 0:
			l.warn(v.offset, quote(v.text)+" does not apply to individual keys, so a key policy has no effect: allow "+
				"it in an identity policy.")
		case on == nil || slices.ContainsFunc(resources.value.list(), reached):
		case slices.Contains(on, OnNothing):
			l.warn(v.offset, quote(v.text)+" does not apply to individual keys: it needs the resource \"*\".")
		default:
			l.warn(v.offset, quote(v.text)+" applies to resources that the statement does not name.")
		}
	}
}

// resourceTypesOf returns the resource types of the actions that match a pattern, or nil if the types are unknown.
func (l *linter) resourceTypesOf(text string) (on []string) {
	pattern, _ := compilePattern(strings.ToLower(text), syntax{wildcards: true, fold: true})
	var e evaluation
	e.begin(nil, nil)
	for i, action := range l.knownActions {
		if pattern.match(action, &e) != yes {
			continue
		}
		if l.vocabulary.Actions[i].On == nil {
			return nil
		}
		if l.doc.kind != KeyPolicy {
			on = append(on, l.vocabulary.Actions[i].On...)
		} else if on = append([]string{}, on...); slices.Contains(l.vocabulary.Actions[i].On, OnKeys) {
			on = append(on, OnKeys)
		}
	}
	return on
}

func canMatchAnyType(resource string, on []string) bool {
	return slices.ContainsFunc(on, func(one string) bool { return canMatchType(resource, one) })
}

// canMatchType reports whether a policy's resource pattern can match a KMS resource of the given type.
func canMatchType(resource, on string) bool {
	if resource == "*" || on == OnNothing {
		return resource == "*"
	}
	parts := strings.SplitN(resource, ":", 6)
	if len(parts) > 2 && !canMatchPrefix(parts[2], "kms") {
		return false
	}
	return len(parts) < 6 || canMatchPrefix(parts[5], on)
}

// canMatchPrefix reports whether a pattern can match a string that begins with prefix.
func canMatchPrefix(pattern, prefix string) bool {
	at := strings.IndexAny(pattern, "*?$")
	if at < 0 {
		return strings.HasPrefix(pattern, prefix)
	}
	return strings.HasPrefix(pattern[:at], prefix) || strings.HasPrefix(prefix, pattern[:at])
}

// invalidARNReason explains why an ARN cannot belong to a key or alias. It returns "" if it finds no problem.
func invalidARNReason(arn string) string {
	parts := strings.SplitN(arn, ":", 6)
	switch {
	case len(parts) < 6 || parts[2] != "kms":
		return ""
	case parts[3] == "" || parts[4] == "":
		return " is not the ARN of a key: key and alias ARNs must have a region and an account, or \"*\" in " +
			"their place."
	case !canMatchPrefix(parts[5], OnKeys) && !canMatchPrefix(parts[5], OnAliases):
		return " names no key: the ARN of a key ends in \":key/\" and the key ID."
	}
	return ""
}

// warnAbsentKey warns about a condition on a key that no request has.
func (l *linter) warnAbsentKey(op operator, quantified quantifier, ifExists bool, key *jsonField) {
	always := ifExists || quantified == forAll || quantified == noQuantifier && op.negated
	if op.null {
		always = key.value.list()[0].text == "true"
	}
	reason := ""
	if strings.EqualFold(key.name, "kms:ViaService") {
		reason = ", because AWS services do not call Lockstep on a user's behalf"
	}
	switch {
	case !always:
		l.warn(key.offset, quote(key.name)+" is absent from every request here"+reason+": the statement can never "+
			"apply. Remove the condition, and specify the callers.")
	case l.deny || !op.null && !ifExists:
		// An Allow statement with Null or IfExists gets no warning, because its author expects that the key can be
		// absent.
		l.warn(key.offset, quote(key.name)+" is absent from every request here"+reason+": the condition is "+
			"always true. Remove the condition or the statement.")
	}
}

// checkImpossibleValues warns about values that a condition key can never have.
func (l *linter) checkImpossibleValues(op operator, key *jsonField) {
	name := strings.ToLower(key.name)
	words, aliases, callers := l.vocabulary.Words[name], name == "kms:requestalias" || name == "kms:resourcealiases",
		name == "aws:principalarn"
	if !strings.HasPrefix(op.name, "String") && !callers {
		return
	}
	subjects := l.doc.kind == TrustPolicy && strings.HasSuffix(name, ":sub")
	s := syntax{wildcards: strings.HasSuffix(op.name, "Like"), fold: strings.HasSuffix(op.name, "IgnoreCase")}
	for _, v := range key.value.list() {
		never := quote(key.name) + " is never " + quote(v.text) + ": "
		switch {
		case strings.Contains(v.text, "${"):
			continue
		case aliases && !canMatchPrefix(v.text, OnAliases):
			l.warn(v.offset, never+"alias names begin with \"alias/\".")
		case callers && strings.Contains(v.text, ":assumed-role/"):
			l.warn(v.offset, never+"for a session, the value is the ARN of its role, arn:aws:iam::ACCOUNT:role/NAME.")
		case (aliases || callers || subjects) && strings.HasPrefix(op.name, "String") && !s.wildcards &&
			strings.ContainsAny(v.text, "*?"):
			l.warn(v.offset, never+op.name+" treats wildcards as literal characters. Use StringLike or StringNotLike.")
		}
		if words == nil {
			continue
		}
		pattern, _ := compilePattern(v.text, s)
		var e evaluation
		e.begin(nil, nil)
		if !slices.ContainsFunc(words, func(word string) bool { return pattern.match(word, &e) == yes }) {
			l.warn(v.offset, quote(key.name)+" is never "+quote(v.text)+": the value must be one of "+
				strings.Join(words, ", ")+".")
		}
	}
}
