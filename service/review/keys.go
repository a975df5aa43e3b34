package review

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"

	awsarn "github.com/aws/aws-sdk-go-v2/aws/arn"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/paging"
)

// target is a resource under review.
type target struct {
	arn    string
	below  bool // arn is a prefix
	redact bool // The caller may not read the resource's policy.

	key       *catalog.Key
	grantees  map[string][]*catalog.Grant // by granteeOf
	context   map[string]string           // the known part of the encryption context
	via       *target                     // the secrets for which the key is used
	noSecret  bool                        // The key is not used for a secret.
	algorithm policy.Knowledge            // kms:EncryptionAlgorithm of that use

	isSecret bool
	name     string                       // of the secret or folder
	keys     map[*kms.Operation][]*target // see secretKeys

	role  *catalog.Identity
	scope string // of KMIP objects
}

// query returns the decision that the gate makes about an operation on t.
func (t *target) query(r *gate.Request, p *auth.Principal, op *kms.Operation) (auth.Query, gate.Facts) {
	account := r.Scope.Account
	f := gate.Facts{Op: op, Action: op.Action, Owner: account, Region: r.Scope.Region, Key: t.key}
	q := auth.Query{Principal: p, Operation: op, Action: op.Action, Resource: t.arn, Below: t.below,
		ResourceAccount: account}
	switch {
	case t.key != nil:
		q.Key, q.Policy = true, t.key.Policy.Document.Policy()
	case t.role == nil:
		q.ResourceAccount = cmp.Or(accountOf(t.arn), account)
	default:
		if f.Tags = t.role.Tags; len(op.Action) > 4 && strings.EqualFold(op.Action[:4], "sts:") {
			q.Policy = cmp.Or(t.role.TrustPolicy(), unreadablePolicy)
		}
	}
	return q, f
}

var unreadablePolicy = &policy.Document{}

// accountOf returns the account in an ARN, or "".
func accountOf(arn string) string {
	parts, _ := awsarn.Parse(arn)
	return parts.AccountID
}

func (v *review) keyTarget(k *catalog.Key) *target {
	t := &target{arn: k.ARN, key: k, grantees: map[string][]*catalog.Grant{}}
	for _, g := range v.View.Grants(k.Scope, k.Raw, "", math.MaxInt) {
		grantee := granteeOf(g.GranteePrincipal)
		t.grantees[grantee] = append(t.grantees[grantee], g)
		v.spent += stepWork / 10
	}
	return t
}

// redactUnlessReadable keeps the values of a key's policy from a caller who may not read it.
func (v *review) redactUnlessReadable(t *target) {
	_, err := v.NextItem()
	v.err = cmp.Or(v.err, err)
	t.redact = v.own || v.AllowKey(t.key, readPolicyAction, "", nil) != nil
}

// granteeOf returns a principal's ARN without the name of the session, if it has one.
func granteeOf(arn string) string {
	if strings.Contains(arn, ":assumed-role/") {
		return arn[:strings.LastIndexByte(arn, '/')+1]
	}
	return arn
}

// grants returns the grants that may allow an operation to an actor.
func (v *review) grants(who *actor, op *kms.Operation, t *target) (all []policy.PossibleGrant) {
	if len(t.grantees) == 0 {
		return nil
	}
	operation, grantable := gate.GrantOperationOf(op.Action)
	names := [...]string{policy.ViaAccount: v.RootARN(who.Account), policy.ViaRole: who.Role,
		policy.ViaDirect: granteeOf(who.ARN)}
	for via, name := range names {
		found := policy.PossibleGrant{Via: policy.Via(via)}
		for _, g := range t.grantees[name] {
			if v.spent++; !grantable || found.When.Level == policy.Yes || !slices.Contains(g.Operations, operation) {
				continue
			}
			if !g.Admits(g.GranteePrincipal, who.Holder) {
				continue
			}
			v.spent += stepWork
			when := v.constraints(g, operation, t)
			if session := g.GranteePrincipal[len(name):]; session != "" && g.GranteePrincipal != who.ARN {
				named := policy.Compare("the session name", "is", []string{session}, t.redact)
				when = when.And(policy.Certainly(who.ARN == name)).And(named)
			}
			if when.Level > found.When.Level {
				found.ID = g.ID
			}
			found.When = found.When.Or(when)
		}
		all = append(all, found)
	}
	return all
}

func (v *review) constraints(g *catalog.Grant, operation kms.GrantOperation, t *target) policy.Outcome {
	if operation == "CreateGrant" {
		return policy.If("the new grant allows no more than the caller's own grant")
	}
	o, c := policy.Always, g.Constraints
	if c == nil || !slices.Contains(gate.OperationsWithContext, operation) {
		return o
	}
	for _, pairs := range []map[string]string{c.EncryptionContextEquals, c.EncryptionContextSubset} {
		for _, key := range slices.Sorted(maps.Keys(pairs)) {
			switch value, known := t.context[key]; {
			case known:
				o = o.And(policy.Certainly(value == pairs[key]))
			case t.redact:
				o = o.And(policy.Compare("the encryption context", "", nil, true))
			default:
				o = o.And(policy.Compare("kms:EncryptionContext:"+key, "is", []string{pairs[key]}, false))
			}
		}
	}
	if len(c.EncryptionContextEquals) > 0 {
		o = o.And(policy.If("the encryption context has only the grant's keys"))
	}
	return o
}

// aliases returns the names of a key's aliases, or nil if one may be unreadable.
func (v *review) aliases(k *catalog.Key) []string {
	if v.View.Unreadable() > 0 {
		return nil
	}
	all := v.View.AliasesOf(k.Scope, k.Raw, "", math.MaxInt16)
	return paging.Each(all, func(a *catalog.Alias) string { return a.Name })
}

func (v *review) holdsSecrets(k *catalog.Key) bool {
	v.spent += stepWork
	return v.View.Members(v.View.IDs().SecretValuesUnder(k.Scope, k.ID)) > 0
}

func fitsUsage(op *kms.Operation, k *catalog.Key) bool {
	return op.Usage == "" || op.Usage == k.Usage || k.ServesAtVaultDoor(op.Usage)
}

func (v *review) warnOfKey(k *catalog.Key, op *kms.Operation) {
	switch state := v.KeyState(k); {
	case op.Resource != kms.ResourceKey && op.Resource != kms.ResourceAlias:
		v.warn("%s is not an action on keys.", kms.Printable(op.Action))
	case !fitsUsage(op, k):
		v.warn("The key's usage is %s, so %s fails whatever the policies allow.", k.Usage, op.Action)
	case kms.CheckState(kms.StatesUse, state, k.ARN) != nil:
		v.warn("The state of the key %s is %s, so nobody can use it now.", k.ID, state)
	}
}
