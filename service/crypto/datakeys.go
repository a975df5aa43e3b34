package crypto

import (
	"crypto/rand"
	"reflect"

	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/keys"
	"github.com/lockstep-kms/lockstep/service/material"
	"github.com/lockstep-kms/lockstep/service/validate"
)

func dataKeyHandlers(all map[*kms.Operation]*gate.Handler) {
	all[kms.OpGenerateDataKey] = gate.Read(nil, dataKey, keys.Makes("kms:GenerateDataKey"), gate.RequestConditions(ofDataKey))
	all[kms.OpGenerateDataKeyWithoutPlaintext] = gate.Read(nil, dataKey, keys.Makes("kms:GenerateDataKeyWithoutPlaintext"), gate.RequestConditions(ofDataKey))
	all[kms.OpGenerateDataKeyPair] = gate.Read(nil, dataKeyPair, keys.Makes("kms:GenerateDataKeyPair"), gate.RequestConditions(ofDataKeyPair))
	all[kms.OpGenerateDataKeyPairWithoutPlaintext] = gate.Read(nil, dataKeyPair, keys.Makes("kms:GenerateDataKeyPairWithoutPlaintext"), gate.RequestConditions(ofDataKeyPair))
}

func ofDataKey(_ *gate.Facts, _ *kms.GenerateDataKeyRequest, name string) (policy.Values, bool) {
	return ofAlgorithm(name, "")
}

func ofDataKeyPair(_ *gate.Facts, q *kms.GenerateDataKeyPairRequest, name string) (policy.Values, bool) {
	if name == "kms:datakeypairspec" {
		return gate.One(string(q.KeyPairSpec))
	}
	return ofAlgorithm(name, "")
}

// takeDataKeySize takes the two members of which a request has one.
func takeDataKeySize(r *gate.Request, m *validate.Field, _ reflect.Value) error {
	q := r.Call.Request.(*kms.GenerateDataKeyRequest)
	r.Note(m.Name, kms.Printable(string(q.KeySpec)))
	if (q.KeySpec == "") == (q.NumberOfBytes == nil) {
		return errTwoSizes()
	}
	if q.NumberOfBytes == nil {
		return m.Shape.Refuse(m.Name, string(q.KeySpec))
	}
	r.NoteInt("numberOfBytes", *q.NumberOfBytes)
	return validate.Named("NumberOfBytes").Number("numberOfBytes", *q.NumberOfBytes)
}

func errTwoSizes() error {
	return kms.Errorf(kms.CodeValidation, "Please specify either number of bytes or key spec.")
}

// dataKeyLength returns how many bytes a request asks for.
func dataKeyLength(spec kms.DataKeySpec, bytes *int) int {
	if spec == kms.DataKeyAES128 {
		return 16
	}
	return gate.OrElse(bytes, 32)
}

func dataKey(r *gate.Request, q *kms.GenerateDataKeyRequest) (any, error) {
	k, err := r.UseKey(r.Key, r.Op.Action, q.EncryptionContext)
	if err == nil {
		err = ready(r, k)
	}
	if err != nil {
		return nil, err
	}
	plaintext := make([]byte, dataKeyLength(q.KeySpec, q.NumberOfBytes))
	rand.Read(plaintext) // never fails: the runtime ends the process first
	ciphertext, err := seal(r, k, kms.AlgorithmSymmetricDefault, q.EncryptionContext, plaintext)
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
	return &kms.GenerateDataKeyAnswer{Plaintext: plaintext, CiphertextBlob: ciphertext, KeyID: k.ARN, KeyMaterialID: k.Current().ID}, nil
}

func dataKeyPair(r *gate.Request, q *kms.GenerateDataKeyPairRequest) (any, error) {
	k, err := r.UseKey(r.Key, r.Op.Action, q.EncryptionContext)
	if err == nil {
		err = ready(r, k)
	}
	if err == nil {
		err = fits(k, kms.AlgorithmSymmetricDefault, q.EncryptionContext)
	}
	if err != nil {
		return nil, err
	}
	if q.DryRun {
		return nil, gate.OrDryRun(material.Served(q.KeyPairSpec))
	}
	pair, err := pair(r, q.KeyPairSpec)
	if err != nil {
		return nil, err
	}
	sealed, err := seal(r, k, kms.AlgorithmSymmetricDefault, q.EncryptionContext, pair.Private)
	if err != nil || r.Op == kms.OpGenerateDataKeyPairWithoutPlaintext {
		pair.Private.Wipe()
		pair.Private = nil
	}
	if err != nil {
		return nil, err
	}
	return &kms.GenerateDataKeyPairAnswer{PrivateKeyPlaintext: kms.Sensitive(pair.Private), PrivateKeyCiphertextBlob: sealed,
		PublicKey: pair.Public, KeyPairSpec: q.KeyPairSpec, KeyID: k.ARN, KeyMaterialID: k.Current().ID}, nil
}

// pair makes a key pair, a few at a time: RSA takes seconds of a core.
func pair(r *gate.Request, spec kms.KeySpec) (material.Pair, error) {
	leave, err := r.EnterHeavy(spec)
	if err != nil {
		return material.Pair{}, err
	}
	defer leave()
	return material.GeneratePair(spec)
}
