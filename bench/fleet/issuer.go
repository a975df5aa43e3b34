package main

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/lockstep-kms/lockstep/bench/lab"
)

const audience = "vault"

// issuer is an OpenID Connect issuer like that of a Kubernetes cluster.
type issuer struct {
	host    string
	tokens  []string // by pod
	cert    atomic.Pointer[tls.Certificate]
	fetches atomic.Int64 // of the keys
}

func (is *issuer) url() string { return "https://" + is.host }

// subject returns the subject in the tokens of a role's pods.
func subject(role string) string { return "system:serviceaccount:apps:" + role }

// newIssuer signs a token for each pod, and starts the issuer. It accepts connections after the first call of renewCA.
func (b *bench) newIssuer(f *fleet) (*issuer, error) {
	private, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		return nil, err
	}
	key := jose.JSONWebKey{Key: private, KeyID: "key", Algorithm: string(jose.RS256), Use: "sig"}

	is := &issuer{host: fmt.Sprint("127.0.0.1:", b.basePort+issuerPort), tokens: make([]string, b.sessions)}
	for i := range is.tokens {
		if is.tokens[i], err = is.sign(key, f.role(i), i); err != nil {
			return nil, err
		}
	}

	documents := map[string]any{
		"/keys": jose.JSONWebKeySet{Keys: []jose.JSONWebKey{key.Public()}},
		"/.well-known/openid-configuration": map[string]any{"issuer": is.url(), "jwks_uri": is.url() + "/keys",
			"id_token_signing_alg_values_supported": []string{key.Algorithm}},
	}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/keys" {
			is.fetches.Add(1)
		}
		time.Sleep(b.issuerDelay)
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(documents[r.URL.Path])
	})}
	listener, err := tls.Listen("tcp", is.host, &tls.Config{
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return is.cert.Load(), nil }})
	if err != nil {
		return nil, err
	}
	go func() { _ = server.Serve(listener) }()
	b.stops = append(b.stops, func() { server.Close() })
	return is, nil
}

func (is *issuer) sign(key jose.JSONWebKey, role string, pod int) (string, error) {
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.RS256, Key: key}, nil)
	if err != nil {
		return "", err
	}

	now := time.Now()
	signed, err := signer.Sign(fmt.Appendf(nil, `{"iss":%q,"aud":[%q],"sub":%q,"iat":%d,"exp":%d,"kubernetes.io":`+
		`{"namespace":"apps","pod":{"name":"pod-%d"},"serviceaccount":{"name":%q}}}`,
		is.url(), audience, subject(role), now.Unix(), now.Add(12*time.Hour).Unix(), pod, role))
	if err != nil {
		return "", err
	}
	return signed.CompactSerialize()
}

// renewCA gives the issuer a certificate from a new CA, and returns the CA in PEM. A server that is told to trust it
// has to fetch the keys again.
func (is *issuer) renewCA(parent string) (string, error) {
	dir, err := os.MkdirTemp(parent, "issuer-")
	if err != nil {
		return "", err
	}
	files, err := lab.NewCertificate(dir)
	if err != nil {
		return "", err
	}

	cert, err := tls.LoadX509KeyPair(files.CertFile, files.KeyFile)
	is.cert.Store(&cert)
	return files.CA, err
}
