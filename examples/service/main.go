// Command service is an HTTPS server whose private key stays in Lockstep, and which encrypts records of up to 64 MiB.
//
//	lockstep run --secret kv/shop/env --keep-credentials -- service 127.0.0.1:8443
//
// POST /encrypt/ID and POST /decrypt/ID take a record as the body. The secret supplies RECORD_KEY, the ARN of a
// symmetric key, and API_PASSWORD, which callers send as a bearer token. The TLS key is alias/tls.
package main

import (
	"context"
	"crypto"
	"crypto/rand"
	"crypto/subtle"
	"crypto/tls"
	"crypto/x509"
	"io"
	"log"
	"net/http"
	"os"
	"time"

	"github.com/tink-crypto/tink-go/v2/aead"

	"github.com/lockstep-kms/lockstep/api/client"
)

const maxRecord = 64 << 20

func main() {
	if len(os.Args) != 2 || os.Getenv("RECORD_KEY") == "" || os.Getenv("API_PASSWORD") == "" {
		log.Fatal("set RECORD_KEY and API_PASSWORD, and specify the address to listen on")
	}
	c, err := client.FromEnv()
	if err != nil {
		log.Fatal(err)
	}
	signer, err := c.Signer(context.Background(), "alias/tls")
	if err != nil {
		log.Fatal(err)
	}
	certificate, err := selfSign(signer)
	if err != nil {
		log.Fatal(err)
	}
	records, err := aead.NewKMSEnvelopeAEADWithContext(aead.AES256GCMKeyTemplate(), c.AEAD(os.Getenv("RECORD_KEY")))
	if err != nil {
		log.Fatal(err)
	}

	http.Handle("POST /encrypt/{id}", handle(records.EncryptWithContext))
	http.Handle("POST /decrypt/{id}", handle(records.DecryptWithContext))
	server := &http.Server{Addr: os.Args[1], ReadHeaderTimeout: 10 * time.Second, TLSConfig: &tls.Config{
		MinVersion:   tls.VersionTLS13,
		Certificates: []tls.Certificate{{Certificate: [][]byte{certificate}, PrivateKey: signer}},
	}}
	log.Fatal(server.ListenAndServeTLS("", ""))
}

// selfSign stands in for a CA. To request a certificate from one, pass the signer to x509.CreateCertificateRequest.
func selfSign(signer crypto.Signer) ([]byte, error) {
	template := &x509.Certificate{DNSNames: []string{"localhost"}, NotBefore: time.Now(),
		NotAfter: time.Now().AddDate(0, 3, 0)}
	return x509.CreateCertificate(rand.Reader, template, template, signer.Public(), signer)
}

// handle applies an operation to the body. The ID is the associated data, so a record decrypts only under its own ID.
func handle(operation func(ctx context.Context, data, associatedData []byte) ([]byte, error)) http.HandlerFunc {
	authorization := []byte("Bearer " + os.Getenv("API_PASSWORD"))
	return func(w http.ResponseWriter, r *http.Request) {
		if subtle.ConstantTimeCompare([]byte(r.Header.Get("Authorization")), authorization) != 1 {
			http.Error(w, "wrong password", http.StatusUnauthorized)
			return
		}
		data, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxRecord))
		if err == nil {
			data, err = operation(r.Context(), data, []byte(r.PathValue("id")))
		}
		if err != nil {
			log.Print(err)
			http.Error(w, "the record cannot be processed", http.StatusInternalServerError)
			return
		}
		w.Header().Set("Content-Type", "application/octet-stream")
		_, _ = w.Write(data) // The caller notices an incomplete response.
	}
}
