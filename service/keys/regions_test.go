package keys_test

import (
	"fmt"
	"maps"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

const thirdRegion = "ap-south-1"

// threeRegions returns a world that serves three regions, and a doer for alice in each region.
func threeRegions(t *testing.T) (w *world, first, second, third servicetest.Caller) {
	t.Helper()
	w = newWorld(t, servicetest.Options{Regions: []string{servicetest.FirstRegion, servicetest.SecondRegion,
		thirdRegion}})
	return w, w.In(servicetest.FirstRegion), w.In(servicetest.SecondRegion), w.In(thirdRegion)
}

// checkCrossRegion encrypts in each region and checks that every region can decrypt the result.
func checkCrossRegion(t *testing.T, key, material string, all ...servicetest.Caller) {
	t.Helper()
	for _, from := range all {
		ciphertext := from.Encrypt(t, key)
		for _, to := range all {
			to.WantDecrypts(t, key, ciphertext, material)
		}
	}
}

// A replica key shares its id and material with its primary key, and nothing else.
func TestRegionsShareMaterial(t *testing.T) {
	w, first, second, third := threeRegions(t)
	q := &kms.CreateKeyRequest{MultiRegion: true, Description: "primary", Tags: map[string]string{"a": "1"}}
	k := first.NewKey(t, q)
	key := k.KeyID
	if len(key) != 36 || !strings.HasPrefix(key, "mrk-") || !k.MultiRegion {
		t.Errorf("made %+v", k)
	}
	first.WantMultiRegion(t, key, "PRIMARY", servicetest.FirstRegion)
	single := first.NewKey(t, servicetest.SymmetricKey)
	if strings.HasPrefix(single.KeyID, "mrk-") || single.MultiRegion || single.MultiRegionConfiguration != nil {
		t.Errorf("made %+v", single)
	}
	to := func(key, region string) *kms.ReplicateKeyRequest {
		return &kms.ReplicateKeyRequest{KeyID: key, ReplicaRegion: region}
	}
	w.WantRefused(t, "no region", first, kms.OpReplicateKey, to(key, ""), kms.CodeValidation)
	w.WantRefused(t, "an unserved region", first, kms.OpReplicateKey, to(key, "eu-central-1"), kms.CodeValidation)
	w.WantRefused(t, "its own region", first, kms.OpReplicateKey, to(key, servicetest.FirstRegion),
		kms.CodeAlreadyExists)
	w.WantRefused(t, "a single-region key", first, kms.OpReplicateKey, to(single.KeyID, servicetest.SecondRegion),
		kms.CodeUnsupported)
	w.WantRefused(t, "a key of another region", second, kms.OpDescribeKey, &kms.DescribeKeyRequest{KeyID: key},
		kms.CodeNotFound)
	w.WantRefused(t, "a policy that is none", first, kms.OpReplicateKey, &kms.ReplicateKeyRequest{KeyID: key,
		ReplicaRegion: servicetest.SecondRegion, Policy: "{}"}, kms.CodeMalformedPolicy)

	full := to(key, servicetest.SecondRegion)
	full.Description, full.Tags = "replica", map[string]string{"b": "2"}
	a := first.Must(t, kms.OpReplicateKey, full).(*kms.ReplicateKeyAnswer)
	arn := "arn:aws:kms:" + servicetest.SecondRegion + ":" + servicetest.AliceID + ":key/" + key
	if a.Key.ARN != arn || a.Key.Region != servicetest.SecondRegion || a.Key.Description != "replica" ||
		!maps.Equal(a.Tags, full.Tags) ||
		a.Policy != auth.DefaultKeyPolicy("aws", servicetest.AliceID) || a.Key.KeyState != kms.StateEnabled ||
		a.Key.CurrentKeyMaterialID != k.CurrentKeyMaterialID {
		t.Errorf("replicated %+v", a)
	}
	w.WantRefused(t, "a region that has one", first, kms.OpReplicateKey, full, kms.CodeAlreadyExists)
	w.WantRefused(t, "a replica", second, kms.OpReplicateKey, to(key, thirdRegion), kms.CodeUnsupported)
	first.Replicate(t, key, thirdRegion)
	first.WantMultiRegion(t, key, "PRIMARY", servicetest.FirstRegion, servicetest.SecondRegion, thirdRegion)
	second.WantMultiRegion(t, key, "REPLICA", servicetest.FirstRegion, servicetest.SecondRegion, thirdRegion)
	third.WantMultiRegion(t, key, "REPLICA", servicetest.FirstRegion, servicetest.SecondRegion, thirdRegion)
	checkCrossRegion(t, key, k.CurrentKeyMaterialID, first, second, third)

	// A region's own properties do not affect the other regions.
	w.WantRefused(t, "the ARN of another region", first, kms.OpEncrypt,
		&kms.EncryptRequest{KeyID: arn, Plaintext: []byte(servicetest.Message)}, kms.CodeNotFound)
	first.Must(t, kms.OpUpdateKeyDescription, &kms.UpdateKeyDescriptionRequest{KeyID: key, Description: "changed"})
	third.Must(t, kms.OpTagResource, &kms.TagResourceRequest{KeyID: key, Tags: map[string]string{"c": "3"}})
	second.Must(t, kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: "alias/here", TargetKeyID: key})
	for i, do := range []servicetest.Caller{first, second, third} {
		var tags []string
		for _, tag := range do.Must(t, kms.OpListResourceTags,
			&kms.KeyListRequest{KeyID: key}).(*kms.ListResourceTagsAnswer).Tags {
			tags = append(tags, tag.Key+tag.Value)
		}
		aliases := len(do.Must(t, kms.OpListAliases,
			&kms.ListAliasesRequest{KeyID: key}).(*kms.ListAliasesAnswer).Aliases)
		got := fmt.Sprint(do.Describe(t, key).Description, tags, aliases)
		if want := []string{"changed[a1]0", "replica[b2]1", "[c3]0"}[i]; strings.ReplaceAll(got, " ", "") != want {
			t.Errorf("region %d has %s, want %s", i, got, want)
		}
	}
	second.Must(t, kms.OpDisableKey, &kms.KeyRequest{KeyID: "alias/here"})
	first.WantState(t, key, kms.StateEnabled)
	second.WantState(t, key, kms.StateDisabled)
	w.WantRefused(t, "where it is disabled", second, kms.OpEncrypt,
		&kms.EncryptRequest{KeyID: key, Plaintext: []byte(servicetest.Message)}, kms.CodeKeyDisabled)
	checkCrossRegion(t, key, k.CurrentKeyMaterialID, first, third)
}

