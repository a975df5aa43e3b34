package keys_test

import (
	"bytes"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/crypto"
	"github.com/lockstep-kms/lockstep/service/keys"
	"github.com/lockstep-kms/lockstep/service/material"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// sited is a world with the sites a and b, and one key of Alice.
type sited struct {
	*world
	t     *testing.T
	do    servicetest.Caller
	sites *servicetest.Sites
	b     *servicetest.Site
	key   string
}

func newSited(t *testing.T) *sited {
	w, o := &sited{t: t, b: &servicetest.Site{Name: "b"}}, servicetest.TwoRegions
	w.sites = &servicetest.Sites{Others: []*servicetest.Site{w.b}}
	o.Sites = w.sites
	w.world = newWorld(t, o)
	w.do, w.key = w.In(servicetest.FirstRegion), w.CreateKey(w.Alice)
	return w
}

func (w *sited) set(name, value string) {
	w.t.Helper()
	w.Must(w.t, w.Root, kms.OpPutSetting, &kms.PutSettingRequest{Name: name, Value: value})
}

func (w *sited) rotate() kms.KeyMetadata {
	w.t.Helper()
	return w.do.Must(w.t, kms.OpRotateKeyOnDemand, &kms.KeyRequest{KeyID: w.key}).(*kms.KeyAnswer).Key
}

// want lets the leader activate what it can, and checks which version then encrypts and which versions wait.
func (w *sited) want(encrypts uint32, waiting ...int) {
	w.t.Helper()
	servicetest.Want(w.t, "activating", w.ActivateArrived(w.t.Context()), "")
	h, _ := material.ParseHeader(w.do.Encrypt(w.t, w.key))
	if got := w.do.Describe(w.t, w.key).WaitingVersions; h.KeyVersion != encrypts || !slices.Equal(got, waiting) {
		w.t.Fatalf("version %d encrypts and %v wait, want %d and %v", h.KeyVersion, got, encrypts, waiting)
	}
}

func TestEveryRotationWaitsForTheOtherSite(t *testing.T) {
	external := func(w *sited, how ...func(*kms.ImportKeyMaterialRequest)) *servicetest.Import {
		w.key = w.do.NewKey(w.t, servicetest.ExternalKey).KeyID
		c := w.do.BeginImport(w.t, w.key)
		c.Complete(w.t, servicetest.RandomBytes(32), how...)
		return c
	}
	for name, rotate := range map[string]func(w *sited){
		"on demand": func(w *sited) { w.rotate() },
		"transit": func(w *sited) {
			w.do.Must(w.t, kms.OpRotateKeyOnDemand, &keys.TransitRotateRequest{KeyID: w.key})
		},
		"managed, by schedule": func(w *sited) {
			w.key = w.do.Describe(w.t, "alias/aws/s3").KeyID
			w.pass(w.t, 367*24*time.Hour)
		},
		"imported": func(w *sited) {
			external(w).Complete(w.t, servicetest.RandomBytes(32), asNew)
			w.rotate()
			w.WantRefused(w.t, "deleting without an id", w.do, kms.OpDeleteImportedKeyMaterial,
				&kms.DeleteImportedKeyMaterialRequest{KeyID: w.key}, kms.CodeInvalidState)
		},
		"moved": func(w *sited) { external(w, fromVault(1, "")).Complete(w.t, vaultMaterial, fromVault(2, "")) },
		"replica key": func(w *sited) {
			w.key = w.do.NewKey(w.t, &kms.CreateKeyRequest{MultiRegion: true}).KeyID
			w.do.Replicate(w.t, w.key, servicetest.SecondRegion)
			w.rotate()
			w.do = w.In(servicetest.SecondRegion)
		},
		"replicated meanwhile": func(w *sited) {
			w.key = w.do.NewKey(w.t, &kms.CreateKeyRequest{MultiRegion: true}).KeyID
			w.rotate()
			w.do.Replicate(w.t, w.key, servicetest.SecondRegion)
			w.do = w.In(servicetest.SecondRegion)
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newSited(t)
			w.b.Away = time.Minute
			rotate(w)
			w.want(1, 2)
			w.b.Away = 0
			w.want(2)
			audited := strings.Count(string(w.Lines()), kms.EventActivateKeyMaterial)
			if audited != 1 || w.sites.Without != 0 || w.Catalog.View().AnyWaiting() {
				t.Errorf("%d audit records, %d versions without a site", audited, w.sites.Without)
			}
		})
	}
}

