package gate

import (
	"errors"
	"slices"

	"github.com/lockstep-kms/lockstep/auth/policy"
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
