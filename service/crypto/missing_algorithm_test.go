package crypto_test

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
	"github.com/lockstep-kms/lockstep/service/validate"
)

func TestRSACiphertextWithoutAlgorithmIsExplained(t *testing.T) {
	const missing, general = "algorithm of the ciphertext is missing", "needs its key and encryption algorithm"
	w, _ := servicetest.AliceWorld(t, servicetest.Options{})
	rsa := w.NewKey(t, w.Alice, &kms.CreateKeyRequest{KeySpec: kms.RSA2048, KeyUsage: kms.EncryptDecrypt}).ARN
	signing := w.NewKey(t, w.Alice, &kms.CreateKeyRequest{KeySpec: kms.ECCNISTP256, KeyUsage: kms.SignVerify}).ARN
	symmetric := w.CreateKey(w.Alice)
	outsider := w.NewUser(t, "outsider", servicetest.Permit("kms:Encrypt", "*"))
	ciphertext := bytes.Repeat([]byte{7}, 256) // A real one could begin like a symmetric ciphertext by chance.

	for name, tt := range map[string]struct {
		who       servicetest.Credentials
		key, want string
	}{
		"RSA key":         {w.Alice, rsa, missing},
		"no key":          {w.Alice, "", general},
		"symmetric key":   {w.Alice, symmetric, general},
		"signing key":     {w.Alice, signing, general},
		"unknown key":     {w.Alice, "alias/unknown", general},
		"managed key":     {w.Alice, "alias/aws/s3", general},
		"no permission":   {outsider, rsa, general},
		"another account": {w.Bob, rsa, general},
	} {
		for op, request := range map[*kms.Operation]any{
			kms.OpDecrypt:   &kms.DecryptRequest{KeyID: tt.key, CiphertextBlob: ciphertext},
			kms.OpReEncrypt: &kms.ReEncryptRequest{KeyID: symmetric, SourceKeyID: tt.key, CiphertextBlob: ciphertext},
		} {
			_, err := w.Do(tt.who, op, request)
			servicetest.Want(t, name, err, kms.CodeInvalidCiphertext)
			if !strings.Contains(fmt.Sprint(err), tt.want) || !errors.Is(err, validate.ErrNoAlgorithm) {
				t.Errorf("%s, %s: got %v, want %q with the cause ErrNoAlgorithm", op.Name, name, err, tt.want)
			}

			records := w.Records()
			if resources := records[len(records)-1]["resources"]; resources != nil {
				t.Errorf("%s, %s: got the audited resources %v, want none", op.Name, name, resources)
			}
		}
	}

	items := []kms.DecryptItem{{CiphertextBlob: ciphertext}, {CiphertextBlob: bytes.Repeat([]byte{7}, 384)},
		{CiphertextBlob: bytes.Repeat([]byte{7}, 512)}}
	for op, request := range map[*kms.Operation]any{
		kms.OpDecrypt:   &kms.DecryptBatchRequest{Items: items},
		kms.OpReEncrypt: &kms.ReEncryptBatchRequest{KeyID: symmetric, Items: items},
	} {
		for i, result := range w.Must(t, w.Alice, op, request).(*kms.BatchAnswer).Results {
			e := result.Error
			if e == nil || e.Code != kms.CodeInvalidCiphertext || !strings.Contains(e.Message, general) {
				t.Errorf("%s, item %d: got %+v, want invalid_ciphertext and %q", op.Name, i, e, general)
			}
		}
	}
}
