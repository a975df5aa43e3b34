package backup_test

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/crypto"
	"github.com/lockstep-kms/lockstep/service/keys"
	"github.com/lockstep-kms/lockstep/service/material"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func (w *world) beginFailoverEpoch() {
	w.t.Helper()
	failover := w.State().PutFailover(fsm.NextEpoch(w.Now(), 1, w.State().Epoch()))
	o := w.Commit(&fsm.Txn{ID: servicetest.NewTxnID(), Event: "test", Based: w.Now(), Writes: []fsm.Write{failover}})
	if o[0].Status != fsm.Applied {
		w.t.Fatalf("%+v", o)
	}
}

func (w *world) asRoot() servicetest.Caller {
	return func(op *kms.Operation, q any) (any, error) { return w.node.Do(w.Root, op, q) }
}

// write writes the values a millisecond apart, and returns the number of the last.
func (w *world) write(name string, values ...string) int {
	w.t.Helper()
	for _, value := range values {
		w.Advance(time.Millisecond)
		w.putSecret(name, value)
	}
	return w.do(kms.OpGetSecret, &kms.GetSecretRequest{Name: name}).(*kms.GetSecretAnswer).Version.Version
}

func (w *world) versionOf(ciphertext []byte) int {
	w.t.Helper()
	header, err := material.ParseHeader(ciphertext)
	w.must(err)
	return int(header.KeyVersion)
}

func (w *world) importedKey() string {
	w.t.Helper()
	key := w.do(kms.OpCreateKey, &kms.CreateKeyRequest{Origin: kms.OriginExternal}).(*kms.KeyAnswer).Key.KeyID
	w.importInto(key, "")
	return key
}

func asNew(q *kms.ImportKeyMaterialRequest) { q.ImportType = kms.ImportNewMaterial }

func TestNoVersionNumberIsUsedTwice(t *testing.T) {
	// Each case prepares an object, and returns the function that adds a version to it.
	for name, prepare := range map[string]func(w *world) func() int{
		"secret": func(w *world) func() int {
			w.write("kv/a", "v")
			return func() int { return w.write("kv/a", "v") }
		},
		"secret without versions": func(w *world) func() int {
			w.do(kms.OpUpdateSecret, &kms.UpdateSecretRequest{Name: "kv/a"})
			return func() int { return w.write("kv/a", "v") }
		},
		"secret with a high number": func(w *world) func() int {
			w.do(kms.OpImportSecret, &kms.ImportSecretRequest{Name: "kv/a", Versions: []kms.ImportedSecretVersion{
				{Version: 1 << 30, CreatedAt: kms.Time(w.Now()), Value: []byte("{}")}}})
			return func() int { return w.write("kv/a", "v") }
		},
		"rotation on demand": func(w *world) func() int { return func() int { return w.versionOf(w.rotate(w.key)) } },
		"automatic rotation": func(w *world) func() int {
			w.do(kms.OpEnableKeyRotation, &kms.EnableKeyRotationRequest{KeyID: w.key, RotationPeriodInDays: new(90)})
			return func() int {
				w.release()
				w.Advance(92 * day)
				w.must(w.node.RunDue(w.t.Context()))
				return w.versionOf(w.encrypt(w.key))
			}
		},
		"imported material": func(w *world) func() int {
			key := w.importedKey()
			return func() int {
				w.importInto(key, kms.ImportNewMaterial)
				return w.versionOf(w.rotate(key))
			}
		},
		"transit": func(w *world) func() int {
			w.do(kms.OpCreateKey, &kms.CreateKeyRequest{AliasName: "alias/s", KeySpec: kms.ECCNISTP256,
				KeyUsage: kms.SignVerify})
			return func() int {
				w.do(kms.OpRotateKeyOnDemand, &keys.TransitRotateRequest{KeyID: "alias/s"})
				return w.prove(kms.OpSign, "alias/s").KeyVersion
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			next := prepare(w)
			w.saved = w.save()
			used := []int{next()}
			restore := func() { w.rollBack() }
			for _, lose := range []func(){restore, restore, w.beginFailoverEpoch, w.beginFailoverEpoch} {
				lose()
				first := next()
				near := func(n int) bool { return n-10_000 < first && first <= n+10_000 }
				if second := next(); slices.ContainsFunc(used, near) || second != first+1 {
					t.Fatalf("%d and %d follow %v", first, second, used)
				}
				used = append(used, first+1)
			}
		})
	}
}

