package availability

import (
	"cmp"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/clients/cluster"
	"github.com/lockstep-kms/lockstep/integration/clients/need"
)

func TestMain(m *testing.M) { cluster.Main(m) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// fakeNode leaves every response unfinished until finish is signalled, except those to health checks.
type fakeNode struct {
	stopping, frozen atomic.Bool
	failedChecks     atomic.Int32
	passedChecks     atomic.Int32
	finish           chan struct{}
}

func (n *fakeNode) ServeHTTP(w http.ResponseWriter, q *http.Request) {
	switch {
	case q.URL.Path != "/v1/sys/health":
		w.(http.Flusher).Flush()
		select {
		case <-n.finish:
		case <-q.Context().Done():
		}
	case n.frozen.Load():
		n.failedChecks.Add(1)
		<-q.Context().Done()
	case n.stopping.Load():
		n.failedChecks.Add(1)
		w.WriteHeader(http.StatusServiceUnavailable)
	default:
		n.passedChecks.Add(1)
	}
}

// A route is a way through one of the manual's HAProxy configurations.
type route struct {
	page, section string
	method        string
	queued        bool // Every request is treated as part of a burst.
}

const nodesPage = "operations/nodes.md"

// The manual's HAProxy configurations send nothing new to a stopping node, but let its requests finish. They close
// the connections to a frozen node, except for KMIP, whose clients may never reconnect.
func TestHAProxyLeavesNodes(t *testing.T) {
	for name, r := range map[string]route{
		"rest":        {nodesPage, "lockstep-rest", "GET", false},
		"rest-quick":  {nodesPage, "lockstep-rest", "GET", true},
		"rest-slow":   {nodesPage, "lockstep-rest", "POST", true},
		"vault":       {nodesPage, "lockstep-vault", "GET", false},
		"vault-quick": {nodesPage, "lockstep-vault", "GET", true},
		"vault-slow":  {nodesPage, "lockstep-vault", "POST", true},
		"site":        {nodesPage, "lockstep-site", "GET", false},
		"kv":          {"integrations/storage.md", "lockstep-kv", "GET", false},
		"kmip":        {"integrations/kmip.md", "lockstep-kmip", "GET", false},
	} {
		for _, fault := range []string{"stopping", "frozen"} {
			t.Run(name+"/"+fault, func(t *testing.T) {
				t.Parallel()
				node := &fakeNode{finish: make(chan struct{})}
				p := proxyTo(t, r, node)
				running, err := p.start(t.Context(), request{r.method, "/", ""})
				must(t, err)
				defer running.Close()

				node.stopping.Store(fault == "stopping")
				node.frozen.Store(fault == "frozen")
				p.Await("the end of the failed checks", func() error {
					if n := node.failedChecks.Load(); n <= p.fall {
						return fmt.Errorf("%d have begun", n)
					}
					return nil
				})
				if _, err := p.start(t.Context(), request{r.method, "/", ""}); err == nil {
					t.Error("the node still gets new requests")
				}

				close(node.finish)
				_, err = io.ReadAll(running)
				if wantClosed := fault == "frozen" && name != "kmip"; (err != nil) != wantClosed {
					t.Errorf("the running request ended with error %v; want an error: %v", err, wantClosed)
				}
			})
		}
	}
}

// Calls that wait on a node hold up neither a burst of quick calls nor a later write.
func TestHAProxyPassesSlowCalls(t *testing.T) {
	for section, calls := range map[string]struct {
		slow, quick []request
		write       request
	}{
		"lockstep-rest": {
			slow: []request{{"POST", "/v1/keys", ""}, {"POST", "/v1/keys/a/disable?wait=all", ""},
				{"POST", "/v1/assume-role-with-web-identity", ""}, {"POST", "/", "TrentService.GenerateDataKeyPair"}},
			quick: []request{{"GET", "/v1/secrets/a/value", ""}, {"POST", "/v1/keys/a/encrypt", ""},
				{"POST", "/v1/decrypt", ""}, {"POST", "/", "TrentService.GenerateDataKey"}},
			write: request{"POST", "/v1/aliases", ""},
		},
		"lockstep-vault": {
			slow:  []request{{"POST", "/v1/transit/keys/a", ""}, {"PUT", "/v1/auth/kubernetes/login", ""}},
			quick: []request{{"GET", "/v1/app/data/a", ""}, {"PUT", "/v1/transit/decrypt/a", ""}},
			write: request{"PUT", "/v1/app/data/a", ""},
		},
	} {
		t.Run(section, func(t *testing.T) {
			t.Parallel()
			p := proxyTo(t, route{page: nodesPage, section: section}, http.HandlerFunc(
				func(_ http.ResponseWriter, q *http.Request) {
					if slices.Contains(calls.slow, request{q.Method, q.RequestURI, q.Header.Get("X-Amz-Target")}) {
						<-q.Context().Done()
					}
				}))

			const burst = 400 // more than a backend takes at once
			var sent, finished sync.WaitGroup
			for i := range burst {
				sent.Add(1)
				done := sync.OnceFunc(sent.Done)
				trace := &httptrace.ClientTrace{WroteRequest: func(httptrace.WroteRequestInfo) { done() }}
				go func() {
					defer done()
					p.start(httptrace.WithClientTrace(t.Context(), trace), calls.slow[i%len(calls.slow)])
				}()
			}
			sent.Wait()

			errs := make([]error, burst)
			for i := range burst {
				finished.Go(func() { errs[i] = p.do(t.Context(), calls.quick[i%len(calls.quick)], 20*time.Second) })
			}
			finished.Wait()
			must(t, cmp.Or(errs...))
			p.Await("a write", func() error { return p.do(t.Context(), calls.write, time.Second) })
		})
	}
}

// While an issuer hangs, its logins arrive in bursts, so those of other issuers go through the same queue.
func TestHAProxyPassesALoginBesideAHungIssuer(t *testing.T) {
	for section, login := range map[string]string{
		"lockstep-rest":  "/v1/assume-role-with-web-identity",
		"lockstep-vault": "/v1/auth/jwt/login",
	} {
		t.Run(section, func(t *testing.T) {
			var waiting atomic.Int32
			node := http.HandlerFunc(func(_ http.ResponseWriter, q *http.Request) {
				if q.URL.RawQuery == "hung" {
					waiting.Add(1)
					<-q.Context().Done()
				}
			})
			p := proxyTo(t, route{page: nodesPage, section: section, queued: true}, node,
				"server kms2", "server b", "/kms2", "/b", "server kms3", "server c", "/kms3", "/c")

			const logins = 600
			for range logins {
				go p.start(t.Context(), request{"POST", login + "?hung", ""})
			}
			p.Await("the logins of the hung issuer", func() error {
				if n := waiting.Load(); n < logins {
					return fmt.Errorf("%d of %d have left HAProxy's queue", n, logins)
				}
				return nil
			})
			must(t, p.do(t.Context(), request{"POST", login, ""}, 10*time.Second))
		})
	}
}

// The relay of health checks counts against the global maxconn. The files say how much room to leave it.
func TestHAProxyAtItsConnectionLimit(t *testing.T) {
	const global, room = 300, 100
	advice := fmt.Sprintf("at least %d below the global", room)

	for _, section := range []string{"lockstep-rest", "lockstep-vault"} {
		start := func(t *testing.T, node *fakeNode, oldNew ...string) (*proxy, io.Reader) {
			t.Parallel()
			oldNew = append(oldNew, "\nglobal\n", fmt.Sprintf("\nglobal\nmaxconn %d\n", global))
			p := proxyTo(t, route{page: nodesPage, section: section}, node, oldNew...)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			t.Cleanup(cancel)
			running, err := p.start(ctx, request{"GET", "/", ""})
			must(t, err)

			for range global + 10 {
				idle, err := net.Dial("tcp", strings.TrimPrefix(p.url, "http://"))
				must(t, err)
				t.Cleanup(func() { idle.Close() })
			}
			return p, running
		}

		t.Run(section+"/connected clients go on", func(t *testing.T) {
			node := &fakeNode{finish: make(chan struct{})}
			p, running := start(t, node, advice, "", "# maxconn 4000", fmt.Sprint("maxconn ", global-room))
			want := node.passedChecks.Load() + 3
			p.Await("health checks", func() error {
				if n := node.passedChecks.Load(); n < want {
					return fmt.Errorf("%d have reached the node, want %d", n, want)
				}
				return nil
			})

			close(node.finish)
			_, err := io.ReadAll(running)
			must(t, err)
			must(t, p.do(t.Context(), request{"GET", "/", ""}, 10*time.Second))
		})

		t.Run(section+"/without room the node is marked down", func(t *testing.T) {
			_, running := start(t, new(fakeNode))
			_, err := io.ReadAll(running)
			if !errors.Is(err, io.ErrUnexpectedEOF) && !errors.Is(err, syscall.ECONNRESET) {
				t.Errorf("the running request ended with %v, want a closed connection", err)
			}
		})
	}
}

// proxy is a running HAProxy.
type proxy struct {
	*cluster.Manual
	url    string
	client *http.Client
	fall   int32 // how many checks in a row must fail
}

type request struct{ method, path, awsTarget string }

// proxyTo runs a section of the manual, with the replacements in oldNew. The servers kms2 to kms6 are left out, and
// node stands in for all others.
func proxyTo(t *testing.T, r route, node http.Handler, oldNew ...string) *proxy {
	var checked sync.Map // by the server's name
	server := startTLS(t, http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		checked.Store(q.Header.Get("X-Node"), true)
		node.ServeHTTP(w, q)
	}))
	manual := new(cluster.Cluster).Manual(t, r.page)
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	names := append(oldNew, "/etc/lockstep/ca.pem", manual.Write("ca.pem", string(ca)))
	if r.queued {
		names = append(names, "if !burst", "if FALSE")
	}

	addr := cluster.SpareAddress(t)
	config := manual.Block(r.section, names...)
	for pattern, text := range map[string]string{
		`bind (:|127\.0\.0\.1:8400).*`:        "bind " + addr,
		`127\.0\.0\.1:8[13]99`:                cluster.SpareAddress(t), // the relay of health checks
		`server kms[2-6] .*`:                  "",
		`kms\d\.example\.com:\d+( port \d+)?`: server.Listener.Addr().String(),
	} {
		config = regexp.MustCompile(pattern).ReplaceAllString(config, text)
	}
	manual.Start(nil, need.Program(t, "haproxy"), "-db", "-f", manual.Write("haproxy.cfg", config))

	fall, err := strconv.Atoi(regexp.MustCompile(` fall (\d+)`).FindStringSubmatch(config)[1])
	must(t, err)
	p := &proxy{manual, "http://" + addr, server.Client(), int32(fall)}
	if strings.Contains(config, "mode tcp") {
		p.url = "https://" + addr
	}
	p.Await("HAProxy", func() error { return p.do(t.Context(), request{"GET", "/v1/sys/health", ""}, time.Second) })

	// The first health check of each node needs a handshake, which must not wait behind those of a burst.
	for _, relayed := range regexp.MustCompile(`server (\w+) .* track `).FindAllStringSubmatch(config, -1) {
		p.Await("the first health check", func() error {
			if _, ok := checked.Load(relayed[1]); !ok {
				return fmt.Errorf("%s has had none", relayed[1])
			}
			return nil
		})
	}
	return p
}

