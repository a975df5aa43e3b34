package service_test

import (
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// inStates gives the result of each operation on a key that is Enabled, Disabled, PendingDeletion,
// PendingReplicaDeletion or PendingImport, with one character per state:
//   - "+": the operation succeeds
//   - "d": the key is disabled
//   - "p": the key is pending (replica) deletion
//   - "n": the key is not pending deletion
//   - "i": the key is pending import
//   - "x": the key's origin is EXTERNAL
//   - "-": impossible, because such a key cannot be imported
var inStates = map[*kms.Operation]string{
	kms.OpDescribeKey: "+++++", kms.OpGetKeyLastUsage: "+++++", kms.OpGetKeyPolicy: "+++++", kms.OpListKeyPolicies: "+++++",
	kms.OpListResourceTags: "+++++", kms.OpWhoCan: "+++++", kms.OpGetKeyRotationStatus: "+++++", kms.OpListKeyRotations: "+++++", kms.OpListGrants: "+++++",
	kms.OpPutKeyPolicy: "+++++", kms.OpRevokeGrant: "+++++", kms.OpRetireGrant: "+++++", kms.OpDeleteAlias: "+++++", kms.OpListAliases: "+++++",
	kms.OpEnableKey: "++ppi", kms.OpDisableKey: "++ppi", kms.OpScheduleKeyDeletion: "++pp+", kms.OpCancelKeyDeletion: "nn++n",
	kms.OpUpdateKeyDescription: "++pp+", kms.OpTagResource: "++pp+", kms.OpUntagResource: "++pp+", kms.OpCreateAlias: "++pp+", kms.OpUpdateAlias: "++pp+",
	kms.OpEnableKeyRotation: "+dppx", kms.OpDisableKeyRotation: "+dppx", kms.OpRotateKeyOnDemand: "+dppi",
	kms.OpDeleteImportedKeyMaterial: "+++++", kms.OpReplicateKey: "+dppi", kms.OpUpdatePrimaryRegion: "+dppi",
	kms.OpCreateGrant: "+dppi", kms.OpEncrypt: "+dppi", kms.OpDecrypt: "+dppi", kms.OpReEncrypt: "+dppi",
	kms.OpGenerateDataKey: "+dppi", kms.OpGenerateDataKeyWithoutPlaintext: "+dppi", kms.OpGenerateDataKeyPair: "+dppi", kms.OpGenerateDataKeyPairWithoutPlaintext: "+dppi",
	kms.OpSign: "+dppi", kms.OpVerify: "+dppi", kms.OpGenerateMac: "+dppi", kms.OpVerifyMac: "+dppi", kms.OpGetPublicKey: "+dppi",
	kms.OpDeriveSharedSecret: "+dppi", kms.OpEncapsulate: "+dpp-", kms.OpDecapsulate: "+dpp-",
}

// TestEveryOperationInEveryState checks that every operation on a key succeeds, or fails with AWS KMS's message,
// according to the key's state.
func TestEveryOperationInEveryState(t *testing.T) {
	for _, op := range kms.Operations {
		row, acts := inStates[op]
		if imports := op == kms.OpGetParametersForImport || op == kms.OpImportKeyMaterial; imports || op.Resource != kms.ResourceKey && !acts {
			if op.Resource == kms.ResourceAlias {
				t.Errorf("%s has no row", op.Name)
			}
			continue // TestImportInEveryState covers these operations.
		}
		if !acts {
			t.Errorf("%s has no row", op.Name)
			continue
		}
		for i, state := range servicetest.ReachableStates {
			if row[i] == '-' {
				continue
			}
			t.Run(op.Name+"/"+string(state), func(t *testing.T) {
				w := newWorld(t, servicetest.TwoRegions)
				s := w.NewKeyInState(t, op, state)
				request := servicetest.ValidRequests[op].Request(s)
				switch q := request.(type) {
				case *kms.DecryptRequest:
					q.KeyID = s.Name
				case *kms.ReEncryptRequest: // This tests the key as the source. The destination is tested below.
					q.SourceKeyID, q.KeyID = s.Name, w.CreateKey(w.Alice)
				case *kms.PutKeyPolicyRequest:
					q.Policy = servicetest.DefaultPolicy(servicetest.AliceID)
				}
				w.checkInState(t, op, request, s, row[i], state)
				if op == kms.OpReEncrypt {
					other := w.CreateKey(w.Alice)
					q := &kms.ReEncryptRequest{KeyID: s.Name, CiphertextBlob: w.Encrypt(t, w.Alice, other,
						servicetest.Message, nil)}
					w.checkInState(t, op, q, s, row[i], state)
				}
			})
		}
	}
}

// checkInState calls an operation and compares the result with a cell of inStates.
func (w *world) checkInState(t *testing.T, op *kms.Operation, request any, s *servicetest.Subject, cell byte,
	state kms.KeyState) {
	t.Helper()
	arn := "arn:aws:kms:" + servicetest.FirstRegion + ":" + servicetest.AliceID + ":key/" + s.ID
	pending := " is pending deletion."
	if state == kms.StatePendingReplicaDeletion {
		pending = " is pending replica deletion."
	}
	refusal := map[byte]string{
		'd': "key_disabled: " + arn + " is disabled.",
		'p': "invalid_state: " + arn + pending,
		'n': "invalid_state: " + arn + " is not pending deletion.",
		'i': "invalid_state: " + arn + " is pending import.",
		'x': "unsupported_operation: " + arn + " origin is EXTERNAL which is not valid for this operation.",
	}[cell]
	before := w.State().Index()
	_, err := w.Do(w.Alice, op, request)
	if refusal == "" {
		servicetest.Want(t, "a key that is "+string(state), err, "")
		return
	}
	if err == nil || err.Error() != refusal {
		t.Errorf("refused with %v, want %s", err, refusal)
	}
	if w.State().Index() != before {
		t.Error("a refusal was written")
	}
}

// TestImportInEveryState checks the import operations, with a single wrapping key. Keys that are pending import,
// enabled or disabled accept material, and keys pending deletion do not.
func TestImportInEveryState(t *testing.T) {
	w := newWorld(t, servicetest.TwoRegions)
	// a key that is pending import, with an import token
	s := w.NewSubject(t, w.Alice, kms.OpImportKeyMaterial, "alias/a")
	state := func(want kms.KeyState) {
		t.Helper()
		if got := w.Must(t, w.Alice, kms.OpDescribeKey,
			&kms.DescribeKeyRequest{KeyID: s.Name}).(*kms.KeyAnswer).Key.KeyState; got != want {
			t.Fatalf("the key is %s, want %s", got, want)
		}
	}
	take := func() {
		t.Helper()
		w.Must(t, w.Alice, kms.OpImportKeyMaterial, servicetest.ValidRequests[kms.OpImportKeyMaterial].Request(s))
	}
	state(kms.StatePendingImport)
	take()
	state(kms.StateEnabled)
	take()
	state(kms.StateEnabled)
	w.Must(t, w.Alice, kms.OpDisableKey, servicetest.KeyRequest(s))
	take()
	w.Must(t, w.Alice, kms.OpGetParametersForImport, servicetest.ParametersRequest(s))
	state(kms.StateDisabled)
	ofAWS := &servicetest.Subject{ID: w.CreateKey(w.Alice)}
	ofAWS.Name = ofAWS.ID
	for _, leave := range []struct {
		state kms.KeyState
		text  string
	}{{kms.StatePendingDeletion, " is pending deletion."}, {kms.StatePendingReplicaDeletion, " is pending replica deletion."}} {
		w.Touch(t, func(ids catalog.IDs) fsm.Ref { return ids.Key(servicetest.AliceScope, s.ID) }, func(body any) {
			k := body.(*kms.Key)
			k.State, k.Deletion = leave.state, servicetest.Epoch+int64(1e12)
		})
		for _, op := range []*kms.Operation{kms.OpGetParametersForImport, kms.OpImportKeyMaterial} {
			_, err := w.Do(w.Alice, op, servicetest.ValidRequests[op].Request(s))
			servicetest.Want(t, op.Name, err, kms.CodeInvalidState)
			if !strings.HasSuffix(err.Error(), leave.text) {
				t.Errorf("%s: %v", op.Name, err)
			}
		}
	}
	for _, op := range []*kms.Operation{kms.OpGetParametersForImport, kms.OpImportKeyMaterial, kms.OpDeleteImportedKeyMaterial} {
		s := *s
		s.ID, s.Name = ofAWS.ID, ofAWS.ID
		_, err := w.Do(w.Alice, op, servicetest.ValidRequests[op].Request(&s))
		servicetest.Want(t, op.Name, err, kms.CodeUnsupported)
		if !strings.HasSuffix(err.Error(), " origin is AWS_KMS which is not valid for this operation.") {
			t.Errorf("%s: %v", op.Name, err)
		}
	}
}

// TestAliasesMoveBetweenKeysOfOneKind checks that an alias can be moved away from a key pending deletion, and moves
// only between keys of the same kind.
func TestAliasesMoveBetweenKeysOfOneKind(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	symmetric, signing, mac, agreement := w.NewKey(t, w.Alice, servicetest.SymmetricKey).KeyID,
		w.NewKey(t, w.Alice, servicetest.SigningKey).KeyID, w.NewKey(t, w.Alice, servicetest.MACKey).KeyID,
		w.NewKey(t, w.Alice, servicetest.AgreementKey).KeyID
	rsa := w.NewKey(t, w.Alice, &kms.CreateKeyRequest{KeySpec: kms.RSA2048, KeyUsage: kms.EncryptDecrypt}).KeyID
	p384 := w.NewKey(t, w.Alice, &kms.CreateKeyRequest{KeySpec: kms.ECCNISTP384, KeyUsage: kms.SignVerify}).KeyID
	for i, first := range []string{symmetric, signing, mac, agreement, rsa} {
		alias := "alias/" + string(rune('a'+i))
		w.Must(t, w.Alice, kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: alias, TargetKeyID: first})
		for _, second := range []string{symmetric, signing, mac, agreement, rsa} {
			_, err := w.Do(w.Alice, kms.OpUpdateAlias, &kms.UpdateAliasRequest{AliasName: alias, TargetKeyID: second})
			code := kms.CodeValidation
			if first == second {
				code = ""
			}
			servicetest.Want(t, "move", err, code)
		}
	}
	w.Must(t, w.Alice, kms.OpUpdateAlias, &kms.UpdateAliasRequest{AliasName: "alias/b", TargetKeyID: p384})
	w.Must(t, w.Alice, kms.OpScheduleKeyDeletion, &kms.ScheduleKeyDeletionRequest{KeyID: p384})
	_, err := w.Do(w.Alice, kms.OpUpdateAlias, &kms.UpdateAliasRequest{AliasName: "alias/b", TargetKeyID: p384})
	servicetest.Want(t, "to a key that is pending deletion", err, kms.CodeInvalidState)
	w.Must(t, w.Alice, kms.OpUpdateAlias, &kms.UpdateAliasRequest{AliasName: "alias/b", TargetKeyID: signing})

	// A managed key has only the alias that it was created for.
	managed := w.Must(t, w.Alice, kms.OpDescribeKey,
		&kms.DescribeKeyRequest{KeyID: "alias/aws/test"}).(*kms.KeyAnswer).Key.KeyID
	_, err = w.Do(w.Alice, kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: "alias/z", TargetKeyID: managed})
	servicetest.Want(t, "an alias of a managed key", err, kms.CodeAccessDenied)
	_, err = w.Do(w.Alice, kms.OpUpdateAlias, &kms.UpdateAliasRequest{AliasName: "alias/a", TargetKeyID: managed})
	servicetest.Want(t, "an alias that moves to a managed key", err, kms.CodeAccessDenied)
}
