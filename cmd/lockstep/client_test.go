package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/api/rest"
	"github.com/lockstep-kms/lockstep/api/status"
	"github.com/lockstep-kms/lockstep/api/sys"
	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/transport"
)

const (
	testKey = "0b2c6c1e-4f57-4f0e-9d3a-3e1d6b0a7c55"
	testARN = "arn:aws:kms:us-east-1:000000000000:key/" + testKey
)

// testEvent is an audit record.
const testEvent = `{"eventTime":"2026-01-02T03:04:05.678Z","eventID":"event-1","requestID":"request-1","eventName":"Decrypt","sourceIPAddress":"192.0.2.1","errorCode":"access_denied",` +
	`"userIdentity":{"type":"IAMUser","arn":"arn:aws:iam::000000000000:user/ann"},"resources":[{"ARN":"` + testARN + `"}],"additionalEventData":{"node":"node-0","seq":7}}`

var testTime = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

// node is a fake service and system node that returns canned responses and records its calls.
type node struct {
	mu       sync.Mutex
	calls    []*gate.Call // guarded by mu
	awaiting []string
	refuse   map[*kms.Operation]error
	answers  map[*kms.Operation]any   // if set, replaces the default response
	pages    map[*kms.Operation][]any // if set, returned in order instead of the default response

	sealed   bool
	need     int      // number of shares needed to unseal
	shares   []string // the submitted shares
	given    []string // the submitted shares, including refused duplicates
	init     *sys.InitRequest
	forming  []sys.Health // Health returns these first, in order.
	early    []error      // Init returns these errors first.
	canceled string
	members  *kms.MembersAnswer // if set, the response to ReadMembers
	level    *kms.LevelAnswer   // if set, part of the response to Health

	afterDemotion *kms.MembersAnswer // replaces members once a node is demoted
}

func (n *node) Do(_ context.Context, c *gate.Call) (*gate.Result, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.calls = append(n.calls, c)
	if err := n.refuse[c.Operation]; err != nil {
		return &gate.Result{}, err
	}
	answer := n.answers[c.Operation]
	if pages := n.pages[c.Operation]; len(pages) > 0 {
		answer, n.pages[c.Operation] = pages[0], pages[1:]
	}
	if answer == nil {
		answer = answers[c.Operation]
	}
	if answer == nil {
		answer = identityAnswers[c.Operation]
	}
	if c.Operation == kms.OpDemoteMember && n.afterDemotion != nil {
		n.members = n.afterDemotion
	}
	if c.Operation == kms.OpReadMembers && n.members != nil {
		answer = n.members
	}
	if c.Operation == kms.OpListKeys && c.Request.(*kms.ListRequest).Marker != "" {
		answer = &kms.ListKeysAnswer{Keys: []kms.KeyEntry{{KeyID: "second-page", ARN: "arn2"}}}
	}
	return &gate.Result{Answer: wipeable(answer), Epoch: 1, Index: 1, Awaiting: n.awaiting}, nil
}

// wipeable copies a response and its secrets, because the door wipes them.
func wipeable(answer any) any {
	from := reflect.Indirect(reflect.ValueOf(answer))
	if from.Kind() != reflect.Struct {
		return answer
	}
	to := reflect.New(from.Type())
	to.Elem().Set(from)
	for _, field := range to.Elem().Fields() {
		if field.Type() == reflect.TypeFor[kms.Sensitive]() {
			field.SetBytes(bytes.Clone(field.Bytes()))
		}
	}
	return to.Interface()
}

var (
	keyAnswer   = &kms.KeyAnswer{Key: kms.KeyMetadata{KeyID: testKey, ARN: testARN, KeyState: "Enabled", KeySpec: "SYMMETRIC_DEFAULT", CreatedAt: testTime}}
	aliasAnswer = &kms.AliasAnswer{Alias: kms.AliasEntry{AliasName: "alias/app", TargetKeyID: testKey}}
	lastUse     = kms.UseEntry{Operation: "Decrypt", At: testTime, PrincipalARN: "arn:aws:iam::000000000000:user/ann"}
	deletedOn   = testTime.AddDate(0, 0, 30)

	pendingAnswer = &kms.KeyAnswer{Key: kms.KeyMetadata{KeyID: testKey, ARN: testARN, KeyState: kms.StatePendingDeletion, KeySpec: "SYMMETRIC_DEFAULT",
		CreatedAt: testTime, DeletionDate: &deletedOn, LastUse: &lastUse, RecentCallers: []kms.UseEntry{lastUse}}}
	grantsAnswer = &kms.ListGrantsAnswer{Grants: []kms.GrantEntry{{GrantID: "grant-1", KeyID: testARN, GranteePrincipal: "arn:aws:iam::000000000000:user/ann",
		Operations: []kms.GrantOperation{"Decrypt", "Encrypt"}, CreationDate: testTime,
		Constraints: &kms.GrantConstraints{EncryptionContextSubset: map[string]string{"b": "2", "a": "1"}}}}}

	account = kms.AccountEntry{AccountID: "111122223333", Name: "shop", CreatedAt: testTime}
)

