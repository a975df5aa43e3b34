package service_test

import (
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// A change conflicts with changes to any record that its decision read, including records that it does not write, and
// is then decided again on the new state.
func TestConflictsWithWhatWasOnlyRead(t *testing.T) {
	disabled := func(body any) { body.(*kms.Account).Disabled = true }
	rows := []struct {
		name   string
		ref    func(ids catalog.IDs, key string, who servicetest.Credentials) fsm.Ref // nil means the key's policy
		change func(any)
		op     *kms.Operation
		code   kms.Code // result of the second decision
	}{
		{"account", func(ids catalog.IDs, _ string, _ servicetest.Credentials) fsm.Ref {
			return ids.Account(servicetest.AliceID)
		}, disabled, kms.OpCreateKey, kms.CodeUnauthenticated},
		{"account, of a key", func(ids catalog.IDs, _ string, _ servicetest.Credentials) fsm.Ref {
			return ids.Account(servicetest.AliceID)
		}, disabled, kms.OpDisableKey, kms.CodeUnauthenticated},
		{"identity", func(ids catalog.IDs, _ string, _ servicetest.Credentials) fsm.Ref {
			return ids.Identity(servicetest.AliceID, "")
		},
			func(body any) { body.(*kms.Identity).Disabled = true }, kms.OpCreateAlias, kms.CodeUnauthenticated},
		{"credential", func(ids catalog.IDs, _ string, who servicetest.Credentials) fsm.Ref {
			return ids.Credential(who.AccessKeyID)
		}, func(body any) { body.(*kms.Credential).Disabled = true }, kms.OpCreateKey, kms.CodeUnauthenticated},
		{"policy", nil, nil, kms.OpDisableKey, kms.CodeAccessDenied},
		{"policy, of an alias's key", nil, nil, kms.OpCreateAlias, kms.CodeAccessDenied},
		{"policy, of the key that is left", nil, nil, kms.OpDeleteAlias, kms.CodeAccessDenied},
		{"key, touched", func(ids catalog.IDs, key string, _ servicetest.Credentials) fsm.Ref {
			return ids.Key(servicetest.AliceScope, key)
		}, func(any) {}, kms.OpCreateAlias, ""},
		{"alias, touched", func(ids catalog.IDs, _ string, _ servicetest.Credentials) fsm.Ref {
			return ids.Alias(servicetest.AliceScope, "alias/a")
		}, func(any) {}, kms.OpUpdateAlias, ""},
	}
	for _, row := range rows {
		t.Run(row.name, func(t *testing.T) {
			w := newWorld(t, servicetest.Options{})
			key := w.CreateKey(w.Alice)
			_, err := w.Do(w.Alice, kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: "alias/a", TargetKeyID: key})
			servicetest.Want(t, "alias", err, "")
			var once sync.Once
			w.SetFaults(servicetest.Faults{BeforePropose: func(*fsm.Txn) {
				once.Do(func() {
					if row.ref == nil {
						w.SwapKeyPolicy(t, key)
						return
					}
					w.Touch(t, func(ids catalog.IDs) fsm.Ref { return row.ref(ids, key, w.Alice) }, row.change)
				})
			}})
			before := w.Counts().Proposals
			_, err = w.Do(w.Alice, row.op, servicetest.Requests(key, "alias/a", nil)[row.op])
			servicetest.Want(t, row.op.Name, err, row.code)
			proposals := w.Counts().Proposals - before
			if row.code == "" && proposals != 2 || row.code != "" && proposals != 1 {
				t.Errorf("%d proposals", proposals)
			}
		})
	}
}

// A change that names a key by alias applies to the key that the alias points to when the change is made.
func TestAliasMovesUnderAChange(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	first, second := w.CreateKey(w.Alice), w.CreateKey(w.Alice)
	_, err := w.Do(w.Alice, kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: "alias/a", TargetKeyID: first})
	servicetest.Want(t, "alias", err, "")
	var once sync.Once
	w.SetFaults(servicetest.Faults{BeforePropose: func(*fsm.Txn) {
		once.Do(func() {
			w.Touch(t, func(ids catalog.IDs) fsm.Ref { return ids.Alias(servicetest.AliceScope, "alias/a") },
				func(body any) { body.(*kms.Alias).KeyID = second })
		})
	}})
	answer, err := w.Do(w.Alice, kms.OpDisableKey, &kms.KeyRequest{KeyID: "alias/a"})
	servicetest.Want(t, "disable", err, "")
	if got := answer.(*kms.KeyAnswer).Key.KeyID; got != second {
		t.Errorf("disabled %s, the alias names %s", got, second)
	}
}