// Signing keys and MAC keys are also the same in all their regions.
func TestRegionsOfOtherKeys(t *testing.T) {
	_, first, second, _ := threeRegions(t)
	q := *servicetest.SigningKey
	q.MultiRegion = true
	key := first.NewKey(t, &q).KeyID
	first.Replicate(t, key, servicetest.SecondRegion)
	s := &servicetest.Subject{Name: key}
	s.Signature = first.Must(t, kms.OpSign, servicetest.SignRequest(s)).(*kms.SignAnswer).Signature
	second.Must(t, kms.OpVerify, servicetest.ValidRequests[kms.OpVerify].Request(s))
	q = *servicetest.MACKey
	q.MultiRegion = true
	s.Name = first.NewKey(t, &q).KeyID
	first.Replicate(t, s.Name, servicetest.SecondRegion)
	s.MAC = second.Must(t, kms.OpGenerateMac, servicetest.MACRequest(s)).(*kms.GenerateMacAnswer).Mac
	first.Must(t, kms.OpVerifyMac, servicetest.ValidRequests[kms.OpVerifyMac].Request(s))
}

// Rotating the primary key rotates the key in all regions. When another key becomes the primary, the rotation settings
// move to it.
func TestRegionsRotateWithThePrimary(t *testing.T) {
	w, first, second, third := threeRegions(t)
	key := first.NewKey(t, servicetest.RegionalKey).KeyID
	first.Replicate(t, key, servicetest.SecondRegion, thirdRegion)
	all := []servicetest.Caller{first, second, third}
	byKey := &kms.KeyRequest{KeyID: key}
	enable := &kms.EnableKeyRotationRequest{KeyID: key, RotationPeriodInDays: new(90)}
	old := third.Encrypt(t, key)
	was := first.Describe(t, key).CurrentKeyMaterialID
	rotated := func(what string) {
		t.Helper()
		now := first.Describe(t, key).CurrentKeyMaterialID
		if now == was {
			t.Fatalf("%s: the material is still the same", what)
		}
		was = now
		for i, do := range all {
			if got := do.Describe(t, key).CurrentKeyMaterialID; got != now {
				t.Errorf("%s: region %d has %s, want %s", what, i, got, now)
			}
		}
		checkCrossRegion(t, key, now, all...)
	}
	made := was
	first.Must(t, kms.OpRotateKeyOnDemand, byKey)
	rotated("on demand")
	for _, do := range all {
		do.WantDecrypts(t, key, old, made)
	}
	for _, op := range []*kms.Operation{kms.OpRotateKeyOnDemand, kms.OpDisableKeyRotation} {
		w.WantRefused(t, op.Name+" of a replica", second, op, byKey, kms.CodeUnsupported)
	}
	w.WantRefused(t, "automatic rotation of a replica", second, kms.OpEnableKeyRotation, enable, kms.CodeUnsupported)

	first.Must(t, kms.OpEnableKeyRotation, enable)
	for i, do := range all {
		if r := do.Rotation(t, key); !r.KeyRotationEnabled || r.RotationPeriodInDays != 90 ||
			r.OnDemandRotations != 1 || r.NextRotationDate == nil {
			t.Errorf("region %d is rotated so: %+v", i, r)
		}
	}
	w.pass(t, 92*24*time.Hour)
	rotated("automatically")

	next := *first.Rotation(t, key).NextRotationDate
	move := func(region string) *kms.UpdatePrimaryRegionRequest {
		return &kms.UpdatePrimaryRegionRequest{KeyID: key, PrimaryRegion: region}
	}
	w.WantRefused(t, "to where it is", first, kms.OpUpdatePrimaryRegion, move(servicetest.FirstRegion),
		kms.CodeUnsupported)
	w.WantRefused(t, "to an unserved region", first, kms.OpUpdatePrimaryRegion, move("eu-central-1"),
		kms.CodeValidation)
	w.WantRefused(t, "from a replica", second, kms.OpUpdatePrimaryRegion, move(thirdRegion), kms.CodeUnsupported)
	second.Must(t, kms.OpDisableKey, byKey)
	w.WantRefused(t, "to a disabled replica", first, kms.OpUpdatePrimaryRegion, move(servicetest.SecondRegion),
		kms.CodeKeyDisabled)
	second.Must(t, kms.OpEnableKey, byKey)
	if a := first.Must(t, kms.OpUpdatePrimaryRegion,
		move(servicetest.SecondRegion)).(*kms.KeyAnswer).Key; a.MultiRegionConfiguration.MultiRegionKeyType !=
		"REPLICA" {
		t.Errorf("the former primary key is answered as %+v", a)
	}
	first.WantMultiRegion(t, key, "REPLICA", servicetest.SecondRegion, servicetest.FirstRegion, thirdRegion)
	second.WantMultiRegion(t, key, "PRIMARY", servicetest.SecondRegion, servicetest.FirstRegion, thirdRegion)
	third.WantMultiRegion(t, key, "REPLICA", servicetest.SecondRegion, servicetest.FirstRegion, thirdRegion)
	w.WantRefused(t, "the former primary key", first, kms.OpRotateKeyOnDemand, byKey, kms.CodeUnsupported)
	for i, do := range all {
		if r := do.Rotation(t, key); !r.KeyRotationEnabled || r.OnDemandRotations != 1 || r.NextRotationDate == nil ||
			!r.NextRotationDate.Equal(next) {
			t.Errorf("after the move region %d is rotated so: %+v", i, r)
		}
	}
	second.Must(t, kms.OpRotateKeyOnDemand, byKey)
	rotated("by the new primary key")
	before := w.RecordCount()
	w.pass(t, 91*24*time.Hour)
	rotated("automatically by the new primary key")
	var events []any
	for _, r := range w.Records()[before:] {
		if r["eventName"] == "RotateKey" {
			events = append(events, r["awsRegion"])
		}
	}
	if len(events) != 1 || events[0] != servicetest.SecondRegion {
		t.Errorf("rotations in %v", events)
	}
	single := first.NewKey(t, servicetest.RegionalKey).KeyID
	w.WantRefused(t, "where it has no replica", first, kms.OpUpdatePrimaryRegion,
		&kms.UpdatePrimaryRegionRequest{KeyID: single, PrimaryRegion: servicetest.SecondRegion}, kms.CodeUnsupported)
}

