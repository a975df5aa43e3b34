package status

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/kms"
)

// Severity says what a finding means for the exit status of doctor.
type Severity int

// The severities.
const (
	Problem     Severity = iota // fails
	Reminder                    // asks for a review, and never fails
	Checklist                   // fails with --production
	Recommended                 // is shown with --production, and never fails
)

// Kind is one thing that can go wrong. kinds.go lists them all.
type Kind struct {
	// Check is the name by which scripts select findings. It never changes, so several kinds may have the same one.
	Check    string
	Severity Severity
	// Text and Advice have placeholders, such as {node}.
	Text, Advice string

	// The next steps of doctor use these instead, if they are set.
	plainText, plainAdvice string

	topic  *Kind    // stands for this kind in rules; usually the kind itself
	values []string // see taking
}

// Kinds lists all kinds.
var Kinds []*Kind

func kind(severity Severity, check, text, advice string) *Kind {
	k := &Kind{Check: check, Severity: severity, Text: text, Advice: advice}
	k.topic = k
	Kinds = append(Kinds, k)
	return k
}

// advising returns a kind that looks like k, but has a more specific cause.
func (k *Kind) advising(advice string) *Kind {
	other := kind(k.Severity, k.Check, k.Text, advice).plainly(k.plainText, "")
	other.values = k.values
	return other
}

// saying returns a kind with another text, which rules treat as k.
func (k *Kind) saying(text string) *Kind {
	other := kind(k.Severity, k.Check, text, k.Advice).like(k)
	other.values = k.values
	return other
}

// as returns a kind that looks like k, but has the other's advice. Rules treat it as the other.
func (k *Kind) as(other *Kind) *Kind { return k.advising(other.Advice).like(other) }

// like makes rules treat k as the other kind.
func (k *Kind) like(other *Kind) *Kind {
	k.topic = other.topic
	return k
}

func (k *Kind) plainly(text, advice string) *Kind {
	k.plainText, k.plainAdvice = text, advice
	return k
}

// taking names the values of With, in order and separated by spaces. Every kind with several placeholders needs it, so
// that rewording a message cannot swap them.
func (k *Kind) taking(names string) *Kind {
	k.values = strings.Fields(names)
	return k
}

var placeholder = regexp.MustCompile(`\{\w+\}`)

// Placeholders returns the names of the values that With takes.
func (k *Kind) Placeholders() []string {
	if k.values != nil {
		return k.values
	}
	return strings.Fields(strings.Trim(placeholder.FindString(k.Text+k.Advice), "{}"))
}

// Finding is an occurrence of a Kind.
type Finding struct {
	Kind    *Kind
	Subject string            // the argument {node}: the name or address of the node that the finding is about
	Args    map[string]string // by placeholder
}

// With returns a finding that has a value for each of the kind's Placeholders.
func (k *Kind) With(values ...any) Finding {
	f := Finding{Kind: k, Args: map[string]string{}}
	for i, name := range k.Placeholders() {
		if i < len(values) {
			f.Args[name] = fmt.Sprint(values[i])
		}
	}
	f.Subject = f.Args["node"]
	return f
}

// is reports whether rules treat the finding as one of these kinds.
func (f Finding) is(kinds ...*Kind) bool { return slices.Contains(kinds, f.Kind.topic) }

// attribute gives a finding the advice of a cause that became known later. It keeps its check and its text.
func (f *Finding) attribute(cause Finding) {
	k := *f.Kind
	k.Advice, k.plainAdvice, k.topic = cause.Kind.Advice, "", cause.Kind.topic
	f.Kind = &k
	for name, value := range cause.Args {
		if _, ok := f.Args[name]; !ok {
			f.Args[name] = value
		}
	}
}

// fill replaces each placeholder by its argument, or else by its name in capitals.
func (f Finding) fill(template string) string {
	return placeholder.ReplaceAllStringFunc(template, func(name string) string {
		name = strings.Trim(name, "{}")
		if value, ok := f.Args[name]; ok {
			return value
		}
		return strings.ToUpper(name)
	})
}

// Text describes the finding.
func (f Finding) Text() string { return f.fill(f.Kind.Text) }

// Advice says what the operator should do.
func (f Finding) Advice() string { return f.fill(f.Kind.Advice) }

// MarshalText implements encoding.TextMarshaler.
func (f Finding) MarshalText() ([]byte, error) { return []byte(f.Text()), nil }

// Render returns the findings as the API has them.
func Render(findings []Finding) []kms.Finding {
	all := []kms.Finding{}
	for _, f := range findings {
		all = append(all, kms.Finding{Check: f.Kind.Check, Text: f.Text(), Advice: f.Advice()})
	}
	return all
}

// Warn adds a finding. The values are those of the kind's Placeholders.
func (r *Report) Warn(k *Kind, values ...any) { r.Findings = append(r.Findings, k.With(values...)) }

// warnOnce adds a finding that several nodes may report.
func (r *Report) warnOnce(f Finding) {
	text := f.Text()
	if !slices.ContainsFunc(r.Findings, func(other Finding) bool { return other.Text() == text }) {
		r.Findings = append(r.Findings, f)
	}
}

// WarnOfPolicy adds the fault of a stored policy, which several checks may find.
func (r *Report) WarnOfPolicy(f kms.PolicyFault) { r.warnOnce(policyFault.With(f.ARN, f.Fault)) }

// WarnOfLogin adds a weakness that the logins of a user or role have shown.
func (r *Report) WarnOfLogin(f kms.PolicyFault) { r.warnOnce(weakLogin.With(f.ARN, f.Fault)) }

// Has reports whether there is a finding that rules treat as one of these kinds.
func (r *Report) Has(kinds ...*Kind) bool {
	return slices.ContainsFunc(r.Findings, func(f Finding) bool { return f.is(kinds...) })
}

// Of returns the findings of a severity.
func (r *Report) Of(s Severity) []Finding {
	return slices.DeleteFunc(slices.Clone(r.Findings), func(f Finding) bool { return f.Kind.Severity != s })
}
