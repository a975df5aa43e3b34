package lab

import (
	"context"
	"fmt"
	"net/http"
)

// CreationBytes is what a new key takes in a log entry that it shares, by TestBytesInTheLog of service.
const CreationBytes = 556

// keysAnAccount stays under the limit of keys in one account.
const keysAnAccount = 50_000

// CreateKeys makes keys through a node. They carry no idempotency key, so that the transactions are
// remembered for two minutes only.
func (c *Cluster) CreateKeys(ctx context.Context, through Node, keys int) error {
	for keys > 0 {
		account, err := c.CreateAccount(ctx)
		if err != nil {
			return err
		}
		l := Load{Status: http.StatusCreated, Connections: 64, Limit: min(keys, keysAnAccount)}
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
