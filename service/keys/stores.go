package keys

import (
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/paging"
)

// Custom key stores are an AWS KMS feature that Lockstep does not support. The operations that would change a store
// authorize the caller and then return CodeUnsupported, whichever store the request names.

func storeHandlers(all map[*kms.Operation]*gate.Handler) {
	all[kms.OpCreateCustomKeyStore] = gate.Read(nil, refuseStore[kms.CreateCustomKeyStoreRequest])
	all[kms.OpUpdateCustomKeyStore] = gate.Read(nil, refuseStore[kms.UpdateCustomKeyStoreRequest])
	all[kms.OpDeleteCustomKeyStore] = gate.Read(nil, refuseStore[kms.CustomKeyStoreRequest])
	all[kms.OpConnectCustomKeyStore] = gate.Read(nil, refuseStore[kms.CustomKeyStoreRequest])
	all[kms.OpDisconnectCustomKeyStore] = gate.Read(nil, refuseStore[kms.CustomKeyStoreRequest])
	all[kms.OpDescribeCustomKeyStores] = gate.Read(checkDescribeStores, describeStores)
}

// ErrKeyStoresUnsupported returns the error for a request that would need a key store outside the cluster.
func ErrKeyStoresUnsupported(instead string) error {
	return kms.Errorf(kms.CodeUnsupported, "Key stores outside the cluster are not served: %s.", instead)
}

// refuseStore authorizes the caller and then reports that key stores are not supported.
func refuseStore[Q any](r *gate.Request, _ *Q) (any, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	return nil, ErrKeyStoresUnsupported("keys are made and kept by the cluster itself")
}

func checkDescribeStores(_ *gate.Request, q *kms.DescribeCustomKeyStoresRequest) error {
	if q.CustomKeyStoreID != "" && q.CustomKeyStoreName != "" {
		return kms.Errorf(kms.CodeValidation, "A key store is named by CustomKeyStoreId or by CustomKeyStoreName, not by both.")
	}
	return nil
}

// describeStores lists the custom key stores. The list is always empty.
func describeStores(r *gate.Request, q *kms.DescribeCustomKeyStoresRequest) (any, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	if name := q.CustomKeyStoreID + q.CustomKeyStoreName; name != "" { // At least one of the two fields is empty.
		return nil, kms.Errorf(kms.CodeCustomKeyStoreNotFound, "The key store %s does not exist.", kms.Printable(name))
	}
	if _, err := paging.Of(r, q.Marker, q.Limit, 1); err != nil {
		return nil, err
	}
	return &kms.DescribeCustomKeyStoresAnswer{CustomKeyStores: []kms.CustomKeyStoreEntry{}}, nil
}
