package vaultdraft

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/internal/testutil/need"
)

// integration/clients/fromvault runs a script against a cluster, and tries the rights that it gives.

func newDraft() *Draft {
	return &Draft{Partition: "aws", Account: "111122223333", Region: "us-east-1",
		Mounts: []Mount{{Path: "secret", Engine: KV}, {Path: "old", Engine: KVVersion1},
			{Path: "was", Engine: KVVersion1, IsVersion2Here: true},
			{Path: "transit", Engine: Transit, KeysHere: []string{"ca", "ca-v2"},
				Keys: map[string]string{"ca": "ed25519", "ca-v1": "ed25519", "pay": "aes256-gcm96"}},
			{Path: "team/pay", Engine: Transit, NoUpsert: true, KeysHere: []string{"own"}}}}
}

func TestNamesFromVaultAreNotCode(t *testing.T) {
	need.Program(t, "sh")
	const hostile = "a'\"$(touch ran)`touch ran`;touch ran\ntouch ran\nEND\ntouch ran"
	d := newDraft()
	path, _ := json.Marshal("secret/data/" + hostile)
	d.AddPolicy(hostile, `{"path": {`+string(path)+`: {"capabilities": ["read"]}}}`)
	for _, kind := range []string{kubernetes, jwt, appRole, hostile} {
		list := []string{hostile}
		d.Methods = append(d.Methods, &Method{Path: kind + hostile, Type: kind,
			Config: MethodConfig{BoundIssuer: map[string]string{jwt: "https://" + hostile}[kind], DefaultRole: hostile},
			Roles: []*Role{{Name: hostile, Config: RoleConfig{Policies: list, ServiceAccounts: list, Namespaces: list,
				Audiences: list, Subject: hostile, LoginConfig: LoginConfig{RoleID: hostile}}}}})
	}
	script := d.Script()
	// The variables' names come from the paths, so the script's own checks are turned into assignments.
	script = regexp.MustCompile(`:\?set it[^}]*`).ReplaceAllString(script, ":="+os.DevNull)
	cmd := exec.Command("sh", "-c", "lockstep() { [ $2 != get ]; }\n"+script)
	cmd.Dir = t.TempDir()
	if out, err := cmd.CombinedOutput(); err != nil || len(out) > 0 {
		t.Errorf("%v: %s\n%s", err, out, script)
	}
	if _, err := os.Stat(filepath.Join(cmd.Dir, "ran")); err == nil {
		t.Errorf("a name was run:\n%s", script)
	}
}

func TestScriptGoesToItsCluster(t *testing.T) {
	d, dir := newDraft(), t.TempDir()
	d.AddPolicy("p", `path "secret/data/a" { capabilities = ["read"] }`)
	if err := os.WriteFile(filepath.Join(dir, "lockstep"), []byte("#!/bin/sh\necho \"$*\""), 0o700); err != nil {
		t.Fatal(err)
	}
	out, err := exec.Command("sh", "-c", "PATH="+dir+"\n"+WithFlags(d.Script(), " --profile 'a b'")).CombinedOutput()
	if err != nil || !strings.HasSuffix(string(out), " --profile a b\n") {
		t.Errorf("%v: %s", err, out)
	}
}

func FuzzPolicy(f *testing.F) {
	f.Add(`path "secret/+/a*" { capabilities = ["read"] } path "*" { policy = "sudo" }`)
	f.Add(`{"path": {"transit/keys/{{a}}": {"capabilities": ["deny"], "allowed_parameters": {"a": []}}}}`)
	f.Fuzz(func(t *testing.T, policy string) {
		d := newDraft()
		d.AddPolicy("p", policy)
		if n := strings.Count(d.Script(), "\nEND\n"); n > 1+len(d.Policies[0].More) {
			t.Errorf("the script has %d ends of a policy", n)
		}
		if remarks := strings.Join(d.Remarks(), " "); strings.Contains(remarks, "the draft would also allow") {
			t.Error(remarks)
		}
	})
}
