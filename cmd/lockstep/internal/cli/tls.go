package cli

import (
	"crypto/tls"
	"os"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/transport"
)

// tlsSettings is what a command has read from its TLS files.
type tlsSettings struct {
	config            *tls.Config
	certFile, keyFile string
	certificate       func() *tls.Certificate // nil without a client certificate
}

// loadTLS reads the CA file anew, unless a file is a pipe that an earlier connection has emptied. A client certificate
// is read once, and then again when it is renewed.
func (s *stored) loadTLS(caFile, certFile, keyFile string) (_ *tlsSettings, err error) {
	last := s.lastTLS.Load()
	for _, file := range []string{caFile, certFile, keyFile} {
		if info, err := os.Stat(file); last != nil && err == nil && !info.Mode().IsRegular() {
			return last, nil
		}
	}

	t := &tlsSettings{config: &tls.Config{MinVersion: tls.VersionTLS12}, certFile: certFile, keyFile: keyFile}
	if caFile != "" {
		if t.config.RootCAs, err = transport.LoadPool(caFile); err != nil {
			return nil, err
		}
	}

	switch {
	case (certFile == "") != (keyFile == ""):
		return nil, UsageErrorf("a client certificate and its key must be specified together")
	case certFile == "":
		return t, nil
	case last != nil && last.certFile == certFile && last.keyFile == keyFile:
		t.certificate = last.certificate
	default:
		pair, err := transport.LoadPair(certFile, keyFile)
		if err != nil {
			return nil, err
		}
		t.certificate = client.RenewedCertificate(pair, certFile, keyFile)
	}

	t.config.Certificates = []tls.Certificate{*t.certificate()}
	return t, nil
}
