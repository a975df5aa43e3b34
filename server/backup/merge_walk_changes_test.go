package backup_test

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/seal/provider"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/service/keys"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

// walkFixtures prepare resources and list the changes to them. The first change of each fixture is unrelated to the
// others, and if possible writes the same record.
var walkFixtures = map[string]func(*walkFixture){
	"key": walkKey, "disabled key": walkDisabledKey, "deleted key": walkDeletedKey, "imported key": walkImportedKey,
	"regional key": walkRegionalKey, "key store": walkKeyStore, "secret": walkSecret, "mount": walkMount,
	"object": walkObject, "cluster": walkCluster, "user": walkUser, "group": walkGroup, "role": walkRole,
	"approle": walkAppRole, "policy": walkPolicy, "provider": walkProvider, "client": walkKMIPClient,
	"auto-unseal": walkAutoUnseal, "suspension": walkSuspension, "suspended account": walkSuspendedAccount,
}

type walkFixture struct {
	*walkSide
	changes []*walkChange

	lost        *walkSide // see lostSide
	lostChanges []*walkChange
}

func newWalkFixture(t *testing.T, level uint32, build func(*walkFixture)) *walkFixture {
	w := worldAt(t, level)
	f := &walkFixture{walkSide: newWalkSide(t, w.Fork(t), "", w.key)}
	build(f)
	return f
}

// walkOutcome is what a merge must do with a change that only the lost side made.
type walkOutcome string

const (
	applied  walkOutcome = "applied without an open item"
	offered  walkOutcome = "offered as acceptable items"
	blocked  walkOutcome = "repeated as far as it blocks access"
	reported walkOutcome = "applied or reported"
)

type walkChange struct {
	op      *kms.Operation
	name    string
	outcome walkOutcome
	run     func(*walkSide)
	topic   string      // changes with the same topic conflict
	undo    *walkChange // revokes what the change allows
	alone   *int        // the number of open items if the survivor changes nothing, once that scenario has run
}

// newChange takes a request of the operation, or a function that sends one.
func newChange(outcome walkOutcome, op *kms.Operation, request any) *walkChange {
	run, ok := request.(func(*walkSide))
	if !ok {
		run = func(s *walkSide) { s.do(op, request) }
	}
	return &walkChange{op: op, name: op.Name, outcome: outcome, run: run}
}

func (f *walkFixture) add(outcome walkOutcome, op *kms.Operation, request any) *walkChange {
	c := newChange(outcome, op, request)
	f.changes = append(f.changes, c)
	return c
}

func (c *walkChange) as(variant string) *walkChange { c.name += " " + variant; return c }
func (c *walkChange) on(topic string) *walkChange   { c.topic = topic; return c }

func (c *walkChange) conflictsWith(other *walkChange) bool {
	return c != other && c.topic != "" && c.topic == other.topic
}

func (c *walkChange) undoneBy(op *kms.Operation, request any) {
	c.undo = newChange(blocked, op, request)
}

// watch adds a probe of whether a request succeeds.
func (s *walkSide) watch(class factClass, name string, who st.Credentials, op *kms.Operation, request any) {
	s.probes = append(s.probes, func(w *world, all facts) {
		all.set(class, "", name, succeeds(w.node.Do(who, op, request)))
	})
}

func (s *walkSide) watchCiphertext(class factClass, key string) {
	s.watch(class, fmt.Sprint("ciphertext ", s.name, len(s.probes)), s.Root, kms.OpDecrypt,
		&kms.DecryptRequest{CiphertextBlob: s.encrypt(key)})
}

func tagged(key, value string) map[string]string { return map[string]string{key: value} }

func (f *walkFixture) addDescription() {
	f.add(applied, kms.OpUpdateKeyDescription, &kms.UpdateKeyDescriptionRequest{KeyID: f.key, Description: "new"})
}

func rotateAndWatch(s *walkSide) {
	s.rotate(s.key)
	s.watchCiphertext(readable, s.key)
}

