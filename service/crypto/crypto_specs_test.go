package crypto_test

import (
	"bytes"
	"crypto/ecdh"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/go-jose/go-jose/v4"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/material"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// specsOf lists the key specs for one usage. It includes only the smallest RSA spec, because larger keys are slow to
// generate and package material tests them all.
func specsOf(u kms.KeyUsage) (all []kms.KeySpec) {
	for _, name := range kms.KeySpecs {
		if s, ok := name.Spec(); ok && s.Serves(u) && name != kms.RSA3072 && name != kms.RSA4096 {
			all = append(all, name)
		}
	}
	return all
}

// A signature from one node verifies on another, for every algorithm of every spec. Tampered input is an error.
func TestSignaturesOfEverySpec(t *testing.T) {
	p := servicetest.NewPair(t)
	for _, spec := range specsOf(kms.SignVerify) {
		key := p.NewKey(t, p.Alice, &kms.CreateKeyRequest{KeySpec: spec, KeyUsage: kms.SignVerify})
		s, _ := spec.Spec()
		if !slices.Equal(key.SigningAlgorithms, s.Signing) {
			t.Errorf("%s is described with %v", spec, key.SigningAlgorithms)
		}
		for _, a := range kms.SigningAlgorithms {
			t.Run(fmt.Sprintf("%s/%s", spec, a), func(t *testing.T) {
				signature := func(mt kms.MessageType, message []byte) ([]byte, error) {
					answer, err := p.Do(p.Alice, kms.OpSign, &kms.SignRequest{KeyID: key.KeyID, Message: message,
						MessageType: mt, SigningAlgorithm: a})
					if err != nil {
						return nil, err
					}
					if got := answer.(*kms.SignAnswer); got.KeyID != key.ARN || got.SigningAlgorithm != a {
						t.Errorf("answered %+v", got)
					}
					return answer.(*kms.SignAnswer).Signature, nil
				}
				if !slices.Contains(s.Signing, a) {
					text := fmt.Sprintf("Algorithm %s is incompatible with key spec %s.", a, spec)
					_, err := signature(kms.MessageRaw, []byte("m"))
					servicetest.Want(t, "sign", err, kms.CodeInvalidKeyUsage)
					_, verr := p.Do(p.Alice, kms.OpVerify, &kms.VerifyRequest{KeyID: key.KeyID, Message: []byte("m"),
						Signature: []byte("s"), SigningAlgorithm: a})
					servicetest.Want(t, "verify", verr, kms.CodeInvalidKeyUsage)
					if !strings.HasSuffix(err.Error(), text) || !strings.HasSuffix(verr.Error(), text) {
						t.Errorf("%v, %v", err, verr)
					}
					return
				}
				signsAndVerifies(t, p, key, a, signature)
			})
		}
	}
}

func signsAndVerifies(t *testing.T, p *servicetest.Pair, key kms.KeyMetadata, a kms.SigningAlgorithm,
	signature func(kms.MessageType, []byte) ([]byte, error)) {
	t.Helper()
	verify := func(mt kms.MessageType, message, signature []byte) error {
		answer, err := p.Second.Do(p.Alice, kms.OpVerify, &kms.VerifyRequest{KeyID: key.ARN, Message: message,
			MessageType: mt, Signature: signature, SigningAlgorithm: a})
		if err == nil && (!answer.(*kms.VerifyAnswer).SignatureValid || answer.(*kms.VerifyAnswer).KeyID != key.ARN) {
			t.Errorf("verified with %+v", answer)
		}
		return err
	}
	largest := bytes.Repeat([]byte("x"), 4096)
	digest := servicetest.DigestOf(a, largest)
	mu := bytes.Repeat([]byte{7}, 64)
	type form struct {
		t       kms.MessageType
		message []byte
		code    kms.Code // expected from both Sign and Verify
	}
	forms := []form{{kms.MessageRaw, largest, ""}, {"", largest, ""}, {kms.MessageDigest, digest, ""}, {kms.MessageExternalMu, mu, kms.CodeValidation}}
	switch a {
	case kms.Ed25519SHA512:
		forms[2] = form{kms.MessageDigest, mu, kms.CodeValidation}
	case kms.Ed25519PHSHA512:
		forms[0].code, forms[1].code = kms.CodeValidation, kms.CodeValidation
	case kms.MLDSASHAKE256:
		forms[2], forms[3] = form{kms.MessageDigest, mu, kms.CodeValidation}, form{kms.MessageExternalMu, mu, ""}
	}
	var invalid string
	for _, f := range forms {
		made, err := signature(f.t, f.message)
		servicetest.Want(t, "sign "+string(f.t), err, f.code)
		if f.code != "" {
			servicetest.Want(t, "verify "+string(f.t), verify(f.t, f.message, mu), f.code)
			continue
		}
		if f.t == kms.MessageExternalMu {
			servicetest.Want(t, "verify by external mu", verify(f.t, f.message, made), kms.CodeUnsupported)
			continue
		}
		servicetest.Want(t, "verify "+string(f.t), verify(f.t, f.message, made), "")
		for what, err := range map[string]error{
			"another message":   verify(f.t, servicetest.FlipBit(f.message, 0), made),
			"another signature": verify(f.t, f.message, servicetest.FlipBit(made, len(made)/2)),
			"a byte more":       verify(f.t, f.message, append(bytes.Clone(made), 0)), "garbage": verify(f.t, f.message, []byte("garbage")),
		} {
			servicetest.Want(t, what, err, kms.CodeInvalidSignature)
			if invalid == "" {
				invalid = err.Error()
			}
			if err.Error() != invalid {
				t.Errorf("%s is told apart: %v, %s", what, err, invalid)
			}
		}
	}
	if digest != nil && a != kms.Ed25519PHSHA512 { // The digest must not be hashed again.
		made, err := signature(kms.MessageDigest, digest)
		servicetest.Want(t, "sign the digest", err, "")
		servicetest.Want(t, "verify the message", verify(kms.MessageRaw, largest, made), "")
	}
	if digest != nil {
		for _, wrong := range [][]byte{digest[:len(digest)-1], append(bytes.Clone(digest), 0), largest[:1]} {
			_, err := signature(kms.MessageDigest, wrong)
			servicetest.Want(t, "a digest of another length", err, kms.CodeValidation)
			if verr := verify(kms.MessageDigest, wrong, digest); verr == nil || verr.Error() != err.Error() || !strings.HasSuffix(err.Error(), fmt.Sprintf("Digest is invalid length for algorithm %s.", a)) {
				t.Errorf("a digest of %d bytes: %v, %v", len(wrong), err, verr)
			}
		}
	}
	for _, err := range []error{verify(kms.MessageRaw, append(largest, 'x'), mu), verify(kms.MessageRaw, nil, mu), verify(kms.MessageRaw, []byte("m"), nil), verify(kms.MessageRaw, []byte("m"), make([]byte, 6145))} {
		servicetest.Want(t, "a length outside the limits", err, kms.CodeValidation)
	}
	for _, message := range [][]byte{append(largest, 'x'), nil} {
		_, err := signature(kms.MessageRaw, message)
		servicetest.Want(t, "a length outside the limits", err, kms.CodeValidation)
	}
}

func TestMacsOfEverySpec(t *testing.T) {
	p := servicetest.NewPair(t)
	for _, spec := range specsOf(kms.GenerateVerifyMac) {
		key := p.NewKey(t, p.Alice, &kms.CreateKeyRequest{KeySpec: spec, KeyUsage: kms.GenerateVerifyMac})
		for _, a := range kms.MacAlgorithms {
			largest := bytes.Repeat([]byte("x"), 4096)
			answer, err := p.Do(p.Alice, kms.OpGenerateMac, &kms.GenerateMacRequest{KeyID: key.KeyID, Message: largest,
				MacAlgorithm: a})
			verify := func(message, mac []byte) error {
				answer, err := p.Second.Do(p.Alice, kms.OpVerifyMac,
					&kms.VerifyMacRequest{KeyID: key.KeyID, Message: message, Mac: mac, MacAlgorithm: a})
				if err == nil && !answer.(*kms.VerifyMacAnswer).MacValid {
					t.Error("an answer says that a MAC is wrong")
				}
				return err
			}
			if !slices.Contains(key.MacAlgorithms, a) {
				servicetest.Want(t, "generate", err, kms.CodeInvalidKeyUsage)
				servicetest.Want(t, "verify", verify(largest, []byte("mac")), kms.CodeInvalidKeyUsage)
				if text := fmt.Sprintf("Algorithm %s is incompatible with key spec %s.", a, spec); !strings.HasSuffix(err.Error(), text) {
					t.Errorf("%v, want %s", err, text)
				}
				continue
			}
			servicetest.Want(t, "generate", err, "")
			mac := answer.(*kms.GenerateMacAnswer).Mac
			servicetest.Want(t, "verify", verify(largest, mac), "")
			messages := map[string]bool{}
			for what, err := range map[string]error{
				"another message": verify(servicetest.FlipBit(largest, 9), mac),
				"another mac":     verify(largest, servicetest.FlipBit(mac, 0)),
				"truncated":       verify(largest, mac[:len(mac)-1]), "one byte": verify(largest, mac[:1]), "garbage": verify(largest, []byte("garbage")),
			} {
				servicetest.Want(t, what, err, kms.CodeInvalidMac)
				messages[err.Error()] = true
			}
			if len(messages) != 1 {
				t.Errorf("wrong MACs are told apart: %v", messages)
			}
			for _, err := range []error{verify(append(largest, 'x'), mac), verify(nil, mac), verify(largest, nil), verify(largest, make([]byte, 6145))} {
				servicetest.Want(t, "a length outside the limits", err, kms.CodeValidation)
			}
			_, err = p.Do(p.Alice, kms.OpGenerateMac,
				&kms.GenerateMacRequest{KeyID: key.KeyID, Message: append(largest, 'x'), MacAlgorithm: a})
			servicetest.Want(t, "a message that is too long", err, kms.CodeValidation)
		}
	}
}

func TestSharedSecretsOfEverySpec(t *testing.T) {
	p := servicetest.NewPair(t)
	for _, spec := range specsOf(kms.KeyAgreement) {
		q := &kms.CreateKeyRequest{KeySpec: spec, KeyUsage: kms.KeyAgreement}
		a, b := p.NewKey(t, p.Alice, q).KeyID, p.NewKey(t, p.Alice, q)
		public := func(key string) []byte {
			return p.On(t, kms.OpGetPublicKey, &kms.GetPublicKeyRequest{KeyID: key}).(*kms.GetPublicKeyAnswer).PublicKey
		}
		request := func(key string, public []byte) *kms.DeriveSharedSecretRequest {
			return &kms.DeriveSharedSecretRequest{KeyID: key, PublicKey: public, KeyAgreementAlgorithm: kms.ECDH}
		}
		x := p.Must(t, p.Alice, kms.OpDeriveSharedSecret, request(a, public(b.KeyID))).(*kms.DeriveSharedSecretAnswer)
		y := p.On(t, kms.OpDeriveSharedSecret, request(b.KeyID, public(a))).(*kms.DeriveSharedSecretAnswer)
		length := map[kms.KeySpec]int{kms.ECCNISTP256: 32, kms.ECCNISTP384: 48, kms.ECCNISTP521: 66}[spec]
		if !bytes.Equal(x.SharedSecret, y.SharedSecret) || len(x.SharedSecret) != length || y.KeyID != b.ARN || y.KeyOrigin != kms.OriginAWSKMS || y.KeyAgreementAlgorithm != kms.ECDH {
			t.Errorf("%s: %d and %d bytes, %+v", spec, len(x.SharedSecret), len(y.SharedSecret), y)
		}
		other := kms.ECCNISTP384
		if spec == other {
			other = kms.ECCNISTP256
		}
		stranger := public(p.NewKey(t, p.Alice,
			&kms.CreateKeyRequest{KeySpec: other, KeyUsage: kms.KeyAgreement}).KeyID)
		for what, bad := range map[string][]byte{"of another curve": stranger, "garbage": []byte("garbage"),
			"changed": servicetest.FlipBit(public(a), len(public(a))-1), "none": nil, "too long": make([]byte, 8193)} {
			_, err := p.Do(p.Alice, kms.OpDeriveSharedSecret, request(a, bad))
			servicetest.Want(t, fmt.Sprintf("%s: a public key that is %s", spec, what), err, kms.CodeValidation)
		}
	}
}

func TestEncapsulationOfEverySpec(t *testing.T) {
	p := servicetest.NewPair(t)
	for _, spec := range specsOf(kms.EncapsulateDecapsulate) {
		key := p.NewKey(t, p.Alice, &kms.CreateKeyRequest{KeySpec: spec, KeyUsage: kms.EncapsulateDecapsulate})
		e := p.Must(t, p.Alice, kms.OpEncapsulate,
			&kms.EncapsulateRequest{KeyID: key.KeyID, EncapsulationAlgorithm: kms.MLKEM}).(*kms.EncapsulateAnswer)
		request := func(ciphertext []byte) *kms.DecapsulateRequest {
			return &kms.DecapsulateRequest{KeyID: key.KeyID, SharedSecretCiphertextBlob: ciphertext, EncapsulationAlgorithm: kms.MLKEM}
		}
		d := p.On(t, kms.OpDecapsulate, request(e.SharedSecretCiphertextBlob)).(*kms.DecapsulateAnswer)
		length := map[kms.KeySpec]int{kms.MLKEM512: 768, kms.MLKEM768: 1088, kms.MLKEM1024: 1568}[spec]
		if !bytes.Equal(e.SharedSecret, d.SharedSecret) || len(d.SharedSecret) != 32 || len(e.SharedSecretCiphertextBlob) != length || d.KeyID != key.ARN {
			t.Errorf("%s: secrets of %d and %d bytes, ciphertext of %d", spec, len(e.SharedSecret), len(d.SharedSecret), len(e.SharedSecretCiphertextBlob))
		}
		// A modified ciphertext yields a different secret, as FIPS 203 specifies. A ciphertext of the wrong length
		// yields no secret.
		wrong := p.On(t, kms.OpDecapsulate,
			request(servicetest.FlipBit(e.SharedSecretCiphertextBlob, 3))).(*kms.DecapsulateAnswer)
		if bytes.Equal(wrong.SharedSecret, e.SharedSecret) || len(wrong.SharedSecret) != 32 {
			t.Errorf("%s: a changed ciphertext gives the secret", spec)
		}
		for _, bad := range [][]byte{e.SharedSecretCiphertextBlob[1:], append(bytes.Clone(e.SharedSecretCiphertextBlob), 0), []byte("garbage")} {
			_, err := p.Do(p.Alice, kms.OpDecapsulate, request(bad))
			servicetest.Want(t, "another length", err, kms.CodeInvalidCiphertext)
		}
		for _, bad := range [][]byte{nil, make([]byte, 6145)} {
			_, err := p.Do(p.Alice, kms.OpDecapsulate, request(bad))
			servicetest.Want(t, "a length outside the limits", err, kms.CodeValidation)
		}
	}
}

// RSA encryption accepts exactly the maximum plaintext size of each algorithm, and works for anyone who has the public
// key.
func TestRSAEncryption(t *testing.T) {
	p := servicetest.NewPair(t)
	rsaKey := p.NewKey(t, p.Alice, &kms.CreateKeyRequest{KeySpec: kms.RSA2048, KeyUsage: kms.EncryptDecrypt})
	symmetric, other := p.CreateKey(p.Alice), p.CreateKey(p.Alice)
	encrypt := func(key string, a kms.EncryptionAlgorithm, plaintext []byte, context map[string]string) ([]byte, error) {
		answer, err := p.Do(p.Alice, kms.OpEncrypt, &kms.EncryptRequest{KeyID: key, Plaintext: plaintext,
			EncryptionAlgorithm: a, EncryptionContext: context})
		if err != nil {
			return nil, err
		}
		return answer.(*kms.EncryptAnswer).CiphertextBlob, nil
	}
	decrypt := func(key string, a kms.EncryptionAlgorithm, ciphertext []byte, context map[string]string) (*kms.DecryptAnswer, error) {
		answer, err := p.Second.Do(p.Alice, kms.OpDecrypt, &kms.DecryptRequest{KeyID: key, CiphertextBlob: ciphertext,
			EncryptionAlgorithm: a, EncryptionContext: context})
		if err != nil {
			return nil, err
		}
		return answer.(*kms.DecryptAnswer), nil
	}
	context := map[string]string{"a": "b"}
	symmetricBlob, err := encrypt(symmetric, "", []byte("of the symmetric key"), context)
	servicetest.Want(t, "encrypt", err, "")
	publicDER := p.On(t, kms.OpGetPublicKey,
		&kms.GetPublicKeyRequest{KeyID: rsaKey.KeyID}).(*kms.GetPublicKeyAnswer).PublicKey
	public, err := x509.ParsePKIXPublicKey(publicDER)
	servicetest.Want(t, "public key", err, "")
	outside, err := rsa.EncryptOAEP(sha256.New(), rand.Reader, public.(*rsa.PublicKey), []byte("offline"), nil)
	servicetest.Want(t, "outside", err, "")
	if d, err := decrypt(rsaKey.KeyID, kms.RSAESOAEPSHA256, outside, nil); err != nil || string(d.Plaintext) != "offline" || d.KeyMaterialID != "" || d.KeyID != rsaKey.ARN {
		t.Errorf("what was encrypted outside: %+v, %v", d, err)
	}

	for a, most := range map[kms.EncryptionAlgorithm]int{kms.RSAESOAEPSHA1: 214, kms.RSAESOAEPSHA256: 190} {
		plaintext := bytes.Repeat([]byte("x"), most)
		blob, err := encrypt(rsaKey.KeyID, a, plaintext, nil)
		servicetest.Want(t, "the most", err, "")
		d, err := decrypt(rsaKey.KeyID, a, blob, nil)
		servicetest.Want(t, "decrypt", err, "")
		if !bytes.Equal(d.Plaintext, plaintext) || d.EncryptionAlgorithm != a {
			t.Errorf("%s: decrypted to %+v", a, d)
		}
		_, err = encrypt(rsaKey.KeyID, a, append(plaintext, 'x'), nil)
		servicetest.Want(t, "more", err, kms.CodeValidation)
		if text := fmt.Sprintf("Algorithm %s and key spec RSA_2048 cannot encrypt data larger than %d bytes.", a, most); !strings.HasSuffix(err.Error(), text) {
			t.Errorf("%v, want %s", err, text)
		}
		_, err = encrypt(rsaKey.KeyID, a, []byte("p"), context)
		servicetest.Want(t, "encrypt with a context", err, kms.CodeValidation)
		_, err = decrypt(rsaKey.KeyID, a, blob, context)
		servicetest.Want(t, "decrypt with a context", err, kms.CodeValidation)
		_, err = decrypt("", a, blob, nil)
		servicetest.Want(t, "decrypt without a key", err, kms.CodeValidation)
		_, err = decrypt(symmetric, a, blob, nil)
		servicetest.Want(t, "decrypt with a symmetric key", err, kms.CodeInvalidKeyUsage)
		_, err = encrypt(symmetric, a, []byte("p"), nil)
		servicetest.Want(t, "encrypt with a symmetric key", err, kms.CodeInvalidKeyUsage)
		if text := fmt.Sprintf("Algorithm %s is incompatible with key spec SYMMETRIC_DEFAULT.", a); !strings.HasSuffix(err.Error(), text) {
			t.Errorf("%v, want %s", err, text)
		}

		// Every invalid ciphertext gets the same error, which names the causes that RSA has.
		_, reference := decrypt(rsaKey.KeyID, a, servicetest.FlipBit(blob, 0), nil)
		if text := fmt.Sprint(reference); !strings.Contains(text, "MGF1") || strings.Contains(text, "context") {
			t.Errorf("got %s, want MGF1 among the causes, and no encryption context", text)
		}
		otherAlgorithm := kms.RSAESOAEPSHA1
		if a == otherAlgorithm {
			otherAlgorithm = kms.RSAESOAEPSHA256
		}
		byOther, err := encrypt(rsaKey.KeyID, otherAlgorithm, []byte("p"), nil)
		servicetest.Want(t, "encrypt", err, "")
		for what, bad := range map[string][]byte{"changed": servicetest.FlipBit(blob, 100), "truncated": blob[1:],
			"longer": append(bytes.Clone(blob), 0), "garbage": []byte("garbage"),
			"zeros": make([]byte, 256), "all ones": bytes.Repeat([]byte{0xff}, 256), "by another algorithm": byOther, "of a symmetric key": symmetricBlob} {
			_, err := decrypt(rsaKey.KeyID, a, bad, nil)
			servicetest.Want(t, what, err, kms.CodeInvalidCiphertext)
			if err.Error() != reference.Error() {
				t.Errorf("%s is told apart: %v", what, err)
			}
		}

		// Re-encrypt between kinds of keys and between contexts.
		re := func(q kms.ReEncryptRequest) *kms.ReEncryptAnswer {
			return p.On(t, kms.OpReEncrypt, &q).(*kms.ReEncryptAnswer)
		}
		toRSA := re(kms.ReEncryptRequest{KeyID: rsaKey.KeyID, CiphertextBlob: symmetricBlob, SourceEncryptionContext: context, DestinationEncryptionAlgorithm: a})
		if toRSA.SourceKeyMaterialID == "" || toRSA.DestinationKeyMaterialID != "" || toRSA.DestinationEncryptionAlgorithm != a || toRSA.SourceEncryptionAlgorithm != kms.AlgorithmSymmetricDefault {
			t.Errorf("to RSA: %+v", toRSA)
		}
		toOther := re(kms.ReEncryptRequest{KeyID: other, SourceKeyID: rsaKey.ARN, CiphertextBlob: toRSA.CiphertextBlob, SourceEncryptionAlgorithm: a,
			DestinationEncryptionContext: map[string]string{"c": "d"}})
		back := re(kms.ReEncryptRequest{KeyID: other, CiphertextBlob: toOther.CiphertextBlob,
			SourceEncryptionContext:      map[string]string{"c": "d"},
			DestinationEncryptionContext: noContext})
		d, err = decrypt("", "", back.CiphertextBlob, nil)
		servicetest.Want(t, "at the end", err, "")
		if string(d.Plaintext) != "of the symmetric key" {
			t.Errorf("re-encrypted to %q", []byte(d.Plaintext))
		}
		for what, row := range map[string]struct {
			q    kms.ReEncryptRequest
			code kms.Code
		}{
			"without a source key": {kms.ReEncryptRequest{KeyID: other, CiphertextBlob: blob, SourceEncryptionAlgorithm: a}, kms.CodeValidation},
			"context at the source": {kms.ReEncryptRequest{KeyID: other, SourceKeyID: rsaKey.KeyID,
				CiphertextBlob: blob, SourceEncryptionAlgorithm: a,
				SourceEncryptionContext:      context,
				DestinationEncryptionContext: noContext}, kms.CodeValidation},
			"context at the destination": {kms.ReEncryptRequest{KeyID: rsaKey.KeyID, CiphertextBlob: symmetricBlob, SourceEncryptionContext: context, DestinationEncryptionAlgorithm: a, DestinationEncryptionContext: context}, kms.CodeValidation},
			"more than fits": {kms.ReEncryptRequest{KeyID: rsaKey.KeyID,
				CiphertextBlob:                 p.Encrypt(t, p.Alice, symmetric, strings.Repeat("x", most+1), nil),
				DestinationEncryptionAlgorithm: a}, kms.CodeValidation},
			"destination algorithm": {kms.ReEncryptRequest{KeyID: rsaKey.KeyID,
				CiphertextBlob:               symmetricBlob,
				SourceEncryptionContext:      context,
				DestinationEncryptionContext: noContext}, kms.CodeInvalidKeyUsage},
			"source algorithm":            {kms.ReEncryptRequest{KeyID: other, SourceKeyID: rsaKey.KeyID, CiphertextBlob: symmetricBlob}, kms.CodeIncorrectKey},
			"garbage":                     {kms.ReEncryptRequest{KeyID: other, SourceKeyID: rsaKey.KeyID, CiphertextBlob: []byte("garbage"), SourceEncryptionAlgorithm: a}, kms.CodeInvalidCiphertext},
			"garbage of a symmetric key":  {kms.ReEncryptRequest{KeyID: rsaKey.KeyID, CiphertextBlob: []byte("garbage"), DestinationEncryptionAlgorithm: a}, kms.CodeInvalidCiphertext},
			"another key than it is from": {kms.ReEncryptRequest{KeyID: rsaKey.KeyID, SourceKeyID: other, CiphertextBlob: symmetricBlob, SourceEncryptionContext: context, DestinationEncryptionAlgorithm: a}, kms.CodeIncorrectKey},
		} {
			_, err := p.Do(p.Alice, kms.OpReEncrypt, &row.q)
			servicetest.Want(t, "re-encrypt: "+what, err, row.code)
		}
	}
	_, err = encrypt(rsaKey.KeyID, "", []byte("p"), nil)
	servicetest.Want(t, "the default algorithm", err, kms.CodeInvalidKeyUsage)
}

// Every kind of invalid ciphertext gets the same error and message.
func TestInvalidCiphertextsAreOneError(t *testing.T) {
	p := servicetest.NewPair(t)
	key, other := p.CreateKey(p.Alice), p.CreateKey(p.Alice)
	context := map[string]string{"a": "b"}
	blob := p.Encrypt(t, p.Alice, key, "plaintext", context)
	ofOther := p.Encrypt(t, p.Alice, other, "plaintext", context)
	const version, algorithm, keyID, keyVersion, salt, commitment, iv = 0, 1, 2, 18, 22, 54, 86
	moved := bytes.Clone(ofOther) // another key's ciphertext, with this key's ID
	copy(moved[keyID:keyVersion], blob[keyID:keyVersion])
	bad := map[string][]byte{
		"version": servicetest.FlipBit(blob, version), "algorithm": servicetest.FlipBit(blob, algorithm),
		"key version": servicetest.FlipBit(blob, keyVersion+3), "high key version": servicetest.FlipBit(blob,
			keyVersion),
		"salt": servicetest.FlipBit(blob, salt), "commitment": servicetest.FlipBit(blob, commitment),
		"iv": servicetest.FlipBit(blob, iv), "ciphertext": servicetest.FlipBit(blob, 98),
		"tag":       servicetest.FlipBit(blob, len(blob)-1),
		"truncated": blob[:len(blob)-1], "cut to its header": blob[:salt], "longer": append(bytes.Clone(blob), 0), "garbage": []byte("garbage"), "one byte": {1},
		"zeros": make([]byte, len(blob)), "moved": moved,
	}
	messages := map[string]bool{}
	for what, ciphertext := range bad {
		for _, name := range []string{"", key} {
			_, err := p.Second.Do(p.Alice, kms.OpDecrypt, &kms.DecryptRequest{KeyID: name, CiphertextBlob: ciphertext,
				EncryptionContext: context})
			servicetest.Want(t, what, err, kms.CodeInvalidCiphertext)
			messages[err.Error()] = true
			_, err = p.Do(p.Alice, kms.OpReEncrypt, &kms.ReEncryptRequest{KeyID: other, SourceKeyID: name,
				CiphertextBlob:               ciphertext,
				SourceEncryptionContext:      context,
				DestinationEncryptionContext: noContext})
			servicetest.Want(t, "re-encrypt: "+what, err, kms.CodeInvalidCiphertext)
			messages[err.Error()] = true
		}
	}
	for _, wrong := range []map[string]string{nil, {"a": "c"}, {"A": "b"}, {"a": "b", "c": "d"}} {
		_, err := p.Do(p.Alice, kms.OpDecrypt, &kms.DecryptRequest{CiphertextBlob: blob, EncryptionContext: wrong})
		servicetest.Want(t, "another context", err, kms.CodeInvalidCiphertext)
		messages[err.Error()] = true
	}
	if len(messages) != 1 {
		t.Errorf("invalid ciphertexts are told apart: %v", messages)
	}

	// An unknown key and another account's key get a different message, which is the same for both.
	own := p.CreateKey(p.Bob)
	foreign := p.Encrypt(t, p.Bob, own, "plaintext", context)
	var told []string
	for _, ciphertext := range [][]byte{foreign, servicetest.FlipBit(blob, keyID)} {
		_, err := p.Do(p.Alice, kms.OpDecrypt, &kms.DecryptRequest{CiphertextBlob: ciphertext,
			EncryptionContext: context})
		servicetest.Want(t, "of a key that is not the account's", err, kms.CodeAccessDenied)
		_, rerr := p.Do(p.Alice, kms.OpReEncrypt, &kms.ReEncryptRequest{KeyID: key,
			CiphertextBlob:               ciphertext,
			SourceEncryptionContext:      context,
			DestinationEncryptionContext: noContext})
		servicetest.Want(t, "of a key that is not the account's", rerr, kms.CodeAccessDenied)
		_, named := p.Do(p.Alice, kms.OpDecrypt, &kms.DecryptRequest{KeyID: key, CiphertextBlob: ciphertext,
			EncryptionContext: context})
		servicetest.Want(t, "with an own key", named, kms.CodeIncorrectKey)
		told = append(told, err.Error()+rerr.Error()+named.Error())
	}
	if told[0] != told[1] {
		t.Errorf("another account's ciphertext is told from one of no account: %v", told)
	}
}

// A ciphertext decrypts without a key ID, whichever name was used to encrypt it and however the alias and key have
// changed since. It does not decrypt if another key is named.
func TestDecryptFindsItsKey(t *testing.T) {
	p := servicetest.NewPair(t)
	key, other := p.CreateKey(p.Alice), p.CreateKey(p.Alice)
	p.Must(t, p.Alice, kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: "alias/a", TargetKeyID: key})
	describe := func() kms.KeyMetadata {
		return p.Must(t, p.Alice, kms.OpDescribeKey, &kms.DescribeKeyRequest{KeyID: key}).(*kms.KeyAnswer).Key
	}
	type made struct {
		blob     []byte
		material string
	}
	var all []made
	for range 3 {
		all = append(all, made{p.Encrypt(t, p.Alice, "alias/a", "plaintext", nil), describe().CurrentKeyMaterialID})
		p.Must(t, p.Alice, kms.OpRotateKeyOnDemand, &kms.KeyRequest{KeyID: key})
	}
	p.Must(t, p.Alice, kms.OpUpdateAlias, &kms.UpdateAliasRequest{AliasName: "alias/a", TargetKeyID: other})
	seen := map[string]bool{}
	for i, m := range all {
		for _, name := range []string{"", key, describe().ARN} {
			d := p.On(t, kms.OpDecrypt, &kms.DecryptRequest{KeyID: name, CiphertextBlob: m.blob}).(*kms.DecryptAnswer)
			if string(d.Plaintext) != "plaintext" || d.KeyID != describe().ARN || d.KeyMaterialID != m.material {
				t.Errorf("ciphertext %d: %+v, made with %s", i, d, m.material)
			}
		}
		seen[m.material] = true
		for _, name := range []string{other, "alias/a"} {
			_, err := p.Do(p.Alice, kms.OpDecrypt, &kms.DecryptRequest{KeyID: name, CiphertextBlob: m.blob})
			servicetest.Want(t, "another key", err, kms.CodeIncorrectKey)
			if !strings.HasSuffix(err.Error(), ": The key ID in the request does not identify a CMK that can perform this operation.") {
				t.Error(err)
			}
		}
		re := p.On(t, kms.OpReEncrypt, &kms.ReEncryptRequest{KeyID: key, CiphertextBlob: m.blob}).(*kms.ReEncryptAnswer)
		if re.SourceKeyMaterialID != m.material || re.DestinationKeyMaterialID != describe().CurrentKeyMaterialID {
			t.Errorf("re-encrypted %+v", re)
		}
	}
	if len(seen) != 3 {
		t.Errorf("%d materials", len(seen))
	}
}

