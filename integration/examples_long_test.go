//go:build long

package integration

import (
	"bytes"
	"crypto/rand"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/internal/testutil/launch"
	"github.com/lockstep-kms/lockstep/internal/testutil/manual"
	"github.com/lockstep-kms/lockstep/internal/testutil/need"
	"github.com/lockstep-kms/lockstep/kms"
)

// TestExamples runs docs/integrations/rest.md and the programs of examples/ against a cluster from 'lockstep setup'.
// The Go and Python programs each run on the output of the other.
func TestExamples(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	check(t, launch.Build(t.Context(), dir, "examples/..."))
	check(t, launch.DependOn("../examples", "../sdk"))
	c := startSetup(t, dir)
	user := followRESTPage(t, c) // It creates alias/app.
	_, err := c.client().CreateKey(background(t),
		&kms.CreateKeyRequest{AliasName: "alias/release", KeySpec: kms.ECCNISTP256, KeyUsage: kms.SignVerify})
	check(t, err)
	testJavaAndNode(t, user)
	bash(t, dir, c.env(), "lockstep secret put kv/shop/db password=example")
	t.Run("installed clients", func(t *testing.T) { testInstalledClients(t, user) })

	env := append(c.env(), "AWS_ENDPOINT_URL_KMS="+c.addrs[0], "AWS_CA_BUNDLE="+c.caFile,
		"AWS_ACCESS_KEY_ID="+c.root.AccessKeyID, "AWS_SECRET_ACCESS_KEY="+string(c.root.SecretAccessKey),
		"AWS_REGION=us-east-1", "AWS_DEFAULT_REGION=us-east-1", "AWS_EC2_METADATA_DISABLED=true",
		"AWS_CONFIG_FILE="+os.DevNull, "AWS_SHARED_CREDENTIALS_FILE="+os.DevNull)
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
	bash(t, dir, env, "lockstep key public-key alias/release >release.pem")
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

	// The page's program is built in a module of its own, as the page says.
	root, err := launch.Root()
	check(t, err)
	program := manual.Blocks(t, restPage, "Go")
	check(t, os.Mkdir(filepath.Join(dir, "shop"), 0o700))
	check(t, os.WriteFile(filepath.Join(dir, "shop", "main.go"), []byte(program[1]), 0o600))
	build := exec.Command("sh", "-ec", "go mod init shop\n"+strings.Replace(program[0], "../lockstep", root, 1)+
		"go build -ldflags='-s -w' -o ../first")
	build.Dir, build.Env = filepath.Join(dir, "shop"), append(os.Environ(), "GOPROXY=off")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("the program of the page: %v: %s", err, out)
	}

	// The programs that retry begin at the dead leader. The first one also has to outlast the election.
	addrs := "LOCKSTEP_ADDR=" + c.killLeader()
	env = append(env, addrs)
	created := must(run(nil, script("retry.py")))
	for _, program := range [][]string{script("retry.py"), {dir + "/retry"}, {dir + "/retry"}} {
		if again := must(run(nil, program)); len(created) < 36 || !bytes.Equal(created, again) {
			t.Errorf("%s made the key %s after %s", program, again, created)
		}
	}
	said := bash(t, dir, append(user, addrs), "lockstep run --secret kv/shop/db --keep-credentials -- ./first")
	if len(said) < 100 {
		t.Errorf("the program of the page says %s", said)
	}
}

// testInstalledClients installs the Python and JavaScript packages outside the checkout, and runs the page's programs.
func testInstalledClients(t *testing.T, env []string) {
	need.Program(t, "npm")
	need.Program(t, "git")
	if exec.Command("/usr/bin/python3", "-c", "import setuptools, wheel, pip").Run() != nil {
		need.Missing(t, "pip is missing (apt-get install python3-pip python3-setuptools python3-wheel)")
	}
	dir := t.TempDir()
	check(t, os.CopyFS(filepath.Join(dir, "lockstep", "sdk"), os.DirFS("../sdk")))
	packClients(t, filepath.Join(dir, "lockstep", "dist"))
	env = slices.Concat(env, []string{"PIP_NO_INDEX=1", "npm_config_offline=true"})
	python := manual.Blocks(t, restPage, "Python")
	node := manual.Blocks(t, restPage, "JavaScript")
	check(t, os.WriteFile(filepath.Join(dir, "first.py"), []byte(python[1]), 0o600))
	check(t, os.WriteFile(filepath.Join(dir, "first.mjs"), []byte(node[1]), 0o600))

	const venv = `/usr/bin/python3 -m venv --system-site-packages --without-pip venv; . venv/bin/activate
		pip() { python -m pip -q "$@" --no-build-isolation; }; `
	const commit = `git -C ../lockstep init -q; git -C ../lockstep add sdk
		git -C ../lockstep -c user.name=test -c user.email=test@example.com commit -qm sdk; `
	fromGit := strings.Replace(python[0], "../lockstep/dist/lockstep_kms-*.whl",
		`"git+file://$PWD/../lockstep#subdirectory=sdk/python"`, 1)
	for name, script := range map[string]string{
		"wheel": venv + python[0] + "test -f venv/lib/*/site-packages/lockstep_kms/py.typed",
		"git":   venv + commit + fromGit,
		"npm":   "echo {} >package.json; " + node[0] + "test -f node_modules/lockstep-kms/types.d.ts",
	} {
		bash(t, dir, env, "mkdir "+name+"; cd "+name+"; "+script)
	}

	need.Program(t, "esbuild")
	const bundled = `cd npm; esbuild first.mjs --bundle --platform=node --format=esm --outfile=../bundle.mjs
		node ../bundle.mjs`
	const required = `cd npm; node -e 'require("lockstep-kms").Client.fromEnv()
		.getSecret("kv/shop/db").then(({ fields }) => console.log(fields.password))'`
	check(t, os.RemoveAll(filepath.Join(dir, "lockstep")))
	for _, program := range []string{"wheel/venv/bin/python first.py", "git/venv/bin/python first.py",
		"mv first.mjs npm; node npm/first.mjs", bundled, required} {
		if got, want := bash(t, dir, env, program), "example\n"; got != want {
			t.Errorf("%s printed %q, want %q", program, got, want)
		}
	}
}

// packClients writes the clients' files of a release into a new directory.
func packClients(t *testing.T, dist string) {
	check(t, launch.DependOn("../deploy"))
	cmd := exec.CommandContext(t.Context(), "bash", "-ec",
		`mkdir "$0"; go build -C ../deploy/tools -o "$0/pack" ./pack; bash ../deploy/clients.sh "$0/pack" "$0"`, dist)
	cmd.Env = append(os.Environ(), "SOURCE_DATE_EPOCH=315532800")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}

// testJavaAndNode runs those two programs with the given environment.
func testJavaAndNode(t *testing.T, env []string) {
	for program, file := range map[string]string{"java": "EncryptField.java", "node": "encrypt-field.mjs"} {
		t.Run(program, func(t *testing.T) {
			need.Program(t, program)
			run := func(variables ...string) (string, error) {
				cmd := exec.CommandContext(t.Context(), program, "../examples/"+file)
				cmd.Env = slices.Concat(env, variables)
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
