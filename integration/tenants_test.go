package integration

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/auth/oidc/oidctest"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/server/config"
)

// tenantRefs holds the names of a tenant's objects, as another tenant may have learned them.
type tenantRefs struct {
	key, keyARN, alias, aliasARN string
	ciphertext                   []byte
	keyMarker, aliasMarker       string // next_marker of a listing
	belongings
}

// keyForms are the ways to name a key.
var keyForms = map[string]func(*tenantRefs) string{
	"key id":    func(t *tenantRefs) string { return t.key },
	"key ARN":   func(t *tenantRefs) string { return t.keyARN },
	"alias":     func(t *tenantRefs) string { return t.alias },
	"alias ARN": func(t *tenantRefs) string { return t.aliasARN },
}

// tenant is an account with a client on each node.
type tenant struct {
	account string
	nodes   []*client.Client
	own     tenantRefs
	keys    []string // of the account, sorted
}

func newTenant(t *testing.T, c *testcluster.Cluster, name string) *tenant {
	t.Helper()
	ctx := background(t)
	a, err := c.Client().CreateAccount(ctx, &kms.CreateAccountRequest{Name: name})
	if err != nil {
		t.Fatal(err)
	}
	n := &tenant{account: a.Account.AccountID}
	n.own.rootKey = a.AccessKeyID
	for _, node := range c.Nodes {
		n.nodes = append(n.nodes, c.NewClient(a.AccessKeyID, string(a.SecretAccessKey), node))
	}
	cl := n.nodes[0]
	for range 3 {
		n.keys = append(n.keys, createKey(t, cl, "of "+name))
	}
	slices.Sort(n.keys)
	n.own.key, n.own.alias = n.keys[0], "alias/"+name+"/only-here"
	key, err := cl.DescribeKey(ctx, &kms.DescribeKeyRequest{KeyID: n.own.key})
	if err != nil {
		t.Fatal(err)
	}
	n.own.keyARN = key.Key.ARN
	for _, alias := range []string{n.own.alias, "alias/" + name + "/second"} {
		a, err := cl.CreateAlias(ctx, &kms.CreateAliasRequest{AliasName: alias, TargetKeyID: n.own.key})
		if err != nil {
			t.Fatal(err)
		}
		if alias == n.own.alias {
			n.own.aliasARN = a.Alias.AliasARN
		}
	}
	e, err := cl.Encrypt(ctx, &kms.EncryptRequest{KeyID: n.own.key, Plaintext: []byte("of " + name)})
	if err != nil {
		t.Fatal(err)
	}
	n.own.ciphertext = e.CiphertextBlob
	keys, err := cl.ListKeys(ctx, &kms.ListRequest{Limit: 1})
	if err != nil {
		t.Fatal(err)
	}
	aliases, err := cl.ListAliases(ctx, &kms.ListAliasesRequest{Limit: 1})
	if err != nil {
		t.Fatal(err)
	}
	if n.own.keyMarker, n.own.aliasMarker = keys.NextMarker, aliases.NextMarker; n.own.keyMarker == "" || n.own.aliasMarker == "" {
		t.Fatal("a listing of one entry has no next page")
	}
	return n
}

// invented returns references like t's to objects that do not exist.
func (t *tenantRefs) invented() *tenantRefs {
	n, raw := t.inventedNames()
	n.ciphertext = bytes.Clone(t.ciphertext)
	real, _ := kms.KeyIDBytes(t.key)
	copy(n.ciphertext[bytes.Index(n.ciphertext, real[:]):], raw[:])
	n.keyMarker = rand.Text() + rand.Text()
	n.aliasMarker, n.belongings = n.keyMarker, t.inventedBelongings()
	return n
}

// inventedNames returns names like t's for a key that does not exist.
func (t *tenantRefs) inventedNames() (*tenantRefs, [16]byte) {
	var raw [16]byte
	rand.Read(raw[:])
	id, alias := kms.KeyIDFromBytes(raw), "alias/"+rand.Text()
	if kms.IsMultiRegionID(t.key) {
		id = kms.MultiRegionIDFromBytes(raw)
	}
	return &tenantRefs{key: id, keyARN: strings.ReplaceAll(t.keyARN, t.key, id), alias: alias,
		aliasARN: strings.ReplaceAll(t.aliasARN, t.alias, alias)}, raw
}

// try is an attempt to use another tenant's objects.
type try struct {
	what string
	do   func(ctx context.Context, by *tenant, cl *client.Client, of *tenantRefs) error
}

// byKey returns an attempt for every way to name a key.
func byKey(do func(ctx context.Context, cl *client.Client, key string) error) (all []try) {
	for form, name := range keyForms {
		all = append(all, try{form, func(ctx context.Context, _ *tenant, cl *client.Client, of *tenantRefs) error {
			return do(ctx, cl, name(of))
		}})
	}
	return all
}

