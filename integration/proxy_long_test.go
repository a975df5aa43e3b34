//go:build long

package integration

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/internal/testutil/freeport"
	"github.com/lockstep-kms/lockstep/internal/testutil/need"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/transport"
)

const balancer = "kms.example.com" // host name in the recipes

// recipe returns a file in deploy/balancers.
func recipe(t *testing.T, file string) string {
	t.Helper()
	config, err := os.ReadFile("../deploy/balancers/" + file)
	check(t, err)
	return string(config)
}

// proxies lists the load balancers that have a recipe in deploy/balancers. Each entry has the recipe's file name,
// Debian's surrounding configuration and the command to run.
var proxies = map[string]struct {
	file   string
	around func(t *testing.T, dir, recipe string) string
	run    func(config string) []string
}{
	"haproxy": {"haproxy-rest.cfg", func(t *testing.T, _, recipe string) string {
		debian, err := os.ReadFile("/etc/haproxy/haproxy.cfg")
		if err != nil {
			t.Fatal(err)
		}
		// The earlier part configures the service's users, sockets and files.
		_, defaults, _ := strings.Cut(string(debian), "\ndefaults\n")
		return "defaults\n" + defaults + "\n" + recipe
	}, func(config string) []string { return []string{"-db", "-f", config} }},
	"nginx": {"nginx.conf", func(_ *testing.T, dir, recipe string) string {
		return fmt.Sprintf("daemon off; user root; pid %s/pid; events {} http { access_log off; client_body_temp_path %[1]s/body; proxy_temp_path %[1]s/proxy;\n%s}\n", dir, recipe)
	}, func(config string) []string { return []string{"-e", "stderr", "-c", config} }},
}

// The load balancer recipes work as documented. Signatures and names with slashes pass through, and clients do not
// notice that one of three nodes is sealed.
func TestLoadBalancers(t *testing.T) {
	t.Parallel()
	for name, p := range proxies {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			program := need.Program(t, name)
			c := testcluster.Start(t, testcluster.Options{TLS: true, Stopped: true})
			for _, n := range c.Nodes {
				certify(t, c, n.Name, filepath.Join(n.Dir, "node.pem"), filepath.Join(n.Dir, "node-key.pem"))
				n.Start()
			}
			c.Init()
			c.Unseal()

			dir, addr := t.TempDir(), freeport.Addr(t)
			cert, key := filepath.Join(dir, "kms.pem"), filepath.Join(dir, "kms-key.pem")
			certify(t, c, balancer, cert, key)
			both := filepath.Join(dir, "both.pem")
			pair, err := os.ReadFile(cert)
			if private, err2 := os.ReadFile(key); errors.Join(err, err2, os.WriteFile(both, append(pair, private...), 0o600)) != nil {
				t.Fatal(err, err2)
			}
			text := p.around(t, dir, recipe(t, p.file))
			for _, of := range [][2]string{{"bind :443", "bind " + addr}, {"listen 443", "listen " + addr},
				{"127.0.0.1:8199", freeport.Addr(t)}, {"/etc/haproxy/kms.pem", both}, {"/etc/nginx/kms.pem", cert},
				{"/etc/nginx/kms-key.pem", key}, {"/etc/lockstep/ca.pem", c.CACert()}, {"kms1.example.com:8200", strings.TrimPrefix(c.Nodes[0].APIAddr, "https://")},
				{"kms2.example.com:8200", strings.TrimPrefix(c.Nodes[1].APIAddr, "https://")}, {"kms3.example.com:8200", strings.TrimPrefix(c.Nodes[2].APIAddr, "https://")}} {
				text = strings.ReplaceAll(text, of[0], of[1])
			}
			config := filepath.Join(dir, "config")
			if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			cmd := exec.Command(program, p.run(config)...)
			var out lockedBuffer
			cmd.Stdout, cmd.Stderr = &out, &out
			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() {
				cmd.Process.Signal(syscall.SIGTERM)
				cmd.Wait()
				if t.Failed() {
					t.Logf("%s said:\n%s", name, out.String())
				}
			})
			checkThroughBalancer(t, c, "https://"+addr)
		})
	}
}

