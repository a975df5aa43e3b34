package keys_test

import (
	"bytes"
	"context"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/keys"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// rotatedTwice returns a key with three versions, and a ciphertext of each.
func rotatedTwice(t *testing.T, do servicetest.Caller) (key string, ciphertexts [][]byte) {
	key = do.NewKey(t, &kms.CreateKeyRequest{}).KeyID
	for range 2 {
		ciphertexts = append(ciphertexts, do.Encrypt(t, key))
		do.Must(t, kms.OpRotateKeyOnDemand, &kms.KeyRequest{KeyID: key})
	}

	return key, append(ciphertexts, do.Encrypt(t, key))
}

func retire(do servicetest.Caller, key string, before *int) error {
	_, err := do(kms.OpDisableKey, &kms.RetireKeyVersionsRequest{KeyID: key, Before: before})
	return err
}

func TestRetiredVersionsDoNotDecryptUntilUndone(t *testing.T) {
	w, alice := servicetest.AliceWorld(t, servicetest.Options{})
	key, ciphertexts := rotatedTwice(t, alice)
	for _, row := range []struct {
		before *int
		code   kms.Code
		oldest int
	}{
		{new(2), "", 2}, {new(4), kms.CodeValidation, 2}, {new(0), kms.CodeValidation, 2}, {nil, "", 3},
		{nil, "", 3}, {new(2), "", 2}, {new(1), "", 1},
	} {
		servicetest.Want(t, "retiring", retire(alice, key, row.before), row.code)
		for i, ciphertext := range ciphertexts {
			_, err := alice(kms.OpDecrypt, &kms.DecryptRequest{CiphertextBlob: ciphertext})
			if isRetired := i+1 < row.oldest; (err != nil) != isRetired {
				t.Errorf("version %d with the minimum %d: got %v", i+1, row.oldest, err)
			}
		}
	}

	alice.WantState(t, key, kms.StateEnabled)
	servicetest.Want(t, "retiring again", retire(alice, key, nil), "")
	_, err := w.Do(w.Alice, kms.OpDecrypt, &kms.DecryptRequest{CiphertextBlob: ciphertexts[1]})
	if want := "retire " + key + " --before 2"; !strings.Contains(err.Error(), "version 2 ") ||
		!strings.Contains(err.Error(), want) || kms.CodeOf(err) != kms.CodeKeyDisabled {
		t.Errorf("got %v, want the version and the remedy %q", err, want)
	}
}

func TestRetiringNeedsDisableKeyAndUndoingEnableKey(t *testing.T) {
	w, alice := servicetest.AliceWorld(t, servicetest.Options{})
	key, _ := rotatedTwice(t, alice)
	disabler := w.As(w.NewUser(t, "disabler", servicetest.Permit("kms:DisableKey", "*")))
	enabler := w.As(w.NewUser(t, "enabler", servicetest.Permit("kms:EnableKey", "*")))
	for _, row := range []struct {
		before          int
		allowed, denied servicetest.Caller
	}{{3, disabler, enabler}, {2, enabler, disabler}, {1, enabler, disabler}} {
		servicetest.Want(t, "the other permission", retire(row.denied, key, &row.before), kms.CodeAccessDenied)
		servicetest.Want(t, "the right permission", retire(row.allowed, key, &row.before), "")
	}
}

func TestRetiringRaisesOnlyAnExistingEncryptionMinimum(t *testing.T) {
	_, alice := servicetest.AliceWorld(t, servicetest.Options{})
	for had, want := range map[int]int{0: 0, 1: 2, 3: 3} {
		key, _ := rotatedTwice(t, alice)
		alice.Must(t, kms.OpDisableKey, &keys.MinVersionsRequest{KeyID: key, MinEncryptionVersion: &had})
		servicetest.Want(t, "retiring", retire(alice, key, new(2)), "")
		if got := alice.Describe(t, key).MinEncryptionVersion; got != want {
			t.Errorf("the minimum %d became %d, want %d", had, got, want)
		}
	}
}

func TestRetiringRefusesWhileAVersionWaitsForASite(t *testing.T) {
	w := newSited(t)
	w.b.Away = time.Minute
	w.rotate()
	w.want(1, 2)
	for _, before := range []*int{nil, new(2)} {
		servicetest.Want(t, "retiring", retire(w.do, w.key, before), kms.CodeInvalidState)
	}
	servicetest.Want(t, "undoing", retire(w.do, w.key, new(1)), "")
}

func TestRetiringKeepsTheSigningVersionOfREST(t *testing.T) {
	_, alice := servicetest.AliceWorld(t, servicetest.Options{})
	key := alice.NewKey(t, &kms.CreateKeyRequest{KeySpec: kms.ECCNISTP256, KeyUsage: kms.SignVerify}).KeyID
	alice.Must(t, kms.OpRotateKeyOnDemand, &keys.TransitRotateRequest{KeyID: key})
	for _, before := range []*int{nil, new(2)} {
		servicetest.Want(t, "retiring", retire(alice, key, before), kms.CodeInvalidState)
	}
}

func TestManagedKeyCannotBeRetired(t *testing.T) {
	_, alice := servicetest.AliceWorld(t, servicetest.Options{})
	key := alice.Describe(t, "alias/aws/s3").KeyID
	alice.Must(t, kms.OpRotateKeyOnDemand, &kms.KeyRequest{KeyID: key})
	if err := retire(alice, key, nil); err == nil || !strings.Contains(err.Error(), "cannot be retired") {
		t.Errorf("got %v, want a refusal that says so", err)
	}
}

func TestRotationAndRetirementWaitForOtherNodes(t *testing.T) {
	w, alice := servicetest.AliceWorld(t, servicetest.Options{})
	key, _ := rotatedTwice(t, alice)
	w.SetFaults(servicetest.Faults{AwaitAll: func(context.Context, uint64) ([]string, error) {
		return []string{"slow"}, nil
	}})

	for request, op := range map[any]*kms.Operation{
		&kms.KeyRequest{KeyID: key}:               kms.OpRotateKeyOnDemand,
		&kms.RetireKeyVersionsRequest{KeyID: key}: kms.OpDisableKey,
	} {
		for wait, want := range map[gate.WaitMode][]string{gate.WaitDefault: {"slow"}, gate.WaitNone: nil} {
			call := servicetest.Call(w.Alice, op, request)
			call.Wait = wait
			result, err := w.Service.Do(t.Context(), call)
			if err != nil || !slices.Equal(result.Unconfirmed, want) {
				t.Errorf("%s with wait mode %d: got %+v, %v; want %v unconfirmed", op.Name, wait, result, err, want)
			}
		}
	}
}

// waitingRoom is a channel that is closed once a request has given up its slot.
type waitingRoom chan struct{}

func (waitingRoom) Reserve(int) error { return nil }

func (w waitingRoom) MoveToWaitingRoom(...string) error {
	close(w)
	return nil
}

func TestRotationFreesItsSlotWhileAMemberHangs(t *testing.T) {
	w, alice := servicetest.AliceWorld(t, servicetest.Options{})
	key, _ := rotatedTwice(t, alice)
	moved := make(waitingRoom)
	w.SetFaults(servicetest.Faults{AwaitAll: func(ctx context.Context, _ uint64) ([]string, error) {
		select {
		case <-moved:
			return nil, nil
		case <-ctx.Done():
			return []string{"hung"}, nil
		}
	}})

	call := servicetest.Call(w.Alice, kms.OpRotateKeyOnDemand, &kms.KeyRequest{KeyID: key})
	call.Capacity = moved
	result, err := w.Service.Do(t.Context(), call)
	if err != nil || len(result.Unconfirmed) > 0 {
		t.Errorf("got %+v and %v, want the request to free its slot and then be confirmed", result, err)
	}
}

func TestEnablingTheSamePeriodKeepsTheRotationDate(t *testing.T) {
	w, alice := servicetest.AliceWorld(t, servicetest.Options{})
	key := w.CreateKey(w.Alice)
	next := func(request any) time.Time {
		w.Advance(10 * servicetest.Day)
		alice.Must(t, kms.OpEnableKeyRotation, request)
		return *alice.Rotation(t, key).NextRotationDate
	}

	first := next(&kms.EnableKeyRotationRequest{KeyID: key, RotationPeriodInDays: new(90)})
	for _, request := range []any{&kms.EnableKeyRotationRequest{KeyID: key, RotationPeriodInDays: new(90)},
		&keys.TransitScheduleRequest{KeyID: key, Period: 90 * servicetest.Day}} {
		if got := next(request); !got.Equal(first) {
			t.Errorf("%T moved the date from %s to %s", request, first, got)
		}
	}
	if got := next(&kms.EnableKeyRotationRequest{KeyID: key, RotationPeriodInDays: new(91)}); got.Equal(first) {
		t.Error("a new period kept the date")
	}
}

func TestVersionUsageComesFromEveryNode(t *testing.T) {
	p := servicetest.NewPair(t)
	key, ciphertexts := rotatedTwice(t, p.As(p.Alice))
	reader := p.NewUser(t, "reader", servicetest.Permit("kms:Decrypt", "*"))
	batch := &kms.DecryptBatchRequest{Items: []kms.DecryptItem{{CiphertextBlob: ciphertexts[0]},
		{CiphertextBlob: ciphertexts[1], EncryptionContext: map[string]string{"wrong": "context"}}}}
	if _, err := p.Second.Do(reader, kms.OpDecrypt, batch); err != nil {
		t.Fatal(err)
	}
	p.Must(t, p.Alice, kms.OpReEncrypt, &kms.ReEncryptRequest{KeyID: key, CiphertextBlob: ciphertexts[1]})

	u := servicetest.LastUsage(t, p.Node, p.Alice, key).VersionUsage
	if len(u.Versions) != 2 || len(u.SilentNodes) > 0 {
		t.Fatalf("got %+v, want two earlier versions from all nodes", u)
	}
	first, second := u.Versions[0], u.Versions[1]
	if d := first.LastDecrypt; d == nil || !strings.HasSuffix(d.PrincipalARN, "/reader") || first.LastReEncrypt != nil {
		t.Errorf("version 1: got %+v, want only a decryption by the reader", first)
	}
	if second.LastDecrypt != nil || second.LastReEncrypt == nil {
		t.Errorf("version 2: got %+v, want only a re-encryption", second)
	}

	p.Second.Catalog.Seal()
	u = servicetest.LastUsage(t, p.Node, p.Alice, key).VersionUsage
	if !slices.Equal(u.SilentNodes, []string{p.Second.Name}) {
		t.Errorf("got the silent nodes %v, want the sealed one", u.SilentNodes)
	}

	p.Advance(time.Hour)
	p.Second.Unseal()
	u = servicetest.LastUsage(t, p.Node, p.Alice, key).VersionUsage
	if age := kms.Time(p.Now()).Sub(u.KnownSince); age > time.Minute || u.Versions[0].LastDecrypt != nil {
		t.Errorf("got uses known for %s, want them known only since the unsealing", age)
	}
}

// Otherwise, a hung member would delay the call twice.
func TestLastUsageAsksItsQuestionsAtOnce(t *testing.T) {
	w, alice := servicetest.AliceWorld(t, servicetest.Options{})
	key, _ := rotatedTwice(t, alice)
	meeting := make(chan struct{})
	var overlapping atomic.Int32
	w.SetFaults(servicetest.Faults{BeforeAsk: func() {
		select {
		case meeting <- struct{}{}:
		case <-meeting:
		case <-time.After(5 * time.Second):
			return
		}
		overlapping.Add(1)
	}})

	alice.Must(t, kms.OpGetKeyLastUsage, &kms.KeyRequest{KeyID: key})
	if got := overlapping.Load(); got != 2 {
		t.Errorf("%d questions overlapped, want 2", got)
	}
}

func TestRetiringFollowsImportedMaterialToItsNumberAfterARestore(t *testing.T) {
	w, alice := servicetest.AliceWorld(t, servicetest.Options{})
	key := alice.NewKey(t, servicetest.ExternalKey).KeyID
	alice.BeginImport(t, key).Complete(t, servicetest.RandomBytes(32))
	rotateTo := func(material []byte) {
		alice.BeginImport(t, key).Complete(t, material, asNew)
		alice.Must(t, kms.OpRotateKeyOnDemand, &kms.KeyRequest{KeyID: key})
	}

	var saved bytes.Buffer
	servicetest.Want(t, "the backup", w.State().WriteSnapshot(&saved), "")
	second := servicetest.RandomBytes(32)
	rotateTo(second)
	stored := &kms.DecryptRequest{CiphertextBlob: alice.Encrypt(t, key)}
	servicetest.Restore(t, w.Cluster, saved.Bytes())
	servicetest.Want(t, "the restore", w.Catalog.WaitOpened(t.Context(), math.MaxInt64), kms.CodeSealed)
	w.Node.Unseal()

	rotateTo(second)
	servicetest.Want(t, "retiring the first material", retire(alice, key, nil), "")
	current := alice.Describe(t, key).CurrentKeyVersion
	if got := alice.Must(t, kms.OpDecrypt, stored).(*kms.DecryptAnswer).KeyVersion; got != current || got == 2 {
		t.Errorf("got version %d, want the material's new number %d", got, current)
	}

	rotateTo(servicetest.RandomBytes(32))
	servicetest.Want(t, "retiring the second material", retire(alice, key, nil), "")
	w.WantRefused(t, "the stored ciphertext", alice, kms.OpDecrypt, stored, kms.CodeKeyDisabled)
}
