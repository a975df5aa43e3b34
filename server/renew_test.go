package server

import (
	"bufio"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/server/config"
	"github.com/lockstep-kms/lockstep/server/logs"
	"github.com/lockstep-kms/lockstep/transport"
)

// A renewed certificate that is broken, or that existing clients would reject, is not used. The old certificate stays
// in use.
func TestRefusedRenewals(t *testing.T) {
	for what, test := range map[string]struct {
		change func(ca *transport.CA, cfg config.Node)
		says   string
	}{
		"another key": {func(_ *transport.CA, cfg config.Node) {
			copyFile(t, cfg.PeerTLS.KeyFile, cfg.APITLS.KeyFile)
		}, "api_tls: the files have changed but cannot be used: certificate"},
		"expired": {func(ca *transport.CA, cfg config.Node) { issueServer(t, ca, cfg.APITLS, "127.0.0.1", past) },
			"expired"},
		"of tomorrow": {func(ca *transport.CA, cfg config.Node) {
			issueServer(t, ca, cfg.APITLS, "127.0.0.1", tomorrow)
		}, "not valid before"},
		"another host": {func(ca *transport.CA, cfg config.Node) {
			issueServer(t, ca, cfg.APITLS, "elsewhere.example", transport.Validity{})
		}, "the previous certificate (127.0.0.1)"},
		"half a file": {func(_ *transport.CA, cfg config.Node) { cutFile(t, cfg.APITLS.CertFile) }, "api_tls: "},
		"half a chain": {func(ca *transport.CA, cfg config.Node) { halfChain(t, ca, cfg.APITLS) },
			"incomplete PEM block"},
		"no file": {func(_ *transport.CA, cfg config.Node) { os.Remove(cfg.APITLS.KeyFile) }, "no such file"},
	} {
		t.Run(what, func(t *testing.T) {
			ca, cfg := nodeFiles(t)
			files, err := readFiles(cfg)
			if err != nil {
				t.Fatal(err)
			}
			n := &node{cfg: cfg, files: files, log: slog.New(slog.NewTextHandler(io.Discard, nil))}
			api := files.api.Load()
			test.change(ca, cfg)
			var said []string
			if err := n.renewAPI(time.Now()); err != nil {
				said = append(said, apiTLSWarning(err).line())
			}
			if len(said) != 1 || !strings.Contains(said[0], test.says) || files.api.Load() != api {
				t.Errorf("%q, want %q", said, test.says)
			}
		})
	}
}

// A node that reads a certificate while it is overwritten keeps the old one, and later loads the new one.
func TestHalfOverwrittenCertificate(t *testing.T) {
	ca, cfg := nodeFiles(t)
	files, err := readFiles(cfg)
	if err != nil {
		t.Fatal(err)
	}
	n := &node{cfg: cfg, files: files, log: slog.New(slog.DiscardHandler)}
	old, renewed := files.api.Load().cert.Leaf, ca.Cert
	for renewed.IsCA || len(renewed.Raw) != len(old.Raw) { // With equal lengths, most mixtures can be parsed.
		if renewed, err = ca.Renew(old, transport.Validity{}); err != nil {
			t.Fatal(err)
		}
	}
	content := transport.CertPEM(old)
	for i, b := range transport.CertPEM(renewed) {
		if content[i] == b {
			continue
		}
		if !files.api.Load().cert.Leaf.Equal(old) {
			t.Fatalf("a certificate was loaded after %d bytes", i)
		}
		content[i] = b
		writeFile(t, cfg.APITLS.CertFile, content)
		err = n.renewAPI(time.Now())
	}
	if err != nil || !files.api.Load().cert.Leaf.Equal(renewed) {
		t.Errorf("the whole certificate was not loaded: %v", err)
	}
	otherAlgorithm, otherIssuer := *renewed, *renewed
	otherAlgorithm.SignatureAlgorithm = x509.UnknownSignatureAlgorithm
	otherIssuer.RawIssuer, otherIssuer.Signature = []byte("a CA with the same key ID"), nil
	cas := [][]byte{ca.Cert.Raw}
	if hasBadSignature(old, &otherAlgorithm, cas) || hasBadSignature(old, &otherIssuer, cas) ||
		hasBadSignature(old, renewed, nil) {
		t.Error("a signature that the node cannot check was refused")
	}
}

