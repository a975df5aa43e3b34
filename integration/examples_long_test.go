//go:build long

package integration

import (
	"bytes"
	"crypto/rand"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/internal/testutil/launch"
	"github.com/lockstep-kms/lockstep/internal/testutil/need"
	"github.com/lockstep-kms/lockstep/kms"
)

// TestExamples runs the Go and Python programs of examples/, each on the output of the other.
func TestExamples(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{})
	for alias, request := range map[string]kms.CreateKeyRequest{
		"alias/app":     {},
		"alias/release": {KeySpec: kms.ECCNISTP256, KeyUsage: kms.SignVerify},
	} {
		request.AliasName = alias
		if _, err := c.Client().CreateKey(background(t), &request); err != nil {
			t.Fatal(err)
		}
	}
	dir := t.TempDir()
	check(t, launch.Build(t.Context(), dir, "examples/..."))
	check(t, launch.DependOn("../examples"))
	env := append(environment(c), "AWS_ENDPOINT_URL_KMS="+c.Nodes[0].APIAddr, "AWS_ACCESS_KEY_ID="+c.AccessKeyID, "AWS_SECRET_ACCESS_KEY="+c.SecretAccessKey,
		"AWS_REGION=us-east-1", "AWS_DEFAULT_REGION=us-east-1", "AWS_EC2_METADATA_DISABLED=true", "AWS_CONFIG_FILE="+os.DevNull, "AWS_SHARED_CREDENTIALS_FILE="+os.DevNull, "NO_PROXY=*")
	run := func(input []byte, program []string, args ...string) (out []byte, err error) {
		cmd := exec.CommandContext(t.Context(), program[0], append(program[1:], args...)...)
		var problem bytes.Buffer
		cmd.Env, cmd.Dir, cmd.Stdin, cmd.Stderr = env, dir, bytes.NewReader(input), &problem
		if out, err = cmd.Output(); err != nil {
			t.Logf("%s %v: %v: %s", program, args, err, problem.Bytes())
		}
		return out, err
	}
	must := func(out []byte, err error) []byte {
		t.Helper()
		check(t, err)
		return out
	}
	script := func(name string) []string {
		path, err := filepath.Abs("../examples/" + name)
		check(t, err)
		return []string{python(t), path}
	}

	for _, program := range [][]string{{dir + "/encrypt-field"}, script("encrypt_field.py")} {
		if said := string(must(run(nil, program))); said != "record 17: DE89 3704 0044 0532 0130 00\nrecord 18: it does not open\n" {
			t.Errorf("%s says %q", program, said)
		}
	}

	page, err := os.ReadFile("../docs/integrations/README.md")
	check(t, err)
	_, text, _ := strings.Cut(string(page), "```go\n")
	text, _, _ = strings.Cut(text, "```\n")
	check(t, os.WriteFile(filepath.Join(dir, "main.go"), []byte(text), 0o600))
	build := exec.Command("go", "build", "-ldflags=-s -w", "-o", dir+"/first", filepath.Join(dir, "main.go"))
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("the program of docs/integrations/README.md: %v: %s", err, out)
	}
	if said := must(run(nil, []string{dir + "/first"})); len(said) < 100 {
		t.Errorf("the program of docs/integrations/README.md says %s", said)
	}

	first, again := must(run(nil, []string{dir + "/retry"})), must(run(nil, []string{dir + "/retry"}))
	if len(first) < 36 || !bytes.Equal(first, again) {
		t.Errorf("run twice, it made the keys %s and %s", first, again)
	}
	first, again = must(run(nil, script("retry.py"))), must(run(nil, script("retry.py")))
	if len(first) < 36 || !bytes.Equal(first, again) {
		t.Errorf("run twice, the script made the keys %s and %s", first, again)
	}

	ours, theirs := []string{dir + "/encrypt-file"}, script("encrypt_file.py")
	for _, size := range []int{0, 64 << 10, 200_000} {
		content := make([]byte, size)
		rand.Read(content)
		for _, way := range [][2][]string{{ours, theirs}, {theirs, ours}} {
			sealed := must(run(content, way[0], "encrypt"))
			if back := must(run(sealed, way[1], "decrypt")); !bytes.Equal(back, content) {
				t.Errorf("%d bytes, encrypted by %s, are others", size, way[0])
			}
			if size < 200_000 {
				continue
			}
			cut := len(sealed) - len(content)%(64<<10) - 16 // at the end of a whole part
			if _, err := run(sealed[:cut], way[1], "decrypt"); err == nil {
				t.Errorf("a file that was cut off opens with %s", way[1])
			}
		}
	}

	check(t, os.WriteFile(filepath.Join(dir, "release.tar"), []byte("release"), 0o600))
	check(t, os.WriteFile(filepath.Join(dir, "other.tar"), []byte("other"), 0o600))
	said, err := command(t.Context(), t, c, "key", "public-key", "alias/release")
	check(t, err)
	check(t, os.WriteFile(filepath.Join(dir, "release.pem"), []byte(said), 0o600))
	ours, theirs = []string{dir + "/sign-release"}, script("sign_release.py")
	for _, way := range [][2][]string{{ours, theirs}, {theirs, ours}} {
		check(t, os.WriteFile(filepath.Join(dir, "release.tar.sig"), must(run(nil, way[0], "sign", "release.tar")), 0o600))
		if said := must(run(nil, way[1], "verify", "release.tar", "release.tar.sig", "release.pem")); strings.TrimSpace(string(said)) != "the signature is right" {
			t.Errorf("%s says %s", way[1], said)
		}
		if _, err := run(nil, way[1], "verify", "other.tar", "release.tar.sig", "release.pem"); err == nil {
			t.Errorf("%s takes the signature of another file", way[1])
		}
	}
}

// TestJavaAndNodeExamples runs those two programs against a node whose certificate is from a private CA.
func TestJavaAndNodeExamples(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{Nodes: 1, TLS: true})
	_, err := c.Client().CreateKey(background(t), &kms.CreateKeyRequest{AliasName: "alias/app"})
	check(t, err)
	for program, file := range map[string]string{"java": "EncryptField.java", "node": "encrypt-field.mjs"} {
		t.Run(program, func(t *testing.T) {
			need.Program(t, program)
			run := func(variables ...string) (string, error) {
				cmd := exec.CommandContext(t.Context(), program, "../examples/"+file)
				cmd.Env = append(append(environment(c), "LOCKSTEP_CACERT="+c.CACert()), variables...)
				out, err := cmd.CombinedOutput()
				return string(out), err
			}
			const want = "record 17: DE89 3704 0044 0532 0130 00\nrecord 18: it does not open\n"
			if said, err := run(); err != nil || !strings.HasSuffix(said, want) {
				t.Errorf("%v: %s", err, said)
			}
			for variable, reason := range map[string]string{
				"LOCKSTEP_CACERT=":                 "certificat",
				"LOCKSTEP_SECRET_ACCESS_KEY=wrong": "status 401",
			} {
				if said, err := run(variable); err == nil || !strings.Contains(said, reason) {
					t.Errorf("with %s: %v: %s", variable, err, said)
				}
			}
		})
	}
}

// python returns an interpreter that has the modules that the examples import. CI must have such an interpreter.
func python(t *testing.T) string {
	t.Helper()
	for _, path := range []string{"python3", "/usr/bin/python3"} {
		if exec.Command(path, "-c", "import boto3, cryptography").Run() == nil {
			return path
		}
	}
	need.Missing(t, "no Python here has boto3 and cryptography (apt-get install python3-boto3 python3-cryptography)")
	return ""
}