func TestRotationReturnsWithTheVersionInUse(t *testing.T) {
	w := newSited(t)
	for _, proposals := range []int{2, 1} { // with sites, and without
		before := w.Counts().Proposals
		k := w.rotate()
		w.do.WantDecrypts(t, w.key, w.do.Encrypt(t, w.key), k.CurrentKeyMaterialID)
		newest := servicetest.KeyOn(t, w.Node, w.key).Newest()
		if n := w.Counts().Proposals - before; n != proposals || k.CurrentKeyMaterialID != newest.ID {
			t.Errorf("%d transactions, want %d: %+v", n, proposals, k)
		}
		w.sites.Others = nil
	}
}

func TestOnlyVersionsThatTheSitesWereAskedAboutAreActivated(t *testing.T) {
	w := newSited(t)
	w.sites.Asked = func() {
		w.b.StuckAt = w.State().Index()
		w.rotate()
	}
	w.rotate()
	w.want(2, 3)
	w.do.WantMaterials(t, w.key, "NON_CURRENT", "CURRENT  ON_DEMAND", "PENDING_ROTATION  ON_DEMAND")
	if s := w.do.Rotation(t, w.key); s.OnDemandRotationStartDate == nil || s.WaitingVersion == 0 {
		t.Errorf("%+v", s)
	}
}

func TestVersionsAreUsedWithoutASiteThatIsAway(t *testing.T) {
	w := newSited(t)
	w.sites.Others = append(w.sites.Others, &servicetest.Site{Name: "c"})
	w.b.Away = time.Second // Leaders change so often that none sees a longer silence.
	w.rotate()
	w.Advance(59 * time.Minute)
	w.rotate()
	w.want(1, 2, 3)
	w.Advance(time.Minute)
	w.want(2, 3)
	w.b.Away = 30 * time.Minute
	w.want(2, 3)
	w.set(kms.SettingSiteAwayAfter, "30m")
	if k := w.rotate(); k.WaitingVersions != nil {
		t.Errorf("%v wait for a site that has long been away", k.WaitingVersions)
	}
	if n := strings.Count(string(w.Lines()), `"missingSites":"b"`); n != 3 || w.sites.Without != 3 {
		t.Errorf("%d audit records and %d counted, want 3", n, w.sites.Without)
	}
}

func TestAClockJumpDoesNotEndTheWait(t *testing.T) {
	w := newSited(t)
	note := func(c fsm.Clock) {
		write, _ := w.State().PutClock(c)
		w.Commit(&fsm.Txn{ID: servicetest.NewTxnID(), Event: "test", Based: w.Now(), Writes: []fsm.Write{write}})
		servicetest.Want(t, "catching up", w.CatchUp(t.Context()), "")
	}
	w.b.Away = time.Second
	w.rotate()
	before := fsm.Clock{Seen: w.Now()}
	note(before)
	w.Advance(2 * time.Hour)
	w.want(1, 2)
	note(before.Noted(before.Seen, w.Now()))
	w.want(1, 2)
}

func TestRestoredVersionsGoOnWaiting(t *testing.T) {
	w := newSited(t)
	w.b.Away = time.Second
	w.rotate()
	var saved bytes.Buffer
	servicetest.Want(t, "saving", w.State().WriteSnapshot(&saved), "")
	w.Advance(24 * time.Hour)
	servicetest.Restore(t, w.Cluster, saved.Bytes())
	servicetest.Want(t, "the restore", w.Catalog.WaitOpened(t.Context(), math.MaxInt64), kms.CodeSealed)
	w.Node.Unseal()
	w.want(1, 2)
	w.sites.Others = nil
	w.want(2)
}

// TestAWaitingVersionOnlyDecryptsAndVerifies takes the view of a site that was cut off between the two transactions.
func TestAWaitingVersionOnlyDecryptsAndVerifies(t *testing.T) {
	w := newSited(t)
	id := w.rotate().CurrentKeyMaterialID
	ciphertext := w.do.Encrypt(t, w.key)
	w.Touch(t, func(ids catalog.IDs) fsm.Ref { return ids.Key(servicetest.AliceScope, w.key) },
		func(body any) { body.(*kms.Key).Materials[1].WaitingSince = w.Now() })
	servicetest.Want(t, "catching up", w.CatchUp(t.Context()), "")
	w.do.WantDecrypts(t, w.key, ciphertext, id)
	q := &crypto.TransitRequest{KeyID: w.key}
	q.Ciphertext.Version, q.Ciphertext.Bytes = 2, ciphertext
	w.do.Must(t, kms.OpDecrypt, q)

	w.WantRefused(t, "choosing it", w.do, kms.OpEncrypt,
		&crypto.TransitRequest{KeyID: w.key, KeyVersion: 2, Plaintext: []byte("x")}, kms.CodeInvalidState)
	w.WantRefused(t, "forcing it", w.do, kms.OpDisableKey,
		&keys.MinVersionsRequest{KeyID: w.key, MinEncryptionVersion: new(2)}, kms.CodeInvalidState)
	k := w.do.Must(t, kms.OpDescribeKey, &keys.TransitDescribeRequest{KeyID: w.key}).(*keys.TransitKey)
	if len(k.Materials) != 1 {
		t.Errorf("Vault's clients see %d versions", len(k.Materials))
	}
}

