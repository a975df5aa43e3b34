package main

import (
	"net/http"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
)

// isTold runs a command on a terminal. It must succeed, with the remark on standard error.
func (p person) isTold(line, remark string) {
	p.t.Helper()
	code, _, said := onScreen(p.t, p.env, p.input, strings.Fields(line)...)
	if code != 0 || !strings.Contains(said, remark) {
		p.t.Errorf("%s: status %d, want %q: %s", line, code, remark, said)
	}
}

func TestSecretPutNamesDroppedFields(t *testing.T) {
	root := newRoot(t)
	noRead := root.intercepted(func(r *http.Request) {
		if r.Method == http.MethodGet {
			t.Error("needless read of", r.URL)
		}
	})
	root.isTold("secret put kv/a user=u password=a"+noRead, "")
	root.piping("a=b").does("secret put kv/b a=b", "secret put kv/b a=c"+noRead, "secret put kv/b --random a"+noRead,
		"secret put kv/b --env-file -"+noRead)
	_, _, said := onScreen(t, root.env, "", "secret", "put", "kv/a", "password=b")
	if !strings.Contains(said, `dropped the fields ["user"]`) {
		t.Fatal(said)
	}
	root.does(strings.TrimPrefix(strings.Split(said, "'")[1], "lockstep"), "secret patch kv/a password=b")
	root.gets(0, "secret get kv/a", `{"password":"b","user":"u"}`)
	if _, _, said := onScreen(t, root.env, "", "secret", "put", "kv/b", "a=c", "b=c"); said != "" {
		t.Error(said)
	}
	root.isTold("secret put kv/b a=c b=c stripe-key=c", "will refuse this secret")
	root.does("secret delete kv/b")
	root.isTold("secret put kv/b a=b", "could not be")
	root.does("secret update kv/b --max-versions 1")
	root.isTold("secret put kv/b a=b"+noRead, "is destroyed")
}

func TestDeleteMaterialNamesSecrets(t *testing.T) {
	n := &node{}
	env := serve(t, n)
	code, _, stderr := onScreen(t, env, "", "key", "delete-material", "k")
	if code != 0 || !strings.Contains(stderr, "kv/a") || n.calls[1].Request.(*kms.ListSecretsRequest).KeyID != testARN {
		t.Errorf("%d %q", code, stderr)
	}
	n.refuse = map[*kms.Operation]error{kms.OpListSecrets: kms.Errorf(kms.CodeAccessDenied, "You may not.")}
	code, _, stderr = onScreen(t, env, "", "key", "delete-material", "k")
	if code != 0 || !strings.Contains(stderr, "Could not check") {
		t.Errorf("without permission to list: %d %q", code, stderr)
	}
	if code, _, stderr = lockstep(t, env, "", "key", "delete-material", "k"); code != 0 || stderr != "" {
		t.Errorf("a script must not try to list: %d %q", code, stderr)
	}
}

func TestKMIPRevokeCautionsAScript(t *testing.T) {
	n := &node{answers: map[*kms.Operation]any{
		kms.OpRevokeKMIPClient: &kms.KMIPClientEntry{Name: "shop", Certificates: make([]kms.KMIPCertificateEntry, 1)}}}
	env := serve(t, n)

	for _, output := range []string{"table", "json"} {
		n.calls = nil
		code, out, said := lockstep(t, env, "", "kmip", "client", "revoke", "shop", "--keep", "3f9a1c07be52",
			"-o", output)
		if code != 0 || !strings.Contains(said, "locked out") || strings.Contains(out, "locked") || len(n.calls) != 1 {
			t.Errorf("got status %d, %d requests, %q and %q; want one request, and a caution on standard error",
				code, len(n.calls), out, said)
		}
	}
}

func TestKMIPRevokeChecksUsageOnlyOnATerminal(t *testing.T) {
	n := newKMIPNode(t)
	n.does("kmip client create shop --scope s --out " + n.dir + "old")
	_, revoke, _ := strings.Cut(n.does("kmip client renew shop --out "+n.dir+"new"), " lockstep ")
	n.sees(revoke, "!Warning")
	n.isTold(revoke, "kmip client renew shop --cert FILE --out DIR")
	n.register("new")
	if code, _, said := onScreen(t, n.env, "", strings.Fields(revoke)...); code != 0 || said != "" {
		t.Errorf("with a used certificate: %d %q", code, said)
	}
}

func TestSecretWritesWarnOfTheVersionLimit(t *testing.T) {
	root := newRoot(t)
	for range 224 {
		root.does("secret put kv/a a=b")
	}
	root.isTold("secret put kv/a a=c", "has 225 versions")
	root.isTold("secret patch kv/a a=d", "has 226 versions")
}
