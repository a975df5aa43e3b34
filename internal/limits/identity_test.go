package limits

import (
	"slices"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
)

func TestClaimTagsCountTowardsAnIdentitysSize(t *testing.T) {
	uses := IdentitySize(&kms.Identity{ClaimTags: map[string]string{"ns": "claim"}})
	if !slices.ContainsFunc(uses, func(u Use) bool { return u.Limit == IdentityBytes && u.Used == 7 }) {
		t.Errorf("%+v", uses)
	}
}
