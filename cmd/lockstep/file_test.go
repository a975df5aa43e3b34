package main

import (
	"bytes"
	"encoding/base64"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"filippo.io/age"

	"github.com/lockstep-kms/lockstep/internal/testutil/manual"
	"github.com/lockstep-kms/lockstep/internal/testutil/need"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// serveService starts a real service behind the REST door, and returns the environment for its clients.
func serveService(t *testing.T) map[string]string {
	cluster := servicetest.New(t)
	s := httptest.NewServer(handler(&node{}, cluster.Node(servicetest.Options{}).Service))
	t.Cleanup(s.Close)
	return map[string]string{"LOCKSTEP_ADDR": s.URL, "LOCKSTEP_ACCESS_KEY_ID": cluster.Root.AccessKeyID,
		"LOCKSTEP_SECRET_ACCESS_KEY": cluster.Root.Secret}
}

// serveFiles is serveService with the key alias/app.
func serveFiles(t *testing.T) map[string]string {
	env := serveService(t)
	outputOf(t, env, "", "key", "create", "--alias", "alias/app")
	return env
}

// outputOf runs a command line that must succeed.
func outputOf(t *testing.T, env map[string]string, stdin string, args ...string) string {
	t.Helper()
	code, stdout, stderr := lockstep(t, env, stdin, args...)
	if code != 0 {
		t.Fatalf("%q: %s", args, stderr)
	}
	return stdout
}

func saveFile(t *testing.T, file, content string) {
	t.Helper()
	if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}

// contentOf returns the names and contents of the files in a folder, as one text.
func contentOf(t *testing.T, dir string) (all string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		b, _ := os.ReadFile(filepath.Join(dir, e.Name()))
		all += e.Name() + "=" + string(b) + ";"
	}
	return all
}

// shellCommand prepares a script that runs in a folder, with lockstep and age-plugin-lockstep on the PATH.
func shellCommand(t *testing.T, env map[string]string, dir, script string) *exec.Cmd {
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
	cmd.Dir, cmd.Env = dir, []string{"PATH=" + os.Getenv("PATH"), "HOME=" + dir}
	for name, value := range env {
		cmd.Env = append(cmd.Env, name+"="+value)
	}
	return cmd
}

const agePart = 64 << 10

func TestFileRoundTrip(t *testing.T) {
	t.Parallel()
	env, dir := serveFiles(t), t.TempDir()
	for _, size := range []int{0, 1, agePart, 2*agePart + 1} {
		plain := strings.Repeat("\xfe", size)
		for _, form := range []string{"--armor=false", "--armor"} {
			sealed := outputOf(t, env, plain, "file", "encrypt", "alias/app", form, "--context", "a b=c&ä")
			if outputOf(t, env, sealed, "file", "decrypt", "--key", "alias/app", "--context", "a b=c&ä") != plain {
				t.Errorf("%d bytes come back as others, with %s", size, form)
			}
		}
	}

	// A file outlives a rotation and its alias. Its plaintext replaces the file that a link leads to.
	sealed := outputOf(t, env, "new", "file", "encrypt", "alias/app")
	outputOf(t, env, "", "key", "rotate", "alias/app")
	outputOf(t, env, "", "alias", "delete", "alias/app")
	saveFile(t, filepath.Join(dir, "out"), "old and longer")
	if err := os.Symlink("out", filepath.Join(dir, "link")); err != nil {
		t.Skip("the file system has no links: ", err)
	}
	said := outputOf(t, env, sealed, "file", "decrypt", "--out", filepath.Join(dir, "link"), "-o", "json")
	info, err := os.Stat(filepath.Join(dir, "out"))
	if got := contentOf(t, dir); got != "link=new;out=new;out.~1~=old and longer;" || err != nil ||
		info.Mode().Perm() != 0o600 || !strings.Contains(said, `"bytes": 3`) {
		t.Errorf("%s %v %s", got, info.Mode(), said)
	}
}

func TestArmoredFileFromPowerShell(t *testing.T) {
	t.Parallel()
	env, plain := serveFiles(t), strings.Repeat("\xfe", agePart+1)
	armored := strings.ReplaceAll(outputOf(t, env, plain, "file", "encrypt", "alias/app", "--armor"), "\n", "\r\n")

	for encoding, saved := range map[string]string{
		"UTF-8":  "\uFEFF" + armored,
		"UTF-16": "\xff\xfe" + strings.ReplaceAll(armored, "", "\x00")[1:],
	} {
		if got := outputOf(t, env, saved, "file", "decrypt"); got != plain {
			t.Errorf("%s with a mark: got %d bytes, want the %d of the plaintext", encoding, len(got), len(plain))
		}
	}
}