// Two writers both decide that an alias is free, and only one gets it. The first writer may have the lower revision,
// because it decided on an older view.
func TestTwoWriters(t *testing.T) {
	for _, lagging := range []bool{false, true} {
		w := newWorld(t, servicetest.Options{})
		key := w.CreateKey(w.Alice)
		first := w.Cluster.Node(servicetest.Options{})
		first.Lag(lagging)
		w.CreateKey(w.Alice)
		create := func(n *servicetest.Node) error {
			_, err := n.Do(w.Alice, kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: "alias/a", TargetKeyID: key})
			return err
		}
		var once sync.Once
		w.SetFaults(servicetest.Faults{BeforePropose: func(*fsm.Txn) {
			once.Do(func() {
				if err := create(first); err != nil {
					t.Error(err)
				}
			})
		}})
		servicetest.Want(t, "the second one", create(w.Node), kms.CodeAlreadyExists)
	}
}

// A limit holds even if several concurrent writers each saw room for one more.
func TestLimitUnderRace(t *testing.T) {
	w := newWorld(t, servicetest.Options{Limits: gate.Limits{MaxKeys: 2}})
	w.CreateKey(w.Alice)
	other := w.Cluster.Node(servicetest.Options{Limits: gate.Limits{MaxKeys: 2}})
	servicetest.Want(t, "catch up", other.CatchUp(t.Context()), "")
	var once sync.Once
	other.SetFaults(servicetest.Faults{BeforePropose: func(*fsm.Txn) { once.Do(func() { w.CreateKey(w.Alice) }) }})
	_, err := other.Do(w.Alice, kms.OpCreateKey, &kms.CreateKeyRequest{})
	servicetest.Want(t, "the third key", err, kms.CodeLimitExceeded)
}