// Each operation rejects keys of any other usage, with a message that names the usage.
func TestUsages(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	keys := map[kms.KeyUsage]kms.KeyMetadata{
		kms.EncryptDecrypt: w.NewKey(t, w.Alice, servicetest.SymmetricKey), kms.SignVerify: w.NewKey(t, w.Alice,
			servicetest.SigningKey), kms.GenerateVerifyMac: w.NewKey(t, w.Alice, servicetest.MACKey),
		kms.KeyAgreement:           w.NewKey(t, w.Alice, servicetest.AgreementKey),
		kms.EncapsulateDecapsulate: w.NewKey(t, w.Alice, servicetest.KEMKey),
	}
	blob := w.Encrypt(t, w.Alice, keys[kms.EncryptDecrypt].KeyID, "p", nil)
	for _, op := range kms.Operations {
		if op.Usage == "" {
			continue
		}
		for usage, key := range keys {
			if usage == op.Usage {
				continue
			}
			request := servicetest.Requests(key.KeyID, "", blob)[op]
			if q, ok := request.(*kms.DecryptRequest); ok { // A key mismatch is reported before a wrong key usage.
				q.KeyID = key.KeyID
				_, err := w.Do(w.Alice, op, request)
				servicetest.Want(t, op.Name, err, kms.CodeIncorrectKey)
				q.CiphertextBlob = servicetest.WithKeyID(t, blob, key.KeyID)
			}
			_, err := w.Do(w.Alice, op, request)
			servicetest.Want(t, op.Name, err, kms.CodeInvalidKeyUsage)
			if text := fmt.Sprintf("%s key usage is %s which is not valid for %s.", key.ARN, usage, op.Name); !strings.HasSuffix(err.Error(), text) {
				t.Errorf("%v, want %s", err, text)
			}
		}
	}
	for _, op := range []*kms.Operation{kms.OpGenerateDataKey, kms.OpGenerateDataKeyWithoutPlaintext, kms.OpGenerateDataKeyPair, kms.OpGenerateDataKeyPairWithoutPlaintext} {
		key := w.NewKey(t, w.Alice, &kms.CreateKeyRequest{KeySpec: kms.RSA2048, KeyUsage: kms.EncryptDecrypt})
		_, err := w.Do(w.Alice, op, servicetest.Requests(key.KeyID, "", nil)[op])
		servicetest.Want(t, op.Name+" with an RSA key", err, kms.CodeInvalidKeyUsage)
	}
}

