package fromvault

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/clients/cluster"
	"github.com/lockstep-kms/lockstep/integration/clients/launch"
)

// side is a server with Vault's API, which is OpenBao or the cluster, and a token for it.
type side struct{ url, token string }

// sideOf returns a cluster's door for Vault's clients, as the account's root.
func sideOf(c *cluster.Cluster) side { return side{c.Vault[0], c.VaultToken()} }

func (s side) as(token string) side { return side{s.url, token} }

// send sends one request to a path below /v1/, and returns the status and the body. in may be nil.
func (s side) send(method, path string, in any) (status int, out object) {
	var body io.Reader
	if in != nil {
		body = bytes.NewReader(must(json.Marshal(in)))
	}
	q := must(http.NewRequest(method, s.url+"/v1/"+path, body))
	q.Header.Set("X-Vault-Token", s.token)
	if method == http.MethodPatch {
		q.Header.Set("Content-Type", "application/merge-patch+json")
	}
	r := must(http.DefaultClient.Do(q))
	defer r.Body.Close()
	if text := must(io.ReadAll(r.Body)); len(text) > 0 {
		check(json.Unmarshal(text, &out))
	}
	return r.StatusCode, out
}

// do is send for a request that must succeed. It returns the field auth of a login, and otherwise the field data.
func (s side) do(t *testing.T, method, path string, in any) object {
	t.Helper()
	status, out := s.send(method, path, in)
	if status/100 != 2 {
		t.Fatalf("%s %s/v1/%s: %d %v", method, s.url, path, status, out)
	}
	if auth, ok := out["auth"].(object); ok {
		return auth
	}
	data, _ := out["data"].(object)
	return data
}

// run runs a script with LOCKSTEP_* set for c and VAULT_* for s, and returns its output. It checks that the output
// contains the texts, ignoring line breaks.
func (s side) run(t *testing.T, c *cluster.Cluster, succeeds bool, script string, texts ...string) string {
	t.Helper()
	out, err := c.Shell(t, script, "VAULT_ADDR="+s.url, "VAULT_TOKEN="+s.token)
	t.Logf("%s\n%s", script, out)
	if (err == nil) != succeeds {
		t.Fatalf("it ends with %v", err)
	}
	for _, text := range texts {
		if !strings.Contains(strings.Join(strings.Fields(fmt.Sprint(out, err)), " "), text) {
			t.Errorf("it does not say %q (%v)", text, err)
		}
	}
	return out
}

// baoCommand returns a command of OpenBao that sees none of the developer's settings. Without OpenBao, it skips t.
func baoCommand(t *testing.T, args ...string) *exec.Cmd {
	program := os.Getenv("LOCKSTEP_BAO")
	if program == "" {
		t.Skip("LOCKSTEP_BAO does not name OpenBao's program")
	}
	cmd := exec.Command(program, args...)
	cmd.Env = []string{"HOME=" + t.TempDir(), "PATH=" + os.Getenv("PATH")}
	return cmd
}

// launchBao starts OpenBao with the arguments, waits until it is ready, and stops it when the test ends.
func launchBao(t *testing.T, ready func() bool, args ...string) {
	t.Helper()
	cmd, log := baoCommand(t, args...), must(os.Create(filepath.Join(t.TempDir(), "log")))
	defer log.Close()
	cmd.Stdout, cmd.Stderr = log, log
	p := must(launch.Start(cmd))
	t.Cleanup(p.Kill)
	if err := p.Await(t.Context(), time.Minute, ready); err != nil {
		t.Fatalf("bao %s: %v\n%s", args[0], err, must(os.ReadFile(log.Name())))
	}
}

// serves reports whether a read of path succeeds. The server may not be listening yet.
func (s side) serves(path string) bool {
	q := must(http.NewRequest(http.MethodGet, s.url+"/v1/"+path, nil))
	q.Header.Set("X-Vault-Token", s.token)
	r, err := http.DefaultClient.Do(q)
	return err == nil && r.Body.Close() == nil && r.StatusCode == http.StatusOK
}

// startBao starts a real OpenBao in memory, which has secret/ as KV version 2, and returns it with its root token.
func startBao(t *testing.T) side {
	t.Helper()
	address := cluster.SpareAddress(t)
	s := side{"http://" + address, "root"}
	launchBao(t, func() bool { return s.serves("secret/config") }, "server", "-dev", "-dev-no-store-token",
		"-dev-root-token-id="+s.token, "-dev-listen-address="+address)
	return s
}

// enable enables a secrets engine of the type kv (version 1), kv-v2 or transit, and waits until it serves.
func (s side) enable(t *testing.T, path, kind string) {
	t.Helper()
	s.do(t, "POST", "sys/mounts/"+path, object{"type": kind})
	for end := time.Now().Add(time.Minute); kind == "kv-v2" && !s.serves(path+"/config"); {
		if time.Now().After(end) {
			t.Fatalf("%s/ does not serve", path)
		}
	}
}
