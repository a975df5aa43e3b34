package validate

import (
	"reflect"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
)

func TestRESTMessageRespellsOnlyMarkedNames(t *testing.T) {
	e := Errorf(kms.CodeValidation, "%s is no {CiphertextBlob}, {vault.kDF} or {keyId}.", "{keyId} CiphertextBlob")
	if want := "{keyId} CiphertextBlob is no CiphertextBlob, vault.kDF or keyId."; e.Message != want {
		t.Errorf("got %q, want %q", e.Message, want)
	}

	e.Message += " Try again."
	for request, want := range map[reflect.Type]string{
		reflect.TypeFor[kms.DecryptRequest]():           "ciphertext, vault.kDF or key",
		reflect.TypeFor[kms.DecryptBatchRequest]():      "ciphertext, vault.kDF or keyId",
		reflect.TypeFor[kms.ImportKeyMaterialRequest](): "CiphertextBlob, vault.kdf or key",
	} {
		want = "{keyId} CiphertextBlob is no " + want + ". Try again."
		if got := RESTMessage(e, request); got != want {
			t.Errorf("%s: got %q, want %q", request, got, want)
		}
	}
}
