package servicetest

import (
	"bytes"
	"context"
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	kwp "github.com/tink-crypto/tink-go/v2/kwp/subtle"

	"github.com/lockstep-kms/lockstep/kms"
)

// Caller calls operations as a fixed caller in a fixed region.
type Caller func(op *kms.Operation, request any) (any, error)

// In returns a Caller that acts as Alice in the given region. "" means the first region.
func (w *World) In(region string) Caller {
	return func(op *kms.Operation, request any) (any, error) {
		call := Call(w.Alice, op, request)
		call.Region = region
		result, err := w.Service.Do(context.Background(), call)
		if err != nil {
			return nil, err
		}
		return result.Answer, nil
	}
}

// Must calls an operation that has to succeed.
func (do Caller) Must(t testing.TB, op *kms.Operation, request any) any {
	t.Helper()
	answer, err := do(op, request)
	if err != nil {
		t.Fatalf("%s: %v", op.Name, err)
	}
	return answer
}

// WantRefused calls an operation and checks that it fails with the given code and writes nothing.
func (w *World) WantRefused(t *testing.T, what string, do Caller, op *kms.Operation, request any, code kms.Code) {
	t.Helper()
	before := w.State().Index()
	_, err := do(op, request)
	Want(t, what, err, code)
	if w.State().Index() != before {
		t.Errorf("%s: a refusal was written", what)
	}
}

// Describe returns the metadata of a key.
func (do Caller) Describe(t testing.TB, key string) kms.KeyMetadata {
	t.Helper()
	return do.Must(t, kms.OpDescribeKey, &kms.DescribeKeyRequest{KeyID: key}).(*kms.KeyAnswer).Key
}

// WantState fails the test unless the key is in the wanted state.
func (do Caller) WantState(t testing.TB, key string, want kms.KeyState) {
	t.Helper()
	if got := do.Describe(t, key).KeyState; got != want {
		t.Fatalf("the key is %s, want %s", got, want)
	}
}

// Encrypt encrypts Message and returns the ciphertext.
func (do Caller) Encrypt(t testing.TB, key string) []byte {
	t.Helper()
	return do.Must(t, kms.OpEncrypt,
		&kms.EncryptRequest{KeyID: key, Plaintext: []byte(Message)}).(*kms.EncryptAnswer).CiphertextBlob
}

// WantDecrypts checks that the key decrypts the ciphertext to Message, using the material with the given id.
func (do Caller) WantDecrypts(t testing.TB, key string, ciphertext []byte, material string) {
	t.Helper()
	a := do.Must(t, kms.OpDecrypt, &kms.DecryptRequest{KeyID: key, CiphertextBlob: ciphertext}).(*kms.DecryptAnswer)
	if string(a.Plaintext) != Message || a.KeyMaterialID != material {
		t.Errorf("decrypted %q with material %s, want %q with %s", a.Plaintext, a.KeyMaterialID, Message, material)
	}
}

// Materials returns a description of each of a key's materials (state, import state and rotation type), and their ids.
func (do Caller) Materials(t testing.TB, key string) (all, ids []string) {
	t.Helper()
	a := do.Must(t, kms.OpListKeyRotations,
		&kms.ListKeyRotationsRequest{KeyID: key, IncludeKeyMaterial: "ALL_KEY_MATERIAL"}).(*kms.ListKeyRotationsAnswer)
	for _, e := range a.Rotations {
		all = append(all, strings.TrimSpace(fmt.Sprint(e.KeyMaterialState, " ", e.ImportState, " ", e.RotationType)))
		ids = append(ids, e.KeyMaterialID)
	}
	return all, ids
}

// WantMaterials fails the test unless Materials returns the wanted descriptions.
func (do Caller) WantMaterials(t testing.TB, key string, want ...string) {
	t.Helper()
	if got, _ := do.Materials(t, key); !slices.Equal(got, want) {
		t.Errorf("the materials are %q, want %q", got, want)
	}
}