// tries returns another tenant's attempts for each operation that can name an object of an account. Most of them are in
// strangers_test.go.
func tries() map[*kms.Operation][]try {
	all := map[*kms.Operation][]try{
		kms.OpDescribeKey: byKey(func(ctx context.Context, cl *client.Client, key string) error {
			_, err := cl.DescribeKey(ctx, &kms.DescribeKeyRequest{KeyID: key})
			return err
		}),
		kms.OpEnableKey: byKey(func(ctx context.Context, cl *client.Client, key string) error {
			_, err := cl.EnableKey(ctx, &kms.KeyRequest{KeyID: key})
			return err
		}),
		kms.OpDisableKey: byKey(func(ctx context.Context, cl *client.Client, key string) error {
			_, err := cl.DisableKey(ctx, &kms.KeyRequest{KeyID: key})
			return err
		}),
		kms.OpGetKeyPolicy: byKey(func(ctx context.Context, cl *client.Client, key string) error {
			_, err := cl.GetKeyPolicy(ctx, &kms.KeyRequest{KeyID: key})
			return err
		}),
		kms.OpEncrypt: byKey(func(ctx context.Context, cl *client.Client, key string) error {
			_, err := cl.Encrypt(ctx, &kms.EncryptRequest{KeyID: key, Plaintext: []byte("x")})
			return err
		}),
		kms.OpGenerateDataKey: byKey(func(ctx context.Context, cl *client.Client, key string) error {
			_, err := cl.GenerateDataKey(ctx, &kms.GenerateDataKeyRequest{KeyID: key, KeySpec: kms.DataKeyAES256})
			return err
		}),
		kms.OpGenerateDataKeyWithoutPlaintext: byKey(func(ctx context.Context, cl *client.Client, key string) error {
			_, err := cl.GenerateDataKeyWithoutPlaintext(ctx, &kms.GenerateDataKeyRequest{KeyID: key, KeySpec: kms.DataKeyAES256})
			return err
		}),
		kms.OpDecrypt:     decryptTries(),
		kms.OpReEncrypt:   reEncryptTries(),
		kms.OpCreateAlias: createAliasTries(),
		kms.OpUpdateAlias: {
			{"its alias to an own key", func(ctx context.Context, by *tenant, cl *client.Client, of *tenantRefs) error {
				_, err := cl.UpdateAlias(ctx, &kms.UpdateAliasRequest{AliasName: of.alias, TargetKeyID: by.own.key})
				return err
			}},
			{"an own alias to its key", func(ctx context.Context, by *tenant, cl *client.Client, of *tenantRefs) error {
				_, err := cl.UpdateAlias(ctx, &kms.UpdateAliasRequest{AliasName: by.own.alias, TargetKeyID: of.key})
				return err
			}},
			{"an own alias to its key ARN", func(ctx context.Context, by *tenant, cl *client.Client,
				of *tenantRefs) error {
				_, err := cl.UpdateAlias(ctx, &kms.UpdateAliasRequest{AliasName: by.own.alias, TargetKeyID: of.keyARN})
				return err
			}},
		},
		kms.OpDeleteAlias: {{"its alias", func(ctx context.Context, _ *tenant, cl *client.Client,
			of *tenantRefs) error {
			return cl.DeleteAlias(ctx, &kms.DeleteAliasRequest{AliasName: of.alias})
		}}},
		kms.OpLookupEvents: {{"its alias", func(ctx context.Context, _ *tenant, cl *client.Client,
			of *tenantRefs) error {
			_, err := cl.LookupEvents(ctx, &kms.LookupEventsRequest{KeyID: of.aliasARN})
			return err
		}}},
		kms.OpListKeys: {{"its marker", func(ctx context.Context, _ *tenant, cl *client.Client, of *tenantRefs) error {
			_, err := cl.ListKeys(ctx, &kms.ListRequest{Marker: of.keyMarker})
			return err
		}}},
		kms.OpSearchKeys: {{"its marker", func(ctx context.Context, _ *tenant, cl *client.Client,
			of *tenantRefs) error {
			_, err := cl.SearchKeys(ctx, &kms.SearchKeysRequest{Marker: of.keyMarker})
			return err
		}}},
		kms.OpGetResources: {{"its marker", func(ctx context.Context, _ *tenant, cl *client.Client,
			of *tenantRefs) error {
			_, err := cl.GetResources(ctx, &kms.GetResourcesRequest{PaginationToken: of.keyMarker})
			return err
		}}},
		kms.OpListAliases: {
			{"its marker", func(ctx context.Context, _ *tenant, cl *client.Client, of *tenantRefs) error {
				_, err := cl.ListAliases(ctx, &kms.ListAliasesRequest{Marker: of.aliasMarker})
				return err
			}},
			{"those of its key", func(ctx context.Context, _ *tenant, cl *client.Client, of *tenantRefs) error {
				_, err := cl.ListAliases(ctx, &kms.ListAliasesRequest{KeyID: of.key})
				return err
			}},
			{"those of its key ARN", func(ctx context.Context, _ *tenant, cl *client.Client, of *tenantRefs) error {
				_, err := cl.ListAliases(ctx, &kms.ListAliasesRequest{KeyID: of.keyARN})
				return err
			}},
		},
	}
	maps.Copy(all, moreTries())
	maps.Copy(all, secretTries())
	all[kms.OpEncrypt] = append(all[kms.OpEncrypt],
		byKeyOfKind("", func(ctx context.Context, cl *client.Client, key string, of *tenantRefs) error {
			return errOnly(cl.Encrypt(ctx, &kms.EncryptRequest{KeyID: key, Plaintext: []byte("x"),
				GrantTokens: []string{of.grantToken}}))
		})...)
	all[kms.OpDecrypt] = append(all[kms.OpDecrypt], try{"its ciphertext and grant token",
		func(ctx context.Context, _ *tenant, cl *client.Client, of *tenantRefs) error {
			return errOnly(cl.Decrypt(ctx, &kms.DecryptRequest{CiphertextBlob: of.ciphertext,
				GrantTokens: []string{of.grantToken}}))
		}})
	return all
}