// A primary key is not deleted until its last replica key is gone, and the material is deleted with the last key.
func TestRegionsAreDestroyed(t *testing.T) {
	const days = 24 * time.Hour
	w, first, second, third := threeRegions(t)
	k := first.NewKey(t, servicetest.RegionalKey)
	key := k.KeyID
	first.Replicate(t, key, servicetest.SecondRegion, thirdRegion)
	byKey := &kms.KeyRequest{KeyID: key}
	schedule := func(do servicetest.Caller, window int) kms.KeyMetadata {
		t.Helper()
		return do.Must(t, kms.OpScheduleKeyDeletion, &kms.ScheduleKeyDeletionRequest{KeyID: key,
			PendingWindowInDays: &window}).(*kms.KeyAnswer).Key
	}
	if a := schedule(first, 9); a.KeyState != kms.StatePendingReplicaDeletion || a.DeletionDate != nil || a.PendingDeletionWindowInDays != 9 {
		t.Errorf("scheduled %+v", a)
	}
	checkCrossRegion(t, key, k.CurrentKeyMaterialID, second, third) // The replica keys keep working.
	w.WantRefused(t, "replicate", first, kms.OpReplicateKey,
		&kms.ReplicateKeyRequest{KeyID: key, ReplicaRegion: servicetest.SecondRegion}, kms.CodeInvalidState)
	w.pass(t, 30*days) // Waiting does not delete the primary key.
	first.WantState(t, key, kms.StatePendingReplicaDeletion)
	first.Must(t, kms.OpCancelKeyDeletion, byKey)
	first.WantState(t, key, kms.StateDisabled)
	first.Must(t, kms.OpEnableKey, byKey)
	checkCrossRegion(t, key, k.CurrentKeyMaterialID, first, second, third)
	schedule(first, 9)

	ciphertext := third.Encrypt(t, key)
	if a := schedule(second, 7); a.KeyState != kms.StatePendingDeletion || a.DeletionDate == nil {
		t.Errorf("scheduled %+v", a)
	}
	w.pass(t, 7*days)
	w.WantRefused(t, "a destroyed replica", second, kms.OpDescribeKey, &kms.DescribeKeyRequest{KeyID: key},
		kms.CodeNotFound)
	first.WantState(t, key, kms.StatePendingReplicaDeletion)
	first.WantMultiRegion(t, key, "PRIMARY", servicetest.FirstRegion, thirdRegion)
	third.WantMultiRegion(t, key, "REPLICA", servicetest.FirstRegion, thirdRegion)
	third.WantDecrypts(t, key, ciphertext, k.CurrentKeyMaterialID)

	schedule(third, 8)
	w.pass(t, 8*days)
	w.WantRefused(t, "the last replica", third, kms.OpDescribeKey, &kms.DescribeKeyRequest{KeyID: key},
		kms.CodeNotFound)
	got := first.Describe(t, key)
	if at := w.After(9 * days); got.KeyState != kms.StatePendingDeletion || got.DeletionDate == nil ||
		at.Sub(*got.DeletionDate).Abs() > time.Second {
		t.Fatalf("after its last replica the primary key is %+v, want its deletion at %v", got, at)
	}
	first.WantMultiRegion(t, key, "PRIMARY", servicetest.FirstRegion)
	if !w.live(k.CurrentKeyMaterialID) {
		t.Fatal("the material did not outlive the replicas")
	}
	first.Must(t, kms.OpCancelKeyDeletion, byKey)
	first.Must(t, kms.OpEnableKey, byKey)
	first.WantDecrypts(t, key, ciphertext, k.CurrentKeyMaterialID)
	schedule(first, 7)
	w.pass(t, 7*days-time.Minute)
	if !w.live(k.CurrentKeyMaterialID) {
		t.Fatal("the material went before the window was over")
	}
	w.pass(t, time.Minute)
	w.WantRefused(t, "the primary key", first, kms.OpDescribeKey, &kms.DescribeKeyRequest{KeyID: key}, kms.CodeNotFound)
	if w.live(k.CurrentKeyMaterialID) {
		t.Error("the material outlived the last key")
	}
}

