package server

import (
	"log/slog"
	"testing"
	"time"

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