func decryptTries() []try {
	all := []try{
		{"its ciphertext", func(ctx context.Context, _ *tenant, cl *client.Client, of *tenantRefs) error {
			_, err := cl.Decrypt(ctx, &kms.DecryptRequest{CiphertextBlob: of.ciphertext})
			return err
		}},
		{"its ciphertext with an own key", func(ctx context.Context, by *tenant, cl *client.Client,
			of *tenantRefs) error {
			_, err := cl.Decrypt(ctx, &kms.DecryptRequest{KeyID: by.own.key, CiphertextBlob: of.ciphertext})
			return err
		}},
	}
	for form, name := range keyForms {
		all = append(all, try{"its ciphertext with its " + form, func(ctx context.Context, _ *tenant, cl *client.Client,
			of *tenantRefs) error {
			_, err := cl.Decrypt(ctx, &kms.DecryptRequest{KeyID: name(of), CiphertextBlob: of.ciphertext})
			return err
		}})
	}
	return all
}

func reEncryptTries() []try {
	all := []try{{"its ciphertext to an own key", func(ctx context.Context, by *tenant, cl *client.Client,
		of *tenantRefs) error {
		_, err := cl.ReEncrypt(ctx, &kms.ReEncryptRequest{KeyID: by.own.key, CiphertextBlob: of.ciphertext})
		return err
	}}}
	for form, name := range keyForms {
		all = append(all,
			try{"an own ciphertext to its " + form, func(ctx context.Context, by *tenant, cl *client.Client,
				of *tenantRefs) error {
				_, err := cl.ReEncrypt(ctx, &kms.ReEncryptRequest{KeyID: name(of), CiphertextBlob: by.own.ciphertext})
				return err
			}},
			try{"from its " + form, func(ctx context.Context, by *tenant, cl *client.Client, of *tenantRefs) error {
				_, err := cl.ReEncrypt(ctx, &kms.ReEncryptRequest{KeyID: by.own.key, SourceKeyID: name(of), CiphertextBlob: of.ciphertext})
				return err
			}})
	}
	return all
}

func createAliasTries() (all []try) {
	for _, form := range []string{"key id", "key ARN"} {
		all = append(all, try{"of its " + form, func(ctx context.Context, _ *tenant, cl *client.Client,
			of *tenantRefs) error {
			_, err := cl.CreateAlias(ctx, &kms.CreateAliasRequest{AliasName: "alias/thief", TargetKeyID: keyForms[form](of)})
			return err
		}})
	}
	return all
}

