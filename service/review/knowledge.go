package review

import (
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/vaultrules"
)

var (
	unknown = policy.Knowledge{}
	absent  = policy.Knowledge{Known: true, Values: []string{}}
)

func knownIf(known bool) policy.Knowledge { return policy.Knowledge{Known: known} }

func equals(value string) policy.Knowledge {
	return policy.Knowledge{Known: true, Values: []string{value}}
}

// know returns what holds for a condition key in every request of an actor. A key that is not named here is unknown.
func (v *review) know(who *actor, op *kms.Operation, t *target, name, sub string,
	knowVault func(key string) policy.Knowledge) policy.Knowledge {
	if k := who.know(name); k.Known || k.Not != "" {
		return k
	}
	if len(v.given) > 0 {
		for _, key := range []string{name + sub, name + "/" + sub, name + ":" + sub} {
			if values, ok := v.given[auth.Fold(key)]; ok {
				return policy.Knowledge{Known: true, Values: append([]string{}, values...)}
			}
		}
	}
	if t.via != nil {
		if k, ok := t.knowViaSecret(name, sub); ok {
			return k
		}
	}
	keyless := !strings.HasPrefix(op.Action, "kms:")
	switch name {
	case "aws:resourceaccount":
		return knownIf(true)
	case "aws:requestedregion":
		return knownIf(t.isSecret || t.key != nil && (op.Crypto || t.key.MultiRegion == nil))
	case "aws:resourcetag":
		return knownIf(t.key != nil || t.role != nil || t.isSecret || t.scope != "")
	case "kms:keyspec", "kms:customermasterkeyspec", "kms:keyusage", "kms:customermasterkeyusage", "kms:keyorigin",
		"kms:multiregion", "kms:multiregionkeytype", "kms:resourcealiases":
		return knownIf(t.key != nil || keyless)
	case "kms:encryptioncontext", "kms:encryptioncontextkeys":
		return knownIf(keyless)
	case "kv:viasecret":
		// A write can name any key, but only a key that has secrets can decrypt one.
		return knownIf(t.noSecret ||
			op != kms.OpEncrypt && (op != kms.OpDecrypt || t.key != nil && !v.holdsSecrets(t.key)))
	case "kms:requestalias":
		if t.key != nil && op.Crypto {
			return policy.Knowledge{Prefixes: v.aliases(t.key)}
		}
	}
	if slices.Contains(vaultrules.ConditionKeys, name) {
		return knowVault(name)
	}
	return unknown
}

func (who *actor) know(name string) policy.Knowledge {
	isSession := who.Type == auth.TypeAssumedRole
	switch name {
	case "aws:multifactorauthpresent", "aws:principalisawsservice", "aws:viaawsservice":
		return knownIf(true)
	case "aws:principalaccount", "kms:calleraccount":
		return policy.Knowledge{Known: who.outside == "", Not: who.outside}
	case "aws:principalarn", "aws:principaltype", "aws:username":
		return knownIf(!who.stranger)
	case "aws:principaltag":
		return knownIf(!who.stranger && !who.anyTags)
	case "aws:userid", "aws:federatedprovider":
		return knownIf(who.real || who.identity != nil && !isSession)
	case "aws:tokenissuetime":
		return knownIf(who.real)
	case who.subjectKey:
		return equals(who.Name)
	}
	return unknown
}

// knowViaSecret returns the condition keys with which a secret uses its key.
func (t *target) knowViaSecret(name, sub string) (k policy.Knowledge, ok bool) {
	switch {
	case name == "kv:viasecret":
		return equals("true"), true
	case name == "kms:encryptionalgorithm":
		return t.algorithm, true
	case name != "kms:encryptioncontext", strings.EqualFold(sub, "kv:version"):
		return unknown, false
	case !strings.EqualFold(sub, "kv:name"):
		return absent, true
	case t.via.below:
		return policy.Knowledge{Prefixes: []string{t.via.name}, Longer: true}, true
	}
	return equals(t.via.name), true
}