func walkKey(f *walkFixture) {
	key, other := &kms.KeyRequest{KeyID: f.key}, f.node.CreateKey(f.Root)
	policy := func(labels ...string) *kms.PutKeyPolicyRequest {
		all := []string{rootMay}
		for _, label := range labels {
			all = append(all, st.AllowTo(ownARN("user/ann"), "kms:Encrypt", labelled(label)))
		}
		return &kms.PutKeyPolicyRequest{KeyID: f.key, Policy: st.Policy(all...)}
	}
	grant := func(label string) *kms.CreateGrantRequest {
		return &kms.CreateGrantRequest{KeyID: f.key, GranteePrincipal: ownARN("user/ann"),
			RetiringPrincipal: ownARN("root"), Operations: []kms.GrantOperation{"Encrypt"},
			Constraints: &kms.GrantConstraints{EncryptionContextEquals: tagged("label", label)}}
	}
	tag := func(k, v string) any { return &kms.TagResourceRequest{KeyID: f.key, Tags: tagged(k, v)} }
	period := func(days int) any { return &kms.EnableKeyRotationRequest{KeyID: f.key, RotationPeriodInDays: &days} }
	alias := func(name, key string) any { return &kms.CreateAliasRequest{AliasName: name, TargetKeyID: key} }
	f.watchUser(f.tenants().NewUser(f.t, "ann", st.Policy(
		st.Statement("Allow", "kms:Encrypt", "*", labelled("tag", `"aws:ResourceTag/shared":"yes"`)),
		st.Statement("Allow", "kms:Encrypt", "*", `{"ForAnyValue:StringEquals":{"kms:ResourceAliases":"alias/open"},`+
			labelled("alias")[1:]))), "a", "b", "c", "grant", "new grant", "tag", "alias")
	f.watchCiphertext(access, f.key)
	f.rotate(f.key)
	f.do(kms.OpPutKeyPolicy, policy("a", "b"))
	f.do(kms.OpTagResource, tag("team", "a"))
	f.do(kms.OpEnableKeyRotation, period(100))
	f.do(kms.OpCreateAlias, alias("alias/old", f.key))
	granted := f.tenants().Grant(f.t, grant("grant")).GrantID

	f.addDescription()
	f.add(applied, kms.OpCreateKey, func(s *walkSide) {
		q := &kms.CreateKeyRequest{Description: "d", Tags: tagged("k", "v"), AliasName: "alias/made"}
		s.watchCiphertext(readable, s.asRoot().NewKey(s.t, q).KeyID)
	})
	f.add(applied, kms.OpDisableKey, key).on("state")
	f.add(applied, kms.OpDisableKey, &keys.MinVersionsRequest{KeyID: f.key, MinDecryptionVersion: new(2)}).as("version")
	f.add(blocked, kms.OpScheduleKeyDeletion, &kms.ScheduleKeyDeletionRequest{KeyID: f.key}).on("state")
	f.add(applied, kms.OpRotateKeyOnDemand, rotateAndWatch).on("state")
	f.add(offered, kms.OpPutKeyPolicy, policy("a", "b", "c")).as("wider").on("policy").
		undoneBy(kms.OpPutKeyPolicy, policy("a", "b"))
	f.add(applied, kms.OpPutKeyPolicy, policy("a")).as("narrower").on("policy")
	f.add(offered, kms.OpPutKeyPolicy, policy("b", "c")).as("mixed").on("policy")
	f.add(blocked, kms.OpResetKeyPolicy, &kms.ResetKeyPolicyRequest{KeyID: f.key, KeyShares: f.shares}).on("policy")
	f.add(applied, kms.OpTagResource, tag("team", "b")).on("tag")
	f.add(offered, kms.OpTagResource, tag("shared", "yes")).as("allowing")
	f.add(applied, kms.OpUntagResource, &kms.UntagResourceRequest{KeyID: f.key, TagKeys: []string{"team"}}).on("tag")
	f.add(applied, kms.OpEnableKeyRotation, period(200)).on("rotation")
	f.add(applied, kms.OpEnableKeyRotation, &keys.TransitScheduleRequest{KeyID: f.key, Period: time.Hour}).as("hourly")
	f.add(applied, kms.OpDisableKeyRotation, key).on("rotation")
	f.add(offered, kms.OpCreateGrant, grant("new grant"))
	f.add(applied, kms.OpRevokeGrant, &kms.RevokeGrantRequest{KeyID: f.key, GrantID: granted})
	f.add(applied, kms.OpRetireGrant, &kms.RetireGrantRequest{KeyID: f.key, GrantID: granted})
	f.add(offered, kms.OpCreateAlias, alias("alias/open", f.key)).as("allowing").
		undoneBy(kms.OpDeleteAlias, &kms.DeleteAliasRequest{AliasName: "alias/open"})
	f.add(reported, kms.OpUpdateAlias, &kms.UpdateAliasRequest{AliasName: "alias/old", TargetKeyID: other}).on("alias")
	f.add(applied, kms.OpDeleteAlias, &kms.DeleteAliasRequest{AliasName: "alias/old"}).on("alias")
}

