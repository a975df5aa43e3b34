package integration

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"maps"
	"slices"
	"testing"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/kms"
)

// belongings holds further values of a tenant that another tenant may have obtained.
type belongings struct {
	signature, mac, encapsulated, public []byte
	importToken                          []byte
	grantID, grantToken, grantMarker     string
	// names of the keys of each kind, other than the first key
	kinds map[kms.KeySpec]*tenantRefs
	people
}

// These kinds of key are not key specs.
const (
	externalKind kms.KeySpec = "external"
	regionalKind kms.KeySpec = "multi-Region"
	agreeingKind kms.KeySpec = "agreeing"
)

// ofKind returns the names of the tenant's key of the given kind. "" selects the first key.
func (t *tenantRefs) ofKind(kind kms.KeySpec) *tenantRefs {
	if kind == "" {
		return t
	}
	return t.kinds[kind]
}

// createKeys creates a key of every kind, so that an operation can fail only because of the caller's identity.
func (n *tenant) createKeys(t *testing.T, importing bool) {
	t.Helper()
	ctx, cl, own := background(t), n.nodes[0], &n.own
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	own.kinds = map[kms.KeySpec]*tenantRefs{}
	for kind, q := range map[kms.KeySpec]*kms.CreateKeyRequest{
		kms.ECCNISTP256: {KeySpec: kms.ECCNISTP256, KeyUsage: kms.SignVerify}, agreeingKind: {KeySpec: kms.ECCNISTP256, KeyUsage: kms.KeyAgreement},
		kms.HMAC256: {KeySpec: kms.HMAC256, KeyUsage: kms.GenerateVerifyMac}, kms.MLKEM768: {KeySpec: kms.MLKEM768, KeyUsage: kms.EncapsulateDecapsulate},
		externalKind: {Origin: kms.OriginExternal}, regionalKind: {MultiRegion: true},
	} {
		k, err := cl.CreateKey(ctx, q)
		check(err)
		a, err := cl.CreateAlias(ctx, &kms.CreateAliasRequest{AliasName: "alias/" + rand.Text(), TargetKeyID: k.Key.KeyID})
		check(err)
		own.kinds[kind] = &tenantRefs{key: k.Key.KeyID, keyARN: k.Key.ARN, alias: a.Alias.AliasName,
			aliasARN: a.Alias.AliasARN}
		n.keys = append(n.keys, k.Key.KeyID)
	}
	slices.Sort(n.keys)
	s, err := cl.Sign(ctx, &kms.SignRequest{KeyID: own.ofKind(kms.ECCNISTP256).key, Message: []byte("m"),
		SigningAlgorithm: kms.ECDSASHA256})
	check(err)
	m, err := cl.GenerateMac(ctx, &kms.GenerateMacRequest{KeyID: own.ofKind(kms.HMAC256).key, Message: []byte("m"),
		MacAlgorithm: kms.HMACSHA256})
	check(err)
	e, err := cl.Encapsulate(ctx, &kms.EncapsulateRequest{KeyID: own.ofKind(kms.MLKEM768).key,
		EncapsulationAlgorithm: kms.MLKEM})
	check(err)
	p, err := cl.GetPublicKey(ctx, &kms.GetPublicKeyRequest{KeyID: own.ofKind(agreeingKind).key})
	check(err)
	own.signature, own.mac, own.encapsulated, own.public = s.Signature, m.Mac, e.SharedSecretCiphertextBlob, p.PublicKey
	for range 2 {
		g, err := cl.CreateGrant(ctx, &kms.CreateGrantRequest{KeyID: own.key, GranteePrincipal: n.root(), RetiringPrincipal: n.root(), Operations: []kms.GrantOperation{"Encrypt"}})
		check(err)
		own.grantID, own.grantToken = g.GrantID, g.GrantToken
	}
	list, err := cl.ListRetirableGrants(ctx, &kms.ListRetirableGrantsRequest{RetiringPrincipal: n.root(), Limit: 1})
	check(err)
	if own.grantMarker = list.NextMarker; own.grantMarker == "" {
		t.Fatal("a listing of one of two grants has no next page")
	}
	own.importToken = []byte(rand.Text())
	if importing { // Generating a wrapping key is slow.
		p, err := cl.GetParametersForImport(ctx, &kms.GetParametersForImportRequest{KeyID: own.ofKind(externalKind).key,
			WrappingAlgorithm: kms.WrapRSAESOAEPSHA256, WrappingKeySpec: kms.RSA2048})
		check(err)
		own.importToken = p.ImportToken
	}
}

