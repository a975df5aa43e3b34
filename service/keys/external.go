package keys

import (
	"cmp"

	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/keystore"
	"github.com/lockstep-kms/lockstep/service/validate"
)

// checkKeyStoreFields validates the fields of a CreateKey that concern key stores.
func checkKeyStoreFields(q *kms.CreateKeyRequest) error {
	external := q.Origin == kms.OriginExternalKeyStore
	switch {
	case q.Origin == kms.OriginCloudHSM:
		return errCloudHSM()
	case external != (q.CustomKeyStoreID != "") || external != (q.XksKeyID != ""):
		return validate.Errorf(kms.CodeValidation,
			"{Origin} EXTERNAL_KEY_STORE, {CustomKeyStoreId} and {XksKeyId} must be specified together.")
	case !external:
		return nil
	case cmp.Or(q.KeySpec, kms.SymmetricDefault) != kms.SymmetricDefault:
		return kms.Errorf(kms.CodeUnsupported, "An external key store supports only keys of spec SYMMETRIC_DEFAULT.")
	case q.MultiRegion:
		return kms.Errorf(kms.CodeUnsupported, "An external key store does not support multi-Region keys.")
	case q.XksKeyID == "." || q.XksKeyID == "..":
		return validate.Errorf(kms.CodeValidation,
			"{XksKeyId} cannot be %q, because it is used as a URL path segment.", q.XksKeyID)
	}
	return validate.Named("XksKey").CheckText("xksKeyId", q.XksKeyID)
}

// checkExternalKey checks that a new key can use the external key.
func checkExternalKey(r *gate.Request, key kms.ExternalKey) error {
	s, err := openStore(r, key.Store)
	if err != nil {
		return err
	}
	defer secret.Wipe(s.Secret)
	if s.State != kms.StoreConnected {
		return errStoreState(s, "connect it first")
	}
	users := r.View.IDs().KeysWith(r.Scope, key)
	if r.View.Members(users) > 0 {
		return kms.Errorf(kms.CodeXksKeyInUse, "Another key in the key store %s uses the external key %s.",
			s.ID, key.ID)
	}
	err = r.CallProxy(s, func(proxy *keystore.Client, call keystore.Call) error {
		call.KeyID = key.ID
		return proxy.CheckKey(call)
	})
	switch keystore.FaultOf(err) {
	case keystore.KeyNotFound:
		return keystore.Explain(err, kms.CodeXksKeyNotFound)
	case keystore.KeyUnusable:
		return keystore.Explain(err, kms.CodeXksKeyInvalid)
	}
	return keystore.Explain(err, kms.CodeKeyStoreState)
}
