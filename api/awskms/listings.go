package awskms

import (
	"slices"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/keys"
	"github.com/lockstep-kms/lockstep/service/paging"
)

// AWS's service model allows a Limit of 1,000 in every listing. These listings return shorter pages, of the sizes in
// AWS's API reference.
const (
	maxAliasesPage = 100
	maxGrantsPage  = 100
	maxTagsPage    = 50
)

// listKeysAction returns the action for ListKeys, whose request to the service depends on whose keys are wanted.
func listKeysAction() *action {
	a := bind[listInput, kms.ListRequest, kms.ListKeysAnswer, keysOutput](kms.OpListKeys, nil, nil)
	a.convert = func(input any) (any, error) {
		in := input.(*listInput)
		q := &kms.ListRequest{Limit: intOrZero(in.Limit), Marker: in.Marker}
		if len(in.ResourceOwners) > 0 && !slices.Contains(in.ResourceOwners, "SELF") {
			return (*keys.SharedKeysRequest)(q), nil
		}
		return q, nil
	}
	a.render = func(_, answer any) any {
		page := answer.(*kms.ListKeysAnswer)
		entry := func(k kms.KeyEntry) keyEntry { return keyEntry{KeyID: k.KeyID, KeyARN: k.ARN} }
		return &keysOutput{Keys: paging.Each(page.Keys, entry), NextMarker: page.NextMarker,
			Truncated: page.NextMarker != ""}
	}
	return a
}
