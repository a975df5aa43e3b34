package client_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/kms"
)

func TestRejectedSessionIsReplacedOnce(t *testing.T) {
	write := func(c *client.Client) error {
		_, err := c.CreateKey(t.Context(), &kms.CreateKeyRequest{})
		return err
	}
	backup := func(c *client.Client) error { return c.SaveSnapshot(t.Context(), io.Discard) }
	for name, tt := range map[string]struct {
		call      func(*client.Client) error
		loseFirst bool
		want      string
	}{"write": {write, false, "t tt"}, "backup": {backup, false, "t tt"}, "write in doubt": {write, true, "t t"}} {
		tokens := make(chan string, 10)
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
			tokens <- strings.TrimPrefix(q.Header.Get("Authorization"), "Bearer ")
			if tt.loseFirst && len(tokens) == 1 {
				panic(http.ErrAbortHandler)
			}
			w.WriteHeader(http.StatusUnauthorized)
			fmt.Fprint(w, `{"error":{"code":"unauthenticated","message":"No."}}`)
		}))
		next := func(_ context.Context, _ *client.Client, old string) (string, error) { return old + "t", nil }
		c, err := client.New(client.Config{Addrs: []string{s.URL}, Session: next})
		if err == nil {
			err = tt.call(c)
		}
		s.Close()
		if err == nil || len(tokens) != 2 || <-tokens+" "+<-tokens != tt.want {
			t.Errorf("%s: the tokens are not %q: %v", name, tt.want, err)
		}
	}
}
