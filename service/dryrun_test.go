package service_test

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// asDryRun returns a copy of a request with DryRun set. It returns false if the request has no such field.
func asDryRun(request any) (any, bool) {
	v := reflect.New(reflect.TypeOf(request).Elem())
	v.Elem().Set(reflect.ValueOf(request).Elem())
	f := v.Elem().FieldByName("DryRun")
	if !f.IsValid() {
		return nil, false
	}
	f.SetBool(true)
	return v.Interface(), true
}

// Every operation that supports a dry run returns dry_run and has no effect. Nothing is written, no use is recorded,
// and the audit record marks the dry run.
func TestDryRun(t *testing.T) {
	has := map[string]bool{}
	for _, op := range kms.Operations {
		if _, ok := op.RequestType().FieldByName("DryRun"); !ok {
			continue
		}
		if op.Resource == kms.ResourceCluster { // Unlike AWS's dry runs, the dry run of a ceremony returns its plan.
			continue
		}
		ofAWS := op.Source == kms.OpEncrypt.Source
		if ofAWS {
			has[op.Name] = true
		}
		t.Run(op.Name, func(t *testing.T) {
			w := newWorld(t, servicetest.TwoRegions)
			s := w.NewSubject(t, w.Alice, op, "alias/a")
			usage := func() string {
				a := w.Must(t, w.Alice, kms.OpGetKeyLastUsage, &kms.KeyRequest{KeyID: s.ID}).(*kms.KeyLastUsageAnswer)
				for i := range a.Operations {
					a.Operations[i].EventID = ""
				}
				return fmt.Sprintf("%+v", a.Operations)
			}
			request := servicetest.ValidRequests[op].Request(s)
			asked, _ := asDryRun(request)
			used, before, index, proposals := usage(), w.RecordCount(), w.State().Index(), w.Counts().Proposals
			answer, err := w.Do(w.Alice, op, asked)
			servicetest.Want(t, "dry run", err, kms.CodeDryRun)
			if answer != nil || !strings.HasSuffix(err.Error(), ": The request would have succeeded, but the DryRun option is set.") {
				t.Errorf("%v, %v", answer, err)
			}
			if w.State().Index() != index || w.Counts().Proposals != proposals {
				t.Error("a dry run was written")
			}
			records := w.Records()[before:]
			parameters := fmt.Sprint(records[0]["requestParameters"])
			if len(records) != 1 || records[0]["errorCode"] != string(kms.CodeDryRun) || !strings.Contains(parameters, "dryRun:true") {
				t.Errorf("audited as %v", records)
			}
			if got := usage(); got != used {
				t.Errorf("a dry run is noted as a use: %s, before %s", got, used)
			}
			if !ofAWS { // The request names no key.
				return
			}

			// A request that would fail also fails as a dry run.
			w.Must(t, w.Alice, kms.OpDisableKey, &kms.KeyRequest{KeyID: s.ID})
			code := kms.CodeKeyDisabled
			if op == kms.OpRevokeGrant || op == kms.OpRetireGrant {
				code = kms.CodeDryRun // Grants can be ended in every key state.
			}
			_, err = w.Do(w.Alice, op, asked)
			servicetest.Want(t, "of a disabled key", err, code)
			_, err = w.Do(w.Bob, op, asked)
			if code := kms.CodeOf(err); code != kms.CodeNotFound && code != kms.CodeAccessDenied {
				t.Errorf("by somebody else: %v", err)
			}
			w.Must(t, w.Alice, kms.OpEnableKey, &kms.KeyRequest{KeyID: s.ID})
			w.Must(t, w.Alice, op, request)
		})
	}
	for _, name := range strings.Fields("CreateGrant RetireGrant RevokeGrant Encrypt Decrypt ReEncrypt GenerateDataKey GenerateDataKeyWithoutPlaintext " +
		"GenerateDataKeyPair GenerateDataKeyPairWithoutPlaintext GenerateMac VerifyMac Sign Verify DeriveSharedSecret Encapsulate Decapsulate") {
		if !has[name] {
			t.Errorf("%s has no dry run", name)
		}
		delete(has, name)
	}
	if len(has) > 0 {
		t.Errorf("AWS KMS has no dry run of %v", has)
	}
}