// answers holds the fake service's response to each operation.
var answers = map[*kms.Operation]any{
	kms.OpCreateKey: keyAnswer, kms.OpDescribeKey: keyAnswer, kms.OpEnableKey: keyAnswer, kms.OpDisableKey: keyAnswer,
	kms.OpListKeys:                        &kms.ListKeysAnswer{Keys: []kms.KeyEntry{{KeyID: testKey, ARN: testARN}}, NextMarker: "more"},
	kms.OpGetKeyPolicy:                    &kms.GetKeyPolicyAnswer{KeyID: testARN, PolicyName: "default", Policy: `{"Version":"2012-10-17"}`},
	kms.OpEncrypt:                         &kms.EncryptAnswer{CiphertextBlob: []byte("sealed"), KeyID: testARN},
	kms.OpDecrypt:                         &kms.DecryptAnswer{Plaintext: []byte("\x00plain\n"), KeyID: testARN},
	kms.OpReEncrypt:                       &kms.ReEncryptAnswer{CiphertextBlob: []byte("sealed again"), KeyID: testARN},
	kms.OpGenerateDataKey:                 &kms.GenerateDataKeyAnswer{Plaintext: []byte("data key"), CiphertextBlob: []byte("sealed"), KeyID: testARN},
	kms.OpGenerateDataKeyWithoutPlaintext: &kms.GenerateDataKeyAnswer{CiphertextBlob: []byte("sealed"), KeyID: testARN},
	kms.OpGenerateRandom:                  &kms.GenerateRandomAnswer{Plaintext: []byte("random")},
	kms.OpCreateAlias:                     aliasAnswer, kms.OpUpdateAlias: aliasAnswer, kms.OpDeleteAlias: &kms.Empty{},
	kms.OpCreateMount:          &testMount,
	kms.OpUpdateMount:          &testMount,
	kms.OpDescribeMount:        &testMount,
	kms.OpListMounts:           &kms.ListMountsAnswer{Mounts: []kms.MountAnswer{testMount}},
	kms.OpPutSecret:            &kms.PutSecretAnswer{Version: secretVersion, Destroyed: []int{1}},
	kms.OpGetSecret:            &kms.GetSecretAnswer{Value: []byte("{}"), Version: secretVersion},
	kms.OpListSecrets:          &kms.ListSecretsAnswer{Names: []string{"kv/a"}},
	kms.OpDescribeSecret:       &kms.SecretAnswer{Name: "kv/a", Versions: []kms.SecretVersionEntry{secretVersion}},
	kms.OpListAliases:          &kms.ListAliasesAnswer{Aliases: []kms.AliasEntry{aliasAnswer.Alias}},
	kms.OpCreateCustomKeyStore: &kms.CreateCustomKeyStoreAnswer{CustomKeyStoreID: "cks-1"},
	kms.OpUpdateCustomKeyStore: &kms.Empty{}, kms.OpDeleteCustomKeyStore: &kms.Empty{}, kms.OpConnectCustomKeyStore: &kms.Empty{}, kms.OpDisconnectCustomKeyStore: &kms.Empty{},
	kms.OpDescribeCustomKeyStores: &kms.DescribeCustomKeyStoresAnswer{CustomKeyStores: []kms.CustomKeyStoreEntry{{CustomKeyStoreID: "cks-1", CustomKeyStoreName: "hsm",
		CustomKeyStoreType: "AWS_CLOUDHSM", ConnectionState: "CONNECTED", CreationDate: testTime}}},
	kms.OpGetCallerIdentity:  &kms.CallerIdentityAnswer{Account: "000000000000", ARN: "arn:aws:iam::000000000000:root", UserID: "000000000000"},
	kms.OpCreateAccount:      &kms.CreateAccountAnswer{Account: account, AccessKeyID: "AKIATEST", SecretAccessKey: "the-secret"},
	kms.OpListAccounts:       &kms.ListAccountsAnswer{Accounts: []kms.AccountEntry{account}},
	kms.OpSuspendAccount:     &kms.AccountAnswer{Account: kms.AccountEntry{Suspended: true}},
	kms.OpResumeAccount:      &kms.AccountAnswer{},
	kms.OpDisableAccount:     &kms.AccountAnswer{Account: kms.AccountEntry{AccountID: "111122223333", Disabled: true}},
	kms.OpGetSetting:         &kms.SettingAnswer{Name: "revocation_bound", Value: "60s"},
	kms.OpPutAuthMount:       &kms.AuthMountAnswer{AuthMount: kms.AuthMountEntry{Path: "ci/jwt", DefaultRole: "build"}},
	kms.OpListAuthMounts:     &kms.ListAuthMountsAnswer{AuthMounts: []kms.AuthMountEntry{{Path: "ci/jwt"}}},
	kms.OpDeleteAuthMount:    &kms.Empty{},
	kms.OpPutSetting:         &kms.SettingAnswer{Name: "revocation_bound", Value: "30s"},
	kms.OpLookupEvents:       &kms.LookupEventsAnswer{Events: []json.RawMessage{json.RawMessage(testEvent)}},
	kms.OpGetAuditCheckpoint: &kms.AuditCheckpointAnswer{ClusterID: "00ff", Anchors: []kms.AuditAnchorEntry{{Node: "node-0", PublicKey: []byte("public"), Seq: 7, Hash: "aGFzaA", Time: testTime}}},
	kms.OpReadMembers:        &kms.MembersAnswer{Members: []kms.Member{{Name: "node-0", APIAddr: "http://127.0.0.1:8200", Voter: true, Healthy: true}}},
	kms.OpAllowMember:        &kms.Empty{}, kms.OpRemoveMember: &kms.Empty{}, kms.OpPromoteMember: &kms.Empty{}, kms.OpDemoteMember: &kms.Empty{},
	kms.OpTransferLeadership: &kms.TransferLeadershipAnswer{LeaderName: "node-1"},
	kms.OpListSites:          twoSites("a", false),
	kms.OpSetSiteBound:       twoSites("a", false),
	kms.OpSwitchoverSite:     twoSites("a", false),
	kms.OpGetLevel:           &kms.LevelAnswer{Taken: 1, Next: 2, Due: &testTime, Reason: "it is taken later", GoingBack: "every node can return"},
	kms.OpTakeLevel:          &kms.LevelAnswer{Taken: 2, GoingBack: "release 1 is refused"},
	kms.OpHoldLevel:          &kms.LevelAnswer{Taken: 1, Next: 2, Held: true, WaitingFor: []string{"node-1", "node-2"}, Reason: "held"},
	kms.OpRekey:              &ceremony.RekeyAnswer{RekeyID: "0a0b", Threshold: 2, Shares: []kms.SensitiveString{"new-one", "new-two"}},
	kms.OpRekeyStatus:        &ceremony.RekeyStatusAnswer{Threshold: 3, Shares: 5},
	kms.OpRekeyProve: &ceremony.RekeyStatusAnswer{Threshold: 3, Shares: 5, Pending: &ceremony.PendingRekey{RekeyID: "0a0b", CreatedAt: testTime, Threshold: 2, Shares: 3,
		Proven: []int{1}, Missing: []int{2, 3}}},
	kms.OpRekeyFinish:      &ceremony.RekeyFinishAnswer{RekeyID: "0a0b", Threshold: 2, Shares: 3, Missing: []int{3}, Missed: []string{"node-2"}},
	kms.OpRekeyCancel:      &kms.Empty{},
	kms.OpSearchKeys:       &kms.SearchKeysAnswer{Keys: []kms.FoundKey{{ARN: testARN, Aliases: []string{"alias/pay"}}}},
	kms.OpGetClusterStatus: &kms.ClusterStatusAnswer{Minutes: []kms.Minute{{Requests: 7, Refused: 1}, {Requests: 5, Failed: 2}}},
	kms.OpDestructionStatus: &ceremony.DestructionStatusAnswer{
		Keys: []ceremony.DeletedKey{{ARN: testARN, DeletedAt: testTime, Keyring: ceremony.KeyringReplaced, KeyringUntil: &testTime,
			Left: []ceremony.LeftCopy{{Node: "node-0", Copy: ceremony.CopyLog}, {Node: "node-0", Copy: ceremony.CopyBackups, Until: &testTime}}}},
		Nodes: []ceremony.NodeCopies{{Node: "node-0", Log: &testTime, Snapshots: &testTime, Backups: &testTime}, {Node: "node-1", Reason: "it is sealed"}}},
	kms.OpGetAutoUnseal:       &ceremony.AutoUnsealAnswer{Keys: []ceremony.AutoUnsealKey{{Name: "file:0a0b", CreatedAt: testTime}, {Name: "file:0c0d", CreatedAt: testTime, Void: true}}},
	kms.OpAddAutoUnseal:       &ceremony.AutoUnsealAnswer{Keys: []ceremony.AutoUnsealKey{{Name: "file:0a0b", CreatedAt: testTime}}},
	kms.OpResetKeyPolicy:      &kms.ResetKeyPolicyAnswer{KeyID: testARN, PreviousPolicy: `{"Statement": []}`},
	kms.OpListOpenItems:       &ceremony.ListOpenItemsAnswer{Items: testItems},
	kms.OpAcceptOpenItems:     &ceremony.OpenItemsAnswer{Closed: testItems[:1]},
	kms.OpDismissOpenItems:    &ceremony.OpenItemsAnswer{Closed: testItems[:1]},
	kms.OpListLockedKeys:      &kms.ListLockedKeysAnswer{},
	kms.OpRemoveAutoUnseal:    &ceremony.AutoUnsealAnswer{},
	kms.OpRelease:             &ceremony.ReleaseAnswer{Released: true},
	kms.OpSeal:                &kms.SealAnswer{Sealed: []string{"node-0", "node-1"}, Unreachable: []string{"node-2"}},
	kms.OpScheduleKeyDeletion: pendingAnswer, kms.OpCancelKeyDeletion: keyAnswer, kms.OpUpdateKeyDescription: keyAnswer,
	kms.OpRotateKeyOnDemand: keyAnswer, kms.OpUpdatePrimaryRegion: keyAnswer,
	kms.OpGetKeyLastUsage: &kms.KeyLastUsageAnswer{KeyID: testARN, KeyCreationDate: testTime, TrackingStartDate: testTime, LastUse: &lastUse,
		Operations: []kms.UseEntry{lastUse}, RecentCallers: []kms.UseEntry{lastUse}, SilentNodes: 1},
	kms.OpPutKeyPolicy:                        &kms.GetKeyPolicyAnswer{KeyID: testARN, PolicyName: "default", Policy: `{"Version":"new"}`},
	kms.OpListKeyPolicies:                     &kms.ListKeyPoliciesAnswer{PolicyNames: []string{"default"}},
	kms.OpListResourceTags:                    &kms.ListResourceTagsAnswer{Tags: []kms.Tag{{Key: "team", Value: "payments"}}},
	kms.OpGetResources:                        &kms.GetResourcesAnswer{ResourceTagMappingList: []kms.ResourceTagMapping{{ResourceARN: testARN, Tags: []kms.Tag{{Key: "stage", Value: "test"}, {Key: "team", Value: "payments"}}}}},
	kms.OpTagResource:                         &kms.Empty{},
	kms.OpUntagResource:                       &kms.Empty{},
	kms.OpEnableKeyRotation:                   &kms.KeyRotationStatusAnswer{KeyID: testARN, KeyRotationEnabled: true, RotationPeriodInDays: 90, NextRotationDate: &testTime},
	kms.OpDisableKeyRotation:                  &kms.KeyRotationStatusAnswer{KeyID: testARN},
	kms.OpGetKeyRotationStatus:                &kms.KeyRotationStatusAnswer{KeyID: testARN, KeyRotationEnabled: true, RotationPeriodInDays: 365, OnDemandRotations: 3},
	kms.OpListKeyRotations:                    &kms.ListKeyRotationsAnswer{Rotations: []kms.RotationEntry{{KeyID: testARN, KeyMaterialID: "0a0b", KeyMaterialState: "CURRENT", RotationDate: &testTime, RotationType: kms.RotationOnDemand}}},
	kms.OpImportKeyMaterial:                   &kms.KeyMaterialAnswer{KeyID: testARN, KeyMaterialID: "0c0d"},
	kms.OpReplicateKey:                        &kms.ReplicateKeyAnswer{Key: keyAnswer.Key, Policy: "{}"},
	kms.OpCreateGrant:                         &kms.CreateGrantAnswer{GrantID: "grant-1", GrantToken: "token-1"},
	kms.OpListGrants:                          grantsAnswer,
	kms.OpListRetirableGrants:                 grantsAnswer,
	kms.OpRetireGrant:                         &kms.Empty{},
	kms.OpRevokeGrant:                         &kms.Empty{},
	kms.OpGenerateDataKeyPair:                 &kms.GenerateDataKeyPairAnswer{PrivateKeyPlaintext: []byte("private"), PrivateKeyCiphertextBlob: []byte("sealed"), PublicKey: []byte("public"), KeyPairSpec: kms.RSA2048, KeyID: testARN},
	kms.OpSign:                                &kms.SignAnswer{KeyID: testARN, Signature: []byte("\x00signed\n"), SigningAlgorithm: kms.ECDSASHA256},
	kms.OpVerify:                              &kms.VerifyAnswer{KeyID: testARN, SignatureValid: true, SigningAlgorithm: kms.ECDSASHA256},
	kms.OpGenerateMac:                         &kms.GenerateMacAnswer{KeyID: testARN, Mac: []byte("\x00mac\n"), MacAlgorithm: kms.HMACSHA256},
	kms.OpVerifyMac:                           &kms.VerifyMacAnswer{KeyID: testARN, MacValid: true, MacAlgorithm: kms.HMACSHA256},
	kms.OpGetPublicKey:                        &kms.GetPublicKeyAnswer{KeyID: testARN, PublicKey: []byte("public"), KeySpec: kms.RSA2048, KeyUsage: kms.SignVerify},
	kms.OpDeriveSharedSecret:                  &kms.DeriveSharedSecretAnswer{KeyID: testARN, SharedSecret: []byte("shared")},
	kms.OpEncapsulate:                         &kms.EncapsulateAnswer{KeyID: testARN, SharedSecret: []byte("shared"), SharedSecretCiphertextBlob: []byte("sealed")},
	kms.OpDecapsulate:                         &kms.DecapsulateAnswer{KeyID: testARN, SharedSecret: []byte("shared")},
	kms.OpGetParametersForImport:              &kms.GetParametersForImportAnswer{KeyID: testARN, ImportToken: []byte("\x00token"), PublicKey: []byte("public"), ParametersValidTo: testTime},
	kms.OpDeleteImportedKeyMaterial:           &kms.KeyMaterialAnswer{KeyID: testARN, KeyMaterialID: "0e0f"},
	kms.OpGenerateDataKeyPairWithoutPlaintext: &kms.GenerateDataKeyPairAnswer{PrivateKeyCiphertextBlob: []byte("sealed"), PublicKey: []byte("public"), KeyPairSpec: kms.RSA2048, KeyID: testARN},
}

