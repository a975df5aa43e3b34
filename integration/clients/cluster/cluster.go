// Package cluster starts a real cluster for tests of third-party clients. The cluster is three server processes of the
// lockstep binary, reached only through its command line and its doors. The package imports no product code, so
// whatever works in these tests also works for a user's client.
//
// Requests to Cluster.URL go to the nodes in turn, one request at a time, which exposes a node that lags behind an
// acknowledged change.
package cluster

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"

	"github.com/lockstep-kms/lockstep/integration/clients/launch"
	"github.com/lockstep-kms/lockstep/integration/clients/need"
)

// Options configures a cluster. Get uses the zero value.
type Options struct {
	Regions []string // served regions, starting with the default; nil means us-east-1 and eu-west-1
	TLS     bool     // serve the API over TLS, from individually configured servers as on real machines

	// Uninitialized leaves initializing and unsealing to the test. It applies only with TLS.
	Uninitialized bool
	// Config holds further lines for each node's configuration file. It applies only with TLS.
	Config string
	// TwoSites puts the three voters at site a, and adds three replicas at site b. It applies only with TLS.
	TwoSites bool
	// KMIP serves KMIP at one port of 127.0.0.1, 127.0.0.2 and so on, because some clients take several hosts but only
	// one port. It applies only with TLS.
	KMIP bool
}

// Cluster is a running cluster of three unsealed nodes, or six with Options.TwoSites.
type Cluster struct {
	Nodes []string // URL of each node
	Vault []string // URL of each node's door for Vault's clients
	KMIP  []string // host:port of each node's door for KMIP; set only with Options.KMIP
	// URL is a proxy that sends each request to the next node, over plain HTTP. With TLS, the proxy passes the traffic
	// through unchanged and picks the next node for each connection.
	URL    string
	CAFile string // PEM file of the CA that the nodes' certificates chain to; empty without TLS

	AccessKeyID     string // access key of the operator account's root, which may do everything
	SecretAccessKey string
	Region          string // the default region
	Account         string

	Shares []string // the five key shares, of which three unseal; set only with TLS

	dir   string
	nodes runner
	close []func()
}

// runner controls the nodes of a cluster.
type runner interface {
	kill(n int) error    // sends SIGKILL and returns when the process is gone
	restart(n int) error // returns when the node serves again
	stop() error
}

const account = "000000000000" // the default operator account of both 'dev' and 'server'

// shared holds the clusters that a test process shares. Each is started on first use.
var shared struct {
	sync.Mutex
	clusters map[bool]*Cluster // keyed by Options.TLS; nil if the cluster failed to start
}

// Main runs the tests of a package, and then stops the clusters that Get and GetTLS started. Call it from TestMain. It
// does not return.
func Main(m *testing.M) {
	need.CleanEnvironment()
	status := m.Run()
	launch.NeverCache() // The product and its manual are outside this module.
	shared.Lock()
	for _, c := range shared.clusters {
		if c == nil {
			continue
		}
		if err := c.stop(); err != nil {
			fmt.Fprintln(os.Stderr, "stopping the cluster:", err)
			status = max(status, 1)
		}
	}
	removeBinary()
	os.Exit(status)
}

// Get returns the cluster that the tests of this process share.
func Get(tb testing.TB) *Cluster {
	tb.Helper()
	return get(tb, Options{})
}

// GetTLS returns a second shared cluster, whose API is served over TLS.
func GetTLS(tb testing.TB) *Cluster {
	tb.Helper()
	return get(tb, Options{TLS: true})
}

func get(tb testing.TB, o Options) *Cluster {
	tb.Helper()
	shared.Lock()
	defer shared.Unlock()
	c, asked := shared.clusters[o.TLS]
	if !asked {
		var err error
		if c, err = start(o); err != nil {
			tb.Error(err)
		}
		if shared.clusters == nil {
			shared.clusters = map[bool]*Cluster{}
		}
		shared.clusters[o.TLS] = c
	}
	if c == nil {
		tb.Fatal("the shared cluster did not start")
	}
	return c
}

// Start starts a private cluster for one test, which is free to kill and restart its nodes.
func Start(tb testing.TB, o Options) *Cluster {
	tb.Helper()
	c, err := start(o)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		if err := c.stop(); err != nil {
			tb.Errorf("stopping the cluster: %v", err)
		}
	})
	return c
}

