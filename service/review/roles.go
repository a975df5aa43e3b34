package review

import (
	"iter"
	"maps"
	"math"
	"slices"
	"sort"
	"strings"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

// actor is a principal under review. That of a role stands for all its sessions.
type actor struct {
	*auth.Principal
	identity *catalog.Identity // nil outside the account
	arn      string            // of the identity
	trustees []policy.Trustee  // who may assume the role

	real       bool   // the caller itself, whose session is known
	anyTags    bool   // Sessions may bring tags.
	stranger   bool   // of another account, about which nothing is read
	outside    string // if set, the actor is of any account but this one
	subjectKey string // the condition key whose value is the principal's name

	way way // from the role to the resource, or from the identity to the role
}

var tagSession = operationOf("sts:TagSession")

func (v *review) iamARN(resource string) string {
	return "arn:" + v.Partition + ":iam::" + v.Scope.Account + ":" + resource
}

// actorOf returns the actor of a user, role or root of the caller's account.
func (v *review) actorOf(i *catalog.Identity) *actor {
	who := &actor{Principal: v.View.PrincipalOf(i), identity: i, arn: i.ARN(v.Partition)}
	if i.Type == kms.TypeRole {
		trust := i.TrustPolicy()
		who.ARN = granteeOf(who.ARN)
		who.trustees = trust.Trustees(kms.OpAssumeRole.Action)
		// Certificates and claims become tags without sts:TagSession.
		who.anyTags = trust == nil || len(i.ClaimTags) > 0 || trust.Trustees(tagSession.Action) != nil ||
			slices.ContainsFunc(who.allTrustees(), func(t policy.Trustee) bool { return t.Foreign })
	}
	return who
}

func (who *actor) allTrustees() []policy.Trustee {
	return append(who.identity.TrustPolicy().Trustees(kms.OpAssumeRoleWithWebIdentity.Action), who.trustees...)
}

func (who *actor) asTarget() *target { return &target{arn: who.arn, role: who.identity} }

// suspended also reads the suspension's record, which a rejoin can bring without the identity's flag.
func (v *review) suspended(i *catalog.Identity) bool {
	return i.Disabled || v.hasSuspension("", i.Key())
}

func (v *review) hasSuspension(issuer, name string) bool {
	s, err := v.View.Suspension(v.View.IDs().Suspension(v.Scope.Account, issuer, name))
	if err != nil {
		v.skip("records that this node cannot read")
	}
	return s.Since != 0
}

// roles returns the roles that are not suspended, by ARN.
func (v *review) roles() (all []*actor) {
	for _, i := range v.View.Identities(v.Scope.Account, kms.TypeRole, "", math.MaxInt) {
		if !v.suspended(i) {
			all = append(all, v.actorOf(i))
		} else if !v.own {
			v.skip("access through suspended roles, which returns when they are resumed")
		}
	}
	slices.SortFunc(all, func(a, b *actor) int { return strings.Compare(a.arn, b.arn) })
	return all
}

// mayAssume returns whether an actor may call AssumeRole for a role.
func (v *review) mayAssume(who, role *actor) policy.Outcome {
	if role.identity.LoginSettings().TokenUses > 0 {
		return policy.Never
	}
	o := v.analyze(who, kms.OpAssumeRole, role.asTarget()).Outcome
	if who.Session != nil && len(who.Session.Transitive) > 0 {
		o = o.And(v.analyze(who, tagSession, role.asTarget()).Outcome)
	}
	return o
}

// roleIndex finds the roles that an actor might assume, without trying every pair.
type roleIndex struct {
	byValue   map[string][]*actor // by the ARN, name or tag value that the caller needs, or "*"
	byAccount []*actor            // those that leave the decision to identity policies, by ARN
	selective []*actor            // those that would, but for a value that the caller needs
	base      string              // the ARN of a role, up to its path
}

// indexRoles takes roles in the order of their ARNs.
func (v *review) indexRoles(roles []*actor) *roleIndex {
	x := &roleIndex{byValue: map[string][]*actor{}, base: v.iamARN("role/")}
	root := v.RootARN(v.Scope.Account)
	for _, role := range roles {
		add := func(list []*actor) []*actor {
			if len(list) > 0 && list[len(list)-1] == role {
				return list
			}
			return append(list, role)
		}
		for _, t := range role.trustees {
			switch name := granteeOf(t.Name); {
			case name != root && name != v.Scope.Account:
				x.byValue[name] = add(x.byValue[name])
			case t.Needs == nil:
				x.byAccount = add(x.byAccount)
			default:
				x.selective = add(x.selective)
				for _, value := range t.Needs {
					x.byValue[value] = add(x.byValue[value])
				}
			}
		}
	}
	return x
}

// candidates yields each role of the index that an actor might assume.
func (v *review) candidates(x *roleIndex, who *actor) iter.Seq[*actor] {
	lists := [][]*actor{x.byValue[who.arn], x.byValue[granteeOf(who.ARN)], x.byValue[who.Name], x.byValue["*"]}
	for _, value := range slices.Sorted(maps.Values(who.Tags)) {
		lists = append(lists, x.byValue[value])
	}
	if who.Type == kms.TypeRoot {
		lists = append(lists, x.byAccount)
	}
	for _, p := range who.Identity {
		names, ok := v.assumable[p.Document]
		if !ok {
			names = p.Document.Reach([]string{kms.OpAssumeRole.Action}, x.base, func(_, _ string) string { return "*" })
			v.assumable[p.Document] = names
		}
		for _, name := range names {
			if lists = append(lists, x.named(x.byAccount, name)); who.anyTags {
				lists = append(lists, x.named(x.selective, name))
			}
		}
	}
	return func(yield func(*actor) bool) {
		seen := map[*actor]bool{}
		for _, list := range lists {
			v.spent += stepWork / 10
			for _, role := range list {
				if v.spent++; !seen[role] && !yield(role) {
					return
				}
				seen[role] = true
			}
		}
	}
}

// named returns the part of a sorted list that a result of Document.Reach covers.
func (x *roleIndex) named(roles []*actor, name string) []*actor {
	first := strings.TrimSuffix(name, "*")
	roles = roles[sort.Search(len(roles), func(i int) bool { return roles[i].arn[len(x.base):] >= first }):]
	return roles[:sort.Search(len(roles), func(i int) bool { return !matchesName(name, roles[i].arn[len(x.base):]) })]
}

// matchesName reports whether a result of Document.Reach covers a name.
func matchesName(reach, name string) bool {
	prefix, open := strings.CutSuffix(reach, "*")
	return name == reach || open && strings.HasPrefix(name, prefix)
}

// enteredIf returns the way to the resource for someone who may assume the role with the given outcome.
func (who *actor) enteredIf(o policy.Outcome) way {
	if o.Level == policy.No {
		return way{}
	}
	w := who.way
	w.Outcome, w.through = o.And(w.Outcome), append([]string{who.arn}, w.through...)
	return w
}

// through returns the best way for who to reach the resource by assuming one of the indexed roles, each of which
// already holds its own way. It skips roles whose way leads back through who. The ways are computed on demand, because
// each evaluates a trust policy and best stops early. Callers therefore pass the roles with certain access first.
func (v *review) through(who *actor, indexes ...*roleIndex) way {
	return best(func(yield func(way) bool) {
		for _, x := range indexes {
			for role := range v.candidates(x, who) {
				circular := role.arn == who.arn || slices.Contains(role.way.through, who.arn)
				if !circular && !yield(role.enteredIf(v.mayAssume(who, role))) {
					return
				}
			}
		}
	})
}

// indexByLevel indexes the roles with a certain way, and then those with a conditional one.
func (v *review) indexByLevel(roles []*actor) []*roleIndex {
	var by [policy.Yes + 1][]*actor
	for _, role := range roles {
		by[role.way.Level] = append(by[role.way.Level], role)
	}
	return []*roleIndex{v.indexRoles(by[policy.Yes]), v.indexRoles(by[policy.Conditional])}
}

// rolesWithWays returns the roles, each with its best way to perform an operation, through chains of any length.
func (v *review) rolesWithWays(op *kms.Operation, t *target) []*actor {
	roles := v.roles()
	for _, role := range roles {
		role.way = v.decide(role, op, t)
	}
	for improved := roles; len(improved) > 0; {
		if v.spent > maxWork {
			v.skip("chains of roles, which are too complex to check in one request")
			break
		}
		indexes := v.indexByLevel(improved)
		improved = nil
		for _, role := range roles {
			if role.way.Level == policy.Yes {
				continue
			}
			if w := v.through(role, indexes...); w.Level > role.way.Level {
				role.way = w
				improved = append(improved, role)
			} else if w.Level != policy.No {
				role.way.others = true
			}
		}
	}
	return roles
}

// followChains sets the way to each role that the queued actors can reach.
func (v *review) followChains(queue, roles []*actor) {
	x := v.indexRoles(roles)
	tries := map[*actor]int{}
	for ; len(queue) > 0; queue = queue[1:] {
		who := queue[0]
		if v.own && who.way.Level != policy.Yes {
			continue
		}
		if v.spent > maxWork {
			v.skip("chains of roles, which are too complex to check in one request")
			return
		}
		for role := range v.candidates(x, who) {
			if role.way.Level >= who.way.Level || tries[role] == maxConditionalWays {
				continue
			}
			if o := who.way.And(v.mayAssume(who, role)); o.Level > role.way.Level {
				role.way = way{Outcome: o, through: append(slices.Clip(who.way.through), role.arn)}
				queue = append(queue, role)
			} else if o.Level != policy.No {
				role.way.others = true
				tries[role]++
			}
		}
	}
}
