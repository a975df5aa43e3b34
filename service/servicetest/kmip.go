package servicetest

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"slices"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
)

// KMIPExpiry is when the certificates of NewKMIPClient end.
var KMIPExpiry = kms.Time(Epoch).AddDate(10, 0, 0)

// KMIPCertificate returns the self-signed certificate of a KMIP client. Equal arguments give equal certificates.
func KMIPCertificate(account, name string, expiry time.Time) *tls.Certificate {
	seed := sha256.Sum256([]byte(account + name))
	key := ed25519.NewKeyFromSeed(seed[:])
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotBefore: time.Unix(0, 0), NotAfter: expiry,
		Subject: pkix.Name{CommonName: name, Organization: []string{account}}}
	raw, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		panic(err)
	}
	leaf, err := x509.ParseCertificate(raw)
	if err != nil {
		panic(err)
	}
	return &tls.Certificate{Certificate: [][]byte{raw}, PrivateKey: key, Leaf: leaf}
}

// CertificatePEM returns a certificate without its key.
func CertificatePEM(c *tls.Certificate) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Leaf.Raw}))
}

// NewKMIPClient creates a KMIP client in the owner's account.
func (w *World) NewKMIPClient(t testing.TB, owner Credentials, name, scope string) Credentials {
	t.Helper()
	cert := KMIPCertificate(w.accountOf(owner), name, KMIPExpiry)
	w.Must(t, owner, kms.OpCreateKMIPClient,
		&kms.CreateKMIPClientRequest{Name: name, Scope: scope, Certificate: CertificatePEM(cert)})
	return Credentials{KMIP: cert}
}

// RegisterRequest returns a request that stores Message as an AES key. The name may be empty.
func RegisterRequest(name string) *kms.RegisterObjectRequest {
	return &kms.RegisterObjectRequest{Type: kms.SymmetricKeyObject, Format: 1, Value: []byte(Message),
		Attributes: kms.ObjectAttributes{Name: name}}
}

// Register sends RegisterRequest, and returns the object's id.
func (do Caller) Register(t testing.TB, name string) string {
	t.Helper()
	return do.Must(t, kms.OpRegisterObject, RegisterRequest(name)).(*kms.ObjectIDAnswer).ObjectID
}

// KMIPScope is the scope of every subject's client and object.
const KMIPScope = "db"

func prepareObject(t *testing.T, w *World, who Credentials, s *Subject) {
	s.client = w.NewKMIPClient(t, who, s.Identity, KMIPScope)
	s.Object = w.As(s.client).Register(t, s.Identity)
}

func prepareDestroyedObject(t *testing.T, w *World, who Credentials, s *Subject) {
	prepareObject(t, w, who, s)
	w.Must(t, s.client, kms.OpDestroyObject, objectRequest(s))
}

func prepareActiveObject(t *testing.T, w *World, who Credentials, s *Subject) {
	prepareObject(t, w, who, s)
	w.Must(t, s.client, kms.OpActivateObject, objectRequest(s))
}

func cipherRequest(s *Subject) any {
	return &kms.ObjectCipherRequest{ObjectID: s.Object, Data: []byte(Message), IV: []byte("sixteen IV bytes")}
}

func restoreRequest(s *Subject) any {
	return &kms.RestoreObjectRequest{ObjectID: s.Object, Active: true}
}

func objectRequest(s *Subject) any { return &kms.ObjectRequest{ObjectID: s.Object} }

func (s *Subject) newAttributes() kms.ObjectAttributes {
	return kms.ObjectAttributes{Name: "new-" + s.Identity,
		Others: []kms.ObjectAttribute{{Name: "x-note", Value: []byte("the value of an attribute")}}}
}

func (s *Subject) newCertificate() string {
	return CertificatePEM(KMIPCertificate(s.account, s.Identity, KMIPExpiry.Add(Day)))
}