func walkDisabledKey(f *walkFixture) {
	key := &kms.KeyRequest{KeyID: f.key}
	f.watchCiphertext(access, f.key)
	f.do(kms.OpDisableKey, key)
	f.addDescription()
	f.add(offered, kms.OpEnableKey, key).on("state").undoneBy(kms.OpDisableKey, key)
	f.add(blocked, kms.OpScheduleKeyDeletion, &kms.ScheduleKeyDeletionRequest{KeyID: f.key}).on("state")
	f.add(blocked, kms.OpScheduleKeyDeletion, func(s *walkSide) {
		s.tenants().ScheduleDeletion(s.t, s.key, 7)
		s.Advance(8 * day)
		s.do(kms.OpRelease, &ceremony.ReleaseRequest{Destroy: true})
		s.must(s.node.RunDue(s.t.Context()))
	}).as("carried out").on("state")
	f.add(applied, kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: "alias/new", TargetKeyID: f.key})
}

func walkDeletedKey(f *walkFixture) {
	key := &kms.KeyRequest{KeyID: f.key}
	f.watchCiphertext(access, f.key)
	f.tenants().ScheduleDeletion(f.t, f.key, 7)
	f.add(blocked, kms.OpPutKeyPolicy, func(s *walkSide) { s.putKeyPolicy(st.DenyTo(ownARN("root"), "kms:Sign")) })
	f.add(applied, kms.OpCancelKeyDeletion, key).on("state")
	f.add(offered, kms.OpEnableKey, func(s *walkSide) {
		if s.describe(s.key).DeletionDate != nil {
			s.do(kms.OpCancelKeyDeletion, key)
		}
		s.enable(s.key)
	}).on("state").undoneBy(kms.OpDisableKey, key)
}

func walkImportedKey(f *walkFixture) {
	f.key = f.asRoot().NewKey(f.t, st.ExternalKey).KeyID
	token, material := f.asRoot().BeginImport(f.t, f.key), st.RandomBytes(32)
	token.Complete(f.t, material)
	f.watchCiphertext(access, f.key)
	f.addDescription()
	next := token.Request(f.t, st.RandomBytes(32))
	next.ImportType = kms.ImportNewMaterial
	f.add(reported, kms.OpImportKeyMaterial, next).on("material")
	f.add(applied, kms.OpRotateKeyOnDemand, func(s *walkSide) {
		s.do(kms.OpImportKeyMaterial, next)
		rotateAndWatch(s)
	}).on("material")
	f.add(reported, kms.OpImportKeyMaterial, token.Request(f.t, material, func(q *kms.ImportKeyMaterialRequest) {
		q.ExpirationModel, q.ValidTo = kms.MaterialExpires, f.tenants().After(day)
	})).as("expiring").on("material")
	f.add(blocked, kms.OpDeleteImportedKeyMaterial, &kms.DeleteImportedKeyMaterialRequest{KeyID: f.key}).on("material")
}

func walkRegionalKey(f *walkFixture) {
	f.key = f.asRoot().NewKey(f.t, st.RegionalKey).KeyID
	single := f.asRoot().NewKey(f.t, st.RegionalKey).KeyID
	f.asRoot().Replicate(f.t, f.key, st.SecondRegion)
	f.addDescription()
	f.add(reported, kms.OpReplicateKey, func(s *walkSide) {
		// The merge adds the replica disabled, so repeating the change means enabling it.
		if !succeeds(s.tenants().In(st.SecondRegion)(kms.OpEnableKey, &kms.KeyRequest{KeyID: single})) {
			s.asRoot().Replicate(s.t, single, st.SecondRegion)
		}
	})
	f.add(reported, kms.OpUpdatePrimaryRegion,
		&kms.UpdatePrimaryRegionRequest{KeyID: f.key, PrimaryRegion: st.SecondRegion})
	f.add(applied, kms.OpRotateKeyOnDemand, rotateAndWatch)
	f.add(applied, kms.OpEnableKeyRotation, &kms.EnableKeyRotationRequest{KeyID: f.key})
}