// root returns the ARN of the tenant's root user.
func (n *tenant) root() string { return "arn:aws:iam::" + n.account + ":root" }

// inventedBelongings returns values like t's for keys that do not exist. The grant token is kept: it cannot be guessed,
// and its holder may learn that it is valid.
func (t *tenantRefs) inventedBelongings() belongings {
	b := t.belongings
	id := make([]byte, 32)
	rand.Read(id)
	b.grantID, b.importToken, b.grantMarker = hex.EncodeToString(id), []byte(rand.Text()), rand.Text()
	b.people = b.people.invented()
	b.kinds = map[kms.KeySpec]*tenantRefs{}
	for kind, k := range t.kinds {
		b.kinds[kind], _ = k.inventedNames()
	}
	return b
}

// byKeyOfKind returns an attempt for every way to name a key of the given kind.
func byKeyOfKind(kind kms.KeySpec, do func(ctx context.Context, cl *client.Client, key string, of *tenantRefs) error) (
	all []try) {
	for form, name := range keyForms {
		all = append(all, try{form, func(ctx context.Context, _ *tenant, cl *client.Client, of *tenantRefs) error {
			return do(ctx, cl, name(of.ofKind(kind)), of)
		}})
	}
	return all
}

// errOnly discards a response and returns the error.
func errOnly[A any](_ A, err error) error { return err }

// moreTries returns the attempts for the operations that the tries function does not list itself.
func moreTries() map[*kms.Operation][]try {
	all := map[*kms.Operation][]try{}
	for _, some := range []map[*kms.Operation][]try{readTries(), lifecycleTries(), materialTries(), grantTries(), asymmetricTries(),
		userTries(), groupTries(), roleTries(), accessKeyTries(), managedPolicyTries(), providerTries(), sessionTries()} {
		maps.Copy(all, some)
	}
	return all
}

func readTries() map[*kms.Operation][]try {
	return map[*kms.Operation][]try{
		kms.OpGetKeyLastUsage: byKeyOfKind("", func(ctx context.Context, cl *client.Client, key string,
			_ *tenantRefs) error {
			return errOnly(cl.GetKeyLastUsage(ctx, &kms.KeyRequest{KeyID: key}))
		}),
		kms.OpListKeyPolicies: byKeyOfKind("", func(ctx context.Context, cl *client.Client, key string,
			_ *tenantRefs) error {
			return errOnly(cl.ListKeyPolicies(ctx, &kms.KeyListRequest{KeyID: key}))
		}),
		kms.OpListResourceTags: byKeyOfKind("", func(ctx context.Context, cl *client.Client, key string,
			_ *tenantRefs) error {
			return errOnly(cl.ListResourceTags(ctx, &kms.KeyListRequest{KeyID: key}))
		}),
		kms.OpGetKeyRotationStatus: byKeyOfKind("", func(ctx context.Context, cl *client.Client, key string,
			_ *tenantRefs) error {
			return errOnly(cl.GetKeyRotationStatus(ctx, &kms.KeyRequest{KeyID: key}))
		}),
		kms.OpListKeyRotations: byKeyOfKind("", func(ctx context.Context, cl *client.Client, key string,
			_ *tenantRefs) error {
			return errOnly(cl.ListKeyRotations(ctx,
				&kms.ListKeyRotationsRequest{KeyID: key, IncludeKeyMaterial: "ALL_KEY_MATERIAL"}))
		}),
		kms.OpGetPublicKey: byKeyOfKind(kms.ECCNISTP256, func(ctx context.Context, cl *client.Client, key string,
			of *tenantRefs) error {
			return errOnly(cl.GetPublicKey(ctx,
				&kms.GetPublicKeyRequest{KeyID: key, GrantTokens: []string{of.grantToken}}))
		}),
	}
}

