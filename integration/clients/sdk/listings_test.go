package sdk

import (
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"
)

func TestResourceOwners(t *testing.T) {
	c, _ := client(t)
	newKey(t, c)
	newKey(t, c)
	of := func(owners ...types.ResourceOwnerType) *kms.ListKeysInput {
		return &kms.ListKeysInput{Limit: aws.Int32(1), ResourceOwners: owners}
	}
	const self, others = types.ResourceOwnerTypeSelf, types.ResourceOwnerTypeOtherAccountsViaRam
	for in, want := range map[*kms.ListKeysInput]int{of(self): 1, of(others, self): 1, of(others): 0} {
		if out := call(t, c.ListKeys, in); len(out.Keys) != want || out.Truncated != (want > 0) {
			t.Errorf("%v: %+v", in.ResourceOwners, out)
		}
	}
	refusedAs(t, "ValidationException", c.ListKeys, of("ALL"), anything)
	refusedAs(t, "ValidationException", c.ListKeys, of(self, others, self), anything)
}
