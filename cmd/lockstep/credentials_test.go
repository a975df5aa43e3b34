package main

import (
	"crypto/tls"
	"encoding/json"
	"io"
	"log"
	"maps"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/transport"
)

// The output is in the credential_process format of AWS clients: exactly the expected fields, including the expiry.
func TestCredentialProcess(t *testing.T) {
	env := serve(t, &node{})
	for _, args := range []string{
		"assume-role " + shopARN + " --session-name s", "assume-role " + shopARN + " --session-name s --web-identity-token-file -", "get-session-token",
	} {
		code, stdout, stderr := lockstep(t, env, "a.b.c", append(strings.Fields(args), "--credential-process")...)
		var got map[string]any
		if err := json.Unmarshal([]byte(stdout), &got); code != 0 || err != nil {
			t.Fatalf("%s: %d %q %q", args, code, stdout, stderr)
		}
		if want := map[string]any{"Version": 1.0, "AccessKeyId": "ASIASHOP", "SecretAccessKey": "session-secret", "SessionToken": "tok'en", "Expiration": "2026-01-02T03:04:05Z"}; !maps.Equal(got, want) {
			t.Errorf("%s: %v", args, got)
		}
		for _, other := range []string{"-o json", "--export"} {
			if code, _, _ := lockstep(t, env, "a.b.c", append(strings.Fields(args+" "+other), "--credential-process")...); code != 2 {
				t.Errorf("%s %s: %d", args, other, code)
			}
		}
	}
}

// A client certificate logs in to the account that the command line names, and needs no session name.
func TestCertificateLogsInToAnAccount(t *testing.T) {
	dir := t.TempDir()
	for _, args := range []string{"cert ca", "cert server api --host 127.0.0.1", "cert operator shop"} {
		args := append(strings.Fields(args), "--out", dir)
		if args[1] != "ca" {
			args = append(args, "--ca", dir)
		}
		if code, _, stderr := lockstep(t, nil, "", args...); code != 0 {
			t.Fatal(stderr)
		}
	}
	pair, err := transport.LoadPair(filepath.Join(dir, "api.pem"), filepath.Join(dir, "api-key.pem"))
	if err != nil {
		t.Fatal(err)
	}
	n := &node{}
	s := httptest.NewUnstartedServer(handler(n, n))
	s.TLS = &tls.Config{Certificates: []tls.Certificate{pair}, ClientAuth: tls.RequestClientCert}
	s.Config.ErrorLog = log.New(io.Discard, "", 0)
	s.StartTLS()
	defer s.Close()

	env := map[string]string{"LOCKSTEP_ADDR": s.URL, "LOCKSTEP_CACERT": filepath.Join(dir, "ca.pem"),
		"LOCKSTEP_CLIENT_CERT": filepath.Join(dir, "shop.pem"), "LOCKSTEP_CLIENT_KEY": filepath.Join(dir, "shop-key.pem")}
	for _, row := range []struct{ flag, variable, want string }{{"", "", ""}, {"", "111122223333", "111122223333"}, {"444455556666", "111122223333", "444455556666"}} {
		env["LOCKSTEP_ACCOUNT"] = row.variable
		args := []string{"assume-role", shopARN, "--credential-process"}
		if row.flag != "" {
			args = append(args, "--account", row.flag)
		}
		if code, _, stderr := lockstep(t, env, "", args...); code != 0 {
			t.Fatal(stderr)
		}
		call := n.calls[len(n.calls)-1]
		if got := strings.Join(call.Auth.Header["Lockstep-Account"], " "); got != row.want || len(call.Auth.TLS.PeerCertificates) != 1 || call.Auth.Header.Get("Authorization") != "" {
			t.Errorf("account %q, want %q, %d certificates", got, row.want, len(call.Auth.TLS.PeerCertificates))
		}
		if q := call.Request.(*kms.AssumeRoleRequest); q.RoleSessionName != "" {
			t.Errorf("asked for %+v", q)
		}
	}
	env["LOCKSTEP_ACCESS_KEY_ID"] = "AKIATEST" // The access key now identifies the caller.
	if code, _, stderr := lockstep(t, env, "", "assume-role", shopARN); code != 2 || !strings.Contains(stderr, "--session-name") {
		t.Errorf("%d %q", code, stderr)
	}
	// For the audit commands, --account remains a filter.
	env["LOCKSTEP_ACCOUNT"] = "111122223333"
	if code, _, stderr := lockstep(t, env, "", "audit", "search", "--account", "444455556666"); code != 0 {
		t.Fatal(stderr)
	}
	call := n.calls[len(n.calls)-1]
	if q := call.Request.(*kms.LookupEventsRequest); q.AccountID != "444455556666" || !slices.Equal(call.Auth.Header["Lockstep-Account"], []string{"111122223333"}) {
		t.Errorf("%+v %v", q, call.Auth.Header)
	}
}
