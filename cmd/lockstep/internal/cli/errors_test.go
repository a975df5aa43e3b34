package cli

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

func TestExpiredCertificateIsNotBlamedOnTheCAFile(t *testing.T) {
	node := httptest.NewTLSServer(http.NotFoundHandler())
	defer node.Close()
	c := node.Client()
	c.Transport.(*http.Transport).TLSClientConfig.Time = func() time.Time {
		return node.Certificate().NotAfter.Add(time.Hour)
	}
	_, err := c.Get(node.URL)
	if err == nil {
		t.Fatal("the expired certificate was accepted")
	}
	a := &App{caCert: "ca.pem"}
	a.Env = func(string) string { return "" }
	got := a.explain(err).Error()
	if !strings.Contains(got, "lockstep cert renew FILE") || strings.Contains(got, "ca.pem") {
		t.Errorf("advice: %s", got)
	}
}
