package egress

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"time"

	"github.com/lockstep-kms/lockstep/internal/dial"
)

// Proxy chooses the proxy for a request, or nil for none, as in http.Transport. A nil Proxy never chooses one.
type Proxy func(*http.Request) (*url.URL, error)

// FromEnvironment is the Proxy of HTTPS_PROXY, HTTP_PROXY and NO_PROXY. It chooses none for loopback addresses.
func FromEnvironment(r *http.Request) (*url.URL, error) { return http.ProxyFromEnvironment(r) }

// ErrProxy is wrapped by the error for a connection that the proxy did not make.
var ErrProxy = errors.New("no connection through HTTPS_PROXY")

var errRefused = errors.New("the proxy refused")

const (
	maxProxyResponse = 16 << 10
	// tunnelTimeout is needed because an http.Transport lets a dial outlast its request.
	tunnelTimeout = 5 * time.Second
)

// Check returns the reason why Dial cannot use the proxy. It connects to nothing.
func (p Proxy) Check() error {
	via, err := p.route("host.invalid:443")
	if err == nil && via == nil {
		return errors.New("HTTPS_PROXY names no proxy, or NO_PROXY excludes every host, so connections are direct; " +
			"start the node with an environment variable such as HTTPS_PROXY=http://proxy.example.org:3128")
	}
	return err
}

// route returns the proxy for an address, or nil. Its error does not quote the URL, which may hold a password.
func (p Proxy) route(address string) (*url.URL, error) {
	if p == nil {
		return nil, nil
	}
	via, err := p(&http.Request{URL: &url.URL{Scheme: "https", Host: address}})
	// A URL that does not parse comes back as the path of another.
	if err != nil || via != nil && (via.Scheme != "http" && via.Scheme != "https" || len(via.Path) > 1) {
		return nil, fmt.Errorf("%w: specify the proxy as http[s]://[USER:PASSWORD@]HOST:PORT, with the password "+
			"percent-encoded", ErrProxy)
	}
	return via, nil
}

// tunnel asks a proxy for a connection to a target (RFC 9110, 9.3.6).
func tunnel(ctx context.Context, via *url.URL, target string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, tunnelTimeout)
	defer cancel()
	conn, err := dialProxy(ctx, via)
	if err != nil {
		// The cause is not wrapped, or callers would take the proxy's DNS and TLS errors for the target's.
		return nil, fmt.Errorf("%w: %v", ErrProxy, err)
	}
	keep := context.AfterFunc(ctx, func() { conn.Close() })
	err = connect(conn, via.User, target)
	if !keep() {
		err = ctx.Err()
	}
	if err != nil {
		conn.Close()
		return nil, fmt.Errorf("%w: %w", ErrProxy, err)
	}
	return conn, nil
}

func dialProxy(ctx context.Context, via *url.URL) (net.Conn, error) {
	var d dial.Dialer
	host := via.Hostname()
	if via.Scheme == "https" {
		return d.DialTLS(ctx, net.JoinHostPort(host, cmp.Or(via.Port(), "443")), &tls.Config{ServerName: host})
	}
	return d.DialContext(ctx, "tcp", net.JoinHostPort(host, cmp.Or(via.Port(), "80")))
}

func connect(conn net.Conn, user *url.Userinfo, target string) error {
	q := &http.Request{Method: http.MethodConnect, URL: &url.URL{Opaque: target}, Host: target,
		Header: http.Header{"User-Agent": {"lockstep"}}}
	if user != nil {
		password, _ := user.Password()
		credential := base64.StdEncoding.EncodeToString([]byte(user.Username() + ":" + password))
		q.Header.Set("Proxy-Authorization", "Basic "+credential)
	}
	if err := q.Write(conn); err != nil {
		return err
	}
	// The buffer swallows nothing of the target's, because in TLS the client speaks first.
	a, err := http.ReadResponse(bufio.NewReader(io.LimitReader(conn, maxProxyResponse)), q)
	switch {
	case err != nil:
		return err
	case a.StatusCode == http.StatusProxyAuthRequired || a.StatusCode == http.StatusUnauthorized:
		return fmt.Errorf("status %d; check the user and the password in the proxy URL", a.StatusCode)
	case a.StatusCode/100 != 2:
		return fmt.Errorf("%w %s with status %d; allow the host in the proxy, or add "+
			"it to NO_PROXY", errRefused, target,
			a.StatusCode)
	}
	return nil
}
