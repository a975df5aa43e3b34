package policy

import (
	"fmt"
	"strings"
	"testing"
)

// maxPolicies is the number of policies that one caller can have (ten groups with nine each), and policySize is their
// maximum length.
const (
	maxPolicies = 90
	policySize  = 6144
)

// pairs is the encryption context of a request.
type pairs map[string]string

func (p pairs) Lookup(name, sub string) (Values, bool) {
	switch name {
	case "kms:encryptioncontext":
		v, ok := p[sub]
		return One(v), ok
	case "kms:encryptioncontextkeys":
		return Many([]string{"d", "x"}), true
	}
	return Values{}, false
}

// maxLengthPolicy returns a policy of maximum length, with as many copies of part as fit between head and tail. The %d
// in part is replaced by the copy's number.
func maxLengthPolicy(tb testing.TB, head, part, tail string) *Document {
	tb.Helper()
	var b strings.Builder
	b.WriteString(head)
	for i := 0; ; i++ {
		next := part
		if strings.Contains(part, "%d") {
			next = fmt.Sprintf(part, i)
		}
		if b.Len()+1+len(next)+len(tail) > policySize || strings.Count(b.String()+next, "*")+strings.Count(b.String()+next, "?") > maxWildcards {
			break
		}
		if i > 0 {
			b.WriteByte(',')
		}
		b.WriteString(next)
	}
	b.WriteString(tail)
	return parse(tb, IdentityPolicy, b.String())
}

// hostileQuery returns a query whose policies compare a long context value with as many copies of value as fit.
func hostileQuery(tb testing.TB, value string) *Query {
	tb.Helper()
	q := benchQuery(tb)
	q.KeyPolicy = keyPolicy(tb, allowTo(rootARN))
	q.Identity = nil
	d := maxLengthPolicy(tb,
		`{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"*","Resource":"*","Condition":{`+
			`"StringLike":{"kms:EncryptionContext:x":[`,
		`"`+value+`"`, `]}}}]}`)
	for range maxPolicies {
		q.Identity = append(q.Identity, d)
	}
	q.Context = pairs{"x": strings.Repeat("a", 5400), "d": strings.Repeat("a", 2700)} // 8 KB in total
	return q
}

// hostileValues are patterns that fail to match only after a lot of work.
var hostileValues = map[string]string{
	"end":       "*${kms:EncryptionContext:d}b",
	"middle":    "*${kms:EncryptionContext:d}b*",
	"question":  "*?${kms:EncryptionContext:d}b*",
	"questions": "*a?a?a?a?a?a?a?a?b*",
	"stars":     "*a*a*a*a*a*a*a*a*a*b",
	"text":      "*" + strings.Repeat("a", 100) + "b*",
	"whole":     "${kms:EncryptionContext:d}${kms:EncryptionContext:d}b",
}

// ordinaryQuery returns a query with as many policies as hostileQuery, filled with ordinary statements that do not
// allow the request.
func ordinaryQuery(tb testing.TB) *Query {
	tb.Helper()
	q := hostileQuery(tb, "none of them")
	d := maxLengthPolicy(tb, `{"Version":"2012-10-17","Statement":[`,
		`{"Sid":"S%d","Effect":"Allow","Action":["kms:Encrypt","kms:GenerateDataKey*"],`+
			`"Resource":"arn:aws:kms:*:111122223333:key/*","Condition":{"StringEquals":{`+
			`"kms:EncryptionContext:App":"${aws:PrincipalTag/app}"}}}`, `]}`)
	for i := range q.Identity {
		q.Identity[i] = d
	}
	q.Action = "kms:Encrypt"
	return q
}

// TestWorkIsBounded checks that an evaluation denies and stops soon after its work budget is used up, whatever the
// policies are.
func TestWorkIsBounded(t *testing.T) {
	over := 0
	for name, value := range hostileValues {
		q := hostileQuery(t, value)
		left := MaxWork
		q.Work = &left
		d := Evaluate(q)
		if d.Allow() || (left < 0) != (d.Reason == TooMuchWork) || left < -MaxWork/20 {
			t.Errorf("%s: %v with %d left", name, d.Reason, left)
		}
		if left < 0 {
			over++
		}
	}
	if over == 0 {
		t.Error("nothing was too much work")
	}
}