// forOperators returns calls of the operator-only operations, for a tenant to attempt.
func forOperators(victim *tenant, node string) map[*kms.Operation]func(context.Context, *client.Client) error {
	return map[*kms.Operation]func(context.Context, *client.Client) error{
		kms.OpCreateAccount: func(ctx context.Context, cl *client.Client) error {
			_, err := cl.CreateAccount(ctx, &kms.CreateAccountRequest{})
			return err
		},
		kms.OpListAccounts: func(ctx context.Context, cl *client.Client) error {
			_, err := cl.ListAccounts(ctx, &kms.ListRequest{})
			return err
		},
		kms.OpDisableAccount: func(ctx context.Context, cl *client.Client) error {
			_, err := cl.DisableAccount(ctx, &kms.AccountRequest{AccountID: victim.account})
			return err
		},
		kms.OpPutAuthMount: func(ctx context.Context, cl *client.Client) error {
			_, err := cl.PutAuthMount(ctx, &kms.PutAuthMountRequest{Path: "jwt"})
			return err
		},
		kms.OpListAuthMounts: func(ctx context.Context, cl *client.Client) error {
			_, err := cl.ListAuthMounts(ctx)
			return err
		},
		kms.OpDeleteAuthMount: func(ctx context.Context, cl *client.Client) error {
			return cl.DeleteAuthMount(ctx, &kms.AuthMountRequest{Path: "jwt"})
		},
		kms.OpGetSetting: func(ctx context.Context, cl *client.Client) error {
			_, err := cl.GetSetting(ctx, &kms.SettingRequest{Name: kms.SettingRevocationBound})
			return err
		},
		kms.OpPutSetting: func(ctx context.Context, cl *client.Client) error {
			_, err := cl.PutSetting(ctx, &kms.PutSettingRequest{Name: kms.SettingRevocationBound, Value: "1h"})
			return err
		},
		kms.OpGetAuditCheckpoint: func(ctx context.Context, cl *client.Client) error { _, err := cl.GetAuditCheckpoint(ctx); return err },
		kms.OpReadMembers:        func(ctx context.Context, cl *client.Client) error { _, err := cl.Members(ctx); return err },
		kms.OpAllowMember: func(ctx context.Context, cl *client.Client) error {
			return cl.AllowMember(ctx, &kms.AllowMemberRequest{Name: "stranger"})
		},
		kms.OpRemoveMember: func(ctx context.Context, cl *client.Client) error {
			return cl.RemoveMember(ctx, &kms.RemoveMemberRequest{Name: node})
		},
		kms.OpGetLevel: func(ctx context.Context, cl *client.Client) error { _, err := cl.GetLevel(ctx); return err },
		kms.OpPromoteMember: func(ctx context.Context, cl *client.Client) error {
			return cl.PromoteMember(ctx, &kms.MemberRequest{Name: node})
		},
		kms.OpDemoteMember: func(ctx context.Context, cl *client.Client) error {
			return cl.DemoteMember(ctx, &kms.MemberRequest{Name: node})
		},
		kms.OpTransferLeadership: func(ctx context.Context, cl *client.Client) error {
			_, err := cl.TransferLeadership(ctx, &kms.TransferLeadershipRequest{})
			return err
		},
		kms.OpListSites: func(ctx context.Context, cl *client.Client) error { _, err := cl.ListSites(ctx); return err },
		kms.OpSetSiteBound: func(ctx context.Context, cl *client.Client) error {
			_, err := cl.SetSiteBound(ctx, &kms.SetSiteBoundRequest{Site: "b", Bound: "7d"})
			return err
		},
		kms.OpSwitchoverSite: func(ctx context.Context, cl *client.Client) error {
			_, err := cl.SwitchoverSite(ctx, &kms.SwitchoverSiteRequest{Site: "b"})
			return err
		},
		kms.OpTakeLevel: func(ctx context.Context, cl *client.Client) error { _, err := cl.TakeLevel(ctx); return err },
		kms.OpHoldLevel: func(ctx context.Context, cl *client.Client) error {
			_, err := cl.HoldLevel(ctx, &kms.HoldLevelRequest{})
			return err
		},
		kms.OpRekey: func(ctx context.Context, cl *client.Client) error {
			_, err := cl.Rekey(ctx, &ceremony.RekeyRequest{Shares: 5, Threshold: 3, KeyShares: []kms.SensitiveString{"share"}})
			return err
		},
		kms.OpGetClusterStatus: func(ctx context.Context, cl *client.Client) error {
			_, err := cl.GetClusterStatus(ctx)
			return err
		},
		kms.OpDestructionStatus: func(ctx context.Context, cl *client.Client) error {
			_, err := cl.DestructionStatus(ctx, &ceremony.DestructionStatusRequest{})
			return err
		},
		kms.OpRekeyStatus: func(ctx context.Context, cl *client.Client) error { _, err := cl.RekeyStatus(ctx); return err },
		kms.OpRekeyProve: func(ctx context.Context, cl *client.Client) error {
			_, err := cl.RekeyProve(ctx, &ceremony.KeySharesRequest{KeyShares: []kms.SensitiveString{"share"}})
			return err
		},
		kms.OpRekeyFinish: func(ctx context.Context, cl *client.Client) error {
			_, err := cl.RekeyFinish(ctx, &ceremony.KeySharesRequest{KeyShares: []kms.SensitiveString{"share"}})
			return err
		},
		kms.OpGetAutoUnseal: func(ctx context.Context, cl *client.Client) error { _, err := cl.GetAutoUnseal(ctx); return err },
		kms.OpAddAutoUnseal: func(ctx context.Context, cl *client.Client) error {
			_, err := cl.AddAutoUnseal(ctx, &ceremony.AddAutoUnsealRequest{KeyShares: []kms.SensitiveString{"lockstep1qqq"}})
			return err
		},
		kms.OpResetKeyPolicy: func(ctx context.Context, cl *client.Client) error {
			q := &kms.ResetKeyPolicyRequest{KeyID: "alias/a", KeyShares: []kms.SensitiveString{"lockstep1qqq"}}
			_, err := cl.ResetKeyPolicy(ctx, q)
			return err
		},
		kms.OpListOpenItems: func(ctx context.Context, cl *client.Client) error {
			_, err := cl.ListOpenItems(ctx, &ceremony.ListOpenItemsRequest{})
			return err
		},
		kms.OpAcceptOpenItems: func(ctx context.Context, cl *client.Client) error {
			_, err := cl.AcceptOpenItems(ctx, &ceremony.OpenItemsRequest{IDs: []string{strings.Repeat("0a", 8)}})
			return err
		},
		kms.OpDismissOpenItems: func(ctx context.Context, cl *client.Client) error {
			_, err := cl.DismissOpenItems(ctx, &ceremony.OpenItemsRequest{IDs: []string{strings.Repeat("0a", 8)}})
			return err
		},
		kms.OpEnableApprovals: func(ctx context.Context, cl *client.Client) error {
			q := &ceremony.EnableApprovalsRequest{KeyShares: []kms.SensitiveString{"lockstep1qqq"}}
			_, err := cl.EnableApprovals(ctx, q)
			return err
		},
		kms.OpDisableApprovals: func(ctx context.Context, cl *client.Client) error {
			q := &ceremony.KeySharesRequest{KeyShares: []kms.SensitiveString{"lockstep1qqq"}}
			_, err := cl.DisableApprovals(ctx, q)
			return err
		},
		kms.OpListApprovals: func(ctx context.Context, cl *client.Client) error {
			q := &ceremony.ListApprovalsRequest{}
			_, err := cl.ListApprovals(ctx, q)
			return err
		},
		kms.OpDescribeApproval: func(ctx context.Context, cl *client.Client) error {
			q := &ceremony.DescribeApprovalRequest{ID: strings.Repeat("0a", 8)}
			_, err := cl.DescribeApproval(ctx, q)
			return err
		},
		kms.OpApproveRequests: func(ctx context.Context, cl *client.Client) error {
			q := &ceremony.SignApprovalsRequest{IDs: []string{strings.Repeat("0a", 8)}, Signature: "x"}
			_, err := cl.ApproveRequests(ctx, q)
			return err
		},
		kms.OpRejectRequests: func(ctx context.Context, cl *client.Client) error {
			q := &ceremony.SignApprovalsRequest{IDs: []string{strings.Repeat("0a", 8)}, Signature: "x"}
			_, err := cl.RejectRequests(ctx, q)
			return err
		},
		kms.OpSuspendAccount: func(ctx context.Context, cl *client.Client) error {
			q := &kms.AccountRequest{AccountID: victim.account}
			_, err := cl.SuspendAccount(ctx, q)
			return err
		},
		kms.OpResumeAccount: func(ctx context.Context, cl *client.Client) error {
			q := &kms.AccountRequest{AccountID: victim.account}
			_, err := cl.ResumeAccount(ctx, q)
			return err
		},
		kms.OpListLockedKeys: func(ctx context.Context, cl *client.Client) error {
			_, err := cl.ListLockedKeys(ctx, &kms.ListLockedKeysRequest{})
			return err
		},
		kms.OpRemoveAutoUnseal: func(ctx context.Context, cl *client.Client) error {
			_, err := cl.RemoveAutoUnseal(ctx, &ceremony.RemoveAutoUnsealRequest{Name: "file:a"})
			return err
		},
		kms.OpRekeyCancel:  func(ctx context.Context, cl *client.Client) error { return cl.RekeyCancel(ctx) },
		kms.OpSaveSnapshot: func(ctx context.Context, cl *client.Client) error { return cl.SaveSnapshot(ctx, io.Discard) },
		kms.OpStageSnapshot: func(ctx context.Context, cl *client.Client) error {
			return cl.StageSnapshot(ctx, &ceremony.StageSnapshotRequest{Stage: strings.Repeat("0a", 16), Data: []byte("state")})
		},
		kms.OpRejoinSite: func(ctx context.Context, cl *client.Client) error {
			_, err := cl.RejoinSite(ctx, &ceremony.RejoinSiteRequest{Site: "b", DryRun: true})
			return err
		},
		kms.OpMergeSnapshot: func(ctx context.Context, cl *client.Client) error {
			_, err := cl.MergeSnapshot(ctx, &ceremony.MergeSnapshotRequest{Stage: strings.Repeat("0a", 16),
				Proof: []byte("proof"), KeyShares: []kms.SensitiveString{"share"}})
			return err
		},
		kms.OpRestoreSnapshot: func(ctx context.Context, cl *client.Client) error {
			_, err := cl.RestoreSnapshot(ctx, &ceremony.RestoreSnapshotRequest{Stage: strings.Repeat("0a", 16), Proof: []byte("proof"), KeyShares: []kms.SensitiveString{"share"}})
			return err
		},
		kms.OpRelease: func(ctx context.Context, cl *client.Client) error {
			_, err := cl.Release(ctx, &ceremony.ReleaseRequest{})
			return err
		},
		kms.OpSeal: func(ctx context.Context, cl *client.Client) error {
			_, err := cl.Seal(ctx, &kms.SealRequest{Cluster: true})
			return err
		},
	}
}

