package policy

import (
	"slices"
	"strings"
)

// Knowledge is what an analysis knows about a condition key. The zero value means nothing.
type Knowledge struct {
	Known  bool     // the key has the Values, or if those are nil, what the query's Context says
	Values []string // empty for a key that is absent

	// These fields narrow down a key that is not known and has at most one value.
	Prefixes []string // if not nil, the value begins with one of them
	Longer   bool     // the key is present, and its value is longer than the prefix
	Not      string   // a value that the key does not have
}

// PossibleGrant is a grant that names the caller, and the requests that it allows.
type PossibleGrant struct {
	ID   string
	Via  Via
	When Outcome
}

// Analysis evaluates a query for all values of what is unknown about the request. See DESIGN.md.
type Analysis struct {
	Know   func(name, sub string) Knowledge
	Grants []PossibleGrant
	// Stranger says that the caller stands for several principals, some of which a NotPrincipal may exempt.
	Stranger bool
	// Redact leaves the policies' values out of the outcome.
	Redact bool

	Outcome Outcome // set by Evaluate
	Spent   Work    // set by Evaluate

	context    Context
	bestCase   bool // Doubts are resolved in favor of the caller.
	doubted    bool // The run has resolved a doubt.
	sawUnknown bool // An unknown key was looked up.
	explaining bool // Doubts are put into words.
}

// Evaluate sets a.Outcome by running the ordinary evaluator up to twice: with every unknown resolved in the caller's
// favor, and then against the caller. Access is certain if both runs allow it, and conditional if only the first does.
// Otherwise a.Outcome keeps its zero value, Never, unless a policy is unreadable or too large to check.
//
// Evaluate modifies q, whose context and grants it replaces with a. A caller whose ARN ends in a slash stands for every
// session of its role. The decision names the policy that may allow the request, but its effect is Allowed only if that
// is certain.
func (a *Analysis) Evaluate(q *Query) Decision {
	a.context = q.Context
	q.analysis, q.Context, q.Grants, q.Work = a, a, a, nil
	best := a.run(q, true)
	worst := best
	if best.Allow() && a.doubted {
		worst = a.run(q, false)
	}
	switch {
	case worst.Allow():
		a.Outcome = Always
		return worst
	case worst.Reason == TooMuchWork:
		a.Outcome = If("the policies allow it (they are too large to check)")
	case best.Reason == UnreadablePolicy, best.Reason == UnreadableBoundary:
		a.Outcome = Unreadable
	case best.Allow():
		a.Outcome = a.explain(q)
	}
	best.Effect = worst.Effect
	return best
}

func (a *Analysis) run(q *Query, bestCase bool) Decision {
	a.bestCase = bestCase
	d := Evaluate(q)
	a.Spent += MaxWork - q.eval.workLeft
	return d
}

// Lookup implements Context. An unknown key is reported as absent.
func (a *Analysis) Lookup(name, sub string) (Values, bool) {
	switch k := a.Know(name, sub); {
	case !k.Known:
		a.sawUnknown = a.sawUnknown || !neverSet(name)
	case k.Values != nil:
		return Many(k.Values), true
	case a.context != nil:
		return a.context.Lookup(name, sub)
	}
	return Values{}, false
}

// neverSet reports whether a condition key is one of AWS's that no request has here.
func neverSet(name string) bool {
	service, key, _ := strings.Cut(name, ":")
	lists := conditionKeys[service]
	return lists != nil && strings.Contains(lists[1], " "+key+" ")
}

// Granted implements Grants.
func (a *Analysis) Granted(*Request) (id string, via Via, ok bool) {
	for _, g := range a.Grants {
		if g.Via > via && a.resolve(g.When, false) {
			id, via = g.ID, g.Via
		}
	}
	return id, via, via != ViaNone
}

// resolve reports whether a statement or grant applies in the current run.
func (a *Analysis) resolve(o Outcome, deny bool) bool {
	if o.Level != Conditional {
		return o.Level == Yes
	}
	a.doubted = true
	return a.bestCase != deny
}

// find replaces Document.find and Document.bestAllow.
func (a *Analysis) find(d *Document, q *Query, deny bool) (index int, best Via) {
	index = -1
	a.eachMatch(d, q, deny, func(i int, via Via, when Outcome) bool {
		if via > best && a.resolve(when, deny) {
			index, best = i, via
		}
		return best != ViaDirect
	})
	return index, best
}