// certify writes a certificate that contains the load balancer's name in addition to the node's.
func certify(t *testing.T, c *testcluster.Cluster, name, cert, key string) {
	t.Helper()
	pair, err := c.CA.IssueNode(name, []string{"127.0.0.1", balancer}, transport.Validity{})
	if err == nil {
		os.Remove(cert) // Remove any certificate with other names.
		os.Remove(key)
		err = pair.Save(cert, key)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// checkThroughBalancer uses a cluster through a load balancer.
func checkThroughBalancer(t *testing.T, c *testcluster.Cluster, url string) {
	cl, err := client.New(client.Config{Addrs: []string{url}, Attempts: 1, AccessKeyID: c.AccessKeyID, SecretAccessKey: c.SecretAccessKey, TLS: c.ClientTLS()})
	if err != nil {
		t.Fatal(err)
	}
	c.Eventually(30*time.Second, "the load balancer", func(ctx context.Context) error {
		_, err := cl.Health(ctx)
		return err
	})
	key := createKey(t, cl, "behind a load balancer")
	const alias = "alias/team/app"
	if _, err := cl.CreateAlias(background(t), &kms.CreateAliasRequest{AliasName: alias, TargetKeyID: key}); err != nil {
		t.Fatal(err)
	}
	signed := func() error {
		const body = `{"plaintext":"aGk="}`
		q, err := http.NewRequestWithContext(background(t), "POST", url+"/v1/keys/alias%2Fteam%2Fapp/encrypt", strings.NewReader(body))
		if err != nil {
			return err
		}
		sum := sha256.Sum256([]byte(body))
		signer := v4.NewSigner(func(o *v4.SignerOptions) { o.DisableURIPathEscaping = true })
		if err := signer.SignHTTP(q.Context(), aws.Credentials{AccessKeyID: c.AccessKeyID, SecretAccessKey: c.SecretAccessKey}, q, hex.EncodeToString(sum[:]), "kms", "us-east-1", time.Now()); err != nil {
			return err
		}
		answer, err := (&http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: c.CA.Pool()}, DisableKeepAlives: true}}).Do(q)
		if err != nil {
			return err
		}
		defer answer.Body.Close()
		if answer.StatusCode != http.StatusOK {
			return fmt.Errorf("a signed request: %s", answer.Status)
		}
		return nil
	}
	if err := signed(); err != nil {
		t.Fatal(err)
	}

	var done atomic.Int64
	stop := make(chan struct{})
	var users sync.WaitGroup
	for i := range 4 {
		users.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				err := roundTrip(background(t), alias, cl, cl)
				if i == 0 {
					err = errors.Join(err, signed())
				}
				if err != nil {
					t.Errorf("after %d rounds: %v", done.Load(), err)
					return
				}
				done.Add(1)
			}
		})
	}
	more := func(rounds int64) {
		t.Helper()
		from := done.Load()
		c.Eventually(time.Minute, "more rounds", func(context.Context) error {
			if now := done.Load(); now < from+rounds && !t.Failed() {
				return notYet("%d of %d", now-from, rounds)
			}
			return nil
		})
	}
	more(20)
	if _, err := c.Followers()[0].Client().Seal(background(t), &kms.SealRequest{}); err != nil {
		t.Error(err)
	}
	more(100)
	close(stop)
	users.Wait()
	if _, err := cl.DisableKey(background(t), &kms.KeyRequest{KeyID: key}, client.WaitAll(0)); err != nil {
		t.Errorf("wait=all: %v", err)
	}

	// By default, nginx would refuse all requests for 10 s once every node has returned a 503.
	for _, n := range c.Nodes {
		_, err := n.Client().Seal(background(t), &kms.SealRequest{})
		if err != nil && kms.CodeOf(err) != kms.CodeSealed {
			t.Fatal(err)
		}
	}
	if signed() == nil {
		t.Fatal("a sealed cluster served a request")
	}
	c.Unseal()
	c.Eventually(4*time.Second, "a request after unsealing", func(ctx context.Context) error {
		_, err := cl.DescribeKey(ctx, &kms.DescribeKeyRequest{KeyID: key})
		return err
	})
}
