package main

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/kms"
)

var secretVersion = kms.SecretVersionEntry{Version: 2, KeyID: testARN, CreatedAt: testTime, DeletedAt: &testTime}

var testMount = kms.MountAnswer{Path: "a/b", Type: kms.MountKV, EnabledAt: &testTime}

func secretCommands() map[string]commandTest {
	one, two := &kms.SecretRequest{Name: "kv/a"}, &kms.SecretVersionsRequest{Name: "kv/a", Versions: []int{1, 2}}
	mount := &kms.MountRequest{Path: "a/b"}
	return map[string]commandTest{
		"secret put":      {"secret put kv/a --key alias/k --cas 0", "\ufeff{}", kms.OpPutSecret, &kms.PutSecretRequest{Name: "kv/a", Value: []byte("{}"), KeyID: "alias/k", CAS: new(0)}, "DESTROYED  1", `"version": 2`},
		"secret get":      {"secret get kv/a --version 2", "", kms.OpGetSecret, &kms.GetSecretRequest{Name: "kv/a", Version: 2}, "{}\n", `"value": "e30="`},
		"secret list":     {"secret list kv/ --key alias/k --limit 5", "", kms.OpListSecrets, &kms.ListSecretsRequest{Prefix: "kv/", KeyID: "alias/k", Limit: 5}, "kv/a\n", `"names"`},
		"secret describe": {"secret describe kv/a", "", kms.OpDescribeSecret, one, "2        deleted", `"deleted_at"`},
		"secret update": {"secret update kv/a --max-versions 0 --cas-required=false --metadata a=b", "", kms.OpUpdateSecret,
			&kms.UpdateSecretRequest{Name: "kv/a", MaxVersions: new(0), CASRequired: new(false), Metadata: map[string]string{"a": "b"}}, "changed", "{}"},
		"mount enable": {"mount enable team/kv/ --type kv --drop-oldest", "", kms.OpCreateMount,
			&kms.CreateMountRequest{
				Path: "team/kv", Type: "kv", DropOldest: new(true)}, "MAX VERSIONS", `"path"`},
		"mount tune": {"mount tune kv --max-versions 0", "", kms.OpUpdateMount, &kms.UpdateMountRequest{
			Path: "kv", MaxVersions: new(0)}, "MAX VERSIONS", `"path"`},
		"mount describe": {"mount describe a/b", "", kms.OpDescribeMount, mount, "CAS REQUIRED", `"path"`},
		"mount disable":  {"mount disable a/b", "", kms.OpDeleteMount, mount, "disabled", "{}"},
		"mount list": {"mount list --limit 5", "", kms.OpListMounts, &kms.ListMountsRequest{Limit: 5}, "a/b",
			`"mounts"`},
		"secret delete":      {"secret delete kv/a", "", kms.OpDeleteSecretVersions, &kms.SecretVersionsRequest{Name: "kv/a"}, "Deleted", "{}"},
		"secret undelete":    {"secret undelete kv/a 1 2", "", kms.OpUndeleteSecretVersions, two, "Undeleted", "{}"},
		"secret destroy":     {"secret destroy kv/a 1 2 --yes", "", kms.OpDestroySecretVersions, two, "Destroyed", "{}"},
		"secret destroy-all": {"secret destroy-all kv/a --yes", "", kms.OpDestroySecret, one, "destroyed", "{}"},
	}
}

func TestSecretsAreNotDestroyedUnasked(t *testing.T) {
	n := &node{}
	env := serve(t, n)
	for _, args := range []string{"secret destroy kv/a 1", "secret destroy-all kv/a", "secret destroy kv/a --yes", "secret destroy kv/a 0 --yes"} {
		if code, _, stderr := lockstep(t, env, "", strings.Fields(args)...); code != 2 || len(n.calls) > 0 {
			t.Errorf("%s: %d %s, %d calls", args, code, stderr, len(n.calls))
		}
	}
}