func start(o Options) (_ *Cluster, err error) {
	if o.Regions == nil {
		o.Regions = []string{"us-east-1", "eu-west-1"}
	}
	c := &Cluster{Region: o.Regions[0], Account: account}
	if c.dir, err = os.MkdirTemp("", "lockstep-clients-"); err != nil {
		return nil, err
	}
	c.close = append(c.close, func() { os.RemoveAll(c.dir) })
	defer func() {
		if err != nil {
			err = errors.Join(err, c.stop())
		}
	}()
	if o.TLS {
		return c, c.startServers(o)
	}
	return c, c.startDev(o.Regions)
}

func (c *Cluster) stop() error {
	var err error
	if c.nodes != nil {
		err = c.nodes.stop()
	}
	for _, f := range c.close {
		f()
	}
	return err
}

// Kill ends node n with SIGKILL and returns when it is gone.
func (c *Cluster) Kill(tb testing.TB, n int) {
	tb.Helper()
	if err := c.nodes.kill(n); err != nil {
		tb.Fatalf("killing node %d: %v", n, err)
	}
}

// Restart restarts the stopped node n and unseals it. It returns when the node serves.
func (c *Cluster) Restart(tb testing.TB, n int) {
	tb.Helper()
	if err := c.nodes.restart(n); err != nil {
		tb.Fatalf("restarting node %d: %v", n, err)
	}
}

// StartSealed starts a killed node of a cluster with Options.TLS, and waits only until it responds.
func (c *Cluster) StartSealed(tb testing.TB, n int) {
	tb.Helper()
	err := c.nodes.(*servers).start(n)
	if err == nil {
		err = eventually("a response", func() error {
			_, err := c.Shell(tb, "{ lockstep operator status -o json --addr "+c.Nodes[n]+" || true; } | "+
				"grep applied_index")
			return err
		})
	}
	if err != nil {
		tb.Fatalf("starting node %d: %v", n, err)
	}
}

// Env returns the environment variables that make AWS tools connect to c.URL as the root of the operator account. The
// variables also disable configuration files and the metadata service.
func (c *Cluster) Env() []string { return c.EnvFor(c.URL) }

// EnvFor is like Env, for another endpoint such as that of a single node.
func (c *Cluster) EnvFor(url string) []string {
	none := filepath.Join(c.dir, "no-such-file")
	env := []string{
		"AWS_ENDPOINT_URL=" + url, "AWS_ENDPOINT_URL_KMS=" + url, "AWS_ENDPOINT_URL_STS=" + url, "AWS_ENDPOINT_URL_IAM=" + url,
		"AWS_ACCESS_KEY_ID=" + c.AccessKeyID, "AWS_SECRET_ACCESS_KEY=" + c.SecretAccessKey,
		"AWS_REGION=" + c.Region, "AWS_DEFAULT_REGION=" + c.Region,
		"AWS_EC2_METADATA_DISABLED=true", "AWS_CONFIG_FILE=" + none, "AWS_SHARED_CREDENTIALS_FILE=" + none,
	}
	if c.CAFile != "" {
		env = append(env, "AWS_CA_BUNDLE="+c.CAFile)
	}
	return env
}

// VaultToken returns the root's access key in the form of a Vault token.
func (c *Cluster) VaultToken() string { return c.AccessKeyID + "." + c.SecretAccessKey }

// Setenv adds Env to the test's environment, for libraries that read it.
func (c *Cluster) Setenv(t *testing.T) {
	for _, kv := range c.Env() {
		t.Setenv(splitEnv(kv))
	}
}

// Config returns an aws-sdk-go-v2 configuration that connects to c.URL as the root of the operator account.
func (c *Cluster) Config(tb testing.TB) aws.Config {
	tb.Helper()
	return c.ConfigFor(tb, c.URL)
}

// ConfigFor is like Config, for another endpoint.
func (c *Cluster) ConfigFor(tb testing.TB, url string) aws.Config {
	tb.Helper()
	cfg := aws.Config{
		Region:       c.Region,
		BaseEndpoint: aws.String(url),
		Credentials:  credentials.NewStaticCredentialsProvider(c.AccessKeyID, c.SecretAccessKey, ""),
	}
	if c.CAFile != "" {
		pem, err := os.ReadFile(c.CAFile)
		if err != nil {
			tb.Fatal(err)
		}
		pool := x509.NewCertPool()
		pool.AppendCertsFromPEM(pem)
		cfg.HTTPClient = &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: pool}}}
	}
	return cfg
}

// VaultBalancer starts a TCP load balancer for the Vault listeners of a cluster without TLS, and returns its URL.
func (c *Cluster) VaultBalancer(tb testing.TB) string {
	tb.Helper()
	address, stop, err := startTCPProxy(c.Vault)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(stop)
	return "http://" + address
}
