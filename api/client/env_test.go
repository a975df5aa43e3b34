package client_test

import (
	"crypto/tls"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/internal/testutil/wait"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/transport"
)

// setVariables replaces all LOCKSTEP_* variables with NAME=VALUE entries, whose names lack that prefix.
func setVariables(t *testing.T, entries ...string) {
	for _, entry := range os.Environ() {
		if name, _, _ := strings.Cut(entry, "="); strings.HasPrefix(name, "LOCKSTEP_") {
			t.Setenv(name, "")
		}
	}
	for _, entry := range entries {
		name, value, _ := strings.Cut(entry, "=")
		t.Setenv("LOCKSTEP_"+name, value)
	}
}

func fileWith(t *testing.T, content []byte) string {
	path := filepath.Join(t.TempDir(), "file.pem")
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestFromEnv(t *testing.T) {
	node := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, `{"key_id": "%s|%d|%s|%s"}`, r.Header.Get("Authorization"), len(r.TLS.PeerCertificates),
			r.Header.Get(wire.HeaderAccount), r.Header.Get(wire.HeaderRegion))
	}))
	node.TLS = &tls.Config{ClientAuth: tls.RequestClientCert}
	node.StartTLS()
	defer node.Close()
	ca, err := transport.NewCA("clients", transport.Validity{})
	if err != nil {
		t.Fatal(err)
	}
	pair, err := ca.IssueOperator("ann", transport.Validity{})
	if err != nil {
		t.Fatal(err)
	}
	trusted := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: node.Certificate().Raw})
	const id, secret = "ACCESS_KEY_ID=a", "SECRET_ACCESS_KEY=b"
	cert, key := "CLIENT_CERT="+fileWith(t, pair.CertPEM), "CLIENT_KEY="+fileWith(t, pair.KeyPEM)
	for _, c := range []struct {
		want      string // what the node receives, or "" if the call must fail
		variables []string
	}{
		{"Basic YTpi|0||", []string{id, secret}},
		{"Basic YTpi|0||", []string{id, secret, "ADDR= " + node.URL + " ,"}},
		{"Basic YTpi|0||", []string{id, secret, "CACERT=" + fileWith(t, append([]byte("\ufeff"), trusted...))}},
		{"Basic YTpi|0||", []string{id, secret, // UTF-16, as PowerShell writes it
			"CACERT=" + fileWith(t, []byte("\xff\xfe"+strings.ReplaceAll(string(trusted), "", "\x00")[1:]))}},
		{"Basic YTpi|0||eu-west-1", []string{id, secret, "REGION=eu-west-1", "ROLE=unused"}},
		{"Bearer token|0||", []string{id, secret, "SESSION_TOKEN=token"}},
		{"Bearer token|0||", []string{"SESSION_TOKEN=token"}},
		{"|1|111122223333|", []string{cert, key, "ACCOUNT=111122223333"}},
		{"|1||", []string{cert, key, "ROLE=unused", "WEB_IDENTITY_TOKEN_FILE=unused"}},
		{"", []string{id, secret, "CACERT="}},
		{"", []string{id, secret, "CACERT=" + fileWith(t, ca.CertPEM())}},
	} {
		setVariables(t, append([]string{"ADDR=" + node.URL, "CACERT=" + fileWith(t, trusted)}, c.variables...)...)
		cl, err := client.FromEnv()
		if err != nil {
			t.Fatalf("%q: %v", c.variables, err)
		}
		got := ""
		answer, err := cl.Encrypt(t.Context(), &kms.EncryptRequest{KeyID: "alias/app"})
		if err == nil {
			got = answer.KeyID
		}
		if got != c.want {
			t.Errorf("%q: the node received %q, want %q: %v", c.variables, got, c.want, err)
		}
	}
}

func TestFromEnvPrefersSite(t *testing.T) {
	var addrs []string
	for _, site := range []string{"a", "b"} {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			json.NewEncoder(w).Encode(client.Health{Site: site, CanServeCrypto: true})
		}))
		defer node.Close()
		addrs = append(addrs, node.URL)
	}
	setVariables(t, "ADDR="+strings.Join(addrs, ","), "SESSION_TOKEN=token", "SITE=b")
	cl, err := client.FromEnv()
	if err != nil {
		t.Fatal(err)
	}
	wait.Until(t, "a call to site b", func() bool {
		var meta client.Meta
		_, err := cl.Encrypt(t.Context(), &kms.EncryptRequest{KeyID: "alias/app"}, client.WithMeta(&meta))
		return err == nil && meta.Addr == addrs[1]
	})
}

func TestFromEnvRefuses(t *testing.T) {
	const hidden = "hunter2"
	empty, junk := fileWith(t, nil), fileWith(t, []byte(hidden))
	ca, err := transport.NewCA("test", transport.Validity{})
	if err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct {
		named     string
		variables []string
	}{
		{"ADDR", []string{"ADDR="}},
		{"ADDR", []string{"ADDR=ann:" + hidden + "@kms.example.com"}},
		{"PROFILE", []string{"PROFILE=prod"}},
		{"ACCESS_KEY_ID", []string{"ACCESS_KEY_ID="}},
		{"SECRET_ACCESS_KEY", []string{"SECRET_ACCESS_KEY="}},
		{"ACCESS_KEY_ID", []string{"ACCESS_KEY_ID=", "SECRET_ACCESS_KEY="}},
		{"ROLE", []string{"ACCESS_KEY_ID=", "SECRET_ACCESS_KEY=", "ROLE=shop"}},
		{"ROLE", []string{"ACCESS_KEY_ID=", "SECRET_ACCESS_KEY=", "WEB_IDENTITY_TOKEN_FILE=" + hidden}},
		{"WEB_IDENTITY_TOKEN_FILE", []string{"ACCESS_KEY_ID=", "SECRET_ACCESS_KEY=", "ROLE=shop",
			"WEB_IDENTITY_TOKEN_FILE=eyJ." + hidden + ".x"}},
		{"CACERT", []string{"CACERT=" + hidden}},
		{"CACERT", []string{"CACERT=" + junk}},
		{"CACERT", []string{"CACERT=" + empty}},
		{"CACERT", []string{"CACERT=" + fileWith(t, append(ca.CertPEM(), make([]byte, 16<<20)...))}},
		{"CLIENT_KEY", []string{"CLIENT_KEY=" + hidden}},
		{"CLIENT_KEY", []string{"CLIENT_CERT=" + empty}},
		{"CLIENT_CERT", []string{"CLIENT_KEY=" + junk}},
	} {
		setVariables(t, append([]string{"ADDR=https://kms.example.com", "ACCESS_KEY_ID=a",
			"SECRET_ACCESS_KEY=" + hidden}, c.variables...)...)
		_, err := client.FromEnv()
		if err == nil || !strings.Contains(err.Error(), "LOCKSTEP_"+c.named) || strings.Contains(err.Error(), hidden) {
			t.Errorf("%q: %v", c.variables, err)
		}
	}
}
