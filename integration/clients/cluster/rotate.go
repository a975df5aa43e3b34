package cluster

import (
	"bytes"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
)

// roundRobin returns the nodes' hosts in turn.
type roundRobin struct {
	hosts []string
	next  atomic.Uint64
}

func newRoundRobin(urls []string) *roundRobin {
	r := &roundRobin{}
	for _, u := range urls {
		_, host, _ := strings.Cut(u, "://")
		r.hosts = append(r.hosts, host)
	}
	return r
}

func (r *roundRobin) host() string { return r.hosts[int(r.next.Add(1))%len(r.hosts)] }

// roundRobinTransport sends each request to the next node. Like a load balancer, it tries another node only if it
// cannot connect, because only then is it certain that the first node did not receive the request.
type roundRobinTransport struct {
	*roundRobin
	http.RoundTripper
}

func (t *roundRobinTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	var body []byte
	if r.Body != nil {
		var err error
		if body, err = io.ReadAll(r.Body); err != nil {
			return nil, err
		}
		r.Body.Close()
	}
	for tries := 1; ; tries++ {
		out := r.Clone(r.Context())
		out.URL.Host = t.host()
		if body != nil {
			out.Body = io.NopCloser(bytes.NewReader(body))
		}
		resp, err := t.RoundTripper.RoundTrip(out)
		if op := (*net.OpError)(nil); errors.As(err, &op) && op.Op == "dial" && tries < len(t.hosts) {
			continue
		}
		return resp, err
	}
}

// startHTTPProxy starts a round-robin proxy on loopback. It forwards Host, path, headers and body unchanged, because
// they are signed.
func startHTTPProxy(nodes []string) (addr string, stop func(), err error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", nil, err
	}
	transport := &http.Transport{DisableCompression: true, MaxIdleConnsPerHost: 64}
	s := &http.Server{Handler: &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(&url.URL{Scheme: "http"})
			r.Out.URL.Path, r.Out.URL.RawPath, r.Out.URL.RawQuery = r.In.URL.Path, r.In.URL.RawPath, r.In.URL.RawQuery
			r.Out.Host = r.In.Host
		},
		Transport: &roundRobinTransport{newRoundRobin(nodes), transport},
	}}
	go s.Serve(l)
	return l.Addr().String(), func() { s.Close(); transport.CloseIdleConnections() }, nil
}

// startTCPProxy starts a proxy on loopback that forwards each connection to the next node.
func startTCPProxy(nodes []string) (addr string, stop func(), err error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", nil, err
	}
	hosts := newRoundRobin(nodes)
	go func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			go proxyConn(client, hosts)
		}
	}()
	return l.Addr().String(), func() { l.Close() }, nil
}

// proxyConn connects client to the next reachable node, and copies bytes both ways until one side closes.
func proxyConn(client net.Conn, hosts *roundRobin) {
	defer client.Close()
	for range hosts.hosts {
		node, err := net.Dial("tcp", hosts.host())
		if err != nil {
			continue
		}
		defer node.Close()
		done := make(chan struct{}, 2)
		go func() { io.Copy(node, client); done <- struct{}{} }()
		go func() { io.Copy(client, node); done <- struct{}{} }()
		<-done
		return
	}
}