// Concurrent key creations in one account do not conflict.
func TestConcurrentCreatesDoNotConflict(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	before := w.Counts().Proposals
	const writers, each = 8, 20
	var wg sync.WaitGroup
	for range writers {
		wg.Go(func() {
			for range each {
				if _, err := w.Do(w.Alice, kms.OpCreateKey, &kms.CreateKeyRequest{}); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	if n := w.Counts().Proposals - before; n != writers*each {
		t.Errorf("%d proposals for %d keys", n, writers*each)
	}
	if n := len(w.Keys(t, w.Alice)); n != writers*each {
		t.Errorf("%d keys", n)
	}
}

// One idempotency key makes one change, whatever happens in between. A retry gets its response from the records that
// the first request wrote.
func TestIdempotency(t *testing.T) {
	w := newWorld(t, servicetest.TwoRegions)
	key, other := w.CreateKey(w.Alice), w.CreateKey(w.Alice)
	do := func(n *servicetest.Node, who servicetest.Credentials, op *kms.Operation, id string, request any) (any, error) {
		call := servicetest.Call(who, op, request)
		call.IdempotencyKey = id
		result, err := n.Service.Do(t.Context(), call)
		if err != nil {
			return nil, err
		}
		return result.Answer, nil
	}
	second := w.Cluster.Node(servicetest.TwoRegions)
	regional, external := w.NewKey(t, w.Alice, servicetest.RegionalKey).KeyID,
		&servicetest.Subject{Name: w.NewKey(t, w.Alice, servicetest.ExternalKey).KeyID}
	servicetest.PrepareImport(t, w.World, w.Alice, external)
	grant := &servicetest.Subject{ID: other}
	servicetest.PrepareGrant(t, w.World, w.Alice, grant)
	leaving := &servicetest.Subject{ID: other}
	leaving.GrantID = w.Must(t, w.Alice, kms.OpCreateGrant,
		servicetest.GrantRequest(other)).(*kms.CreateGrantAnswer).GrantID
	w.Encrypt(t, w.Alice, other, "a use that the deletion tells of", nil)
	byOther := func() any { return &kms.KeyRequest{KeyID: other} }
	imported := func() any {
		return &kms.ImportKeyMaterialRequest{KeyID: external.Name, ImportToken: external.Token,
			EncryptedKeyMaterial: external.Wrapped, ExpirationModel: kms.MaterialDoesNotExpire}
	}
	type row struct {
		who     servicetest.Credentials
		op      *kms.Operation
		request func() any
		other   any // a different request
	}
	rows := []row{
		{w.Alice, kms.OpCreateKey, func() any {
			return &kms.CreateKeyRequest{Description: "x", Tags: map[string]string{"a": "1", "b": "2"}}
		}, &kms.CreateKeyRequest{Description: "x", Tags: map[string]string{"a": "1"}}},
		{w.Alice, kms.OpCreateAlias, func() any {
			return &kms.CreateAliasRequest{AliasName: "alias/a", TargetKeyID: key}
		},
			&kms.CreateAliasRequest{AliasName: "alias/a", TargetKeyID: other}},
		{w.Alice, kms.OpUpdateAlias, func() any {
			return &kms.UpdateAliasRequest{AliasName: "alias/a", TargetKeyID: other}
		},
			&kms.UpdateAliasRequest{AliasName: "alias/b", TargetKeyID: other}},
		{w.Alice, kms.OpDisableKey, func() any { return &kms.KeyRequest{KeyID: "alias/a"} },
			&kms.KeyRequest{KeyID: other}},
		{w.Alice, kms.OpEnableKey, func() any { return &kms.KeyRequest{KeyID: other} }, &kms.KeyRequest{KeyID: key}},
		{w.Alice, kms.OpDeleteAlias, func() any { return &kms.DeleteAliasRequest{AliasName: "alias/a"} },
			&kms.DeleteAliasRequest{AliasName: "alias/b"}},
		{w.Alice, kms.OpUpdateKeyDescription, func() any {
			return &kms.UpdateKeyDescriptionRequest{KeyID: other, Description: "d"}
		},
			&kms.UpdateKeyDescriptionRequest{KeyID: other, Description: "e"}},
		{w.Alice, kms.OpPutKeyPolicy, func() any {
			return &kms.PutKeyPolicyRequest{KeyID: other, Policy: servicetest.DefaultPolicy(servicetest.AliceID)}
		},
			&kms.PutKeyPolicyRequest{KeyID: key, Policy: servicetest.DefaultPolicy(servicetest.AliceID)}},
		{w.Alice, kms.OpTagResource, func() any {
			return &kms.TagResourceRequest{KeyID: other, Tags: map[string]string{"a": "b", "c": "d"}}
		},
			&kms.TagResourceRequest{KeyID: other, Tags: map[string]string{"a": "b"}}},
		{w.Alice, kms.OpUntagResource, func() any {
			return &kms.UntagResourceRequest{KeyID: other, TagKeys: []string{"a"}}
		},
			&kms.UntagResourceRequest{KeyID: other, TagKeys: []string{"c"}}},
		{w.Alice, kms.OpEnableKeyRotation, func() any {
			return &kms.EnableKeyRotationRequest{KeyID: other, RotationPeriodInDays: new(100)}
		},
			&kms.EnableKeyRotationRequest{KeyID: other, RotationPeriodInDays: new(101)}},
		{w.Alice, kms.OpDisableKeyRotation, byOther, &kms.KeyRequest{KeyID: key}},
		{w.Alice, kms.OpRotateKeyOnDemand, byOther, &kms.KeyRequest{KeyID: key}},
		{w.Alice, kms.OpCreateGrant, func() any { return servicetest.GrantRequest(other) },
			servicetest.GrantRequest(key)},
		{w.Alice, kms.OpRevokeGrant, func() any {
			return &kms.RevokeGrantRequest{KeyID: other, GrantID: grant.GrantID}
		},
			&kms.RevokeGrantRequest{KeyID: other, GrantID: leaving.GrantID}},
		{w.Alice, kms.OpRetireGrant, func() any {
			return &kms.RetireGrantRequest{KeyID: other, GrantID: leaving.GrantID}
		},
			&kms.RetireGrantRequest{KeyID: other, GrantID: grant.GrantID}},
		{w.Alice, kms.OpImportKeyMaterial, imported, &kms.ImportKeyMaterialRequest{KeyID: external.Name,
			ImportToken:          external.Token,
			EncryptedKeyMaterial: external.Wrapped, ExpirationModel: kms.MaterialDoesNotExpire,
			KeyMaterialDescription: "other"}},
		{w.Alice, kms.OpDeleteImportedKeyMaterial, func() any {
			return &kms.DeleteImportedKeyMaterialRequest{KeyID: external.Name}
		},
			&kms.DeleteImportedKeyMaterialRequest{KeyID: key}},
		{w.Alice, kms.OpReplicateKey, func() any {
			return &kms.ReplicateKeyRequest{KeyID: regional, ReplicaRegion: servicetest.SecondRegion}
		},
			&kms.ReplicateKeyRequest{KeyID: regional, ReplicaRegion: servicetest.SecondRegion, Description: "other"}},
		{w.Alice, kms.OpUpdatePrimaryRegion, func() any {
			return &kms.UpdatePrimaryRegionRequest{KeyID: regional, PrimaryRegion: servicetest.SecondRegion}
		},
			&kms.UpdatePrimaryRegionRequest{KeyID: regional, PrimaryRegion: servicetest.FirstRegion}},
		{w.Alice, kms.OpScheduleKeyDeletion, func() any {
			return &kms.ScheduleKeyDeletionRequest{KeyID: other, PendingWindowInDays: new(8)}
		},
			&kms.ScheduleKeyDeletionRequest{KeyID: other, PendingWindowInDays: new(9)}},
		{w.Alice, kms.OpCancelKeyDeletion, byOther, &kms.KeyRequest{KeyID: key}},
		{w.Root, kms.OpResetKeyPolicy, func() any {
			return &kms.ResetKeyPolicyRequest{KeyID: key, KeyShares: []kms.SensitiveString{w.KeyShare()}}
		}, &kms.ResetKeyPolicyRequest{KeyID: other, KeyShares: []kms.SensitiveString{w.KeyShare()}}},
		{w.Root, kms.OpCreateAccount, func() any { return &kms.CreateAccountRequest{Name: "n"} }, &kms.CreateAccountRequest{Name: "m"}},
		{w.Root, kms.OpDisableAccount, func() any { return &kms.AccountRequest{AccountID: servicetest.BobID} },
			&kms.AccountRequest{AccountID: servicetest.AliceID}},
		{w.Root, kms.OpPutSetting, func() any { return &kms.PutSettingRequest{Name: kms.SettingRevocationBound, Value: "5s"} },
			&kms.PutSettingRequest{Name: kms.SettingRevocationBound, Value: "6s"}},
	}
	for op, r := range servicetest.IdentityRequests() {
		if op.Mutates {
			s := w.NewSubject(t, w.Alice, op, "alias/"+op.Name)
			next := row{w.Alice, op, func() any { return r.Request(s) }, differing(r, s)}
			if op == kms.OpCreateAccountAlias { // This alias replaces the alias that another row is going to delete.
				rows = append(rows, next)
			} else {
				rows = append([]row{next}, rows...)
			}
		}
	}
	for op, r := range servicetest.ValidRequests {
		if op.Mutates && (op.Resource == kms.ResourceSecret || op.Resource == kms.ResourceMount) ||
			op.Mutates && strings.HasPrefix(op.Action, "kmip:") && slices.Contains(kms.Operations, op) ||
			slices.Contains(servicetest.StoreChanges, op) {
			s := w.NewSubject(t, w.Alice, op, "alias/"+op.Name)
			rows = append(rows, row{w.Alice, op, func() any { return r.Request(s) }, differing(r, s)})
		}
	}
	rows = append(rows,
		row{w.Root, kms.OpPutAuthMount, func() any { return &kms.PutAuthMountRequest{Path: "ci"} },
			&kms.PutAuthMountRequest{Path: "other"}},
		row{w.Root, kms.OpDeleteAuthMount, func() any { return &kms.AuthMountRequest{Path: "ci"} },
			&kms.AuthMountRequest{Path: "other"}})
	for _, op := range []*kms.Operation{kms.OpSuspendAccount, kms.OpResumeAccount} {
		rows = append(rows, row{w.Root, op, func() any { return &kms.AccountRequest{AccountID: servicetest.AliceID} },
			&kms.AccountRequest{AccountID: servicetest.BobID}})
	}
	rows = append(rows, row{w.Root, kms.OpEnableApprovals,
		func() any { return servicetest.EnableApprovalsRequest(w.KeyShare()) },
		servicetest.EnableApprovalsRequest("other")})
	for _, op := range []*kms.Operation{kms.OpApproveRequests, kms.OpRejectRequests, kms.OpDisableApprovals} {
		r := servicetest.ValidRequests[op]
		request := sync.OnceValue(func() any { return r.Request(w.NewSubject(t, w.Root, op, "alias/"+op.Name)) })
		rows = append(rows, row{w.Root, op, request, r.Request(&servicetest.Subject{})})
	}
	seen := map[*kms.Operation]bool{}
	for _, row := range rows {
		seen[row.op] = true
		first, err := do(w.Node, row.who, row.op, "id", row.request())
		servicetest.Want(t, row.op.Name, err, "")
		for _, n := range []*servicetest.Node{w.Node, second} {
			again, err := do(n, row.who, row.op, "id", row.request())
			servicetest.Want(t, row.op.Name+" again", err, "")
			if !reflect.DeepEqual(again, first) && !freshToken(again, first) {
				t.Errorf("%s: first %+v, again %+v", row.op.Name, first, again)
			}
		}
		_, err = do(w.Node, row.who, row.op, "id", row.other)
		servicetest.Want(t, row.op.Name+", another request", err, kms.CodeIdempotencyMismatch)
	}
	for _, op := range kms.Operations {
		if op.Mutates && !seen[op] && !slices.Contains(adminOps, op) && servicetest.ExpectedCode(op) == "" {
			t.Errorf("%s has no row", op.Name)
		}
	}
	// The same idempotency key from another principal counts as a different key.
	carol := w.CreateAccount("555555555555")
	_, err := do(w.Node, carol, kms.OpCreateKey, "id", &kms.CreateKeyRequest{})
	servicetest.Want(t, "another principal", err, "")
	if n := len(w.Keys(t, carol)); n != 1 {
		t.Errorf("%d keys", n)
	}
}

// differing returns a different request for the same operation, which refers to an object with another name.
func differing(r servicetest.ValidRequest, s *servicetest.Subject) any {
	other := *s
	other.Identity, other.Store = "other", "other"
	other.Object = "other"
	return r.Request(&other)
}

// freshToken reports whether two responses name the same grant with different tokens.
func freshToken(again, first any) bool {
	a, ok := again.(*kms.CreateGrantAnswer)
	return ok && a.GrantID == first.(*kms.CreateGrantAnswer).GrantID && a.GrantToken != first.(*kms.CreateGrantAnswer).GrantToken
}

// If the first request was applied but its response was lost, the retry succeeds. It does not fail because the alias
// exists, since the first request created that alias.
func TestRetryAfterUnknownOutcome(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key := w.CreateKey(w.Alice)
	call := servicetest.Call(w.Alice, kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: "alias/a",
		TargetKeyID: key})
	call.IdempotencyKey = "id"
	w.SetFaults(servicetest.Faults{AfterPropose: func(*fsm.Txn) error {
		return kms.Errorf(kms.CodeOutcomeUnknown, "The leader did not answer.")
	}})
	_, err := w.Service.Do(t.Context(), call)
	servicetest.Want(t, "first", err, kms.CodeOutcomeUnknown)
	w.SetFaults(servicetest.Faults{})
	n := w.LaggingNode(t)
	_, err = w.Do(w.Alice, kms.OpDeleteAlias, &kms.DeleteAliasRequest{AliasName: "alias/a"})
	servicetest.Want(t, "delete", err, "")
	for _, node := range []*servicetest.Node{w.Node, n} {
		result, err := node.Service.Do(t.Context(), call)
		servicetest.Want(t, "retry", err, "")
		if a := result.Answer.(*kms.AliasAnswer).Alias; a.AliasName != "alias/a" || a.TargetKeyID != key {
			t.Errorf("answered %+v", a)
		}
	}
	_, err = w.Do(w.Alice, kms.OpDescribeKey, &kms.DescribeKeyRequest{KeyID: "alias/a"})
	servicetest.Want(t, "the alias stays deleted", err, kms.CodeNotFound)
}

// A retry is authorized again, like any other access.
func TestRetryIsAuthorizedAgain(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key := w.CreateKey(w.Alice)
	call := servicetest.Call(w.Alice, kms.OpDisableKey, &kms.KeyRequest{KeyID: key})
	call.IdempotencyKey = "id"
	_, err := w.Service.Do(t.Context(), call)
	servicetest.Want(t, "first", err, "")
	w.SwapKeyPolicy(t, key)
	_, err = w.Service.Do(t.Context(), call)
	servicetest.Want(t, "retry after the policy changed", err, kms.CodeAccessDenied)
	_, err = w.Do(w.Root, kms.OpDisableAccount, &kms.AccountRequest{AccountID: servicetest.AliceID})
	servicetest.Want(t, "disable", err, "")
	_, err = w.Service.Do(t.Context(), call)
	servicetest.Want(t, "retry after the account was disabled", err, kms.CodeUnauthenticated)
}

// adminOps lists the changes that the cluster layer makes itself. Repeating them changes nothing more, so they ignore
// idempotency keys.
var adminOps = []*kms.Operation{kms.OpSeal, kms.OpAllowMember, kms.OpRemoveMember, kms.OpPromoteMember,
	kms.OpDemoteMember, kms.OpTransferLeadership, kms.OpSetSiteBound, kms.OpSwitchoverSite,
	kms.OpTakeLevel, kms.OpHoldLevel,
	kms.OpRejoinSite, kms.OpAcceptOpenItems, kms.OpDismissOpenItems,
	kms.OpMergeSnapshot, kms.OpStageSnapshot, kms.OpRestoreSnapshot, kms.OpRelease}
