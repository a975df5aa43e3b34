package crypto

import (
	"cmp"
	"reflect"
	"slices"

	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/keys"
	"github.com/lockstep-kms/lockstep/service/material"
	"github.com/lockstep-kms/lockstep/service/validate"
)

func signHandlers(all map[*kms.Operation]*gate.Handler) {
	all[kms.OpSign] = gate.Read(nil, sign, gate.RequestConditions(signConditions))
	all[kms.OpVerify] = gate.Read(nil, verify, gate.RequestConditions(verifyConditions))
	all[kms.OpGenerateMac] = gate.Read(nil, generateMac,
		gate.ConditionKey("kms:macalgorithm", func(q *kms.GenerateMacRequest) string { return string(q.MacAlgorithm) }))
	all[kms.OpVerifyMac] = gate.Read(nil, verifyMac,
		gate.ConditionKey("kms:macalgorithm", func(q *kms.VerifyMacRequest) string { return string(q.MacAlgorithm) }))
	all[kms.OpGetPublicKey] = gate.Read(nil, getPublicKey)
	all[kms.OpDeriveSharedSecret] = gate.Read(nil, deriveSharedSecret,
		gate.ConditionKey("kms:keyagreementalgorithm", func(q *kms.DeriveSharedSecretRequest) string {
			return string(q.KeyAgreementAlgorithm)
		}))
	all[kms.OpEncapsulate] = gate.Read(nil, encapsulate)
	all[kms.OpDecapsulate] = gate.Read(nil, decapsulate)
}

// signConditions resolves the condition keys of a Sign request.
func signConditions(_ *gate.Facts, q *kms.SignRequest, name string) (policy.Values, bool) {
	return signingConditions(name, q.SigningAlgorithm, q.MessageType)
}

func verifyConditions(_ *gate.Facts, q *kms.VerifyRequest, name string) (policy.Values, bool) {
	return signingConditions(name, q.SigningAlgorithm, q.MessageType)
}

func signingConditions(name string, a kms.SigningAlgorithm, m kms.MessageType) (policy.Values, bool) {
	switch name {
	case "kms:signingalgorithm":
		return gate.One(string(a))
	case "kms:messagetype":
		return gate.One(string(messageTypeOrDefault(m)))
	}
	return policy.Values{}, false
}

func messageTypeOrDefault(t kms.MessageType) kms.MessageType { return cmp.Or(t, kms.MessageRaw) }

// usableKey returns the authorized, usable key of an operation that has one key and no encryption context.
func usableKey(r *gate.Request) (*catalog.Key, error) {
	k, err := r.UseKey(r.Key, r.Op.Action, nil)
	if err != nil {
		return nil, err
	}
	return k, checkUsable(r, k)
}

// withKeyMaterial passes the material of the request's key to the function do. The key must support the given
// algorithm. In a dry run, a successful result is wiped and the dry run error is returned.
func withKeyMaterial[A ~string](r *gate.Request, a A, has func(*kms.Spec) []A,
	do func(*catalog.Key, *material.Key) (any, error)) (any, error) {
	k, err := usableKey(r)
	if err != nil {
		return nil, err
	}
	if spec, known := k.Spec.Spec(); !known || !slices.Contains(has(spec), a) {
		return nil, errIncompatibleAlgorithm(a, k.Spec)
	}
	m, err := currentMaterial(r, k)
	if err != nil {
		return nil, err
	}
	answer, err := do(k, m)
	if err == nil && r.DryRun {
		gate.WipeAnswer(answer)
		err = gate.ErrDryRun()
	}
	if err != nil {
		return nil, err
	}
	return answer, nil
}

// These functions return the algorithms that a key spec supports for each usage.
func signingAlgorithms(s *kms.Spec) []kms.SigningAlgorithm             { return s.Signing }
func macAlgorithms(s *kms.Spec) []kms.MacAlgorithm                     { return s.Mac }
func agreementAlgorithms(s *kms.Spec) []kms.KeyAgreementAlgorithm      { return s.Agreement }
func encapsulationAlgorithms(s *kms.Spec) []kms.EncapsulationAlgorithm { return s.Encapsulation }

func parseMessageType(r *gate.Request, m *validate.Field, v reflect.Value) error {
	t := string(messageTypeOrDefault(kms.MessageType(v.String())))
	r.Note(m.Name, kms.Printable(t))
	return m.Shape.CheckText(m.Name, t)
}

func sign(r *gate.Request, q *kms.SignRequest) (any, error) {
	return withKeyMaterial(r, q.SigningAlgorithm, signingAlgorithms,
		func(k *catalog.Key, m *material.Key) (any, error) {
			signature, err := m.Sign(q.SigningAlgorithm, messageTypeOrDefault(q.MessageType), q.Message)
			if err == nil && q.SignatureFormat == kms.SignatureRaw {
				signature, err = material.RawSignature(k.Spec, signature)
			}
			return &kms.SignAnswer{KeyID: k.ARN, Signature: signature, SigningAlgorithm: q.SigningAlgorithm}, err
		})
}

