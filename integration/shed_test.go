package integration

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
)

func TestOnlyRefusalsOfANodeThatCannotServeCloseConnections(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{Nodes: 1})
	n := c.Nodes[0]
	requests := []struct {
		method, path, target string
		closesIfSealed       bool
	}{
		{"GET", "/v1/keys", "", true},
		{"POST", "/v1/keys/alias%2Fnone/encrypt", "", true},
		{"POST", "/", "TrentService.ListKeys", true},
		{"GET", "/v1/sys/health", "", false},
		{"GET", "/v1/sys/seal-status", "", false},
		{"GET", "/v1/sys/members", "", false},
	}

	for _, sealed := range []bool{false, true} {
		if sealed {
			_, err := n.Client().Seal(t.Context(), &kms.SealRequest{})
			check(t, err)
		}
		for _, row := range requests {
			var body io.Reader
			if row.method == "POST" {
				body = strings.NewReader("{}")
			}
			q, err := http.NewRequestWithContext(t.Context(), row.method, n.APIAddr+row.path, body)
			check(t, err)
			q.SetBasicAuth(c.AccessKeyID, c.SecretAccessKey)
			if row.target != "" {
				q.Header.Set("X-Amz-Target", row.target)
				q.Header.Set("Content-Type", "application/x-amz-json-1.1")
			}

			r, err := http.DefaultClient.Do(q)
			check(t, err)
			r.Body.Close()
			if want := sealed && row.closesIfSealed; r.Close != want {
				t.Errorf("%s, sealed %t: got %s, closing %t; want %t", row.path, sealed, r.Status, r.Close, want)
			}
		}
	}
}
