package lab

import (
	"context"
	"fmt"
	"net/http"
)

// CreationBytes is the size of one key creation in a shared log entry, as measured by TestBytesInTheLog in package
// service.
const CreationBytes = 556

// keysPerAccount is below the limit of keys in one account.
const keysPerAccount = 50_000

// CreateKeys creates keys through a node. The requests carry no idempotency key, so that the cluster remembers the
// transactions for only two minutes.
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
