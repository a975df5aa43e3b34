package keys_test

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/material"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// versionOf returns the key version in the header of a symmetric ciphertext.
func versionOf(t testing.TB, ciphertext []byte) uint32 {
	t.Helper()
	h, err := material.ParseHeader(ciphertext)
	if err != nil {
		t.Fatal(err)
	}
	return h.KeyVersion
}

func rotationStatus(t testing.TB, w *servicetest.World, key string) *kms.KeyRotationStatusAnswer {
	t.Helper()
	return w.Must(t, w.Alice, kms.OpGetKeyRotationStatus, &kms.KeyRequest{KeyID: key}).(*kms.KeyRotationStatusAnswer)
}

// listRotations lists all materials of a key, or its rotations only, page by page.
func (w *world) listRotations(t testing.TB, key, include string, limit int) (all []kms.RotationEntry) {
	t.Helper()
	for marker := ""; ; {
		a := w.Must(t, w.Alice, kms.OpListKeyRotations, &kms.ListKeyRotationsRequest{KeyID: key,
			IncludeKeyMaterial: include, Limit: limit, Marker: marker}).(*kms.ListKeyRotationsAnswer)
		if limit > 0 && (len(a.Rotations) > limit || a.NextMarker != "" && len(a.Rotations) < limit) {
			t.Fatalf("a page of %d has %d entries and goes on: %v", limit, len(a.Rotations), a.NextMarker != "")
		}
		all = append(all, a.Rotations...)
		if marker = a.NextMarker; marker == "" {
			return all
		}
	}
}

// TestRotationPeriod checks that the period defaults to 365 days and ranges from 90 to 2560 days. The next rotation
// date may be up to a day later.
func TestRotationPeriod(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key := w.CreateKey(w.Alice)
	if got := rotationStatus(t, w.World, key); got.KeyRotationEnabled || got.NextRotationDate != nil ||
		got.RotationPeriodInDays != 0 {
		t.Errorf("a new key: %+v", got)
	}
	dates := map[int64]bool{}
	for _, row := range []struct {
		period *int
		days   int
		code   kms.Code
	}{
		{new(89), 0, kms.CodeValidation}, {new(2561), 0, kms.CodeValidation}, {new(0), 0, kms.CodeValidation},
		{new(-1), 0, kms.CodeValidation},
		{new(90), 90, ""}, {new(2560), 2560, ""}, {nil, 365, ""}, {nil, 365, ""}, {nil, 365, ""}, {new(365), 365, ""},
	} {
		w.Must(t, w.Alice, kms.OpDisableKeyRotation, &kms.KeyRequest{KeyID: key})
		before := w.State().LogTime()
		answer, err := w.Do(w.Alice, kms.OpEnableKeyRotation, &kms.EnableKeyRotationRequest{KeyID: key,
			RotationPeriodInDays: row.period})
		servicetest.Want(t, fmt.Sprint(row.days), err, row.code)
		if err != nil {
			continue
		}
		got := answer.(*kms.KeyRotationStatusAnswer)
		if now := rotationStatus(t, w.World, key); !now.NextRotationDate.Equal(*got.NextRotationDate) ||
			now.RotationPeriodInDays != got.RotationPeriodInDays {
			t.Errorf("answered %+v, then %+v", got, now)
		}
		jitter := got.NextRotationDate.Sub(kms.Time(before).Add(time.Duration(row.days) * servicetest.Day))
		if !got.KeyRotationEnabled || got.RotationPeriodInDays != row.days || jitter < 0 ||
			jitter > servicetest.Day+time.Second {
			t.Errorf("%d days: %+v, %v later", row.days, got, jitter)
		}
		if row.days == 365 {
			dates[jitter.Milliseconds()] = true
		}
	}
	if len(dates) < 2 {
		t.Error("keys of one moment are all rotated in one moment")
	}
	w.Must(t, w.Alice, kms.OpDisableKeyRotation, &kms.KeyRequest{KeyID: key})
	if got := rotationStatus(t, w.World, key); got.KeyRotationEnabled || got.NextRotationDate != nil {
		t.Errorf("disabled: %+v", got)
	}
	w.Advance(3000 * servicetest.Day)
	w.MustRunDue(t)
	if n := len(servicetest.KeyOn(t, w.Node, key).Materials); n != 1 {
		t.Errorf("a key without rotation has %d materials", n)
	}
}