// The public key of every asymmetric spec is an SPKI of the right type, and is the same on every node.
func TestPublicKeys(t *testing.T) {
	p := servicetest.NewPair(t)
	for _, spec := range kms.KeySpecs {
		s, served := spec.Spec()
		if !served || spec == kms.RSA3072 || spec == kms.RSA4096 {
			continue
		}
		key := p.NewKey(t, p.Alice, &kms.CreateKeyRequest{KeySpec: spec, KeyUsage: s.Usages[0]})
		answer, err := p.Do(p.Alice, kms.OpGetPublicKey, &kms.GetPublicKeyRequest{KeyID: key.KeyID})
		if !s.Asymmetric {
			servicetest.Want(t, string(spec), err, kms.CodeUnsupported)
			continue
		}
		servicetest.Want(t, string(spec), err, "")
		got := answer.(*kms.GetPublicKeyAnswer)
		again := p.On(t, kms.OpGetPublicKey, &kms.GetPublicKeyRequest{KeyID: key.KeyID}).(*kms.GetPublicKeyAnswer)
		if !bytes.Equal(got.PublicKey, again.PublicKey) || got.KeySpec != spec || got.KeyUsage != s.Usages[0] || got.KeyID != key.ARN {
			t.Errorf("%s: %+v, %+v", spec, got, again)
		}
		lists := 0
		for _, n := range []int{len(got.EncryptionAlgorithms), len(got.SigningAlgorithms), len(got.KeyAgreementAlgorithms), len(got.EncapsulationAlgorithms)} {
			if n > 0 {
				lists++
			}
		}
		if lists != 1 {
			t.Errorf("%s: %d lists of algorithms", spec, lists)
		}
		public, err := x509.ParsePKIXPublicKey(got.PublicKey)
		switch spec {
		case kms.RSA2048:
			if k, ok := public.(*rsa.PublicKey); !ok || k.N.BitLen() != 2048 {
				t.Errorf("%s: %T, %v", spec, public, err)
			}
		case kms.ECCNISTP256, kms.ECCNISTP384, kms.ECCNISTP521:
			if k, ok := public.(*ecdsa.PublicKey); !ok || !strings.HasSuffix(string(spec), strings.ReplaceAll(k.Curve.Params().Name, "-", "")) {
				t.Errorf("%s: %T, %v", spec, public, err)
			}
		case kms.ECCNISTEdwards25519:
			if _, ok := public.(ed25519.PublicKey); !ok {
				t.Errorf("%s: %T, %v", spec, public, err)
			}
		default: // specs that the standard library cannot parse
			if !bytes.HasPrefix(got.PublicKey, []byte{0x30}) {
				t.Errorf("%s: no DER", spec)
			}
		}
	}
}

