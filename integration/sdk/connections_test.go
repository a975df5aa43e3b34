package sdk

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/internal/testutil/wait"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/transport"
)

// With this variable, a driver resolves lookedUpHost to the loopback address in that many milliseconds. With 0, the
// lookup never ends.
const slowLookups = "SLOW_LOOKUP_MS"

// lookedUpHost needs a lookup, and may be used without TLS.
const lookedUpHost = "host.docker.internal"

var accessKey = []string{"LOCKSTEP_ACCESS_KEY_ID=id", "LOCKSTEP_SECRET_ACCESS_KEY=s"}

// startTLS starts a mock node, and returns the variables for it.
func startTLS(t *testing.T, s *httptest.Server) []string {
	s.TLS = &tls.Config{ClientAuth: tls.RequestClientCert}
	s.StartTLS()
	t.Cleanup(s.Close)

	ca := filepath.Join(t.TempDir(), "ca.pem")
	check(t, os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw}), 0o600))
	return []string{"LOCKSTEP_ADDR=" + s.URL, "LOCKSTEP_CACERT=" + ca}
}

func TestSpread(t *testing.T) {
	t.Parallel()
	seal := to("Seal", "", map[string]any{})
	sealed := refusal(503, kms.CodeSealed, "")
	inEach(t, languages, func(t *testing.T, language string) {
		s := newScript(t, 3)
		firsts := map[int]bool{}
		for tries := 0; len(firsts) < 2; tries++ {
			d := s.withAccessKey(t, language, "LOCKSTEP_SPREAD=2")
			_, before := s.play(d, encrypt())
			_, aboutNode := s.play(d, seal)
			_, got := s.play(d, encrypt(), sealed, sealed)
			if aboutNode[0].node != 0 || got[0].node != before[0].node || got[2].node != 2 || tries == 40 {
				t.Fatalf("client %d: got %v, %v and %v; want its own order of the first two nodes, except for Seal",
					tries, before, aboutNode, got)
			}
			firsts[got[0].node] = true
		}
	})
}

// gatekeeper is a listener that holds and then closes connections while hold is set.
type gatekeeper struct {
	net.Listener
	hold, held atomic.Int64
}

func (g *gatekeeper) Accept() (net.Conn, error) {
	for {
		conn, err := g.Listener.Accept()
		hold := time.Duration(g.hold.Load())
		if err != nil || hold == 0 {
			return conn, err
		}
		g.held.Add(1)
		time.AfterFunc(hold, func() { conn.Close() })
	}
}

func TestSilentNodeGetsOneHandshakeAtATime(t *testing.T) {
	t.Parallel()
	const threads = 16
	seals := slices.Repeat([]order{to("Seal", "", map[string]any{})}, threads) // Seal is not retried for long.
	inEach(t, languages, func(t *testing.T, language string) {
		var arrived atomic.Int32
		all := make(chan struct{})
		node := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
			if arrived.Add(1) == threads {
				close(all)
			}
			select {
			case <-all:
				fmt.Fprint(w, "{}")
			case <-time.After(10 * time.Second):
				w.WriteHeader(http.StatusBadRequest)
			}
		}))
		g := &gatekeeper{Listener: node.Listener}
		g.hold.Store(int64(700 * time.Millisecond))
		node.Listener = g
		d := startDriver(t, language, append(startTLS(t, node), accessKey...)...)

		d.callAll(seals[0])
		g.held.Store(0)
		d.callAll(seals...)
		if got := g.held.Load(); got > threads/4 {
			t.Errorf("%d calls began %d handshakes with a silent node", threads, got)
		}

		g.hold.Store(0)
		d.want("", seals...) // Each needs its own connection.
	})
}

func TestSlowLookupsOnlyDelay(t *testing.T) {
	t.Parallel()
	inEach(t, languages, func(t *testing.T, language string) {
		addr := strings.Replace(newScript(t, 1).addr, "127.0.0.1", lookedUpHost, 1)
		d := startDriver(t, language, append([]string{addr, slowLookups + "=3500"}, accessKey...)...)
		d.want("", append(slices.Repeat([]order{encrypt()}, 10), to("Seal", "", map[string]any{}))...)
	})
}

