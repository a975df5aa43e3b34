package policy

import (
	"slices"
	"strings"
)

const webIdentityAction = "sts:AssumeRoleWithWebIdentity"

// OpenTrust returns a warning for each way in which a trust policy lets in strangers: the other customers of a known
// shared issuer, or every account. Lint includes these warnings. An invalid policy trusts nobody and has none.
func OpenTrust(text string) (warnings []string) {
	d, err := Parse(TrustPolicy, text)
	if err != nil {
		return nil
	}
	for i := range d.statements {
		for _, p := range d.statements[i].principals {
			if w := d.openTrust(&d.statements[i], p.text); w != "" && !slices.Contains(warnings, w) {
				warnings = append(warnings, w)
			}
		}
	}
	return warnings
}

// issuerOf returns the issuer in a provider's ARN, in lower case, or "" for any other principal.
func issuerOf(principal string) string {
	_, issuer, _ := strings.Cut(principal, ":oidc-provider/")
	return strings.ToLower(issuer)
}

// openTrust returns the warning for one principal of a statement, or "".
func (d *Document) openTrust(s *statement, principal string) string {
	issuer := issuerOf(principal)
	c := trustCheck{sharedIssuers[strings.TrimSuffix(issuer, "/")], principal, issuer + ":", webIdentityAction}
	if principal == "*" { // In an Allow statement, it matches no web identity.
		c.population, c.action = everyAccount, "sts:AssumeRole"
	}
	if d.kind != TrustPolicy || s.deny || c.population == nil || !c.applies(s) || c.restricts(s) ||
		slices.ContainsFunc(d.statements, c.deniesStrangers) {
		return ""
	}
	return "The trust policy lets in " + c.who + ". " + c.remedy + "."
}

// trustCheck decides whether statements keep out the strangers of a population.
type trustCheck struct {
	*population
	principal, claimPrefix, action string
}

func (t trustCheck) applies(s *statement) bool {
	q := Query{Request: Request{Action: t.action}}
	q.eval.begin(nil, nil)
	return s.covers(&q) && slices.ContainsFunc(s.principals, func(p principal) bool {
		return p.text == t.principal || p.kind == principalEveryone
	})
}

// restricts reports whether a condition of an Allow statement fails for every stranger.
func (t trustCheck) restricts(s *statement) bool {
	return slices.ContainsFunc(s.conditions, func(c condition) bool {
		required := t.alwaysPresent(c) || !c.ifExists && c.quantifier != forAll ||
			slices.ContainsFunc(s.conditions, func(n condition) bool {
				return n.null && !n.wantAbsent && n.name == c.name && n.sub == c.sub
			})
		return !c.negated && !c.null && required && (t.namesOwners(c) || keySupportOf(c.name) == absentKey)
	})
}

// deniesStrangers reports whether s is a Deny whose conditions all hold for every stranger.
func (t trustCheck) deniesStrangers(s statement) bool {
	return s.deny && t.applies(&s) && !slices.ContainsFunc(s.conditions, func(c condition) bool {
		return !c.negated || !t.namesOwners(c) || c.quantifier == forAny && !c.ifExists && !t.alwaysPresent(c)
	})
}

func (t trustCheck) alwaysPresent(c condition) bool {
	return slices.Contains([]string{t.claimPrefix + "sub", "aws:principalaccount", "aws:principalarn"}, c.name)
}

// namesOwners reports whether each value of a condition matches only one customer.
func (t trustCheck) namesOwners(c condition) bool {
	key := strings.TrimSuffix(strings.TrimPrefix(c.name, t.claimPrefix)+"/"+strings.ToLower(c.sub), "/")
	values, isText := c.matcher.(textTest)
	if !isText {
		numbers, ok := c.matcher.(*orderedTest[number])
		return ok && !numbers.wanted(-1) && !numbers.wanted(1) && t.namesOwner(key, "0")
	}
	return !slices.ContainsFunc(values, func(p pattern) bool { return !t.namesOwner(key, p.outline()) })
}

// outline returns the text of p with a star for each part that the caller can influence, and no other stars.
func (p *pattern) outline() string {
	var b strings.Builder
	for _, e := range p.elements {
		switch {
		case e.kind == literal:
			b.WriteString(strings.ReplaceAll(e.text, "*", "_"))
		case e.kind == variable && e.name == "aws:resourceaccount", e.kind == variable && e.name == "aws:resourcetag":
			b.WriteByte('_')
		default:
			b.WriteByte('*')
		}
	}
	return b.String()
}