func walkKeyStore(f *walkFixture) {
	connected, idle := f.asRoot().NewStore(f.t, "connected"), f.asRoot().NewStore(f.t, "idle")
	f.do(kms.OpDisconnectCustomKeyStore, idle)
	f.add(reported, kms.OpUpdateCustomKeyStore, &kms.UpdateCustomKeyStoreRequest{
		CustomKeyStoreID: idle.CustomKeyStoreID, NewCustomKeyStoreName: "renamed"}).as("name")
	f.add(reported, kms.OpUpdateCustomKeyStore, &kms.UpdateCustomKeyStoreRequest{
		CustomKeyStoreID: idle.CustomKeyStoreID, XksProxyUriPath: "/moved/kms/xks/v1"})
	f.add(reported, kms.OpCreateCustomKeyStore, st.CreateStoreRequest("new"))
	f.add(reported, kms.OpConnectCustomKeyStore, idle).on("idle").undoneBy(kms.OpDisconnectCustomKeyStore, idle)
	f.add(blocked, kms.OpDeleteCustomKeyStore, idle).on("idle")
	f.add(applied, kms.OpDisconnectCustomKeyStore, connected)
}

func walkSecret(f *walkFixture) {
	const name = "kv/db"
	version := func(n int) any { return &kms.SecretVersionsRequest{Name: name, Versions: []int{n}} }
	limit := func(n int) any { return &kms.UpdateSecretRequest{Name: name, MaxVersions: &n} }
	f.putSecret(name, "one", "two", "three")
	f.do(kms.OpUpdateSecret, limit(6))
	f.do(kms.OpDeleteSecretVersions, version(1))
	f.watch(access, "version 1", f.Root, kms.OpGetSecret, &kms.GetSecretRequest{Name: name, Version: 1})

	f.add(applied, kms.OpUpdateSecret, &kms.UpdateSecretRequest{Name: name, Metadata: tagged("a", "b")}).as("metadata")
	f.add(applied, kms.OpUpdateSecret, &kms.UpdateSecretRequest{Name: name, CASRequired: new(true)}).as("cas")
	f.add(applied, kms.OpUpdateSecret, limit(50)).as("higher limit").on("limit")
	f.add(reported, kms.OpUpdateSecret, limit(5)).as("lower limit").on("limit")
	f.add(applied, kms.OpUpdateSecret, func(s *walkSide) {
		s.do(kms.OpUpdateSecret, limit(100))
		for i := range 5 {
			s.putSecret(name, fmt.Sprint(s.name, i))
		}
	}).as("higher limit and writes").on("limit")
	f.add(applied, kms.OpPutSecret, func(s *walkSide) { s.putSecret(name, s.name) }).on("existence")
	f.add(applied, kms.OpPutSecret, func(s *walkSide) { s.putSecret("kv/new", s.name) }).as("new")
	f.add(applied, kms.OpImportSecret, st.ValidRequests[kms.OpImportSecret].Request(&st.Subject{Identity: "a"}))
	f.add(applied, kms.OpDeleteSecretVersions, version(2))
	f.add(offered, kms.OpUndeleteSecretVersions, version(1)).on("version").
		undoneBy(kms.OpDeleteSecretVersions, version(1))
	f.add(blocked, kms.OpDestroySecretVersions, version(1)).as("deleted").on("version")
	f.add(blocked, kms.OpDestroySecretVersions, version(2))
	f.add(blocked, kms.OpDestroySecret, &kms.SecretRequest{Name: name}).on("existence")
}

func walkMount(f *walkFixture) {
	const path = "team"
	f.do(kms.OpCreateMount, &kms.CreateMountRequest{Path: path, Type: kms.MountKV, MaxVersions: new(20)})
	f.add(applied, kms.OpUpdateMount, &kms.UpdateMountRequest{Path: path, Description: new("new")})
	f.add(applied, kms.OpUpdateMount, &kms.UpdateMountRequest{Path: path, CASRequired: new(true)}).as("cas")
	f.add(applied, kms.OpUpdateMount, &kms.UpdateMountRequest{Path: path, MaxVersions: new(50)}).as("more").on("limit")
	f.add(reported, kms.OpUpdateMount, &kms.UpdateMountRequest{Path: path, MaxVersions: new(3)}).as("fewer").on("limit")
	f.add(reported, kms.OpUpdateMount, &kms.UpdateMountRequest{Path: path, DropOldest: new(true)}).as("drop")
	f.add(reported, kms.OpDeleteMount, &kms.MountRequest{Path: path}).on("limit")
	f.add(applied, kms.OpCreateMount, &kms.CreateMountRequest{Path: "added", Type: kms.MountKV})
	f.add(reported, kms.OpCreateMount, func(s *walkSide) {
		if !succeeds(s.node.Do(s.Root, kms.OpUpdateMount,
			&kms.UpdateMountRequest{Path: "small", MaxVersions: new(3)})) {
			s.do(kms.OpCreateMount, &kms.CreateMountRequest{Path: "small", Type: kms.MountKV, MaxVersions: new(3)})
		}
	}).as("limited")
}