// startTLS serves with an ECDSA key, as nodes do. With httptest's RSA key, a burst's handshakes starve health checks.
func startTLS(t *testing.T, node http.Handler) *httptest.Server {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(t, err)
	names := &x509.Certificate{Subject: pkix.Name{CommonName: "node"}, DNSNames: []string{"kms.example.com"},
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, NotAfter: time.Now().Add(time.Hour)}
	cert, err := x509.CreateCertificate(rand.Reader, names, names, key.Public(), key)
	must(t, err)

	server := httptest.NewUnstartedServer(node)
	server.TLS = &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{cert}, PrivateKey: key}}}
	server.StartTLS()
	t.Cleanup(server.Close)
	return server
}

// start sends a request, and returns the body of its response if the status is 200.
func (p *proxy) start(ctx context.Context, r request) (io.ReadCloser, error) {
	q, err := http.NewRequestWithContext(ctx, r.method, p.url+r.path, nil)
	if err != nil {
		return nil, err
	}
	q.Host = "balancer.test" // The node's certificate lacks this name, so HAProxy must not verify it.
	q.Header.Set("X-Amz-Target", r.awsTarget)

	response, err := p.client.Do(q)
	if err != nil {
		return nil, err
	}
	if response.StatusCode != http.StatusOK {
		response.Body.Close()
		return nil, fmt.Errorf("%s %s: status %s", r.method, r.path, response.Status)
	}
	return response.Body, nil
}

// do makes a request that must succeed within the given time.
func (p *proxy) do(ctx context.Context, r request, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	body, err := p.start(ctx, r)
	if err != nil {
		return err
	}
	return body.Close()
}
