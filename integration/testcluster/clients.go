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

// Client returns a client of this node alone, which repeats nothing.
func (n *Node) Client() *client.Client {
	return n.c.NewClient(n.c.AccessKeyID, n.c.SecretAccessKey, n)
}

// Client returns a client of all nodes, as users have it.
func (c *Cluster) Client() *client.Client { return c.ClientOf(c.Nodes...) }

// ClientOf is Client of some nodes.
func (c *Cluster) ClientOf(nodes ...*Node) *client.Client {
	var addrs []string
	for _, n := range nodes {
		addrs = append(addrs, n.APIAddr)
	}
	cl, err := client.New(client.Config{Addrs: addrs, AccessKeyID: c.AccessKeyID, SecretAccessKey: c.SecretAccessKey, HTTP: shortIdle(c.ClientTLS())})
	must(c.TB, err)
	return cl
}

// NewClient returns a client of one node with an access key of its own.
func (c *Cluster) NewClient(id, key string, n *Node) *client.Client {
	return n.ClientWith(client.Config{AccessKeyID: id, SecretAccessKey: key})
}

// ClientWith returns a client of this node alone, which repeats nothing, with another identity. Unless the configuration
// has a TLS of its own, it trusts the cluster's CA.
func (n *Node) ClientWith(cfg client.Config) *client.Client {
	cfg.Addrs, cfg.Attempts = []string{n.APIAddr}, max(cfg.Attempts, 1)
	if cfg.TLS == nil {
		cfg.TLS = n.c.ClientTLS()
	}
	if cfg.HTTP == nil {
		cfg.HTTP = shortIdle(cfg.TLS)
	}
	cl, err := client.New(cfg)
	must(n.c.TB, err)
	return cl
}

// shortIdle is for clients of which tests make one after the other while they wait for something: a node refuses connections of a source that has too
// many, and idle ones count.
func shortIdle(c *tls.Config) *http.Client {
	return &http.Client{
		Transport: &http.Transport{DialContext: (&net.Dialer{Timeout: 3 * time.Second}).DialContext, TLSClientConfig: c, TLSHandshakeTimeout: 5 * time.Second,
			MaxIdleConnsPerHost: 256, IdleConnTimeout: time.Second, ForceAttemptHTTP2: true},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// CACert is the file that a client needs to trust the nodes' certificates.
func (c *Cluster) CACert() string { return filepath.Join(c.dir, "certs", transport.CACertFile) }

// ClientTLS is what a client needs to trust the nodes' certificates.
func (c *Cluster) ClientTLS() *tls.Config { return &tls.Config{RootCAs: c.CA.Pool()} }
