package service_test

import (
	"slices"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// A node without spare memory refuses what adds much to the stored data, and still reads, revokes and deletes.
func TestFullNodeStoresNothingNew(t *testing.T) {
	var full error
	w := servicetest.NewWorld(t, servicetest.Options{Regions: servicetest.TwoRegions.Regions,
		CheckGrowth: func() error { return full }})
	refused := []*kms.Operation{kms.OpCreateKey, kms.OpReplicateKey, kms.OpCreateAlias, kms.OpCreateGrant,
		kms.OpPutSecret, kms.OpUpdateSecret, kms.OpCreateObject, kms.OpRegisterObject, kms.OpRekeyObject,
		kms.OpSetObjectAttribute}
	served := []*kms.Operation{kms.OpEncrypt, kms.OpGetSecret, kms.OpDisableKey, kms.OpPutKeyPolicy,
		kms.OpCancelKeyDeletion, kms.OpDestroySecret, kms.OpDeleteAccessKey, kms.OpGetObject, kms.OpDestroyObject,
		kms.OpRestoreObject, kms.OpRenewKMIPClient, kms.OpRevokeKMIPClient}
	for _, op := range slices.Concat(refused, served) {
		full = nil
		s := w.NewSubject(t, w.Root, op, "alias/"+op.Name)
		request := servicetest.ValidRequests[op].Request(s)
		full = kms.Errorf(kms.CodeThrottled, "The node is short of memory.")
		if _, err := w.Do(s.Caller, op, request); (err != nil) != slices.Contains(refused, op) ||
			err != nil && kms.CodeOf(err) != kms.CodeThrottled {
			t.Errorf("%s: %v", op.Name, err)
		}
	}
}