// A replica of a key with imported material needs the same material imported. Announced material must be imported in
// every region before a rotation.
func TestRegionsOfImportedMaterial(t *testing.T) {
	w, first, second, _ := threeRegions(t)
	key := first.NewKey(t, &kms.CreateKeyRequest{MultiRegion: true, Origin: kms.OriginExternal}).KeyID
	w.WantRefused(t, "without material", first, kms.OpReplicateKey,
		&kms.ReplicateKeyRequest{KeyID: key, ReplicaRegion: servicetest.SecondRegion}, kms.CodeInvalidState)
	here, one, two := first.BeginImport(t, key), servicetest.RandomBytes(32), servicetest.RandomBytes(32)
	id := here.Complete(t, one)
	ciphertext := first.Encrypt(t, key)
	first.Replicate(t, key, servicetest.SecondRegion)
	second.WantState(t, key, kms.StatePendingImport)
	second.WantMaterials(t, key, "CURRENT PENDING_IMPORT")
	w.WantRefused(t, "before its import", second, kms.OpDecrypt,
		&kms.DecryptRequest{KeyID: key, CiphertextBlob: ciphertext}, kms.CodeInvalidState)
	there := second.BeginImport(t, key)
	q := there.Request(t, one)
	q.ImportToken = here.Answer.ImportToken
	w.WantRefused(t, "a token of the primary key", second, kms.OpImportKeyMaterial, q, kms.CodeInvalidImportToken)
	w.WantRefused(t, "other material", second, kms.OpImportKeyMaterial, there.Request(t, two),
		kms.CodeIncorrectKeyMaterial)
	w.WantRefused(t, "new material of a replica", second, kms.OpImportKeyMaterial, there.Request(t, two, asNew),
		kms.CodeUnsupported)
	if got := there.Complete(t, one); got != id {
		t.Errorf("the replica calls the material %s, the primary key %s", got, id)
	}
	checkCrossRegion(t, key, id, first, second)

	// Material can be deleted or expire in one region without affecting the other.
	first.Must(t, kms.OpDeleteImportedKeyMaterial, &kms.DeleteImportedKeyMaterialRequest{KeyID: key})
	first.WantState(t, key, kms.StatePendingImport)
	second.WantDecrypts(t, key, ciphertext, id)
	here.Complete(t, one)
	there.Complete(t, one, until(w.After(time.Hour)))
	if k := first.Describe(t, key); k.ExpirationModel != kms.MaterialDoesNotExpire {
		t.Errorf("the expiry of the replica is the primary key's: %+v", k)
	}
	w.pass(t, 2*time.Hour)
	second.WantState(t, key, kms.StatePendingImport)
	first.WantDecrypts(t, key, ciphertext, id)
	if !w.live(id) {
		t.Error("the material is gone, which the primary key has")
	}
	there.Complete(t, one)

	// Now announce the next material.
	rotate := func(code kms.Code) {
		t.Helper()
		_, err := first(kms.OpRotateKeyOnDemand, &kms.KeyRequest{KeyID: key})
		servicetest.Want(t, "rotate", err, code)
	}
	const waiting = "PENDING_MULTI_REGION_IMPORT_AND_ROTATION"
	rotate(kms.CodeInvalidState)
	next := here.Complete(t, two, asNew)
	first.WantMaterials(t, key, "CURRENT IMPORTED", waiting+" IMPORTED")
	second.WantMaterials(t, key, "CURRENT IMPORTED", waiting+" PENDING_IMPORT")
	checkCrossRegion(t, key, id, first, second) // The key keeps working in the meantime.
	rotate(kms.CodeInvalidState)
	there.Complete(t, two)
	first.WantMaterials(t, key, "CURRENT IMPORTED", "PENDING_ROTATION IMPORTED")
	second.Must(t, kms.OpDeleteImportedKeyMaterial, &kms.DeleteImportedKeyMaterialRequest{KeyID: key,
		KeyMaterialID: next})
	second.WantMaterials(t, key, "CURRENT IMPORTED", waiting+" PENDING_IMPORT")
	if !w.live(next) {
		t.Error("announced material is gone, which the primary key has")
	}
	rotate(kms.CodeInvalidState)
	there.Complete(t, two)
	checkCrossRegion(t, key, id, first, second)
	rotate("")
	for _, do := range []servicetest.Caller{first, second} {
		do.WantMaterials(t, key, "NON_CURRENT IMPORTED", "CURRENT IMPORTED ON_DEMAND")
		do.WantDecrypts(t, key, ciphertext, id)
	}
	checkCrossRegion(t, key, next, first, second)

	// Deleting announced material from the primary key removes it in all regions.
	third := here.Complete(t, servicetest.RandomBytes(32), asNew)
	first.Must(t, kms.OpDeleteImportedKeyMaterial, &kms.DeleteImportedKeyMaterialRequest{KeyID: key,
		KeyMaterialID: third})
	for _, do := range []servicetest.Caller{first, second} {
		do.WantMaterials(t, key, "NON_CURRENT IMPORTED", "CURRENT IMPORTED ON_DEMAND")
		do.WantState(t, key, kms.StateEnabled)
	}
	if w.live(third) {
		t.Error("material that all forgot is still there")
	}
	for _, do := range []servicetest.Caller{first, second} {
		do.Must(t, kms.OpDeleteImportedKeyMaterial, &kms.DeleteImportedKeyMaterialRequest{KeyID: key})
	}
	if w.live(next) || !w.live(id) {
		t.Error("the current material is still there, or the old one is gone")
	}
}

