//go:build long

package availability

import (
	"crypto/tls"
	"crypto/x509"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/clients/cluster"
)

var burstSize = flag.Int("burst", 5000, "number of simultaneous requests in a burst")

// TestBurstThroughHAProxy sends bursts of requests without retries. None may fail, except for the few that HAProxy
// sends to a node that has just frozen.
func TestBurstThroughHAProxy(t *testing.T) {
	for _, api := range []string{"rest", "vault"} {
		t.Run(api, func(t *testing.T) {
			c := cluster.Setup(t)
			page := c.Manual(t, nodesPage)
			page.Run("lockstep key create --alias " + keyAlias)
			restURL, vaultURL := startHAProxy(t, c, page)
			url := restURL + "/v1/keys/alias%2Fapp/encrypt"
			if api == "vault" {
				url = vaultURL + "/v1/transit/encrypt/app"
			}

			crowd := newCrowd(t, c, url)
			crowd.burst(t, "new connections", 0)
			crowd.burst(t, "open connections", 0)

			c.Freeze(t, (page.Leader()+1)%len(c.Nodes))
			crowd.burst(t, "a node has just frozen", 100)
			crowd.burst(t, "the node is still frozen", 0)
		})
	}
}

// crowd is a set of clients that each have their own connection.
type crowd struct {
	cluster *cluster.Cluster
	url     string
	clients []*http.Client
}

func newCrowd(t *testing.T, c *cluster.Cluster, url string) *crowd {
	ca, err := os.ReadFile(c.CAFile)
	must(t, err)
	// The clients share the machine with the servers, so they use a cheap key exchange.
	config := &tls.Config{RootCAs: x509.NewCertPool(), CurvePreferences: []tls.CurveID{tls.X25519}}
	config.RootCAs.AppendCertsFromPEM(ca)

	all := &crowd{cluster: c, url: url}
	for range *burstSize {
		// The timeout is below HAProxy's, so that a request left hanging on a frozen node is noticed.
		client := &http.Client{Transport: &http.Transport{TLSClientConfig: config}, Timeout: 45 * time.Second}
		t.Cleanup(client.CloseIdleConnections)
		all.clients = append(all.clients, client)
	}
	return all
}

// burst makes every client send one request at once.
func (c *crowd) burst(t *testing.T, situation string, mayFail int) {
	t.Helper()
	start := time.Now()
	errs := make([]error, len(c.clients))
	var running sync.WaitGroup
	for i, client := range c.clients {
		running.Go(func() { errs[i] = c.encrypt(client) })
	}
	running.Wait()

	var failed []error
	for _, err := range errs {
		if os.IsTimeout(err) {
			t.Fatalf("%s: a request got no response: %v", situation, err)
		}
		if err != nil {
			failed = append(failed, err)
		}
	}
	t.Logf("%s: %d of %d failed in %.1f s", situation, len(failed), len(errs), time.Since(start).Seconds())
	if len(failed) > mayFail {
		t.Errorf("%s: %d requests failed, want at most %d; the first: %v", situation, len(failed), mayFail, failed[0])
	}
}

func (c *crowd) encrypt(client *http.Client) error {
	q, err := http.NewRequest("POST", c.url, strings.NewReader(`{"plaintext":"aGk="}`))
	if err != nil {
		return err
	}
	q.Header.Set("Content-Type", "application/json")
	if strings.Contains(c.url, "/transit/") {
		q.Header.Set("X-Vault-Token", c.cluster.VaultToken())
	} else {
		q.SetBasicAuth(c.cluster.AccessKeyID, c.cluster.SecretAccessKey)
	}

	response, err := client.Do(q)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if _, err = io.Copy(io.Discard, response.Body); err != nil {
		return err
	}
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("status %s", response.Status)
	}
	return nil
}
