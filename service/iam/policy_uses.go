package iam

import (
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// policyUsage counts the identities that have a managed policy attached, and the identities that have it as their
// permissions boundary.
type policyUsage struct{ attached, asBoundary int }

// forEachPolicyUse calls the given function once for each pair of an identity of the account and a managed policy that
// it uses. The policy is attached to the identity, is its permissions boundary, or both.
func forEachPolicyUse(v *catalog.View, account string,
	found func(s *identityType, i *catalog.Identity, arn string, attached, bounds bool)) {
	for _, s := range []*identityType{user, group, role} {
		for _, i := range v.Identities(account, s.kind, "", s.limit.Max) {
			bounded := i.Boundary == ""
			for _, arn := range i.Attached {
				found(s, i, arn, true, arn == i.Boundary)
				bounded = bounded || arn == i.Boundary
			}
			if !bounded {
				found(s, i, i.Boundary, false, true)
			}
		}
	}
}

// policyUsages returns the usage counts of the account's managed policies, by ARN.
func policyUsages(v *catalog.View, account string) map[string]policyUsage {
	all := map[string]policyUsage{}
	forEachPolicyUse(v, account, func(_ *identityType, _ *catalog.Identity, arn string, attached, bounds bool) {
		n := all[arn]
		if attached {
			n.attached++
		}
		if bounds {
			n.asBoundary++
		}
		all[arn] = n
	})
	return all
}

// listPolicyEntities lists the users, groups and roles that use a policy.
func listPolicyEntities(r *gate.Request, q *kms.PolicyRequest) (any, error) {
	if _, err := authorizePolicy(r, q.PolicyARN); err != nil {
		return nil, err
	}
	answer := &kms.ListEntitiesForPolicyAnswer{Users: []kms.PolicyEntity{}, Groups: []kms.PolicyEntity{}, Roles: []kms.PolicyEntity{}}
	into := map[*identityType]*[]kms.PolicyEntity{user: &answer.Users, group: &answer.Groups, role: &answer.Roles}
	account := r.Scope.Account
	forEachPolicyUse(r.View, account, func(s *identityType, i *catalog.Identity, arn string, attached, bounds bool) {
		if arn == q.PolicyARN {
			*into[s] = append(*into[s], kms.PolicyEntity{Name: i.Name, ID: i.ID, Path: i.Path, Attached: attached, Bounds: bounds})
		}
	})
	return answer, nil
}

func tagPolicy(r *gate.Request, q *kms.TagPolicyRequest) (*gate.Change, error) {
	return editPolicy(r, q.PolicyARN, "managed_policy.tagged", func(_ *gate.Change, p *kms.ManagedPolicy) error { return setTags(&p.Tags, q.Tags) })
}

func untagPolicy(r *gate.Request, q *kms.UntagPolicyRequest) (*gate.Change, error) {
	return editPolicy(r, q.PolicyARN, "managed_policy.untagged", func(_ *gate.Change, p *kms.ManagedPolicy) error {
		dropTags(&p.Tags, q.TagKeys)
		return nil
	})
}