func TestSecretsAreRefusedForTheTrueReason(t *testing.T) {
	n := &node{}
	env := serve(t, n)
	for _, tt := range []struct {
		args, stdin string
		code        int
		says        string
	}{
		{"kv/a", "", 1, "not JSON, at line 1;"},
		{"kv/a", "{\n\"a\": \"hunter2\",\n}", 1, "not JSON, at line"},
		{"kv/a", "{\n\"a\": \"hunter2\xe4\"}", 1, "not UTF-8 at line 2, but perhaps Latin-1"},
		{"kv/a a=-", "hunter2\xe4", 1, "not UTF-8"},
		{"kv/a a=-", "hunter2\x00", 1, "base64"},
		{"kv/a a=-", "", 1, "the input is empty"},
		{"kv/a a=hunter2\xe4", "", 1, "argument 1 after NAME is not UTF-8"},
		{"kv/a --random \xe4", "", 1, "--random is not UTF-8"},
		{"kv/\xe4 a=b", "", 1, "may be Latin-1"},
		{"kv/a a=@hunter2", "", 1, `use \@`},
		{"kv/a a=b hunter2", "", 2, "argument 2 after NAME is not FIELD=VALUE"},
		{"kv/a a=hunter2 a=b", "", 2, "twice"},
		{"kv/a a=- b=-", "hunter2", 2, "only one field"},
		{"kv/a a=hunter2 --random b", "", 2, "used together"},
		{"a=hunter2 b=c", "", 2, "NAME is missing"},
	} {
		code, _, stderr := lockstep(t, env, tt.stdin, strings.Fields("secret put "+tt.args)...)
		if code != tt.code || !strings.Contains(stderr, tt.says) || strings.Contains(stderr, "hunter2") ||
			len(n.calls) > 0 {
			t.Errorf("%q of %q: %d %s", tt.args, tt.stdin, code, stderr)
		}
	}
}

func TestSecretFields(t *testing.T) {
	env, file := serveService(t), filepath.Join(t.TempDir(), "ca.pem")
	saveFile(t, file, "one\r\ntwo\n")
	outputOf(t, env, "pa\"ss<\n", "secret", "put", "kv/a", "url=a=b", "empty=", `at=\@ä`, "ca=@"+file, "password=-")
	for field, want := range map[string]string{"url": "a=b", "empty": "", "at": "@ä", "ca": "one\r\ntwo\n",
		"password": "pa\"ss<\n"} {
		if got := outputOf(t, env, "", "secret", "get", "kv/a", "--field", field); got != want {
			t.Errorf("%s is %q, want %q", field, got, want)
		}
	}
	outputOf(t, env, `{"n": 12345678901234567890, "null": null}`, "secret", "put", "kv/a")
	for args, want := range map[string]string{"n": "12345678901234567890\n", "null": "null\n",
		"url --version 1 -o json": "\"a=b\"\n"} {
		if got := outputOf(t, env, "", strings.Fields("secret get kv/a --field "+args)...); got != want {
			t.Errorf("%s is %q, want %q", args, got, want)
		}
	}
	code, stdout, stderr := lockstep(t, env, "", "secret", "get", "kv/a", "--field", "url")
	if code != 1 || stdout != "" || !strings.Contains(stderr, `no field "url"; it has ["n" "null"]`) {
		t.Errorf("%d %q %q", code, stdout, stderr)
	}

	// The cluster gives the same reason to a caller without the command line.
	c, err := client.New(client.Config{Addrs: []string{env["LOCKSTEP_ADDR"]},
		AccessKeyID: env["LOCKSTEP_ACCESS_KEY_ID"], SecretAccessKey: env["LOCKSTEP_SECRET_ACCESS_KEY"]})
	if err != nil {
		t.Fatal(err)
	}
	_, err = c.PutSecret(t.Context(), &kms.PutSecretRequest{Name: "kv/a", Value: []byte("{\"a\":\"\xe4\"}")})
	if kms.CodeOf(err) != kms.CodeValidation || !strings.Contains(err.Error(), "Latin-1") {
		t.Error(err)
	}
}