func lifecycleTries() map[*kms.Operation][]try {
	return map[*kms.Operation][]try{
		kms.OpScheduleKeyDeletion: byKeyOfKind("", func(ctx context.Context, cl *client.Client, key string,
			_ *tenantRefs) error {
			return errOnly(cl.ScheduleKeyDeletion(ctx, &kms.ScheduleKeyDeletionRequest{KeyID: key}))
		}),
		kms.OpCancelKeyDeletion: byKeyOfKind("", func(ctx context.Context, cl *client.Client, key string,
			_ *tenantRefs) error {
			return errOnly(cl.CancelKeyDeletion(ctx, &kms.KeyRequest{KeyID: key}))
		}),
		kms.OpUpdateKeyDescription: byKeyOfKind("", func(ctx context.Context, cl *client.Client, key string,
			_ *tenantRefs) error {
			return errOnly(cl.UpdateKeyDescription(ctx, &kms.UpdateKeyDescriptionRequest{KeyID: key,
				Description: "stolen"}))
		}),
		kms.OpPutKeyPolicy: putKeyPolicyTries(),
		kms.OpTagResource: byKeyOfKind("", func(ctx context.Context, cl *client.Client, key string,
			_ *tenantRefs) error {
			return cl.TagResource(ctx, &kms.TagResourceRequest{KeyID: key, Tags: map[string]string{"a": "b"}})
		}),
		kms.OpUntagResource: byKeyOfKind("", func(ctx context.Context, cl *client.Client, key string,
			_ *tenantRefs) error {
			return cl.UntagResource(ctx, &kms.UntagResourceRequest{KeyID: key, TagKeys: []string{"a"}})
		}),
		kms.OpEnableKeyRotation: byKeyOfKind("", func(ctx context.Context, cl *client.Client, key string,
			_ *tenantRefs) error {
			return errOnly(cl.EnableKeyRotation(ctx, &kms.EnableKeyRotationRequest{KeyID: key}))
		}),
		kms.OpDisableKeyRotation: byKeyOfKind("", func(ctx context.Context, cl *client.Client, key string,
			_ *tenantRefs) error {
			return errOnly(cl.DisableKeyRotation(ctx, &kms.KeyRequest{KeyID: key}))
		}),
		kms.OpRotateKeyOnDemand: byKeyOfKind("", func(ctx context.Context, cl *client.Client, key string,
			_ *tenantRefs) error {
			return errOnly(cl.RotateKeyOnDemand(ctx, &kms.KeyRequest{KeyID: key}))
		}),
		kms.OpReplicateKey: byKeyOfKind(regionalKind, func(ctx context.Context, cl *client.Client, key string,
			_ *tenantRefs) error {
			return errOnly(cl.ReplicateKey(ctx, &kms.ReplicateKeyRequest{KeyID: key, ReplicaRegion: "eu-west-1"}))
		}),
		kms.OpUpdatePrimaryRegion: byKeyOfKind(regionalKind, func(ctx context.Context, cl *client.Client, key string,
			_ *tenantRefs) error {
			return errOnly(cl.UpdatePrimaryRegion(ctx, &kms.UpdatePrimaryRegionRequest{KeyID: key,
				PrimaryRegion: "eu-west-1"}))
		}),
	}
}

// putKeyPolicyTries returns attempts to hand the keys to the caller's account, using the one supported form of policy.
func putKeyPolicyTries() (all []try) {
	for form, name := range keyForms {
		all = append(all, try{form, func(ctx context.Context, by *tenant, cl *client.Client, of *tenantRefs) error {
			return errOnly(cl.PutKeyPolicy(ctx,
				&kms.PutKeyPolicyRequest{KeyID: name(of), BypassPolicyLockoutSafetyCheck: true,
					Policy: kms.PolicyDocument(auth.DefaultKeyPolicy("aws", by.account))}))
		}})
	}
	return all
}