// TestAutomaticRotation checks that a scheduled rotation adds one new material. Old ciphertexts stay readable, and new
// ciphertexts carry the new version.
func TestAutomaticRotation(t *testing.T) {
	p := servicetest.NewPair(t)
	key := p.CreateKey(p.Alice)
	p.Must(t, p.Alice, kms.OpEnableKeyRotation,
		&kms.EnableKeyRotationRequest{KeyID: key, RotationPeriodInDays: new(90)})
	due := *rotationStatus(t, p.World, key).NextRotationDate
	texts := map[string][]byte{"version 1": p.Encrypt(t, p.Alice, key, "version 1", nil)}
	first := p.DescribeAs(t, p.Alice, key).CurrentKeyMaterialID

	p.Advance(due.Sub(kms.Time(p.State().LogTime())) - time.Minute)
	p.MustRunDue(t)
	if n := len(servicetest.KeyOn(t, p.Node, key).Materials); n != 1 {
		t.Fatalf("before its date the key has %d materials", n)
	}
	for version := uint32(2); version <= 4; version++ {
		p.Advance(2 * time.Minute)
		p.MustRunDue(t, p.Second, p.Node)
		k := servicetest.KeyOn(t, p.Node, key)
		if len(k.Materials) != int(version) || k.Current().Version != version || k.Current().Rotation != kms.RotationAutomatic || k.Current().ID == first {
			t.Fatalf("version %d: %+v", version, k.Materials)
		}
		if got := p.DescribeAs(t, p.Alice, key).CurrentKeyMaterialID; got != k.Current().ID {
			t.Errorf("described: %s, want %s", got, k.Current().ID)
		}
		next := *rotationStatus(t, p.World, key).NextRotationDate
		if late := next.Sub(due) - 90*servicetest.Day; late < 0 || late > servicetest.Day {
			t.Errorf("the next date is %v after 90 days", late)
		}
		due = next
		text := fmt.Sprint("version ", version)
		answer := p.On(t, kms.OpEncrypt, &kms.EncryptRequest{KeyID: key, Plaintext: []byte(text)}).(*kms.EncryptAnswer)
		texts[text] = answer.CiphertextBlob
		if got := versionOf(t, texts[text]); got != version {
			t.Errorf("a ciphertext after the rotation has version %d, want %d", got, version)
		}
		for text, ciphertext := range texts {
			p.WantDecrypts(t, ciphertext, text)
			got := p.On(t, kms.OpDecrypt, &kms.DecryptRequest{CiphertextBlob: ciphertext}).(*kms.DecryptAnswer)
			m, _ := k.MaterialVersion(versionOf(t, ciphertext))
			if string(got.Plaintext) != text || got.KeyMaterialID != m.ID {
				t.Errorf("%q decrypts to %q with %s, want %s", text, got.Plaintext, got.KeyMaterialID, m.ID)
			}
		}
		p.Advance(due.Sub(kms.Time(p.State().LogTime())) - time.Minute)
	}
	if all, failed := servicetest.CountAudited("RotateKey", key, p.Node, p.Second); all != 3 || failed != 0 {
		t.Errorf("%d audit records, %d of errors", all, failed)
	}
}