// The ciphertext of a data key pair holds the returned private key, and the public key matches that private key.
func TestDataKeyPairs(t *testing.T) {
	p := servicetest.NewPair(t)
	key := p.CreateKey(p.Alice)
	context := map[string]string{"a": "b"}
	for _, spec := range kms.DataKeyPairSpecs {
		if spec == kms.RSA3072 || spec == kms.RSA4096 {
			continue
		}
		answer, err := p.Do(p.Alice, kms.OpGenerateDataKeyPair, &kms.GenerateDataKeyPairRequest{KeyID: key,
			KeyPairSpec: spec, EncryptionContext: context})
		if spec == kms.SM2 {
			servicetest.Want(t, "SM2", err, kms.CodeUnsupported)
			continue
		}
		servicetest.Want(t, string(spec), err, "")
		a := answer.(*kms.GenerateDataKeyPairAnswer)
		d := p.On(t, kms.OpDecrypt, &kms.DecryptRequest{CiphertextBlob: a.PrivateKeyCiphertextBlob,
			EncryptionContext: context}).(*kms.DecryptAnswer)
		if !bytes.Equal(d.Plaintext, a.PrivateKeyPlaintext) || len(d.Plaintext) == 0 || a.KeyPairSpec != spec || a.KeyMaterialID != d.KeyMaterialID {
			t.Errorf("%s: the ciphertext does not hold the private key", spec)
		}
		private, err := x509.ParsePKCS8PrivateKey(a.PrivateKeyPlaintext)
		if err != nil {
			if spec != kms.ECCSECGP256K1 && !strings.HasPrefix(string(spec), "ML_KEM") {
				t.Errorf("%s: %v", spec, err)
			}
			continue // Package material tests the specs that the standard library cannot parse.
		}
		public, err := x509.ParsePKIXPublicKey(a.PublicKey)
		servicetest.Want(t, "public key", err, "")
		if !equalKeys(private, public) {
			t.Errorf("%s: the public key is not that of the private key", spec)
		}
		w := p.Must(t, p.Alice, kms.OpGenerateDataKeyPair, &kms.GenerateDataKeyPairRequest{KeyID: key,
			KeyPairSpec: spec, EncryptionContext: context, WithoutPlaintext: true}).(*kms.GenerateDataKeyPairAnswer)
		if w.PrivateKeyPlaintext != nil || len(w.PublicKey) == 0 {
			t.Errorf("%s without plaintext: %+v", spec, w)
		}
		d = p.On(t, kms.OpDecrypt, &kms.DecryptRequest{CiphertextBlob: w.PrivateKeyCiphertextBlob,
			EncryptionContext: context}).(*kms.DecryptAnswer)
		private, err = x509.ParsePKCS8PrivateKey(d.Plaintext)
		servicetest.Want(t, "private key", err, "")
		public, err = x509.ParsePKIXPublicKey(w.PublicKey)
		servicetest.Want(t, "public key", err, "")
		if !equalKeys(private, public) {
			t.Errorf("%s without plaintext: the public key is not that of the private key", spec)
		}
	}
}