// opsWithoutTarget lists the operations whose request names no object. Their responses are checked instead.
var opsWithoutTarget = []*kms.Operation{kms.OpCreateKey, kms.OpGenerateRandom, kms.OpGetCallerIdentity,
	kms.OpGetSessionToken,
	// No key stores exist.
	kms.OpCreateCustomKeyStore, kms.OpUpdateCustomKeyStore, kms.OpDeleteCustomKeyStore, kms.OpConnectCustomKeyStore,
	kms.OpDisconnectCustomKeyStore,
	kms.OpDescribeCustomKeyStores, kms.OpUpdateSecret, kms.OpImportSecret,
	// KMIP's names and ids are looked up in the caller's account, as the tests of service/objects show.
	kms.OpListObjects, kms.OpRestoreObject, kms.OpRenameObject, kms.OpCreateKMIPClient, kms.OpRenewKMIPClient,
	kms.OpRevokeKMIPClient, kms.OpListKMIPClients, kms.OpGenerateObject, kms.OpDeactivateObject,
	// A path always means a mount of the caller's own account.
	kms.OpCreateMount, kms.OpUpdateMount, kms.OpDeleteMount, kms.OpDescribeMount, kms.OpListMounts,
	kms.OpCreateGroup, kms.OpCreatePolicy, kms.OpCreateOIDCProvider, kms.OpCreateTrustAnchor, kms.OpListOIDCProviders, kms.OpListTrustAnchors,
	kms.OpCreateAccountAlias, kms.OpListAccountAliases, kms.OpDeleteAccountAlias, kms.OpListSuspensions}

