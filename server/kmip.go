package server

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/lockstep-kms/lockstep/api/kmip"
	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/config"
)

// openKMIP opens the listener for KMIP clients, if one is configured or a test has given one.
func (s *Server) openKMIP(cfg config.Node, l net.Listener) error {
	if l == nil {
		if cfg.KMIPListen == "" {
			return nil
		}
		port, err := listenKMIP(cfg.KMIPListen, s.node.canServe)
		if err != nil {
			return fmt.Errorf("kmip_listen: %w", err)
		}
		s.node.kmipPort.Store(port)
		l = port
	}
	s.closeOnShutdown("KMIP listener", func() error { return ignoreClosed(l.Close()) })
	if s.node.files.ofKMIP() == nil {
		return errors.New("kmip_listen: KMIP needs the certificate of api_tls or of kmip_tls")
	}
	s.node.useKMIPCertificate()
	s.kmip = s.node.clientListener(l, &s.node.kmipTLS)
	return nil
}

// serveKMIP serves until stop is called. The channel is closed once the requests under way are answered.
func (s *Server) serveKMIP() (stop func() <-chan struct{}) {
	ctx, cancel := context.WithCancel(context.Background())
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		if s.kmip != nil {
			kmip.Serve(ctx, s.kmip, kmip.Config{Service: s.node.service, Door: s.node.doors, Ready: s.node.canServe,
				Known: s.node.knowsKMIPClient})
		}
	}()
	return func() <-chan struct{} { cancel(); return stopped }
}

// canServe is the health's CanServeCrypto, except that it holds during stop_delay, while load balancers still send
// clients here.
func (n *node) canServe() bool {
	return !n.catalog.Sealed() && n.lease() == nil && !n.audit.Blocked()
}

func (n *node) knowsKMIPClient(state *tls.ConnectionState) bool {
	view := n.catalog.View()
	if view == nil {
		return true // A sealed node cannot tell.
	}
	_, err := n.service.Authenticator.Authenticate(view, &auth.Request{KMIP: true, TLS: state})
	return err == nil
}

// ofKMIP returns the credentials for KMIP's listener. A development node may have none.
func (f *configFiles) ofKMIP() *credentials { return cmp.Or(f.kmip.Load(), f.api.Load()) }

func (n *node) useKMIPCertificate() { n.kmipTLS.Store(n.doors.Paced(kmip.TLS(n.files.ofKMIP().cert))) }

// readKMIPCredentials reads kmip_tls. New clients are given its ca_file, which must therefore fit the certificate.
func readKMIPCredentials(files config.TLSFiles) (*credentials, error) {
	c, err := readCredentials(files)
	if err != nil {
		return nil, err
	}
	between := x509.NewCertPool()
	between.AppendCertsFromPEM([]byte(certificatesPEM(c.cert.Certificate)))
	_, err = c.cert.Leaf.Verify(x509.VerifyOptions{Roots: c.pool, Intermediates: between})
	// An expired certificate has its warning, and must not keep the node from its other work.
	if invalid, _ := errors.AsType[x509.CertificateInvalidError](err); err != nil && invalid.Reason != x509.Expired {
		return nil, fmt.Errorf("clients that trust the CA in %s would refuse the "+
			"certificate in %s: %w", files.CAFile, files.CertFile, err)
	}
	return c, nil
}

// renewKMIP applies a change in the files of kmip_tls.
func (n *node) renewKMIP(now time.Time) []warning {
	held := n.files.kmip.Load()
	if held == nil {
		return nil
	}
	next, err := readKMIPCredentials(n.cfg.KMIPTLS)
	if err == nil && next.equal(held) {
		return nil
	}
	if err == nil {
		err = next.incompleteErr
	}
	if err == nil {
		err = checkReplacement(held.cert.Leaf, next.cert.Leaf, hostOf(n.cfg.APIAddr), now)
	}
	if err != nil {
		return []warning{{text: "kmip_tls: the files have changed but cannot be used", detail: err.Error()}}
	}
	n.files.kmip.Store(next)
	n.useKMIPCertificate()
	n.log.Info("the renewed KMIP certificate was loaded", "ends", next.cert.Leaf.NotAfter)
	return nil
}

func (n *node) describeKMIP() (s kms.KMIPServer) {
	if _, port, err := net.SplitHostPort(n.cfg.KMIPListen); err == nil {
		s.Address = net.JoinHostPort(hostOf(n.cfg.APIAddr), port)
	}
	if c := n.files.ofKMIP(); c != nil {
		s.Chain = certificatesPEM(c.cert.Certificate)
	}
	if c := n.files.kmip.Load(); c != nil {
		s.CA = certificatesPEM(c.cas)
	}
	return s
}

func certificatesPEM(certificates [][]byte) string {
	var all []byte
	for _, der := range certificates {
		all = append(all, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
	}
	return string(all)
}