// TestRotationCatchesUpOnce checks that a key is rotated only once after a long pause of the scheduler, not once for
// every missed date.
func TestRotationCatchesUpOnce(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key := w.CreateKey(w.Alice)
	w.Must(t, w.Alice, kms.OpEnableKeyRotation,
		&kms.EnableKeyRotationRequest{KeyID: key, RotationPeriodInDays: new(90)})
	w.Advance(1000 * servicetest.Day)
	for range 3 {
		w.MustRunDue(t)
	}
	if n := len(servicetest.KeyOn(t, w.Node, key).Materials); n != 2 {
		t.Errorf("%d materials", n)
	}
	if next := rotationStatus(t, w.World,
		key).NextRotationDate; next.Before(kms.Time(w.State().LogTime()).Add(89 * servicetest.Day)) {
		t.Errorf("the next date is %v", next)
	}
}

// TestDisabledKeysRotateWhenEnabled checks that a disabled key is not rotated, and is rotated once if it is enabled
// after its rotation date.
func TestDisabledKeysRotateWhenEnabled(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key := w.CreateKey(w.Alice)
	w.Must(t, w.Alice, kms.OpEnableKeyRotation,
		&kms.EnableKeyRotationRequest{KeyID: key, RotationPeriodInDays: new(90)})
	w.Must(t, w.Alice, kms.OpDisableKey, &kms.KeyRequest{KeyID: key})
	w.Advance(200 * servicetest.Day)
	w.MustRunDue(t)
	if n := len(servicetest.KeyOn(t, w.Node, key).Materials); n != 1 {
		t.Fatalf("while it is disabled the key has %d materials", n)
	}
	if !rotationStatus(t, w.World, key).KeyRotationEnabled {
		t.Error("a disabled key forgot its rotation")
	}
	w.Must(t, w.Alice, kms.OpEnableKey, &kms.KeyRequest{KeyID: key})
	for range 3 {
		w.MustRunDue(t)
	}
	if n := len(servicetest.KeyOn(t, w.Node, key).Materials); n != 2 {
		t.Errorf("after it was enabled the key has %d materials", n)
	}
}

// TestRotationOnDemand checks that on-demand rotations do not move the date of the automatic rotation.
func TestRotationOnDemand(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key := w.CreateKey(w.Alice)
	w.Must(t, w.Alice, kms.OpEnableKeyRotation, &kms.EnableKeyRotationRequest{KeyID: key})
	due := *rotationStatus(t, w.World, key).NextRotationDate
	var texts [][]byte
	for i := range 25 {
		texts = append(texts, w.Encrypt(t, w.Alice, key, servicetest.Message, nil))
		answer := w.Must(t, w.Alice, kms.OpRotateKeyOnDemand, &kms.KeyRequest{KeyID: key}).(*kms.KeyAnswer)
		if k := servicetest.KeyOn(t, w.Node, key); k.Current().ID != answer.Key.CurrentKeyMaterialID ||
			k.Current().Version != uint32(i+2) {
			t.Fatalf("rotation %d: %+v", i, k.Current())
		}
	}
	got := rotationStatus(t, w.World, key)
	if got.OnDemandRotations != 25 || !got.NextRotationDate.Equal(due) {
		t.Errorf("%+v, the date was %v", got, due)
	}
	for i, ciphertext := range texts {
		if v := versionOf(t, ciphertext); v != uint32(i+1) {
			t.Errorf("ciphertext %d has version %d", i, v)
		}
		w.WantDecrypts(t, ciphertext, servicetest.Message)
	}
	w.Advance(400 * servicetest.Day) // The limit applies only to on-demand rotations.
	w.MustRunDue(t)
	if n := len(servicetest.KeyOn(t, w.Node, key).Materials); n != 27 {
		t.Errorf("%d materials", n)
	}
}

// TestRotationOnDemandIsRepeated checks that a retried rotation gets the response of the first attempt.
func TestRotationOnDemandIsRepeated(t *testing.T) {
	p := servicetest.NewPair(t)
	key := p.CreateKey(p.Alice)
	call := servicetest.Call(p.Alice, kms.OpRotateKeyOnDemand, &kms.KeyRequest{KeyID: key})
	call.IdempotencyKey = "once"
	call.Door = gate.AWSDoor // Only its rotations are counted.
	for _, n := range []*servicetest.Node{p.Node, p.Second, p.Node} {
		_, err := n.Service.Do(t.Context(), call)
		servicetest.Want(t, n.Name, err, "")
	}
	if k := servicetest.KeyOn(t, p.Node, key); len(k.Materials) != 2 || k.OnDemand != 1 {
		t.Errorf("%d materials, %d rotations on demand", len(k.Materials), k.OnDemand)
	}
}