func TestDamagedFileLeavesNothing(t *testing.T) {
	t.Parallel()
	env, dir := serveFiles(t), t.TempDir()
	outputOf(t, env, "", "key", "create", "--alias", "alias/other")
	sealed := outputOf(t, env, strings.Repeat("x", 2*agePart+100), "file", "encrypt", "alias/app",
		"--context", "db=shop")
	flipped := []byte(sealed)
	flipped[len(flipped)-200] ^= 1
	var foreign bytes.Buffer
	//lint:ignore SA1019 Keys that are not post-quantum must keep working.
	identity, _ := age.GenerateX25519Identity()
	if w, err := age.Encrypt(&foreign, identity.Recipient()); err != nil || w.Close() != nil {
		t.Fatal(err)
	}
	saveFile(t, filepath.Join(dir, "there"), "precious")
	for name, tt := range map[string]struct{ file, flags, says string }{
		"cut in a part":     {sealed[:len(sealed)-1], "", "truncated or modified"},
		"cut after a part":  {sealed[:len(sealed)-116], "", "truncated or modified"},
		"cut in the header": {sealed[:40], "", "truncated or modified"},
		"longer":            {sealed + "x", "", "truncated or modified"},
		"a bit changed":     {string(flipped), "", "truncated or modified"},
		"another context":   {strings.Replace(sealed, "db=shop", "db=test", 1), "", "header may have been changed"},
		"a later version":   {strings.Replace(sealed, "lockstep v1", "lockstep v2", 1), "", "later release"},
		"with CRLF":         {strings.ReplaceAll(sealed, "\n", "\r\n"), "", "a text conversion"},
		"armor with blanks": {"-----BEGIN AGE ENCRYPTED FILE----- \n", "", "trailing spaces"},
		"empty":             {"", "", "is empty"},
		"not encrypted":     {"hello", "", "not an age file"},
		"for age's own key": {foreign.String(), "", "X25519, not under a Lockstep key: decrypt it with age"},
		"not that key":      {sealed, "--key alias/other", "the file header specifies key arn:"},
		"not that context":  {sealed, "--context db=test", "not encrypted with the context db=test"},
	} {
		for _, out := range []string{"new", "there"} {
			args := append(strings.Fields("file decrypt "+tt.flags), "--out", filepath.Join(dir, out))
			code, _, stderr := lockstep(t, env, tt.file, args...)
			if left := contentOf(t, dir); code != 1 || !strings.Contains(stderr, tt.says) || left != "there=precious;" {
				t.Fatalf("%s: %d %s%.50s", name, code, stderr, left)
			}
		}
	}
	if code, _, stderr := lockstep(t, env, string(flipped), "file", "decrypt"); code != 1 ||
		!strings.Contains(stderr, "the output is incomplete") {
		t.Errorf("to a pipe: %d %s", code, stderr)
	}
}

// A header costs a bounded number of requests, and cannot have any ciphertext decrypted that is not a file key.
func TestHostileFileHeader(t *testing.T) {
	t.Parallel()
	header := func(stanzas int) string {
		return "age-encryption.org/v1\n" + strings.Repeat("-> lockstep v1 "+testARN+"\nc2VhbGVk\n", stanzas) +
			"--- " + base64.RawStdEncoding.EncodeToString(make([]byte, 32)) + "\n"
	}
	for stanzas, want := range map[int]int{16: 16, 17: 0, 5000: 0} {
		n := &node{}
		code, _, stderr := lockstep(t, serve(t, n), header(stanzas), "file", "decrypt")
		if code != 1 || len(n.calls) != want {
			t.Errorf("%d stanzas: %d requests, %s", stanzas, len(n.calls), stderr)
		}
		for _, call := range n.calls {
			r := call.Request.(*kms.DecryptRequest)
			if r.EncryptionContext["lockstep:purpose"] != "file" || r.KeyID != testARN {
				t.Fatalf("%+v", r)
			}
		}
	}
}

