package catalog

import (
	"path"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/auth/builtin"
	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/kms"
)

// builtinPolicies holds the built-in policies in the form of stored ones. They have no record.
var builtinPolicies = sync.OnceValue(func() map[*builtin.Policy]*ManagedPolicy {
	created := time.Date(2026, time.December, 1, 0, 0, 0, 0, time.UTC).UnixMilli() // AWS's clients need a date.
	all := map[*builtin.Policy]*ManagedPolicy{}
	for _, p := range builtin.Policies {
		text := p.Document()
		all[p] = &ManagedPolicy{Default: newDocument(policy.IdentityPolicy, text), ManagedPolicy: kms.ManagedPolicy{
			Account: builtin.Account, ID: p.ID, Name: p.Name, Path: "/", Description: p.Description, Default: 1,
			Versions: []kms.PolicyVersion{{Number: 1, Document: text, Created: created}},
			Created:  created, Updated: created}}
	}
	return all
})

// BuiltinPolicy returns the catalog entry of a built-in policy.
func BuiltinPolicy(p *builtin.Policy) *ManagedPolicy { return builtinPolicies()[p] }

// PolicyByARN is like ManagedPolicy for an ARN, which may be that of a built-in policy.
func (v *View) PolicyByARN(account, arn string) (*ManagedPolicy, error) {
	if p := builtin.WithARN(v.session.partition, arn); p != nil {
		return BuiltinPolicy(p), nil
	}
	p, err := v.ManagedPolicy(account, path.Base(arn))
	if err == nil && p.ARN(v.session.partition) != arn {
		return nil, ErrNotFound
	}
	return p, err
}