// Refuse records nothing.
func (n *node) Refuse(_ context.Context, _ sys.Caller, _ string, err error) error { return err }

func (n *node) Health() sys.Health {
	if len(n.forming) > 0 {
		h := n.forming[0]
		n.forming = n.forming[1:]
		return h
	}
	h := sys.Health{Initialized: true, Sealed: n.sealed, CanServeCrypto: !n.sealed, Name: "node-0", AppliedIndex: 77, FIPS: true}
	h.Level = n.level
	if n.sealed {
		h.Reason = "sealed"
	}
	return h
}

func (n *node) UnsealRecipients() (*wire.UnsealRecipientsAnswer, error) {
	return &wire.UnsealRecipientsAnswer{}, nil
}

func (n *node) SealStatus() sys.SealStatus {
	return sys.SealStatus{Initialized: true, Sealed: n.sealed, Threshold: n.need, Shares: 5, Progress: len(n.shares)}
}

func (n *node) Init(_ context.Context, _ sys.Caller, r *sys.InitRequest) (*sys.InitAnswer, error) {
	n.init = r
	if len(n.early) > 0 {
		err := n.early[0]
		n.early = n.early[1:]
		return nil, err
	}
	return &sys.InitAnswer{Shares: []kms.SensitiveString{"share-one", "share-two"}, AccessKeyID: "AKIATEST", SecretAccessKey: "the-secret"}, nil
}

