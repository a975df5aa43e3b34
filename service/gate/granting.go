package gate

import (
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

// grantsOf finds grants on the key that the decision is about. Grants hold on every node as soon as they are
// acknowledged, so it does not matter whether a request brings their tokens.
// https://docs.aws.amazon.com/kms/latest/developerguide/grants.html
type grantsOf Request

// Granted implements policy.Grants. It returns the grant that names the caller most closely.
func (g *grantsOf) Granted(q *policy.Request) (id string, via policy.Via, ok bool) {
	r := (*Request)(g)
	name, isKMS := strings.CutPrefix(q.Action, "kms:")
	operation := kms.GrantOperation(name)
	if !isKMS || r.facts.Key == nil || operation == "RetireGrant" || !slices.Contains(kms.GrantOperations, operation) {
		return "", policy.ViaNone, false
	}
	for _, as := range r.namesOf(r.Principal) {
		if grant := r.grantTo(as.arn, operation); grant != nil {
			return grant.ID, as.via, true
		}
	}
	return "", policy.ViaNone, false
}

// name is an ARN that stands for a principal.
type name struct {
	arn string
	via policy.Via
}

// namesOf returns the ARNs that stand for a principal, the closest first: its own, its role's, its account's.
func (r *Request) namesOf(p *auth.Principal) []name {
	all := []name{{p.ARN, policy.ViaDirect}}
	if p.Role != "" {
		all = append(all, name{p.Role, policy.ViaRole})
	}
	if p.Type != kms.TypeRoot {
		all = append(all, name{r.RootARN(p.Account), policy.ViaAccount})
	}
	return all
}

// RootARN is the ARN of an account's root, which also stands for the account.
func (r *Request) RootARN(account string) string {
	return "arn:" + r.Partition + ":iam::" + account + ":root"
}

// grantTo returns a grant that allows a grantee the operation with the key that is decided on.
func (r *Request) grantTo(grantee string, operation kms.GrantOperation) (found *catalog.Grant) {
	k := r.facts.Key
	r.View.EachGrantTo(k.Scope, k.Raw, grantee, func(g *catalog.Grant) bool {
		if r.work--; r.work < 0 {
			return false
		}
		if slices.Contains(g.Operations, operation) && r.withinGrant(g, operation) {
			found = g
		}
		return found == nil
	})
	return found
}

// withinGrant reports whether a request keeps to a grant's constraints. If the request creates a grant, that may allow no more than
// this one.
func (r *Request) withinGrant(g *catalog.Grant, operation kms.GrantOperation) bool {
	if operation == "CreateGrant" {
		return r.handler != nil && r.handler.within != nil && r.handler.within(r.Call.Request, &g.Grant)
	}
	if g.Constraints == nil || !slices.Contains(Contextual, operation) {
		return true
	}
	return Satisfies(g.Constraints, r.facts.context())
}

// Contextual are the operations that have an encryption context.
var Contextual = []kms.GrantOperation{"Encrypt", "Decrypt", "ReEncryptFrom", "ReEncryptTo", "GenerateDataKey", "GenerateDataKeyWithoutPlaintext",
	"GenerateDataKeyPair", "GenerateDataKeyPairWithoutPlaintext"}

// Satisfies reports whether an encryption context is one that constraints allow.
func Satisfies(c *kms.GrantConstraints, context map[string]string) bool {
	if len(c.EncryptionContextEquals) > 0 && len(c.EncryptionContextEquals) != len(context) {
		return false
	}
	return contains(context, c.EncryptionContextEquals) && contains(context, c.EncryptionContextSubset)
}

// contains reports whether all has every pair of some.
func contains(all, some map[string]string) bool {
	for k, v := range some {
		if got, ok := all[k]; !ok || got != v {
			return false
		}
	}
	return true
}

// guardGrant guards the grant that allowed the request.
func (r *Request) guardGrant(k *catalog.Key, id string) {
	if g, err := r.View.Grant(k.Scope, k.Raw, id); err == nil {
		r.granted = append(r.granted, g.Guard())
	}
}

// MayRetire checks that the caller may retire a grant. The grant itself decides, not the key policy: see retiring. The account of the
// key can also allow it by identity policies, and a Deny in one always counts.
// https://docs.aws.amazon.com/kms/latest/developerguide/grant-delete.html
func (r *Request) MayRetire(k *catalog.Key, g *catalog.Grant) error {
	return r.Allow(&auth.Query{Resource: k.ARN, ResourceAccount: r.Principal.Account, // the grantee needs no policy of its own
		Key: true, Policy: r.View.DefaultPolicy(k.Scope.Account).Policy(), Grants: &retiring{r, g}}, Facts{Key: k, Owner: k.Scope.Account})
}

// retiring says who may retire a grant: its retiring principal, its grantee if the grant allows RetireGrant, and the root of the
// account that it was created in. If one of the first two is an account, that means its identities whose policies allow
// kms:RetireGrant.
type retiring struct {
	request *Request
	grant   *catalog.Grant
}

// Granted implements policy.Grants.
func (t *retiring) Granted(*policy.Request) (id string, via policy.Via, ok bool) {
	g := t.grant
	for _, as := range t.request.namesOf(t.request.Principal) {
		if as.arn == g.RetiringPrincipal || as.arn == g.GranteePrincipal && slices.Contains(g.Operations, "RetireGrant") ||
			as.arn == g.IssuingAccount && as.via == policy.ViaDirect {
			return g.ID, as.via, true
		}
	}
	return "", policy.ViaNone, false
}
