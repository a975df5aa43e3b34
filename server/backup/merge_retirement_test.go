package backup_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/keys"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func (w *world) retireBefore(version int) {
	w.t.Helper()
	w.do(kms.OpDisableKey, &kms.RetireKeyVersionsRequest{KeyID: w.key, Before: &version})
}

// Level 3 keeps no ancestors, and has no gap in the version numbers.
func TestMinimumVersionIsRepeated(t *testing.T) {
	for _, level := range []uint32{3, 6} {
		for _, rotatedHere := range []bool{false, true} {
			t.Run(fmt.Sprintf("level %d, rotated here %t", level, rotatedHere), func(t *testing.T) {
				w := worldAt(t, level)
				old := w.encrypt(w.key)
				w.rotate(w.key)
				w.Advance(time.Second)
				w.node.CreateKey(w.Root) // The last common write dates the parting.
				lost := w.leaveBehind()
				newest := lost.rotate(w.key)
				lost.retireBefore(3)

				fresh := [][]byte{w.encrypt(w.key)}
				if rotatedHere {
					fresh = append(fresh, w.rotate(w.key), w.rotate(w.key))
				}
				done := w.repeatRevocations(lost.save()) // It merges twice.
				w.decrypts(kms.CodeKeyDisabled, old)
				w.decrypts("", append(fresh, newest)...)
				lists(t, done.Repeated, "gets min_decryption_version 2")
				lists(t, done.Missing, "in use here")
				lists(t, done.Open, "may have leaked, but may also protect data that was encrypted here. Re-encrypt "+
					"that data, then run 'lockstep key rotation retire "+w.key+" --before 3 --region us-east-1'")

				moved := w.do(kms.OpReEncrypt, &kms.ReEncryptRequest{KeyID: w.key, CiphertextBlob: fresh[0]})
				w.retireBefore(3)
				w.decrypts(kms.CodeKeyDisabled, fresh[0])
				w.decrypts("", moved.(*kms.ReEncryptAnswer).CiphertextBlob)
				lists(t, w.repeatRevocations(lost.save()).Open)
			})
		}
	}
}

func TestMergeRepeatsARetirementOfVersionsThatWereNotCurrentHere(t *testing.T) {
	w := worldAt(t, 6)
	old := w.encrypt(w.key)
	current := w.rotate(w.key)
	lost := w.leaveBehind()
	lost.retireBefore(2)

	done := w.repeatRevocations(lost.save())
	w.decrypts(kms.CodeKeyDisabled, old)
	w.decrypts("", current)
	lists(t, done.Missing)
	lists(t, done.Open)
}

func TestLaterDirectoryDoesNotRetireWhatAnEarlierMergeReplaced(t *testing.T) {
	for _, level := range []uint32{3, 6} {
		w := worldAt(t, level)
		lost := w.leaveBehind()
		lost.rotate(w.key)
		fresh := w.encrypt(w.key)
		w.repeatRevocations(lost.save())

		lost.retireBefore(2)
		lists(t, w.repeatRevocations(lost.save()).Open, "may have leaked")
		w.decrypts("", fresh)
	}
}

func TestMergeKeepsTheSigningVersionOfREST(t *testing.T) {
	w := worldAt(t, 6)
	w.key = w.tenants().NewKey(t, w.Root, &kms.CreateKeyRequest{KeySpec: kms.ECCNISTP256,
		KeyUsage: kms.SignVerify}).KeyID
	w.do(kms.OpRotateKeyOnDemand, &keys.TransitRotateRequest{KeyID: w.key})
	lost := w.leaveBehind()
	lost.do(kms.OpDisableKey, &keys.MinVersionsRequest{KeyID: w.key, MinDecryptionVersion: new(2)})

	lists(t, w.repeatRevocations(lost.save()).Open, "set the minimum with the Vault API")
	w.do(kms.OpSign, &kms.SignRequest{KeyID: w.key, Message: []byte("x"), SigningAlgorithm: "ECDSA_SHA_256"})
}

func TestRetirementAdviceWaitsForTheNewVersion(t *testing.T) {
	w := worldAt(t, 6)
	lost := w.leaveBehind()
	lost.rotate(w.key)
	lost.retireBefore(2)
	w.node.Service.Sites = &servicetest.Sites{Others: []*servicetest.Site{{Name: "b", Away: time.Minute}}}

	lists(t, w.repeatRevocations(lost.save()).Open, "shows no WAITING version. Re-encrypt")
}

func TestRetirementInANewReplicaIsRepeatedAtOnce(t *testing.T) {
	w := worldAt(t, 6)
	w.key = w.tenants().NewKey(t, w.Root, &kms.CreateKeyRequest{MultiRegion: true}).KeyID
	w.rotate(w.key)
	w.Advance(time.Second)
	w.node.CreateKey(w.Root) // The last common write dates the parting.

	lost := w.leaveBehind()
	lost.do(kms.OpReplicateKey, &kms.ReplicateKeyRequest{KeyID: w.key, ReplicaRegion: "eu-west-1"})
	call := servicetest.Call(lost.Root, kms.OpDisableKey, &kms.RetireKeyVersionsRequest{KeyID: w.key})
	call.Region = "eu-west-1"
	_, err := lost.node.Service.Do(t.Context(), call)
	w.must(err)

	lists(t, w.repeatRevocations(lost.save()).Repeated, "gets min_decryption_version 2")
}

func TestMergeKeepsAVersionThatBecameCurrentAgain(t *testing.T) {
	w := worldAt(t, 6)
	w.key = w.importedKey()
	second := w.importInto(w.key, "NEW_KEY_MATERIAL")
	w.rotate(w.key)
	lost := w.leaveBehind()
	lost.retireBefore(2)

	w.do(kms.OpDeleteImportedKeyMaterial, &kms.DeleteImportedKeyMaterialRequest{KeyID: w.key, KeyMaterialID: second})
	w.merge(w.save(), w.key) // This sets the lost version aside.
	w.enable(w.key)
	fresh := w.encrypt(w.key)
	w.importInto(w.key, "NEW_KEY_MATERIAL")
	w.rotate(w.key)

	w.repeatRevocations(lost.save())
	w.decrypts("", fresh)
}