func (n *node) Unseal(_ context.Context, _ sys.Caller, share string, _ bool, _ string) (*sys.UnsealAnswer, error) {
	if share == "wrong" {
		return nil, kms.Errorf(kms.CodeShareWrong, "The share is wrong.")
	}
	n.given = append(n.given, share)
	if n.sealed && slices.Contains(n.shares, share) {
		return nil, kms.Errorf(kms.CodeShareDuplicate, "The share was submitted.")
	}
	n.shares = append(n.shares, share)
	n.sealed = n.sealed && len(n.shares) < n.need
	return &sys.UnsealAnswer{SealStatus: n.SealStatus(), AttemptID: "attempt-1"}, nil
}

func (n *node) RootAccessKey(_ context.Context, _ sys.Caller, q *sys.RootAccessKeyRequest) (
	*sys.RootAccessKeyAnswer, error) {
	for _, s := range q.KeyShares {
		n.given = append(n.given, string(s))
	}
	return &sys.RootAccessKeyAnswer{AccessKeyID: "AKIANEW", SecretAccessKey: "new-secret"}, nil
}

func (n *node) StageFirst(context.Context, sys.Caller, *ceremony.StageSnapshotRequest) error {
	return nil
}

func (n *node) RestoreFirst(context.Context, sys.Caller, *ceremony.RestoreSnapshotRequest) (*ceremony.RestoreSnapshotAnswer, error) {
	return &ceremony.RestoreSnapshotAnswer{}, nil
}

func (n *node) CancelUnseal(_ context.Context, _ sys.Caller, attempt string) error {
	n.canceled, n.shares = attempt, nil
	return nil
}

func (n *node) SealedMembers(_ context.Context, _ sys.Caller, chain []*x509.Certificate) (*kms.MembersAnswer, error) {
	return &kms.MembersAnswer{Members: []kms.Member{{Name: "asked by " + chain[0].URIs[0].String()}}}, nil
}