// eachMatch yields the statements that may apply, with how they name the caller and when they apply.
func (a *Analysis) eachMatch(d *Document, q *Query, deny bool, yield func(int, Via, Outcome) bool) {
	for i := 0; d != nil && i < len(d.statements) && !q.eval.exhausted(); i++ {
		s := &d.statements[i]
		if s.deny != deny || !s.coversAction(q) {
			continue
		}
		when := a.resources(s, q)
		for c := 0; c < len(s.conditions) && when.Level != No; c++ {
			when = when.And(a.condition(&s.conditions[c], &q.eval, deny))
		}
		if when.Level == No {
			continue
		}
		via, session := ViaDirect, Never
		if d.kind != IdentityPolicy {
			via, session = a.principals(s, q)
		}
		if via != ViaNone && !yield(i, via, when) || session.Level != No && !yield(i, ViaDirect, when.And(session)) {
			return
		}
	}
}

// principals returns how a statement certainly names the caller, and when it names the caller directly besides.
func (a *Analysis) principals(s *statement, q *Query) (Via, Outcome) {
	if s.notPrincipal && a.Stranger {
		return ViaNone, If("a NotPrincipal does not exempt the caller")
	}
	q.eval.spend(len(s.principals))
	via, sessions := s.matchCaller(q), q.Caller.ARN
	if !strings.HasSuffix(sessions, "/") {
		return via, Never
	}
	var names []string
	for i := range s.principals {
		if name, ok := strings.CutPrefix(s.principals[i].text, sessions); ok {
			q.eval.spend(len(s.principals))
			if q.Caller.ARN = sessions + name; s.matchCaller(q) != via {
				names = append(names, name)
			}
		}
	}
	q.Caller.ARN = sessions
	switch {
	case names == nil:
		return via, Never
	case s.notPrincipal:
		return ViaNone, a.doubt("the session name", "is not", names)
	}
	return via, a.doubt("the session name", "is", names)
}

// resources is the resource test of statement.covers. With Below, it is conditional for a part of the resources.
func (a *Analysis) resources(s *statement, q *Query) Outcome {
	var doubtful []string
	voidable := s.notResource && !s.deny // An unresolved variable voids such a statement.
	for i := range s.resources {
		p, e := &s.resources[i], &q.eval
		wide := a.widen(p, e)
		some := wide.match(q.Resource, e)
		all := some
		if q.Below {
			some, all = wide.matchesSomeBelow(q.Resource, e), wide.matchesAllBelow(q.Resource, e)
		}
		switch {
		case all == yes && wide == p:
			return Certainly(!s.notResource)
		case all == unresolved && voidable:
			return Never
		case some == yes, wide != p && voidable:
			doubtful = append(doubtful, p.resourceName())
		}
	}
	switch {
	case doubtful == nil:
		return Certainly(s.notResource || len(s.resources) == 0)
	case s.notResource:
		return a.doubt("the name", "does not match", doubtful)
	}
	return a.doubt("the name", "matches", doubtful)
}

// widen returns p with a star for each unknown variable, or p itself if it has none.
func (a *Analysis) widen(p *pattern, e *evaluation) *pattern {
	wide := p
	for i := range p.elements {
		if p.elements[i].kind != variable {
			continue
		}
		a.sawUnknown = false
		if p.elements[i].resolve(e); !a.sawUnknown {
			continue
		}
		if wide == p {
			wide = &pattern{elements: slices.Clone(p.elements), numVariables: p.numVariables}
		}
		wide.elements[i] = element{kind: star}
		wide.indexStars()
	}
	return wide
}

// condition runs the real test. Its result stands unless it read an unknown key.
func (a *Analysis) condition(c *condition, e *evaluation, deny bool) Outcome {
	a.sawUnknown = false
	holds := c.holds(e, deny)
	if !a.sawUnknown {
		return Certainly(holds)
	}
	k := a.Know(c.name, c.sub)
	if matches, certain := k.matches(c, e); certain && (k.Longer || holds == (matches != c.negated)) {
		return Certainly(matches != c.negated)
	}
	return a.describe(c)
}

// matches reports whether a key that is present matches a condition's values, and whether that is certain.
func (k Knowledge) matches(c *condition, e *evaluation) (matches, certain bool) {
	patterns, _ := c.matcher.(textTest)
	if patterns == nil || slices.ContainsFunc(patterns, func(p pattern) bool { return p.fold || p.numVariables > 0 }) {
		return false, false
	}
	if k.Prefixes == nil {
		return false, k.Not != "" && slices.Equal(c.written.values, []string{k.Not})
	}
	some, all := false, k.Longer
	for _, prefix := range k.Prefixes {
		some = some ||
			slices.ContainsFunc(patterns, func(p pattern) bool { return p.matchesSomeBelow(prefix, e) == yes })
		all = all && slices.ContainsFunc(patterns, func(p pattern) bool { return p.matchesAllBelow(prefix, e) == yes })
	}
	return some, all || !some
}
