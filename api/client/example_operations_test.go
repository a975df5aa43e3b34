package client_test

import (
	"context"
	"crypto/rand"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"log"

	"github.com/tink-crypto/tink-go/v2/aead"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/kms"
)

// A list operation returns one page. Pass its NextMarker to the next call, until it is empty.
func Example_paging() {
	c, err := client.FromEnv()
	if err != nil {
		log.Fatal(err)
	}
	request := &kms.ListSecretsRequest{Prefix: "kv/shop/", Limit: 2}
	for {
		page, err := c.ListSecrets(context.Background(), request)
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(page.Names)
		if page.NextMarker == "" {
			break
		}
		request.Marker = page.NextMarker
	}
	// Output:
	// [kv/shop/db kv/shop/env]
	// [kv/shop/mail]
}

// Check-and-set keeps a write from replacing a version that the program has not seen.
func ExampleClient_PutSecret() {
	c, err := client.FromEnv()
	if err != nil {
		log.Fatal(err)
	}
	ctx := context.Background()
	current, err := c.GetSecret(ctx, &kms.GetSecretRequest{Name: "kv/shop/db"})
	if err != nil {
		log.Fatal(err)
	}
	var fields map[string]any
	if err := json.Unmarshal(current.Value, &fields); err != nil {
		log.Fatal(err)
	}
	fields["password"] = rand.Text()
	value, err := json.Marshal(fields)
	if err != nil {
		log.Fatal(err)
	}

	request := &kms.PutSecretRequest{Name: "kv/shop/db", Value: value, CAS: &current.Version.Version}
	for range 2 {
		_, err := c.PutSecret(ctx, request)
		switch {
		case errors.Is(err, kms.ErrCheckAndSet):
			fmt.Println("the secret has changed since it was read")
		case err != nil:
			log.Fatal(err)
		default:
			fmt.Println("written")
		}
	}
	// Output:
	// written
	// the secret has changed since it was read
}

// Package fmt prints a plaintext as [redacted], with every verb. Convert the field to use its bytes.
func ExampleClient_GenerateRandom() {
	c, err := client.FromEnv()
	if err != nil {
		log.Fatal(err)
	}
	random, err := c.GenerateRandom(context.Background(), &kms.GenerateRandomRequest{NumberOfBytes: new(16)})
	if err != nil {
		log.Fatal(err)
	}
	token := hex.EncodeToString([]byte(random.Plaintext))
	fmt.Printf("%x has %d digits\n", random.Plaintext, len(token))
	// Output: [redacted] has 32 digits
}

// This example requests a certificate for a key that never leaves the cluster.
func ExampleClient_Signer() {
	c, err := client.FromEnv()
	if err != nil {
		log.Fatal(err)
	}
	signer, err := c.Signer(context.Background(), "alias/tls")
	if err != nil {
		log.Fatal(err)
	}
	template := &x509.CertificateRequest{DNSNames: []string{"shop.example.com"}}
	der, err := x509.CreateCertificateRequest(rand.Reader, template, signer)
	if err != nil {
		log.Fatal(err)
	}
	request, err := x509.ParseCertificateRequest(der)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(request.SignatureAlgorithm, request.CheckSignature())
	// Output: ECDSA-SHA256 <nil>
}

// Tink's envelope encryption encrypts large data locally, and sends only a data key to the cluster.
func ExampleClient_AEAD() {
	c, err := client.FromEnv()
	if err != nil {
		log.Fatal(err)
	}
	ctx := context.Background()
	key, err := c.CreateKey(ctx, &kms.CreateKeyRequest{Description: "orders"})
	if err != nil {
		log.Fatal(err)
	}
	// Keep the ARN in the program's configuration. Decryption names the key, so it fails after an alias has moved.
	envelope, err := aead.NewKMSEnvelopeAEADWithContext(aead.AES256GCMKeyTemplate(), c.AEAD(key.Key.ARN))
	if err != nil {
		log.Fatal(err)
	}

	ciphertext, err := envelope.EncryptWithContext(ctx, make([]byte, 10_000_000), []byte("order 17"))
	if err != nil {
		log.Fatal(err)
	}
	plaintext, err := envelope.DecryptWithContext(ctx, ciphertext, []byte("order 17"))
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(len(plaintext))
	// Output: 10000000
}