// equalKeys reports whether a private key matches a public key.
func equalKeys(private, public any) bool {
	switch k := private.(type) {
	case *rsa.PrivateKey:
		return k.PublicKey.Equal(public)
	case *ecdsa.PrivateKey:
		return k.PublicKey.Equal(public)
	case ed25519.PrivateKey:
		return k.Public().(ed25519.PublicKey).Equal(public)
	case *ecdh.PrivateKey:
		return k.PublicKey().Equal(public)
	}
	return false
}

// Every operation rejects an enum value that AWS KMS does not define, and lists the valid values.
func TestUnknownWords(t *testing.T) {
	macs := []string{"HMAC_SHA_384", "HMAC_SHA_256", "HMAC_SHA_224", "HMAC_SHA_512"} // in the order of AWS KMS
	w := newWorld(t, servicetest.TwoRegions)
	key := w.CreateKey(w.Alice)
	words := func(all any) string { return strings.ReplaceAll(fmt.Sprint(all), " ", ", ") }
	for _, row := range []struct {
		field   string
		op      *kms.Operation
		request any
		set     any
	}{
		{"keySpec", kms.OpCreateKey, &kms.CreateKeyRequest{KeySpec: "X"}, kms.KeySpecs},
		{"keyUsage", kms.OpCreateKey, &kms.CreateKeyRequest{KeyUsage: "X"}, kms.KeyUsages},
		{"origin", kms.OpCreateKey, &kms.CreateKeyRequest{Origin: "X"}, kms.Origins},
		{"encryptionAlgorithm", kms.OpEncrypt, &kms.EncryptRequest{KeyID: key, Plaintext: []byte("p"), EncryptionAlgorithm: "X"}, kms.EncryptionAlgorithms},
		{"encryptionAlgorithm", kms.OpDecrypt, &kms.DecryptRequest{KeyID: key, CiphertextBlob: []byte("p"), EncryptionAlgorithm: "X"}, kms.EncryptionAlgorithms},
		{"sourceEncryptionAlgorithm", kms.OpReEncrypt, &kms.ReEncryptRequest{KeyID: key, CiphertextBlob: []byte("p"), SourceEncryptionAlgorithm: "X"}, kms.EncryptionAlgorithms},
		{"destinationEncryptionAlgorithm", kms.OpReEncrypt, &kms.ReEncryptRequest{KeyID: key, CiphertextBlob: []byte("p"), DestinationEncryptionAlgorithm: "X"}, kms.EncryptionAlgorithms},
		{"dryRunModifiers", kms.OpDecrypt, &kms.DecryptRequest{KeyID: key, CiphertextBlob: []byte("p"), DryRun: true, DryRunModifiers: []string{"X"}}, []string{"IGNORE_CIPHERTEXT"}},
		{"dryRunModifiers", kms.OpReEncrypt, &kms.ReEncryptRequest{KeyID: key, SourceKeyID: key, CiphertextBlob: []byte("p"), DryRun: true, DryRunModifiers: []string{"X"}}, []string{"IGNORE_CIPHERTEXT"}},
		{"keySpec", kms.OpGenerateDataKey, &kms.GenerateDataKeyRequest{KeyID: key, KeySpec: "X"}, kms.DataKeySpecs},
		{"keyPairSpec", kms.OpGenerateDataKeyPair, &kms.GenerateDataKeyPairRequest{KeyID: key, KeyPairSpec: "X"}, kms.DataKeyPairSpecs},
		{"keyPairSpec", kms.OpGenerateDataKeyPair, &kms.GenerateDataKeyPairRequest{KeyID: key, KeyPairSpec: "ML_DSA_44"}, kms.DataKeyPairSpecs},
		{"keyPairSpec", kms.OpGenerateDataKeyPair, &kms.GenerateDataKeyPairRequest{KeyID: key}, kms.DataKeyPairSpecs},
		{"signingAlgorithm", kms.OpSign, &kms.SignRequest{KeyID: key, Message: []byte("m"), SigningAlgorithm: "X"}, kms.SigningAlgorithms},
		{"signingAlgorithm", kms.OpSign, &kms.SignRequest{KeyID: key, Message: []byte("m")}, kms.SigningAlgorithms},
		{"messageType", kms.OpSign, &kms.SignRequest{KeyID: key, Message: []byte("m"), SigningAlgorithm: kms.ECDSASHA256, MessageType: "X"}, kms.MessageTypes},
		{"signingAlgorithm", kms.OpVerify, &kms.VerifyRequest{KeyID: key, Message: []byte("m"), Signature: []byte("s"), SigningAlgorithm: "X"}, kms.SigningAlgorithms},
		{"messageType", kms.OpVerify, &kms.VerifyRequest{KeyID: key, Message: []byte("m"), Signature: []byte("s"), SigningAlgorithm: kms.ECDSASHA256, MessageType: "X"}, kms.MessageTypes},
		{"macAlgorithm", kms.OpGenerateMac,
			&kms.GenerateMacRequest{KeyID: key, Message: []byte("m"), MacAlgorithm: "X"}, macs},
		{"macAlgorithm", kms.OpVerifyMac, &kms.VerifyMacRequest{KeyID: key, Message: []byte("m"), Mac: []byte("s")},
			macs},
		{"keyAgreementAlgorithm", kms.OpDeriveSharedSecret, &kms.DeriveSharedSecretRequest{KeyID: key, PublicKey: []byte("m")}, kms.KeyAgreementAlgorithms},
		{"encapsulationAlgorithm", kms.OpEncapsulate, &kms.EncapsulateRequest{KeyID: key, EncapsulationAlgorithm: "X"}, kms.EncapsulationAlgorithms},
		{"encapsulationAlgorithm", kms.OpDecapsulate, &kms.DecapsulateRequest{KeyID: key, SharedSecretCiphertextBlob: []byte("m")}, kms.EncapsulationAlgorithms},
		{"wrappingAlgorithm", kms.OpGetParametersForImport, &kms.GetParametersForImportRequest{KeyID: key, WrappingAlgorithm: "X", WrappingKeySpec: kms.RSA2048}, kms.WrappingAlgorithms},
		{"wrappingKeySpec", kms.OpGetParametersForImport, &kms.GetParametersForImportRequest{KeyID: key, WrappingAlgorithm: kms.WrapRSAAESSHA256, WrappingKeySpec: "X"}, kms.WrappingKeySpecs},
		{"operations", kms.OpCreateGrant, &kms.CreateGrantRequest{KeyID: key, GranteePrincipal: "arn:aws:iam::" +
			servicetest.BobID + ":root", Operations: []kms.GrantOperation{"X"}}, kms.GrantOperations},
		{"includeKeyMaterial", kms.OpListKeyRotations, &kms.ListKeyRotationsRequest{KeyID: key, IncludeKeyMaterial: "X"}, []string{"ALL_KEY_MATERIAL", "ROTATIONS_ONLY"}},
	} {
		_, err := w.Do(w.Alice, row.op, row.request)
		text := fmt.Sprintf("validation: 1 validation error detected: Value at '%s' failed to satisfy constraint: Member must satisfy enum value set: %s", row.field, words(row.set))
		if err == nil || err.Error() != text {
			t.Errorf("%s: %v\nwant %s", row.op.Name, err, text)
		}
	}
}

