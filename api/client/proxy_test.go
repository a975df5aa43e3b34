package client

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
)

func TestErrorsNameTheProxy(t *testing.T) {
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusForbidden)
	}))
	defer proxy.Close()
	via := &url.URL{Scheme: "http", User: url.UserPassword("user", "hunter2"), Host: proxy.Listener.Addr().String()}

	ask := func(addr string) error {
		t.Helper()
		c, err := New(Config{Addrs: []string{addr}, Attempts: 1})
		if err != nil || c.nodes[0].proxy == nil {
			t.Fatalf("got %v, want a client that knows its proxy", err)
		}

		// net/http reads the environment only once, and uses no proxy for loopback addresses.
		c.nodes[0].proxy = http.ProxyURL(via)
		c.cfg.HTTP.Transport.(*transport).pool.Load().Proxy = http.ProxyURL(via)
		_, err = c.SealStatus(t.Context())
		if err == nil || !strings.Contains(err.Error(), via.Host+" in HTTP") ||
			!strings.Contains(err.Error(), "NO_PROXY") || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("got %v, want the proxy and NO_PROXY, and no password", err)
		}
		return err
	}

	if err := ask("http://host.docker.internal"); !errors.As(err, new(*Error)) {
		t.Errorf("got %T, want *Error", err)
	}
	if err := ask("https://kms.invalid"); !errors.As(err, new(*url.Error)) {
		t.Errorf("got %T, want *url.Error", err)
	}
	proxy.Close()
	if err := ask("https://kms.invalid"); !errors.As(err, new(*net.OpError)) {
		t.Errorf("got %T, want *net.OpError", err)
	}
}

func TestProxiedErrorsKeepTimeoutsAndHidePasswords(t *testing.T) {
	via, _ := url.Parse("http://user:1234/5@proxy:3128")
	n := &node{baseURL: "https://kms.invalid", proxy: http.ProxyURL(via)}

	err := n.nameProxy(&url.Error{Err: context.DeadlineExceeded})
	if !err.(*url.Error).Timeout() || !errors.Is(err, context.DeadlineExceeded) ||
		strings.Contains(err.Error(), "1234") {
		t.Errorf("got %v, want a timeout without a part of the password", err)
	}
}