// TestTooMuchWorkDenies checks that an Allow found before the budget ran out does not count, because an unexamined
// statement might deny.
func TestTooMuchWorkDenies(t *testing.T) {
	for _, left := range []Work{0, 5, 40} {
		q := benchQuery(t)
		q.Work = &left
		if d := Evaluate(q); d.Effect != ImplicitDeny || d.Reason != TooMuchWork {
			t.Errorf("%v: %v", d.Effect, d.Reason)
		}
	}
	trust := parse(t, TrustPolicy, document(`{"Effect":"Allow","Principal":{"AWS":"*"},"Action":"sts:AssumeRole","Condition":{"StringLike":{"kms:EncryptionContext:x":["`+
		strings.Repeat(`*a?a?a?a?b*","`, 150)+`*"]}}}`))
	if d := EvaluateTrust(trust, &Request{Action: "sts:AssumeRole", Caller: alice, Context: pairs{"x": strings.Repeat("a", 8000)}}); d.Allow() || d.Reason != TooMuchWork {
		t.Errorf("a trust policy: %v", d.Reason)
	}
}

// TestOrdinaryPoliciesHaveRoom checks that the maximum number and size of ordinary policies fit in the work budget.
func TestOrdinaryPoliciesHaveRoom(t *testing.T) {
	q := ordinaryQuery(t)
	left := MaxWork
	q.Work = &left
	if d := Evaluate(q); d.Reason != DelegatedButIdentitySilent || left < MaxWork*3/4 {
		t.Errorf("%v, with %d of %d left", d.Reason, left, MaxWork)
	}
}

// TestMatchingIsLinear checks that the work of matching grows linearly with the length of the text.
func TestMatchingIsLinear(t *testing.T) {
	for _, value := range []string{"*${kms:EncryptionContext:d}b", "*${kms:EncryptionContext:d}b*", "*a*a*a*a*b*", "*aaaaaaaaaaaaaaaaaaaaaaaab*"} {
		work := func(n int) Work {
			p, complaint := compilePattern(value, syntax{wildcards: true, variables: true})
			if complaint != "" {
				t.Fatal(complaint)
			}
			left := 1000 * MaxWork
			var e evaluation
			e.begin(pairs{"d": strings.Repeat("a", n/2)}, &left)
			if p.match(strings.Repeat("a", n), &e) != no {
				t.Fatalf("%s matches", value)
			}
			return 1000*MaxWork - left
		}
		if once, twice := work(1<<16), work(1<<17); twice > 2*once {
			t.Errorf("%s: %d units for a text, %d for twice the text", value, once, twice)
		}
	}
}

// countingContext counts the lookups of one condition key.
type countingContext struct{ asked int }

func (c *countingContext) Lookup(name, _ string) (Values, bool) {
	if name == "aws:counted" {
		c.asked++
	}
	return Values{}, false
}

// TestEachDocumentIsEvaluatedOnce checks that the caller's policies are evaluated only once if both a key policy and a
// grant delegate to the account.
func TestEachDocumentIsEvaluatedOnce(t *testing.T) {
	silent := identity(t, `{"Effect":"Allow","Action":"*","Resource":"*","Condition":{"StringEquals":{"aws:counted":"x"}}}`)
	for name, q := range map[string]*Query{
		"identity": {Identity: []*Document{silent}},
		"boundary": {Identity: []*Document{identity(t, allowKMS)}, Bounded: true, Boundary: silent},
		"session":  {Identity: []*Document{identity(t, allowKMS)}, HasSession: true, Session: []*Document{silent}},
	} {
		c := &countingContext{}
		q.Request = Request{Action: "kms:Encrypt", Resource: keyARN, Caller: alice, Context: c}
		q.ResourceAccount, q.KeyPolicy, q.Grants = account, keyPolicy(t, allowTo(rootARN)), grant{"g", ViaAccount}
		if d := Evaluate(q); d.Allow() || c.asked != 1 {
			t.Errorf("%s: %v, and the policy was evaluated %d times", name, d.Reason, c.asked)
		}
	}
}

// BenchmarkEvaluateFull measures the maximum number of policies that a caller can have, both ordinary and deliberately
// slow ones.
func BenchmarkEvaluateFull(b *testing.B) {
	queries := map[string]*Query{"ordinary": ordinaryQuery(b)}
	for name, value := range hostileValues {
		queries["hostile/"+name] = hostileQuery(b, value)
	}
	for name, q := range queries {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				if Evaluate(q).Allow() {
					b.Fatal("allowed")
				}
			}
		})
	}
}
