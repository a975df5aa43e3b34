package crypto

import (
	"bytes"
	"testing"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

func TestBatchThatFailsWipesWhatItOpened(t *testing.T) {
	opened := []byte("plaintext")
	_, err := serveBatch(&gate.Request{}, []error{nil, kms.Errorf(kms.CodeSealed, "sealed")},
		func(_ *batch, item *error, out *kms.BatchResult) (*itemGroup, error) {
			if *item == nil {
				out.Plaintext = opened
			}
			return &itemGroup{key: &catalog.Key{}}, *item
		})
	if err == nil || !bytes.Equal(opened, make([]byte, len(opened))) {
		t.Errorf("%q is left (%v)", opened, err)
	}
}

// The owner of a key can read its audit records, so they must not contain contexts that do not concern that key.
func TestBatchKeepsKeylessItemsFromOtherAccounts(t *testing.T) {
	b := &batch{r: &gate.Request{}, groups: []*itemGroup{{resource: audit.Resource{ARN: "key", AccountID: "other"}},
		{keyUnknown: true}}}
	b.r.Scope.Account = "caller"
	if parts := auditParts(b.r, b.groups); len(parts) != 2 || parts[1].Resource.ARN != "" {
		t.Errorf("%+v", parts)
	}
}
