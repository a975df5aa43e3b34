package integration

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/internal/testutil/freeport"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/config"
)

// callersCluster is a cluster with TLS and the Vault API, on which the role orders logs in with AppRole.
type callersCluster struct {
	*testcluster.Cluster
	t *testing.T
}

func startCallersCluster(t *testing.T, nodes int, lean bool) callersCluster {
	t.Parallel()
	c := callersCluster{testcluster.Start(t, testcluster.Options{Nodes: nodes, TLS: true,
		Config: func(_ int, cfg *config.Node) {
			cfg.VaultListen, cfg.LeanHTTP = freeport.Addr(t), lean
		}}), t}

	trust := filepath.Join(t.TempDir(), "trust.json")
	check(t, os.WriteFile(trust, []byte(`{"Version": "2012-10-17", "Statement": {"Effect": "Allow",
		"Action": "sts:AssumeRoleWithWebIdentity", "Principal": {"Federated": "auth/approle"}}}`), 0o600))
	c.run("role create orders --trust " + trust)
	c.run("role update orders --role-id the-role-id --wait all")
	return c
}

// run returns the output of a command. Only doctor may fail, because the machine's disk may be nearly full.
func (c callersCluster) run(line string) string {
	c.t.Helper()
	out, err := command(c.t.Context(), c.t, c.Cluster, strings.Fields(line+" --cacert "+c.CACert())...)
	if err != nil && line != "doctor" {
		c.t.Fatalf("%s: %v: %s", line, err, out)
	}
	return out
}

func (c callersCluster) says(line string, texts ...string) {
	c.t.Helper()
	c.Eventually(10*time.Second, line, func(context.Context) error {
		out := c.run(line)
		for _, text := range texts {
			if text, absent := strings.CutPrefix(text, "!"); strings.Contains(out, text) == absent {
				return notYet("%q: present is %v:\n%s", text, absent, out)
			}
		}
		return nil
	})
}

func (c callersCluster) secretID(flags string) string {
	var a struct {
		SecretID string `json:"secret_id"`
	}
	check(c.t, json.Unmarshal([]byte(c.run("role secret-id create orders -o json "+flags)), &a))
	return a.SecretID
}

// logIn reports whether a login from a loopback address succeeds.
func (c callersCluster) logIn(from, secretID string, trust *tls.Config) bool {
	dialer := &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}
	h := &http.Client{Transport: &http.Transport{DialContext: dialer.DialContext, TLSClientConfig: trust,
		DisableKeepAlives: true}}
	a, err := h.Post("https://"+c.Nodes[0].Config.VaultListen+"/v1/auth/approle/login", "application/json",
		strings.NewReader(fmt.Sprintf(`{"role_id":"the-role-id","secret_id":%q}`, secretID)))
	if err != nil {
		return false
	}
	defer a.Body.Close()
	return a.StatusCode == http.StatusOK
}

func TestDoctorExplainsAnExpiredSecretID(t *testing.T) {
	c := startCallersCluster(t, 3, true)
	const application, stranger = "127.0.0.1", "127.0.0.2"
	if !c.logIn(application, c.secretID(""), c.ClientTLS()) {
		t.Fatal("the first login failed")
	}
	for range 8 {
		c.logIn(stranger, "guess", c.ClientTLS())
	}
	c.says("audit search --principal orders --failed", stranger)
	c.says("doctor", "!role/orders", "!failing callers")
	c.says("doctor --caller orders", "!CAUSE", "unverified: refused requests from "+stranger)

	secretID := c.secretID("--ttl 1s")
	c.Eventually(20*time.Second, "the secret ID expires", func(context.Context) error {
		if c.logIn(application, secretID, c.ClientTLS()) {
			return notYet("it still works")
		}
		return nil
	})
	for range 6 {
		c.logIn(application, secretID, c.ClientTLS())
	}
	c.says("doctor", "role/orders: AssumeRoleWithWebIdentity fails", "on "+c.Nodes[0].Name+" (unverified")
	c.says("doctor --caller orders", "The secret ID of the role orders", "expired", "LAST SUCCESS", "!not checked")
	c.says("audit search --failed -o json", "claimedIdentity", "!the-role-id", "!"+secretID, "!guess")

	check(t, c.Nodes[2].Stop())
	c.says("doctor --caller orders", "The records of "+c.Nodes[2].Name+" could not be searched", "!Nothing")
}

func TestDoctorExplainsCallsThatDoNotArrive(t *testing.T) {
	for _, lean := range []bool{true, false} {
		t.Run(fmt.Sprint("lean=", lean), func(t *testing.T) {
			c := startCallersCluster(t, 1, lean)
			secretID := c.secretID("")
			if !c.logIn("127.0.0.3", secretID, c.ClientTLS()) {
				t.Fatal("the first login failed")
			}
			// A firewall before the port of the Vault API leaves no trace.
			c.says("doctor --caller orders", "The last call arrived at", "from 127.0.0.3 (vault API", "!handshake",
				"has no change to this caller", "reach the port")

			oldCA := &tls.Config{RootCAs: x509.NewCertPool()}
			c.logIn("127.0.0.4", secretID, oldCA)
			c.says("doctor --caller orders", "!handshake")
			c.logIn("127.0.0.3", secretID, oldCA)
			c.says("doctor --caller orders", "A TLS handshake from 127.0.0.3", "check the client's CA file")
		})
	}
}

func TestFailedHandshakesAreCountedByReason(t *testing.T) {
	c := startCallersCluster(t, 1, true)
	n := c.Nodes[0]
	for _, sent := range []string{"", "GET / HTTP/1.1\r\n\r\n", "\x16\x03\x01"} {
		conn, err := net.Dial("tcp", n.Config.APIListen)
		check(t, err)
		_, err = conn.Write([]byte(sent))
		check(t, err)
		check(t, conn.SetReadDeadline(time.Now().Add(200*time.Millisecond)))
		_, _ = conn.Read(make([]byte, 1)) // The node drops a connection that is closed before it is accepted.
		conn.Close()
	}
	for _, cfg := range []*tls.Config{{MaxVersion: tls.VersionTLS11, MinVersion: tls.VersionTLS10}, {}} {
		if _, err := n.ClientWith(client.Config{TLS: cfg}).Health(t.Context()); err == nil {
			t.Fatal("a handshake succeeded")
		}
	}

	want := map[string]bool{kms.HandshakeNotTLS: true, kms.HandshakeClosed: true, kms.HandshakeProtocol: true,
		kms.HandshakeCertificate: true}
	c.Eventually(10*time.Second, "the failures are counted", func(ctx context.Context) error {
		text, err := c.Client().Metrics(ctx, "")
		got := map[string]bool{}
		for reason := range kms.HandshakeReasons {
			if strings.Contains(string(text), `lockstep_tls_handshake_failures_total{reason="`+reason+`"} 1`+"\n") {
				got[reason] = true
			}
		}
		if err != nil || !maps.Equal(got, want) {
			return notYet("reasons with one failure: %v (%v)", got, err)
		}
		return nil
	})
}