// Every operation that has the Recipient parameter (delivery to an enclave) at AWS rejects it, whatever its value.
func TestRecipientIsRefused(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key := w.CreateKey(w.Alice)
	blob := w.Encrypt(t, w.Alice, key, "p", nil)
	for _, r := range []kms.Recipient{{}, {"KeyEncryptionAlgorithm": "RSAES_OAEP_SHA_256", "AttestationDocument": "AAAA"}} {
		for op, request := range map[*kms.Operation]any{
			kms.OpDecrypt:                             &kms.DecryptRequest{CiphertextBlob: blob, Recipient: r},
			kms.OpGenerateDataKey:                     &kms.GenerateDataKeyRequest{KeyID: key, KeySpec: kms.DataKeyAES256, Recipient: r},
			kms.OpGenerateDataKeyPair:                 &kms.GenerateDataKeyPairRequest{KeyID: key, KeyPairSpec: kms.ECCNISTP256, Recipient: r},
			kms.OpGenerateRandom:                      &kms.GenerateRandomRequest{NumberOfBytes: new(8), Recipient: r},
			kms.OpDeriveSharedSecret:                  &kms.DeriveSharedSecretRequest{KeyID: key, PublicKey: []byte("p"), KeyAgreementAlgorithm: kms.ECDH, Recipient: r},
			kms.OpGenerateDataKeyWithoutPlaintext:     &kms.GenerateDataKeyRequest{KeyID: key, KeySpec: kms.DataKeyAES256, Recipient: r},
			kms.OpGenerateDataKeyPairWithoutPlaintext: &kms.GenerateDataKeyPairRequest{KeyID: key, KeyPairSpec: kms.ECCNISTP256, Recipient: r},
		} {
			_, err := w.Do(w.Alice, op, request)
			servicetest.Want(t, op.Name, err, kms.CodeUnsupported)
			if !strings.Contains(err.Error(), "Recipient") {
				t.Errorf("%s: %v", op.Name, err)
			}
		}
	}
}