// TestTenantsAreApart has two tenants try every operation on each other's objects, on every node. Every attempt is
// refused with the same message as for an object that does not exist, and nothing changes.
func TestTenantsAreApart(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{Config: func(i int, c *config.Node) {
		longRaftTimeouts(i, c)
		c.Regions = []string{"us-east-1", "eu-west-1"}
	}})
	a, b := newTenant(t, c, "first"), newTenant(t, c, "second")
	a.createKeys(t, true)
	b.createKeys(t, false)
	issuer := oidctest.New(t)
	a.populate(t, issuer)
	b.populate(t, issuer)
	before := [2]string{a.describeAll(t), b.describeAll(t)}
	strangers, operators := tries(), forOperators(a, c.Nodes[0].Name)
	for _, pair := range [][2]*tenant{{a, b}, {b, a}} {
		by, victim := pair[0], pair[1]
		nobody := victim.own.invented()
		for i, op := range kms.Operations {
			ctx := background(t) // All operations together may take longer than its limit on a busy machine.
			ask, hasTry := operators[op]
			switch {
			case op.Resource == kms.ResourceCluster && !hasTry,
				op.Resource != kms.ResourceCluster && strangers[op] == nil && !slices.Contains(opsWithoutTarget, op):
				t.Errorf("no tenant tries %s", op.Name)
			case hasTry:
				for _, cl := range by.nodes {
					if err := ask(ctx, cl); kms.CodeOf(err) != kms.CodeAccessDenied {
						t.Errorf("%s by a tenant: %v", op.Name, err)
					}
				}
			}
			for k, try := range strangers[op] {
				cl := by.nodes[(i+k)%len(by.nodes)]
				ask := func(about *tenantRefs) (err error) {
					// A refusal needs the leader, which a stalled machine can depose.
					c.Eventually(30*time.Second, "a confirmed response", func(context.Context) error {
						err = try.do(ctx, by, cl, about)
						if kms.CodeOf(err) == kms.CodeCannotConfirm {
							return err
						}
						return nil
					})
					return err
				}
				real, invented := ask(&victim.own), ask(nobody)
				if real == nil || invented == nil {
					t.Errorf("%s of %s: %v; of what nobody has: %v", op.Name, try.what, real, invented)
					continue
				}
				switch kms.CodeOf(real) {
				case kms.CodeAccessDenied, kms.CodeNotFound, kms.CodeIncorrectKey, kms.CodeValidation, kms.CodeInvalidKeyID, kms.CodeInvalidMarker, kms.CodeInvalidImportToken,
					kms.CodeInvalidARN, kms.CodeMalformedPolicy:
				default:
					t.Errorf("%s of %s: %v", op.Name, try.what, real)
				}
				if x, y := normalizeError(real, &victim.own), normalizeError(invented, nobody); x != y {
					t.Errorf("%s of %s tells what exists:\n%s\n%s", op.Name, try.what, x, y)
				}
			}
		}
		by.seesItself(t, victim)
	}
	if after := [2]string{a.describeAll(t), b.describeAll(t)}; after != before {
		t.Errorf("objects have changed, from\n%s\nto\n%s", before, after)
	}
	a.namesStrangers(t, b)
}

