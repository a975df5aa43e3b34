package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/kms"
)

// This example encrypts and decrypts a value. It needs a cluster, such as the one that 'lockstep dev' starts.
func Example() {
	c, err := client.FromEnv()
	if err != nil {
		log.Fatal(err)
	}
	ctx := context.Background()
	if _, err := c.CreateKey(ctx, &kms.CreateKeyRequest{AliasName: "alias/orders"}); err != nil {
		log.Fatal(err)
	}

	// Decryption needs the same encryption context, which binds the ciphertext to its order.
	order := map[string]string{"order": "17"}
	encrypted, err := c.Encrypt(ctx, &kms.EncryptRequest{
		KeyID: "alias/orders", Plaintext: []byte("three apples"), EncryptionContext: order,
	})
	if err != nil {
		log.Fatal(err)
	}
	decrypted, err := c.Decrypt(ctx, &kms.DecryptRequest{
		CiphertextBlob: encrypted.CiphertextBlob, EncryptionContext: order,
	})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(string(decrypted.Plaintext)) // Without the conversion, a plaintext prints as [redacted].
	// Output: three apples
}

// The client tries the next address when a node cannot serve. Two test servers stand in for the nodes here.
func ExampleNew_failover() {
	sealed := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusServiceUnavailable)
		fmt.Fprint(w, `{"error": {"code": "sealed", "message": "this node is sealed", "request_id": "1"}}`)
	}))
	defer sealed.Close()
	serving := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"ciphertext": "AQID"}`)
	}))
	defer serving.Close()

	c, err := client.New(client.Config{Addrs: []string{sealed.URL, serving.URL}})
	if err != nil {
		log.Fatal(err)
	}
	var meta client.Meta
	request := &kms.EncryptRequest{KeyID: "alias/orders", Plaintext: []byte("three apples")}
	if _, err := c.Encrypt(context.Background(), request, client.WithMeta(&meta)); err != nil {
		log.Fatal(err)
	}
	fmt.Println("attempts:", meta.Attempts)
	fmt.Println("served by the second node:", meta.Addr == serving.URL)
	// Output:
	// attempts: 2
	// served by the second node: true
}

// An error has a stable code for programs, and a request id that finds the call in the audit trail. A test server
// stands in for the node here.
func ExampleError() {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("X-Request-Id", "4f57")
		w.WriteHeader(http.StatusConflict)
		fmt.Fprint(w, `{"error": {"code": "key_disabled", "message": "the key is disabled", "request_id": "4f57"}}`)
	}))
	defer node.Close()

	c, err := client.New(client.Config{Addrs: []string{node.URL}})
	if err != nil {
		log.Fatal(err)
	}
	_, err = c.Encrypt(context.Background(), &kms.EncryptRequest{KeyID: "alias/orders", Plaintext: []byte("hello")})
	if kms.CodeOf(err) == kms.CodeKeyDisabled {
		fmt.Println("the key is disabled")
	}
	if refusal, ok := errors.AsType[*client.Error](err); ok {
		fmt.Println("request:", refusal.RequestID)
	}
	// Output:
	// the key is disabled
	// request: 4f57
}

// With WaitAll, no node uses the key after the call has returned.
func ExampleWaitAll() {
	c, err := client.FromEnv()
	if err != nil {
		log.Fatal(err)
	}
	ctx := context.Background()
	if _, err := c.DisableKey(ctx, &kms.KeyRequest{KeyID: "alias/retired"}, client.WaitAll(0)); err != nil {
		log.Fatal(err)
	}
	_, err = c.Encrypt(ctx, &kms.EncryptRequest{KeyID: "alias/retired", Plaintext: []byte("hello")})
	fmt.Println(kms.CodeOf(err))
	// Output: key_disabled
}

// A program that is run again within ten minutes gets the key of its first run, and creates no second key.
func ExampleIdempotencyKey() {
	c, err := client.FromEnv()
	if err != nil {
		log.Fatal(err)
	}
	run := func() string {
		request := &kms.CreateKeyRequest{Description: "tenant 42"}
		created, err := c.CreateKey(context.Background(), request, client.IdempotencyKey("create-tenant-42"))
		if err != nil {
			log.Fatal(err)
		}
		return created.Key.KeyID
	}
	first, second := run(), run()
	fmt.Println(first == second)
	// Output: true
}
