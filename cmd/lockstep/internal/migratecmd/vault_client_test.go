package migratecmd

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
)

func newVaultClient(t *testing.T, addr string, env map[string]string) *vaultServer {
	t.Helper()
	env["VAULT_TOKEN"] = "token"
	a := commands{&cli.App{Streams: cli.Streams{Env: func(name string) string { return env[name] }}}}
	s, err := a.vaultServer(vaultOptions{addr: addr, mount: "transit"})
	if err != nil {
		t.Fatal(err)
	}
	s.firstPause = 0
	return s
}

func TestVaultRetriesAreBounded(t *testing.T) {
	for status, want := range map[int]int{412: vaultTries, 429: vaultTries, 500: vaultTries, 400: 1, 403: 1, 501: 1} {
		tries := 0
		vault := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			tries++
			w.WriteHeader(status)
		}))
		err := newVaultClient(t, vault.URL, map[string]string{}).get(t.Context(), "keys/a", nil)
		if vault.Close(); tries != want || vaultStatus(err) != status {
			t.Errorf("%d: %d tries, %v", status, tries, err)
		}
	}
}

func TestVaultClientCertificateAndCAFolder(t *testing.T) {
	vault := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	vault.TLS, vault.Config.ErrorLog = &tls.Config{ClientAuth: tls.RequireAnyClientCert}, log.New(io.Discard, "", 0)
	vault.StartTLS()
	defer vault.Close()
	key, err := x509.MarshalPKCS8PrivateKey(vault.TLS.Certificates[0].PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	for name, block := range map[string]*pem.Block{"key.pem": {Type: "PRIVATE KEY", Bytes: key},
		"ca.pem": {Type: "CERTIFICATE", Bytes: vault.Certificate().Raw}} {
		if err := os.WriteFile(filepath.Join(dir, name), pem.EncodeToMemory(block), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	env := map[string]string{"VAULT_CAPATH": dir}
	if err := newVaultClient(t, vault.URL, env).get(t.Context(), "keys/a", nil); err == nil {
		t.Error("the server does not ask for a certificate")
	}
	env["VAULT_CLIENT_CERT"], env["VAULT_CLIENT_KEY"] = filepath.Join(dir, "ca.pem"), filepath.Join(dir, "key.pem")
	if err := newVaultClient(t, vault.URL, env).get(t.Context(), "keys/a", nil); err != nil {
		t.Error(err)
	}
}

func TestOnlyOldTemporaryKeysAreSwept(t *testing.T) {
	name := func(letter string) string { return vaultTempKeyPrefix + strings.Repeat(letter, 26) }
	key := func(imported bool, age time.Duration) string {
		return fmt.Sprintf(`{"data":{"type":"rsa-3072","imported_key":%t,"keys":{"1":{"creation_time":%q}}}}`,
			imported, time.Now().Add(-age).Format(time.RFC3339))
	}
	keys := map[string]string{name("a"): key(true, 2*time.Hour), name("b"): key(true, time.Minute),
		name("c"): key(false, 2*time.Hour), vaultTempKeyPrefix + "mine": key(true, 2*time.Hour)}
	var deleted []string
	vault := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodDelete {
			deleted = append(deleted, filepath.Base(r.URL.Path))
		}
		fmt.Fprint(w, keys[filepath.Base(r.URL.Path)])
	}))
	s := newVaultClient(t, vault.URL, map[string]string{})
	for name := range keys {
		s.sweepTemporaryKeys(t.Context(), []string{name})
	}
	if vault.Close(); !slices.Equal(deleted, []string{name("a")}) {
		t.Errorf("deleted: %v", deleted)
	}
}

func TestTemporaryKeyIsRemovedThroughAStandby(t *testing.T) {
	refusals := []string{"no existing key named k", "", "could not delete key; not found",
		"deletion is not allowed for this key", ""}
	vault := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if refusals[0] != "" {
			http.Error(w, `{"errors":["`+refusals[0]+`"]}`, http.StatusBadRequest)
		}
		refusals = refusals[1:]
	}))
	err := newVaultClient(t, vault.URL, map[string]string{}).removeTemporaryKey(t.Context(), "k", true)
	if vault.Close(); err != nil || len(refusals) > 0 {
		t.Errorf("it ends with %v before %q", err, refusals)
	}
}

func TestOnlyVaultSaysThatAnEntryIsGone(t *testing.T) {
	for body, isGone := range map[string]bool{`{"errors":[]}`: true, "<html>": false, "{}": false,
		`{"errors":["no handler for route"]}`: false} {
		vault := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, body, http.StatusNotFound)
		}))
		m := &kvMigration{server: newVaultClient(t, vault.URL, map[string]string{})}
		if _, _, err := m.describe(t.Context(), "a"); (err == nil) != isGone {
			t.Errorf("%s: %v", body, err)
		}
		if _, err := m.server.listNames(t.Context(), "role"); (err == nil) != isGone {
			t.Errorf("listing, %s: %v", body, err)
		}
		vault.Close()
	}
}