func TestAWaitingVersionDoesNotSign(t *testing.T) {
	w := newSited(t)
	key := w.do.NewKey(t, &kms.CreateKeyRequest{KeySpec: kms.ECCNISTEdwards25519, KeyUsage: kms.SignVerify}).KeyID
	w.b.Away = time.Second
	w.do.Must(t, kms.OpRotateKeyOnDemand, &keys.TransitRotateRequest{KeyID: key})
	for version := 1; version <= 2; version++ {
		signed := w.do.Must(t, kms.OpSign, &crypto.TransitSignRequest{KeyID: key}).(*crypto.TransitAnswer)
		public := w.do.Must(t, kms.OpGetPublicKey, &crypto.TransitPublicKeysRequest{KeyID: key})
		if n := len(public.(*crypto.TransitPublicKeys).Versions); signed.Version != version || n != version {
			t.Errorf("version %d signs and %d are public, want %d", signed.Version, n, version)
		}
		w.b.Away = 0
		servicetest.Want(t, "activating", w.ActivateArrived(t.Context()), "")
	}
}

func TestTwoSitesRefuseNewDataButNoRevocation(t *testing.T) {
	w := newSited(t)
	w.set(kms.SettingAcknowledgeSites, "2")
	w.do.Must(t, kms.OpPutSecret, servicetest.PutSecretRequest("kv/a", "", 1))
	w.do.Must(t, kms.OpEnableKeyRotation, &kms.EnableKeyRotationRequest{KeyID: w.key})
	external := w.do.NewKey(t, servicetest.ExternalKey).KeyID
	w.b.Away = 2 * time.Hour
	for op, q := range map[*kms.Operation]any{
		kms.OpCreateKey:         &keys.TransitCreateRequest{},
		kms.OpRotateKeyOnDemand: &kms.KeyRequest{KeyID: w.key},
		kms.OpImportKeyMaterial: w.do.BeginImport(t, external).Request(t, vaultMaterial),
		kms.OpPutSecret:         servicetest.PutSecretRequest("kv/a", "", 2),
		kms.OpEncrypt:           &kms.EncryptRequest{KeyID: "alias/aws/s3", Plaintext: []byte("x")},
	} {
		before := w.State().Index()
		_, err := w.Do(w.Alice, op, q)
		servicetest.Want(t, op.Name, err, kms.CodeUnavailable)
		if w.State().Index() != before || !strings.Contains(err.Error(), "acknowledge_sites 1") {
			t.Errorf("%s wrote something, or names no remedy: %v", op.Name, err)
		}
	}
	w.do.Must(t, kms.OpDisableKey, &kms.KeyRequest{KeyID: w.key})
	w.do.Must(t, kms.OpEnableKey, &kms.KeyRequest{KeyID: w.key})
	w.pass(t, 367*24*time.Hour)
	w.want(1, 2)

	lagging := w.Cluster.Node(servicetest.Options{Sites: w.sites})
	lagging.Lag(true)
	w.set(kms.SettingAcknowledgeSites, "1")
	lagging.CreateKey(w.Alice)
	w.want(2)
}

func TestRetriesAreNotAcknowledgedByOneSite(t *testing.T) {
	for name, row := range map[string]struct {
		op      *kms.Operation
		request any
		code    kms.Code
	}{
		"key":    {kms.OpCreateKey, &kms.CreateKeyRequest{}, kms.CodeOutcomeUnknown},
		"secret": {kms.OpPutSecret, servicetest.PutSecretRequest("kv/a", "", 2), kms.CodeOutcomeUnknown},
		"first use": {kms.OpEncrypt, &kms.EncryptRequest{KeyID: "alias/aws/s3", Plaintext: []byte("x")},
			kms.CodeUnavailable},
	} {
		w := newSited(t)
		w.set(kms.SettingAcknowledgeSites, "2")
		w.do.Must(t, kms.OpPutSecret, servicetest.PutSecretRequest("kv/a", "", 1))
		try := func(when string, code kms.Code) {
			t.Helper()
			c := servicetest.Call(w.Alice, row.op, row.request)
			c.IdempotencyKey = "once"
			_, err := w.Service.Do(t.Context(), c)
			servicetest.Want(t, name+", "+when, err, code)
		}
		w.b.StuckAt = w.State().Index()
		try("as the link fails", row.code)
		w.b.Away = 2 * time.Hour
		try("while it is down", row.code)
		w.sites.Others = append(w.sites.Others, &servicetest.Site{Name: "c"})
		w.b.Away = time.Second
		try("with any second site", "")
	}
}

