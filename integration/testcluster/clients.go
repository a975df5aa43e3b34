package testcluster

import (
	"crypto/tls"
	"net"
	"net/http"
	"path/filepath"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/transport"
)

// Client returns a client for this node only, with retries disabled.
func (n *Node) Client() *client.Client {
	return n.c.NewClient(n.c.AccessKeyID, n.c.SecretAccessKey, n)
}

// Client returns a client for all nodes, configured as a user's client would be.
func (c *Cluster) Client() *client.Client { return c.ClientOf(c.Nodes...) }

// ClientOf is like Client, for the given nodes.
func (c *Cluster) ClientOf(nodes ...*Node) *client.Client {
	var addrs []string
	for _, n := range nodes {
		addrs = append(addrs, n.APIAddr)
	}
	cl, err := client.New(client.Config{Addrs: addrs, AccessKeyID: c.AccessKeyID, SecretAccessKey: c.SecretAccessKey,
		HTTP: shortIdleClient(c.ClientTLS())})
	must(c.TB, err)
	return cl
}

// NewClient returns a client for one node that uses the given access key.
func (c *Cluster) NewClient(id, key string, n *Node) *client.Client {
	return n.ClientWith(client.Config{AccessKeyID: id, SecretAccessKey: key})
}

// ClientWith returns a client for this node only, with the identity in cfg and by default without retries. Unless cfg
// has its own TLS configuration, the client trusts the cluster's CA.
func (n *Node) ClientWith(cfg client.Config) *client.Client {
	cfg.Addrs, cfg.Attempts = []string{n.APIAddr}, max(cfg.Attempts, 1)
	if cfg.TLS == nil {
		cfg.TLS = n.c.ClientTLS()
	}
	if cfg.HTTP == nil {
		cfg.HTTP = shortIdleClient(cfg.TLS)
	}
	cl, err := client.New(cfg)
	must(n.c.TB, err)
	return cl
}

// shortIdleClient returns an HTTP client that closes idle connections quickly. Tests create many clients while they
// poll, and idle connections count towards a node's limit per source.
func shortIdleClient(c *tls.Config) *http.Client {
	return &http.Client{
		Transport: &http.Transport{DialContext: (&net.Dialer{Timeout: 3 * time.Second}).DialContext, TLSClientConfig: c, TLSHandshakeTimeout: 5 * time.Second,
			MaxIdleConnsPerHost: 256, IdleConnTimeout: time.Second, ForceAttemptHTTP2: true},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// CACert returns the path of the CA certificate that clients need to trust the nodes.
func (c *Cluster) CACert() string { return filepath.Join(c.dir, "certs", transport.CACertFile) }

// ClientTLS returns a TLS configuration that trusts the nodes' certificates.
func (c *Cluster) ClientTLS() *tls.Config { return &tls.Config{RootCAs: c.CA.Pool()} }