// A renewed peer certificate that other nodes or its own CA would reject is refused before it is announced.
func TestRefusedPeerRenewals(t *testing.T) {
	foreign, err := transport.NewCA("foreign", transport.Validity{})
	if err != nil {
		t.Fatal(err)
	}
	for what, test := range map[string]struct {
		change func(ca *transport.CA, f config.TLSFiles)
		says   string
	}{
		"nothing": {func(*transport.CA, config.TLSFiles) {}, ""},
		"another key": {func(ca *transport.CA, f config.TLSFiles) {
			writeFile(t, f.KeyFile, issued(t, ca).KeyPEM)
		}, "private key does not match"},
		"expired": {func(ca *transport.CA, f config.TLSFiles) { issueNode(t, ca, f, "node-0", past) },
			"expired"},
		"of tomorrow": {func(ca *transport.CA, f config.TLSFiles) {
			issueNode(t, ca, f, "node-0", tomorrow)
		}, "not yet valid"},
		"another node's": {func(ca *transport.CA, f config.TLSFiles) {
			issueNode(t, ca, f, "node-1", transport.Validity{})
		}, `names node "node-1"`},
		"another CA's": {func(_ *transport.CA, f config.TLSFiles) {
			issueNode(t, foreign, f, "node-0", transport.Validity{})
		}, "unknown authority"},
		"a CA that is not its own": {func(_ *transport.CA, f config.TLSFiles) {
			writeFile(t, f.CAFile, foreign.CertPEM())
		}, "unknown authority"},
		"half a file": {func(_ *transport.CA, f config.TLSFiles) { cutFile(t, f.CertFile) }, "peer_tls: "},
		"half a CA": {func(ca *transport.CA, f config.TLSFiles) {
			writeFile(t, f.CAFile, append(ca.CertPEM(), foreign.CertPEM()[:300]...))
		},
			"incomplete PEM block"},
	} {
		t.Run(what, func(t *testing.T) {
			ca, cfg := nodeFiles(t)
			files, err := readFiles(cfg)
			if err != nil {
				t.Fatal(err)
			}
			n := &node{cfg: cfg, files: files} // There are no other nodes to ask.
			peer := files.peer.Load()
			test.change(ca, cfg.PeerTLS)
			notes := n.renewPeer(t.Context())
			if said := len(notes) > 0; said != (test.says != "") || said && !strings.Contains(notes[0].line(), test.says) || files.peer.Load() != peer {
				t.Errorf("%+v, want %q", notes, test.says)
			}
		})
	}
}

func issued(t *testing.T, ca *transport.CA) *transport.Pair {
	t.Helper()
	pair, err := ca.IssueNode("node-0", nil, transport.Validity{})
	if err != nil {
		t.Fatal(err)
	}
	return pair
}

var tomorrow = transport.Validity{From: time.Now().Add(24 * time.Hour)}

func copyFile(t *testing.T, from, to string) {
	t.Helper()
	text, err := os.ReadFile(from)
	if err != nil {
		t.Fatal(err)
	}
	writeFile(t, to, text)
}