func handler(n sys.Node, s rest.Service) http.Handler {
	d := door.New(door.Config{})
	r := d.Router()
	sys.New(sys.Config{Node: n, Door: d}).Mount(r)
	rest.New(rest.Config{Service: s, Door: d}).Mount(r)
	return d.Handler(r)
}

// serve starts a server for n and returns the environment for its clients.
func serve(t *testing.T, n *node) map[string]string {
	t.Helper()
	s := httptest.NewServer(handler(n, n))
	t.Cleanup(s.Close)
	return map[string]string{"LOCKSTEP_ADDR": s.URL, "LOCKSTEP_ACCESS_KEY_ID": "AKIATEST", "LOCKSTEP_SECRET_ACCESS_KEY": "the-secret"}
}

func TestListingsReadEveryPage(t *testing.T) {
	n := &node{}
	code, stdout, _ := lockstep(t, serve(t, n), "", "key", "list", "-o", "json")
	if code != 0 || !strings.Contains(stdout, testKey) || !strings.Contains(stdout, "second-page") || strings.Contains(stdout, "next_marker") || len(n.calls) != 2 {
		t.Errorf("%d %s", code, stdout)
	}
}

func TestWriteFlags(t *testing.T) {
	n := &node{awaiting: []string{"node-2"}}
	env := serve(t, n)
	code, stdout, stderr := lockstep(t, env, "", "key", "disable", "k", "--wait", "all", "--wait-timeout", "1s", "--idempotency-key", "once", "--region", "eu-west-1")
	if code != 1 || !strings.Contains(stderr, "node-2") || !strings.Contains(stdout, testKey) {
		t.Errorf("%d %q %q", code, stdout, stderr)
	}
	if c := n.calls[0]; c.Wait != gate.WaitAll || c.Timeout != time.Second || c.IdempotencyKey != "once" || c.Region != "eu-west-1" {
		t.Errorf("%+v", c)
	}
	n.awaiting = []string{}
	if code, _, stderr := lockstep(t, env, "", "key", "disable", "k", "--wait", "all", "--wait-timeout", "1s"); code != 1 || !strings.Contains(stderr, "unknown which") {
		t.Errorf("nobody knows who: %d %q", code, stderr)
	}
}

func TestKeyCreateWithAlias(t *testing.T) {
	n := &node{}
	code, stdout, _ := lockstep(t, serve(t, n), "", "key", "create", "--alias", "alias/app")
	if code != 0 || !strings.Contains(stdout, "ALIAS        alias/app") || len(n.calls) != 1 {
		t.Fatalf("%d %s", code, stdout)
	}
	if r := n.calls[0].Request.(*kms.CreateKeyRequest); r.AliasName != "alias/app" {
		t.Errorf("%+v", r)
	}
}

// TestKeyListShowsWhatIsKnown lists keys for callers with and without permission to describe them.
func TestKeyListShowsWhatIsKnown(t *testing.T) {
	n := &node{}
	env := serve(t, n)
	if code, stdout, _ := lockstep(t, env, "", "key", "list"); code != 0 || !strings.Contains(stdout, testKey+"  "+testARN+"  alias/app  Enabled  SYMMETRIC_DEFAULT  -\n") {
		t.Errorf("%d %s", code, stdout)
	}
	for _, why := range []*kms.Error{kms.Errorf(kms.CodeAccessDenied, "You may not."), kms.Errorf(kms.CodeThrottled, "Too many."), kms.Errorf(kms.CodeUnavailable, "It is damaged.")} {
		n.refuse = map[*kms.Operation]error{kms.OpDescribeKey: why, kms.OpListAliases: why}
		code, stdout, stderr := lockstep(t, env, "", "key", "list")
		if code != 0 || !strings.HasSuffix(stdout, testKey+"  "+testARN+"  -      -      -     -\nsecond-page                           arn2"+strings.Repeat(" ", len(testARN)-len("arn2"))+"  -      -      -     -\n") {
			t.Errorf("%s: %d %s", why.Code, code, stdout)
		}
		if !strings.HasPrefix(stderr, "Aliases are missing: "+why.Message) || !strings.Contains(stderr, "\nKeys without details (2): "+why.Message) || strings.Count(stderr, "\n") != 2 {
			t.Errorf("%s: it says %q", why.Code, stderr)
		}
	}
	n.refuse = map[*kms.Operation]error{kms.OpDescribeKey: kms.Errorf(kms.CodeNotFound, "It has gone.")}
	if code, stdout, stderr := lockstep(t, env, "", "key", "list"); code != 0 || stderr != "" || !strings.Contains(stdout, "alias/app  -      -     -\n") {
		t.Errorf("a key that has gone: %d %s %q", code, stdout, stderr)
	}
}

func TestKeyCreateWithPolicy(t *testing.T) {
	n := &node{}
	file := filepath.Join(t.TempDir(), "policy.json")
	if err := os.WriteFile(file, []byte(`{"Version":"2012-10-17"}`), 0o600); err != nil {
		t.Fatal(err)
	}
	if code, _, stderr := lockstep(t, serve(t, n), "", "key", "create", "--policy", file); code != 0 {
		t.Fatal(stderr)
	}
	if r := n.calls[0].Request.(*kms.CreateKeyRequest); r.Policy != `{"Version":"2012-10-17"}` {
		t.Errorf("%+v", r)
	}
}

func TestRefusalsAreOneLine(t *testing.T) {
	n := &node{refuse: map[*kms.Operation]error{kms.OpEncrypt: kms.Errorf(kms.CodeKeyDisabled, "%s is disabled.", testARN)}}
	code, stdout, stderr := lockstep(t, serve(t, n), "x", "encrypt", "k")
	if code != 1 || stdout != "" || !strings.HasPrefix(stderr, "lockstep: "+testARN+" is disabled. (key_disabled, request ") {
		t.Errorf("%d %q %q", code, stdout, stderr)
	}
}

