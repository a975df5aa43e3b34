package integration

import (
	"crypto/rand"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/auth/oidc/oidctest"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/internal/testutil/effort"
	"github.com/lockstep-kms/lockstep/internal/testutil/freeport"
	"github.com/lockstep-kms/lockstep/internal/testutil/manual"
	"github.com/lockstep-kms/lockstep/internal/testutil/need"
	"github.com/lockstep-kms/lockstep/internal/testutil/wait"
	"github.com/lockstep-kms/lockstep/server/config"
)

const shopPassword = `it's $a # b`

// secretsPage follows "Secrets in applications" in a directory that stands in for the page's absolute paths.
type secretsPage struct {
	dir    string
	admin  string              // shell commands that set an administrator's credentials
	blocks map[string][]string // code blocks by heading
}

func (p secretsPage) write(t *testing.T, name, content string) {
	check(t, os.WriteFile(filepath.Join(p.dir, name), []byte(content), 0o700))
}

func (p secretsPage) command(t *testing.T, script string) *exec.Cmd {
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
	cmd.Dir = p.dir
	cmd.Env = []string{"PATH=" + p.dir + ":" + os.Getenv("PATH"), "HOME=" + p.dir, "TMPDIR=" + p.dir}
	return cmd
}

func (p secretsPage) run(t *testing.T, script, want string) string {
	t.Helper()
	out, err := p.command(t, script).CombinedOutput()
	if err != nil || !strings.Contains(string(out), want) {
		t.Fatalf("%s\n%v, want %q:\n%s", script, err, want, out)
	}
	return string(out)
}

// expandAll expands a template for each match of a pattern, one per line.
func expandAll(text, pattern, template string) (lines string) {
	re := regexp.MustCompile(pattern)
	for _, match := range re.FindAllString(text, -1) {
		lines += re.ReplaceAllString(match, template) + "\n"
	}
	return lines
}

func newSecretsPage(t *testing.T) secretsPage {
	c := testcluster.Start(t, testcluster.Options{Nodes: 1,
		Config: func(_ int, n *config.Node) { n.VaultListen = freeport.Addr(t) }})
	node := c.Nodes[0]
	p := secretsPage{dir: t.TempDir(), blocks: map[string][]string{}, admin: "export LOCKSTEP_ADDR=" + node.APIAddr +
		" LOCKSTEP_ACCESS_KEY_ID=" + c.AccessKeyID + " LOCKSTEP_SECRET_ACCESS_KEY=" + c.SecretAccessKey + "\n"}
	ci := oidctest.New(t)
	ci.SetNow(time.Now)
	const pods = "https://kubernetes.example.com"
	local := strings.NewReplacer("https://kms.example.com:8200", node.APIAddr,
		"https://kms.example.com:8400", "http://"+node.Config.VaultListen, "https://gitlab.example.com", ci.URL(),
		"--client-id", "--ca-file ca.pem --client-id", `"1m"`, `"1s"`, "/usr/bin", p.dir, "/usr/local/bin", p.dir,
		"/etc", p.dir, "/run/shop", p.dir, "/var/run/secrets/lockstep", p.dir)
	for _, heading := range []string{"Secrets in applications", "Shell scripts", "systemd", "Containers", "CI jobs",
		"OpenBao Agent", "Changing a secret"} {
		for _, block := range manual.Blocks(t, docs+"integrations/secrets.md", heading) {
			p.blocks[heading] = append(p.blocks[heading], local.Replace(block))
		}
	}
	check(t, os.Symlink(testcluster.Binary(t), filepath.Join(p.dir, "lockstep")))
	p.write(t, ".env", "# shop\nexport DB_PASSWORD=\"it's \\$a # b\"\n")
	p.write(t, "program", "#!/bin/sh\necho \"started $$ $DB_PASSWORD\"\n")
	p.write(t, "ca.pem", ci.CA())
	p.write(t, "jwks.json", ci.Keys())
	audience := strings.Fields(expandAll(p.blocks["Containers"][2], `audience: (\w+)`, "$1"))
	p.write(t, "token", ci.Token(map[string]any{"iss": pods, "aud": audience,
		"sub": "system:serviceaccount:shop:shop"}))
	p.write(t, "job", ci.Token(map[string]any{"aud": "lockstep",
		"sub": "project_path:acme/shop:ref_type:branch:ref:main"}))
	p.run(t, p.admin+"cp program shop; cp program deploy; lockstep oidc-provider create "+pods+
		" --jwks-file jwks.json --client-id lockstep", "")
	return p
}