func (s *walkSide) newKMIPClient(name string) st.Credentials {
	cert := st.KMIPCertificate(st.Operator, name, st.KMIPExpiry)
	s.do(kms.OpCreateKMIPClient,
		&kms.CreateKMIPClientRequest{Name: name, Scope: st.KMIPScope, Certificate: st.CertificatePEM(cert)})
	who := st.Credentials{KMIP: cert}
	s.watch(access, "client "+name, who, kms.OpQueryKMIP, &kms.Empty{})
	return who
}

func walkObject(f *walkFixture) {
	who := f.newKMIPClient("mariadb")
	client := f.tenants().As(who)
	id, hidden := client.Register(f.t, "first"), client.Register(f.t, "hidden")
	destroyHidden := func(s *walkSide) {
		s.tenants().Must(s.t, who, kms.OpDestroyObject, &kms.ObjectRequest{ObjectID: hidden})
	}
	destroyHidden(f.walkSide)
	f.watch(access, "hidden object", who, kms.OpGetObject, &kms.ObjectRequest{ObjectID: hidden})
	f.probes = append(f.probes, func(w *world, all facts) {
		for _, o := range w.asRoot().Objects(w.t) {
			if a, err := w.node.Do(who, kms.OpGetObject, &kms.ObjectRequest{ObjectID: o.ID}); err == nil {
				all.set(readable, o.ID, "value", true)
				all.set(readable, o.ID, "replacement", a.(*kms.Object).ReplacedBy)
				all.set(readable, o.ID, "custom attribute", len(a.(*kms.Object).Attributes.Others))
			}
		}
	})
	add := func(outcome walkOutcome, op *kms.Operation, q any) *walkChange {
		return f.add(outcome, op, func(s *walkSide) { s.tenants().Must(s.t, who, op, q) })
	}
	add(applied, kms.OpSetObjectAttribute, &kms.SetObjectAttributeRequest{ObjectID: id,
		Attribute: kms.ObjectAttributes{Others: []kms.ObjectAttribute{{Name: "x-note", Value: []byte("note")}}}})
	add(applied, kms.OpSetObjectAttribute, &kms.SetObjectAttributeRequest{ObjectID: id, Modify: true,
		Attribute: kms.ObjectAttributes{Name: "second"}}).as("name").on("state")
	add(applied, kms.OpCreateObject, &kms.CreateObjectRequest{Bytes: 32})
	add(applied, kms.OpRegisterObject, st.RegisterRequest("registered"))
	add(applied, kms.OpActivateObject, &kms.ObjectRequest{ObjectID: id}).on("state")
	add(applied, kms.OpRevokeObject, &kms.RevokeObjectRequest{ObjectID: id, Reason: 2, Compromised: true}).on("state")
	f.add(applied, kms.OpGenerateObject, &kms.GenerateObjectRequest{Scope: st.KMIPScope, Name: "generated"})
	f.add(applied, kms.OpDeactivateObject, &kms.DeactivateObjectRequest{ObjectID: id, Compromised: true}).on("state")
	f.add(blocked, kms.OpDestroyObject, func(s *walkSide) {
		q := &kms.ObjectRequest{ObjectID: id}
		if !succeeds(s.node.Do(who, kms.OpGetObject, q)) { // The merge has hidden it; follow the item's advice.
			s.do(kms.OpRestoreObject, &kms.RestoreObjectRequest{ObjectID: id})
		}
		s.tenants().Must(s.t, who, kms.OpDestroyObject, q)
	}).on("state")
	add(applied, kms.OpRekeyObject, &kms.RekeyObjectRequest{ObjectID: id}).on("state")
	f.add(applied, kms.OpRenameObject, &kms.RenameObjectRequest{ObjectID: id, Name: "third"}).on("state")
	f.add(reported, kms.OpRestoreObject, &kms.RestoreObjectRequest{ObjectID: hidden}).
		undoneBy(kms.OpDestroyObject, destroyHidden)
}

var rekeyChange = newChange(reported, kms.OpRekeyFinish, func(s *walkSide) {
	made := ask[ceremony.RekeyAnswer](s.world, kms.OpRekey,
		&ceremony.RekeyRequest{Shares: 1, Threshold: 1, KeyShares: s.shares})
	s.must(s.finish(made))
	s.must(s.node.Reseal(s.t.Context()))
	s.shares = made.Shares
})

