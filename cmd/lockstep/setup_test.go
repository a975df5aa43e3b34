package main

import (
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/profile"
	"github.com/lockstep-kms/lockstep/internal/platform"
	"github.com/lockstep-kms/lockstep/server/config"
)

// setUp runs 'lockstep setup --out prod' with more arguments, expects an exit status, and returns the output.
func setUp(t *testing.T, want int, args string) string {
	t.Helper()
	code, stdout, stderr := lockstep(t, nil, "", strings.Fields("setup --out prod "+args)...)
	if code != want {
		t.Fatalf("%s: exit status %d: %s%s", args, code, stdout, stderr)
	}
	return stdout + stderr
}

// filesBelow returns the content of every file below the working directory.
func filesBelow(t *testing.T) map[string]string {
	t.Helper()
	all := map[string]string{}
	err := filepath.WalkDir(".", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		content, err := os.ReadFile(path)
		all[filepath.ToSlash(path)] = string(content)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// checkedConfig returns the configuration in a node's folder, which has to pass 'server --check'.
func checkedConfig(t *testing.T, dir string) config.Node {
	t.Helper()
	file := filepath.Join(dir, "config.yaml")
	// The configured paths may belong to a node on this machine.
	code, stdout, stderr := lockstep(t, nil, "", "server", "--config", file, "--check",
		"--data-dir", t.TempDir(), "--audit-file", filepath.Join(t.TempDir(), "audit.jsonl"))
	c, err := config.Load(file, func(string) (string, bool) { return "", false }, nil)
	if code != 0 || err != nil || strings.Contains(stdout, "_tls") {
		t.Fatalf("%s: %v: %s%s", dir, err, stdout, stderr)
	}
	return c
}

func mustSucceed(t *testing.T, errs ...error) {
	t.Helper()
	for _, err := range errs {
		if err != nil {
			t.Fatal(err)
		}
	}
}

func TestSetupWritesValidNodes(t *testing.T) {
	t.Chdir(t.TempDir())
	setUp(t, 0, "null=KMS1.example.com 2=10.0.0.2:443 ca=2001:db8::3 name=[2001:db8::4]:9000 --host kms.example.com")
	p, err := profile.Read("prod/operator")
	mustSucceed(t, err)
	want := []string{"https://kms1.example.com:8200", "https://10.0.0.2:443", "https://[2001:db8::3]:8200",
		"https://[2001:db8::4]:9000"}
	if !slices.Equal(p.Addrs, want) || p.InitToken == p.MetricsToken {
		t.Errorf("the profile has %q", p.Addrs)
	}
	first := checkedConfig(t, "prod/null")
	for i, name := range []string{"null", "2", "ca", "name"} {
		moved := filepath.Join(t.TempDir(), "lockstep")
		mustSucceed(t, os.Rename("prod/"+name, moved))
		c := checkedConfig(t, moved)
		if c.Name != name || c.APIAddr != want[i] || !slices.Equal(c.Peers, first.Peers) ||
			c.InitToken != string(p.InitToken) || c.MetricsToken != string(p.MetricsToken) ||
			c.DataDir != "/var/lib/lockstep/data" || !strings.HasSuffix(c.PeerAddr, c.PeerListen) {
			t.Errorf("%s: %+v", name, c)
		}
		api, err := readCertificate(c.APITLS.CertFile)
		mustSucceed(t, err, api.VerifyHostname("kms.example.com"))
		for _, file := range []string{moved, moved + "/config.yaml", c.APITLS.KeyFile, c.PeerTLS.KeyFile} {
			if info, err := os.Stat(file); err != nil || info.Mode()&0o077 != 0 && runtime.GOOS != "windows" {
				t.Errorf("%s: %v %v", file, info, err)
			}
		}
		if _, err := os.Stat(moved + "/ca-key.pem"); err == nil {
			t.Errorf("%s has the CA's key", name)
		}
	}
}

func TestSetupCommentsOutValidSettings(t *testing.T) {
	t.Chdir(t.TempDir())
	setUp(t, 0, "a=a.example.com")
	all := regexp.MustCompile(`(?m)^( *)#(\w)`).ReplaceAllString(filesBelow(t)["prod/a/config.yaml"], "$1$2")
	mustSucceed(t, os.WriteFile("all.yaml", []byte(all), 0o600))
	c, err := config.Load("all.yaml", func(string) (string, bool) { return "", false }, nil)
	if err != nil || c.Backup.Schedule == 0 || c.Audit.Retain == 0 {
		t.Errorf("%v: %+v", err, c)
	}
}

func TestSetupOnOneMachine(t *testing.T) {
	for _, nodes := range []string{"a=127.0.0.1 b=127.0.0.2", "a=localhost b=::1", "a=host:8200 b=host:8201"} {
		t.Chdir(t.TempDir())
		said := setUp(t, 0, nodes)
		a, b := checkedConfig(t, "prod/a"), checkedConfig(t, "prod/b")
		if a.APIListen == b.APIListen || a.PeerListen == b.PeerListen || a.DataDir == b.DataDir ||
			a.Audit.File == b.Audit.File || !strings.Contains(said, "lockstep server --config") {
			t.Errorf("%s: %s\n%+v\n%+v", nodes, said, a, b)
		}
	}
}

func TestSetupOverwritesNothing(t *testing.T) {
	t.Chdir(t.TempDir())
	const three = "a=10.0.0.1 b=10.0.0.2 c=10.0.0.3"
	setUp(t, 0, three+" --host lb")
	// A run that was killed has left a draft, and has not written the last folder.
	mustSucceed(t, os.Rename("prod/c", "prod/.lockstep-setup-1"))
	before := filesBelow(t)
	setUp(t, 0, "d=10.0.0.4")
	setUp(t, 0, three+" d=10.0.0.4 --host lb")
	after := filesBelow(t)
	for name, content := range before {
		if isDraft := strings.Contains(name, ".lockstep-setup"); isDraft == (after[name] == content) {
			t.Errorf("%s was changed, or is a draft that was kept", name)
		}
	}
	a, c, d := checkedConfig(t, "prod/a"), checkedConfig(t, "prod/c"), checkedConfig(t, "prod/d")
	if !slices.Equal(a.Peers, c.Peers) || a.InitToken != c.InitToken || len(d.Peers) != 4 || d.InitToken != "" ||
		d.MetricsToken != a.MetricsToken || after["prod/d/ca.pem"] != after["prod/a/ca.pem"] {
		t.Errorf("%+v\n%+v\n%+v", a, c, d)
	}
	api, err := readCertificate(d.APITLS.CertFile)
	mustSucceed(t, err, api.VerifyHostname("lb"))

	for _, tt := range []struct{ away, args, want string }{
		{"", "a=10.0.0.9", "already has node a=10.0.0.1:8200"},
		{"", "e=10.0.0.4", "need the same port"},
		{"", "a=10.0.0.1 --host other", "cert renew"},
		{"prod/operator", "e=10.0.0.5", "restore the missing folder"},
		{"prod/operator/ca-key.pem", "e=10.0.0.5", "without the CA"},
		{"prod/operator/nodes.txt", "e=10.0.0.5", "did not create that folder"},
		{"prod/operator/added-d.txt", "d=10.0.0.4", "already exists: move it"},
		{"prod/a/api-key.pem", three, "lacks api-key.pem"},
	} {
		if tt.away != "" {
			mustSucceed(t, os.Rename(tt.away, "away"))
		}
		code, _, stderr := lockstep(t, nil, "", strings.Fields("setup --out prod "+tt.args)...)
		if tt.away != "" {
			mustSucceed(t, os.Rename("away", tt.away))
		}
		if code == 0 || !strings.Contains(stderr, tt.want) || !maps.Equal(after, filesBelow(t)) {
			t.Errorf("%+v: %d %s", tt, code, stderr)
		}
	}
}

func TestAddedNodesKeepLaterHosts(t *testing.T) {
	t.Chdir(t.TempDir())
	setUp(t, 0, "a=10.0.0.1")
	setUp(t, 0, "b=10.0.0.2 --host lb")
	outputOf(t, nil, "", "cert", "renew", "prod/a/api.pem", "--host", "lb2", "--ca", "prod/operator")
	said := setUp(t, 0, "c=10.0.0.3")
	if !strings.Contains(said, "api.pem --host lb2 --ca") || strings.Count(said, "cert renew") != 1 {
		t.Error(said)
	}
	api, err := readCertificate("prod/c/api.pem")
	mustSucceed(t, err, api.VerifyHostname("lb"))
}

func TestSetupLeavesTheDraftOfAnotherRun(t *testing.T) {
	t.Chdir(t.TempDir())
	mustSucceed(t, os.MkdirAll("prod/.lockstep-setup-1", 0o700))
	other, err := os.Open("prod")
	mustSucceed(t, err)
	defer other.Close()
	if err := platform.LockFile(other); err != nil {
		t.Skip("the system cannot lock a directory: ", err)
	}
	said := setUp(t, 1, "a=10.0.0.1")
	if _, err := os.Stat("prod/.lockstep-setup-1"); err != nil || !strings.Contains(said, "another") {
		t.Error(said, err)
	}
}

func TestSetupRefusesBeforeItWrites(t *testing.T) {
	t.Chdir(t.TempDir())
	for args, want := range map[string]string{
		"": "NAME=HOST is missing", "a": "as NAME=HOST", "a=": "as NAME=HOST", "../a=h": "a node name must have",
		"operator=h": "operator's folder", "a=https://h": "not a URL", "a=h:0": "a port must be",
		"a=h:65500": "a port must be",
		"a=0.0.0.0": "cannot connect", "a=fe80::1%eth0": "cannot connect", "a=10.0.0.256": "neither",
		"a=*.h": "neither", "a=:8200": "neither", "a=h a=i": "two nodes", "a=h b=H": "same port",
		"a=h b=h:8300": "same port", "a=localhost b=127.0.0.1": "same port", "a=h b=::1": "loopback",
		"a=h --host i:1": "--host", "a=h -o yaml": "--output", "a=" + strings.Repeat("h", 250): "too long",
		"a=h --backup-to b": "absolute", "a=h --backup-to /a/../home": "purpose", "a=h --backup-to s3://": "form",
		"a=h --backup-to /var/tmp": "purpose", "a=127.0.0.1 --backup-to nas:/x": "absolute",
		"a=h --backup-to nfs://b": "not supported",
		"a=h --backup-to /mnt/":   "purpose", "a=h --backup-to /var/lib/lockstep/data/b": "purpose",
		"a=::1 b=localhost --backup-to prod/b/data": "purpose", `a=h --backup-to /a"b`: "quotes",
		"a=h --audit-retain-size 255MiB": "at least", "a=h --audit-retain-size 20G": "unit",
		"a=h --audit-retain-size 8388608TiB": "unit",
	} {
		if said := setUp(t, 2, args); !strings.Contains(said, want) {
			t.Errorf("%s: %s", args, said)
		}
	}
	if _, err := os.Stat("prod"); err == nil {
		t.Error("a refused command has made its folder")
	}
}

// The steps that setup prints are those of the page, which integration/hosts follows.
func TestSetupPrintsTheStepsOfThePage(t *testing.T) {
	raw, err := os.ReadFile("../../docs/deploy/install.md")
	mustSucceed(t, err)
	adding, err := os.ReadFile("../../docs/operations/nodes.md")
	mustSucceed(t, err)
	oneLine := regexp.MustCompile(`\\\n *`)
	page := oneLine.ReplaceAllString(string(raw)+string(adding), "")
	t.Chdir(t.TempDir())
	said := setUp(t, 0, "kms1=kms1.example.com kms2=kms2.example.com kms3=kms3.example.com "+
		"--backup-to /mnt/backups/lockstep --audit-retain-size 20GiB") + setUp(t, 0, "kms4=kms4.example.com")
	steps := regexp.MustCompile(`(?m)^  (.*)$`).FindAllStringSubmatch(oneLine.ReplaceAllString(said, ""), -1)
	for _, step := range steps {
		first := regexp.MustCompile(`kms\d`).ReplaceAllString(step[1], "kms1")
		if !strings.Contains(page, "\n"+step[1]+"\n") && !strings.Contains(page, "\n"+first+"\n") {
			t.Errorf("the page lacks %q", step[1])
		}
	}
	if len(steps) < 9 {
		t.Error(said)
	}
}
