package crypto

import (
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/keys"
	"github.com/lockstep-kms/lockstep/service/keystore"
	"github.com/lockstep-kms/lockstep/service/material"
)

// encryptExternal encrypts with both layers of a key in an external key store that passed checkUsable.
func encryptExternal(r *gate.Request, k *catalog.Key, context map[string]string, plaintext []byte) ([]byte, error) {
	if len(plaintext) > material.MaxExternalPlaintext {
		return nil, kms.Errorf(kms.CodeValidation, "A key in an external key store can encrypt at most %d bytes. Use "+
			"a data key for larger data.", material.MaxExternalPlaintext)
	}
	if err := keys.CheckArrived(r, k); err != nil {
		return nil, err
	}
	layer, err := r.View.InnerLayer(k)
	if err != nil {
		return nil, err
	}
	return layer.Encrypt(context, plaintext, func(aad, inner []byte) (outer material.OuterLayer, err error) {
		err = callProxy(r, k, func(c *keystore.Client, call keystore.Call) (err error) {
			outer, err = c.Encrypt(call, aad, inner)
			return err
		})
		return outer, err
	})
}

// decryptExternal is the reverse of encryptExternal.
func decryptExternal(r *gate.Request, k *catalog.Key, s decryptInput) ([]byte, error) {
	layer, err := r.View.InnerLayer(k)
	if err != nil {
		return nil, err
	}
	outer, aad, err := layer.Parse(s.context, s.ciphertext)
	if err != nil {
		return nil, err
	}
	var plaintext []byte
	var innerErr error
	err = callProxy(r, k, func(c *keystore.Client, call keystore.Call) error {
		return c.Decrypt(call, aad, outer, func(inner []byte) bool {
			plaintext, innerErr = layer.Open(aad, inner)
			return kms.CodeOf(innerErr) != kms.CodeInvalidCiphertext
		})
	})
	if err != nil {
		secret.Wipe(plaintext)
		return nil, err
	}
	return plaintext, innerErr
}

// callProxy makes one call about the external key of k.
func callProxy(r *gate.Request, k *catalog.Key, do func(*keystore.Client, keystore.Call) error) error {
	s, err := r.View.OpenKeyStore(k.Scope, k.External.Store)
	if err != nil {
		return err
	}
	defer secret.Wipe(s.Secret)
	err = r.CallProxy(s, func(c *keystore.Client, call keystore.Call) error {
		call.KeyID, call.KeyARN = k.External.ID, k.ARN
		return do(c, call)
	})
	if keystore.FaultOf(err) == keystore.InvalidCiphertext {
		return keystore.Explain(err, kms.CodeInvalidCiphertext)
	}
	return keystore.Explain(err, kms.CodeKeyStoreFailed)
}
