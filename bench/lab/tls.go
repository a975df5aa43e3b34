package lab

import (
	"context"
	"crypto/tls"
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/lockstep-kms/lockstep/internal/testutil/launch"
	"github.com/lockstep-kms/lockstep/transport"
)

// Certificate is a server certificate of the kind that 'lockstep cert server' makes. It is valid for 127.0.0.1, and
// for the name that the manual's load balancers verify.
type Certificate struct {
	CertFile, KeyFile string
	CA                string      // in PEM
	Client            *tls.Config // trusts only the certificate's CA
}

// NewCertificate issues a certificate from a new CA, and writes its files into dir.
func NewCertificate(dir string) (Certificate, error) {
	ca, err := transport.NewCA("lockstep bench", transport.Validity{})
	if err != nil {
		return Certificate{}, err
	}
	pair, err := ca.IssueServer([]string{"127.0.0.1", "kms.example.com"}, transport.Validity{})
	if err != nil {
		return Certificate{}, err
	}
	c := Certificate{CertFile: filepath.Join(dir, "api.pem"), KeyFile: filepath.Join(dir, "api-key.pem"),
		CA: string(ca.CertPEM()), Client: &tls.Config{RootCAs: ca.Pool()}}
	return c, pair.Save(c.CertFile, c.KeyFile)
}

// HTTPClient returns a client that trusts the certificate. It has at most that many connections to a server, because
// a handshake for each waiting call would keep a busy machine from ever catching up.
func (c Certificate) HTTPClient(connections int) *http.Client {
	return &http.Client{Transport: &http.Transport{TLSClientConfig: c.Client.Clone(), ForceAttemptHTTP2: true,
		MaxConnsPerHost: connections, MaxIdleConnsPerHost: connections, IdleConnTimeout: 90 * time.Second}}
}

// RestartWithTLS stops a cluster that StartDev started, and restarts its nodes with the API on TLS. 'lockstep dev'
// itself serves only plain HTTP.
func (c *Cluster) RestartWithTLS(ctx context.Context, cert Certificate) error {
	Stop(c.devProcess)
	c.devProcess, c.hosts = nil, slices.Repeat([]Host{{Start: (*exec.Cmd).Start}}, len(c.Nodes))
	c.client.Transport = &http.Transport{TLSClientConfig: cert.Client}
	c.env["LOCKSTEP_VAULT_ADDR"] = strings.ReplaceAll(c.env["LOCKSTEP_VAULT_ADDR"], "http:", "https:")
	for i, n := range c.Nodes {
		c.Nodes[i].URL = "https://" + n.Address()
	}
	return c.startWithConfig(ctx, func(config string) string {
		return strings.Replace(config, "api_addr: http:", "api_addr: https:", 1) +
			fmt.Sprintf("api_tls: {cert_file: %q, key_file: %q}\n", cert.CertFile, cert.KeyFile)
	})
}

// StopNode stops node i cleanly, in a cluster that RestartWithTLS restarted. Restart starts it again.
func (c *Cluster) StopNode(i int) error {
	p := c.servers[slices.IndexFunc(c.servers, func(p *launch.Process) bool { return p.PID() == c.Nodes[i].PID })]
	p.Signal(syscall.SIGTERM)
	return p.WaitOrKill(time.Minute)
}
