package keys_test

import (
	"bytes"
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/fips140"
	"crypto/hmac"
	"crypto/rand"
	"crypto/rsa"
	_ "crypto/sha1"
	"crypto/sha256"
	_ "crypto/sha512"
	"crypto/x509"
	"fmt"
	"math/big"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/testutil/effort"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/material"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// live reports whether the material with this id has a live record.
func (w *world) live(id string) bool {
	ref := catalog.IDs{}.Material(id)
	_, live := w.State().Revision(ref.Kind, ref.ID)
	return live
}

// pass advances time by d and runs the scheduled work that is then due.
func (w *world) pass(t testing.TB, d time.Duration) {
	t.Helper()
	w.Advance(d)
	if err := w.RunDue(context.Background()); err != nil {
		t.Fatalf("what is due: %v", err)
	}
}

// Options that modify an import request.
func asNew(q *kms.ImportKeyMaterialRequest)      { q.ImportType = kms.ImportNewMaterial }
func asExisting(q *kms.ImportKeyMaterialRequest) { q.ImportType = kms.ImportExistingMaterial }
func until(at *time.Time) func(*kms.ImportKeyMaterialRequest) {
	return func(q *kms.ImportKeyMaterialRequest) { q.ExpirationModel, q.ValidTo = kms.MaterialExpires, at }
}

// customerMaterial generates material of a spec as a customer would. It also returns the matching public key, if there
// is one.
func customerMaterial(t *testing.T, do servicetest.Caller, spec kms.KeySpec) (plain, public []byte) {
	t.Helper()
	var key crypto.Signer
	var err error
	switch spec {
	case kms.SymmetricDefault, kms.HMAC256:
		return servicetest.RandomBytes(32), nil
	case kms.HMAC224:
		return servicetest.RandomBytes(28), nil
	case kms.HMAC384:
		return servicetest.RandomBytes(48), nil
	case kms.HMAC512:
		return servicetest.RandomBytes(64), nil
	case kms.RSA2048:
		key, err = rsa.GenerateKey(rand.Reader, 2048)
	case kms.RSA3072:
		key, err = rsa.GenerateKey(rand.Reader, 3072)
	case kms.RSA4096:
		key, err = rsa.GenerateKey(rand.Reader, 4096)
	case kms.ECCNISTP256:
		key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	case kms.ECCNISTP384:
		key, err = ecdsa.GenerateKey(elliptic.P384(), rand.Reader)
	case kms.ECCNISTP521:
		key, err = ecdsa.GenerateKey(elliptic.P521(), rand.Reader)
	case kms.ECCNISTEdwards25519:
		_, key, err = ed25519.GenerateKey(rand.Reader)
	case kms.ECCSECGP256K1: // crypto/x509 cannot encode keys on this curve.
		under := do.Must(t, kms.OpCreateKey, servicetest.SymmetricKey).(*kms.KeyAnswer).Key.KeyID
		p := do.Must(t, kms.OpGenerateDataKeyPair, &kms.GenerateDataKeyPairRequest{KeyID: under,
			KeyPairSpec: spec}).(*kms.GenerateDataKeyPairAnswer)
		return p.PrivateKeyPlaintext, p.PublicKey
	default:
		t.Fatalf("customers makes no material of %s", spec)
	}
	if err != nil {
		t.Fatal(err)
	}
	return pkcs8(t, key), spki(t, key.Public())
}

func pkcs8(t *testing.T, key any) []byte {
	t.Helper()
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	return der
}

func spki(t *testing.T, key any) []byte {
	t.Helper()
	der, err := x509.MarshalPKIXPublicKey(key)
	if err != nil {
		t.Fatal(err)
	}
	return der
}

// Every importable spec is imported with every wrapping algorithm that its material fits, and the key then uses exactly
// that material. If the material does not fit an algorithm, no wrapping key is issued.
func TestImportOfEverySpec(t *testing.T) {
	if testing.Short() {
		t.Skip("long, and nothing runs beside anything: the run without -short has it")
	}
	w := newWorld(t, servicetest.Options{})
	do := w.In("")
	for _, spec := range kms.KeySpecs {
		s, known := spec.Spec()
		if !known || material.CheckSupported(spec) != nil {
			continue
		}
		usage := s.Usages[len(s.Usages)-1]
		create := &kms.CreateKeyRequest{KeySpec: spec, KeyUsage: usage, Origin: kms.OriginExternal}
		if !s.Importable {
			w.WantRefused(t, string(spec), do, kms.OpCreateKey, create, kms.CodeUnsupported)
			continue
		}
		t.Run(string(spec), func(t *testing.T) {
			plain, public := customerMaterial(t, do, spec)
			isRSA := spec == kms.RSA2048 || spec == kms.RSA3072 || spec == kms.RSA4096
			for _, a := range kms.WrappingAlgorithms {
				sha1 := a == kms.WrapRSAESOAEPSHA1 || a == kms.WrapRSAAESSHA1
				if sha1 && fips140.Enabled() {
					continue
				}
				// Each import generates an RSA key, so an ordinary run tries all algorithms for two specs only.
				if !effort.Long && spec != kms.SymmetricDefault && spec != kms.RSA2048 && a != kms.WrapRSAAESSHA256 {
					continue
				}
				key := do.Must(t, kms.OpCreateKey, create).(*kms.KeyAnswer).Key.KeyID
				wrapping, direct := kms.RSA2048, a == kms.WrapRSAESOAEPSHA1 || a == kms.WrapRSAESOAEPSHA256
				if direct && (isRSA || spec == kms.ECCNISTP521) {
					w.WantRefused(t, string(a), do, kms.OpGetParametersForImport,
						&kms.GetParametersForImportRequest{KeyID: key, WrappingAlgorithm: a, WrappingKeySpec: wrapping}, kms.CodeUnsupported)
					wrapping = kms.RSA3072
				}
				if direct && isRSA {
					w.WantRefused(t, string(a), do, kms.OpGetParametersForImport,
						&kms.GetParametersForImportRequest{KeyID: key, WrappingAlgorithm: a, WrappingKeySpec: kms.RSA4096}, kms.CodeUnsupported)
					continue
				}
				do.WantState(t, key, kms.StatePendingImport)
				c := do.BeginImportWith(t, key, a, wrapping)
				id := c.Complete(t, plain)
				do.WantState(t, key, kms.StateEnabled)
				if !w.live(id) {
					t.Errorf("%s: there is no record of the material", a)
				}
				switch {
				case public != nil:
					got := do.Must(t, kms.OpGetPublicKey,
						&kms.GetPublicKeyRequest{KeyID: key}).(*kms.GetPublicKeyAnswer).PublicKey
					if !bytes.Equal(got, public) {
						t.Errorf("%s: the key has another public key", a)
					}
				case usage == kms.GenerateVerifyMac:
					h := map[kms.KeySpec]crypto.Hash{kms.HMAC224: crypto.SHA224, kms.HMAC256: crypto.SHA256, kms.HMAC384: crypto.SHA384, kms.HMAC512: crypto.SHA512}[spec]
					mac := hmac.New(h.New, plain)
					mac.Write([]byte(servicetest.Message))
					got := do.Must(t, kms.OpGenerateMac, &kms.GenerateMacRequest{KeyID: key,
						Message: []byte(servicetest.Message), MacAlgorithm: s.Mac[0]}).(*kms.GenerateMacAnswer).Mac
					if !hmac.Equal(got, mac.Sum(nil)) {
						t.Errorf("%s: the key makes another MAC", a)
					}
				default:
					body, err := w.Catalog.View().Open(catalog.IDs{}.Material(id))
					if err != nil || !bytes.Equal(body.(*catalog.Material).Plain, plain) {
						t.Errorf("%s: other material was written (%v)", a, err)
					}
					do.WantDecrypts(t, key, do.Encrypt(t, key), id)
				}
				// Importing the same material again gives the same id. A key that is not symmetric never accepts
				// different material.
				if !direct {
					if again := c.Complete(t, plain); again != id {
						t.Errorf("%s: the same material has the ids %s and %s", a, id, again)
					}
				}
				if a == kms.WrapRSAAESSHA256 {
					w.otherMaterial(t, do, c, spec)
				}
			}
		})
	}
}

func TestImportOfLongMacKeys(t *testing.T) {
	w := newWorld(t, servicetest.TwoRegions)
	do := w.In("")
	key := do.Must(t, kms.OpCreateKey, &kms.CreateKeyRequest{KeySpec: kms.HMAC256, KeyUsage: kms.GenerateVerifyMac,
		Origin: kms.OriginExternal}).(*kms.KeyAnswer).Key.KeyID
	c, plain := do.BeginImport(t, key), servicetest.RandomBytes(100)
	c.Complete(t, plain)
	mac := do.Must(t, kms.OpGenerateMac, &kms.GenerateMacRequest{KeyID: key, MacAlgorithm: kms.HMACSHA256,
		Message: []byte(servicetest.Message)}).(*kms.GenerateMacAnswer).Mac
	h := hmac.New(sha256.New, plain)
	h.Write([]byte(servicetest.Message))
	if !hmac.Equal(mac, h.Sum(nil)) {
		t.Errorf("%x", mac)
	}
}

func (w *world) otherMaterial(t *testing.T, do servicetest.Caller, c *servicetest.Import, spec kms.KeySpec) {
	t.Helper()
	other, _ := customerMaterial(t, do, spec)
	w.WantRefused(t, "other material", do, kms.OpImportKeyMaterial, c.Request(t, other), kms.CodeIncorrectKeyMaterial)
	if spec != kms.SymmetricDefault {
		w.WantRefused(t, "new material", do, kms.OpImportKeyMaterial, c.Request(t, other, asNew),
			kms.CodeIncorrectKeyMaterial)
	}
	w.WantRefused(t, "no material of the spec", do, kms.OpImportKeyMaterial, c.Request(t, servicetest.RandomBytes(17)),
		kms.CodeIncorrectKeyMaterial)
	q := c.Request(t, other)
	q.EncryptedKeyMaterial[len(q.EncryptedKeyMaterial)-1] ^= 1
	w.WantRefused(t, "what does not open", do, kms.OpImportKeyMaterial, q, kms.CodeInvalidCiphertext)
}

// An import token is valid for one key of one cluster, for a day, on any node.
func TestImportTokens(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	do := w.In("")
	key := w.NewKey(t, w.Alice, servicetest.ExternalKey).KeyID
	c := do.BeginImport(t, key)
	if until := c.Answer.ParametersValidTo.Sub(kms.Time(w.State().LogTime())); until != 24*time.Hour {
		t.Errorf("the token is valid for %v", until)
	}
	plain := servicetest.RandomBytes(32)
	q := c.Request(t, plain)
	refused := func(what string, token []byte, code kms.Code) {
		t.Helper()
		other := *q
		other.ImportToken = token
		w.WantRefused(t, what, do, kms.OpImportKeyMaterial, &other, code)
	}
	for at := range len(q.ImportToken) {
		if at < 64 || at%97 == 0 || at == len(q.ImportToken)-1 {
			refused(fmt.Sprintf("byte %d changed", at), servicetest.FlipBit(q.ImportToken, at),
				kms.CodeInvalidImportToken)
		}
	}
	refused("cut", q.ImportToken[:len(q.ImportToken)-1], kms.CodeInvalidImportToken)
	refused("one byte", []byte{1}, kms.CodeInvalidImportToken)
	refused("another key's", do.BeginImport(t, w.NewKey(t, w.Alice, servicetest.ExternalKey).KeyID).Answer.ImportToken,
		kms.CodeInvalidImportToken)

	// Try a token from another cluster, for a key with the same name.
	stranger := newWorld(t, servicetest.Options{})
	b := stranger.Barrier()
	defer b.Wipe()
	body, err := w.Catalog.View().Open(w.keyRef(t, key))
	if err != nil {
		t.Fatal(err)
	}
	ids := catalog.NewIDs(b)
	write, err := catalog.Write(b, ids.Key(servicetest.AliceScope, key), 1, body, ids.KeysOf(servicetest.AliceID))
	if err != nil {
		t.Fatal(err)
	}
	stranger.Commit(&fsm.Txn{ID: servicetest.NewTxnID(), Event: "test.copied", Based: stranger.State().LogTime(), Writes: []fsm.Write{write}})
	if err := stranger.CatchUp(t.Context()); err != nil {
		t.Fatal(err)
	}
	refused("another cluster's", stranger.In("").BeginImport(t, key).Answer.ImportToken, kms.CodeInvalidImportToken)

	// A different node can accept the token, and the private wrapping key is not stored in any record.
	second := w.Cluster.Node(servicetest.Options{})
	answer, err := second.Do(w.Alice, kms.OpImportKeyMaterial, q)
	servicetest.Want(t, "on another node", err, "")
	do.WantState(t, key, kms.StateEnabled)
	do.WantDecrypts(t, key, do.Encrypt(t, key), answer.(*kms.KeyMaterialAnswer).KeyMaterialID)

	w.Advance(c.Answer.ParametersValidTo.Sub(kms.Time(w.State().LogTime())) - time.Millisecond)
	// The token is in its last millisecond. This import's own command moves log time past the limit.
	do.Must(t, kms.OpImportKeyMaterial, q)
	w.WantRefused(t, "after a day", do, kms.OpImportKeyMaterial, q, kms.CodeExpiredImportToken)
}

// keyRef returns the reference to the record of one of alice's keys.
func (w *world) keyRef(t *testing.T, key string) fsm.Ref {
	t.Helper()
	b := w.Barrier()
	defer b.Wipe()
	return catalog.NewIDs(b).Key(servicetest.AliceScope, key)
}

// A key whose material the cluster generated accepts no import, and parameter values unknown to AWS KMS are refused.
func TestImportParameters(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	own, key := w.CreateKey(w.Alice), w.NewKey(t, w.Alice, servicetest.ExternalKey).KeyID
	parameters := func(key string, a kms.WrappingAlgorithm, spec kms.KeySpec) *kms.GetParametersForImportRequest {
		return &kms.GetParametersForImportRequest{KeyID: key, WrappingAlgorithm: a, WrappingKeySpec: spec}
	}
	w.RunErrorCases(t, []servicetest.ErrorCase{
		{"a key of AWS_KMS", kms.OpGetParametersForImport, parameters(own, kms.WrapRSAESOAEPSHA256, kms.RSA2048), kms.CodeUnsupported, "origin is AWS_KMS which is not valid for this operation."},
		{"a dead algorithm", kms.OpGetParametersForImport, parameters(key, "RSAES_PKCS1_V1_5", kms.RSA2048), kms.CodeUnsupported, "RSAES_OAEP_SHA_256"},
		{"no algorithm", kms.OpGetParametersForImport, parameters(key, "", kms.RSA2048), kms.CodeValidation, "wrappingAlgorithm"},
		{"no spec", kms.OpGetParametersForImport, parameters(key, kms.WrapRSAAESSHA256, ""), kms.CodeValidation, "wrappingKeySpec"},
		{"SM2", kms.OpGetParametersForImport, parameters(key, kms.WrapRSAAESSHA256, kms.SM2), kms.CodeUnsupported, ""},
		{"a curve", kms.OpGetParametersForImport, parameters(key, kms.WrapRSAAESSHA256, kms.ECCNISTP256), kms.CodeValidation, "wrappingKeySpec"},
		{"delete before the first import", kms.OpDeleteImportedKeyMaterial, &kms.DeleteImportedKeyMaterialRequest{KeyID: key}, "", ""},
		{"delete of a key of AWS_KMS", kms.OpDeleteImportedKeyMaterial, &kms.DeleteImportedKeyMaterialRequest{KeyID: own}, kms.CodeUnsupported, "origin is AWS_KMS"},
		{"delete of what it never had", kms.OpDeleteImportedKeyMaterial, &kms.DeleteImportedKeyMaterialRequest{KeyID: key, KeyMaterialID: strings.Repeat("0", 64)}, kms.CodeNotFound, ""},
		{"delete of no id", kms.OpDeleteImportedKeyMaterial, &kms.DeleteImportedKeyMaterialRequest{KeyID: key, KeyMaterialID: "x"}, kms.CodeValidation, "keyMaterialId"},
	})
}

// TestImportRequests checks which parameters an import accepts.
func TestImportRequests(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	do := w.In("")
	key := w.NewKey(t, w.Alice, servicetest.ExternalKey).KeyID
	c := do.BeginImport(t, key)
	plain := servicetest.RandomBytes(32)
	const days = 24 * time.Hour
	for what, change := range map[string]func(*kms.ImportKeyMaterialRequest){
		"now":                    until(w.After(0)),
		"in the past":            until(w.After(-days)),
		"after 365 days":         until(w.After(365*days + time.Millisecond)),
		"no date":                until(nil),
		"no model and no date":   func(q *kms.ImportKeyMaterialRequest) { q.ExpirationModel = "" },
		"a date and no expiry":   func(q *kms.ImportKeyMaterialRequest) { q.ValidTo = w.After(days) },
		"an unknown model":       func(q *kms.ImportKeyMaterialRequest) { q.ExpirationModel = "SOMETIMES" },
		"an unknown type":        func(q *kms.ImportKeyMaterialRequest) { q.ImportType = "OLD" },
		"an id of new material":  func(q *kms.ImportKeyMaterialRequest) { asNew(q); q.KeyMaterialID = strings.Repeat("0", 64) },
		"no id":                  func(q *kms.ImportKeyMaterialRequest) { q.KeyMaterialID = "A" },
		"a long description":     func(q *kms.ImportKeyMaterialRequest) { q.KeyMaterialDescription = strings.Repeat("d", 257) },
		"a description of signs": func(q *kms.ImportKeyMaterialRequest) { q.KeyMaterialDescription = "<d>" },
		"no token":               func(q *kms.ImportKeyMaterialRequest) { q.ImportToken = nil },
		"no material":            func(q *kms.ImportKeyMaterialRequest) { q.EncryptedKeyMaterial = nil },
		"too long a token":       func(q *kms.ImportKeyMaterialRequest) { q.ImportToken = make([]byte, 6145) },
		"too much":               func(q *kms.ImportKeyMaterialRequest) { q.EncryptedKeyMaterial = make([]byte, 6145) },
	} {
		w.WantRefused(t, what, do, kms.OpImportKeyMaterial, c.Request(t, plain, change), kms.CodeValidation)
	}
	w.WantRefused(t, "existing material of a key that had none", do, kms.OpImportKeyMaterial,
		c.Request(t, plain, asExisting), kms.CodeIncorrectKeyMaterial)
	w.WantRefused(t, "another id", do, kms.OpImportKeyMaterial,
		c.Request(t, plain, func(q *kms.ImportKeyMaterialRequest) { q.KeyMaterialID = strings.Repeat("0", 64) }),
		kms.CodeIncorrectKeyMaterial)
	do.WantState(t, key, kms.StatePendingImport)

	if k := do.Describe(t, key); k.ExpirationModel != "" || k.ValidTo != nil || k.CurrentKeyMaterialID != "" {
		t.Errorf("without material: %+v", k)
	}
	last := w.After(365 * days)
	id := c.Complete(t, plain, until(last), func(q *kms.ImportKeyMaterialRequest) {
		q.KeyMaterialDescription = "the first"
	})
	if k := do.Describe(t, key); k.ExpirationModel != kms.MaterialExpires || k.ValidTo == nil ||
		!k.ValidTo.Equal(*last) || k.CurrentKeyMaterialID != id {
		t.Errorf("with material that expires: %+v", k)
	}
	c.Complete(t, plain, func(q *kms.ImportKeyMaterialRequest) { q.KeyMaterialID = id })
	if k := do.Describe(t, key); k.ExpirationModel != kms.MaterialDoesNotExpire || k.ValidTo != nil {
		t.Errorf("imported again without expiry: %+v", k)
	}
	a := do.Must(t, kms.OpListKeyRotations,
		&kms.ListKeyRotationsRequest{KeyID: key, IncludeKeyMaterial: "ALL_KEY_MATERIAL"}).(*kms.ListKeyRotationsAnswer)
	if e := a.Rotations; len(e) != 1 || e[0].KeyMaterialDescription != "the first" || e[0].ExpirationModel != kms.MaterialDoesNotExpire || e[0].RotationDate != nil {
		t.Errorf("listed: %+v", e)
	}
}

// Expiring material is destroyed when it expires, and the key works again once the material is reimported.
func TestImportExpires(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	do := w.In("")
	key := w.NewKey(t, w.Alice, servicetest.ExternalKey).KeyID
	c, plain := do.BeginImport(t, key), servicetest.RandomBytes(32)
	id := c.Complete(t, plain, until(w.After(time.Hour)))
	ciphertext := do.Encrypt(t, key)
	w.pass(t, time.Hour-time.Minute)
	do.WantState(t, key, kms.StateEnabled)
	before := w.RecordCount()
	w.pass(t, time.Minute)
	if all := w.Records()[before:]; len(all) != 1 || all[0]["eventName"] != "DeleteExpiredKeyMaterial" {
		t.Errorf("audit records: %v", all)
	}
	do.WantState(t, key, kms.StatePendingImport)
	if w.live(id) {
		t.Error("the material is still there")
	}
	if k := do.Describe(t, key); k.ExpirationModel != "" || k.ValidTo != nil {
		t.Errorf("without material: %+v", k)
	}
	do.WantMaterials(t, key, "CURRENT PENDING_IMPORT")
	w.WantRefused(t, "decrypt", do, kms.OpDecrypt, &kms.DecryptRequest{CiphertextBlob: ciphertext},
		kms.CodeInvalidState)
	index := w.State().Index()
	w.pass(t, time.Hour)
	if w.State().Index() != index {
		t.Error("it expired twice")
	}
	if again := c.Complete(t, plain, until(w.After(3*time.Hour))); again != id {
		t.Errorf("the same material has the ids %s and %s", id, again)
	}
	do.WantDecrypts(t, key, ciphertext, id)

	// Material that is reimported before it expires gets the new expiry time. A disabled key that loses its material is
	// enabled after a reimport.
	c.Complete(t, plain, until(w.After(5*time.Hour)))
	w.pass(t, 4*time.Hour)
	do.WantDecrypts(t, key, ciphertext, id)
	w.Must(t, w.Alice, kms.OpDisableKey, &kms.KeyRequest{KeyID: key})
	w.pass(t, 2*time.Hour)
	do.WantState(t, key, kms.StatePendingImport)

	// A key that is pending deletion also loses expired material, and is pending import once the deletion is canceled.
	c.Complete(t, plain, until(w.After(time.Hour)))
	do.WantState(t, key, kms.StateEnabled)
	w.Must(t, w.Alice, kms.OpScheduleKeyDeletion, &kms.ScheduleKeyDeletionRequest{KeyID: key})
	w.pass(t, 2*time.Hour)
	do.WantState(t, key, kms.StatePendingDeletion)
	if w.live(id) {
		t.Error("the material of a key that is pending deletion did not expire")
	}
	w.Must(t, w.Alice, kms.OpCancelKeyDeletion, &kms.KeyRequest{KeyID: key})
	do.WantState(t, key, kms.StatePendingImport)
}

// Expired material is not used, however late the scheduler is.
func TestExpiredMaterialIsNotUsed(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	do := w.In("")
	key := w.NewKey(t, w.Alice, servicetest.ExternalKey).KeyID
	do.BeginImport(t, key).Complete(t, servicetest.RandomBytes(32), until(w.After(time.Hour)))
	ciphertext := do.Encrypt(t, key)
	w.Advance(time.Hour)
	w.WantRefused(t, "encrypt", do, kms.OpEncrypt, &kms.EncryptRequest{KeyID: key, Plaintext: []byte("x")},
		kms.CodeInvalidState)
	w.WantRefused(t, "decrypt", do, kms.OpDecrypt, &kms.DecryptRequest{CiphertextBlob: ciphertext},
		kms.CodeInvalidState)
	do.WantState(t, key, kms.StatePendingImport)
	if k := do.Describe(t, key); k.Enabled || k.ExpirationModel != "" || k.ValidTo != nil {
		t.Errorf("without material: %+v", k)
	}
	do.WantMaterials(t, key, "CURRENT PENDING_IMPORT")
	w.Must(t, w.Alice, kms.OpDisableKey, &kms.KeyRequest{KeyID: key})
	do.WantState(t, key, kms.StatePendingImport)
}

func TestExpiredMaterialOpensNoSecret(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	do := w.In("")
	key := w.NewKey(t, w.Alice, servicetest.ExternalKey).KeyID
	do.BeginImport(t, key).Complete(t, servicetest.RandomBytes(32), until(w.After(time.Hour)))
	do.Must(t, kms.OpPutSecret, servicetest.PutSecretRequest("db/1", key, 1))
	do.WantSecret(t, "db/1", 1, 1)
	w.Advance(time.Hour)
	w.WantRefused(t, "read", do, kms.OpGetSecret, &kms.GetSecretRequest{Name: "db/1"}, kms.CodeInvalidState)
}

func TestImportAgain(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	do := w.In("")
	key := w.NewKey(t, w.Alice, servicetest.ExternalKey).KeyID
	c, plain := do.BeginImport(t, key), servicetest.RandomBytes(32)
	id := c.Complete(t, plain)
	ciphertext := do.Encrypt(t, key)
	for range 2 { // The second time, there is nothing to delete.
		a := do.Must(t, kms.OpDeleteImportedKeyMaterial,
			&kms.DeleteImportedKeyMaterialRequest{KeyID: key}).(*kms.KeyMaterialAnswer)
		if a.KeyMaterialID != id ||
			a.KeyID != "arn:aws:kms:"+servicetest.FirstRegion+":"+servicetest.AliceID+":key/"+key {
			t.Errorf("deleted %+v", a)
		}
		do.WantState(t, key, kms.StatePendingImport)
		if w.live(id) {
			t.Error("the material is still there")
		}
	}
	w.WantRefused(t, "encrypt", do, kms.OpEncrypt,
		&kms.EncryptRequest{KeyID: key, Plaintext: []byte(servicetest.Message)},
		kms.CodeInvalidState)
	w.WantRefused(t, "other material", do, kms.OpImportKeyMaterial, c.Request(t, servicetest.RandomBytes(32)),
		kms.CodeIncorrectKeyMaterial)
	w.WantRefused(t, "the same as new", do, kms.OpImportKeyMaterial, c.Request(t, plain, asNew),
		kms.CodeIncorrectKeyMaterial)
	if again := c.Complete(t, plain, asExisting); again != id {
		t.Errorf("the same material has the ids %s and %s", id, again)
	}
	do.WantState(t, key, kms.StateEnabled)
	do.WantDecrypts(t, key, ciphertext, id)

	// The id reveals nothing about the material: another key with the same material gets a different id.
	other := do.BeginImport(t, w.NewKey(t, w.Alice, servicetest.ExternalKey).KeyID)
	if got := other.Complete(t, plain); got == id {
		t.Error("two keys tell that they have the same material")
	}
}

// An RSA key counts as the same key regardless of the order of its primes.
func TestImportOfTheSameRSAKey(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	do := w.In("")
	key := w.NewKey(t, w.Alice, &kms.CreateKeyRequest{KeySpec: kms.RSA2048, KeyUsage: kms.SignVerify,
		Origin: kms.OriginExternal}).KeyID
	c := do.BeginImportWith(t, key, kms.WrapRSAAESSHA256, kms.RSA2048)
	first, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	second := &rsa.PrivateKey{PublicKey: first.PublicKey, D: first.D, Primes: []*big.Int{first.Primes[1], first.Primes[0]}}
	second.Precompute()
	if bytes.Equal(pkcs8(t, first), pkcs8(t, second)) {
		t.Fatal("the encodings do not differ")
	}
	id := c.Complete(t, pkcs8(t, first))
	do.Must(t, kms.OpDeleteImportedKeyMaterial, &kms.DeleteImportedKeyMaterialRequest{KeyID: key})
	if again := c.Complete(t, pkcs8(t, second)); again != id {
		t.Errorf("the same key has the ids %s and %s", id, again)
	}
	do.WantState(t, key, kms.StateEnabled)
}

// New material is announced and becomes current through an on-demand rotation. The replaced material still decrypts.
func TestImportAndRotate(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	do := w.In("")
	key := w.NewKey(t, w.Alice, servicetest.ExternalKey).KeyID
	c := do.BeginImport(t, key)
	plains := [][]byte{servicetest.RandomBytes(32), servicetest.RandomBytes(32), servicetest.RandomBytes(32)}
	rotate := func() error {
		_, err := do(kms.OpRotateKeyOnDemand, &kms.KeyRequest{KeyID: key})
		return err
	}
	first := c.Complete(t, plains[0], asNew)
	old := do.Encrypt(t, key)
	servicetest.Want(t, "nothing is announced", rotate(), kms.CodeInvalidState)
	w.WantRefused(t, "automatic rotation", do, kms.OpEnableKeyRotation, &kms.EnableKeyRotationRequest{KeyID: key},
		kms.CodeUnsupported)

	second := c.Complete(t, plains[1], asNew, until(w.After(100*24*time.Hour)))
	do.WantMaterials(t, key, "CURRENT IMPORTED", "PENDING_ROTATION IMPORTED")
	if k := do.Describe(t, key); k.CurrentKeyMaterialID != first || k.KeyState != kms.StateEnabled {
		t.Errorf("with announced material: %+v", k)
	}
	do.WantDecrypts(t, key, do.Encrypt(t, key), first)
	w.WantRefused(t, "a second announcement", do, kms.OpImportKeyMaterial, c.Request(t, plains[2], asNew),
		kms.CodeInvalidState)
	_, pending := do(kms.OpImportKeyMaterial, c.Request(t, plains[2], asNew))
	w.WantRefused(t, "the announced as new", do, kms.OpImportKeyMaterial, c.Request(t, plains[1], asNew),
		kms.CodeIncorrectKeyMaterial)
	if c.Complete(t, plains[1], until(w.After(100*24*time.Hour))) != second || c.Complete(t, plains[0]) != first {
		t.Error("material that is imported again has another id")
	}

	// Announced material that has lost its record cannot become current, but its absence does not stop the key from
	// working.
	c.Complete(t, plains[1], until(w.After(time.Hour)))
	w.pass(t, 2*time.Hour)
	do.WantState(t, key, kms.StateEnabled)
	if w.live(second) {
		t.Error("announced material did not expire")
	}
	do.WantMaterials(t, key, "CURRENT IMPORTED") // A primary or single-Region key forgets the expired announcement.
	servicetest.Want(t, "what was announced expired", rotate(), kms.CodeInvalidState)

	second = c.Complete(t, plains[1], asNew)
	servicetest.Want(t, "rotate", rotate(), "")
	do.WantMaterials(t, key, "NON_CURRENT IMPORTED", "CURRENT IMPORTED ON_DEMAND")
	if k := do.Describe(t, key); k.CurrentKeyMaterialID != second {
		t.Errorf("after the rotation the current material is %s", k.CurrentKeyMaterialID)
	}
	young := do.Encrypt(t, key)
	do.WantDecrypts(t, key, old, first)
	do.WantDecrypts(t, key, young, second)
	servicetest.Want(t, "rotated already", rotate(), kms.CodeInvalidState)

	// Deleted announced material leaves no trace.
	third := c.Complete(t, plains[2], asNew)
	if said := fmt.Sprint(pending); !strings.Contains(said, second) || !strings.Contains(said, third) {
		t.Errorf("the refusal of a second announcement does not name both materials: %s", said)
	}
	do.Must(t, kms.OpDeleteImportedKeyMaterial, &kms.DeleteImportedKeyMaterialRequest{KeyID: key, KeyMaterialID: third})
	if w.live(third) {
		t.Error("announced material that was deleted is still there")
	}
	do.WantMaterials(t, key, "NON_CURRENT IMPORTED", "CURRENT IMPORTED ON_DEMAND")
	do.WantState(t, key, kms.StateEnabled)

	// A key that lacks old material is as unusable as a key that lacks its current material.
	for _, lost := range []struct {
		id    string
		plain []byte
		named bool
	}{{first, plains[0], true}, {second, plains[1], true}, {second, plains[1], false}} {
		q := &kms.DeleteImportedKeyMaterialRequest{KeyID: key}
		if lost.named {
			q.KeyMaterialID = lost.id
		}
		if a := do.Must(t, kms.OpDeleteImportedKeyMaterial, q).(*kms.KeyMaterialAnswer); a.KeyMaterialID != lost.id {
			t.Errorf("deleted %s, want %s", a.KeyMaterialID, lost.id)
		}
		if w.live(lost.id) || !w.live(first) && !w.live(second) {
			t.Error("another material was deleted")
		}
		do.WantState(t, key, kms.StatePendingImport)
		for _, ciphertext := range [][]byte{old, young} {
			w.WantRefused(t, "decrypt", do, kms.OpDecrypt, &kms.DecryptRequest{CiphertextBlob: ciphertext},
				kms.CodeInvalidState)
		}
		c.Complete(t, lost.plain)
		do.WantDecrypts(t, key, old, first)
		do.WantDecrypts(t, key, young, second)
	}

	// The key reports the expiry time of the material that expires first.
	at := w.After(time.Hour)
	c.Complete(t, plains[0], until(at))
	if k := do.Describe(t, key); k.ExpirationModel != kms.MaterialExpires || k.ValidTo == nil || !k.ValidTo.Equal(*at) {
		t.Errorf("with one material that expires: %+v", k)
	}
	w.pass(t, 2*time.Hour)
	do.WantState(t, key, kms.StatePendingImport)
	if w.live(first) || !w.live(second) {
		t.Error("another material than the old one expired")
	}
	both := []string{first, second}
	if _, ids := do.Materials(t, key); !slices.Equal(ids, both) {
		t.Errorf("listed %v, want %v", ids, both)
	}

	// Deleting the key deletes all of its material.
	c.Complete(t, plains[0])
	do.Must(t, kms.OpScheduleKeyDeletion, &kms.ScheduleKeyDeletionRequest{KeyID: key, PendingWindowInDays: new(7)})
	w.pass(t, 8*24*time.Hour)
	if w.live(first) || w.live(second) {
		t.Error("material outlived its key")
	}
}

// Announced material that has expired does not become current, however late the scheduler is.
func TestExpiredMaterialIsNotRotatedTo(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	do := w.In("")
	key := w.NewKey(t, w.Alice, servicetest.ExternalKey).KeyID
	do.BeginImport(t, key).Complete(t, servicetest.RandomBytes(32))
	ciphertext := do.Encrypt(t, key)
	do.BeginImport(t, key).Complete(t, servicetest.RandomBytes(32), asNew, until(w.After(time.Hour)))
	w.Advance(time.Hour)
	w.WantRefused(t, "rotate", do, kms.OpRotateKeyOnDemand, &kms.KeyRequest{KeyID: key}, kms.CodeInvalidState)
	do.Must(t, kms.OpDecrypt, &kms.DecryptRequest{CiphertextBlob: ciphertext})
}