func TestSecretsInApplications(t *testing.T) {
	t.Parallel()
	p := newSecretsPage(t)
	shell := p.admin + "set +e\n" + p.blocks["Shell scripts"][0]
	if out, err := p.command(t, shell).Output(); err == nil || len(out) > 0 {
		t.Errorf("the script continued after a failed read: %s", out)
	}
	p.run(t, p.admin+p.blocks["Secrets in applications"][0], shopPassword)
	p.run(t, shell, shopPassword)

	unit := p.blocks["systemd"]
	key := strings.Fields(expandAll(p.run(t, p.admin+unit[0], ""), `ACCESS KEY(?: ID)? +(\S+)`, "$1"))
	p.write(t, "shop.env", strings.NewReplacer("ACCESS-KEY-ID", key[0], "SECRET-ACCESS-KEY", key[1]).Replace(unit[1]))
	p.run(t, expandAll(unit[2], `EnvironmentFile=(.*)\nExecStart=(.*)`, "set -a; . $1; $2"), shopPassword)

	pod := p.blocks["Containers"]
	p.run(t, p.admin+pod[1], "")
	p.write(t, "pod.env", expandAll(pod[2], `name: (.*)\n +value: (.*)`, "$1=$2"))
	p.run(t, "set -a; . ./pod.env; lockstep run --secret kv/shop/env -- ./shop", shopPassword)

	job := p.blocks["CI jobs"]
	p.run(t, p.admin+job[0], "")
	p.run(t, "LOCKSTEP_ID_TOKEN=$(cat job)\n"+expandAll(job[1], `(LOCKSTEP_\w+): ([^{].*)`, "export $1=$2")+
		expandAll(job[1], `  - (.*)`, "$1"), shopPassword)

	p.run(t, p.admin+"printf new | "+p.blocks["Changing a secret"][0]+"stat -c %a password.txt; cat password.txt",
		"600\n"+shopPassword)

	t.Run("unit", p.verifyUnit)
	if effort.Long {
		t.Run("container", p.runContainer)
	}
	t.Run("agent", p.runAgent)
}

func (p secretsPage) verifyUnit(t *testing.T) {
	need.Program(t, "systemd-analyze")
	p.write(t, "shop.service", p.blocks["systemd"][2])
	out := p.run(t, "chmod 644 shop.service; systemd-analyze verify ./shop.service", "")
	if strings.Contains(out, "shop.service") {
		t.Error(out)
	}
}

func (p secretsPage) runContainer(t *testing.T) {
	if err := p.command(t, "docker info").Run(); err != nil {
		t.Skip("Docker is not available: ", err)
	}
	image := "lockstep-test-" + strings.ToLower(rand.Text())
	p.write(t, "Dockerfile", "FROM scratch\nCOPY root /\n"+p.blocks["Containers"][0])
	t.Cleanup(func() { _ = exec.Command("docker", "rmi", image).Run() })
	p.run(t, `mkdir -p image/root; cp Dockerfile lockstep image
cp --parents /bin/sh "$PWD/shop" "$PWD/token" $(ldd /bin/sh lockstep | grep -o '/[^ ]* ' | sort -u) image/root
docker build -q image -t `+image, "")
	for _, file := range []string{"shop.env", "pod.env"} {
		p.run(t, "docker run --rm --network host --env-file "+file+" "+image, "started 1 "+shopPassword)
	}
}

func (p secretsPage) runAgent(t *testing.T) {
	bao := os.Getenv("LOCKSTEP_BAO")
	if bao == "" {
		t.Skip("LOCKSTEP_BAO does not name OpenBao's program")
	}
	p.write(t, "agent.hcl", p.blocks["OpenBao Agent"][0])
	agent := p.command(t, "exec "+bao+" agent -config agent.hcl")
	agent.Stderr = t.Output()
	check(t, agent.Start())
	t.Cleanup(func() { _ = agent.Wait() })
	renders := func(want string) {
		wait.Until(t, "the agent renders "+want, func() bool {
			got, _ := os.ReadFile(filepath.Join(p.dir, "password"))
			return string(got) == want
		})
	}
	renders(shopPassword)
	p.run(t, p.admin+"lockstep secret patch kv/shop/env DB_PASSWORD=next", "")
	renders("next")
}