// Python cannot limit a lookup.
func TestHungLookupDoesNotDelayTheNextNode(t *testing.T) {
	t.Parallel()
	inEach(t, []string{"go", "javascript"}, func(t *testing.T, language string) {
		addr := strings.Replace(newScript(t, 2).addr, "127.0.0.1", lookedUpHost, 1)
		d := startDriver(t, language, append([]string{addr, slowLookups + "=0"}, accessKey...)...)
		began := time.Now()
		d.want("", encrypt())
		if took := time.Since(began); took > 9*time.Second {
			t.Errorf("the call took %s", took)
		}
	})
}

func TestRenewedClientCertificate(t *testing.T) {
	t.Parallel()
	ca, err := transport.NewCA("clients", transport.Validity{})
	check(t, err)
	issue := func(name string) *transport.Pair {
		pair, err := ca.IssueServer([]string{name}, transport.Validity{})
		check(t, err)
		return pair
	}
	old, renewed := issue("old"), issue("renewed")
	public, private, err := ed25519.GenerateKey(nil)
	check(t, err)
	template := &x509.Certificate{DNSNames: []string{"other"}}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	check(t, err)
	otherType := transport.CertPEM(&x509.Certificate{Raw: der})

	inEach(t, languages, func(t *testing.T, language string) {
		var shown atomic.Value
		env := startTLS(t, httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
			shown.Store(q.TLS.PeerCertificates[0].DNSNames[0])
			fmt.Fprint(w, "{}")
		})))
		cert, key := filepath.Join(t.TempDir(), "cert.pem"), filepath.Join(t.TempDir(), "key.pem")
		write := func(file string, content []byte) {
			check(t, os.WriteFile(file+".new", content, 0o600))
			check(t, os.Rename(file+".new", file))
		}
		write(cert, old.CertPEM)
		write(key, old.KeyPEM)
		caFile := strings.TrimPrefix(env[1], "LOCKSTEP_CACERT=")
		trusted, err := os.ReadFile(caFile)
		check(t, err)
		write(caFile, append(trusted, old.CertPEM...)) // A certificate that is no CA may be trusted too.
		d := startDriver(t, language, append(env, "LOCKSTEP_CLIENT_CERT="+cert, "LOCKSTEP_CLIENT_KEY="+key)...)
		shows := func(want string) error {
			d.want("", encrypt())
			if shown.Load() != want {
				return fmt.Errorf("the client shows the %s certificate, want the %s one", shown.Load(), want)
			}
			return nil
		}
		keeps := func(when string) { // Clients look at the files once a second.
			for end := time.Now().Add(1200 * time.Millisecond); time.Now().Before(end); {
				if err := shows("old"); err != nil {
					t.Fatalf("%s: %v", when, err)
				}
				<-time.After(50 * time.Millisecond)
			}
		}

		check(t, shows("old"))
		write(cert, otherType)
		keeps("with a certificate for another type of key")
		check(t, os.Remove(caFile)) // It is read only once.
		write(cert, renewed.CertPEM)
		keeps("with the old key")
		write(cert, slices.Concat(renewed.CertPEM, ca.CertPEM()[:200]))
		write(key, renewed.KeyPEM)
		keeps("with half a chain")
		check(t, os.Remove(key))
		write(cert, renewed.CertPEM)
		keeps("without a key")
		if os.Chown(cert, os.Getuid()+1, -1) == nil { // Only root can.
			write(key, renewed.KeyPEM)
			keeps("with another owner")
		}

		write(cert, renewed.CertPEM)
		write(key, renewed.KeyPEM)
		wait.For(t, 10*time.Second, "the renewal", func() error { return shows("renewed") })
	})
}

