package review

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/keys"
	"github.com/lockstep-kms/lockstep/service/paging"
)

const earlierSessions = "role sessions that began under earlier policies"

// whoCan reviews a key. The result reveals the contents of policies, so the caller also needs permission to simulate
// every principal.
func whoCan(r *gate.Request, q *kms.WhoCanRequest) (any, error) {
	k, err := r.UseKey(r.Key, r.Op.Action, nil)
	if err != nil {
		return nil, err
	}
	if err := r.AllowAction(kms.OpSimulatePrincipalPolicy.Action); err != nil {
		return nil, err
	}
	v := newReview(r)
	op, t := v.operation(q.Action), v.keyTarget(k)
	v.redactUnlessReadable(t)
	v.warnOfKey(k, op)
	if k.Managed == keys.SecretsAlias {
		v.skip("the readers and writers of secrets, who need no permission on this key")
	}
	if k.MultiRegion != nil {
		v.skip("the related keys in other regions, which have the same material and their own policies")
	}
	if op == kms.OpRetireGrant {
		v.skip("the principals whom each grant allows to retire it")
	}
	return v.principals(op, t, q)
}

// whoCanAccess reviews a secret, a folder or a KMIP scope. A caller who may simulate every principal needs no further
// permission, because earlier releases reviewed secrets that way.
func whoCanAccess(r *gate.Request, q *kms.WhoCanAccessRequest) (any, error) {
	if err := r.AllowOperation(); err != nil {
		if kms.CodeOf(err) != kms.CodeAccessDenied || r.ExplicitlyDenied() ||
			r.AllowAction(kms.OpSimulatePrincipalPolicy.Action) != nil {
			return nil, err
		}
	}
	v := newReview(r)
	var t *target
	switch service, _, _ := strings.Cut(strings.ToLower(q.Action), ":"); service {
	case "kv":
		t = v.secretTarget(strings.CutSuffix(strings.TrimPrefix(q.Resource, v.secretARN("")), "*"))
		v.warnOfSecret(t)
	case "kmip":
		t = v.scopeTarget(q.Resource)
		v.warnOfScope(t)
	default:
		return nil, kms.Errorf(kms.CodeValidation, "The action must begin with kv: or kmip:. For a key, call WhoCan.")
	}
	return v.principals(v.operation(q.Action), t,
		&kms.WhoCanRequest{Action: q.Action, PrincipalARN: q.PrincipalARN, Limit: q.Limit, Marker: q.Marker})
}

// principals returns one page of a review. The limit counts the identities examined, not those listed.
func (v *review) principals(op *kms.Operation, t *target, q *kms.WhoCanRequest) (any, error) {
	page, err := paging.Of(v.Request, q.Marker, q.Limit, defaultPageSize)
	if err != nil {
		return nil, err
	}
	identities, err := v.identities(q.PrincipalARN, page)
	if err != nil {
		return nil, err
	}
	if err := v.TakeTurn(); err != nil {
		return nil, err
	}
	a := &kms.WhoCanAnswer{Allowed: []kms.Verdict{}, Resource: t.arn}
	place := func(i *catalog.Identity) string { return i.Key() + "\x00" }
	identities, a.NextMarker = paging.Cut(page, identities, place)
	roles := v.rolesWithWays(op, t)
	indexes := v.indexByLevel(roles)
	v.spent = 0
	for n, i := range identities {
		goOn, err := v.NextItem()
		if err != nil {
			return nil, err
		}
		if n > 0 && (!goOn || v.spent > pageWork) {
			a.NextMarker = paging.Marker(v.Request, place(identities[n-1]))
			break
		}
		v.addIdentity(a, v.actorOf(i), op, t, q, indexes)
	}
	if q.Marker == "" && q.PrincipalARN == "" && t.key != nil {
		v.addOtherAccounts(a, op, t)
	}
	v.skip(earlierSessions)
	v.skip("administrators who could give themselves access")
	a.Warnings, a.NotChecked = v.warnings, v.notChecked
	return a, v.err
}

// identities returns the users, roles and root for a page: all, one, or the members of a group.
func (v *review) identities(arn string, page paging.Page) ([]*catalog.Identity, error) {
	if arn == "" {
		return v.View.PrincipalIdentities(v.Scope.Account, page.After, page.ReadLimit), nil
	}
	named, err := identityByARN(v.Request, arn)
	if err != nil || named.Type != kms.TypeGroup {
		return []*catalog.Identity{named}, err
	}
	all := v.View.PrincipalIdentities(v.Scope.Account, page.After, math.MaxInt)
	return slices.DeleteFunc(all, func(i *catalog.Identity) bool {
		return !slices.ContainsFunc(i.Groups, func(group string) bool { return strings.EqualFold(group, named.Name) })
	}), nil
}

func (v *review) addIdentity(a *kms.WhoCanAnswer, who *actor, op *kms.Operation, t *target, q *kms.WhoCanRequest,
	roles []*roleIndex) {
	direct, indirect := v.decide(who, op, t), way{}
	if direct.Level != policy.Yes {
		indirect = v.through(who, roles...)
	}
	kind := map[string]string{kms.TypeRoot: "root", kms.TypeUser: "user", kms.TypeRole: "role"}[who.identity.Type]
	if max(direct.Level, indirect.Level) != policy.No && v.suspended(who.identity) {
		v.warn("The %s %s is suspended, but has access again once it is resumed.", kind, who.identity.Name)
		return
	}
	a.Principals = appendWay(appendWay(a.Principals, who.arn, kind, direct), who.arn, kind, indirect)
	who.way = best(slices.Values([]way{direct, indirect}))
	if who.way.Level != policy.No && q.PrincipalARN == "" {
		a.Principals = append(a.Principals, v.outsiders(who)...)
	}
	if op == kms.OpDecrypt && v.analyze(who, reEncryptFrom, t).Level > who.way.Level {
		v.warn("The policies allow kms:ReEncryptFrom more widely than this action. A caller could re-encrypt data " +
			"under another key, and then decrypt it with that key. Review kms:ReEncryptFrom too.")
	}
	if direct.Level == policy.No {
		return
	}
	verdict, err := simulateDecision(v.Request, v.View.PrincipalOf(who.identity), who.arn, q.Action, t.key, t.arn, nil)
	if v.err = cmp.Or(v.err, err); verdict.Decision == "allowed" {
		a.Allowed = append(a.Allowed, verdict)
	}
}

var reEncryptFrom = &kms.Operation{Action: "kms:ReEncryptFrom", Resource: kms.ResourceKey, Crypto: true, Foreign: true,
	Usage: kms.OpDecrypt.Usage}

func appendWay(all []kms.PrincipalAccess, principal, kind string, w way) []kms.PrincipalAccess {
	if w.Level == policy.No {
		return all
	}
	return append(all, kms.PrincipalAccess{Principal: principal, Type: kind, Access: accessOf(w.Outcome),
		Condition: w.condition(), Through: w.through, Source: w.source, PolicyID: w.policyID, GrantID: w.grant})
}
