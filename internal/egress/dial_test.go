package egress

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"strings"
	"testing"
)

func always(proxy string) Proxy {
	return func(*http.Request) (*url.URL, error) { return url.Parse(proxy) }
}

// TestDialThroughProxy uses a proxy that connects to nothing, and whose own port stands for the target.
func TestDialThroughProxy(t *testing.T) {
	asked := make(chan string, 8)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host, _, _ := net.SplitHostPort(r.RequestURI)
		asked <- host
		if r.Method != http.MethodConnect || r.Header.Get("Proxy-Authorization") != "Basic dTpwQHNz" {
			w.WriteHeader(http.StatusProxyAuthRequired)
		}
	}))
	defer server.Close()
	at := server.Listener.Addr().String()
	_, port, _ := net.SplitHostPort(at)
	proxy := always("http://u:p%40ss@" + at)
	namesOnly := func(r *http.Request) (*url.URL, error) {
		if r.URL.Hostname() != "localhost" {
			return nil, nil
		}
		return proxy(r)
	}
	for _, c := range []struct {
		name, listed, host string
		proxy              Proxy
		asked, fails       string
	}{
		{"no proxy", "127.0.0.1", "localhost", nil, "", ""},
		{"a listed name", "localhost", "localhost", proxy, "localhost", ""},
		{"a listed address", "127.0.0.1", "localhost", proxy, "127.0.0.1", ""},
		{"only the proxy is listed", "127.0.0.1", "127.0.0.2", proxy, "", "not listed"},
		{"a name for an exempt address", "127.0.0.1", "localhost", namesOnly, "", ""},
		{"the same, not listed", "127.0.0.2", "localhost", namesOnly, "", "not listed"},
		{"an unknown name", "127.0.0.1", "no..name", proxy, "", "list its name"},
		{"a wrong password", "localhost", "localhost", always("http://u:secret@" + at), "localhost", "password"},
		{"SOCKS", "localhost", "localhost", always("socks5://u:secret@" + at), "", "specify the proxy as"},
		{"no TLS where it is asked for", "localhost", "localhost", always("https://u:secret@" + at), "", "tls:"},
	} {
		reach, _ := ParseReach([]string{c.listed})
		conn, err := Dial(t.Context(), net.JoinHostPort(c.host, port), &reach, c.proxy)
		if err == nil {
			conn.Close()
		}
		got := ""
		for len(asked) > 0 {
			got += <-asked
		}
		said := fmt.Sprint(err)
		if got != c.asked || (err == nil) != (c.fails == "") || !strings.Contains(said, c.fails) ||
			strings.Contains(said, "secret") {
			t.Errorf("%s: the proxy was asked for %q: %v", c.name, got, err)
		}
	}
}

func TestSilentProxy(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		cancel()
		<-r.Context().Done()
	}))
	defer server.Close()
	_, err := Dial(ctx, server.Listener.Addr().String(), &Reach{}, always(server.URL))
	if !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}

// TestIsLocal sends nothing.
func TestIsLocal(t *testing.T) {
	own, err := net.InterfaceAddrs()
	if err != nil {
		t.Skip("the system does not list its addresses: ", err)
	}
	for _, a := range own {
		if a := netip.MustParsePrefix(a.String()).Addr(); a.Is4() && !IsLocal(a) {
			t.Errorf("%s is not local", a)
		}
	}
	if IsLocal(netip.MustParseAddr("203.0.113.77")) {
		t.Error("an address for documentation is local")
	}
}
