package gate

import (
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

// grantFinder adapts a Request to policy.Grants. It searches the grants of the key that is being authorized. A grant
// applies as soon as its creation is acknowledged, so the search ignores the request's grant tokens. See
// https://docs.aws.amazon.com/kms/latest/developerguide/grants.html
type grantFinder Request

// Granted implements policy.Grants. It returns the grant whose grantee matches the caller most specifically.
func (g *grantFinder) Granted(q *policy.Request) (id string, via policy.Via, ok bool) {
	r := (*Request)(g)
	operation, grantable := GrantOperationOf(q.Action)
	if !grantable || r.facts.Key == nil {
		return "", policy.ViaNone, false
	}
	for _, as := range r.namesOf(r.Principal) {
		if grant := r.grantTo(as.arn, operation); grant != nil {
			return grant.ID, as.via, true
		}
	}
	return "", policy.ViaNone, false
}

// GrantOperationOf returns the operation that a grant must have to allow an action on its key, if a grant can.
func GrantOperationOf(action string) (kms.GrantOperation, bool) {
	name, isKMS := strings.CutPrefix(action, "kms:")
	operation := kms.GrantOperation(name)
	return operation, isKMS && operation != "RetireGrant" && slices.Contains(kms.GrantOperations, operation)
}

// principalName is an ARN by which a grant can refer to a principal.
type principalName struct {
	arn string
	via policy.Via
}

// namesOf returns the ARNs that refer to a principal, most specific first: the principal's own ARN, then its role's,
// then its account's.
func (r *Request) namesOf(p *auth.Principal) []principalName {
	all := []principalName{{p.ARN, policy.ViaDirect}}
	if p.Role != "" {
		all = append(all, principalName{p.Role, policy.ViaRole})
	}
	if p.Type != kms.TypeRoot {
		all = append(all, principalName{r.RootARN(p.Account), policy.ViaAccount})
	}
	return all
}

// RootARN returns the ARN of an account's root, which also stands for the account itself.
func (r *Request) RootARN(account string) string {
	return "arn:" + r.Partition + ":iam::" + account + ":root"
}

// grantTo returns a grant that allows the grantee to perform the operation with the key being authorized, or nil if
// there is none.
func (r *Request) grantTo(grantee string, operation kms.GrantOperation) (found *catalog.Grant) {
	k := r.facts.Key
	grants := r.View.Peek("grants only allow, so only the one that is found matters")
	grants.EachGrantTo(k.Scope, k.Raw, grantee, func(g *catalog.Grant) bool {
		if r.workLeft--; r.workLeft < 0 {
			return false
		}
		if slices.Contains(g.Operations, operation) && g.Admits(grantee, r.Principal.Holder) &&
			r.withinGrant(g, operation) {
			found = g
		}
		return found == nil
	})
	if found != nil {
		found, _ = r.View.Grant(k.Scope, k.Raw, found.ID)
	}
	return found
}

// withinGrant reports whether the request satisfies the constraints of grant g. If the request creates a grant, the new
// grant must not allow more than g does.
func (r *Request) withinGrant(g *catalog.Grant, operation kms.GrantOperation) bool {
	if operation == "CreateGrant" {
		return r.handler != nil && r.handler.withinGrant != nil && r.handler.withinGrant(r.Call.Request, &g.Grant)
	}
	if g.Constraints == nil || !slices.Contains(OperationsWithContext, operation) {
		return true
	}
	return Satisfies(g.Constraints, r.facts.context())
}

// OperationsWithContext lists the grant operations that take an encryption context.
var OperationsWithContext = []kms.GrantOperation{"Encrypt", "Decrypt", "ReEncryptFrom", "ReEncryptTo",
	"GenerateDataKey", "GenerateDataKeyWithoutPlaintext",
	"GenerateDataKeyPair", "GenerateDataKeyPairWithoutPlaintext"}

// Satisfies reports whether an encryption context satisfies a grant's constraints.
func Satisfies(c *kms.GrantConstraints, context map[string]string) bool {
	if len(c.EncryptionContextEquals) > 0 && len(c.EncryptionContextEquals) != len(context) {
		return false
	}
	return contains(context, c.EncryptionContextEquals) && contains(context, c.EncryptionContextSubset)
}

// contains reports whether the first map has every key-value pair of the second.
func contains(all, some map[string]string) bool {
	for k, v := range some {
		if got, ok := all[k]; !ok || got != v {
			return false
		}
	}
	return true
}

// AllowRetire checks that the caller may retire a grant. The key policy plays no part. The grant itself names who may
// retire it; see retireGrants. An identity policy in the key's account can also allow it, and a Deny in an identity
// policy always applies. See https://docs.aws.amazon.com/kms/latest/developerguide/grant-delete.html
func (r *Request) AllowRetire(k *catalog.Key, g *catalog.Grant) error {
	// Treat the key as if it were in the caller's account. A caller from another account then needs only the grant, and
	// no identity policy of its own.
	return r.Allow(&auth.Query{Resource: k.ARN, ResourceAccount: r.Principal.Account,
		Key: true, Policy: r.View.DefaultPolicy(k.Scope.Account).Policy(), Grants: &retireGrants{r, g}},
		Facts{Key: k, Owner: k.Scope.Account})
}

// retireGrants implements policy.Grants for retiring a grant. The retiring principal and the root of the issuing
// account may retire a grant. So may the grantee, if the grant allows RetireGrant. The retiring principal or the
// grantee can be an account. That account's identities then qualify if their policies allow kms:RetireGrant.
type retireGrants struct {
	request *Request
	grant   *catalog.Grant
}

// Granted implements policy.Grants.
func (t *retireGrants) Granted(*policy.Request) (id string, via policy.Via, ok bool) {
	g := t.grant
	for _, as := range t.request.namesOf(t.request.Principal) {
		isNamed := as.arn == g.RetiringPrincipal ||
			(as.arn == g.GranteePrincipal && slices.Contains(g.Operations, "RetireGrant"))
		isIssuer := as.arn == g.IssuingAccount && as.via == policy.ViaDirect
		if isIssuer || (isNamed && g.Admits(as.arn, t.request.Principal.Holder)) {
			return g.ID, as.via, true
		}
	}
	return "", policy.ViaNone, false
}
