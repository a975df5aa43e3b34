package client_test

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/lockstep-kms/lockstep/api/client"
)

// The response to a share does not arrive in time, so the node's seal status decides the result.
func TestUnsealWaitsForANodeThatOpens(t *testing.T) {
	t.Parallel()
	const opening, sealed, unsealed = `{"sealed":true,"opening":true}`, `{"sealed":true}`, `{"sealed":false}`
	for name, row := range map[string]struct {
		says []string // "" means no response
		ok   bool
	}{
		"it opens":                {[]string{opening, "", opening, unsealed}, true},
		"it freezes":              {[]string{opening, "", "", "", ""}, false},
		"opening fails":           {[]string{opening, sealed}, false},
		"the share did not count": {[]string{unsealed}, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			node := scripted(append([]string{""}, row.says...))
			c, err := client.New(client.Config{Addrs: []string{"http://127.0.0.1:1"}, HTTP: &http.Client{Transport: &node}})
			if err != nil {
				t.Fatal(err)
			}
			if answer, err := c.Unseal(t.Context(), client.UnsealRequest{Share: "s"}); (err == nil) != row.ok || row.ok && answer.Sealed || len(node) > 0 {
				t.Errorf("%s: %+v, %v; not asked for: %q", name, answer, err, node)
			}
		})
	}
}

// scripted responds to each request with its next body.
type scripted []string

func (s *scripted) RoundTrip(q *http.Request) (*http.Response, error) {
	body := (*s)[0]
	if *s = (*s)[1:]; body == "" {
		<-q.Context().Done()
		return nil, q.Context().Err()
	}
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader(body))}, nil
}
