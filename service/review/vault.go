package review

import (
	"cmp"
	"slices"
	"strings"
	"sync"

	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/secrets"
	"github.com/lockstep-kms/lockstep/service/vaultrules"
)

// analyze returns whether the policies allow an action. Policies translated from Vault allow wide actions on every
// resource, and limit them only by the path and capability. Such access counts only if some request has those.
func (v *review) analyze(who *actor, op *kms.Operation, t *target) way {
	var routes []vaultrules.Route
	var complete bool
	findRoutes := sync.OnceFunc(func() { routes, complete = v.vaultRoutes(op, t) })
	w := v.analyzeWith(who, op, t, func(key string) policy.Knowledge {
		findRoutes()
		if !complete {
			return unknown
		}
		return knowOnAny(routes, key)
	})
	if w.Level != policy.Conditional || !complete {
		return w
	}

	// An analysis doubts each condition separately, so it misses that no single request meets them all.
	mayAllow := func(know func(string) policy.Knowledge) bool {
		return v.analyzeWith(who, op, t, know).Level != policy.No
	}
	mayAllowRoute := func(r vaultrules.Route) bool {
		return mayAllow(func(key string) policy.Knowledge { return knowOn(r, key) })
	}
	if slices.ContainsFunc(routes, mayAllowRoute) || mayAllow(knowInOtherAPIs) {
		return w
	}
	return way{}
}

// knowInOtherAPIs leaves a key to the simulated request, which has none of the Vault API's.
func knowInOtherAPIs(string) policy.Knowledge { return knownIf(true) }

func knowOn(r vaultrules.Route, key string) policy.Knowledge {
	value, isPrefix := r.Value(key)
	if isPrefix {
		return policy.Knowledge{Prefixes: []string{value}, Longer: true}
	}
	return equals(value)
}

func knowOnAny(routes []vaultrules.Route, key string) policy.Knowledge {
	prefixes := make([]string, len(routes))
	for i, r := range routes {
		prefixes[i], _ = r.Value(key)
	}
	return policy.Knowledge{Prefixes: slices.Compact(prefixes)}
}

// vaultRoutes returns the requests of the Vault API that need an action on a target, and whether those are all.
func (v *review) vaultRoutes(op *kms.Operation, t *target) (routes []vaultrules.Route, complete bool) {
	if v.View.Unreadable() > 0 { // An alias or a mount may be missing.
		return nil, false
	}
	if t.via != nil || (t.isSecret && op.Resource == kms.ResourceSecret) {
		secret := cmp.Or(t.via, t)
		return vaultrules.SecretRoutes(v.View, v.Scope.Account, op.Action, secret.name, secret.below), true
	}
	isOnKeys := op.Resource == kms.ResourceKey || op.Resource == kms.ResourceAlias
	if t.key == nil || !isOnKeys {
		return nil, false
	}

	aliases := v.aliases(t.key)
	if secretUses[op] != nil && !t.noSecret {
		if v.holdsSecrets(t.key) || slices.ContainsFunc(aliases, isMountAlias) { // See withoutOtherSecrets.
			return nil, false
		}
		if op == kms.OpEncrypt {
			v.skip("the use of keys by Vault API writes to secrets whose versions are all destroyed")
		}
	}
	return vaultrules.KeyRoutes(op.Action, aliases), true
}

func isMountAlias(alias string) bool { return strings.HasPrefix(alias, secrets.MountAlias("")) }