func walkCluster(f *walkFixture) {
	f.watchLogin(f.node.CreateAccount(st.BobID))
	f.do(kms.OpCreateAccountAlias, &kms.AccountAliasRequest{AccountAlias: "former"})
	f.do(kms.OpPutAuthMount, &kms.PutAuthMountRequest{Path: "ci/jwt"})
	f.addDescription()
	f.changes = append(f.changes, rekeyChange)
	f.add(offered, kms.OpCreateAccount, func(s *walkSide) { s.watchLogin(s.node.CreateAccount(st.AliceID)) })
	f.add(offered, kms.OpCreateAccount, func(s *walkSide) {
		root := s.node.CreateAccount(map[string]string{"here": "333333333333", "there": "444444444444"}[s.name])
		s.watch(access, "key of "+root.AccessKeyID, root, kms.OpEncrypt,
			&kms.EncryptRequest{KeyID: s.node.CreateKey(root), Plaintext: []byte("x")})
	}).as("with a key")
	f.add(reported, kms.OpCreateAccountAlias, &kms.AccountAliasRequest{AccountAlias: "latter"}).on("alias")
	f.add(reported, kms.OpDeleteAccountAlias, &kms.DeleteAccountAliasRequest{AccountAlias: "former"}).on("alias")
	f.add(offered, kms.OpPutAuthMount, &kms.PutAuthMountRequest{Path: "ci/new"}).as("new")
	f.add(reported, kms.OpPutAuthMount, &kms.PutAuthMountRequest{Path: "ci/jwt", RolePrefix: "x"}).on("mount")
	f.add(reported, kms.OpDeleteAuthMount, &kms.AuthMountRequest{Path: "ci/jwt"}).on("mount")
	values := map[string]string{kms.SettingRevocationBound: "30s 5m", kms.SettingSiteAwayAfter: "2h",
		kms.SettingAcknowledgeSites: "2", kms.SettingRequireMounts: "true"}
	for _, name := range slices.Sorted(maps.Keys(kms.Settings)) {
		for value := range strings.SplitSeq(values[name], " ") { // A new setting fails until it has a value.
			f.add(reported, kms.OpPutSetting, func(s *walkSide) {
				s.node.Service.Sites = &st.Sites{Others: []*st.Site{{Name: "b"}}}
				s.do(kms.OpPutSetting, &kms.PutSettingRequest{Name: name, Value: value})
			}).as(name + " " + value).on(name)
		}
	}
	for _, bound := range []time.Duration{time.Second, day} {
		f.add(reported, kms.OpSetSiteBound, func(s *walkSide) { // The test node's own handler stores nothing.
			s.Commit(membership.SetSiteBound(s.State(), "b", bound, s.Now()))
			s.must(s.node.CatchUp(s.t.Context()))
		}).as(kms.ShortDuration(bound)).on("bound")
	}
}

func walkSuspendedAccount(f *walkFixture) {
	alice, bob := &kms.AccountRequest{AccountID: st.AliceID}, &kms.AccountRequest{AccountID: st.BobID}
	f.watchLogin(f.node.CreateAccount(st.AliceID))
	f.watchLogin(f.node.CreateAccount(st.BobID))
	f.do(kms.OpSuspendAccount, bob)
	f.addDescription()
	f.add(applied, kms.OpSuspendAccount, alice)
	f.add(applied, kms.OpDisableAccount, alice)
	f.add(offered, kms.OpResumeAccount, bob).undoneBy(kms.OpSuspendAccount, bob)
}

func walkAutoUnseal(f *walkFixture) {
	newKey := func() func(*walkSide) {
		path := filepath.Join(f.t.TempDir(), "key")
		f.must(provider.WriteFile(path))
		p, err := provider.New(provider.SchemeFile+path, provider.Node{})
		f.must(err)
		return func(s *walkSide) {
			s.node.Service.Controls.Provider = p
			s.do(kms.OpAddAutoUnseal, &ceremony.AddAutoUnsealRequest{KeyShares: s.shares})
		}
	}
	newKey()(f.walkSide)
	name := ask[ceremony.AutoUnsealAnswer](f.world, kms.OpGetAutoUnseal, &kms.Empty{}).Keys[0].Name
	f.addDescription()
	f.add(reported, kms.OpAddAutoUnseal, newKey())
	f.add(reported, kms.OpRemoveAutoUnseal, &ceremony.RemoveAutoUnsealRequest{Name: name})
}
