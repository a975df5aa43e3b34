package console

import (
	"slices"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/iam"
)

// Pages offer a tab, link or button unless it is certain to be denied. They ask about one of these sets of operations
// at a time.
var (
	offeredOnAccount = []*kms.Operation{kms.OpGetClusterStatus, kms.OpListKeys, kms.OpListAliases, kms.OpCreateKey,
		kms.OpDescribeCustomKeyStores, kms.OpListObjects, kms.OpListKMIPClients, kms.OpLookupEvents, kms.OpListUsers,
		kms.OpListGroups, kms.OpListRoles, kms.OpListPolicies, kms.OpSimulatePrincipalPolicy, kms.OpWhoCanAccess,
		kms.OpListAccess, kms.OpPutUserPolicy, kms.OpPutGroupPolicy, kms.OpPutRolePolicy}
	offeredOnKey     = operationsOn(kms.ResourceKey, kms.ResourceAlias)
	offeredOnSecrets = operationsOn(kms.ResourceSecret)
)

func operationsOn(kinds ...kms.ResourceKind) []*kms.Operation {
	return slices.DeleteFunc(slices.Clone(kms.Operations), func(o *kms.Operation) bool {
		return !slices.Contains(kinds, o.Resource)
	})
}

// offerTopic identifies one question about a set of operations.
type offerTopic struct {
	first    *kms.Operation
	count    int
	resource string
}

// offersFor asks about the set that has an operation.
func (v *visit) offersFor(op *kms.Operation, resource string) *iam.Offered {
	for _, set := range [][]*kms.Operation{offeredOnKey, offeredOnSecrets} {
		if slices.Contains(set, op) {
			return v.askOffers(&iam.Offers{Operations: set, Resource: resource})
		}
	}
	if slices.Contains(offeredOnAccount, op) {
		return v.askOffers(&iam.Offers{Operations: offeredOnAccount})
	}
	return v.askOffers(&iam.Offers{Operations: []*kms.Operation{op}})
}

// askOffers asks the gate once per visit. Without a response, nothing is certain to be denied.
func (v *visit) askOffers(q *iam.Offers) *iam.Offered {
	topic := offerTopic{q.Operations[0], len(q.Operations), q.Resource}
	if v.offers[topic] == nil {
		answer, err := call[iam.Offered](v, kms.OpGetCallerIdentity, q)
		if err != nil {
			answer = &iam.Offered{}
		}
		v.offers[topic] = answer
	}
	return v.offers[topic]
}

// may reports whether an operation on the page's key, secret or folder is worth offering.
func (v *visit) may(op *kms.Operation) bool { return v.mayOn(op, v.subject) }

func (v *visit) mayOn(op *kms.Operation, resource string) bool {
	changesKey := op.Mutates && slices.Contains(offeredOnKey, op)
	if v.managedKey && changesKey && op != kms.OpRotateKeyOnDemand { // No policy can allow these.
		return false
	}
	return !v.offersFor(op, resource).Denied[op]
}

// May reports whether any of the named operations is worth offering.
func (v *visit) May(operations ...string) (bool, error) {
	for _, name := range operations {
		op, known := kms.OperationByName(name)
		if !known {
			return false, kms.Errorf(kms.CodeInternal, "A page asks about the unknown operation %s.", name)
		}
		if v.may(op) {
			return true, nil
		}
	}
	return false, nil
}

// MayAllow reports whether to offer the form that gives permissions.
func (v *visit) MayAllow() bool {
	return v.may(kms.OpPutUserPolicy) || v.may(kms.OpPutGroupPolicy) || v.may(kms.OpPutRolePolicy)
}

// OfferedKeyPage returns the URL of a key's page, or "" if the visitor cannot open it.
func (v *visit) OfferedKeyPage(arn string) string {
	ref, err := kms.ParseKeyRef(arn)
	q := &iam.Offers{Operations: []*kms.Operation{kms.OpDescribeKey}, Resource: ref.ID}
	if err == nil && v.askOffers(q).Denied[kms.OpDescribeKey] {
		return ""
	}
	return keyPage(arn)
}

// AccessPage returns the URL of the first tab of the section Access that the visitor can use.
func (v *visit) AccessPage() string {
	for _, tab := range []struct {
		op   *kms.Operation
		kind string
	}{{kms.OpListUsers, ""}, {kms.OpListGroups, "group"}, {kms.OpListRoles, "role"}, {kms.OpListPolicies, "policy"}} {
		if v.may(tab.op) {
			return link("/ui/access", "kind", tab.kind)
		}
	}
	return reviewPath
}

// loadOffered is loadPart for a part that the page leaves out if the visitor cannot have it.
func (v *visit) loadOffered(name string, op *kms.Operation, request any) {
	if v.may(op) {
		v.loadPart(name, op, request)
	} else {
		v.Data["Partial"] = true
	}
}