// normalizeError returns an error's text without the names that the caller sent.
func normalizeError(err error, sent *tenantRefs) string {
	var e *kms.Error
	if !errors.As(err, &e) {
		return err.Error()
	}
	var names []string
	for _, n := range slices.AppendSeq([]*tenantRefs{sent}, maps.Values(sent.kinds)) {
		names = append(names, n.keyARN, "KEY", n.key, "KEY", n.aliasARN, "ALIAS", n.alias, "ALIAS")
	}
	if sent.grantID != "" {
		names = append(names, sent.grantID, "GRANT")
	}
	for _, n := range []string{sent.name, sent.accessKey, sent.rootKey, sent.issuer} {
		if n != "" {
			names = append(names, n, "NAME")
		}
	}
	return strings.NewReplacer(names...).
		Replace(string(e.Code) + " " + e.Reason + " " + e.Message)
}

// describeAll describes everything in the account as the tenant sees it through one of the nodes.
func (n *tenant) describeAll(t *testing.T) string {
	t.Helper()
	ctx := background(t)
	var all []any
	add := func(v any, err error) {
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, v)
	}
	cl := n.nodes[1]
	keys, err := cl.ListKeys(ctx, &kms.ListRequest{})
	add(keys, err)
	for _, k := range keys.Keys {
		d, err := cl.DescribeKey(ctx, &kms.DescribeKeyRequest{KeyID: k.KeyID})
		if err == nil { // Ignore the tenant's own use of the key.
			d.Key.LastUse, d.Key.RecentCallers = nil, nil
		}
		add(d, err)
		g, err := cl.ListGrants(ctx, &kms.ListGrantsRequest{KeyID: k.KeyID})
		add(g, err)
		tags, err := cl.ListResourceTags(ctx, &kms.KeyListRequest{KeyID: k.KeyID})
		add(tags, err)
		if rotates := d.Key.KeySpec == kms.SymmetricDefault && d.Key.Origin == kms.OriginAWSKMS; rotates {
			r, err := cl.GetKeyRotationStatus(ctx, &kms.KeyRequest{KeyID: k.KeyID})
			add(r, err)
		}
		p, err := cl.GetKeyPolicy(ctx, &kms.KeyRequest{KeyID: k.KeyID})
		add(p, err)
	}
	aliases, err := cl.ListAliases(ctx, &kms.ListAliasesRequest{})
	add(aliases, err)
	all = append(all, n.people(t))
	d, err := cl.Decrypt(ctx, &kms.DecryptRequest{CiphertextBlob: n.own.ciphertext})
	add(d, err)
	text, err := json.Marshal(all)
	add(nil, err)
	return string(text)
}

// seesItself checks the responses of the operations that name no object, and that equal names in two accounts do not
// collide.
func (n *tenant) seesItself(t *testing.T, other *tenant) {
	t.Helper()
	ctx := background(t)
	for _, cl := range n.nodes {
		who, err := cl.GetCallerIdentity(ctx)
		if err != nil || who.Account != n.account || !strings.Contains(who.ARN, n.account) {
			t.Errorf("the caller is %+v, %v", who, err)
		}
		grants, err := cl.ListRetirableGrants(ctx, &kms.ListRetirableGrantsRequest{RetiringPrincipal: other.root()})
		if err != nil || len(grants.Grants) > 0 {
			t.Errorf("what the other tenant may retire: %+v, %v", grants, err)
		}
		page, err := cl.ListKeys(ctx, &kms.ListRequest{})
		if err != nil {
			t.Fatal(err)
		}
		n.hasNoKeyStores(t, cl)
		var ids []string
		for _, k := range page.Keys {
			ids = append(ids, k.KeyID)
		}
		if slices.Sort(ids); !slices.Equal(ids, n.keys) {
			t.Errorf("listed are %v, own are %v", ids, n.keys)
		}
		aliases, err := cl.ListAliases(ctx, &kms.ListAliasesRequest{})
		if err != nil {
			t.Fatal(err)
		}
		for _, alias := range aliases.Aliases {
			if !slices.Contains(n.keys, alias.TargetKeyID) {
				t.Errorf("the alias %s is listed", alias.AliasName)
			}
		}
	}
	if people := n.people(t); strings.Contains(people, other.account) || strings.Contains(people, other.own.name) {
		t.Errorf("of the other tenant is listed: %s", people)
	}
	n.sameNames(t, other)
	cl := n.nodes[2]
	made, err := cl.CreateAlias(ctx, &kms.CreateAliasRequest{AliasName: other.own.alias, TargetKeyID: n.own.key})
	if err != nil || made.Alias.TargetKeyID != n.own.key || !strings.Contains(made.Alias.AliasARN, n.account) {
		t.Errorf("an alias that only the other tenant has: %+v, %v", made, err)
	}
	d, err := other.nodes[0].DescribeKey(ctx, &kms.DescribeKeyRequest{KeyID: other.own.alias})
	if err != nil || d.Key.KeyID != other.own.key {
		t.Errorf("the other tenant's alias then: %+v, %v", d, err)
	}
	if err := cl.DeleteAlias(ctx, &kms.DeleteAliasRequest{AliasName: other.own.alias}); err != nil {
		t.Error(err)
	}
}