func TestClientSwitchesOnlyToAValidCertificate(t *testing.T) {
	t.Parallel()
	ca, err := transport.NewCA("clients", transport.Validity{})
	check(t, err)

	inEach(t, languages, func(t *testing.T, language string) {
		var shown atomic.Pointer[x509.Certificate]
		env := startTLS(t, httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
			shown.Store(q.TLS.PeerCertificates[0])
			fmt.Fprint(w, "{}")
		})))
		file := filepath.Join(t.TempDir(), "both.pem")
		issue := func(name string, v transport.Validity) {
			pair, err := ca.IssueServer([]string{name}, v)
			check(t, err)
			check(t, os.WriteFile(file, slices.Concat(pair.KeyPEM, pair.CertPEM, ca.CertPEM()), 0o600))
		}

		issue("old", transport.Validity{})
		d := startDriver(t, language, append(env, "LOCKSTEP_CLIENT_CERT="+file, "LOCKSTEP_CLIENT_KEY="+file)...)
		showsRenewed := func() error {
			d.want("", encrypt())
			c := shown.Load()
			if now := time.Now(); now.Before(c.NotBefore) || now.After(c.NotAfter) {
				t.Fatalf("at %v, the client shows a certificate for %v to %v", now, c.NotBefore, c.NotAfter)
			}
			if c.DNSNames[0] != "renewed" {
				return fmt.Errorf("the client shows the %s certificate", c.DNSNames[0])
			}
			return nil
		}
		_ = showsRenewed()

		issue("expired", transport.Validity{From: time.Now().Add(-time.Hour), For: time.Minute})
		for end := time.Now().Add(1200 * time.Millisecond); time.Now().Before(end); { // It looks once a second.
			_ = showsRenewed()
			<-time.After(50 * time.Millisecond)
		}

		// Dates from 2050 on have another encoding.
		issue("renewed", transport.Validity{From: time.Now().Add(3 * time.Second), For: 50 * 365 * 24 * time.Hour})
		wait.For(t, 20*time.Second, "the renewal", showsRenewed)
	})
}

// balance returns the URL of a TCP load balancer. It sends each new connection to the node that is current then.
func balance(t *testing.T, current *atomic.Pointer[testcluster.Node]) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	t.Cleanup(func() { l.Close() })

	relay := func(near net.Conn) {
		defer near.Close()
		u, _ := url.Parse(current.Load().APIAddr)
		if far, err := net.Dial("tcp", u.Host); err == nil {
			go func() { io.Copy(far, near); far.Close() }()
			io.Copy(near, far)
		}
	}
	go func() {
		for near, err := l.Accept(); err == nil; near, err = l.Accept() {
			go relay(near)
		}
	}()
	return "https://" + l.Addr().String()
}

func TestOneAddressOutlastsASlowBalancer(t *testing.T) {
	t.Parallel()
	inEach(t, languages, func(t *testing.T, language string) {
		s := newScript(t, 1)
		d := s.withAccessKey(t, language)
		d.want("", encrypt())

		sealed := refusal(503, kms.CodeSealed, "")
		if r, _ := s.play(d, encrypt(), sealed, refusal(503, kms.CodeNoLease, ""), sealed); r.Code != "" {
			t.Error(r.Message)
		}
	})
}

func TestOneAddressLeavesASealedNode(t *testing.T) {
	t.Parallel()
	c := startCluster(t, testcluster.Options{})
	var current atomic.Pointer[testcluster.Node]
	current.Store(c.Nodes[0])
	env := append(c.env(), "LOCKSTEP_ADDR="+balance(t, &current))

	drivers := map[string]*driver{}
	for _, language := range languages {
		drivers[language] = startDriver(t, language, env...)
		drivers[language].want("", slices.Repeat([]order{encrypt()}, 30)...) // This fills its pool of connections.
	}

	current.Store(c.Nodes[1])
	_, err := c.Nodes[0].Client().Seal(t.Context(), &kms.SealRequest{})
	check(t, err)
	var calls sync.WaitGroup
	for language, d := range drivers {
		calls.Go(func() {
			if r := d.callAll(encrypt())[0]; r.Code != "" {
				t.Errorf("%s: %s", language, r.Message)
			}
		})
	}
	calls.Wait()
}