// TestListKeyRotations checks that rotations are listed oldest first, in pages. A listing of all material also includes
// the initial material.
func TestListKeyRotations(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key := w.CreateKey(w.Alice)
	w.Must(t, w.Alice, kms.OpEnableKeyRotation, &kms.EnableKeyRotationRequest{KeyID: key})
	for range 3 {
		w.Must(t, w.Alice, kms.OpRotateKeyOnDemand, &kms.KeyRequest{KeyID: key})
	}
	w.Advance(400 * servicetest.Day)
	w.MustRunDue(t)
	k := servicetest.KeyOn(t, w.Node, key)
	for _, include := range []string{"", "ROTATIONS_ONLY", "ALL_KEY_MATERIAL"} {
		materials := k.Materials
		if include != "ALL_KEY_MATERIAL" {
			materials = materials[1:]
		}
		for _, limit := range []int{0, 1, 2, 3, 4, 5, 1000} {
			got := w.listRotations(t, key, include, limit)
			if len(got) != len(materials) {
				t.Fatalf("%s by %d: %d entries, want %d", include, limit, len(got), len(materials))
			}
			for i, e := range got {
				m := materials[i]
				state, how := "NON_CURRENT", kms.RotationOnDemand
				if m.Version == 5 {
					state, how = "CURRENT", kms.RotationAutomatic
				}
				if m.Version == 1 {
					how = ""
				}
				if e.KeyMaterialID != m.ID || e.KeyMaterialState != state || e.RotationType != how || (e.RotationDate == nil) != (m.Version == 1) ||
					e.ImportState != "" || e.ExpirationModel != "" || !bytes.HasSuffix([]byte(e.KeyID), []byte("key/"+key)) {
					t.Errorf("%s by %d, entry %d: %+v", include, limit, i, e)
				}
				if raw, err := hex.DecodeString(e.KeyMaterialID); err != nil || len(raw) != 32 {
					t.Errorf("the material id is %q", e.KeyMaterialID)
				}
			}
		}
	}
	for _, q := range []*kms.ListKeyRotationsRequest{{KeyID: key, Limit: 1001}, {KeyID: key, Limit: -1}, {KeyID: key, IncludeKeyMaterial: "SOME"}} {
		_, err := w.Do(w.Alice, kms.OpListKeyRotations, q)
		servicetest.Want(t, fmt.Sprintf("%+v", q), err, kms.CodeValidation)
	}
	if _, err := w.Do(w.Alice, kms.OpListKeyRotations,
		&kms.ListKeyRotationsRequest{KeyID: key, Marker: "x"}); err == nil {
		t.Error("a marker that is none is taken")
	}
}

// TestKeysThatDoNotRotate checks that only symmetric encryption keys can be rotated. Other keys give an error, but
// their rotation status can be read.
func TestKeysThatDoNotRotate(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	for _, q := range []*kms.CreateKeyRequest{servicetest.MACKey, servicetest.SigningKey, servicetest.AgreementKey,
		servicetest.KEMKey} {
		key := w.NewKey(t, w.Alice, q).KeyID
		for _, op := range []*kms.Operation{kms.OpEnableKeyRotation, kms.OpDisableKeyRotation, kms.OpRotateKeyOnDemand, kms.OpListKeyRotations} {
			_, err := w.Do(w.Alice, op, servicetest.ValidRequests[op].Request(&servicetest.Subject{Name: key}))
			servicetest.Want(t, op.Name+" of "+string(q.KeySpec), err, kms.CodeUnsupported)
		}
		if got := rotationStatus(t, w.World, key); got.KeyRotationEnabled || got.NextRotationDate != nil {
			t.Errorf("%s: %+v", q.KeySpec, got)
		}
	}
}