// A door may allow longer plaintexts than AWS KMS does. The resulting ciphertexts decrypt under any limit.
func TestLongPlaintexts(t *testing.T) {
	p := servicetest.NewPair(t)
	key, other := p.CreateKey(p.Alice), p.CreateKey(p.Alice)
	const most = 64 << 10
	do := func(limit int, op *kms.Operation, request any) (any, error) {
		call := servicetest.Call(p.Alice, op, request)
		call.MaxPlaintext = limit
		result, err := p.Second.Service.Do(t.Context(), call)
		if err != nil {
			return nil, err
		}
		return result.Answer, nil
	}
	for _, row := range []struct {
		limit, length int
		code          kms.Code
	}{{0, 4096, ""}, {0, 4097, kms.CodeValidation}, {most, 4097, ""}, {most, most, ""}, {most, most + 1, kms.CodeValidation}, {100, 101, kms.CodeValidation}} {
		plaintext := bytes.Repeat([]byte("x"), row.length)
		answer, err := do(row.limit, kms.OpEncrypt, &kms.EncryptRequest{KeyID: key, Plaintext: plaintext})
		servicetest.Want(t, fmt.Sprintf("%d bytes of %d", row.length, row.limit), err, row.code)
		if row.code != "" {
			limit := row.limit
			if limit == 0 {
				limit = 4096
			}
			if text := fmt.Sprintf("Value at 'plaintext' failed to satisfy constraint: Member must have length less than or equal to %d", limit); !strings.HasSuffix(err.Error(), text) {
				t.Errorf("%v, want %s", err, text)
			}
			continue
		}
		blob := answer.(*kms.EncryptAnswer).CiphertextBlob
		if len(blob) != row.length+material.Overhead {
			t.Errorf("a ciphertext of %d bytes", len(blob))
		}
		answer, err = do(0, kms.OpReEncrypt, &kms.ReEncryptRequest{KeyID: other, CiphertextBlob: blob})
		servicetest.Want(t, "re-encrypt", err, "")
		for _, blob := range [][]byte{blob, answer.(*kms.ReEncryptAnswer).CiphertextBlob} {
			answer, err := do(row.limit, kms.OpDecrypt, &kms.DecryptRequest{CiphertextBlob: blob})
			servicetest.Want(t, "decrypt", err, "")
			if !bytes.Equal(answer.(*kms.DecryptAnswer).Plaintext, plaintext) {
				t.Error("another plaintext")
			}
			_, err = do(0, kms.OpDecrypt, &kms.DecryptRequest{CiphertextBlob: blob})
			servicetest.Want(t, "decrypt under the default limit", err, "")
		}
	}
	_, err := do(0, kms.OpDecrypt, &kms.DecryptRequest{CiphertextBlob: make([]byte, 6144)})
	servicetest.Want(t, "6144 bytes", err, kms.CodeInvalidCiphertext)
	call := servicetest.Call(p.Alice, kms.OpDecrypt, &kms.DecryptRequest{CiphertextBlob: make([]byte, 6145)})
	call.Door = "awskms"
	_, err = p.Second.Service.Do(t.Context(), call)
	servicetest.Want(t, "6145 bytes", err, kms.CodeValidation)
	_, err = do(most, kms.OpDecrypt,
		&kms.DecryptRequest{CiphertextBlob: make([]byte, kms.MaxPlaintext+material.Overhead+1)})
	servicetest.Want(t, "longer than any ciphertext", err, kms.CodeValidation)
	_, err = do(kms.MaxPlaintext, kms.OpEncrypt, &kms.EncryptRequest{KeyID: key, Plaintext: make([]byte, most+1)})
	servicetest.Want(t, "under the highest limit", err, "")
}

