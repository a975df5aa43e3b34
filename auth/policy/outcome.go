package policy

import (
	"slices"
	"strconv"
	"strings"
)

// Level says for how many of the possible requests something holds.
type Level uint8

// The levels, in ascending order.
const (
	No Level = iota
	Conditional
	Yes
)

// Outcome is the result of an analysis. It is immutable.
type Outcome struct {
	Level  Level
	needs  [][]string // One clause of each list must hold.
	unless []string   // None of these clauses may hold.
}

// Outcomes that need no further words.
var (
	Never      = Outcome{}
	Always     = Outcome{Level: Yes}
	Unreadable = If("a policy that this node cannot read allows it")
)

// These limit the words of an outcome.
const (
	maxListed = 8    // clauses or values in one list
	maxWords  = 1000 // bytes
)

// Certainly returns Always or Never.
func Certainly(holds bool) Outcome {
	if holds {
		return Always
	}
	return Never
}

// If returns the outcome that depends on a clause.
func If(clause string) Outcome { return Outcome{Level: Conditional, needs: [][]string{{clause}}} }

// And returns the outcome that needs both o and p.
func (o Outcome) And(p Outcome) Outcome {
	switch {
	case o.Level == No, p.Level == Yes:
		return o
	case p.Level == No, o.Level == Yes:
		return p
	}
	for _, list := range p.needs {
		if !slices.ContainsFunc(o.needs, func(have []string) bool { return slices.Equal(have, list) }) {
			o.needs = append(slices.Clip(o.needs), list)
		}
	}
	o.unless = union(o.unless, p.unless)
	return o
}

// Or returns the outcome that needs o or p.
func (o Outcome) Or(p Outcome) Outcome {
	switch {
	case o.Level == Yes, p.Level == No:
		return o
	case p.Level == Yes, o.Level == No, o.String() == p.String():
		return p
	}
	return Outcome{Level: Conditional, needs: [][]string{union(o.alternatives(), p.alternatives())}}
}

func (o Outcome) alternatives() []string {
	if o.Level != Conditional {
		return nil
	}
	if len(o.needs) == 1 && o.unless == nil {
		return o.needs[0]
	}
	return []string{"(" + strings.TrimPrefix(o.String(), "if ") + ")"}
}

func union(all, more []string) []string {
	for _, clause := range more {
		if len(all) >= maxListed && !slices.Contains(all, clause) {
			clause = "a further condition holds"
		}
		if !slices.Contains(all, clause) {
			all = append(slices.Clip(all), clause)
		}
	}
	return all
}

// String returns the condition, such as "if A and B, unless C". It is empty for a certain outcome.
func (o Outcome) String() string {
	var needs, parts []string
	for _, list := range o.needs {
		clause := strings.Join(list, " or ")
		if len(list) > 1 && len(o.needs) > 1 {
			clause = "(" + clause + ")"
		}
		needs = append(needs, clause)
	}
	if needs != nil {
		parts = append(parts, "if "+strings.Join(needs, " and "))
	}
	if o.unless != nil {
		parts = append(parts, "unless "+strings.Join(o.unless, " or "))
	}
	words := strings.Join(parts, ", ")
	if len(words) > maxWords {
		return strings.ToValidUTF8(words[:maxWords], "") + "..."
	}
	return words
}

