package client_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
)

// The answer to a share does not come in time. What the node says then decides.
func TestUnsealWaitsForANodeThatOpens(t *testing.T) {
	t.Parallel()
	const opening, sealed, unsealed = `{"sealed":true,"opening":true}`, `{"sealed":true}`, `{"sealed":false}`
	for name, row := range map[string]struct {
		says []string
		ok   bool
	}{
		"it opens":                {[]string{opening, opening, unsealed}, true},
		"opening fails":           {[]string{opening, sealed}, false},
		"the share did not count": {[]string{unsealed}, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var asked atomic.Int32
			node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
				if q.Method == http.MethodGet {
					io.WriteString(w, row.says[asked.Add(1)-1])
					return
				}
				io.Copy(io.Discard, q.Body)
				<-q.Context().Done()
			}))
			defer node.Close()
			c, err := client.New(client.Config{Addrs: []string{node.URL}, Timeout: 2 * time.Second})
			if err != nil {
				t.Fatal(err)
			}
			if answer, err := c.Unseal(t.Context(), client.UnsealRequest{Share: "s"}); (err == nil) != row.ok || row.ok && answer.Sealed {
				t.Errorf("%+v, %v", answer, err)
			}
		})
	}
}