// TestRotationOfImportedKeys checks that a key with imported material rotates only on demand, to material that was
// imported beforehand.
func TestRotationOfImportedKeys(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key := w.NewKey(t, w.Alice, servicetest.ExternalKey).KeyID
	first, second := make([]byte, 32), bytes.Repeat([]byte{7}, 32)
	firstID := w.Must(t, w.Alice, kms.OpImportKeyMaterial, servicetest.ImportRequest(t, w.World, key,
		first)).(*kms.KeyMaterialAnswer).KeyMaterialID
	old := w.Encrypt(t, w.Alice, key, servicetest.Message, nil)
	for _, op := range []*kms.Operation{kms.OpEnableKeyRotation, kms.OpDisableKeyRotation} {
		_, err := w.Do(w.Alice, op, servicetest.ValidRequests[op].Request(&servicetest.Subject{Name: key}))
		servicetest.Want(t, op.Name, err, kms.CodeUnsupported)
	}
	if rotationStatus(t, w.World, key).KeyRotationEnabled {
		t.Error("a key of imported material is rotated automatically")
	}
	_, err := w.Do(w.Alice, kms.OpRotateKeyOnDemand, &kms.KeyRequest{KeyID: key})
	servicetest.Want(t, "without announced material", err, kms.CodeInvalidState)

	next := servicetest.ImportRequest(t, w.World, key, second)
	next.ImportType, next.KeyMaterialDescription = kms.ImportNewMaterial, "the next"
	secondID := w.Must(t, w.Alice, kms.OpImportKeyMaterial, next).(*kms.KeyMaterialAnswer).KeyMaterialID
	if got := w.describeKey(t, key); got.CurrentKeyMaterialID != firstID || got.KeyState != kms.StateEnabled {
		t.Errorf("announced: %+v", got)
	}
	if n := len(w.listRotations(t, key, "", 0)); n != 0 {
		t.Errorf("%d rotations before the first", n)
	}
	all := w.listRotations(t, key, "ALL_KEY_MATERIAL", 1)
	if len(all) != 2 || all[1].KeyMaterialID != secondID || all[1].KeyMaterialState != "PENDING_ROTATION" || all[1].ImportState != "IMPORTED" ||
		all[1].KeyMaterialDescription != "the next" || all[1].RotationDate != nil || all[1].ExpirationModel != kms.MaterialDoesNotExpire {
		t.Errorf("announced: %+v", all)
	}
	w.Must(t, w.Alice, kms.OpRotateKeyOnDemand, &kms.KeyRequest{KeyID: key})
	if got := w.describeKey(t, key).CurrentKeyMaterialID; got != secondID {
		t.Errorf("the current material is %s, want %s", got, secondID)
	}
	if got := versionOf(t, w.Encrypt(t, w.Alice, key, servicetest.Message, nil)); got != 2 {
		t.Errorf("a ciphertext after the rotation has version %d", got)
	}
	w.WantDecrypts(t, old, servicetest.Message)

	// The key is unusable without its old material, and usable again once that is reimported.
	w.Must(t, w.Alice, kms.OpDeleteImportedKeyMaterial, &kms.DeleteImportedKeyMaterialRequest{KeyID: key,
		KeyMaterialID: firstID})
	_, err = w.Do(w.Alice, kms.OpEncrypt, &kms.EncryptRequest{KeyID: key, Plaintext: []byte("p")})
	servicetest.Want(t, "encrypt without the old material", err, kms.CodeInvalidState)
	w.Must(t, w.Alice, kms.OpImportKeyMaterial, servicetest.ImportRequest(t, w.World, key, first))
	w.WantDecrypts(t, old, servicetest.Message)
	if got := w.describeKey(t, key); got.KeyState != kms.StateEnabled || got.CurrentKeyMaterialID != secondID {
		t.Errorf("whole again: %+v", got)
	}
}