// After returns the log time of the last command, plus the duration d.
func (w *World) After(d time.Duration) *time.Time { return new(kms.Time(w.State().LogTime()).Add(d)) }

// Import is an import in progress, with its wrapping key.
type Import struct {
	do        Caller
	key       string
	algorithm kms.WrappingAlgorithm
	Answer    *kms.GetParametersForImportAnswer
}

// BeginImportWith begins an import with the given wrapping algorithm and wrapping key spec.
func (do Caller) BeginImportWith(t testing.TB, key string, a kms.WrappingAlgorithm, spec kms.KeySpec) *Import {
	t.Helper()
	answer := do.Must(t, kms.OpGetParametersForImport, &kms.GetParametersForImportRequest{KeyID: key,
		WrappingAlgorithm: a, WrappingKeySpec: spec})
	return &Import{do, key, a, answer.(*kms.GetParametersForImportAnswer)}
}

// BeginImport begins an import with RSAES_OAEP_SHA_256 and an RSA-2048 wrapping key.
func (do Caller) BeginImport(t testing.TB, key string) *Import {
	t.Helper()
	return do.BeginImportWith(t, key, kms.WrapRSAESOAEPSHA256, kms.RSA2048)
}

// wrap encrypts key material under the import's wrapping key, as a client would.
func (c *Import) wrap(t testing.TB, plain []byte) []byte {
	t.Helper()
	public, err := x509.ParsePKIXPublicKey(c.Answer.PublicKey)
	if err != nil {
		t.Fatal(err)
	}
	h := crypto.SHA256
	if c.algorithm == kms.WrapRSAESOAEPSHA1 || c.algorithm == kms.WrapRSAAESSHA1 {
		h = crypto.SHA1
	}
	oaep := func(b []byte) []byte {
		out, err := rsa.EncryptOAEP(h.New(), rand.Reader, public.(*rsa.PublicKey), b, nil)
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
	if c.algorithm == kms.WrapRSAESOAEPSHA1 || c.algorithm == kms.WrapRSAESOAEPSHA256 {
		return oaep(plain)
	}
	kek := RandomBytes(32)
	wrapper, err := kwp.NewKWP(kek)
	if err != nil {
		t.Fatal(err)
	}
	wrapped, err := wrapper.Wrap(plain)
	if err != nil {
		t.Fatal(err)
	}
	return append(oaep(kek), wrapped...)
}

// Request returns a request that imports the material. Each function in changes may modify the request.
func (c *Import) Request(t testing.TB, plain []byte,
	changes ...func(*kms.ImportKeyMaterialRequest)) *kms.ImportKeyMaterialRequest {
	t.Helper()
	q := &kms.ImportKeyMaterialRequest{KeyID: c.key, ImportToken: c.Answer.ImportToken,
		EncryptedKeyMaterial: c.wrap(t, plain), ExpirationModel: kms.MaterialDoesNotExpire}
	for _, change := range changes {
		change(q)
	}
	return q
}

// Complete imports material and returns its id.
func (c *Import) Complete(t testing.TB, plain []byte, changes ...func(*kms.ImportKeyMaterialRequest)) string {
	t.Helper()
	return c.do.Must(t, kms.OpImportKeyMaterial, c.Request(t, plain, changes...)).(*kms.KeyMaterialAnswer).KeyMaterialID
}

// RandomBytes returns size random bytes.
func RandomBytes(size int) []byte {
	b := make([]byte, size)
	rand.Read(b)
	return b
}

// As returns a Caller that calls the first node with the given access key.
func (w *World) As(who Credentials) Caller {
	return func(op *kms.Operation, request any) (any, error) { return w.Do(who, op, request) }
}

// Policy returns the policy of a key.
func (do Caller) Policy(t testing.TB, key string) string {
	t.Helper()
	return do.Must(t, kms.OpGetKeyPolicy, &kms.KeyRequest{KeyID: key}).(*kms.GetKeyPolicyAnswer).Policy
}

// NewKey creates a key.
func (do Caller) NewKey(t testing.TB, q *kms.CreateKeyRequest) kms.KeyMetadata {
	t.Helper()
	return do.Must(t, kms.OpCreateKey, q).(*kms.KeyAnswer).Key
}

// Replicate replicates a multi-Region key into the regions.
func (do Caller) Replicate(t testing.TB, key string, regions ...string) {
	t.Helper()
	for _, region := range regions {
		do.Must(t, kms.OpReplicateKey, &kms.ReplicateKeyRequest{KeyID: key, ReplicaRegion: region})
	}
}

// WantMultiRegion checks that a key's multi-Region configuration has the given type, primary region and replica
// regions.
func (do Caller) WantMultiRegion(t testing.TB, key, kind, primary string, replicas ...string) {
	t.Helper()
	in := func(region string) kms.RegionalKey {
		return kms.RegionalKey{ARN: "arn:aws:kms:" + region + ":" + AliceID + ":key/" + key, Region: region}
	}
	m := do.Describe(t, key).MultiRegionConfiguration
	if m == nil || m.MultiRegionKeyType != kind || m.PrimaryKey != in(primary) {
		t.Fatalf("the key describes %+v, want a %s of %s", m, kind, primary)
	}
	slices.Sort(replicas)
	var got []string
	for _, r := range m.ReplicaKeys {
		if r != in(r.Region) {
			t.Errorf("a replica is %+v", r)
		}
		got = append(got, r.Region)
	}
	if !slices.Equal(got, replicas) {
		t.Errorf("the replicas are in %v, want %v", got, replicas)
	}
}

// Rotation returns a key's rotation status.
func (do Caller) Rotation(t testing.TB, key string) *kms.KeyRotationStatusAnswer {
	t.Helper()
	return do.Must(t, kms.OpGetKeyRotationStatus, &kms.KeyRequest{KeyID: key}).(*kms.KeyRotationStatusAnswer)
}

// ImportRequest wraps material for a key and returns the request that imports it without an expiry.
func ImportRequest(t testing.TB, w *World, key string, plain []byte) *kms.ImportKeyMaterialRequest {
	t.Helper()
	p := w.Must(t, w.Alice, kms.OpGetParametersForImport,
		ParametersRequest(&Subject{Name: key})).(*kms.GetParametersForImportAnswer)
	public, err := x509.ParsePKIXPublicKey(p.PublicKey)
	if err != nil {
		t.Fatal(err)
	}
	wrapped, err := rsa.EncryptOAEP(sha256.New(), rand.Reader, public.(*rsa.PublicKey), plain, nil)
	if err != nil {
		t.Fatal(err)
	}
	return &kms.ImportKeyMaterialRequest{KeyID: key, ImportToken: p.ImportToken, EncryptedKeyMaterial: wrapped, ExpirationModel: kms.MaterialDoesNotExpire}
}

// PutSecretRequest returns a request that writes the value {"secret number":n} to a secret.
func PutSecretRequest(name, key string, n int) *kms.PutSecretRequest {
	return &kms.PutSecretRequest{Name: name, KeyID: key, Value: fmt.Appendf(nil, `{"secret number":%d}`, n)}
}

// WantSecret fails the test unless the given version of the secret has the value {"secret number":n}.
func (do Caller) WantSecret(t *testing.T, name string, version, n int) {
	t.Helper()
	if a := do.Must(t, kms.OpGetSecret, &kms.GetSecretRequest{Name: name,
		Version: version}).(*kms.GetSecretAnswer); !bytes.Equal(a.Value, PutSecretRequest("", "", n).Value) {
		t.Errorf("version %d of %s is %s, not %d", version, name, []byte(a.Value), n)
	}
}