func TestInit(t *testing.T) {
	n := &node{}
	env := serve(t, n)
	env["LOCKSTEP_INIT_TOKEN"] = "the-token"
	code, stdout, _ := lockstep(t, env, "", "operator", "init", "--shares", "2", "--threshold", "2", "--again")
	if code != 0 || n.init.Shares != 2 || n.init.Threshold != 2 || !n.init.Again || n.init.InitToken != "the-token" {
		t.Fatalf("%d %s", code, stdout)
	}
	for _, want := range []string{"SHARE 1            share-one\n", "SHARE 2            share-two\n", "ACCESS KEY ID      AKIATEST\n", "SECRET ACCESS KEY  the-secret\n", "shown once"} {
		if !strings.Contains(stdout, want) {
			t.Errorf("%q is not in %q", want, stdout)
		}
	}
	_, stdout, _ = lockstep(t, env, "", "operator", "init", "-o", "json")
	if !strings.Contains(stdout, `"share-one"`) || !strings.Contains(stdout, `"secret_access_key": "the-secret"`) {
		t.Errorf("as JSON: %s", stdout)
	}
}

// TestInitWaitsForTheCluster runs init against nodes that have just started: Docker accepts a connection and closes it,
// the node has found no peers, or there is no leader.
func TestInitWaitsForTheCluster(t *testing.T) {
	n := &node{
		forming: []sys.Health{{Warning: "1 of 3 nodes were found"}, {}, {LeaderName: "node-1"}, {LeaderName: "node-1"}},
		early:   []error{kms.Errorf(kms.CodeNoQuorum, "No leader took the change.")},
	}
	var closed atomic.Int32
	answers := handler(n, n)
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		if closed.Add(1) <= 2 {
			panic(http.ErrAbortHandler)
		}
		answers.ServeHTTP(w, q)
	}))
	t.Cleanup(s.Close)
	code, stdout, stderr := lockstep(t, map[string]string{"LOCKSTEP_ADDR": s.URL}, "", "operator", "init")
	if code != 0 || !strings.Contains(stdout, "share-one") {
		t.Fatalf("%d %s%s", code, stdout, stderr)
	}
	var said []string
	for line := range strings.Lines(stderr) {
		said = append(said, strings.TrimPrefix(line, "lockstep: waiting for the cluster to form: "))
	}
	if len(said) != 4 || !strings.Contains(said[0], "EOF") || said[1] != "1 of 3 nodes were found\n" || said[2] != "no leader is elected yet\n" || !strings.HasPrefix(said[3], "No leader took the change.") {
		t.Errorf("it says %q", said)
	}
}

// TestInitIsSentOnce drops the response to an init request. The request may have created the keys, so it must not be
// retried.
func TestInitIsSentOnce(t *testing.T) {
	n := &node{forming: []sys.Health{{LeaderName: "node-1"}}}
	var inits atomic.Int32
	answers := handler(n, n)
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		if q.Method == http.MethodPost {
			inits.Add(1)
			panic(http.ErrAbortHandler)
		}
		answers.ServeHTTP(w, q)
	}))
	t.Cleanup(s.Close)
	code, _, stderr := lockstep(t, map[string]string{"LOCKSTEP_ADDR": s.URL}, "", "operator", "init")
	if code != 1 || inits.Load() != 1 || !strings.Contains(stderr, "--again") {
		t.Errorf("%d after %d requests: %s", code, inits.Load(), stderr)
	}
}

func TestUnseal(t *testing.T) {
	n := &node{sealed: true, need: 3}
	env := serve(t, n)
	code, stdout, _ := lockstep(t, env, "", "operator", "unseal", "share-one")
	if code != 0 || !strings.Contains(stdout, "1 of 3 shares") || !strings.Contains(stdout, "ATTEMPT ID  attempt-1") {
		t.Errorf("%d %q", code, stdout)
	}
	if code, _, stderr := lockstep(t, env, "wrong\n", "operator", "unseal"); code != 1 || !strings.Contains(stderr, "share_wrong") || strings.Contains(stderr, `"wrong"`) {
		t.Errorf("%d %q", code, stderr)
	}
	code, stdout, _ = lockstep(t, env, "\n share-two \nshare-three\nshare-four\n", "operator", "unseal", "--cluster")
	if code != 0 || !strings.Contains(stdout, "unsealed") || !reflect.DeepEqual(n.shares, []string{"share-one", "share-two", "share-three", "share-four"}) {
		t.Errorf("%d %q %q", code, stdout, n.shares)
	}
}

// TestUnsealCluster checks that a full threshold of shares is submitted, whatever the state of the addressed node.
func TestUnsealCluster(t *testing.T) {
	sealed := &kms.MembersAnswer{Members: []kms.Member{{Name: "node-0"}, {Name: "node-2", Sealed: true}}}
	tests := map[string]struct {
		node  *node
		input string
		given string
		code  int
		out   string
	}{
		"unsealed":           {&node{need: 3}, "a b c d", "a b c", 0, "unsealed"},
		"has some":           {&node{sealed: true, need: 3, shares: []string{"a", "b"}}, "a b c d", "a b c", 0, "unsealed"},
		"has another":        {&node{sealed: true, need: 3, shares: []string{"x", "y"}}, "a b c d", "a b c", 0, "unsealed"},
		"one twice":          {&node{sealed: true, need: 3}, "a a b c", "a b c", 0, "unsealed"},
		"too few":            {&node{sealed: true, need: 3}, "a b", "a b", 0, "2 of 3"},
		"a duplicate":        {&node{sealed: true, need: 3, shares: []string{"a"}}, "a", "a", 1, ""},
		"a wrong one":        {&node{need: 3}, "a wrong c", "a", 1, ""},
		"others stay sealed": {&node{need: 2, members: sealed}, "a b", "a b", 0, "STILL SEALED  node-2"},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			code, stdout, stderr := lockstep(t, serve(t, tt.node), strings.ReplaceAll(tt.input, " ", "\n"), "operator", "unseal", "--cluster")
			if code != tt.code || strings.Join(tt.node.given, " ") != tt.given || !strings.Contains(stdout, tt.out) {
				t.Errorf("%d %q %q, given %q", code, stdout, stderr, tt.node.given)
			}
		})
	}
	n := &node{need: 2, members: sealed}
	nobody := map[string]string{"LOCKSTEP_ADDR": serve(t, n)["LOCKSTEP_ADDR"]}
	if code, stdout, _ := lockstep(t, nobody, "a\nb\n", "operator", "unseal", "--cluster"); code != 0 || strings.Contains(stdout, "STILL") || len(n.calls) != 0 {
		t.Errorf("without an identity: %d %q", code, stdout)
	}
}

