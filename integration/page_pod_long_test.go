//go:build long

package integration

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/auth/oidc/oidctest"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/internal/testutil/freeport"
	"github.com/lockstep-kms/lockstep/internal/testutil/launch"
	"github.com/lockstep-kms/lockstep/internal/testutil/manual"
	"github.com/lockstep-kms/lockstep/internal/testutil/need"
	"github.com/lockstep-kms/lockstep/internal/testutil/wait"
	"github.com/lockstep-kms/lockstep/kms"
)

// TestPodByThePage runs examples/service as the manual's pod, while its token file rotates, its session ends and the
// leader is killed. A session lasts an hour, so this test revokes it; package client tests its expiry.
// It is not parallel, because it uses the ports of TestExamples.
func TestPodByThePage(t *testing.T) {
	need.Program(t, "curl")
	need.Program(t, "jq")
	dir := t.TempDir()
	check(t, launch.Build(t.Context(), dir, "examples/service"))
	c := startSetup(t, dir)
	admin := func(script string) string { return bash(t, dir, c.env(), script) }

	const issuerURL = "https://kubernetes.example.com"
	issuer := oidctest.New(t)
	issuer.SetNow(time.Now)
	rotateToken := func(pod string) {
		token := issuer.Token(map[string]any{"iss": issuerURL, "aud": "lockstep",
			"sub": "system:serviceaccount:shop:" + pod})
		check(t, os.WriteFile(filepath.Join(dir, "next"), []byte(token), 0o600))
		check(t, os.Rename(filepath.Join(dir, "next"), filepath.Join(dir, "token")))
	}
	rotateToken("shop")
	check(t, os.WriteFile(filepath.Join(dir, "jwks.json"), []byte(issuer.Keys()), 0o600))
	containers := manual.Blocks(t, docs+"integrations/secrets.md", "Containers")
	admin("lockstep oidc-provider create " + issuerURL + " --jwks-file jwks.json --client-id lockstep\n" +
		containers[1] + `lockstep key create --alias app
		lockstep key create --alias tls --key-spec ECC_NIST_P256 --key-usage SIGN_VERIFY
		lockstep key allow app --role shop-pod; lockstep key allow tls --role shop-pod`)
	recordKey, err := c.client().DescribeKey(t.Context(), &kms.DescribeKeyRequest{KeyID: "alias/app"})
	check(t, err)
	tlsKey, err := c.client().GetPublicKey(t.Context(), &kms.GetPublicKeyRequest{KeyID: "alias/tls"})
	check(t, err)
	admin("lockstep secret put kv/shop/env API_PASSWORD=example RECORD_KEY=" + recordKey.Key.ARN)

	// The pod begins at the leader.
	local := strings.NewReplacer("https://kms.example.com:8200", c.leaderFirst(), "/var/run/secrets/lockstep", dir)
	pod := strings.Fields(expandAll(local.Replace(containers[2]), `name: (.*)\n +value: (.*)`, "$1=$2"))
	pod = append(pod, "LOCKSTEP_CACERT="+c.caFile, "HOME="+dir)
	addr := freeport.Addr(t)
	run := func(flags ...string) *exec.Cmd {
		args := append(append([]string{"run", "--secret", "kv/shop/env"}, flags...), "--", "./service", addr)
		cmd := exec.Command(testcluster.Binary(t), args...)
		cmd.Dir, cmd.Env = dir, pod
		return cmd
	}
	if out, err := run().CombinedOutput(); err == nil || !bytes.Contains(out, []byte("--keep-credentials")) {
		t.Fatalf("without the flag: %v: %s", err, out)
	}
	cmd := run("--keep-credentials")
	cmd.Stderr = t.Output()
	service, err := launch.Start(cmd)
	check(t, err)
	t.Cleanup(service.Kill)

	// Each request has its own handshake, which proves that the service can sign with the Lockstep key.
	caller := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{
		InsecureSkipVerify: true,
		VerifyConnection: func(s tls.ConnectionState) error {
			if !bytes.Equal(s.PeerCertificates[0].RawSubjectPublicKeyInfo, tlsKey.PublicKey) {
				return fmt.Errorf("the certificate has another key than %s", tlsKey.KeyID)
			}
			return nil
		}}}}
	post := func(path string, body []byte) ([]byte, error) {
		q, _ := http.NewRequestWithContext(t.Context(), "POST", "https://"+addr+path, bytes.NewReader(body))
		q.Header.Set("Authorization", "Bearer example")
		r, err := caller.Do(q)
		if err != nil {
			return nil, err
		}
		defer r.Body.Close()
		if r.StatusCode != http.StatusOK {
			return nil, fmt.Errorf("%s: %s", path, r.Status)
		}
		return io.ReadAll(r.Body)
	}
	record := make([]byte, 10<<20)
	rand.Read(record)
	var stored []byte
	wait.For(t, 30*time.Second, "the service", func() (err error) {
		stored, err = post("/encrypt/17", record)
		return err
	})
	if _, err := post("/decrypt/18", stored); err == nil || bytes.Contains(stored, record[:64]) {
		t.Errorf("the record is not encrypted under its ID: %v", err)
	}
	serves := func(when string) {
		var callers sync.WaitGroup
		for range 4 {
			callers.Go(func() {
				again, err := post("/encrypt/17", record)
				for _, ciphertext := range [][]byte{stored, again} {
					if got, failure := post("/decrypt/17", ciphertext); !bytes.Equal(got, record) {
						t.Errorf("%s: encrypting: %v; decrypting: %v", when, err, failure)
					}
				}
			})
		}
		callers.Wait()
	}
	serves("at first")

	login := manual.Blocks(t, restPage, "Connecting")[2] + manual.Blocks(t, restPage, "Logging in from a pod")[0]
	said := bash(t, dir, pod, login+`api /v1/secrets/kv%2Fshop%2Fenv/value | jq -r '.value | @base64d'`)
	if !strings.Contains(said, "API_PASSWORD") {
		t.Errorf("the page's login: %s", said)
	}

	// The role no longer trusts the first token, so the next login has to read the file again.
	rotateToken("rotated")
	admin("lockstep role trust shop-pod --issuer " + issuerURL + " --subject system:serviceaccount:shop:rotated\n" +
		"lockstep role revoke-sessions shop-pod")
	serves("after the session has ended")

	c.killLeader()
	serves("without a leader")
	wait.For(t, 30*time.Second, "a new leader", func() error {
		_, err := c.client().CreateKey(t.Context(), &kms.CreateKeyRequest{})
		return err
	})
	admin("lockstep role revoke-sessions shop-pod")
	serves("after a login without the first node")
}