var kmipRequests = map[*kms.Operation]ValidRequest{
	kms.OpQueryKMIP:           {prepare: prepareObject, Request: func(*Subject) any { return &kms.Empty{} }},
	kms.OpGetObject:           {prepare: prepareObject, Request: objectRequest},
	kms.OpGetObjectAttributes: {prepare: prepareObject, Request: objectRequest},
	kms.OpActivateObject:      {prepare: prepareObject, Request: objectRequest},
	kms.OpDestroyObject:       {prepare: prepareObject, Request: objectRequest},
	kms.OpRestoreObject:       {prepare: prepareDestroyedObject, Request: restoreRequest},
	kms.OpCreateObject: {prepare: prepareObject, Request: func(s *Subject) any {
		return &kms.CreateObjectRequest{Bytes: 32, Attributes: s.newAttributes()}
	}},
	kms.OpRegisterObject: {prepare: prepareObject, Request: func(s *Subject) any {
		q := RegisterRequest("")
		q.Attributes = s.newAttributes()
		return q
	}},
	kms.OpLocateObjects: {prepare: prepareObject, Request: func(s *Subject) any {
		return &kms.LocateObjectsRequest{Attributes: kms.ObjectAttributes{Name: s.Identity}}
	}},
	kms.OpSetObjectAttribute: {prepare: prepareObject, Request: func(s *Subject) any {
		return &kms.SetObjectAttributeRequest{ObjectID: s.Object, Modify: true,
			Attribute: kms.ObjectAttributes{Name: "new-" + s.Identity}}
	}},
	kms.OpRevokeObject: {prepare: prepareObject, Request: func(s *Subject) any {
		return &kms.RevokeObjectRequest{ObjectID: s.Object, Reason: 1}
	}},
	kms.OpRekeyObject: {prepare: prepareObject, Request: func(s *Subject) any {
		return &kms.RekeyObjectRequest{ObjectID: s.Object}
	}},
	kms.OpEncryptWithObject: {prepare: prepareActiveObject, Request: cipherRequest},
	kms.OpDecryptWithObject: {prepare: prepareActiveObject, Request: cipherRequest},
	kms.OpGenerateObject: {prepare: prepareObject, Request: func(s *Subject) any {
		return &kms.GenerateObjectRequest{Scope: KMIPScope, Name: "new-" + s.Identity}
	}},
	kms.OpDeactivateObject: {prepare: prepareObject, Request: func(s *Subject) any {
		return &kms.DeactivateObjectRequest{ObjectID: s.Object}
	}},
	kms.OpListObjects: {prepare: prepareObject, Request: func(*Subject) any {
		return &kms.ListObjectsRequest{Scope: KMIPScope}
	}},
	kms.OpRenameObject: {prepare: prepareObject, Request: func(s *Subject) any {
		return &kms.RenameObjectRequest{ObjectID: s.Object, Name: "new-" + s.Identity}
	}},

	kms.OpCreateKMIPClient: {Request: func(s *Subject) any {
		return &kms.CreateKMIPClientRequest{Name: s.Identity, Scope: KMIPScope, Certificate: s.newCertificate()}
	}},
	kms.OpRenewKMIPClient: {prepare: prepareObject, Request: func(s *Subject) any {
		return &kms.RenewKMIPClientRequest{Name: s.Identity, Certificate: s.newCertificate()}
	}},
	kms.OpRevokeKMIPClient: {prepare: prepareObject, Request: func(s *Subject) any {
		return &kms.RevokeKMIPClientRequest{Name: s.Identity}
	}},
	kms.OpListKMIPClients: {prepare: prepareObject, Request: func(*Subject) any { return &kms.Empty{} }},
}

// WantObject checks the outcome of a Get, and that a successful one returns Message.
func (do Caller) WantObject(t *testing.T, id string, code kms.Code) {
	t.Helper()
	o, err := do(kms.OpGetObject, &kms.ObjectRequest{ObjectID: id})
	if Want(t, "GetObject", err, code); err == nil && string(o.(*kms.Object).Value) != Message {
		t.Fatalf("the object %s has another value", id)
	}
}

// WantLocated checks which objects a client finds by a name, or with an empty name in its whole scope.
func (do Caller) WantLocated(t *testing.T, name string, want ...string) {
	t.Helper()
	a, err := do(kms.OpLocateObjects, &kms.LocateObjectsRequest{Attributes: kms.ObjectAttributes{Name: name}})
	if kms.CodeOf(err) == kms.CodeNotFound && len(want) == 0 {
		return
	}
	if err != nil || !slices.Equal(a.(*kms.LocateObjectsAnswer).IDs, want) {
		t.Fatalf("the name %q locates %v, %v, want %v", name, a, err, want)
	}
}

// RekeyObject replaces an object, and returns the id of the new one.
func (do Caller) RekeyObject(t testing.TB, id string) string {
	t.Helper()
	return do.Must(t, kms.OpRekeyObject, &kms.RekeyObjectRequest{ObjectID: id}).(*kms.ObjectIDAnswer).ObjectID
}

// Objects returns the first page of an account's KMIP objects.
func (do Caller) Objects(t testing.TB) []kms.ObjectEntry {
	t.Helper()
	return do.Must(t, kms.OpListObjects, &kms.ListObjectsRequest{}).(*kms.ListObjectsAnswer).Objects
}