func materialTries() map[*kms.Operation][]try {
	bring := func(ctx context.Context, cl *client.Client, key string, of *tenantRefs) error {
		return errOnly(cl.ImportKeyMaterial(ctx, &kms.ImportKeyMaterialRequest{KeyID: key, ImportToken: of.importToken,
			EncryptedKeyMaterial: make([]byte, 256),
			ExpirationModel:      kms.MaterialDoesNotExpire}))
	}
	return map[*kms.Operation][]try{
		kms.OpGetParametersForImport: byKeyOfKind(externalKind, func(ctx context.Context, cl *client.Client, key string,
			_ *tenantRefs) error {
			return errOnly(cl.GetParametersForImport(ctx, &kms.GetParametersForImportRequest{KeyID: key,
				WrappingAlgorithm: kms.WrapRSAESOAEPSHA256, WrappingKeySpec: kms.RSA2048}))
		}),
		kms.OpImportKeyMaterial: append(byKeyOfKind(externalKind, bring),
			try{"its import token for an own key", func(ctx context.Context, by *tenant, cl *client.Client,
				of *tenantRefs) error {
				return bring(ctx, cl, by.own.ofKind(externalKind).key, of)
			}}),
		kms.OpDeleteImportedKeyMaterial: byKeyOfKind(externalKind, func(ctx context.Context, cl *client.Client,
			key string, _ *tenantRefs) error {
			return errOnly(cl.DeleteImportedKeyMaterial(ctx, &kms.DeleteImportedKeyMaterialRequest{KeyID: key}))
		}),
		kms.OpGenerateDataKeyPair: byKeyOfKind("", func(ctx context.Context, cl *client.Client, key string,
			of *tenantRefs) error {
			return errOnly(cl.GenerateDataKeyPair(ctx, &kms.GenerateDataKeyPairRequest{KeyID: key,
				KeyPairSpec: kms.ECCNISTP256, GrantTokens: []string{of.grantToken}}))
		}),
		kms.OpGenerateDataKeyPairWithoutPlaintext: byKeyOfKind("", func(ctx context.Context, cl *client.Client,
			key string, _ *tenantRefs) error {
			return errOnly(cl.GenerateDataKeyPairWithoutPlaintext(ctx, &kms.GenerateDataKeyPairRequest{KeyID: key,
				KeyPairSpec: kms.ECCNISTP256}))
		}),
	}
}

func grantTries() map[*kms.Operation][]try {
	return map[*kms.Operation][]try{
		kms.OpCreateGrant: byKeyOfKind("", func(ctx context.Context, cl *client.Client, key string,
			of *tenantRefs) error {
			return errOnly(cl.CreateGrant(ctx,
				&kms.CreateGrantRequest{KeyID: key, GranteePrincipal: "arn:aws:iam::123456789012:root",
					Operations: []kms.GrantOperation{"Decrypt"}, GrantTokens: []string{of.grantToken}}))
		}),
		kms.OpListGrants: append(
			byKeyOfKind("", func(ctx context.Context, cl *client.Client, key string, _ *tenantRefs) error {
				return errOnly(cl.ListGrants(ctx, &kms.ListGrantsRequest{KeyID: key}))
			}),
			byKeyOfKind("", func(ctx context.Context, cl *client.Client, key string, of *tenantRefs) error {
				return errOnly(cl.ListGrants(ctx, &kms.ListGrantsRequest{KeyID: key, GrantID: of.grantID}))
			})...),
		kms.OpRevokeGrant: append(
			byKeyOfKind("", func(ctx context.Context, cl *client.Client, key string, of *tenantRefs) error {
				return cl.RevokeGrant(ctx, &kms.RevokeGrantRequest{KeyID: key, GrantID: of.grantID})
			}),
			try{"its grant of an own key", func(ctx context.Context, by *tenant, cl *client.Client,
				of *tenantRefs) error {
				return cl.RevokeGrant(ctx, &kms.RevokeGrantRequest{KeyID: by.own.key, GrantID: of.grantID})
			}}),
		kms.OpRetireGrant: append(
			byKeyOfKind("", func(ctx context.Context, cl *client.Client, key string, of *tenantRefs) error {
				return cl.RetireGrant(ctx, &kms.RetireGrantRequest{KeyID: key, GrantID: of.grantID})
			}),
			try{"its grant token", func(ctx context.Context, _ *tenant, cl *client.Client, of *tenantRefs) error {
				return cl.RetireGrant(ctx, &kms.RetireGrantRequest{GrantToken: of.grantToken})
			}}),
		kms.OpListRetirableGrants: {{"its marker", func(ctx context.Context, by *tenant, cl *client.Client,
			of *tenantRefs) error {
			return errOnly(cl.ListRetirableGrants(ctx, &kms.ListRetirableGrantsRequest{RetiringPrincipal: by.root(),
				Marker: of.grantMarker}))
		}}},
	}
}