// explain puts a conditional outcome into words. It has no part in the decision.
func (a *Analysis) explain(q *Query) Outcome {
	a.explaining = true
	q.eval.begin(a, nil)
	matches := func(deny bool, docs ...*Document) (by [ViaDirect + 1]Outcome) {
		for _, d := range docs {
			a.eachMatch(d, q, deny, func(_ int, via Via, when Outcome) bool {
				q.eval.spend(wordsWork)
				by[via] = by[via].Or(when)
				return true
			})
		}
		return by
	}
	by := matches(false, q.KeyPolicy)
	for _, g := range a.Grants {
		by[g.Via] = by[g.Via].Or(g.When)
	}
	identity := Certainly(q.Caller.Kind == Root).Or(matches(false, q.Identity...)[ViaDirect])
	boundary := Certainly(q.Boundary == nil).Or(matches(false, q.Boundary)[ViaDirect])
	session := Certainly(!q.hasSessionPolicies()).Or(matches(false, q.Session...)[ViaDirect])
	delegated := Certainly(q.KeyPolicy == nil).Or(by[ViaAccount]).And(identity)
	o := by[ViaDirect].Or(by[ViaRole].Or(delegated).And(boundary).And(session))
	all := slices.Concat(q.Identity, q.Session, []*Document{q.KeyPolicy, q.Boundary})
	for _, denied := range matches(true, all...) {
		o.unless = union(o.unless, denied.alternatives())
	}
	o.Level = Conditional
	a.Spent += MaxWork - q.eval.workLeft
	if q.eval.exhausted() || o.needs == nil && o.unless == nil {
		return If("the conditions of the policies hold")
	}
	return o
}

// doubt returns the outcome that depends on a comparison.
func (a *Analysis) doubt(subject, verb string, values []string) Outcome {
	if !a.explaining {
		return Outcome{Level: Conditional}
	}
	return Compare(subject, verb, values, a.Redact)
}

// Compare returns the outcome that depends on a comparison with any of the values, which redact leaves out.
func Compare(subject, verb string, values []string, redact bool) Outcome {
	if redact {
		return If(subject + " meets a condition")
	}
	var quoted []string
	for _, v := range values[:min(len(values), maxListed)] {
		quoted = append(quoted, strconv.Quote(v))
	}
	if more := len(values) - maxListed; more > 0 {
		quoted = append(quoted, strconv.Itoa(more)+" more")
	}
	subject = strings.Trim(strconv.Quote(subject), `"`) // A key may contain control characters.
	return If(strings.TrimSpace(subject + " " + verb + " " + strings.Join(quoted, " or ")))
}

// verbs has the words for the operators whose names end in a suffix. The first match counts.
var verbs = [][2]string{
	{"DateLessThan", "is before"}, {"DateGreaterThan", "is after"},
	{"DateLessThanEquals", "is not after"}, {"DateGreaterThanEquals", "is not before"},
	{"LessThan", "is less than"}, {"GreaterThan", "is more than"},
	{"LessThanEquals", "is at most"}, {"GreaterThanEquals", "is at least"},
	{"NotLike", "does not match"}, {"Like", "matches"}, {"NotIpAddress", "is not in"}, {"IpAddress", "is in"},
	{"NotEqualsIgnoreCase", "is not, ignoring case,"}, {"IgnoreCase", "is, ignoring case,"},
	{"NotEquals", "is not"}, {"", "is"},
}

func (a *Analysis) describe(c *condition) Outcome {
	w := c.written
	switch {
	case !a.explaining:
		return Outcome{Level: Conditional}
	case a.Redact, c.name == "sts:externalid" && !c.null: // An external id works like a password.
		return Compare(strings.TrimRight(strings.TrimSuffix(w.key, c.sub), ":/"), "", nil, true)
	case c.null && c.wantAbsent:
		return a.doubt(w.key, "is absent", nil)
	case c.null:
		return a.doubt(w.key, "is present", nil)
	}
	subject := [...]string{forAll: "every value of ", forAny: "some value of "}[c.quantifier] + w.key
	if c.ifExists {
		subject += " (if present)"
	}
	verb := slices.IndexFunc(verbs, func(v [2]string) bool { return strings.HasSuffix(w.operator, v[0]) })
	return a.doubt(subject, verbs[verb][1], w.values)
}

// resourceName returns a resource pattern without the first five parts of the ARN.
func (p *pattern) resourceName() string {
	name := p.lastPart(func(name, sub string) string { return "${" + strings.TrimSuffix(name+"/"+sub, "/") + "}" })
	return strings.TrimPrefix(strings.TrimPrefix(name, "secret/"), "object/")
}
