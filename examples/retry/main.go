// Command retry creates a key for a customer exactly once, even if the command is run again or a node fails.
//
// The client retries on another node by itself, but it cannot tell that a crashed program is being rerun. To cover that
// case, give the request an idempotency key. For ten minutes, a repeat creates nothing, and returns the current state
// of the key that the first request created.
package main

import (
	"context"
	"fmt"
	"log"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/kms"
)

func main() {
	c, err := client.FromEnv() // LOCKSTEP_ADDR lists all nodes.
	if err != nil {
		log.Fatal(err)
	}
	var meta client.Meta
	made, err := c.CreateKey(context.Background(), &kms.CreateKeyRequest{Description: "customer 17"},
		client.IdempotencyKey("key-of-customer-17"), client.WithMeta(&meta))
	if err != nil {
		log.Fatal(err) // kms.CodeOf(err) shows whether a retry makes sense.
	}
	fmt.Println(made.Key.KeyID)
	log.Printf("after %d attempts", meta.Attempts)
}
