// Package vocabulary lists the actions and condition values that Lockstep policies can use, for linting and completion.
package vocabulary

import (
	"slices"

	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/kms"
)

// All returns the full policy vocabulary.
func All() *policy.Vocabulary {
	v := &policy.Vocabulary{
		// These actions have no operation of their own. Other operations check them as a second permission.
		Actions: []policy.Action{
			{Name: "kms:ReEncryptFrom", On: []string{policy.OnKeys}},
			{Name: "sts:TagSession"},
			{Name: kms.ActionReadAudit},
		},
		Words: map[string][]string{
			"kms:keyspec": toStrings(kms.KeySpecs), "kms:customermasterkeyspec": toStrings(kms.KeySpecs),
			"kms:datakeypairspec": toStrings(kms.DataKeyPairSpecs),
			"kms:keyusage":        toStrings(kms.KeyUsages), "kms:customermasterkeyusage": toStrings(kms.KeyUsages),
			"kms:keyorigin":             toStrings(kms.Origins),
			"kms:encryptionalgorithm":   toStrings(kms.EncryptionAlgorithms),
			"kms:signingalgorithm":      toStrings(kms.SigningAlgorithms),
			"kms:macalgorithm":          toStrings(kms.MacAlgorithms),
			"kms:keyagreementalgorithm": toStrings(kms.KeyAgreementAlgorithms),
			"kms:messagetype":           toStrings(kms.MessageTypes),
			"kms:grantoperations":       toStrings(kms.GrantOperations),
			"kms:expirationmodel":       toStrings(kms.ExpirationModels),
			"kms:wrappingalgorithm":     toStrings(kms.WrappingAlgorithms),
			"kms:wrappingkeyspec":       toStrings(kms.WrappingKeySpecs),
			"vault:capability":          {"create", "read", "update", "patch", "delete", "list"},
		}}
	for _, op := range kms.OperationsWithAction(kms.AnyAPI) {
		action := policy.Action{Name: op.Action}
		switch op.Resource {
		case kms.ResourceKey:
			action.On = []string{policy.OnKeys}
		case kms.ResourceAlias:
			action.On = []string{policy.OnAliases, policy.OnKeys}
		case kms.ResourceAccount:
			action.On = []string{policy.OnNothing}
		}
		v.Actions = append(v.Actions, action)
	}
	return v
}

// Actions returns the sorted names of all actions that a policy can allow.
func Actions() []string {
	var all []string
	for _, action := range All().Actions {
		all = append(all, action.Name)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

func toStrings[T ~string](all []T) (list []string) {
	for _, one := range all {
		list = append(list, string(one))
	}
	return list
}