// A key can be in at most eight regions, because all its regional keys are written in one transaction.
func TestRegionsAreLimited(t *testing.T) {
	var o servicetest.Options
	for i := range 9 {
		o.Regions = append(o.Regions, fmt.Sprintf("test-region-%d", i+1))
	}
	w := newWorld(t, o)
	first := w.In("")
	key := first.NewKey(t, servicetest.RegionalKey).KeyID
	first.Replicate(t, key, o.Regions[1:8]...)
	w.WantRefused(t, "a ninth region", first, kms.OpReplicateKey,
		&kms.ReplicateKeyRequest{KeyID: key, ReplicaRegion: o.Regions[8]}, kms.CodeLimitExceeded)
	first.Must(t, kms.OpRotateKeyOnDemand, &kms.KeyRequest{KeyID: key})
	checkCrossRegion(t, key, first.Describe(t, key).CurrentKeyMaterialID, first, w.In(o.Regions[7]))

	// Deleting a replica key makes room for another.
	w.In(o.Regions[7]).Must(t, kms.OpScheduleKeyDeletion, &kms.ScheduleKeyDeletionRequest{KeyID: key,
		PendingWindowInDays: new(7)})
	w.pass(t, 7*24*time.Hour)
	first.Replicate(t, key, o.Regions[8])
	w.WantRefused(t, "an unserved region", w.In("eu-central-1"), kms.OpListKeys, &kms.ListRequest{}, kms.CodeValidation)
}

