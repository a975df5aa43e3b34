package client_test

import (
	"bytes"
	"context"
	"crypto"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/tink-crypto/tink-go/v2/aead"
	"golang.org/x/crypto/ssh"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func newRoot(t *testing.T) *client.Client {
	cluster := servicetest.New(t)
	return as(t, cluster.Root, front(t, cluster.Node(servicetest.Options{}), nil))
}

func newKey(t *testing.T, c *client.Client, spec kms.KeySpec, usage kms.KeyUsage) string {
	return must(c.CreateKey(t.Context(), &kms.CreateKeyRequest{KeySpec: spec, KeyUsage: usage})).Key.ARN
}

func TestSigner(t *testing.T) {
	c := newRoot(t)
	for _, spec := range []kms.KeySpec{kms.RSA2048, kms.ECCNISTP256, kms.ECCNISTP384, kms.ECCNISTP521,
		"ECC_NIST_EDWARDS25519"} {
		t.Run(string(spec), func(t *testing.T) {
			alias := "alias/" + string(spec)
			must(c.CreateKey(t.Context(), &kms.CreateKeyRequest{AliasName: alias, KeySpec: spec,
				KeyUsage: kms.SignVerify}))
			ctx, cancel := context.WithCancel(t.Context())
			signer := must(c.Signer(ctx, alias))
			cancel()
			must(c.UpdateAlias(t.Context(),
				&kms.UpdateAliasRequest{AliasName: alias, TargetKeyID: newKey(t, c, spec, kms.SignVerify)}))

			template := &x509.Certificate{DNSNames: []string{"shop"}, NotAfter: time.Now().Add(time.Hour)}
			der := must(x509.CreateCertificate(rand.Reader, template, template, signer.Public(), signer))
			roots := x509.NewCertPool()
			roots.AddCert(must(x509.ParseCertificate(der)))
			server := httptest.NewUnstartedServer(http.NotFoundHandler())
			server.TLS = &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: signer}}}
			server.StartTLS()
			defer server.Close()
			must(tls.Dial("tcp", server.Listener.Addr().String(),
				&tls.Config{RootCAs: roots, ServerName: "shop", MinVersion: tls.VersionTLS13})).Close()

			sshSigner, algorithm := must(ssh.NewSignerFromSigner(signer)).(ssh.AlgorithmSigner), ""
			if spec.IsRSA() {
				algorithm = ssh.KeyAlgoRSASHA512
			}
			signature := must(sshSigner.SignWithAlgorithm(rand.Reader, []byte("data"), algorithm))
			if err := sshSigner.PublicKey().Verify([]byte("data"), signature); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestSignerRefuses(t *testing.T) {
	c := newRoot(t)
	for spec, usage := range map[kms.KeySpec]kms.KeyUsage{"ECC_SECG_P256K1": kms.SignVerify,
		"ML_DSA_44": kms.SignVerify, kms.ECCNISTP256: "KEY_AGREEMENT"} {
		_, err := c.Signer(t.Context(), newKey(t, c, spec, usage))
		wantCode(t, string(spec), err, kms.CodeInvalidKeyUsage)
	}

	pss := func(salt int) crypto.SignerOpts { return &rsa.PSSOptions{Hash: crypto.SHA256, SaltLength: salt} }
	for spec, refused := range map[kms.KeySpec][]crypto.SignerOpts{
		kms.RSA2048: {nil, crypto.Hash(0), crypto.SHA1, crypto.SHA3_256,
			pss(rsa.PSSSaltLengthAuto), pss(20)},
		kms.ECCNISTP256:         {crypto.SHA384, crypto.SHA512_256, pss(32)},
		"ECC_NIST_EDWARDS25519": {crypto.SHA512, &ed25519.Options{Context: "shop"}},
	} {
		signer := must(c.Signer(t.Context(), newKey(t, c, spec, kms.SignVerify)))
		for _, opts := range refused {
			if _, err := signer.Sign(nil, make([]byte, 32), opts); err == nil ||
				!strings.HasPrefix(err.Error(), "client: ") {
				t.Errorf("%s with %v: %v", spec, opts, err)
			}
		}
		if public, isEd := signer.Public().(ed25519.PublicKey); isEd {
			message := make([]byte, 4097)
			_, err := signer.Sign(nil, message, crypto.Hash(0))
			if err == nil || !ed25519.Verify(public, message[1:], must(signer.Sign(nil, message[1:], crypto.Hash(0)))) {
				t.Errorf("the limit is not 4,096 bytes: %v", err)
			}
		}
	}
}

func TestAEAD(t *testing.T) {
	c, ctx := newRoot(t), t.Context()
	a, data := c.AEAD(newKey(t, c, "", "")), bytes.Repeat([]byte{0xab}, 4086)
	ciphertext := must(a.EncryptWithContext(ctx, []byte("text"), data))
	must(c.Decrypt(ctx, &kms.DecryptRequest{CiphertextBlob: ciphertext,
		EncryptionContext: map[string]string{"associatedData": strings.Repeat("ab", len(data))}}))
	if got := must(a.DecryptWithContext(ctx, ciphertext, data)); string(got) != "text" {
		t.Errorf("%q", got)
	}
	_, err := a.DecryptWithContext(ctx, ciphertext, nil)
	wantCode(t, "without the associated data", err, kms.CodeInvalidCiphertext)
	_, err = c.AEAD(newKey(t, c, "", "")).DecryptWithContext(ctx, ciphertext, data)
	wantCode(t, "another key", err, kms.CodeIncorrectKey)
	_, err = c.AEAD("").DecryptWithContext(ctx, ciphertext, data)
	wantCode(t, "no key", err, kms.CodeValidation)

	large := make([]byte, 1<<20)
	if _, err = a.EncryptWithContext(ctx, large[:4097], nil); err == nil {
		t.Error("a direct call took 4,097 bytes")
	}
	envelope := must(aead.NewKMSEnvelopeAEADWithContext(aead.AES256GCMKeyTemplate(), a))
	if !bytes.Equal(must(envelope.DecryptWithContext(ctx, must(envelope.EncryptWithContext(ctx, large, data)), data)),
		large) {
		t.Error("the envelope has other data")
	}
}
