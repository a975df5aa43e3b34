package catalog

import (
	"strings"
	"sync"

	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/kms"
)

// Document is a policy document stored in a record. It is compiled on first use, once for each revision of the record.
type Document struct {
	Text string

	kind     policy.Kind
	account  string            // of the key or role
	bindings map[string]string // see kms.Policy.Bindings
	once     sync.Once
	compiled *policy.Document
}

// newDocument returns a Document for text, or nil if text is empty.
func newDocument(kind policy.Kind, text string) *Document {
	if text == "" {
		return nil
	}
	return &Document{Text: text, kind: kind}
}

func newBoundDocument(kind policy.Kind, text, account string, bindings map[string]string) *Document {
	d := newDocument(kind, text)
	if d != nil {
		d.account, d.bindings = account, bindings
	}
	return d
}

// KeyDocument returns the document in a key policy's record.
func KeyDocument(p *kms.Policy) *Document {
	return newBoundDocument(policy.KeyPolicy, p.Document, p.Scope.Account, p.Bindings)
}

// TrustDocument returns the trust policy of a role, or nil for another identity.
func TrustDocument(i *kms.Identity) *Document {
	return newBoundDocument(policy.TrustPolicy, i.Trust, i.Account, i.Bindings)
}

// Policy returns the compiled document. It returns nil if the document does not parse, and a nil policy denies
// everything.
func (d *Document) Policy() *policy.Document {
	if d == nil {
		return nil
	}
	d.once.Do(func() { d.compiled = d.Compile() })
	return d.compiled
}

// Compile is like Policy, but does not keep the result in memory.
func (d *Document) Compile() *policy.Document {
	compiled, _ := policy.ParseBound(d.kind, d.Text, d.Binding)
	return compiled
}

// Bindings returns the stored bindings, which the caller must not change.
func (d *Document) Bindings() map[string]string { return d.bindings }

// Binding returns the binding of an ARN that an Allow names.
func (d *Document) Binding(arn string) policy.Binding {
	b := policy.Binding(d.bindings[arn])
	// A key policy could never name a missing user or role of its own account, so it awaits no first holder.
	if b == "" && d.kind == policy.KeyPolicy && IsOfAccount(arn, d.account) && strings.Contains(arn, ":iam::") {
		return policy.OldHolder
	}
	return b
}

// Shown returns the text that a reader gets. A deleted user or role of the reader's account appears as its unique ID,
// so that a program that manages the policy sees a difference, and writes it again.
func (d *Document) Shown(v *View, account string) string {
	if !v.Taken(level.Bindings) || !mayNameIdentity(d.String()) {
		return d.String()
	}
	compiled := d.Compile() // A listing must not leave every policy compiled in memory.
	if compiled == nil {
		return d.Text
	}

	v = v.Peek("what is only shown decides nothing")
	return compiled.TextWithIDs(func(arn string) string {
		if !IsOfAccount(arn, account) {
			return ""
		}
		return DeletedID(v, arn, d.Binding(arn))
	})
}

// mayNameIdentity spares most policies the parser. A backslash may begin an escape of any character.
func mayNameIdentity(text string) bool {
	return strings.Contains(text, "user/") || strings.Contains(text, "role/") || strings.Contains(text, `\`)
}

// String returns the document's text, or "" if d is nil.
func (d *Document) String() string {
	if d == nil {
		return ""
	}
	return d.Text
}
