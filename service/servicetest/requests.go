package servicetest

import (
	"cmp"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// Subject holds the objects that a valid request for an operation refers to.
type Subject struct {
	ID, Name                   string // the key's id, and the name by which the request refers to the key
	Alias                      string // the key's alias
	Ciphertext, Signature, MAC []byte // made from Message
	peerPublicKey              []byte // another party's public key on the key's curve
	Token, Wrapped             []byte // import token and wrapped material
	GrantID, grantToken        string

	account   string // the caller's account
	Identity  string // name for the user, group, role, policy or secret that the request refers to
	accessKey string // access key id of the user named Identity
	accessor  string // of a secret id of the role named Identity
	webToken  string
	Store     string // id of a key store
	Object    string // id of a KMIP object

	// Caller is who sends the request: the subject's owner, or for kms.KMIPOperations a client of the owner.
	Caller Credentials
	client Credentials

	share     kms.SensitiveString // a key share of the cluster
	approvals *ceremony.ApprovalsAnswer
}

// ValidRequest describes how to build a valid request for an operation.
type ValidRequest struct {
	key     *kms.CreateKeyRequest // the key that the operation acts on; nil means a symmetric key
	prepare func(t *testing.T, w *World, who Credentials, s *Subject)
	Request func(s *Subject) any
}

// These requests create keys of every kind except RSA, which takes too long to generate.
var (
	SymmetricKey = &kms.CreateKeyRequest{}
	SigningKey   = &kms.CreateKeyRequest{KeySpec: kms.ECCNISTP256, KeyUsage: kms.SignVerify}
	AgreementKey = &kms.CreateKeyRequest{KeySpec: kms.ECCNISTP256, KeyUsage: kms.KeyAgreement}
	MACKey       = &kms.CreateKeyRequest{KeySpec: kms.HMAC256, KeyUsage: kms.GenerateVerifyMac}
	KEMKey       = &kms.CreateKeyRequest{KeySpec: kms.MLKEM768, KeyUsage: kms.EncapsulateDecapsulate}
	ExternalKey  = &kms.CreateKeyRequest{Origin: kms.OriginExternal}
	RegionalKey  = &kms.CreateKeyRequest{MultiRegion: true}
)

// SignRequest returns a request that signs Message with the subject's key.
func SignRequest(s *Subject) any {
	return &kms.SignRequest{KeyID: s.Name, Message: []byte(Message), SigningAlgorithm: kms.ECDSASHA256}
}

// MACRequest returns a request for the MAC of Message under the subject's key.
func MACRequest(s *Subject) any {
	return &kms.GenerateMacRequest{KeyID: s.Name, Message: []byte(Message), MacAlgorithm: kms.HMACSHA256}
}

func bobRequest(*Subject) any { return &kms.AccountRequest{AccountID: BobID} }

func openItemsRequest(*Subject) any {
	return &ceremony.OpenItemsRequest{IDs: []string{"5d41402abc4b2a76"}}
}

func encapsulateRequest(s *Subject) any {
	return &kms.EncapsulateRequest{KeyID: s.Name, EncapsulationAlgorithm: kms.MLKEM}
}

// ParametersRequest returns a request for the parameters of an import into the subject's key.
func ParametersRequest(s *Subject) any {
	return &kms.GetParametersForImportRequest{KeyID: s.Name, WrappingAlgorithm: kms.WrapRSAESOAEPSHA256,
		WrappingKeySpec: kms.RSA2048}
}

// KeyRequest returns a request that only names the subject's key.
func KeyRequest(s *Subject) any { return &kms.KeyRequest{KeyID: s.Name} }

// ValidRequests describes a valid request for every operation of the service.
var ValidRequests = merge(kmipRequests, merge(approvalRequests, merge(keyRequests, IdentityRequests())))

// Operations lists the operations that ValidRequests must have.
var Operations = kms.OperationsWithAction(kms.APIREST | kms.APIKMIP)

func merge(a, b map[*kms.Operation]ValidRequest) map[*kms.Operation]ValidRequest {
	maps.Copy(b, a)
	return b
}

var keyRequests = map[*kms.Operation]ValidRequest{
	kms.OpCreateKey: {Request: func(*Subject) any {
		return &kms.CreateKeyRequest{Description: "d", Tags: map[string]string{"k": "v"}}
	}},
	kms.OpListKeys:             {Request: func(*Subject) any { return &kms.ListRequest{} }},
	kms.OpDescribeKey:          {Request: func(s *Subject) any { return &kms.DescribeKeyRequest{KeyID: s.Name} }},
	kms.OpGetKeyLastUsage:      {Request: KeyRequest},
	kms.OpGetKeyPolicy:         {Request: KeyRequest},
	kms.OpListKeyPolicies:      {Request: func(s *Subject) any { return &kms.KeyListRequest{KeyID: s.Name} }},
	kms.OpListResourceTags:     {Request: func(s *Subject) any { return &kms.KeyListRequest{KeyID: s.Name} }},
	kms.OpGetKeyRotationStatus: {Request: KeyRequest},
	kms.OpListKeyRotations:     {Request: func(s *Subject) any { return &kms.ListKeyRotationsRequest{KeyID: s.Name} }},
	kms.OpListGrants:           {Request: func(s *Subject) any { return &kms.ListGrantsRequest{KeyID: s.Name} }},

	kms.OpEnableKey:  {Request: KeyRequest},
	kms.OpDisableKey: {Request: KeyRequest},
	kms.OpScheduleKeyDeletion: {Request: func(s *Subject) any {
		return &kms.ScheduleKeyDeletionRequest{KeyID: s.Name, PendingWindowInDays: new(7)}
	}},
	kms.OpCancelKeyDeletion: {prepare: prepareDeletion, Request: KeyRequest},
	kms.OpUpdateKeyDescription: {Request: func(s *Subject) any {
		return &kms.UpdateKeyDescriptionRequest{KeyID: s.Name, Description: "new"}
	}},
	kms.OpPutKeyPolicy: {Request: func(s *Subject) any {
		return &kms.PutKeyPolicyRequest{KeyID: s.Name, Policy: DefaultPolicy(Operator)}
	}},
	kms.OpTagResource: {Request: func(s *Subject) any {
		return &kms.TagResourceRequest{KeyID: s.Name, Tags: map[string]string{"a": "b"}}
	}},
	kms.OpUntagResource: {Request: func(s *Subject) any {
		return &kms.UntagResourceRequest{KeyID: s.Name, TagKeys: []string{"a"}}
	}},

	kms.OpEnableKeyRotation:  {Request: func(s *Subject) any { return &kms.EnableKeyRotationRequest{KeyID: s.Name} }},
	kms.OpDisableKeyRotation: {Request: KeyRequest},
	kms.OpRotateKeyOnDemand:  {Request: KeyRequest},

	kms.OpGetParametersForImport: {key: ExternalKey, Request: ParametersRequest},
	kms.OpImportKeyMaterial: {key: ExternalKey, prepare: PrepareImport, Request: func(s *Subject) any {
		return &kms.ImportKeyMaterialRequest{KeyID: s.Name, ImportToken: s.Token, EncryptedKeyMaterial: s.Wrapped,
			ExpirationModel: kms.MaterialDoesNotExpire}
	}},
	kms.OpDeleteImportedKeyMaterial: {key: ExternalKey, Request: func(s *Subject) any {
		return &kms.DeleteImportedKeyMaterialRequest{KeyID: s.Name}
	}},
	kms.OpReplicateKey: {key: RegionalKey, Request: func(s *Subject) any {
		return &kms.ReplicateKeyRequest{KeyID: s.Name, ReplicaRegion: SecondRegion}
	}},
	kms.OpUpdatePrimaryRegion: {key: RegionalKey, prepare: PrepareReplica, Request: func(s *Subject) any {
		return &kms.UpdatePrimaryRegionRequest{KeyID: s.Name, PrimaryRegion: SecondRegion}
	}},

	kms.OpCreateGrant: {Request: func(s *Subject) any { return GrantRequest(s.Name) }},
	kms.OpRevokeGrant: {prepare: PrepareGrant, Request: func(s *Subject) any {
		return &kms.RevokeGrantRequest{KeyID: s.Name, GrantID: s.GrantID}
	}},
	kms.OpRetireGrant: {prepare: PrepareGrant, Request: func(s *Subject) any {
		return &kms.RetireGrantRequest{KeyID: s.Name, GrantID: s.GrantID}
	}},
	kms.OpGetResources: {Request: func(*Subject) any { return &kms.GetResourcesRequest{} }},
	kms.OpSearchKeys:   {Request: func(*Subject) any { return &kms.SearchKeysRequest{} }},
	kms.OpListRetirableGrants: {Request: func(*Subject) any {
		return &kms.ListRetirableGrantsRequest{RetiringPrincipal: "arn:aws:iam::" + AliceID + ":root"}
	}},

	kms.OpEncrypt: {Request: func(s *Subject) any {
		return &kms.EncryptRequest{KeyID: s.Name, Plaintext: []byte(Message)}
	}},
	kms.OpDecrypt: {prepare: prepareCiphertext, Request: func(s *Subject) any {
		return &kms.DecryptRequest{CiphertextBlob: s.Ciphertext}
	}},
	kms.OpReEncrypt: {prepare: prepareCiphertext, Request: func(s *Subject) any {
		return &kms.ReEncryptRequest{KeyID: s.Name, CiphertextBlob: s.Ciphertext}
	}},
	kms.OpGenerateDataKey: {Request: func(s *Subject) any {
		return &kms.GenerateDataKeyRequest{KeyID: s.Name, KeySpec: kms.DataKeyAES256}
	}},
	kms.OpGenerateDataKeyWithoutPlaintext: {Request: func(s *Subject) any {
		return &kms.GenerateDataKeyRequest{KeyID: s.Name, NumberOfBytes: new(24)}
	}},
	kms.OpGenerateDataKeyPair: {Request: func(s *Subject) any {
		return &kms.GenerateDataKeyPairRequest{KeyID: s.Name, KeyPairSpec: kms.ECCNISTP256}
	}},
	kms.OpGenerateDataKeyPairWithoutPlaintext: {Request: func(s *Subject) any {
		return &kms.GenerateDataKeyPairRequest{KeyID: s.Name, KeyPairSpec: kms.ECCNISTP384}
	}},
	kms.OpSign: {key: SigningKey, Request: SignRequest},
	kms.OpVerify: {key: SigningKey, prepare: prepareSignature, Request: func(s *Subject) any {
		return &kms.VerifyRequest{KeyID: s.Name, Message: []byte(Message), Signature: s.Signature,
			SigningAlgorithm: kms.ECDSASHA256}
	}},
	kms.OpGenerateMac: {key: MACKey, Request: MACRequest},
	kms.OpVerifyMac: {key: MACKey, prepare: prepareMAC, Request: func(s *Subject) any {
		return &kms.VerifyMacRequest{KeyID: s.Name, Message: []byte(Message), Mac: s.MAC, MacAlgorithm: kms.HMACSHA256}
	}},
	kms.OpGetPublicKey: {key: SigningKey, Request: func(s *Subject) any {
		return &kms.GetPublicKeyRequest{KeyID: s.Name}
	}},
	kms.OpDeriveSharedSecret: {key: AgreementKey, prepare: preparePeerKey, Request: func(s *Subject) any {
		return &kms.DeriveSharedSecretRequest{KeyID: s.Name, PublicKey: s.peerPublicKey,
			KeyAgreementAlgorithm: kms.ECDH}
	}},
	kms.OpEncapsulate: {key: KEMKey, Request: encapsulateRequest},
	kms.OpDecapsulate: {key: KEMKey, prepare: prepareEncapsulation, Request: func(s *Subject) any {
		return &kms.DecapsulateRequest{KeyID: s.Name, SharedSecretCiphertextBlob: s.Ciphertext,
			EncapsulationAlgorithm: kms.MLKEM}
	}},
	kms.OpGenerateRandom: {Request: func(*Subject) any { return &kms.GenerateRandomRequest{NumberOfBytes: new(16)} }},

	kms.OpCreateAlias: {Request: func(s *Subject) any {
		return &kms.CreateAliasRequest{AliasName: "alias/new", TargetKeyID: s.Name}
	}},
	kms.OpUpdateAlias: {Request: func(s *Subject) any {
		return &kms.UpdateAliasRequest{AliasName: s.Alias, TargetKeyID: s.Name}
	}},
	kms.OpDeleteAlias: {Request: func(s *Subject) any { return &kms.DeleteAliasRequest{AliasName: s.Alias} }},
	kms.OpListAliases: {Request: func(s *Subject) any { return &kms.ListAliasesRequest{KeyID: s.Name} }},

	kms.OpPutSecret: {Request: putSecret},
	kms.OpGetSecret: {prepare: prepareSecret, Request: func(s *Subject) any {
		return &kms.GetSecretRequest{Name: "kv/" + s.Identity}
	}},
	kms.OpListSecrets: {prepare: prepareSecret, Request: func(s *Subject) any {
		return &kms.ListSecretsRequest{KeyID: s.Name}
	}},
	kms.OpUpdateSecret: {prepare: prepareSecret, Request: func(s *Subject) any {
		return &kms.UpdateSecretRequest{Name: "kv/" + s.Identity, MaxVersions: new(3)}
	}},
	kms.OpImportSecret: {prepare: prepareManagedSecret, Request: func(s *Subject) any {
		return &kms.ImportSecretRequest{Name: "kv/imported/" + s.Identity, Versions: []kms.ImportedSecretVersion{
			{Version: 3, Value: []byte(`{"a":"` + Message + `"}`), CreatedAt: kms.Time(1e12)}}}
	}},
	kms.OpCreateMount:   {Request: createMount},
	kms.OpDescribeMount: {prepare: prepareMount, Request: mountRequest},
	kms.OpDeleteMount:   {prepare: prepareMount, Request: mountRequest},
	kms.OpListMounts:    {Request: func(*Subject) any { return &kms.ListMountsRequest{Limit: 9} }},
	kms.OpUpdateMount: {prepare: prepareMount, Request: func(s *Subject) any {
		return &kms.UpdateMountRequest{Path: "team/" + s.Identity, MaxVersions: new(3)}
	}},
	kms.OpDescribeSecret:         {prepare: prepareSecret, Request: secretRequest},
	kms.OpDestroySecret:          {prepare: prepareSecret, Request: secretRequest},
	kms.OpDeleteSecretVersions:   {prepare: prepareSecret, Request: secretVersionsRequest},
	kms.OpUndeleteSecretVersions: {prepare: prepareSecret, Request: secretVersionsRequest},
	kms.OpDestroySecretVersions:  {prepare: prepareSecret, Request: secretVersionsRequest},

	kms.OpCreateCustomKeyStore: {Request: func(s *Subject) any {
		return CreateStoreRequest(s.Identity)
	}},
	kms.OpUpdateCustomKeyStore:     {prepare: prepareStore, Request: updateStoreRequest},
	kms.OpDeleteCustomKeyStore:     {prepare: prepareDisconnectedStore, Request: storeRequest},
	kms.OpConnectCustomKeyStore:    {prepare: prepareDisconnectedStore, Request: storeRequest},
	kms.OpDisconnectCustomKeyStore: {prepare: prepareStore, Request: storeRequest},
	kms.OpDescribeCustomKeyStores:  {Request: func(*Subject) any { return &kms.DescribeCustomKeyStoresRequest{} }},

	kms.OpGetCallerIdentity: {Request: func(*Subject) any { return &kms.Empty{} }},
	kms.OpCreateAccount: {Request: func(*Subject) any {
		return &kms.CreateAccountRequest{AccountID: "333333333333", Name: "n"}
	}},
	kms.OpListAccounts:   {Request: func(*Subject) any { return &kms.ListRequest{} }},
	kms.OpDisableAccount: {Request: bobRequest},
	kms.OpSuspendAccount: {Request: bobRequest},
	kms.OpResumeAccount:  {Request: bobRequest},
	kms.OpPutAuthMount: {Request: func(*Subject) any {
		return &kms.PutAuthMountRequest{Path: "ci/jwt"}
	}},
	kms.OpListAuthMounts: {Request: func(*Subject) any { return &kms.Empty{} }},
	kms.OpDeleteAuthMount: {prepare: func(t *testing.T, w *World, who Credentials, s *Subject) {
		w.Must(t, w.Root, kms.OpPutAuthMount, &kms.PutAuthMountRequest{Path: "ci/jwt"})
	}, Request: func(*Subject) any { return &kms.AuthMountRequest{Path: "ci/jwt"} }},
	kms.OpGetSetting: {Request: func(*Subject) any {
		return &kms.SettingRequest{Name: kms.SettingRevocationBound}
	}},
	kms.OpPutSetting: {Request: func(*Subject) any {
		return &kms.PutSettingRequest{Name: kms.SettingRevocationBound, Value: "30s"}
	}},
	kms.OpLookupEvents:       {Request: func(s *Subject) any { return &kms.LookupEventsRequest{KeyID: s.Name} }},
	kms.OpGetAuditCheckpoint: {Request: func(*Subject) any { return &kms.Empty{} }},
	kms.OpReadMembers:        {Request: func(*Subject) any { return &kms.Empty{} }},
	kms.OpAllowMember:        {Request: func(*Subject) any { return &kms.AllowMemberRequest{Name: "node-9"} }},
	kms.OpRemoveMember:       {Request: func(*Subject) any { return &kms.RemoveMemberRequest{Name: "node-9"} }},
	kms.OpPromoteMember: {Request: func(*Subject) any {
		return &kms.MemberRequest{Name: "node-9"}
	}},
	kms.OpDemoteMember: {Request: func(*Subject) any {
		return &kms.MemberRequest{Name: "node-9"}
	}},
	kms.OpListSites: {Request: func(*Subject) any { return &kms.Empty{} }},
	kms.OpSetSiteBound: {Request: func(*Subject) any {
		return &kms.SetSiteBoundRequest{Site: "b", Bound: "3d"}
	}},
	kms.OpSwitchoverSite: {Request: func(*Subject) any {
		return &kms.SwitchoverSiteRequest{Site: "b"}
	}},
	kms.OpTransferLeadership: {Request: func(*Subject) any {
		return &kms.TransferLeadershipRequest{Name: "node-9"}
	}},
	kms.OpGetLevel:  {Request: func(*Subject) any { return &kms.Empty{} }},
	kms.OpTakeLevel: {Request: func(*Subject) any { return &kms.Empty{} }},
	kms.OpHoldLevel: {Request: func(*Subject) any { return &kms.HoldLevelRequest{} }},
	kms.OpRekey: {Request: func(*Subject) any {
		return &ceremony.RekeyRequest{Shares: 5, Threshold: 3, KeyShares: []kms.SensitiveString{"lockstep1qqq"}}
	}},
	kms.OpRekeyStatus:       {Request: func(*Subject) any { return &kms.Empty{} }},
	kms.OpDestructionStatus: {Request: func(*Subject) any { return &ceremony.DestructionStatusRequest{} }},
	kms.OpGetClusterStatus:  {Request: func(*Subject) any { return &kms.Empty{} }},
	kms.OpRekeyProve: {Request: func(*Subject) any {
		return &ceremony.KeySharesRequest{KeyShares: []kms.SensitiveString{"lockstep1qqq"}}
	}},
	kms.OpRekeyFinish: {Request: func(*Subject) any {
		return &ceremony.KeySharesRequest{KeyShares: []kms.SensitiveString{"lockstep1qqq"}}
	}},
	kms.OpGetAutoUnseal: {Request: func(*Subject) any { return &kms.Empty{} }},
	kms.OpAddAutoUnseal: {Request: func(*Subject) any {
		return &ceremony.AddAutoUnsealRequest{KeyShares: []kms.SensitiveString{"lockstep1qqq"}}
	}},
	kms.OpResetKeyPolicy: {
		prepare: func(_ *testing.T, w *World, _ Credentials, s *Subject) { s.share = w.KeyShare() },
		Request: func(s *Subject) any {
			share := cmp.Or(s.share, "lockstep1qqq")
			return &kms.ResetKeyPolicyRequest{KeyID: s.Alias, KeyShares: []kms.SensitiveString{share}}
		}},
	kms.OpListLockedKeys:   {Request: func(*Subject) any { return &kms.ListLockedKeysRequest{} }},
	kms.OpRemoveAutoUnseal: {Request: func(*Subject) any { return &ceremony.RemoveAutoUnsealRequest{Name: "file:a"} }},
	kms.OpRekeyCancel:      {Request: func(*Subject) any { return &kms.Empty{} }},
	kms.OpSaveSnapshot:     {Request: func(*Subject) any { return &ceremony.SaveSnapshotRequest{} }},
	kms.OpListOpenItems:    {Request: func(*Subject) any { return &ceremony.ListOpenItemsRequest{} }},
	kms.OpAcceptOpenItems:  {Request: openItemsRequest},
	kms.OpDismissOpenItems: {Request: openItemsRequest},
	kms.OpRejoinSite: {Request: func(*Subject) any {
		return &ceremony.RejoinSiteRequest{Site: "a", KeyShares: []kms.SensitiveString{"a key share"}}
	}},
	kms.OpMergeSnapshot: {Request: func(*Subject) any {
		return &ceremony.MergeSnapshotRequest{Stage: strings.Repeat("0a", 16), Parts: 1, Proof: []byte("proof"),
			KeyShares: []kms.SensitiveString{"share"}}
	}},
	kms.OpStageSnapshot: {Request: func(*Subject) any {
		return &ceremony.StageSnapshotRequest{Stage: strings.Repeat("0a", 16), Data: []byte("state")}
	}},
	kms.OpRestoreSnapshot: {Request: func(*Subject) any {
		return &ceremony.RestoreSnapshotRequest{Stage: strings.Repeat("0a", 16), Parts: 1, Proof: []byte("proof"), KeyShares: []kms.SensitiveString{"share"}}
	}},
	kms.OpRelease: {Request: func(*Subject) any { return &ceremony.ReleaseRequest{Destroy: true} }},
	kms.OpSeal:    {Request: func(*Subject) any { return &kms.SealRequest{} }},
}

// ExpectedCode returns the error code to expect for the operation's entry in ValidRequests, or "" if that request
// succeeds.
func ExpectedCode(op *kms.Operation) kms.Code {
	switch {
	case op == kms.OpRekey: // The request has no real key share.
		return kms.CodeInvalidShare
	case op == kms.OpAddAutoUnseal: // The node has no provider.
		return kms.CodeValidation
	case op == kms.OpRekeyProve, op == kms.OpRekeyFinish, op == kms.OpRekeyCancel, op == kms.OpRemoveAutoUnseal:
		// There is no pending rekey or auto-unseal key.
		return kms.CodeNotFound
	}
	return ""
}

// Requests returns a request for every operation. All requests refer to the same key, alias and ciphertext, so a
// request is not valid if its operation needs another kind of key.
func Requests(key, alias string, ciphertext []byte) map[*kms.Operation]any {
	all := map[*kms.Operation]any{}
	for op, r := range ValidRequests {
		all[op] = r.Request(&Subject{Name: key, Alias: alias, account: AliceID, Identity: "n",
			accessKey: "AKIAAAAAAAAAAAAAAAAA", webToken: "a.b.c", Ciphertext: ciphertext, Signature: []byte("s"),
			MAC: []byte("m"), peerPublicKey: []byte("p"),
			Token: []byte("t"), Wrapped: []byte("w"), GrantID: "g", Object: "o"})
	}
	return all
}

// NoValidRequest is the format string of the test failure for an operation that is missing from ValidRequests.
const NoValidRequest = "the tests have no request of %s: give it a row in servicetest.ValidRequests"

// NewSubject creates a key of the right kind for an operation, with an alias and everything else that the request
// needs.
func (w *World) NewSubject(t *testing.T, who Credentials, op *kms.Operation, alias string) *Subject {
	t.Helper()
	r, ok := ValidRequests[op]
	if !ok {
		t.Fatalf(NoValidRequest, op.Name)
	}
	q := r.key
	if q == nil {
		q = SymmetricKey
	}
	s := &Subject{Alias: alias, account: w.accountOf(who), Identity: strings.NewReplacer("alias/", "", "/",
		"-").Replace(alias)}
	s.ID = w.NewKey(t, who, q).KeyID
	s.Name = s.ID
	w.Must(t, who, kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: alias, TargetKeyID: s.ID})
	if r.prepare != nil {
		r.prepare(t, w, who, s)
	}
	s.Caller = who
	if slices.Contains(kms.KMIPOperations, op) {
		s.Caller = s.client
	}
	return s
}

