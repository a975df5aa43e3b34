// Package generated generates clients from a node's OpenAPI document, as users who cannot use the Go client would, and
// runs basic operations with them. The generators and their clients' dependencies are in a separate module in testdata.
package generated

import (
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/lockstep-kms/lockstep/integration/clients/cluster"
)

func TestMain(m *testing.M) { cluster.Main(m) }

func TestGeneratedClients(t *testing.T) {
	c := cluster.Get(t)
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("testdata")); err != nil {
		t.Fatal(err)
	}
	answer, err := http.Get(c.URL + "/v1/openapi.json")
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	document, err := io.ReadAll(answer.Body)
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, "openapi.json"), document, 0o600)
	}
	if err != nil || answer.StatusCode != http.StatusOK {
		t.Fatal(answer.Status, err)
	}
	run := func(t *testing.T, name string, args ...string) {
		t.Helper()
		cmd := exec.Command(name, args...)
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), "GOWORK=off", "LOCKSTEP_ADDR="+c.URL, "LOCKSTEP_ACCESS_KEY_ID="+c.AccessKeyID, "LOCKSTEP_SECRET_ACCESS_KEY="+c.SecretAccessKey)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s %q: %v\n%.4000s", name, args, err, out)
		}
	}
	for name, generate := range map[string][]string{
		"oapicodegen": {"oapi-codegen", "-generate", "types,client", "-package", "client", "-o", "oapicodegen/client/client.go", "openapi.json"},
		"ogen":        {"ogen", "--config", "ogen.yaml", "--package", "client", "--target", "ogen/client", "openapi.json"},
	} {
		t.Run(name, func(t *testing.T) {
			if err := os.MkdirAll(filepath.Join(dir, name, "client"), 0o700); err != nil {
				t.Fatal(err)
			}
			run(t, "go", append([]string{"tool"}, generate...)...)
			program := filepath.Join(dir, "bin-"+name)
			// -trimpath lets unchanged packages come from the build cache.
			run(t, "go", "build", "-trimpath", "-o", program, "./"+name)
			run(t, program)
		})
	}
}