func verify(r *gate.Request, q *kms.VerifyRequest) (any, error) {
	return withKeyMaterial(r, q.SigningAlgorithm, signingAlgorithms,
		func(k *catalog.Key, m *material.Key) (any, error) {
			signature := q.Signature
			if q.SignatureFormat == kms.SignatureRaw {
				signature = material.DERSignature(k.Spec, signature)
			}
			err := m.Verify(q.SigningAlgorithm, messageTypeOrDefault(q.MessageType), q.Message, signature)
			return &kms.VerifyAnswer{KeyID: k.ARN, SignatureValid: err == nil, SigningAlgorithm: q.SigningAlgorithm}, err
		})
}

func generateMac(r *gate.Request, q *kms.GenerateMacRequest) (any, error) {
	return withKeyMaterial(r, q.MacAlgorithm, macAlgorithms, func(k *catalog.Key, m *material.Key) (any, error) {
		mac, err := m.Mac(q.MacAlgorithm, q.Message)
		return &kms.GenerateMacAnswer{KeyID: k.ARN, Mac: mac, MacAlgorithm: q.MacAlgorithm}, err
	})
}

func verifyMac(r *gate.Request, q *kms.VerifyMacRequest) (any, error) {
	return withKeyMaterial(r, q.MacAlgorithm, macAlgorithms, func(k *catalog.Key, m *material.Key) (any, error) {
		err := m.VerifyMac(q.MacAlgorithm, q.Message, q.Mac)
		return &kms.VerifyMacAnswer{KeyID: k.ARN, MacValid: err == nil, MacAlgorithm: q.MacAlgorithm}, err
	})
}

func getPublicKey(r *gate.Request, _ *kms.GetPublicKeyRequest) (any, error) {
	k, err := usableKey(r)
	if err != nil {
		return nil, err
	}
	if spec, known := k.Spec.Spec(); !known || !spec.Asymmetric {
		return nil, kms.Errorf(kms.CodeUnsupported, "%s key spec is %s which is not valid for GetPublicKey.", k.ARN, k.Spec)
	}
	m, err := currentMaterial(r, k)
	if err != nil {
		return nil, err
	}
	public, err := m.PublicKey()
	if err != nil {
		return nil, err
	}
	jwk, err := publicJWK(k.Spec, k.Usage, public)
	if err != nil {
		return nil, err
	}
	d := keys.Metadata(r, &k.Key).Key
	return &kms.GetPublicKeyAnswer{KeyID: k.ARN, PublicKey: public, JWK: jwk, KeySpec: k.Spec, KeyUsage: k.Usage,
		EncryptionAlgorithms: d.EncryptionAlgorithms, SigningAlgorithms: d.SigningAlgorithms,
		KeyAgreementAlgorithms: d.KeyAgreementAlgorithms, EncapsulationAlgorithms: d.EncapsulationAlgorithms}, nil
}

func deriveSharedSecret(r *gate.Request, q *kms.DeriveSharedSecretRequest) (any, error) {
	return withKeyMaterial(r, q.KeyAgreementAlgorithm, agreementAlgorithms,
		func(k *catalog.Key, m *material.Key) (any, error) {
			shared, err := m.SharedSecret(q.PublicKey)
			return &kms.DeriveSharedSecretAnswer{KeyID: k.ARN, SharedSecret: shared, KeyAgreementAlgorithm: q.KeyAgreementAlgorithm, KeyOrigin: k.Origin}, err
		})
}

func encapsulate(r *gate.Request, q *kms.EncapsulateRequest) (any, error) {
	return withKeyMaterial(r, q.EncapsulationAlgorithm, encapsulationAlgorithms,
		func(k *catalog.Key, m *material.Key) (any, error) {
			shared, ciphertext, err := m.Encapsulate()
			return &kms.EncapsulateAnswer{KeyID: k.ARN, SharedSecret: shared, SharedSecretCiphertextBlob: ciphertext, EncapsulationAlgorithm: q.EncapsulationAlgorithm}, err
		})
}

func decapsulate(r *gate.Request, q *kms.DecapsulateRequest) (any, error) {
	return withKeyMaterial(r, q.EncapsulationAlgorithm, encapsulationAlgorithms,
		func(k *catalog.Key, m *material.Key) (any, error) {
			shared, err := m.Decapsulate(q.SharedSecretCiphertextBlob)
			return &kms.DecapsulateAnswer{KeyID: k.ARN, SharedSecret: shared, EncapsulationAlgorithm: q.EncapsulationAlgorithm}, err
		})
}
