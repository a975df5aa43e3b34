package policy

import (
	"fmt"
	"slices"
)

// Kind says where a document is used, which determines its required and permitted elements.
type Kind uint8

// These are the kinds of documents.
const (
	KeyPolicy   Kind = iota + 1 // a KMS key's policy; needs Principal or NotPrincipal, and Resource or NotResource
	TrustPolicy                 // a role's trust policy; needs Principal and has no Resource
	// an inline, managed, boundary or session policy; has no Principal and needs Resource or NotResource
	IdentityPolicy
)

func (k Kind) String() string {
	switch k {
	case KeyPolicy:
		return "key policy"
	case TrustPolicy:
		return "trust policy"
	case IdentityPolicy:
		return "identity policy"
	}
	return "unknown policy"
}

// withArticle returns the name of the kind with "a" or "an" in front, for error messages.
func (k Kind) withArticle() string {
	if k == IdentityPolicy {
		return "an " + k.String()
	}
	return "a " + k.String()
}

// SyntaxError says where a document is wrong. Line and Column count from 1; Column counts
// characters. Message is a sentence that the author of the document can act on.
type SyntaxError struct {
	Line, Column int
	Message      string
}

func (e *SyntaxError) Error() string {
	return fmt.Sprintf("line %d, column %d: %s", e.Line, e.Column, e.Message)
}

// Document is a compiled policy. It is immutable and safe for concurrent use. The zero Document stands for an
// unreadable policy: any evaluation that includes it denies.
type Document struct {
	kind            Kind
	text            string
	allowsVariables bool // the document's Version supports policy variables
	statements      []statement
	hasDeny         bool // at least one statement has the effect Deny
}

// Statement describes a statement for explanations.
type Statement struct {
	Index int // from 0, in the order of the document
	Sid   string
	Deny  bool
}

// Kind returns the kind the document was parsed as.
func (d *Document) Kind() Kind { return d.kind }

// Text returns the document as it was given to Parse.
func (d *Document) Text() string { return d.text }

// Statements describes the statements in the order of the document.
func (d *Document) Statements() []Statement {
	out := make([]Statement, len(d.statements))
	for i := range d.statements {
		out[i] = Statement{Index: i, Sid: d.statements[i].sid, Deny: d.statements[i].deny}
	}
	return out
}

// Principals returns the AWS principals that the Allow statements name: ARNs, account ids as written, and "*". The
// result is sorted and has no duplicates.
func (d *Document) Principals() []string {
	var out []string
	for i := range d.statements {
		if s := &d.statements[i]; !s.deny {
			for _, p := range s.principals {
				if p.kind != principalService && p.kind != principalFederated && p.kind != principalUniqueID {
					out = append(out, p.text)
				}
			}
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// statement is one compiled statement.
type statement struct {
	sid  string
	deny bool

	principals   []principal // empty for identity policies
	notPrincipal bool

	actions   []pattern // lower case
	notAction bool

	resources   []pattern // empty for trust policies, which match every resource
	notResource bool

	conditions []condition
}