// GrantRequest returns a request that lets Bob's account describe the key.
func GrantRequest(key string) *kms.CreateGrantRequest {
	return &kms.CreateGrantRequest{KeyID: key, GranteePrincipal: "arn:aws:iam::" + BobID + ":root",
		RetiringPrincipal: "arn:aws:iam::" + AliceID + ":root",
		Operations:        []kms.GrantOperation{"DescribeKey"}}
}

func prepareDeletion(t *testing.T, w *World, who Credentials, s *Subject) {
	w.Must(t, who, kms.OpScheduleKeyDeletion, &kms.ScheduleKeyDeletionRequest{KeyID: s.ID})
}

// PrepareReplica replicates the subject's key into the second region.
func PrepareReplica(t *testing.T, w *World, who Credentials, s *Subject) {
	w.Must(t, who, kms.OpReplicateKey, &kms.ReplicateKeyRequest{KeyID: s.ID, ReplicaRegion: SecondRegion})
}

// PrepareGrant creates a grant on the subject's key, and stores its id and token in the subject.
func PrepareGrant(t *testing.T, w *World, who Credentials, s *Subject) {
	a := w.Must(t, who, kms.OpCreateGrant, GrantRequest(s.ID)).(*kms.CreateGrantAnswer)
	s.GrantID, s.grantToken = a.GrantID, a.GrantToken
}