func TestCancelUnseal(t *testing.T) {
	n := &node{sealed: true, need: 3, shares: []string{"x"}}
	code, stdout, _ := lockstep(t, serve(t, n), "", "operator", "cancel-unseal", "attempt-1")
	if code != 0 || n.canceled != "attempt-1" || !strings.Contains(stdout, "0 of 3 shares") {
		t.Errorf("%d %q", code, stdout)
	}
}

func TestSeal(t *testing.T) {
	n := &node{}
	code, stdout, stderr := lockstep(t, serve(t, n), "", "operator", "seal", "--cluster")
	if code != 1 || !strings.Contains(stdout, "node-0, node-1") || !strings.Contains(stderr, "node-2") || !n.calls[0].Request.(*kms.SealRequest).Cluster {
		t.Errorf("%d %q %q", code, stdout, stderr)
	}
}

func TestHealthAndStatus(t *testing.T) {
	serving, sealed := &node{}, &node{sealed: true, need: 3}
	a, b := serve(t, serving), serve(t, sealed)
	if code, stdout, _ := lockstep(t, a, "", "health"); code != 0 || !strings.Contains(stdout, "CRYPTO     yes") || !strings.Contains(stdout, "FIPS MODE  yes") {
		t.Errorf("%d %q", code, stdout)
	}
	if code, _, stderr := lockstep(t, b, "", "health"); code != 1 || !strings.Contains(stderr, "sealed") {
		t.Errorf("%d %q", code, stderr)
	}
	all := map[string]string{"LOCKSTEP_ADDR": a["LOCKSTEP_ADDR"] + ", " + b["LOCKSTEP_ADDR"] + ",http://127.0.0.1:1"}
	code, stdout, _ := lockstep(t, all, "", "operator", "status")
	if code != 0 || !strings.Contains(stdout, "sealed (0/3)") || !strings.Contains(stdout, "no answer") || strings.Count(stdout, "\n") != 4 {
		t.Errorf("%d %s", code, stdout)
	}
	code, stdout, _ = lockstep(t, all, "", "operator", "status", "-o", "json")
	var got struct {
		Nodes []status.Node `json:"nodes"`
	}
	if err := json.Unmarshal([]byte(stdout), &got); code != 0 || err != nil || len(got.Nodes) != 3 || got.Nodes[2].Error == "" || !got.Nodes[1].SealStatus.Sealed {
		t.Errorf("%d %s %v", code, stdout, err)
	}
}

// TestFailuresNameTheRemedy calls nodes that are down, are sealed, use an unknown CA or expect a different protocol.
func TestFailuresNameTheRemedy(t *testing.T) {
	sealed := serve(t, &node{refuse: map[*kms.Operation]error{kms.OpListKeys: kms.Errorf(kms.CodeSealed, "This node is sealed; unseal it.")}})["LOCKSTEP_ADDR"]
	plain := serve(t, &node{})["LOCKSTEP_ADDR"]
	secure := httptest.NewTLSServer(handler(&node{}, &node{}))
	secure.Config.ErrorLog = log.New(io.Discard, "", 0)
	t.Cleanup(secure.Close)
	ca := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: secure.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	port := secure.URL[strings.LastIndex(secure.URL, ":"):]
	other, err := transport.NewCA("other", transport.Validity{})
	if err != nil || other.Save(t.TempDir()) != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := other.Save(dir); err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		addr, ca string
		says     []string
	}{
		{"http://127.0.0.1:1," + sealed + ",http://127.0.0.1:2", "",
			[]string{"no node could serve the request; http://127.0.0.1:1: ",
				"connection refused; " + sealed + ": This node is sealed; unseal it.", "; http://127.0.0.1:2: "}},
		{secure.URL, "", []string{"set LOCKSTEP_CACERT to the PEM file of the CA"}},
		{secure.URL, filepath.Join(dir, transport.CACertFile), []string{"does not contain the CA of this certificate"}},
		{"https://localhost" + port, ca, []string{"use an address listed in the certificate"}},
		{strings.Replace(plain, "http:", "https:", 1), "", []string{"use http:// in LOCKSTEP_ADDR"}},
		{"http://127.0.0.1" + port, "", []string{"The server may require https://."}},
	} {
		code, _, stderr := lockstep(t, map[string]string{"LOCKSTEP_ADDR": tt.addr, "LOCKSTEP_CACERT": tt.ca, "LOCKSTEP_ACCESS_KEY_ID": "A"}, "", "key", "list")
		for _, says := range tt.says {
			if code != 1 || !strings.Contains(stderr, says) {
				t.Errorf("%s: %d %q, want %q", tt.addr, code, stderr, says)
			}
		}
	}
}