// hasNoKeyStores checks that the tenant neither sees nor changes a key store.
func (n *tenant) hasNoKeyStores(t *testing.T, cl *client.Client) {
	t.Helper()
	ctx, id := background(t), "cks-"+rand.Text()
	stores, err := cl.DescribeCustomKeyStores(ctx, &kms.DescribeCustomKeyStoresRequest{})
	if err != nil || stores.CustomKeyStores == nil || len(stores.CustomKeyStores) > 0 {
		t.Errorf("the key stores are %+v, %v", stores, err)
	}
	if _, err := cl.DescribeCustomKeyStores(ctx, &kms.DescribeCustomKeyStoresRequest{CustomKeyStoreID: id}); kms.CodeOf(err) != kms.CodeCustomKeyStoreNotFound {
		t.Errorf("one key store: %v", err)
	}
	one := &kms.CustomKeyStoreRequest{CustomKeyStoreID: id}
	_, created := cl.CreateCustomKeyStore(ctx, &kms.CreateCustomKeyStoreRequest{CustomKeyStoreName: id})
	for what, err := range map[string]error{
		"create": created, "update": cl.UpdateCustomKeyStore(ctx, &kms.UpdateCustomKeyStoreRequest{CustomKeyStoreID: id}),
		"delete": cl.DeleteCustomKeyStore(ctx, one), "connect": cl.ConnectCustomKeyStore(ctx, one), "disconnect": cl.DisconnectCustomKeyStore(ctx, one),
	} {
		want := kms.CodeCustomKeyStoreNotFound
		if what == "create" { // The default type is AWS_CLOUDHSM.
			want = kms.CodeUnsupported
		}
		if kms.CodeOf(err) != want {
			t.Errorf("%s a key store: %v", what, err)
		}
	}
}

// TestTenantsIdempotencyKeysAreApart uses the same idempotency key in two accounts, which must create two keys.
func TestTenantsIdempotencyKeysAreApart(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{Nodes: 1})
	a, b := newTenant(t, c, "first"), newTenant(t, c, "second")
	token := client.IdempotencyKey(rand.Text())
	ctx := background(t)
	made := map[string]bool{}
	for _, n := range []*tenant{a, b, a, b} {
		k, err := n.nodes[0].CreateKey(ctx, &kms.CreateKeyRequest{Description: "one request"}, token)
		if err != nil || k.Key.AccountID != n.account {
			t.Fatalf("%+v, %v", k, err)
		}
		made[k.Key.KeyID] = true
	}
	if len(made) != 2 {
		t.Errorf("%d keys were made", len(made))
	}
}

// TestDisabledAccount disables an account with wait=all. Once the call returns, every node refuses the account with the
// same message as for an unknown access key.
func TestDisabledAccount(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{Config: longRaftTimeouts})
	setRevocationBound(t, c, "1h") // Waiting for a lease to expire would fail the test.
	a, b := newTenant(t, c, "leaves"), newTenant(t, c, "stays")
	ctx := background(t)
	use := func(n *tenant, i int) []error {
		_, encrypt := n.nodes[i].Encrypt(ctx, &kms.EncryptRequest{KeyID: n.own.key, Plaintext: []byte("x")})
		_, decrypt := n.nodes[i].Decrypt(ctx, &kms.DecryptRequest{CiphertextBlob: n.own.ciphertext})
		_, random := n.nodes[i].GenerateRandom(ctx, &kms.GenerateRandomRequest{NumberOfBytes: new(32)})
		_, list := n.nodes[i].ListKeys(ctx, &kms.ListRequest{})
		_, stale := n.nodes[i].ListKeys(ctx, &kms.ListRequest{}, client.Stale())
		_, create := n.nodes[i].CreateKey(ctx, &kms.CreateKeyRequest{})
		_, who := n.nodes[i].GetCallerIdentity(ctx)
		return []error{encrypt, decrypt, random, list, stale, create, who}
	}
	for i := range c.Nodes {
		if err := errors.Join(append(use(a, i), use(b, i)...)...); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := c.Nodes[0].Client().DisableAccount(ctx, &kms.AccountRequest{AccountID: a.account}, client.WaitAll(0)); err != nil {
		t.Fatal(err)
	}
	_, unknown := c.NewClient("AKIA"+rand.Text()[:16], rand.Text(), c.Nodes[0]).GetCallerIdentity(ctx)
	mustCode(t, unknown, kms.CodeUnauthenticated)
	for i, n := range c.Nodes {
		for k, err := range use(a, i) {
			if normalizeError(err, &a.own) != normalizeError(unknown, &a.own) {
				t.Errorf("%s, request %d of a disabled account: %v, of an unknown access key: %v", n.Name, k, err, unknown)
			}
		}
		if err := errors.Join(use(b, i)...); err != nil {
			t.Errorf("%s, the other account: %v", n.Name, err)
		}
	}
}