// A dry run reports the same errors as the real request, unless it is told to ignore the ciphertext.
func TestDryRunFindsWhatIsWrong(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key, other, sign, mac := w.CreateKey(w.Alice), w.CreateKey(w.Alice),
		w.NewKey(t, w.Alice, servicetest.SigningKey).KeyID, w.NewKey(t, w.Alice, servicetest.MACKey).KeyID
	blob := w.Encrypt(t, w.Alice, key, "p", nil)
	ignore := []string{"IGNORE_CIPHERTEXT"}
	dec := func(key string, blob []byte, modifiers ...string) *kms.DecryptRequest {
		return &kms.DecryptRequest{KeyID: key, CiphertextBlob: blob, DryRun: true, DryRunModifiers: modifiers}
	}
	re := func(from string, blob []byte, modifiers ...string) *kms.ReEncryptRequest {
		return &kms.ReEncryptRequest{KeyID: other, SourceKeyID: from, CiphertextBlob: blob, DryRun: true, DryRunModifiers: modifiers}
	}
	w.RunErrorCases(t, []servicetest.ErrorCase{
		{"signature", kms.OpVerify, &kms.VerifyRequest{KeyID: sign, Message: []byte("m"), Signature: []byte("s"), SigningAlgorithm: kms.ECDSASHA256, DryRun: true}, kms.CodeInvalidSignature, ""},
		{"mac", kms.OpVerifyMac, &kms.VerifyMacRequest{KeyID: mac, Message: []byte("m"), Mac: []byte("s"), MacAlgorithm: kms.HMACSHA256, DryRun: true}, kms.CodeInvalidMac, ""},
		{"algorithm", kms.OpSign, &kms.SignRequest{KeyID: sign, Message: []byte("m"), SigningAlgorithm: kms.ECDSASHA384, DryRun: true}, kms.CodeInvalidKeyUsage, ""},
		{"usage", kms.OpEncrypt, &kms.EncryptRequest{KeyID: sign, Plaintext: []byte("m"), DryRun: true}, kms.CodeInvalidKeyUsage, ""},
		{"length", kms.OpEncrypt, &kms.EncryptRequest{KeyID: key, Plaintext: make([]byte, 4097), DryRun: true}, kms.CodeValidation, ""},
		{"ciphertext", kms.OpDecrypt, dec("", servicetest.FlipBit(blob, 50)), kms.CodeInvalidCiphertext, ""},
		{"another key", kms.OpDecrypt, dec(other, blob), kms.CodeIncorrectKey, ""},
		{"no ciphertext", kms.OpDecrypt, dec(key, nil), kms.CodeValidation, ""},
		{"source ciphertext", kms.OpReEncrypt, re("", servicetest.FlipBit(blob, 50)), kms.CodeInvalidCiphertext, ""},

		{"ignored", kms.OpDecrypt, dec(key, []byte("garbage"), ignore...), kms.CodeDryRun, ""},
		{"ignored, another's", kms.OpDecrypt, dec(other, blob, ignore...), kms.CodeDryRun, ""},
		{"ignored, none", kms.OpDecrypt, dec(key, nil, ignore...), kms.CodeDryRun, ""},
		{"ignored, no key", kms.OpDecrypt, dec("", blob, ignore...), kms.CodeValidation, ""},
		{"ignored, no key, none", kms.OpDecrypt, dec("", nil, ignore...), kms.CodeValidation, ""},
		{"ignored, usage", kms.OpDecrypt, dec(sign, nil, ignore...), kms.CodeInvalidKeyUsage, ""},
		{"ignored", kms.OpReEncrypt, re(key, []byte("garbage"), ignore...), kms.CodeDryRun, ""},
		{"ignored, none", kms.OpReEncrypt, re(key, nil, ignore...), kms.CodeDryRun, ""},
		{"ignored, no key", kms.OpReEncrypt, re("", blob, ignore...), kms.CodeValidation, ""},
		{"no dry run", kms.OpDecrypt, &kms.DecryptRequest{KeyID: key, CiphertextBlob: blob, DryRunModifiers: ignore}, kms.CodeValidation, "DryRun"},
		{"no dry run", kms.OpReEncrypt, &kms.ReEncryptRequest{KeyID: key, CiphertextBlob: blob, DryRunModifiers: ignore}, kms.CodeValidation, "DryRun"},
	})
}