func TestANewKeyEncryptsOnceTwoSitesHaveIt(t *testing.T) {
	w := newSited(t)
	w.set(kms.SettingAcknowledgeSites, "2")
	text := []byte("x")
	for alias, q := range map[string]any{
		"alias/batch":   &kms.EncryptBatchRequest{KeyID: "alias/batch", Items: []kms.EncryptItem{{Plaintext: text}}},
		"alias/transit": &crypto.TransitRequest{KeyID: "alias/transit", Plaintext: text},
	} {
		w.b.StuckAt = w.State().Index()
		_, err := w.Do(w.Alice, kms.OpCreateKey, &kms.CreateKeyRequest{AliasName: alias})
		servicetest.Want(t, alias, err, kms.CodeOutcomeUnknown)
		w.WantRefused(t, alias, w.do, kms.OpEncrypt, q, kms.CodeUnavailable)
		w.b.StuckAt = 0
		w.do.Must(t, kms.OpEncrypt, q)
	}
}

func TestSettingsOfSites(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	put := func(name, value string, code kms.Code) {
		t.Helper()
		_, err := w.Do(w.Root, kms.OpPutSetting, &kms.PutSettingRequest{Name: name, Value: value})
		servicetest.Want(t, name+" "+value, err, code)
	}
	put(kms.SettingSiteAwayAfter, "7d", "")
	put(kms.SettingAcknowledgeSites, "2", kms.CodeInvalidState)
	for _, value := range []string{"0", "3", "999ms", "8d", "default"} {
		put(kms.SettingSiteAwayAfter, value, kms.CodeValidation)
		put(kms.SettingAcknowledgeSites, value, kms.CodeValidation)
	}
}

func TestALaggingNodeAsksForTheSecondSite(t *testing.T) {
	for op, q := range map[*kms.Operation]any{
		kms.OpCreateKey: &kms.CreateKeyRequest{},
		kms.OpPutSecret: servicetest.PutSecretRequest("kv/a", "", 2),
		kms.OpEncrypt:   &kms.EncryptRequest{KeyID: "alias/aws/s3", Plaintext: []byte("x")},
	} {
		t.Run(op.Name, func(t *testing.T) {
			w := newSited(t)
			w.do.Must(t, kms.OpPutSecret, servicetest.PutSecretRequest("kv/a", "", 1))
			lagging := w.Cluster.Node(servicetest.Options{Sites: w.sites})
			lagging.Lag(true)
			w.set(kms.SettingAcknowledgeSites, "2")
			w.b.Away = time.Second
			_, err := lagging.Do(w.Alice, op, q)
			servicetest.Want(t, "with one site", err, kms.CodeUnavailable)
		})
	}
}

func TestLaggingNodeGoesByThePresentSites(t *testing.T) {
	for name, miss := range map[string]func(*sited, *servicetest.Node, *servicetest.Sites){
		"a longer site_away_after": func(w *sited, _ *servicetest.Node, _ *servicetest.Sites) {
			w.b.Away = 2 * time.Hour
			w.set(kms.SettingSiteAwayAfter, "7d")
		},
		"the first node of a second site": func(w *sited, n *servicetest.Node, known *servicetest.Sites) {
			w.b.Away = time.Second
			known.Others = []*servicetest.Site{}
			w.CreateKey(w.Bob) // This stands for the entry of the join.
			n.SetFaults(servicetest.Faults{Confirm: func() error { known.Others = w.sites.Others; return nil }})
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newSited(t)
			known := &servicetest.Sites{Others: w.sites.Others}
			n := w.Cluster.Node(servicetest.Options{Sites: known})
			n.Lag(true)
			miss(w, n, known)
			_, err := n.Do(w.Alice, kms.OpRotateKeyOnDemand, &kms.KeyRequest{KeyID: w.key})
			servicetest.Want(t, "rotating", err, "")
			servicetest.Want(t, "catching up", w.CatchUp(t.Context()), "")
			w.want(1, 2)
		})
	}
}