func cutFile(t *testing.T, path string) {
	t.Helper()
	info, err := os.Stat(path)
	if err == nil {
		err = os.Truncate(path, info.Size()/2)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// halfChain writes a renewed API certificate whose file is truncated in the middle of the CA's certificate.
func halfChain(t *testing.T, ca *transport.CA, to config.TLSFiles) {
	t.Helper()
	pair, err := ca.IssueServer([]string{"127.0.0.1"}, transport.Validity{})
	if err != nil {
		t.Fatal(err)
	}
	pair.CertPEM = append(pair.CertPEM, ca.CertPEM()[:300]...)
	replacePair(t, pair, to)
}

// A syslog collector sees a renewed certificate at the next connection.
func TestRenewedForCollector(t *testing.T) {
	ca, cfg := nodeFiles(t)
	issueNode(t, ca, cfg.PeerTLS, "node-0", transport.Validity{})
	own, err := ca.IssueServer([]string{"127.0.0.1"}, transport.Validity{})
	if err != nil {
		t.Fatal(err)
	}
	cert, err := own.TLS()
	if err != nil {
		t.Fatal(err)
	}
	listener, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{cert}, ClientAuth: tls.RequireAnyClientCert})
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	shown := make(chan [32]byte)
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			if conn := conn.(*tls.Conn); conn.Handshake() == nil {
				select {
				case shown <- sha256.Sum256(conn.ConnectionState().PeerCertificates[0].RawSubjectPublicKeyInfo):
				case <-t.Context().Done():
				}
			}
			conn.Close()
		}
	}()
	f := cfg.PeerTLS
	cfg.Audit.Sinks = []string{"syslog+tls://" + listener.Addr().String() + "?ca_file=" + f.CAFile + "&cert_file=" + f.CertFile + "&key_file=" + f.KeyFile}
	s := &Server{node: &node{cfg: cfg}, logs: logs.New(config.Log{Level: "error"}, "n", nil, io.Discard)}
	s.node.metrics = s.node.newMetrics(func() uint64 { return 0 })
	log, err := s.openAudit(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer s.close()
	// next returns the client key of the next connection. It appends records, because the sink connects only to write.
	next := func() [32]byte {
		for until := time.Now().Add(20 * time.Second); time.Now().Before(until); {
			if err := log.Append(&audit.Record{Time: time.Now(), Name: "Encrypt"}); err != nil {
				t.Fatal(err)
			}
			select {
			case key := <-shown:
				return key
			case <-time.After(10 * time.Millisecond):
			}
		}
		t.Fatal("the collector is not connected to")
		return [32]byte{}
	}
	first := next()
	issueNode(t, ca, f, "node-0", transport.Validity{From: time.Now().Add(time.Hour)})
	for range 3 {
		if next() != first {
			t.Fatal("the collector sees a certificate that is not valid yet")
		}
	}

	issueNode(t, ca, f, "node-0", transport.Validity{})
	renewed, err := readCredentials(f)
	if err != nil {
		t.Fatal(err)
	}
	for range 3 { // A connection with the old certificate may have been in progress.
		if next() == keyHash(renewed.cert) {
			return
		}
	}
	t.Errorf("the collector still sees the first key %x", first)
}

// New connections to the API get the renewed certificate, and open connections keep working.
func TestRenewedAPI(t *testing.T) {
	ca, cfg := nodeFiles(t)
	files, err := readFiles(cfg)
	if err != nil {
		t.Fatal(err)
	}
	n := &node{cfg: cfg, files: files, log: slog.New(slog.NewTextHandler(io.Discard, nil))}
	n.doors = door.New(door.Config{})
	n.useAPICertificate(files.api.Load())
	inner, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := n.doors.Server(http.NotFoundHandler())
	defer server.Close()
	go server.Serve(renewableListener{inner, &n.apiTLS})
	tickets := tls.NewLRUClientSessionCache(0)
	connect := func() *tls.Conn {
		conn, err := tls.Dial("tcp", inner.Addr().String(), &tls.Config{RootCAs: ca.Pool(), ClientSessionCache: tickets})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		return conn
	}
	ask := func(conn *tls.Conn) {
		t.Helper()
		if _, err := io.WriteString(conn, "GET / HTTP/1.1\r\nHost: a\r\n\r\n"); err != nil {
			t.Fatal(err)
		}
		answer, err := http.ReadResponse(bufio.NewReader(conn), nil)
		if err != nil {
			t.Fatal(err)
		}
		io.Copy(io.Discard, answer.Body)
		answer.Body.Close()
	}
	first := connect()
	ask(first) // This also obtains a TLS session ticket.
	issueServer(t, ca, cfg.APITLS, "127.0.0.1", transport.Validity{})
	if err := n.renewAPI(time.Now()); err != nil {
		t.Fatal(err)
	}
	second := connect()
	ask(second)
	ask(first)
	shown := second.ConnectionState().PeerCertificates[0]
	if shown.Equal(first.ConnectionState().PeerCertificates[0]) || !shown.Equal(files.api.Load().cert.Leaf) {
		t.Error("the new connection got the old certificate")
	}
}