// Two clusters that come from one backup know nothing of each other, so only the clock keeps their numbers apart.
func TestNumbersOfUnrelatedHistories(t *testing.T) {
	after := func(wait time.Duration) int {
		w := newWorld(t)
		w.write("kv/a", "v")
		w.Advance(wait)
		w.beginFailoverEpoch()
		return w.write("kv/a", "v")
	}
	if apart := after(time.Minute) - after(0); apart != 600 {
		t.Errorf("a minute leaves room for %d versions", apart)
	}
}

func TestNumbersEndAt31Bits(t *testing.T) {
	numbering := newWorld(t).node.Catalog.View().Numbering()
	_, err := numbering.After(math.MaxInt32, 0)
	servicetest.Want(t, "the next number", err, kms.CodeLimitExceeded)
}

func TestNewNamesStartAtOne(t *testing.T) {
	w := newWorld(t)
	w.write("kv/a", "v")
	w.beginFailoverEpoch()
	w.Advance(time.Second)
	w.do(kms.OpDestroySecret, &kms.SecretRequest{Name: "kv/a"})
	w.do(kms.OpUpdateSecret, &kms.UpdateSecretRequest{Name: "kv/b"})
	got := []int{w.write("kv/a", "1", "2"), w.write("kv/b", "1", "2"), w.versionOf(w.rotate(w.node.CreateKey(w.Root)))}
	if fmt.Sprint(got) != "[2 2 2]" {
		t.Errorf("the second versions are %v", got)
	}
}

// The other history may have rotated a key further than the merged directory shows.
func TestMergedKeySkipsNumbers(t *testing.T) {
	w := newWorld(t)
	lost := w.leaveBehind()
	lost.Advance(time.Hour)
	key := lost.node.CreateKey(lost.Root)
	w.Advance(2 * time.Hour)
	w.merge(lost.save())
	w.enable(key)
	if n := w.versionOf(w.rotate(key)); n == 2 {
		t.Error("the key got version 2")
	}
}

func TestSecretAcrossAGap(t *testing.T) {
	w := newWorld(t)
	w.do(kms.OpUpdateSecret, &kms.UpdateSecretRequest{Name: "kv/a", MaxVersions: new(3)})
	w.write("kv/a", "1", "2")
	w.beginFailoverEpoch()
	put := func(cas int) int {
		q := &kms.PutSecretRequest{Name: "kv/a", Value: []byte(`{"v":"new"}`), CAS: &cas}
		return w.do(kms.OpPutSecret, q).(*kms.PutSecretAnswer).Version.Version
	}
	after := put(2)
	w.secretIs("kv/a", "1", "2", "new")
	put(after)
	w.secretIs("kv/a", "-", "2", "new", "new")
	_, err := w.asRoot()(kms.OpDestroySecretVersions, &kms.SecretVersionsRequest{Name: "kv/a", Versions: []int{3}})
	servicetest.Want(t, "destroying a version that a merge may still bring", err, kms.CodeNotFound)
}

func TestTransitKeyAcrossAGap(t *testing.T) {
	w := newWorld(t)
	theirs := w.rotate(w.key)
	previous := w.rollBack()
	ours := w.rotate(w.key)
	latest := w.versionOf(ours)
	w.merge(previous)
	k := w.do(kms.OpDescribeKey, &keys.TransitDescribeRequest{KeyID: w.key}).(*keys.TransitKey)
	if len(k.Materials) != 3 || k.Materials[1].Version != 2 || k.VersionsLeft != kms.MaxKeyVersions-2 {
		t.Errorf("room for %d versions after %+v", k.VersionsLeft, k.Materials)
	}
	w.do(kms.OpDisableKey, &keys.MinVersionsRequest{KeyID: w.key, MinDecryptionVersion: &latest})
	w.decrypts(kms.CodeKeyDisabled, theirs)
	w.do(kms.OpDecrypt, &crypto.TransitRequest{KeyID: w.key,
		Ciphertext: crypto.Versioned{Version: latest, Bytes: ours}})
}