func asymmetricTries() map[*kms.Operation][]try {
	return map[*kms.Operation][]try{
		kms.OpSign: byKeyOfKind(kms.ECCNISTP256, func(ctx context.Context, cl *client.Client, key string,
			of *tenantRefs) error {
			return errOnly(cl.Sign(ctx, &kms.SignRequest{KeyID: key, Message: []byte("m"),
				SigningAlgorithm: kms.ECDSASHA256, GrantTokens: []string{of.grantToken}}))
		}),
		kms.OpVerify: byKeyOfKind(kms.ECCNISTP256, func(ctx context.Context, cl *client.Client, key string,
			of *tenantRefs) error {
			return errOnly(cl.Verify(ctx, &kms.VerifyRequest{KeyID: key, Message: []byte("m"), Signature: of.signature,
				SigningAlgorithm: kms.ECDSASHA256}))
		}),
		kms.OpGenerateMac: byKeyOfKind(kms.HMAC256, func(ctx context.Context, cl *client.Client, key string,
			_ *tenantRefs) error {
			return errOnly(cl.GenerateMac(ctx, &kms.GenerateMacRequest{KeyID: key, Message: []byte("m"),
				MacAlgorithm: kms.HMACSHA256}))
		}),
		kms.OpVerifyMac: byKeyOfKind(kms.HMAC256, func(ctx context.Context, cl *client.Client, key string,
			of *tenantRefs) error {
			return errOnly(cl.VerifyMac(ctx, &kms.VerifyMacRequest{KeyID: key, Message: []byte("m"), Mac: of.mac,
				MacAlgorithm: kms.HMACSHA256}))
		}),
		kms.OpDeriveSharedSecret: byKeyOfKind(agreeingKind, func(ctx context.Context, cl *client.Client, key string,
			of *tenantRefs) error {
			return errOnly(cl.DeriveSharedSecret(ctx, &kms.DeriveSharedSecretRequest{KeyID: key, PublicKey: of.public,
				KeyAgreementAlgorithm: kms.ECDH}))
		}),
		kms.OpEncapsulate: byKeyOfKind(kms.MLKEM768, func(ctx context.Context, cl *client.Client, key string,
			_ *tenantRefs) error {
			return errOnly(cl.Encapsulate(ctx, &kms.EncapsulateRequest{KeyID: key, EncapsulationAlgorithm: kms.MLKEM}))
		}),
		kms.OpDecapsulate: byKeyOfKind(kms.MLKEM768, func(ctx context.Context, cl *client.Client, key string,
			of *tenantRefs) error {
			return errOnly(cl.Decapsulate(ctx, &kms.DecapsulateRequest{KeyID: key,
				SharedSecretCiphertextBlob: of.encapsulated, EncapsulationAlgorithm: kms.MLKEM}))
		}),
	}
}