func TestFileSlips(t *testing.T) {
	t.Parallel()
	env, dir := serveFiles(t), t.TempDir()
	file := filepath.Join(dir, "a")
	saveFile(t, file, "precious")
	if err := os.Link(file, filepath.Join(dir, "b")); err != nil {
		t.Skip("the file system has no links: ", err)
	}
	for args, says := range map[string]string{
		"alias/app --in $/a --out $/a":            "the same file",
		"alias/app --in $/a --out $/b":            "the same file",
		"alias/app $/a":                           "specify files with --in and --out",
		"alias/app -o $/a":                        "output file, use --out",
		"alias/app -o json":                       "needs --out",
		"alias/app --in $":                        "is a folder",
		"alias/app --out $":                       "names the folder",
		"alias/app --out $/no/c":                  "/no/c: no such file",
		"alias/none --out $/a --overwrite":        "was not written: Alias",
		"alias/app --out $/a":                     "not an encrypted file",
		"alias/app --context lockstep:purpose=kv": "set by Lockstep",
	} {
		code, _, stderr := lockstep(t, env, "x", strings.Fields("file encrypt "+strings.ReplaceAll(args, "$", dir))...)
		if left := contentOf(t, dir); code == 0 || !strings.Contains(stderr, says) || left != "a=precious;b=precious;" {
			t.Fatalf("%s: %d %s%.50q", args, code, stderr, left)
		}
	}
}

func TestReplacedFileIsKept(t *testing.T) {
	t.Parallel()
	env, dir := serveFiles(t), t.TempDir()
	plain, sealed := filepath.Join(dir, "x"), filepath.Join(t.TempDir(), "x.age")
	encrypt := []string{"file", "encrypt", "alias/app", "--out", sealed}
	outputOf(t, env, "whole dump", encrypt...)
	for _, flag := range []string{"--overwrite=false", "--overwrite"} {
		if code, _, stderr := lockstep(t, env, "", append(encrypt, flag)...); code != 1 ||
			!strings.Contains(stderr, "the input is empty") {
			t.Errorf("no input, %s: %d %s", flag, code, stderr)
		}
	}
	outputOf(t, env, "whole", encrypt...)
	outputOf(t, env, "w", encrypt...)
	saveFile(t, plain, "newer work")
	for _, tt := range []struct{ in, flag, want string }{
		{".~1~", "--overwrite=false", "x=whole dump;x.~1~=newer work;"},
		{".~1~", "--overwrite=false", "x=whole dump;x.~1~=newer work;"},
		{".~2~", "--overwrite", "x=whole;x.~1~=newer work;"},
	} {
		lockstep(t, env, "", "file", "decrypt", "--in", sealed+tt.in, "--out", plain, tt.flag)
		if got := contentOf(t, dir); got != tt.want {
			t.Errorf("%+v: %s", tt, got)
		}
	}
}

func TestTooMuchInputPointsToFile(t *testing.T) {
	t.Parallel()
	env := serveFiles(t)
	for _, size := range []int{5000, 5e6} {
		code, _, stderr := lockstep(t, env, strings.Repeat("x", size), "encrypt", "alias/app")
		if code != 1 || !strings.Contains(stderr, "4096") || !strings.Contains(stderr, "'lockstep file encrypt'") {
			t.Errorf("%d bytes: %d %s", size, code, stderr)
		}
	}
	sealed := outputOf(t, env, "x", "file", "encrypt", "alias/app")
	if _, _, stderr := lockstep(t, env, sealed, "decrypt"); !strings.Contains(stderr, "'lockstep file decrypt'") {
		t.Error(stderr)
	}
	// A cluster may have a higher limit, so the command must ask it.
	outputOf(t, serve(t, &node{}), strings.Repeat("x", 5000), "encrypt", "k")
}

// The manual's commands work with the real age, which reads what Lockstep wrote and writes what Lockstep reads.
func TestFilesPageWithAge(t *testing.T) {
	t.Parallel()
	need.Program(t, "age")
	script := "seq 30000 > backup.tar\n"
	for _, block := range manual.Blocks(t, "../../docs/reference/keys.md", "Files") {
		script += block + "cmp backup.tar restored.tar; rm restored.tar\n"
	}
	script += `lockstep file decrypt < second.tar.age | cmp - backup.tar
lockstep file identity > identity; age -d -i identity second.tar.age | cmp - backup.tar
LOCKSTEP_SECRET_ACCESS_KEY=wrong age -d -j lockstep second.tar.age 2>&1 | grep "lockstep whoami"`
	if out, err := shellCommand(t, serveService(t), t.TempDir(), script).CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
