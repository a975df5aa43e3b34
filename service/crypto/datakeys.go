package crypto

import (
	"crypto/rand"
	"reflect"

	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/keys"
	"github.com/lockstep-kms/lockstep/service/material"
	"github.com/lockstep-kms/lockstep/service/validate"
)

func dataKeyHandlers(all map[*kms.Operation]*gate.Handler) {
	all[kms.OpGenerateDataKey] = gate.Read(nil, generateDataKey, keys.CreatesManagedKey("kms:GenerateDataKey"),
		gate.RequestConditions(dataKeyConditions))
	all[kms.OpGenerateDataKeyWithoutPlaintext] = gate.Read(nil, generateDataKey,
		keys.CreatesManagedKey("kms:GenerateDataKeyWithoutPlaintext"), gate.RequestConditions(dataKeyConditions))
	all[kms.OpGenerateDataKeyPair] = gate.Read(nil, generateDataKeyPair,
		keys.CreatesManagedKey("kms:GenerateDataKeyPair"), gate.RequestConditions(dataKeyPairConditions))
	all[kms.OpGenerateDataKeyPairWithoutPlaintext] = gate.Read(nil, generateDataKeyPair,
		keys.CreatesManagedKey("kms:GenerateDataKeyPairWithoutPlaintext"),
		gate.RequestConditions(dataKeyPairConditions))
}

func dataKeyConditions(_ *gate.Facts, _ *kms.GenerateDataKeyRequest, name string) (policy.Values, bool) {
	return algorithmCondition(name, "")
}

func dataKeyPairConditions(_ *gate.Facts, q *kms.GenerateDataKeyPairRequest, name string) (policy.Values, bool) {
	if name == "kms:datakeypairspec" {
		return gate.One(string(q.KeyPairSpec))
	}
	return algorithmCondition(name, "")
}

// parseDataKeySize validates KeySpec and NumberOfBytes. A request must set exactly one of the two fields.
func parseDataKeySize(r *gate.Request, m *validate.Field, _ reflect.Value) error {
	q := r.Call.Request.(*kms.GenerateDataKeyRequest)
	r.Note(m.Name, kms.Printable(string(q.KeySpec)))
	if (q.KeySpec == "") == (q.NumberOfBytes == nil) {
		return errSpecOrSizeRequired()
	}
	if q.NumberOfBytes == nil {
		return m.Shape.CheckText(m.Name, string(q.KeySpec))
	}
	r.NoteInt("numberOfBytes", *q.NumberOfBytes)
	return validate.Named("NumberOfBytes").CheckNumber("numberOfBytes", *q.NumberOfBytes)
}

func errSpecOrSizeRequired() error {
	return kms.Errorf(kms.CodeValidation, "Please specify either number of bytes or key spec.")
}

// dataKeyLength returns the requested length of a data key in bytes.
func dataKeyLength(spec kms.DataKeySpec, bytes *int) int {
	if spec == kms.DataKeyAES128 {
		return 16
	}
	return gate.OrElse(bytes, 32)
}

func generateDataKey(r *gate.Request, q *kms.GenerateDataKeyRequest) (any, error) {
	k, err := r.UseKey(r.Key, r.Op.Action, q.EncryptionContext)
	if err == nil {
		err = checkUsable(r, k)
	}
	if err != nil {
		return nil, err
	}
	plaintext := make([]byte, dataKeyLength(q.KeySpec, q.NumberOfBytes))
	rand.Read(plaintext) // rand.Read never returns an error; it crashes the process instead.
	ciphertext, err := encryptWithKey(r, k, kms.AlgorithmSymmetricDefault, q.EncryptionContext, plaintext)
	if err == nil && q.DryRun {
		err = gate.ErrDryRun()
	}
	if err != nil || r.Op == kms.OpGenerateDataKeyWithoutPlaintext {
		secret.Wipe(plaintext)
		plaintext = nil
	}
	if err != nil {
		return nil, err
	}
	return &kms.GenerateDataKeyAnswer{Plaintext: plaintext, CiphertextBlob: ciphertext, KeyID: k.ARN,
		KeyMaterialID: k.Current().ID, KeyVersion: keyVersion(k, k.Current())}, nil
}

func generateDataKeyPair(r *gate.Request, q *kms.GenerateDataKeyPairRequest) (any, error) {
	k, err := r.UseKey(r.Key, r.Op.Action, q.EncryptionContext)
	if err == nil {
		err = checkUsable(r, k)
	}
	if err == nil {
		err = checkAlgorithm(k, kms.AlgorithmSymmetricDefault, q.EncryptionContext)
	}
	if err != nil {
		return nil, err
	}
	if k.External != nil { // AWS KMS refuses this too.
		return nil, catalog.ErrExternalKey(k)
	}
	if q.DryRun {
		return nil, gate.OrDryRun(material.CheckSupported(q.KeyPairSpec))
	}
	pair, err := r.GeneratePair(q.KeyPairSpec)
	if err != nil {
		return nil, err
	}
	sealed, err := encryptWithKey(r, k, kms.AlgorithmSymmetricDefault, q.EncryptionContext, pair.Private)
	if err != nil || r.Op == kms.OpGenerateDataKeyPairWithoutPlaintext {
		pair.Private.Wipe()
		pair.Private = nil
	}
	if err != nil {
		return nil, err
	}
	return &kms.GenerateDataKeyPairAnswer{PrivateKeyPlaintext: kms.Sensitive(pair.Private), PrivateKeyCiphertextBlob: sealed,
		PublicKey: pair.Public, KeyPairSpec: q.KeyPairSpec, KeyID: k.ARN, KeyMaterialID: k.Current().ID,
		KeyVersion: keyVersion(k, k.Current())}, nil
}
