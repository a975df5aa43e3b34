package policy

import "strings"

// quantifier is the set operator that prefixes a condition operator: ForAllValues, ForAnyValue or none.
type quantifier uint8

const (
	noQuantifier quantifier = iota // no set operator; any value of the key may match
	forAll
	forAny
)

// valueMatcher holds the values that a policy compares a condition key with, compiled for one operator.
type valueMatcher interface {
	// match reports whether value matches any of the policy's values. It ignores negation, which the caller applies.
	match(value string, e *evaluation) matchResult
}

// condition is the test of one condition key by one operator.
type condition struct {
	name, sub  string
	quantifier quantifier
	negated    bool
	ifExists   bool
	null       bool // the operator is Null, which tests only whether the key is present
	// for the Null operator: the key must be absent rather than present
	wantAbsent bool
	numValues  int // number of values in the policy
	matcher    valueMatcher
	written    *conditionText
}

// conditionText is a condition as the policy spells it.
type conditionText struct {
	operator, key string
	values        []string
}

// holds reports whether the request satisfies the condition. The parameter deny says that the condition is in a Deny
// statement. This matters if a policy variable has no value. A comparison with such a variable is normally false, but
// it is true for a negated operator in a Deny statement.
func (c *condition) holds(e *evaluation, deny bool) bool {
	values, present := e.lookUp(c.name, c.sub)
	switch {
	case c.null:
		return present != c.wantAbsent
	case !present && c.ifExists:
		return true
	}
	// The variable every says whether all of the request's values must pass, rather than at least one. ForAllValues
	// requires this. So does a plain negated operator such as StringNotEquals, which means "no value matches". Both
	// hold if there are no values.
	every := c.quantifier == forAll || c.quantifier == noQuantifier && c.negated
	if !present || c.quantifier != noQuantifier && values.Len() == 1 && values.At(0) == "" {
		return every // A set operator treats a single empty string as an empty set.
	}
	for i := range values.Len() {
		if e.spend(c.numValues); e.exhausted() {
			return false
		}
		if ok := c.accepts(values.At(i), e, deny); ok != every {
			return ok
		}
	}
	return every
}

// accepts reports whether one value of the key passes the condition.
func (c *condition) accepts(value string, e *evaluation, deny bool) bool {
	switch c.matcher.match(value, e) {
	case yes:
		return !c.negated
	case unresolved:
		return c.negated && deny
	}
	return c.negated
}

// operator is a condition operator such as StringLike, without a prefix such as "ForAllValues:" or the suffix
// "IfExists".
type operator struct {
	name    string
	negated bool
	null    bool
	compile func(c *compiler, values []node) valueMatcher
}

// operators lists the condition operators of reference_policies_elements_condition_operators.html in the IAM User
// Guide.
var operators = [...]operator{
	{name: "StringEquals", compile: compileTexts(syntax{})},
	{name: "StringNotEquals", negated: true, compile: compileTexts(syntax{})},
	{name: "StringEqualsIgnoreCase", compile: compileTexts(syntax{fold: true})},
	{name: "StringNotEqualsIgnoreCase", negated: true, compile: compileTexts(syntax{fold: true})},
	{name: "StringLike", compile: compileTexts(syntax{wildcards: true})},
	{name: "StringNotLike", negated: true, compile: compileTexts(syntax{wildcards: true})},
	{name: "ArnEquals", compile: compileTexts(syntax{wildcards: true, arn: true})},
	{name: "ArnLike", compile: compileTexts(syntax{wildcards: true, arn: true})},
	{name: "ArnNotEquals", negated: true, compile: compileTexts(syntax{wildcards: true, arn: true})},
	{name: "ArnNotLike", negated: true, compile: compileTexts(syntax{wildcards: true, arn: true})},
	{name: "NumericEquals", compile: compileNumbers(equal)},
	{name: "NumericNotEquals", negated: true, compile: compileNumbers(equal)},
	{name: "NumericLessThan", compile: compileNumbers(less)},
	{name: "NumericLessThanEquals", compile: compileNumbers(lessOrEqual)},
	{name: "NumericGreaterThan", compile: compileNumbers(greater)},
	{name: "NumericGreaterThanEquals", compile: compileNumbers(greaterOrEqual)},
	{name: "DateEquals", compile: compileDates(equal)},
	{name: "DateNotEquals", negated: true, compile: compileDates(equal)},
	{name: "DateLessThan", compile: compileDates(less)},
	{name: "DateLessThanEquals", compile: compileDates(lessOrEqual)},
	{name: "DateGreaterThan", compile: compileDates(greater)},
	{name: "DateGreaterThanEquals", compile: compileDates(greaterOrEqual)},
	{name: "Bool", compile: compileBooleans},
	{name: "BinaryEquals", compile: compileBinaries},
	{name: "IpAddress", compile: compileAddresses},
	{name: "NotIpAddress", negated: true, compile: compileAddresses},
	{name: "Null", null: true},
}

// findOperator parses a condition operator such as "ForAllValues:StringLikeIfExists". As in AWS, operator names are
// case-insensitive.
func findOperator(written string) (op operator, quantified quantifier, ifExists, ok bool) {
	rest := written
	if prefix, after, has := strings.Cut(written, ":"); has {
		switch {
		case strings.EqualFold(prefix, "ForAllValues"):
			quantified = forAll
		case strings.EqualFold(prefix, "ForAnyValue"):
			quantified = forAny
		default:
			return op, 0, false, false
		}
		rest = after
	}
	const suffix = "IfExists"
	if n := len(rest) - len(suffix); n > 0 && strings.EqualFold(rest[n:], suffix) {
		ifExists, rest = true, rest[:n]
	}
	for _, op := range operators {
		if strings.EqualFold(op.name, rest) {
			return op, quantified, ifExists, !op.null || quantified == noQuantifier && !ifExists
		}
	}
	return op, 0, false, false
}