// A signature in raw format is valid in a JSON Web Token, and does not verify under any other format.
func TestSignaturesOfWebTokens(t *testing.T) {
	p := servicetest.NewPair(t)
	for spec, algorithm := range map[kms.KeySpec]jose.SignatureAlgorithm{
		kms.ECCNISTP256: jose.ES256, kms.ECCNISTP384: jose.ES384, kms.ECCNISTP521: jose.ES512, kms.ECCSECGP256K1: "",
		kms.ECCNISTEdwards25519: jose.EdDSA, kms.RSA2048: jose.RS256,
	} {
		key := p.NewKey(t, p.Alice, &kms.CreateKeyRequest{KeySpec: spec, KeyUsage: kms.SignVerify})
		message := []byte(base64.RawURLEncoding.EncodeToString(fmt.Appendf(nil, `{"alg":"%s"}`, algorithm)) + ".e30")
		a := key.SigningAlgorithms[0]
		ecdsa := strings.HasPrefix(string(a), "ECDSA")
		signature := p.Must(t, p.Alice, kms.OpSign, &kms.SignRequest{KeyID: key.KeyID, Message: message,
			SigningAlgorithm: a, SignatureFormat: kms.SignatureRaw}).(*kms.SignAnswer).Signature
		verify := func(signature []byte, format kms.SignatureFormat) error {
			_, err := p.Second.Do(p.Alice, kms.OpVerify, &kms.VerifyRequest{KeyID: key.ARN, Message: message,
				Signature: signature, SigningAlgorithm: a, SignatureFormat: format})
			return err
		}
		servicetest.Want(t, "verify raw", verify(signature, kms.SignatureRaw), "")
		servicetest.Want(t, "verify a byte less", verify(signature[1:], kms.SignatureRaw), kms.CodeInvalidSignature)
		servicetest.Want(t, "verify another", verify(servicetest.FlipBit(signature, 3), kms.SignatureRaw),
			kms.CodeInvalidSignature)
		if err := verify(signature, ""); (kms.CodeOf(err) == kms.CodeInvalidSignature) != ecdsa {
			t.Errorf("%s: verify raw as der: %v", spec, err)
		}
		if algorithm == "" {
			continue // The JOSE library lacks this curve.
		}
		public, err := x509.ParsePKIXPublicKey(p.On(t, kms.OpGetPublicKey,
			&kms.GetPublicKeyRequest{KeyID: key.ARN}).(*kms.GetPublicKeyAnswer).PublicKey)
		if err != nil {
			t.Fatal(err)
		}
		token, err := jose.ParseSignedCompact(string(message)+"."+base64.RawURLEncoding.EncodeToString(signature), []jose.SignatureAlgorithm{algorithm})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := token.Verify(public); err != nil {
			t.Errorf("%s: %v", spec, err)
		}
	}
}
