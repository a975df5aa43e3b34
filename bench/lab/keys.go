package lab

import (
	"context"
	"fmt"
	"net/http"
)

// CreationBytes is the number of bytes that one key creation takes in a Raft log entry that batches many creations.
// TestBytesInTheLog in package service measures it.
const CreationBytes = 556

// keysPerAccount is the number of keys that CreateKeys puts in one account. It is below the cluster's limit.
const keysPerAccount = 50_000

// CreateKeys creates the given number of keys through a node. The requests carry no idempotency key. The cluster
// therefore remembers each request's transaction for only two minutes.
func (c *Cluster) CreateKeys(ctx context.Context, through Node, keys int) error {
	for keys > 0 {
		account, err := c.CreateAccount(ctx)
		if err != nil {
			return err
		}
		l := Load{Status: http.StatusCreated, Connections: 64, Limit: min(keys, keysPerAccount)}
		l.Address, l.Request, err = NewRequest(through.URL+"/v1/keys", `{"description":"bench"}`, account.Header())
		if err != nil {
			return err
		}
		r, err := l.Run()
		if err != nil {
			return err
		}
		if r.Failed > 0 {
			return fmt.Errorf("%d creations failed: %s", r.Failed, r.FirstError)
		}
		keys -= l.Limit
	}
	return nil
}
