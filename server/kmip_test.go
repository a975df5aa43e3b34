package server

import (
	"context"
	"crypto/tls"
	"io"
	"log/slog"
	"regexp"
	"sync"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/api/kmip"
	"github.com/lockstep-kms/lockstep/api/kmip/ttlv"
	"github.com/lockstep-kms/lockstep/server/config"
	"github.com/lockstep-kms/lockstep/transport"
)

func TestKMIPCertificateIsRenewed(t *testing.T) {
	for _, own := range []bool{false, true} {
		ca, cfg := nodeFiles(t)
		files := cfg.APITLS
		if own {
			files = config.TLSFiles{CAFile: cfg.PeerTLS.CAFile, CertFile: files.CertFile + "2",
				KeyFile: files.KeyFile + "2"}
			cfg.KMIPTLS = files
			issueServer(t, ca, files, "127.0.0.1", transport.Validity{})
		}
		read, err := readFiles(cfg)
		if err != nil {
			t.Fatal(err)
		}
		n := &node{cfg: cfg, files: read, log: slog.New(slog.DiscardHandler)}
		n.useKMIPCertificate()
		isTaken := func(ca *transport.CA, to config.TLSFiles, host string) bool {
			before := n.kmipTLS.Load().Certificates[0]
			issueServer(t, ca, to, host, transport.Validity{})
			n.reloadTLSFiles(t.Context(), time.Now())
			return !sameChain(before, n.kmipTLS.Load().Certificates[0])
		}
		if isTaken(ca, files, "other.example") || !isTaken(ca, files, "127.0.0.1") {
			t.Errorf("with kmip_tls %t: only a certificate for the same name must be taken", own)
		}
		stranger, _ := nodeFiles(t)
		if own && (isTaken(ca, cfg.APITLS, "127.0.0.1") || isTaken(stranger, files, "127.0.0.1")) {
			t.Error("kmip_tls was replaced by the API's certificate, or by one that its ca_file does not cover")
		}
		if got := n.describeKMIP().CA; (got == string(ca.CertPEM())) != own {
			t.Errorf("with kmip_tls %t, clients get the CA %q", own, got)
		}
	}
}

// askKMIP sends a Get, and returns the request ID in the message of its failure.
func askKMIP(t *testing.T, d *door.Door, svc failing) string {
	_, cfg := nodeFiles(t)
	cfg.APITLS.CAFile = cfg.PeerTLS.CAFile
	files, err := readCredentials(cfg.APITLS)
	if err != nil {
		t.Fatal(err)
	}
	l, err := tls.Listen("tcp", "127.0.0.1:0", kmip.TLS(files.cert))
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	var served sync.WaitGroup
	defer served.Wait()
	defer stop()
	served.Go(func() {
		kmip.Serve(ctx, l, kmip.Config{Service: svc, Door: d, Ready: func() bool { return true },
			Known: func(*tls.ConnectionState) bool { return true }})
	})
	client := &tls.Config{RootCAs: files.pool, Certificates: []tls.Certificate{files.cert}}
	conn, err := tls.Dial("tcp", l.Addr().String(), client)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	version := ttlv.ProtocolVersion.Of(ttlv.ProtocolVersionMajor.Int(1), ttlv.ProtocolVersionMinor.Int(2))
	conn.Write(ttlv.RequestMessage.Of(ttlv.RequestHeader.Of(version, ttlv.BatchCount.Int(1)),
		ttlv.BatchItem.Of(ttlv.Operation.Enum(0x0A), ttlv.RequestPayload.Of(ttlv.UniqueIdentifier.Text("a")))).Encode())
	conn.CloseWrite()
	response, _ := io.ReadAll(conn)
	return string(regexp.MustCompile(`[0-9a-f-]{36}`).Find(response))
}
