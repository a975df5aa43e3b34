package backup_test

import (
	"bytes"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
)

// This file has the world helpers that the restore and merge tests share.

func (w *world) do(op *kms.Operation, request any) any {
	w.t.Helper()
	answer, err := w.node.Do(w.Root, op, request)
	w.must(err)
	return answer
}

func (w *world) encrypt(key string) []byte {
	w.t.Helper()
	return w.do(kms.OpEncrypt, &kms.EncryptRequest{KeyID: key,
		Plaintext: []byte("kept")}).(*kms.EncryptAnswer).CiphertextBlob
}

// decrypts checks that decrypting each ciphertext ends with the given code, where "" means success.
func (w *world) decrypts(code kms.Code, ciphertexts ...[]byte) {
	w.t.Helper()
	for i, ciphertext := range ciphertexts {
		answer, err := w.node.Do(w.Root, kms.OpDecrypt, &kms.DecryptRequest{CiphertextBlob: ciphertext})
		if kms.CodeOf(err) != code || err == nil && string(answer.(*kms.DecryptAnswer).Plaintext) != "kept" {
			w.t.Fatalf("ciphertext %d: %v, want %q", i, err, code)
		}
	}
}

func (w *world) describe(key string) kms.KeyMetadata {
	w.t.Helper()
	return w.do(kms.OpDescribeKey, &kms.DescribeKeyRequest{KeyID: key}).(*kms.KeyAnswer).Key
}

// rotate rotates a key and returns a ciphertext made with the new material.
func (w *world) rotate(key string) []byte {
	w.t.Helper()
	w.do(kms.OpRotateKeyOnDemand, &kms.KeyRequest{KeyID: key})
	return w.encrypt(key)
}

// importInto imports random material into a key, and returns the material's id.
func (w *world) importInto(key string, how kms.ImportType) string {
	w.t.Helper()
	p := w.do(kms.OpGetParametersForImport, &kms.GetParametersForImportRequest{
		KeyID: key, WrappingAlgorithm: "RSAES_OAEP_SHA_256", WrappingKeySpec: "RSA_2048",
	}).(*kms.GetParametersForImportAnswer)
	public, err := x509.ParsePKIXPublicKey(p.PublicKey)
	w.must(err)
	wrapped, err := rsa.EncryptOAEP(sha256.New(), rand.Reader, public.(*rsa.PublicKey), []byte(rand.Text()+"padded"),
		nil)
	w.must(err)
	return w.do(kms.OpImportKeyMaterial, &kms.ImportKeyMaterialRequest{
		KeyID: key, ImportToken: p.ImportToken, EncryptedKeyMaterial: wrapped, ImportType: how,
		ExpirationModel: kms.MaterialDoesNotExpire,
	}).(*kms.KeyMaterialAnswer).KeyMaterialID
}

func (w *world) putSecret(name string, values ...string) {
	w.t.Helper()
	for _, value := range values {
		w.do(kms.OpPutSecret, &kms.PutSecretRequest{Name: name, Value: fmt.Appendf(nil, `{"v":%q}`, value)})
	}
}

// secretIs checks that a secret's versions have the given values. "-" stands for a version that cannot be read.
func (w *world) secretIs(name string, want ...string) {
	w.t.Helper()
	var got []string
	for _, v := range w.do(kms.OpDescribeSecret, &kms.SecretRequest{Name: name}).(*kms.SecretAnswer).Versions {
		value := "-"
		answer, err := w.node.Do(w.Root, kms.OpGetSecret, &kms.GetSecretRequest{Name: name, Version: v.Version})
		if err == nil {
			value = strings.Split(string(answer.(*kms.GetSecretAnswer).Value), `"`)[3]
		}
		got = append(got, value)
	}
	if !slices.Equal(got, want) {
		w.t.Fatalf("%s has %.20q, want %.20q", name, got, want)
	}
}

// stageForRestore stages a backup, and returns the request that restores it.
func (w *world) stageForRestore(f *archive.File) *ceremony.RestoreSnapshotRequest {
	w.t.Helper()
	q := &ceremony.RestoreSnapshotRequest{Stage: stage(9), Proof: f.Proof,
		KeyShares: []kms.SensitiveString{w.KeyShare()}}
	state, err := io.ReadAll(f.Snapshot())
	w.must(err)
	for part := range slices.Chunk(state, ceremony.StagedBytes) {
		_, err = w.keeper.StageSnapshot(w.t.Context(),
			&ceremony.StageSnapshotRequest{Stage: q.Stage, Part: q.Parts, Data: part})
		w.must(err)
		q.Parts++
	}
	return q
}

// rollBack restores w.saved regardless of what is lost, unseals the node, and returns the previous state that the
// restore saved.
func (w *world) rollBack() *archive.File {
	w.t.Helper()
	q := w.stageForRestore(w.saved)
	q.Revive = true
	answer, _, err := w.keeper.RestoreSnapshot(w.t.Context(), q, nil)
	w.must(err)
	for !w.node.Catalog.Sealed() { // A node seals itself after a restore.
		runtime.Gosched()
	}
	w.node.Unseal()
	raw, err := os.ReadFile(answer.PreviousState)
	w.must(err)
	f, err := archive.Open(bytes.NewReader(raw), int64(len(raw)))
	w.must(err)
	return f
}

// tryMerge merges a backup, using the options in q.
func (w *world) tryMerge(f *archive.File, q ceremony.MergeSnapshotRequest) (*ceremony.MergeSnapshotAnswer, error) {
	w.t.Helper()
	w.raiseToFloor()
	staged := w.stageForRestore(f)
	q.Stage, q.Parts, q.Proof = staged.Stage, staged.Parts, staged.Proof
	if q.KeyShares == nil {
		q.KeyShares = staged.KeyShares
	}
	answer, err := w.node.Do(w.Root, kms.OpMergeSnapshot, &q)
	if err != nil {
		return nil, err
	}
	return answer.(*ceremony.MergeSnapshotAnswer), nil
}

// merge merges a backup, or only the named keys in it. It checks that the preview was accurate and that a second merge
// finds nothing to add.
func (w *world) merge(f *archive.File, keys ...string) *ceremony.MergeSnapshotAnswer {
	w.t.Helper()
	return w.mergeNamed(f, keys, nil)
}

func (w *world) mergeNamed(f *archive.File, keys, secrets []string) *ceremony.MergeSnapshotAnswer {
	w.t.Helper()
	preview, err := w.tryMerge(f, ceremony.MergeSnapshotRequest{Keys: keys, Secrets: secrets, DryRun: true})
	w.must(err)
	answer, err := w.tryMerge(f, ceremony.MergeSnapshotRequest{Keys: keys, Secrets: secrets, Agreed: preview.List})
	w.must(err)
	again, err := w.tryMerge(f, ceremony.MergeSnapshotRequest{Keys: keys, Secrets: secrets, Yes: true})
	w.must(err)
	if preview.Merged || !answer.Merged || len(again.Added) > 0 || len(preview.Added) > len(answer.Added) {
		w.t.Fatalf("preview %+v\nmerge %+v\nagain %+v", preview, answer, again)
	}
	return answer
}

// lists checks that the list has exactly one difference for each text, and that the difference contains that text.
func lists[D any](t *testing.T, all []D, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if !slices.ContainsFunc(all, func(d D) bool { return strings.Contains(fmt.Sprint(d), text) }) {
			t.Errorf("%q is not in %v", text, all)
		}
	}
	if len(all) != len(texts) {
		t.Errorf("%d differences, want %d: %v", len(all), len(texts), all)
	}
}
