// The first steps of a user whose client ogen made.
package main

import (
	"bytes"
	"context"
	"errors"
	"log"
	"net/http"
	"os"

	"github.com/ogen-go/ogen/ogenerrors"

	"generated/ogen/client"
)

// identity is an access key.
type identity struct{}

func (identity) AccessKey(context.Context, client.OperationName) (client.AccessKey, error) {
	return client.AccessKey{Username: os.Getenv("LOCKSTEP_ACCESS_KEY_ID"), Password: os.Getenv("LOCKSTEP_SECRET_ACCESS_KEY")}, nil
}

func (identity) SessionToken(context.Context, client.OperationName) (client.SessionToken, error) {
	return client.SessionToken{}, ogenerrors.ErrSkipClientSecurity
}

func (identity) MetricsToken(context.Context, client.OperationName) (client.MetricsToken, error) {
	return client.MetricsToken{}, ogenerrors.ErrSkipClientSecurity
}

func main() {
	ctx := context.Background()
	c, err := client.NewClient(os.Getenv("LOCKSTEP_ADDR"), identity{})
	must(err)
	health, err := c.Health(ctx)
	must(err)
	if h, ok := health.(*client.HealthOK); !ok || !h.Response.CanServeCrypto {
		log.Fatalf("health: %+v", health)
	}
	made, err := c.CreateKey(ctx, client.NewOptCreateKeyRequest(client.CreateKeyRequest{KeySpec: client.NewOptKeySpec(client.KeySpecSYMMETRICDEFAULT)}),
		client.CreateKeyParams{Wait: client.NewOptWait(client.WaitAll)})
	must(err)
	key, ok := made.(*client.KeyAnswerHeaders)
	if !ok {
		log.Fatalf("create: %+v", made)
	}
	message := []byte("a message")
	encrypted, err := c.Encrypt(ctx, &client.EncryptRequest{Plaintext: message}, client.EncryptParams{Key: key.Response.Key.KeyID})
	must(err)
	decrypted, err := c.Decrypt(ctx, &client.DecryptRequest{Ciphertext: encrypted.Response.Ciphertext}, client.DecryptParams{})
	must(err)
	if !bytes.Equal(decrypted.Response.Plaintext, message) {
		log.Fatalf("decrypt: %+v", decrypted)
	}
	_, err = c.DescribeKey(ctx, client.DescribeKeyParams{Key: "alias/none"})
	refused, ok := errors.AsType[*client.ErrorBodyStatusCodeWithHeaders](err)
	if !ok || refused.Response.Error.Code != "not_found" || refused.StatusCode != http.StatusNotFound {
		log.Fatalf("a key that there is not: %v", err)
	}
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