func prepareCiphertext(t *testing.T, w *World, who Credentials, s *Subject) {
	s.Ciphertext = w.Encrypt(t, who, s.ID, Message, nil)
}

func prepareSignature(t *testing.T, w *World, who Credentials, s *Subject) {
	s.Signature = w.Must(t, who, kms.OpSign, SignRequest(s)).(*kms.SignAnswer).Signature
}

func prepareMAC(t *testing.T, w *World, who Credentials, s *Subject) {
	s.MAC = w.Must(t, who, kms.OpGenerateMac, MACRequest(s)).(*kms.GenerateMacAnswer).Mac
}

func prepareEncapsulation(t *testing.T, w *World, who Credentials, s *Subject) {
	s.Ciphertext = w.Must(t, who, kms.OpEncapsulate,
		encapsulateRequest(s)).(*kms.EncapsulateAnswer).SharedSecretCiphertextBlob
}

func preparePeerKey(t *testing.T, w *World, who Credentials, s *Subject) {
	other := w.NewKey(t, who, AgreementKey).KeyID
	s.peerPublicKey = w.Must(t, who, kms.OpGetPublicKey,
		&kms.GetPublicKeyRequest{KeyID: other}).(*kms.GetPublicKeyAnswer).PublicKey
}

// PrepareImport gets an import token and wraps random symmetric material for it.
func PrepareImport(t *testing.T, w *World, who Credentials, s *Subject) {
	p := w.Must(t, who, kms.OpGetParametersForImport, ParametersRequest(s)).(*kms.GetParametersForImportAnswer)
	public, err := x509.ParsePKIXPublicKey(p.PublicKey)
	if err != nil {
		t.Fatal(err)
	}
	material := make([]byte, 32)
	rand.Read(material)
	s.Token = p.ImportToken
	s.Wrapped, err = rsa.EncryptOAEP(sha256.New(), rand.Reader, public.(*rsa.PublicKey), material, nil)
	if err != nil {
		t.Fatal(err)
	}
}

