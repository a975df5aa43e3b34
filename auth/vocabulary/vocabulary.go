// Package vocabulary has the words that policies can use in this product, for those who check and complete them.
package vocabulary

import (
	"slices"

	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/kms"
)

// All has all that policies can allow here. Re-encryption is two actions, and passing session tags is one
// without an operation of its own.
func All() *policy.Vocabulary {
	v := &policy.Vocabulary{Actions: []policy.Action{{Name: "kms:ReEncryptFrom", On: []string{policy.OnKeys}}, {Name: "sts:TagSession"}},
		Words: map[string][]string{
			"kms:keyspec": words(kms.KeySpecs), "kms:customermasterkeyspec": words(kms.KeySpecs), "kms:datakeypairspec": words(kms.DataKeyPairSpecs),
			"kms:keyusage": words(kms.KeyUsages), "kms:customermasterkeyusage": words(kms.KeyUsages), "kms:keyorigin": words(kms.Origins),
			"kms:encryptionalgorithm": words(kms.EncryptionAlgorithms), "kms:signingalgorithm": words(kms.SigningAlgorithms),
			"kms:macalgorithm": words(kms.MacAlgorithms), "kms:keyagreementalgorithm": words(kms.KeyAgreementAlgorithms),
			"kms:messagetype": words(kms.MessageTypes), "kms:grantoperations": words(kms.GrantOperations),
			"kms:expirationmodel": words(kms.ExpirationModels), "kms:wrappingalgorithm": words(kms.WrappingAlgorithms),
			"kms:wrappingkeyspec": words(kms.WrappingKeySpecs),
		}}
	for _, op := range kms.Operations {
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

// Actions are the names of all that policies can allow here.
func Actions() []string {
	var all []string
	for _, action := range All().Actions {
		all = append(all, action.Name)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

func words[T ~string](all []T) (list []string) {
	for _, one := range all {
		list = append(list, string(one))
	}
	return list
}