func TestTLSWithOurCertificates(t *testing.T) {
	dir := t.TempDir()
	for _, args := range []string{"cert ca", "cert server api --host 127.0.0.1", "cert operator alice"} {
		args := append(strings.Fields(args), "--out", dir)
		if args[1] != "ca" {
			args = append(args, "--ca", dir)
		}
		if code, _, stderr := lockstep(t, nil, "", args...); code != 0 {
			t.Fatal(stderr)
		}
	}
	pair, err := transport.LoadPair(filepath.Join(dir, "api.pem"), filepath.Join(dir, "api-key.pem"))
	if err != nil {
		t.Fatal(err)
	}
	pool, err := transport.LoadPool(filepath.Join(dir, "ca.pem"))
	if err != nil {
		t.Fatal(err)
	}
	s := httptest.NewUnstartedServer(handler(&node{sealed: true}, &node{}))
	s.TLS = &tls.Config{Certificates: []tls.Certificate{pair}, ClientCAs: pool, ClientAuth: tls.VerifyClientCertIfGiven}
	s.Config.ErrorLog = log.New(io.Discard, "", 0)
	s.StartTLS()
	defer s.Close()

	env := map[string]string{"LOCKSTEP_ADDR": s.URL}
	if code, _, stderr := lockstep(t, env, "", "operator", "status"); code != 1 ||
		!strings.Contains(stderr, "no node is responding") {
		t.Errorf("without the CA: %d %q", code, stderr)
	}
	env["LOCKSTEP_CACERT"] = filepath.Join(dir, "ca.pem")
	if code, _, stderr := lockstep(t, env, "", "operator", "status"); code != 0 {
		t.Errorf("with the CA: %d %q", code, stderr)
	}
	env["LOCKSTEP_CLIENT_CERT"], env["LOCKSTEP_CLIENT_KEY"] = filepath.Join(dir, "alice.pem"), filepath.Join(dir, "alice-key.pem")
	code, stdout, stderr := lockstep(t, env, "", "operator", "members")
	if code != 0 || !strings.Contains(stdout, "asked by lockstep://operator/alice") {
		t.Errorf("members of a sealed node: %d %q %q", code, stdout, stderr)
	}
}

// TestCertRenew renews files in place, either all or none, and creates a CA next to an existing CA.
func TestCertRenew(t *testing.T) {
	dir := t.TempDir()
	run := func(want int, args ...string) string {
		t.Helper()
		code, stdout, stderr := lockstep(t, nil, "", append([]string{"cert"}, args...)...)
		if code != want {
			t.Fatalf("%v: %d %s", args, code, stderr)
		}
		return stdout + stderr
	}
	ca, next, node := filepath.Join(dir, "ca"), filepath.Join(dir, "next"), filepath.Join(dir, "kms1.pem")
	run(0, "ca", "--out", ca)
	run(0, "node", "kms1", "--ca", ca, "--out", dir)
	before, err := os.ReadFile(node)
	if err != nil {
		t.Fatal(err)
	}
	run(1, "renew", node, filepath.Join(dir, "missing.pem"), "--ca", ca)
	run(1, "renew", node, filepath.Join(dir, "kms1-key.pem"), "--ca", ca)
	if now, err := os.ReadFile(node); err != nil || !bytes.Equal(now, before) {
		t.Error("a file was renewed though another cannot be")
	}
	key, err := os.ReadFile(filepath.Join(dir, "kms1-key.pem"))
	if err != nil {
		t.Fatal(err)
	}
	withKey := filepath.Join(dir, "both.pem")
	if err := os.WriteFile(withKey, append(bytes.Clone(before), key...), 0o600); err != nil {
		t.Fatal(err)
	}
	if said := run(1, "renew", withKey, "--ca", ca); !strings.Contains(said, "PRIVATE KEY") {
		t.Errorf("a file with its key: %s", said)
	}
	run(1, "ca", "--out", next, "--beside", dir)
	if _, err := os.Stat(next); err == nil {
		t.Error("a CA was made beside none")
	}
	run(0, "ca", "--out", next, "--beside", ca)
	if said := run(0, "renew", node, "--ca", next, "--days", "30"); !strings.Contains(said, time.Now().UTC().Add(30*24*time.Hour-time.Hour).Format(time.DateOnly)) {
		t.Errorf("renewed: %s", said)
	}
	if old, err := os.ReadFile(node + ".old"); err != nil || !bytes.Equal(old, before) {
		t.Error("the certificate before is not kept")
	}
	both, err := transport.LoadPool(filepath.Join(next, "both.pem"))
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range []string{node, node + ".old"} {
		pair, err := transport.LoadPair(file, filepath.Join(dir, "kms1-key.pem"))
		if err != nil {
			t.Fatal(err)
		}
		if err := transport.CheckNode("kms1", pair, both); err != nil {
			t.Errorf("%s beside both CAs: %v", file, err)
		}
	}
}

// TestReplace replaces a node with a node that is already serving. An unknown node name is reported, whether or not NEW
// exists.
func TestReplace(t *testing.T) {
	n := &node{members: &kms.MembersAnswer{Members: []kms.Member{{Name: "node-0", Voter: true, Healthy: true}, {Name: "node-1", Voter: true, Healthy: true}}}}
	env := serve(t, n)
	for _, next := range []string{"node-1", "node-2"} {
		code, stdout, stderr := lockstep(t, env, "", "operator", "replace", "nod-0", next)
		if code != 1 || stdout != "" || !strings.Contains(stderr, "there is no node called nod-0, so nothing was removed") {
			t.Errorf("a mistyped name, by %s: %d %q %q", next, code, stdout, stderr)
		}
	}
	if len(n.calls) != 2 { // Both calls only read the members.
		t.Errorf("a mistyped name led to %d calls", len(n.calls))
	}
	if code, stdout, stderr := lockstep(t, env, "", "operator", "replace", "node-0", "node-1"); code != 0 ||
		stdout != "node-1 has replaced node-0.\n" {
		t.Errorf("%d %q %q", code, stdout, stderr)
	}
	if r, ok := n.calls[len(n.calls)-1].Request.(*kms.RemoveMemberRequest); !ok || r.Name != "node-0" {
		t.Errorf("the last call is %+v", n.calls[len(n.calls)-1])
	}
}