func putSecret(s *Subject) any {
	return &kms.PutSecretRequest{Name: "kv/" + s.Identity, KeyID: s.Name, Value: []byte(`{"a":"` + Message + `"}`)}
}

func secretRequest(s *Subject) any { return &kms.SecretRequest{Name: "kv/" + s.Identity} }

func secretVersionsRequest(s *Subject) any {
	return &kms.SecretVersionsRequest{Name: "kv/" + s.Identity, Versions: []int{1}}
}

func prepareSecret(t *testing.T, w *World, who Credentials, s *Subject) {
	w.Must(t, who, kms.OpPutSecret, putSecret(s))
}

// prepareManagedSecret writes a secret under the managed key, so that the key exists.
func prepareManagedSecret(t *testing.T, w *World, who Credentials, s *Subject) {
	w.Must(t, who, kms.OpPutSecret, PutSecretRequest("kv/"+s.Identity, "", 1))
}

func createMount(s *Subject) any {
	return &kms.CreateMountRequest{Path: "team/" + s.Identity, Type: kms.MountKV}
}

func mountRequest(s *Subject) any { return &kms.MountRequest{Path: "team/" + s.Identity} }

func prepareMount(t *testing.T, w *World, who Credentials, s *Subject) {
	w.Must(t, who, kms.OpCreateMount, createMount(s))
}
