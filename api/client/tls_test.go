package client_test

import (
	"crypto/tls"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/lockstep-kms/lockstep/api/client"
)

// Commands share one configuration between the clients of all nodes, so a write to it would be a data race.
func TestTLSConfigIsNotModified(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.Write([]byte("{}")) }))
	defer s.Close()
	shared := new(tls.Config)
	c, err := client.New(client.Config{Addrs: []string{s.URL}, TLS: shared, Attempts: 1})
	if err != nil {
		t.Fatal(err)
	}
	_, _ = c.Health(t.Context()) // The first request sets up the transport, whatever the response.
	if shared.NextProtos != nil {
		t.Errorf("NextProtos is now %q", shared.NextProtos)
	}
}
