package review

import (
	"math"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

// onScope lists the operations that are authorized on a scope's own ARN, and not on those of its objects.
var onScope = []*kms.Operation{kms.OpQueryKMIP, kms.OpCreateObject, kms.OpRegisterObject, kms.OpLocateObjects,
	kms.OpListObjects, kms.OpGenerateObject, kms.OpCreateKMIPClient, kms.OpRenewKMIPClient, kms.OpRevokeKMIPClient}

// scopeTarget returns a scope, or with a final star all scopes whose names begin alike.
func (v *review) scopeTarget(scope string) *target {
	arn, prefix := strings.CutSuffix(kms.ObjectARN(v.Partition, v.Scope.Account, scope, ""), "*/")
	return &target{arn: arn, scope: scope, below: prefix}
}

// inScope reports whether an identity is a KMIP client of one of the target's scopes.
func (t *target) inScope(i *catalog.Identity) bool {
	return i != nil && i.KMIP != nil && matchesName(t.scope, i.KMIP.Scope)
}

func (v *review) decideInScope(who *actor, op *kms.Operation, t *target) way {
	objects, limit := *t, policy.Always
	if slices.Contains(kms.KMIPOperations, op) { // No policy takes a client out of its scope.
		if !t.inScope(who.identity) {
			return way{}
		}
		if objects = *v.scopeTarget(who.identity.KMIP.Scope); t.below {
			limit = policy.Compare("the scope", "is", []string{objects.scope}, false)
		}
	}
	objects.below = objects.below || !slices.Contains(onScope, op)
	w := v.analyze(who, op, &objects)
	if op.Resource == kms.ResourceIdentity { // The operation is also authorized on the client's user.
		limit = v.analyze(who, op, &target{arn: v.iamARN("user/kmip/"), below: true}).Outcome
	}
	w.Outcome = w.And(limit)
	return w
}

func (v *review) warnOfScope(t *target) {
	objects, err := v.View.Objects(v.Scope.Account, t.scope, "")
	if err != nil || t.below {
		return
	}
	for range objects {
		return
	}
	if !slices.ContainsFunc(v.View.Identities(v.Scope.Account, kms.TypeUser, "", math.MaxInt), t.inScope) {
		v.warn("There is no KMIP scope %s: no client or object belongs to it.", kms.Printable(t.scope))
	}
}