// A change in one region guards the records that it writes for other regions. It must not overwrite a concurrent change
// there that was decided earlier and committed first.
func TestRegionsKeepWhatTheOthersChanged(t *testing.T) {
	w, first, _, _ := threeRegions(t)
	key := first.NewKey(t, servicetest.RegionalKey).KeyID
	first.Replicate(t, key, servicetest.SecondRegion)
	n := w.Cluster.Node(servicetest.Options{Regions: []string{servicetest.FirstRegion, servicetest.SecondRegion,
		thirdRegion}})
	caughtUp(t, n)
	decided, may, done := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	n.SetFaults(servicetest.Faults{BeforePropose: func(*fsm.Txn) { close(decided); <-may }})
	go func() {
		call := servicetest.Call(w.Alice, kms.OpTagResource,
			&kms.TagResourceRequest{KeyID: key, Tags: map[string]string{"a": "b"}})
		call.Region = servicetest.SecondRegion
		_, err := n.Service.Do(t.Context(), call)
		done <- err
	}()
	<-decided
	for range 3 { // Advance the log, so that the other change is decided on a later state.
		w.CreateKey(w.Alice)
	}
	var once sync.Once
	w.SetFaults(servicetest.Faults{BeforePropose: func(*fsm.Txn) {
		once.Do(func() {
			close(may)
			servicetest.Want(t, "tag", <-done, "")
		})
	}})
	first.Must(t, kms.OpRotateKeyOnDemand, &kms.KeyRequest{KeyID: key})
	call := servicetest.Call(w.Alice, kms.OpListResourceTags, &kms.KeyListRequest{KeyID: key})
	call.Region = servicetest.SecondRegion
	result, err := w.Service.Do(t.Context(), call)
	servicetest.Want(t, "tags", err, "")
	if tags := result.Answer.(*kms.ListResourceTagsAnswer).Tags; len(tags) != 1 {
		t.Errorf("the tag is lost: %v", tags)
	}
}
