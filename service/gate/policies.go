package gate

import (
	"encoding/json/jsontext"
	"errors"
	"math"
	"slices"

	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

// ParsePolicy compiles a policy document. A syntax error has the code CodeMalformedPolicy.
func ParsePolicy(kind policy.Kind, document kms.PolicyDocument) (*policy.Document, error) {
	d, err := policy.Parse(kind, string(document))
	if at, ok := errors.AsType[*policy.SyntaxError](err); ok {
		return nil, kms.Errorf(kms.CodeMalformedPolicy, "The policy is malformed at line %d, column %d: %s", at.Line,
			at.Column, at.Message)
	}
	return d, err
}

// RefuseFaults returns CodeMalformedPolicy if d has a fault that the policy that it replaces does not have. A stored
// fault thus blocks no other change, such as a revocation. old may be nil.
func RefuseFaults(d, old *policy.Document) error {
	for _, fault := range d.Faults() {
		if old == nil || !slices.Contains(old.Faults(), fault) {
			return kms.Errorf(kms.CodeMalformedPolicy, "%s", fault)
		}
	}
	return nil
}

// RefuseIdleDenials is like RefuseFaults, for a Deny of a principal that the caller's account does not have. The
// principal self is about to exist.
func RefuseIdleDenials(r *Request, d, old *policy.Document, self string) error {
	all, err := catalog.IdleDenials(r.View, r.Scope.Account, d)
	for _, idle := range all {
		if idle.ARN != self && (old == nil || !slices.Contains(old.DeniedPrincipals(), idle.ARN)) {
			return kms.Errorf(kms.CodeMalformedPolicy, "%s", idle)
		}
	}
	return err
}

// BindPrincipals returns the bindings of a key policy or trust policy that replaces old, which may be nil.
//
// A reader cannot see that a principal of another account was deleted, so an edit of the policy keeps the bindings of
// those. Only writing the same policy again binds them anew.
func BindPrincipals(r *Request, d *policy.Document, old *catalog.Document) (map[string]string, error) {
	if err := checkUniqueIDs(r, d.UniqueIDs()); err != nil {
		return nil, err
	}
	all, err := catalog.Bind(r.View, d.AllowedIdentities()...)
	if len(all) == 0 || old.Policy() == nil {
		return all, err
	}

	account := r.Scope.Account
	if text := canonical(d.Text()); text == canonical(old.Text) || text == canonical(old.Shown(r.View, account)) {
		return all, nil
	}
	for _, arn := range old.Policy().AllowedIdentities() {
		if _, stays := all[arn]; stays && !catalog.IsOfAccount(arn, account) {
			all[arn] = string(old.Binding(arn))
		}
	}
	return all, nil
}

// canonical returns a text that does not depend on white space or the order of names.
func canonical(document string) string {
	v := jsontext.Value(document)
	_ = v.Canonicalize() // A text that it refuses stays as it is.
	return string(v)
}

// checkUniqueIDs refuses the unique ID of an existing identity, which its author cannot have meant to allow nobody.
func checkUniqueIDs(r *Request, ids []string) error {
	if len(ids) == 0 {
		return nil
	}
	if err := r.View.RequireLevel(level.Bindings); err != nil {
		return err
	}

	v := r.View.Peek("a unique ID is never given to a later identity")
	for _, who := range v.PrincipalIdentities(r.Scope.Account, "", math.MaxInt) {
		if slices.Contains(ids, who.ID) {
			return kms.Errorf(kms.CodeMalformedPolicy, "A unique ID can stand only for a deleted principal. "+
				"Replace %s with %s.", who.ID, who.ARN(r.Partition))
		}
	}
	return nil
}
