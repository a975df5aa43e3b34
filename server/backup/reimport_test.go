package backup_test

import (
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/keys"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestNamedMergeOpensAKeyWhoseLaterMaterialIsLost(t *testing.T) {
	for _, variant := range []string{"old backup", "new backup", "raised minimums"} {
		t.Run(variant, func(t *testing.T) {
			w := newWorld(t)
			key := w.do(kms.OpCreateKey, &kms.CreateKeyRequest{Origin: kms.OriginExternal}).(*kms.KeyAnswer).Key.KeyID
			original, lost := st.RandomBytes(32), st.RandomBytes(32)
			imports := w.asRoot().BeginImport(t, key)
			first := imports.Complete(t, original)
			old := w.encrypt(key)
			w.do(kms.OpPutSecret, &kms.PutSecretRequest{Name: "kv/a", KeyID: key, Value: []byte(`{"v":"old"}`)})
			backup := w.save()
			imports.Complete(t, lost, asNew)
			ofLost := w.rotate(key)
			if variant == "raised minimums" {
				w.do(kms.OpDisableKey, &keys.MinVersionsRequest{KeyID: key, MinDecryptionVersion: new(2),
					MinEncryptionVersion: new(2)})
			}
			for _, id := range []string{"", first} {
				w.do(kms.OpDeleteImportedKeyMaterial,
					&kms.DeleteImportedKeyMaterialRequest{KeyID: key, KeyMaterialID: id})
			}
			lists(t, w.merge(w.save(), key).Added) // There is nothing to go on with yet.
			imports.Complete(t, original)
			if variant == "new backup" {
				backup = w.save()
			}
			if left := w.merge(backup).Left; variant != "new backup" {
				lists(t, left, "merge it with --key")
			}
			w.decrypts(kms.CodeInvalidState, old)

			w.merge(backup, key)
			w.decrypts(kms.CodeKeyDisabled, old)
			w.enable(key)
			w.decrypts("", old, w.encrypt(key))
			w.secretIs("kv/a", "old")
			w.decrypts(kms.CodeInvalidCiphertext, ofLost)

			imports.Complete(t, st.RandomBytes(32), asNew)
			next := w.rotate(key)
			if w.versionOf(next) != 3 {
				t.Errorf("version %d follows the lost version 2", w.versionOf(next))
			}
			imports.Complete(t, lost)
			w.decrypts("", old, ofLost, next)
		})
	}
}

func TestMaterialThatOnlyOneRegionHasLost(t *testing.T) {
	w := newWorld(t)
	made := w.do(kms.OpCreateKey, &kms.CreateKeyRequest{Origin: kms.OriginExternal, MultiRegion: true})
	key := made.(*kms.KeyAnswer).Key.KeyID
	here, original := w.asRoot().BeginImport(t, key), st.RandomBytes(32)
	here.Complete(t, original)
	w.do(kms.OpReplicateKey, &kms.ReplicateKeyRequest{KeyID: key, ReplicaRegion: "eu-west-1"})
	abroad := st.Caller(func(op *kms.Operation, request any) (any, error) {
		call := st.Call(w.Root, op, request)
		call.Region = "eu-west-1"
		result, err := w.node.Service.Do(t.Context(), call)
		if err != nil {
			return nil, err
		}
		return result.Answer, nil
	})
	there := abroad.BeginImport(t, key)
	there.Complete(t, original)
	importNew := func() {
		bytes := st.RandomBytes(32)
		here.Complete(t, bytes, asNew)
		there.Complete(t, bytes)
	}
	old, backup := w.encrypt(key), w.save()
	importNew()
	ofLost := w.rotate(key)
	w.do(kms.OpDeleteImportedKeyMaterial, &kms.DeleteImportedKeyMaterialRequest{KeyID: key})
	w.merge(backup, key)
	w.enable(key)
	importNew()
	next := w.rotate(key)
	w.decrypts("", old, next)
	w.decrypts(kms.CodeInvalidCiphertext, ofLost)
	for _, ciphertext := range [][]byte{old, ofLost, next} {
		abroad.Must(t, kms.OpDecrypt, &kms.DecryptRequest{CiphertextBlob: ciphertext})
	}
}