func TestMergedMaterialIsImportedAgain(t *testing.T) {
	for _, c := range []struct {
		level        uint32
		expiresFirst bool
	}{{3, false}, {fsm.NewestLevel, false}, {fsm.NewestLevel, true}} {
		w := worldAt(t, c.level)
		key := w.importedKey()
		w.saved = w.save()
		bytes := servicetest.RandomBytes(32)
		id := w.asRoot().BeginImport(t, key).Complete(t, bytes, asNew, func(q *kms.ImportKeyMaterialRequest) {
			q.ExpirationModel = kms.MaterialExpires
			q.ValidTo = new(kms.Time(w.Now()).Add(day))
		})
		theirs := w.rotate(key)
		previous := w.rollBack()
		w.release()
		w.importInto(key, kms.ImportNewMaterial)
		ours := w.rotate(key)
		if c.expiresFirst {
			w.Advance(2 * day)
		}
		w.merge(previous)
		w.Advance(2 * day)
		w.must(w.node.RunDue(t.Context()))
		_, err := w.asRoot()(kms.OpDecrypt, &kms.DecryptRequest{CiphertextBlob: theirs})
		if text := fmt.Sprint(err); !strings.Contains(text, "version 2") || !strings.Contains(text, "has expired") {
			t.Errorf("%+v: %v", c, err)
		}
		again := w.asRoot().BeginImport(t, key)
		mergedID := again.Complete(t, bytes)
		w.decrypts("", theirs, ours)
		for _, name := range []string{id, mergedID} {
			again.Complete(t, bytes, func(q *kms.ImportKeyMaterialRequest) { q.KeyMaterialID = name })
		}
	}
}

func TestLostMaterialIsImportedUnderANewNumber(t *testing.T) {
	w := newWorld(t)
	key := w.importedKey()
	w.saved = w.save()
	bytes := servicetest.RandomBytes(32)
	w.asRoot().BeginImport(t, key).Complete(t, bytes, asNew)
	theirs := w.rotate(key)
	previous := w.rollBack()
	again := w.asRoot().BeginImport(t, key)
	again.Complete(t, bytes, asNew)
	ours := w.rotate(key)
	w.decrypts("", theirs, ours)

	// After the first merge the key has the bytes under two numbers. A deletion and an import concern both.
	others := w.materials() - 1
	for range 2 {
		w.do(kms.OpDeleteImportedKeyMaterial, &kms.DeleteImportedKeyMaterialRequest{KeyID: key})
		if w.merge(previous); w.materials() != others {
			t.Error("deleted material has a record")
		}
		again.Complete(t, bytes)
		w.decrypts("", theirs, ours)
	}
}

func TestAdviceForAnAliasThatBothHistoriesMade(t *testing.T) {
	for _, mount := range []string{kms.TransitMount, "team"} {
		w := newWorld(t)
		if mount != kms.TransitMount {
			w.do(kms.OpCreateMount, &kms.CreateMountRequest{Path: mount, Type: kms.MountTransit})
		}
		w.saved = w.save()
		alias := kms.MountedAlias(mount, "app")
		create := func() crypto.Versioned {
			w.do(kms.OpCreateKey, &kms.CreateKeyRequest{AliasName: alias})
			return crypto.Versioned{Version: 1, Bytes: w.encrypt(alias)}
		}
		theirs := create()
		previous := w.rollBack()
		ours := create()
		_, advice, _ := strings.Cut(w.merge(previous).Left[0].How, "'lockstep alias create ")
		name, key, _ := strings.Cut(strings.TrimSuffix(advice, "'"), " ")
		w.enable(key)
		w.do(kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: name, TargetKeyID: key})
		w.do(kms.OpDecrypt, &kms.DecryptRequest{KeyID: key, CiphertextBlob: theirs.Bytes})
		w.do(kms.OpDecrypt, &crypto.TransitRequest{KeyID: kms.MountedAlias(mount, "app-merged"), Ciphertext: theirs})
		w.do(kms.OpDecrypt, &crypto.TransitRequest{KeyID: alias, Ciphertext: ours})
	}
}