// TestRotationOfRegionalKeys checks that rotating a primary key rotates all its replica keys, and that a replica key
// cannot be rotated directly.
func TestRotationOfRegionalKeys(t *testing.T) {
	w := newWorld(t, servicetest.TwoRegions)
	key := w.NewKey(t, w.Alice, servicetest.RegionalKey).KeyID
	servicetest.PrepareReplica(t, w.World, w.Alice, &servicetest.Subject{ID: key})
	there := "arn:aws:kms:" + servicetest.SecondRegion + ":" + servicetest.AliceID + ":key/" + key
	in := func(op *kms.Operation, request any) (any, error) {
		call := servicetest.Call(w.Alice, op, request)
		call.Region = servicetest.SecondRegion
		result, err := w.Service.Do(t.Context(), call)
		if err != nil {
			return nil, err
		}
		return result.Answer, nil
	}
	for _, op := range []*kms.Operation{kms.OpEnableKeyRotation, kms.OpDisableKeyRotation, kms.OpRotateKeyOnDemand} {
		_, err := in(op, servicetest.ValidRequests[op].Request(&servicetest.Subject{Name: there}))
		servicetest.Want(t, op.Name+" of a replica", err, kms.CodeUnsupported)
	}
	w.Must(t, w.Alice, kms.OpEnableKeyRotation,
		&kms.EnableKeyRotationRequest{KeyID: key, RotationPeriodInDays: new(90)})
	w.Advance(92 * servicetest.Day)
	w.MustRunDue(t)
	a, err := in(kms.OpDescribeKey, &kms.DescribeKeyRequest{KeyID: there})
	servicetest.Want(t, "describe the replica", err, "")
	if got, mine := a.(*kms.KeyAnswer).Key.CurrentKeyMaterialID, w.describeKey(t,
		key).CurrentKeyMaterialID; got != mine || len(servicetest.KeyOn(t, w.Node, key).Materials) != 2 {
		t.Errorf("the replica has %s, the primary %s", got, mine)
	}
	a, err = in(kms.OpGetKeyRotationStatus, &kms.KeyRequest{KeyID: there})
	servicetest.Want(t, "the replica's rotation", err, "")
	if got := a.(*kms.KeyRotationStatusAnswer); !got.KeyRotationEnabled || got.RotationPeriodInDays != 90 {
		t.Errorf("the replica's rotation: %+v", got)
	}
	ciphertext := w.Encrypt(t, w.Alice, key, servicetest.Message, nil)
	a, err = in(kms.OpDecrypt, &kms.DecryptRequest{CiphertextBlob: ciphertext, KeyID: there})
	servicetest.Want(t, "decrypt in the other region", err, "")
	if string(a.(*kms.DecryptAnswer).Plaintext) != servicetest.Message {
		t.Error("the other region decrypts something else")
	}
	if all, _ := servicetest.CountAudited("RotateKey", key, w.Node); all != 1 {
		t.Errorf("%d audit records", all)
	}
}

func TestOnlyTheAWSAPIHasARotationQuota(t *testing.T) {
	w, _ := servicetest.AliceWorld(t, servicetest.Options{})
	key := w.CreateKey(w.Alice)
	for _, step := range []struct {
		door  string
		times int
		want  kms.Code
	}{{"rest", 30, ""}, {"awskms", 25, ""}, {"awskms", 1, kms.CodeLimitExceeded}, {"rest", 1, ""}} {
		for range step.times {
			call := servicetest.Call(w.Alice, kms.OpRotateKeyOnDemand, &kms.KeyRequest{KeyID: key})
			call.Door = step.door
			_, err := w.Service.Do(t.Context(), call)
			servicetest.Want(t, step.door, err, step.want)
		}
	}
	if got := rotationStatus(t, w, key).OnDemandRotations; got != 56 {
		t.Errorf("%d of 56 rotations are reported", got)
	}
}
