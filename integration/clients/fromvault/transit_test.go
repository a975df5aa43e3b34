package fromvault

import (
	"context"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/hashicorp/vault/sdk/helper/keysutil"
	"github.com/hashicorp/vault/sdk/logical"
)

type object = map[string]any

// transit is a fake of Vault's transit engine. Vault's own library handles keys, ciphertexts, signatures, wrapping and
// backups. Only the routes, descriptions and exports are implemented here.
type transit struct {
	url     string
	keys    *keysutil.LockManager
	storage logical.InmemStorage

	softDeleted string // The key with this name is soft-deleted, which only OpenBao can do.

	sync.Mutex
	denied string // Paths that contain this string are denied.
}

var ctx = context.Background()

func must[T any](v T, err error) T {
	check(err)
	return v
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func newTransit(t *testing.T) *transit {
	v := &transit{keys: must(keysutil.NewLockManager(true, 0))}
	s := httptest.NewServer(v)
	t.Cleanup(s.Close)
	v.url = s.URL
	return v
}

func (v *transit) deny(part string) {
	v.Lock()
	defer v.Unlock()
	v.denied = part
}

// key returns a key, or nil.
func (v *transit) key(q keysutil.PolicyRequest) *keysutil.Policy {
	q.Storage = &v.storage
	p, _, err := v.keys.GetPolicy(ctx, q, rand.Reader)
	return must(p, err)
}

func (v *transit) create(q keysutil.PolicyRequest, versions int) *keysutil.Policy {
	q.Upsert, q.Exportable, q.AllowPlaintextBackup = true, true, true
	p := v.key(q)
	for p.LatestVersion < versions {
		v.rotate(p)
	}
	return p
}

func (v *transit) rotate(p *keysutil.Policy) { check(p.Rotate(ctx, &v.storage, rand.Reader)) }

func (v *transit) names() []string { return must(v.storage.List(ctx, "policy/")) }

func (v *transit) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	v.Lock()
	defer v.Unlock()
	status, answer := http.StatusForbidden, object{"errors": []string{"permission denied"}}
	if r.Header.Get("X-Vault-Token") == "token" && (v.denied == "" || !strings.Contains(r.URL.Path, v.denied)) {
		data, err := v.serve(r)
		if status, answer = http.StatusOK, (object{"data": data}); err != nil {
			status, answer = http.StatusBadRequest, object{"errors": []string{err.Error()}}
		}
	}
	w.WriteHeader(status)
	json.NewEncoder(w).Encode(answer)
}

func (v *transit) serve(r *http.Request) (object, error) {
	var in struct {
		Type, Plaintext string
		Context         []byte
		PublicKey       string `json:"public_key"`
		DeletionAllowed bool   `json:"deletion_allowed"`
	}
	json.NewDecoder(r.Body).Decode(&in)
	path := strings.Split(strings.TrimPrefix(r.URL.Path, "/v1/transit/"), "/")
	route, name := r.Method+" "+path[0], path[len(path)-1]
	switch {
	case route == "GET keys" && r.URL.Query().Get("list") == "true":
		return object{"keys": v.names()}, nil
	case route == "PUT keys" && name == "import" && in.Type == "rsa-3072":
		return nil, v.keys.ImportPolicy(ctx, keysutil.PolicyRequest{Storage: &v.storage, Name: path[1], KeyType: keysutil.KeyType_RSA3072}, []byte(in.PublicKey), rand.Reader)
	case r.URL.Path == "/v1/sys/mounts":
		return object{"transit/": object{"type": "transit"}}, nil
	case route == "GET config":
		return object{"disable_upsert": false}, nil
	case route == "PUT keys" && name == "config":
		v.key(keysutil.PolicyRequest{Name: path[1]}).DeletionAllowed = in.DeletionAllowed
		return nil, nil
	}
	p := v.key(keysutil.PolicyRequest{Name: name})
	if p == nil {
		return nil, errors.New("no such key")
	}
	switch route {
	case "GET keys":
		d := describe(p)
		d["soft_deleted"] = name == v.softDeleted
		return d, nil
	case "DELETE keys":
		return nil, v.keys.DeletePolicy(ctx, &v.storage, name)
	case "PUT encrypt":
		text, err := p.Encrypt(0, in.Context, nil, in.Plaintext)
		return object{"ciphertext": text}, err
	case "GET backup":
		text, err := v.keys.BackupPolicy(ctx, &v.storage, name)
		return object{"backup": text}, err
	case "GET export", "GET byok-export":
		keys := object{}
		for n, e := range p.Keys {
			if route == "GET export" {
				keys[n] = export(p, e, path[1])
			} else {
				keys[n] = must(v.key(keysutil.PolicyRequest{Name: path[1]}).WrapKey(0, private(p, e), p.Type, sha256.New()))
			}
		}
		return object{"name": name, "type": p.Type.String(), "keys": keys}, nil
	}
	return nil, errors.New("no such route")
}

func describe(p *keysutil.Policy) object {
	d := object{"name": p.Name, "type": p.Type.String(), "derived": p.Derived, "exportable": p.Exportable, "allow_plaintext_backup": p.AllowPlaintextBackup,
		"latest_version": p.LatestVersion, "min_decryption_version": p.MinDecryptionVersion, "min_available_version": p.MinAvailableVersion,
		"min_encryption_version": p.MinEncryptionVersion, "key_size": p.KeySize,
		"auto_rotate_period": int(p.AutoRotatePeriod.Seconds()), "keys": object{"1": 1700000000}}
	if p.Derived {
		d["kdf"] = []string{"hmac-sha256-counter", "hkdf_sha256"}[p.KDF]
		d["convergent_encryption"], d["convergent_encryption_version"] = p.ConvergentEncryption, p.ConvergentVersion
	}
	return d
}

func private(p *keysutil.Policy, e keysutil.KeyEntry) any {
	switch {
	case e.RSAKey != nil:
		return e.RSAKey
	case e.EC_D != nil:
		curve := map[string]elliptic.Curve{"ecdsa-p256": elliptic.P256(), "ecdsa-p521": elliptic.P521()}[p.Type.String()]
		return must(ecdsa.ParseRawPrivateKey(curve, e.EC_D.FillBytes(make([]byte, (curve.Params().BitSize+7)/8))))
	case p.Type == keysutil.KeyType_ED25519:
		return ed25519.PrivateKey(e.Key)
	}
	return e.Key
}

func export(p *keysutil.Policy, e keysutil.KeyEntry, part string) any {
	switch {
	case part == "hmac-key":
		return e.HMACKey
	case part == "signing-key" && !p.Type.SigningSupported(), part == "encryption-key" && !p.Type.EncryptionSupported():
		return nil
	case e.RSAKey != nil:
		return string(pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(e.RSAKey)}))
	case e.EC_D != nil:
		return strings.TrimSpace(string(pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: must(x509.MarshalECPrivateKey(private(p, e).(*ecdsa.PrivateKey)))})))
	}
	return e.Key
}
